//! Locks the program's code in memory.
//!
//! The kernel may evict file-backed pages that have not been used for a while, and has to read them from disk again.
//! Fail-over code is such a case: it runs rarely, but must then finish within milliseconds.

use std::{fs, io, ptr};

/// Locks all current file mappings of this process: the program, its libraries and drivers.
///
/// # Errors
/// Fails with `ENOMEM`, `EPERM` or `EAGAIN` if the process may not lock this much memory (see `RLIMIT_MEMLOCK` and
/// `CAP_IPC_LOCK`).
pub fn lock_code() -> io::Result<()> {
    let maps = fs::read_to_string("/proc/self/maps")?;
    for (start, length) in maps.lines().filter_map(parse_code_mapping) {
        // SAFETY: `mlock` does not change memory contents, and fails on a range that is no longer mapped.
        let result = unsafe { libc::mlock(ptr::without_provenance(start), length) };
        if result != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

/// Parses a line of `/proc/self/maps` (proc(5)). Returns start and length if the mapping is private, readable and
/// file-backed.
fn parse_code_mapping(line: &str) -> Option<(usize, usize)> {
    let mut words = line.split_ascii_whitespace();
    let (start, end) = words.next()?.split_once('-')?;
    let [start, end] = [start, end].map(|text| usize::from_str_radix(text, 16));
    let permissions = words.next()?;
    let inode = words.nth(2)?;
    let is_code = permissions.starts_with('r') && permissions.ends_with('p') && inode != "0";
    let (start, end) = (start.ok()?, end.ok()?);
    is_code.then(|| (start, end.saturating_sub(start)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_private_readable_file_mappings_are_locked() {
        let line = "55d0c0001000-55d0c0003000 r-xp 00001000 08:01 1311 /usr/bin/my program";
        assert_eq!(parse_code_mapping(line), Some((0x55d0_c000_1000, 0x2000)));
        for other in [
            "7f00-8000 rw-p 00000000 00:00 0 [heap]",
            "7f00-8000 ---p 00001000 08:01 1311 /usr/lib/gap.so",
            "7f00-8000 rw-s 00000000 00:2a 77 /dev/hugepages/rtemap_0",
            "nonsense",
            "",
        ] {
            assert_eq!(parse_code_mapping(other), None, "{other}");
        }
    }

    #[test]
    fn kernel_reports_code_as_locked_memory() {
        lock_code().unwrap();
        let maps = fs::read_to_string("/proc/self/maps").unwrap();
        let bytes: usize =
            maps.lines().filter_map(parse_code_mapping).map(|(_, length)| length).sum();
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let counted = status.lines().find_map(|line| line.strip_prefix("VmLck:")).unwrap();
        let kilobytes: usize = counted.trim().trim_end_matches(" kB").parse().unwrap();
        assert!(bytes > 0 && kilobytes * 1024 >= bytes, "{bytes} octets, {counted}");
    }
}
