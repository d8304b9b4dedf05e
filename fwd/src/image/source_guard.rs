//! The source guard of a bridge port (forwarding rules SG1 to SG5).
#![expect(clippy::inline_always, reason = "in the loop over a burst")]

mod prefixes;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::TUNNEL_GROUP;
use bridge_model::topology::SourceGuard;
use wire::ethernet::ADDRESSES_LEN;
use wire::ip::PROTOCOL_UDP;
use wire::sender::{
    DHCP_CLIENT_PORT, DHCP_SERVER_PORT, DHCPV6_CLIENT_PORT, DHCPV6_SERVER_PORT, Message, Sender,
};

use self::prefixes::{PrefixTable, Ranges, Words};
use super::{ClassEntry, Image};

/// The IPv4 link-local addresses, without that of the metadata service of clouds.
const LINK_LOCAL_V4: [(Ipv4Addr, Ipv4Addr); 2] = [
    (Ipv4Addr::new(169, 254, 0, 0), Ipv4Addr::new(169, 254, 169, 253)),
    (Ipv4Addr::new(169, 254, 169, 255), Ipv4Addr::new(169, 254, 255, 255)),
];
/// `fe80::/10`.
const LINK_LOCAL_V6: (u128, u128) = (0xfe80 << 112, (0xfec0 << 112) - 1);
const PROTOCOL_TCP: u8 = 6;
/// By IPv6 next header, the bits of the destination port that rule out DHCP, as a little-endian load gives them. Other
/// headers than TCP and UDP have none, so one test covers both fields.
const ORDINARY_PORT_BITS: &[u16; 256] = &{
    let mut bits = [0; 256];
    bits[PROTOCOL_TCP as usize] = u16::MAX;
    bits[PROTOCOL_UDP as usize] = !(DHCPV6_SERVER_PORT | DHCPV6_CLIENT_PORT).swap_bytes();
    bits
};

/// Why a source guard refuses a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// The frame uses this address, which is not listed.
    Address(IpAddr),
    DhcpServer,
    RouterAdvertisement,
    /// The headers cannot be read to their end.
    Unreadable,
}

impl Violation {
    pub(crate) const fn reason(self) -> DropReason {
        match self {
            Self::Address(_) => DropReason::SourceGuardAddress,
            Self::DhcpServer | Self::RouterAdvertisement => DropReason::SourceGuardServer,
            Self::Unreadable => DropReason::SourceGuardHeader,
        }
    }
}

/// A source guard as the packet path reads it. An ordinary packet touches one table's fields and one of its slots.
#[derive(Debug)]
pub(crate) struct GuardImage {
    table_v4: PrefixTable<1>,
    table_v6: PrefixTable<2>,
    allowed_v4: Ranges<u32>,
    allowed_v6: Ranges<u128>,
    dhcp_server: bool,
    router_advertisements: bool,
}

impl GuardImage {
    pub(super) fn new(guard: &SourceGuard) -> Self {
        let (mut v4, mut v6) = (Vec::new(), Vec::new());
        for net in &guard.addresses {
            match (net.network(), net.broadcast()) {
                (IpAddr::V4(first), IpAddr::V4(last)) => v4.push((first.to_bits(), last.to_bits())),
                (IpAddr::V6(first), IpAddr::V6(last)) => v6.push((first.to_bits(), last.to_bits())),
                _ => {}
            }
        }
        let words = |bits: u32| [bits.swap_bytes().into()];
        let prefixes = v4.iter().map(|(first, last)| (words(!(first ^ last)), words(*first)));
        let table_v4 = PrefixTable::new(prefixes.collect());
        let words = |bits: u128| ipv6_words(&bits.to_be_bytes(), 0);
        let prefixes = v6.iter().map(|(first, last)| (words(!(first ^ last)), words(*first)));
        let table_v6 = PrefixTable::new(prefixes.collect());
        if !v4.iter().any(|(first, _)| Ipv4Addr::from_bits(*first).is_link_local()) {
            v4.extend(LINK_LOCAL_V4.map(|(first, last)| (first.to_bits(), last.to_bits())));
        }
        if !v6.iter().any(|(first, _)| Ipv6Addr::from_bits(*first).is_unicast_link_local()) {
            v6.push(LINK_LOCAL_V6);
        }
        Self {
            table_v4,
            table_v6,
            allowed_v4: Ranges::new(v4),
            allowed_v6: Ranges::new(v6),
            dhcp_server: guard.dhcp_server,
            router_advertisements: guard.router_advertisements,
        }
    }

    /// Checks any frame, with or without its tags.
    #[inline(never)]
    pub(crate) fn check(&self, frame: &[u8]) -> Result<(), Violation> {
        let sender = Sender::of(frame).map_err(|_| Violation::Unreadable)?;
        let Some(Sender { address, message }) = sender else { return Ok(()) };
        match message {
            Message::Bootstrap if address.is_unspecified() => Ok(()),
            Message::DhcpReply if !self.dhcp_server => Err(Violation::DhcpServer),
            Message::RouterAdvertisement if !self.router_advertisements => {
                Err(Violation::RouterAdvertisement)
            }
            Message::NeighborAdvertisement(target) => {
                self.check_address(address).and(self.check_address(target.into()))
            }
            _ => self.check_address(address),
        }
    }

    fn check_address(&self, address: IpAddr) -> Result<(), Violation> {
        let is_allowed = match address {
            IpAddr::V4(address) => self.allowed_v4.contains(address.to_bits()),
            IpAddr::V6(address) => self.allowed_v6.contains(address.to_bits()),
        };
        if is_allowed { Ok(()) } else { Err(Violation::Address(address)) }
    }

    /// See [`PrefixTable::has_slots`].
    #[inline(always)]
    pub(crate) fn has_slots(&self) -> bool {
        self.table_v4.has_slots() && self.table_v6.has_slots()
    }

    /// The fast path of [`check`](Self::check) for IPv4 without options behind `pop` bytes of tags. False means that it
    /// cannot tell.
    #[inline(always)]
    pub(crate) fn passes_ipv4(&self, frame: &[u8], pop: usize) -> bool {
        // From the `EtherType` to the destination port.
        let Some(head) = head::<26>(frame, pop) else { return false };
        field(head, 0) == [8, 0]
            && head[2] == 0x45
            && (rules_out(head[25], DHCP_SERVER_PORT | DHCP_CLIENT_PORT)
                || head[11] != PROTOCOL_UDP
                || head[24] != 0)
            && self
                .table_v4
                .contains([u32::from_le_bytes(field(head, 14)).into()], self.table_v4.mask)
    }

    /// The same for TCP and UDP over IPv6 without extension headers. `mask` is the [guard's](Self::ipv6_mask).
    #[inline(always)]
    pub(crate) fn passes_ipv6(&self, frame: &[u8], pop: usize, mask: Words<2>) -> bool {
        let Some(head) = head::<46>(frame, pop) else { return false };
        field(head, 0) == [0x86, 0xdd]
            && ORDINARY_PORT_BITS[usize::from(head[8])] & u16::from_le_bytes(field(head, 44)) != 0
            && self.table_v6.contains(ipv6_words(head, 10), mask)
    }

    /// Returns the mask of the IPv6 prefixes that the fast path knows.
    #[inline(always)]
    pub(crate) const fn ipv6_mask(&self) -> Words<2> {
        self.table_v6.mask
    }
}

#[inline(always)]
fn ipv6_words(bytes: &[u8], at: usize) -> Words<2> {
    [u64::from_le_bytes(field(bytes, at)), u64::from_le_bytes(field(bytes, at + 8))]
}

#[inline(always)]
fn head<const N: usize>(frame: &[u8], pop: usize) -> Option<&[u8; N]> {
    frame.get(..ADDRESSES_LEN + pop + N)?.last_chunk()
}

#[inline(always)]
fn field<const N: usize>(head: &[u8], at: usize) -> [u8; N] {
    head.get(at..).and_then(<[u8]>::first_chunk).copied().unwrap_or([0; N])
}

/// Whether the low byte of a port has a bit that `ports` lacks. This rules out two ports in one instruction.
#[inline(always)]
const fn rules_out(low_byte: u8, ports: u16) -> bool {
    low_byte as u16 & !ports != 0
}

impl Image {
    /// Returns the guard for frames of `class`. A decapsulated frame has none: its first host has checked it.
    #[inline]
    pub(crate) fn source_guard(&self, class: &ClassEntry) -> Option<&GuardImage> {
        let guard = self.source_guards.get(class.bridge_ports.index(class.word.bridge_port()))?;
        guard.as_deref().filter(|_| class.group != TUNNEL_GROUP)
    }
}
