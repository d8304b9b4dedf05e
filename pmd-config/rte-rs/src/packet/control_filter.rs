//! The socket filters that divide an interface's frames between the control socket and the data socket.
//!
//! Both run one classic BPF program with opposite verdicts, so that every frame reaches exactly one socket. The kernel
//! has taken the outer VLAN tag off before a filter runs.

use crate::nic::{BFD_PORTS, BPDU_DESTINATIONS, SLOW_PROTOCOLS};
use libc::{
    BPF_ABS, BPF_ALU, BPF_AND, BPF_B, BPF_H, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_LD, BPF_LEN, BPF_RET,
    BPF_W, SKF_AD_OFF, SKF_AD_VLAN_TAG_PRESENT, sock_filter,
};
use wire::ip::{ETHER_TYPE_IPV4, ETHER_TYPE_IPV6, PROTOCOL_ICMPV6, PROTOCOL_UDP};

const ETHER_TYPE_ARP: u16 = 0x0806;
/// Version 1, and 24 bytes: a packet without authentication (RFC 5880 section 4.1).
const BFD_VERSION_AND_LENGTH: u32 = (1 << 29) + 24;
/// The types of neighbour solicitations and advertisements (RFC 4861).
const NEIGHBOUR_DISCOVERY: [u8; 2] = [135, 136];

/// The frames that a socket receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Data,
    /// What a NIC's control queue gets (LACP, BPDUs and BFD), and ARP and neighbour discovery.
    Control,
}

/// A condition on a frame.
#[derive(Clone, Debug)]
enum Test {
    /// The field of this size and offset has the value, after a mask.
    Field {
        size: u32,
        at: u32,
        mask: u32,
        value: u32,
    },
    /// A load beyond the frame's end would reject it in both filters, so this guards those after the Ethernet header.
    Length(u32),
    All(Vec<Self>),
    Any(Vec<Self>),
}

fn field(size: u32, at: u32, value: impl Into<u32>) -> Test {
    Test::Field { size, at, mask: u32::MAX, value: value.into() }
}

fn control_frames() -> Test {
    use Test::{All, Any, Field, Length};
    let ether_type = |value: u16| field(BPF_H, 12, value);
    // End hosts may use these ports for data, so the version and length of a BFD packet must follow the UDP header.
    let is_bfd = |udp: u32| {
        All(vec![
            Length(udp + 12),
            Any(BFD_PORTS.map(|port| field(BPF_H, udp + 2, port)).into()),
            Field { size: BPF_W, at: udp + 8, mask: 0xe000_00ff, value: BFD_VERSION_AND_LENGTH },
        ])
    };
    let destination = |[first, second, rest @ ..]: [u8; 6]| {
        let start = u16::from_be_bytes([first, second]);
        All(vec![field(BPF_W, 2, u32::from_be_bytes(rest)), field(BPF_H, 0, start)])
    };
    // A broadcast storm in a VLAN consists of these protocols, and must not crowd out the trunk's LACP.
    let is_unicast_or_untagged = Any(vec![
        Field { size: BPF_B, at: 0, mask: 1, value: 0 },
        field(BPF_B, (SKF_AD_OFF + SKF_AD_VLAN_TAG_PRESENT).cast_unsigned(), 0_u8),
    ]);
    let bfd_over_ipv4 = vec![
        ether_type(ETHER_TYPE_IPV4),
        is_bfd(34),
        field(BPF_B, 23, PROTOCOL_UDP),
        field(BPF_B, 14, 0x45_u8),
        Field { size: BPF_H, at: 20, mask: 0x3fff, value: 0 },
    ];
    let neighbour_discovery = vec![
        field(BPF_B, 20, PROTOCOL_ICMPV6),
        Any(NEIGHBOUR_DISCOVERY.map(|kind| field(BPF_B, 54, kind)).into()),
        is_unicast_or_untagged.clone(),
    ];
    let over_ipv6 =
        Any(vec![All(vec![field(BPF_B, 20, PROTOCOL_UDP), is_bfd(54)]), All(neighbour_discovery)]);
    Any(vec![
        ether_type(SLOW_PROTOCOLS),
        Any(BPDU_DESTINATIONS.map(destination).into()),
        All(bfd_over_ipv4),
        All(vec![ether_type(ETHER_TYPE_IPV6), Length(58), over_ipv6]),
        All(vec![ether_type(ETHER_TYPE_ARP), is_unicast_or_untagged]),
    ])
}

/// A program that is built from its end, so that the target of every jump is known. A place in it is the number of
/// instructions from there to the end.
#[derive(Debug, Default)]
struct Backwards(Vec<sock_filter>);

impl Backwards {
    /// Puts an instruction in front, and returns its place.
    #[expect(clippy::cast_possible_truncation, reason = "fewer than 256 instructions and opcodes")]
    fn prepend(&mut self, code: u32, k: u32, targets: Option<[usize; 2]>) -> usize {
        let [jt, jf] = targets.map_or([0; 2], |both| both.map(|to| (self.0.len() - to) as u8));
        self.0.push(sock_filter { code: code as u16, jt, jf, k });
        self.0.len()
    }

    /// Puts code in front that goes on at `yes` or `no`, and returns its place.
    fn prepend_test(&mut self, test: &Test, yes: usize, no: usize) -> usize {
        match *test {
            Test::Field { size, at, mask, value } => {
                self.prepend(BPF_JMP | BPF_JEQ, value, Some([yes, no]));
                if mask != u32::MAX {
                    self.prepend(BPF_ALU | BPF_AND, mask, None);
                }
                self.prepend(BPF_LD | BPF_ABS | size, at, None)
            }
            Test::Length(least) => {
                self.prepend(BPF_JMP | BPF_JGE, least, Some([yes, no]));
                self.prepend(BPF_LD | BPF_LEN, 0, None)
            }
            Test::All(ref tests) => {
                tests.iter().rfold(yes, |next, test| self.prepend_test(test, next, no))
            }
            Test::Any(ref tests) => {
                tests.iter().rfold(no, |next, test| self.prepend_test(test, yes, next))
            }
        }
    }
}

/// Returns the program that accepts the frames of `class`.
pub(super) fn program(class: Class) -> Vec<sock_filter> {
    let mut code = Backwards::default();
    let [control, data] = [Class::Control, Class::Data]
        .map(|found| code.prepend(BPF_RET, if found == class { u32::MAX } else { 0 }, None));
    code.prepend_test(&control_frames(), control, data);
    code.0.reverse();
    code.0
}
