//! Compiles pcap-filter(7) expressions with libpcap, which DPDK's packages depend on. `wire::filter` runs them.

use std::ffi::{CStr, CString, c_char, c_int, c_uint, c_void};
use std::ptr::NonNull;

use wire::filter::Instruction;

const LINK_TYPE_ETHERNET: c_int = 1;
const SNAP_LEN: c_int = 65_535;
const NETMASK_UNKNOWN: u32 = u32::MAX;
/// Disables libpcap's optimiser, which can take minutes on a long expression in a process that also forwards traffic.
const NOT_OPTIMISED: c_int = 0;

/// Layout of libpcap's `struct bpf_program`.
#[repr(C)]
struct Program {
    len: c_uint,
    instructions: *mut Instruction,
}

#[link(name = "pcap")]
unsafe extern "C" {
    safe fn pcap_open_dead(link_type: c_int, snap_len: c_int) -> *mut c_void;
    fn pcap_compile(
        handle: *mut c_void,
        program: *mut Program,
        expression: *const c_char,
        optimise: c_int,
        netmask: u32,
    ) -> c_int;
    fn pcap_geterr(handle: *mut c_void) -> *const c_char;
    fn pcap_freecode(program: *mut Program);
    fn pcap_close(handle: *mut c_void);
}

/// libpcap's error message for an expression that does not compile.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FilterError(String);

/// A `pcap_t` without a device.
struct Handle(NonNull<c_void>);

impl Handle {
    fn error(&self) -> FilterError {
        // SAFETY: the handle is open until it is dropped.
        let text = unsafe { pcap_geterr(self.0.as_ptr()) };
        // SAFETY: `text` points to the handle's error buffer, which is always NUL-terminated.
        FilterError(unsafe { CStr::from_ptr(text) }.to_string_lossy().into_owned())
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        // SAFETY: the handle came from `pcap_open_dead`, and is closed only here.
        unsafe { pcap_close(self.0.as_ptr()) }
    }
}

/// Compiles `expression` into a BPF program for Ethernet frames. May block, because libpcap resolves host names.
pub fn compile_filter(expression: &str) -> Result<Vec<Instruction>, FilterError> {
    let refuse = |why: &str| FilterError(why.to_owned());
    let expression = CString::new(expression).map_err(|_| refuse("it has a NUL character"))?;
    let handle = NonNull::new(pcap_open_dead(LINK_TYPE_ETHERNET, SNAP_LEN)).map(Handle);
    let handle = handle.ok_or_else(|| refuse("out of memory"))?;
    let mut program = Program { len: 0, instructions: std::ptr::null_mut() };
    let (raw, text) = (handle.0.as_ptr(), expression.as_ptr());
    // SAFETY: the handle is open, and the program and the text outlive the call. Since libpcap 1.8 the
    // compiler has no global state.
    let result =
        unsafe { pcap_compile(raw, &raw mut program, text, NOT_OPTIMISED, NETMASK_UNKNOWN) };
    if result != 0 {
        return Err(handle.error());
    }
    // SAFETY: on success libpcap has allocated `len` instructions, at least one, of the same layout.
    let compiled =
        unsafe { std::slice::from_raw_parts(program.instructions, program.len as usize) };
    let instructions = compiled.to_vec();
    // SAFETY: `pcap_compile` has filled the program, and nothing refers to it any more.
    unsafe { pcap_freecode(&raw mut program) };
    Ok(instructions)
}

#[cfg(test)]
mod tests {
    use wire::filter::{Filter, InvalidFilter, Tags};

    use super::*;

    #[link(name = "pcap")]
    unsafe extern "C" {
        fn bpf_filter(program: *const Instruction, frame: *const u8, len: u32, kept: u32) -> u32;
    }

    const EXPRESSIONS: [&str; 18] = [
        "arp",
        "not arp",
        "ether broadcast",
        "ether src 02:00:00:00:00:01",
        "ether[10:4] = 0x00010800",
        "vlan 100 and udp",
        "udp dst port 4789",
        "portrange 4000-5000",
        "net 192.0.2.0/24 and not tcp",
        "ip6 or icmp",
        "greater 50",
        "ip[2:2] - ((ip[0] & 0xf) << 2) > 7",
        "udp[2:2] % 10 = 9 and udp[2:2] / 100 = 47",
        "(ip[8] ^ 1) * 2 + (ip[9] >> 4) = 131",
        "(ip[8] | 1) = 65 and -ip[9] != 0",
        "ip[8] / ip[1] = 0 or ip[8] << ip[8] = 0",
        "ip[ip[9]] >= 0",
        "ip[6] & 0x40 != 0",
    ];

    /// Returns an ARP request and a UDP datagram, both with these VLAN tags.
    fn frames(tags: &[u8]) -> [Vec<u8>; 2] {
        let source = [2, 0, 0, 0, 0, 1];
        let ip = [8, 0, 0x45, 0, 0, 28, 0, 0, 0x40, 0, 64, 17, 0, 0, 192, 0, 2, 1, 192, 0, 2, 2];
        let udp = [0xc0, 0, 0x12, 0xb5, 0, 8, 0, 0];
        [
            [&[0xff; 6][..], &source, tags, &[8, 6, 0, 1, 8, 0, 6, 4, 0, 1], &[0; 38]].concat(),
            [&[2; 6][..], &source, tags, &ip, &udp].concat(),
        ]
    }

    #[test]
    fn bpf_interpreter_matches_libpcap_on_truncated_frames() {
        let whole = [frames(&[]), frames(&[0x81, 0, 0, 100])].concat();
        let mut matched = 0;
        for expression in EXPRESSIONS {
            let program = compile_filter(expression).unwrap();
            let filter = Filter::new(program.clone(), Tags::Shown).unwrap();
            for frame in whole.iter().flat_map(|it| (0..=it.len()).map(|len| &it[..len])) {
                let len = u32::try_from(frame.len()).unwrap();
                // SAFETY: libpcap made the program, and the frame has `len` bytes.
                let theirs = unsafe { bpf_filter(program.as_ptr(), frame.as_ptr(), len, len) };
                assert_eq!(filter.matches(frame), theirs != 0, "{expression}: {frame:02x?}");
                matched += usize::from(theirs != 0);
            }
        }
        assert!(matched > EXPRESSIONS.len());
    }

    #[test]
    fn filter_with_hidden_tags_matches_tagged_like_untagged_frames() {
        for expression in EXPRESSIONS {
            let filter = Filter::new(compile_filter(expression).unwrap(), Tags::Hidden).unwrap();
            let verdicts = |tags: &[u8]| frames(tags).map(|frame| filter.matches(&frame));
            assert_eq!(verdicts(&[0x81, 0, 0, 100]), verdicts(&[]), "{expression}");
            assert_eq!(verdicts(&[0x88, 0xa8, 0, 7, 0x81, 0, 0, 9]), verdicts(&[]), "{expression}");
        }
    }

    #[test]
    fn filters_with_bad_syntax_or_loops_are_rejected() {
        assert!(compile_filter("tcp and").unwrap_err().to_string().contains("syntax error"));
        assert!(compile_filter("arp\0").is_err());
        let looping = compile_filter("ip6 protochain 6").unwrap();
        assert_eq!(Filter::new(looping, Tags::Shown).unwrap_err(), InvalidFilter::Loop);
    }
}
