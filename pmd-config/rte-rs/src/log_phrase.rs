//! Phrases of DPDK's log that this crate matches, and a check that the installed DPDK still has them.
//!
//! DPDK's log messages are not a stable interface. So each phrase names the library that prints it, and a test searches
//! that library's file for it.

/// A case-insensitive substring of a DPDK log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Phrase {
    /// The library's name, without `.so` and version.
    library: &'static str,
    text: &'static str,
}

impl Phrase {
    pub(crate) const fn new(library: &'static str, text: &'static str) -> Self {
        Self { library, text }
    }

    pub(crate) fn is_in(self, bytes: impl AsRef<[u8]>) -> bool {
        let text = self.text.as_bytes();
        bytes.as_ref().windows(text.len()).any(|window| window.eq_ignore_ascii_case(text))
    }

    /// Whether the library's file contains the phrase; `None` if the library is not loaded or cannot be read.
    #[cfg(test)]
    pub(crate) fn is_printed(self) -> Option<bool> {
        let maps = std::fs::read_to_string("/proc/self/maps").ok()?;
        let name = format!("/{}.so", self.library);
        let mapping = maps.lines().find(|mapping| mapping.contains(&name))?;
        let path = mapping.get(mapping.find('/')?..)?;
        Some(self.is_in(std::fs::read(path).ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phrase_is_searched_in_the_loaded_library_file() {
        let is_printed = |library, text| Phrase::new(library, text).is_printed();
        assert_eq!(is_printed("libc", "permission denied"), Some(true));
        assert_eq!(is_printed("libc", "no library says this"), Some(false));
        assert_eq!(is_printed("libnothing", "permission denied"), None);
    }
}
