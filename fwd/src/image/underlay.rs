//! The underlay's ingress tables: links, local addresses, peers by address, bridges by VNI.
//!
//! A tunnel packet costs one lookup by source address and one by VNI. Both tables are small, open-addressed and
//! immutable, so a probe needs no synchronisation.
//!
//! A table keyed by (VNI, peer) would need one lookup, but 4094 bridges with 1000 peers make four million 16-byte
//! entries: a main memory access per frame. Here the peer is a number, and the bridge's data is stored once in its VNI
//! entry. That leaves two bytes per pair for the peer's bridge port, in rows shared by bridges with the same numbering.
//! After the peers, a row has columns for the segments that hosts name in the mark. On an ordinary host both tables and
//! the rows fit the L2 cache (4094 VNIs: 128 KiB), and a burst's lookups overlap.

mod bridges;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use bridge_model::compile::{Encapsulation, PeerTable, Tables, UnderlayLinkTable, UnderlayTable};
use bridge_model::topology::SendsTo;
use bridge_model::types::{BridgePortId, Fid, InterfaceId, SegmentId, Tpid, UnderlayId, VlanId};
use wire::tunnel::Mark;

use self::bridges::{Bridges, segments};
use super::build::UnderlayInputs;
use super::error::dangling;
use super::groups::GroupsImage;
use super::lag::Lags;
use super::rows::Rows;
use super::{
    BridgePortImage, BridgePortRange, ClassEntry, ClassWord, FidImage, Image, ImageError,
    InterfaceImage, PeerImage, Push, ReservedImage,
};
use crate::counters::PortSlot;
use crate::pipeline::is_reserved;
use crate::underlay::AtomicPeer;

/// The ingress side of the underlay.
#[derive(Clone, Debug)]
pub(crate) struct UnderlayImage {
    /// The underlay links, indexed by [`UnderlayId`].
    links: Box<[LinkImage]>,
    /// Each link once for every interface that its frames arrive on.
    by_interface: Box<[(InterfaceId, LinkImage)]>,
    /// The peers' ingress data, indexed by [`PeerId`](bridge_model::types::PeerId).
    pub(crate) sources: Box<[SourceImage]>,
    /// Local addresses, ascending.
    local: Box<[IpAddr]>,
    by_v4: Index<u32>,
    by_v6: Index<u128>,
    vnis: Box<[VniImage]>,
    rows: Rows,
    /// Some bridge clamps the TCP MSS.
    pub(crate) has_mss_clamp: bool,
    /// Number of segments per row.
    segments: u8,
    /// UDP ports of VXLAN, ascending.
    vxlan_ports: Box<[u16]>,
    /// Whether some peer uses a tunnel format, indexed by "is IPv6" and "is GRE".
    formats: [[bool; 2]; 2],
    /// Actions for reserved destinations inside tunnels.
    pub(crate) reserved: Option<Box<ReservedImage>>,
    pub(crate) groups: Arc<GroupsImage>,
}

/// The ingress side of an underlay link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkImage {
    pub(crate) id: UnderlayId,
    /// The counter slot of the link's packets.
    pub(crate) slot: PortSlot,
    /// The link's MAC.
    pub(crate) mac: u64,
    /// The link's MAC in wire order, in bits 15 to 62 of a little-endian word. If the MAC could be a reserved address,
    /// this holds a value that matches no frame.
    pub(crate) raw_mac: u64,
    /// The VLAN, or 0.
    pub(crate) vlan: u16,
    /// Index of the link's egress entry among the image's bridge ports.
    pub(crate) egress: usize,
    /// Index of the kernel interface's entry among the image's bridge ports.
    pub(crate) kernel: Option<usize>,
}

/// The ingress side of a peer.
#[derive(Clone, Debug)]
pub(crate) struct SourceImage {
    pub(crate) state: Arc<AtomicPeer>,
    /// The local address in wire order, as little-endian words.
    pub(crate) local: [u64; 2],
    /// The counter slot of the peer's frames.
    pub(crate) slot: PortSlot,
    /// The VXLAN UDP port; 0 for GRE.
    pub(crate) vxlan_port: u16,
    /// Whether a zero UDP checksum is accepted. Always true over IPv4.
    pub(crate) accepts_zero_checksum: bool,
    /// The peer has a BFD session.
    pub(crate) has_bfd: bool,
    /// The bits of a received mark that are valid: all from a Sluice host, none from an external VTEP.
    valid_mark_bits: u8,
    /// For an external VTEP, the mark given to all its frames.
    fixed_mark: Mark,
}

impl SourceImage {
    /// Whether the peer is a Sluice host.
    #[inline]
    pub(crate) const fn is_host(&self) -> bool {
        self.valid_mark_bits != 0
    }

    /// Returns the mark of a frame that the peer sent with `received` beside the VNI.
    #[inline]
    pub(crate) const fn mark(&self, received: Mark) -> Mark {
        Mark(received.0 & self.valid_mark_bits | self.fixed_mark.0)
    }
}

const _: () = assert!(size_of::<SourceImage>() <= 32, "two to a cache line");

/// The ingress side of a bridge, looked up by VNI.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(align(16))]
pub(crate) struct VniImage {
    /// `flags:8 | VNI:24`; 0 is an empty slot.
    key: u32,
    /// Offset of the bridge's row in [`UnderlayImage::rows`].
    row: u32,
    pub(crate) range: BridgePortRange,
    pub(crate) fid: Fid,
    /// The MTU, in bytes, that the TCP MSS is clamped to; 0 is off.
    pub(crate) clamp_mtu: u16,
}

const _: () = assert!(size_of::<VniImage>() == 16, "four to a cache line");

const TRANSPARENT: u32 = 1 << 24;
const UP: u32 = 1 << 25;
const DOT1Q_TUNNEL: u32 = 1 << 26;
const VNI: u32 = 0xff_ffff;

impl VniImage {
    const EMPTY: Self =
        Self { key: 0, row: 0, range: BridgePortRange::EMPTY, fid: Fid(0), clamp_mtu: 0 };

    /// Whether the bridge is transparent: tags of inner frames are payload, and the outer tag selects the learning
    /// domain.
    #[inline]
    pub(crate) const fn is_transparent(&self) -> bool {
        self.key & TRANSPARENT != 0
    }

    /// Whether the bridge is an 802.1Q tunnel: tags of inner frames are payload and do not affect the learning domain.
    #[inline]
    pub(crate) const fn is_dot1q_tunnel(&self) -> bool {
        self.key & DOT1Q_TUNNEL != 0
    }

    /// The bridge is administratively up.
    #[inline]
    pub(crate) const fn is_up(&self) -> bool {
        self.key & UP != 0
    }

    /// Returns the class of an untagged frame decapsulated from `bridge_port`.
    #[inline]
    pub(crate) const fn class(&self, bridge_port: BridgePortId) -> ClassEntry {
        ClassEntry {
            word: ClassWord::forward(self.fid, bridge_port),
            bridge_ports: self.range,
            vid_counter: 0,
            group: bridge_model::compile::TUNNEL_GROUP,
            mark: Mark::NONE,
            spare: 0,
        }
    }
}

impl UnderlayImage {
    /// Encodes `table`, and appends bridge port entries for links and kernel interfaces.
    pub(super) fn build(
        table: &UnderlayTable,
        facts: UnderlayInputs<'_>,
    ) -> Result<Self, ImageError> {
        let UnderlayInputs { tables, slots, previous, domains, peers, interfaces, lags, reserved } =
            facts;
        let slot = |port: bridge_model::types::PortId| {
            let slot = slots.get(port.index()).copied();
            slot.ok_or_else(|| dangling("the underlay", "port", port))
        };
        let (mut links, mut by_interface) = (Vec::new(), Vec::new());
        for (index, link) in table.links.iter().enumerate() {
            let number = u16::try_from(index).map_err(|_| ImageError::TooMany {
                what: "underlay links",
                count: table.links.len(),
                limit: usize::from(u16::MAX),
            })?;
            let id = UnderlayId(number);
            let (host, to) = ((tables, interfaces, lags), &mut domains.bridge_ports);
            let image = link_image(id, link, slot(link.port)?, host, to)?;
            by_interface.extend(tables.interfaces_of_link(link).into_iter().map(|on| (on, image)));
            links.push(image);
        }
        let sources =
            table.peers.iter().zip(peers).map(|(peer, image)| source(peer, image)).collect();
        let remotes = || table.peers.iter().enumerate();
        let v4 = remotes().filter_map(|(peer, table)| match table.remote {
            IpAddr::V4(address) => Some((address.to_bits(), peer)),
            IpAddr::V6(_) => None,
        });
        let v6 = remotes().filter_map(|(peer, table)| match table.remote {
            IpAddr::V4(_) => None,
            IpAddr::V6(address) => Some((address.to_bits(), peer)),
        });
        let updated = previous.map(|image| Bridges::updated(image, table)).transpose()?.flatten();
        let Bridges { mut vnis, rows, segments } =
            updated.map_or_else(|| Bridges::new(table), Ok)?;
        for vni in vnis.iter_mut().filter(|entry| entry.key != 0) {
            let missing = || dangling(format!("VNI {}", vni.key & VNI), "fid", vni.fid);
            let FidImage { bridge_ports, clamp_mtu, .. } =
                *domains.fids.get(vni.fid.index()).ok_or_else(missing)?;
            (vni.range, vni.clamp_mtu) = (bridge_ports, clamp_mtu);
        }
        let groups =
            match previous.filter(|image| image.source.tables.underlay.groups == table.groups) {
                Some(image) => Arc::clone(&image.underlay.groups),
                None => Arc::new(GroupsImage::new(&table.groups)),
            };
        let has_mss_clamp = vnis.iter().any(|vni| vni.clamp_mtu != 0);
        let mut local = table.local.clone();
        local.sort_unstable();
        let mut vxlan_ports = table.vxlan_ports.clone();
        vxlan_ports.sort_unstable();
        Ok(Self {
            links: links.into(),
            by_interface: by_interface.into(),
            sources,
            local: local.into(),
            by_v4: Index::new(v4.collect()),
            by_v6: Index::new(v6.collect()),
            vnis,
            rows,
            has_mss_clamp,
            segments,
            vxlan_ports: vxlan_ports.into(),
            formats: formats(table.peers.iter()),
            reserved,
            groups,
        })
    }

    /// Appends the underlay's lines of [`Image::listing`].
    pub(super) fn list(&self, image: &Image, lines: &mut Vec<String>) {
        let table = &image.source.tables.underlay;
        let count = self.vnis.iter().filter(|entry| entry.key != 0).count();
        lines.push(format!("{count} VNIs, {:?}", self.groups));
        for vni in table.vnis.keys().filter_map(|vni| self.vni(vni.get())) {
            let marks = (0..=segments(table, table.vnis.values())).map(SegmentId).map(Mark::from);
            let columns = marks.flat_map(|mark| {
                (0..)
                    .zip(&self.sources)
                    .map(move |(peer, source)| self.column(peer, source.mark(mark)))
            });
            let row: Vec<_> = columns.map(|column| self.bridge_port(vni, column)).collect();
            let is_stale = vni.range != image.fid(vni.fid).bridge_ports;
            let rest = VniImage { row: 0, range: BridgePortRange::EMPTY, ..*vni };
            lines.push(format!("{rest:?} {row:?}, stale: {is_stale}"));
        }
    }

    /// Returns the underlay link with this ID, or `None` if the image has no such link.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(crate) fn link(&self, link: UnderlayId) -> Option<&LinkImage> {
        self.links.get(link.index())
    }

    /// Iterates over the underlay links on an interface or its LAG.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(crate) fn links_on(&self, interface: InterfaceId) -> impl Iterator<Item = &LinkImage> {
        self.by_interface.iter().filter(move |(on, _)| *on == interface).map(|(_, link)| link)
    }

    /// Whether some peer is reached in this tunnel format.
    #[inline]
    pub(crate) const fn has_format(&self, is_v6: bool, is_gre: bool) -> bool {
        self.formats[is_v6 as usize][is_gre as usize]
    }

    /// Whether some peer is reached by GRE.
    pub(crate) const fn has_gre(&self) -> bool {
        self.has_format(false, true) || self.has_format(true, true)
    }

    /// Whether `address` is a local address.
    pub(crate) fn is_local(&self, address: IpAddr) -> bool {
        self.local.binary_search(&address).is_ok()
    }

    /// Whether VXLAN is expected at a UDP port.
    pub(crate) fn is_vxlan(&self, port: u16) -> bool {
        self.vxlan_ports.binary_search(&port).is_ok()
    }

    /// Returns the number and ingress data of the peer with this address.
    pub(crate) fn peer(&self, address: IpAddr) -> Option<(u16, &SourceImage)> {
        match address {
            IpAddr::V4(address) => self.peer_v4(address),
            IpAddr::V6(address) => self.peer_v6(address),
        }
    }

    /// Looks up an IPv4 peer.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(crate) fn peer_v4(&self, address: Ipv4Addr) -> Option<(u16, &SourceImage)> {
        let peer = self.by_v4.find(address.to_bits())?;
        self.sources.get(usize::from(peer)).map(|source| (peer, source))
    }

    /// Looks up an IPv6 peer.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(crate) fn peer_v6(&self, address: Ipv6Addr) -> Option<(u16, &SourceImage)> {
        let peer = self.by_v6.find(address.to_bits())?;
        self.sources.get(usize::from(peer)).map(|source| (peer, source))
    }

    /// Looks up a bridge by the low 24 bits of `vni`.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(crate) fn vni(&self, vni: u32) -> Option<&VniImage> {
        self.find_vni(vni & VNI, VNI).filter(|image| image.key != 0)
    }

    /// Looks up a bridge by VNI, if it is administratively up.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(crate) fn vni_if_up(&self, vni: u32) -> Option<&VniImage> {
        self.find_vni(vni & VNI | UP, VNI | UP)
    }

    /// Returns the entry whose key, masked with `bits`, equals `wanted`.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    fn find_vni(&self, wanted: u32, bits: u32) -> Option<&VniImage> {
        let slots = self.vnis.len();
        let mut at = first_slot(u64::from(wanted & VNI), slots);
        loop {
            let image = self.vnis.get(at)?;
            if image.key & bits == wanted {
                return Some(image);
            }
            std::hint::cold_path();
            if image.key == 0 {
                return None;
            }
            at = (at + 1) & (slots - 1);
        }
    }

    /// Returns the column of a bridge's row that holds the bridge port for a frame from this peer with this mark.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(crate) fn column(&self, peer: u16, mark: Mark) -> u16 {
        let segment = mark.segment().0;
        if segment == 0 || segment > self.segments {
            return peer;
        }
        #[expect(clippy::cast_possible_truncation, reason = "as `segments` was chosen")]
        let before = (self.sources.len() * usize::from(segment)) as u16;
        before + peer
    }

    /// Returns the bridge port in this column of a bridge's row; `None` if the peer is not in the bridge.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(crate) fn bridge_port(&self, vni: &VniImage, column: u16) -> Option<BridgePortId> {
        let bridge_port = self.rows.get(vni.row as usize + usize::from(column))?;
        (bridge_port != BridgePortId(0)).then_some(bridge_port)
    }
}

/// Returns the first slot to probe for a key in a table of `slots` (a power of two), by Fibonacci hashing. The stored
/// keys come from the configuration and at least half the slots are empty, so even a lookup of an attacker-chosen key
/// ends after a few steps.
#[inline]
fn first_slot(key: u64, slots: usize) -> usize {
    // The upper bits of the product spread consecutive keys without collisions.
    let hash = (key ^ key >> 32).wrapping_mul(0x61c8_8647) & 0xffff_ffff;
    ((hash * slots as u64) >> 32) as usize
}

/// Returns the table size for `count` keys: a power of two, at most half full.
fn slot_count(count: usize) -> usize {
    (count * 2).next_power_of_two().max(2)
}

/// Peers by their address.
#[derive(Clone, Debug)]
struct Index<A> {
    /// Address and number of the peer, or [`NO_PEER`].
    slots: Box<[(A, u16)]>,
}

const NO_PEER: u16 = u16::MAX;

impl<A: Address> Index<A> {
    fn new(peers: Vec<(A, usize)>) -> Self {
        // At most a quarter full: among interleaved peers, each collision is a mispredicted branch.
        let mut table =
            vec![(A::default(), NO_PEER); slot_count(2 * peers.len())].into_boxed_slice();
        for (address, peer) in peers {
            let mut at = first_slot(address.fold(), table.len());
            while table[at].1 != NO_PEER {
                at = (at + 1) & (table.len() - 1);
            }
            table[at] = (address, u16::try_from(peer).unwrap_or(NO_PEER));
        }
        Self { slots: table }
    }

    /// Returns the peer's number. The all-zero address may give [`NO_PEER`], which is no peer's number.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    fn find(&self, address: A) -> Option<u16> {
        let mut at = first_slot(address.fold(), self.slots.len());
        loop {
            match self.slots.get(at)? {
                (key, peer) if *key == address => return Some(*peer),
                (_, NO_PEER) => return None,
                _ => at = (at + 1) & (self.slots.len() - 1),
            }
        }
    }
}

trait Address: Copy + Default + PartialEq {
    fn fold(self) -> u64;
}

impl Address for u32 {
    #[inline]
    fn fold(self) -> u64 {
        u64::from(self)
    }
}

impl Address for u128 {
    #[inline]
    fn fold(self) -> u64 {
        #[expect(clippy::cast_possible_truncation, reason = "both halves")]
        {
            self as u64 ^ ((self >> 64) as u64).wrapping_mul(0xd6e8_feb8_6659_fd93)
        }
    }
}

fn link_image(
    id: UnderlayId,
    link: &UnderlayLinkTable,
    slot: PortSlot,
    (tables, interfaces, lags): (&Tables, &[InterfaceImage], &Lags),
    bridge_ports: &mut Vec<BridgePortImage>,
) -> Result<LinkImage, ImageError> {
    let name = || format!("underlay link {id}");
    let mtu_of = |interface: InterfaceId| {
        let table = tables.interfaces.get(interface.index());
        table.map(|table| table.mtu).ok_or_else(|| dangling(name(), "interface", interface))
    };
    let mut add = |bridge_port| {
        bridge_ports.push(bridge_port);
        bridge_ports.len() - 1
    };
    let push = link.vlan.map_or(Push::NONE, |vlan| Push::one(Tpid::CTag, vlan));
    let egress = lags.egress_of(link.interface, mtu_of(link.interface)?);
    let out = BridgePortImage::new(egress, (slot, 0), push, 0);
    let kernel = match link.kernel {
        None => None,
        Some(kernel) => {
            let mtu = mtu_of(kernel)?;
            let own = interfaces.get(kernel.index()).map(|image| image.untagged_port);
            let own = own.unwrap_or(PortSlot::UNATTRIBUTED);
            Some(add(BridgePortImage::new((kernel, mtu), (own, 0), Push::NONE, 0)))
        }
    };
    let mac = link.mac.to_u64();
    // The lower 15 bits of a real `raw_mac` are always 0, so the value 1 matches no frame.
    let raw_mac = if is_reserved(mac) { 1 } else { (mac.swap_bytes() & !0xffff) >> 1 };
    let vlan = link.vlan.map_or(0, VlanId::get);
    Ok(LinkImage { id, slot, mac, raw_mac, vlan, egress: add(out), kernel })
}

fn formats<'p>(peers: impl Iterator<Item = &'p PeerTable>) -> [[bool; 2]; 2] {
    let mut formats = [[false; 2]; 2];
    for peer in peers {
        let is_gre = peer.encapsulation == Encapsulation::Gre;
        formats[usize::from(peer.remote.is_ipv6())][usize::from(is_gre)] = true;
    }
    formats
}

fn source(peer: &PeerTable, image: &PeerImage) -> SourceImage {
    let (vxlan_port, accepts_zero_checksum) = match peer.encapsulation {
        Encapsulation::Vxlan { port, accept_zero, .. } => {
            (port, accept_zero || peer.remote.is_ipv4())
        }
        Encapsulation::Gre => (0, true),
    };
    let is_flooded = !peer.is_host && peer.sends_to == SendsTo::All;
    SourceImage {
        state: Arc::clone(&image.state),
        local: match peer.local {
            IpAddr::V4(local) => [u32::from_le_bytes(local.octets()).into(), 0],
            IpAddr::V6(local) => {
                let [high, low] = [local.to_bits() >> 64, local.to_bits()];
                #[expect(clippy::cast_possible_truncation, reason = "both halves")]
                [high as u64, low as u64].map(u64::swap_bytes)
            }
        },
        slot: image.slot,
        vxlan_port,
        accepts_zero_checksum,
        has_bfd: peer.bfd.is_some(),
        valid_mark_bits: if peer.is_host { u8::MAX } else { 0 },
        fixed_mark: if is_flooded { Mark::NONE.flooded() } else { Mark::NONE },
    }
}
