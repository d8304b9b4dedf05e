//! The peers by source address: an open-addressed table with one cache line for each.
#![expect(clippy::inline_always, reason = "in the loop over a burst")]

use std::net::IpAddr;
use std::sync::Arc;

use bridge_model::compile::{Encapsulation, PeerTable};
use bridge_model::topology::SendsTo;
use wire::tunnel::Mark;

use super::{first_slot, slot_count};
use crate::counters::PortSlot;
use crate::image::{PeerImage, TunnelFlags};
use crate::underlay::AtomicPeer;

/// The ingress side of a peer.
#[derive(Clone, Debug)]
#[repr(align(64))]
pub(crate) struct SourceImage {
    pub(crate) state: Arc<AtomicPeer>,
    /// The source and destination address of the peer's packets, as little-endian words. IPv4 takes only the first.
    pub(crate) addresses: [u64; 4],
    pub(crate) sender: Sender,
    /// The VXLAN UDP port; 0 for GRE.
    pub(crate) vxlan_port: u16,
    pub(crate) is_v6: bool,
    /// Whether a zero UDP checksum is accepted. Always true over IPv4.
    pub(crate) accepts_zero_checksum: bool,
    /// The peer has a BFD session.
    pub(crate) has_bfd: bool,
}

const _: () = assert!(size_of::<Option<SourceImage>>() == 64, "one cache line");

/// The sending peer's number, counter slot and mark rules, in one word for vector code: `0:8 | flags:8 | fixed
/// mark:8 | valid bits of a received mark:8 | counter slot:16 | peer number:16`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sender(pub(crate) u64);

impl Sender {
    #[inline(always)]
    pub(crate) const fn peer(self) -> u16 {
        (self.0 & 0xffff) as u16
    }

    /// The counter slot of the peer's frames.
    #[inline(always)]
    pub(crate) const fn slot(self) -> PortSlot {
        PortSlot((self.0 >> 16 & 0xffff) as u16)
    }

    /// Whether the peer is a Sluice host.
    #[inline(always)]
    pub(crate) const fn is_host(self) -> bool {
        self.0 >> 32 & 0xff != 0
    }

    /// The flags of all the peer's frames.
    #[inline(always)]
    pub(crate) const fn flags(self) -> TunnelFlags {
        TunnelFlags((self.0 >> 48 & 0xff) as u8)
    }

    /// Returns the mark of a frame that came with `received` beside the VNI. All frames of an external VTEP get the
    /// same mark.
    #[inline(always)]
    pub(crate) const fn mark(self, received: Mark) -> Mark {
        Mark(((received.0 as u64 & self.0 >> 32 | self.0 >> 40) & 0xff) as u8)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Sources {
    slots: Box<[Option<SourceImage>]>,
    /// Whether some peer uses a tunnel format, indexed by "is IPv6" and "is GRE".
    formats: [[bool; 2]; 2],
}

impl Sources {
    pub(super) fn new<'p>(
        tables: impl Iterator<Item = &'p PeerTable>,
        peers: &[PeerImage],
    ) -> Self {
        // At most a quarter full: among interleaved peers, each collision is a mispredicted branch.
        let slots = vec![None; slot_count(2 * peers.len())].into();
        let mut sources = Self { slots, formats: [[false; 2]; 2] };
        for (number, (table, peer)) in (0..=u16::MAX).zip(tables.zip(peers)) {
            let source = source(number, table, peer);
            sources.formats[usize::from(source.is_v6)][usize::from(source.vxlan_port == 0)] = true;
            let mut at = sources.first_slot(source.is_v6, source.addresses);
            while sources.slots[at].is_some() {
                at = (at + 1) % sources.slots.len();
            }
            sources.slots[at] = Some(source);
        }
        sources
    }

    /// Whether some peer is reached in this tunnel format.
    #[inline(always)]
    pub(crate) const fn has_format(&self, is_v6: bool, is_gre: bool) -> bool {
        self.formats[is_v6 as usize][is_gre as usize]
    }

    /// Returns the peer with this address.
    pub(crate) fn get(&self, address: IpAddr) -> Option<&SourceImage> {
        let (is_v6, wanted) = (address.is_ipv6(), words(address, address));
        self.find(self.first_slot(is_v6, wanted), |source| {
            source.is_v6 == is_v6 && key(is_v6, source.addresses) == key(is_v6, wanted)
        })
    }

    /// Returns where to begin the search for the sender of a packet with these [addresses](SourceImage::addresses).
    #[inline(always)]
    pub(crate) fn first_slot(&self, is_v6: bool, addresses: [u64; 4]) -> usize {
        let [high, low] = key(is_v6, addresses);
        first_slot(low ^ high.wrapping_mul(0xd6e8_feb8_6659_fd93), self.slots.len())
    }

    /// Returns the first peer from slot `at` on that `is_wanted`.
    #[inline(always)]
    pub(crate) fn find(
        &self,
        mut at: usize,
        is_wanted: impl Fn(&SourceImage) -> bool,
    ) -> Option<&SourceImage> {
        loop {
            let source = self.slots.get(at)?.as_ref()?;
            if is_wanted(source) {
                return Some(source);
            }
            std::hint::cold_path();
            at = (at + 1) & (self.slots.len() - 1);
        }
    }
}

/// Returns the upper and lower half of the source address as numbers, so that consecutive addresses do not collide.
#[inline(always)]
const fn key(is_v6: bool, [first, second, ..]: [u64; 4]) -> [u64; 2] {
    if is_v6 { [first.swap_bytes(), second.swap_bytes()] } else { [0, first.swap_bytes() >> 32] }
}

/// Encodes [`SourceImage::addresses`].
fn words(source: IpAddr, destination: IpAddr) -> [u64; 4] {
    let mut bytes = [0; 32];
    let mut end = 0;
    for address in [source, destination] {
        let octets: &[u8] = match address {
            IpAddr::V4(address) => &address.octets(),
            IpAddr::V6(address) => &address.octets(),
        };
        bytes[end..end + octets.len()].copy_from_slice(octets);
        end += octets.len();
    }
    let (words, _) = bytes.as_chunks();
    std::array::from_fn(|index| u64::from_le_bytes(words[index]))
}

fn source(number: u16, table: &PeerTable, peer: &PeerImage) -> SourceImage {
    let (vxlan_port, accepts_zero_checksum) = match table.encapsulation {
        Encapsulation::Vxlan { port, accept_zero, .. } => {
            (port, accept_zero || table.remote.is_ipv4())
        }
        Encapsulation::Gre => (0, true),
    };
    let (valid_bits, fixed) = match table.sends_to {
        _ if table.is_host => (0xff, Mark::NONE),
        SendsTo::All => (0, Mark::NONE.flooded()),
        _ => (0, Mark::NONE),
    };
    let flags = if table.is_host || peer.anycast.is_some() {
        TunnelFlags::NONE
    } else {
        TunnelFlags::MAYBE_FLOODED
    };
    let marks = u64::from(flags.0) << 48 | u64::from(fixed.0) << 40 | valid_bits << 32;
    SourceImage {
        state: Arc::clone(&peer.state),
        addresses: words(table.remote, table.local),
        sender: Sender(marks | u64::from(peer.slot.0) << 16 | u64::from(number)),
        vxlan_port,
        is_v6: table.remote.is_ipv6(),
        accepts_zero_checksum,
        has_bfd: table.bfd.is_some(),
    }
}
