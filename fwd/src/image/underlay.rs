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
mod sources;

use std::net::IpAddr;
use std::sync::Arc;

use bridge_model::compile::{Tables, UnderlayLinkTable, UnderlayTable};
use bridge_model::types::{BridgePortId, Fid, InterfaceId, SegmentId, Tpid, UnderlayId, VlanId};
use wire::reserved::has_reserved_prefix;
use wire::tunnel::Mark;

use self::bridges::{Bridges, segments};
use super::build::UnderlayInputs;
use super::error::dangling;
use super::groups::GroupsImage;
use super::lag::Lags;
use super::rows::Rows;
use super::{
    BridgePortImage, BridgePortRange, ClassEntry, ClassWord, FidImage, Image, ImageError,
    InterfaceImage, Push, ReservedImage, TunnelFlags,
};
use crate::counters::PortSlot;

pub(crate) use self::sources::{Sender, SourceImage, Sources};

/// The ingress side of the underlay.
#[derive(Clone, Debug)]
pub(crate) struct UnderlayImage {
    /// The underlay links, indexed by [`UnderlayId`].
    links: Box<[LinkImage]>,
    /// Each link once for every interface that its frames arrive on.
    by_interface: Box<[(InterfaceId, LinkImage)]>,
    pub(crate) sources: Sources,
    /// Local addresses, ascending.
    local: Box<[IpAddr]>,
    vnis: Box<[VniImage]>,
    rows: Rows,
    /// Some bridge clamps the TCP MSS.
    pub(crate) has_mss_clamp: bool,
    pub(crate) columns: Columns,
    /// UDP ports of VXLAN, ascending.
    vxlan_ports: Box<[u16]>,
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

/// The layout of a bridge's row: a column for each peer, and again for each segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Columns {
    peers: u16,
    segments: u8,
}

impl Columns {
    /// Returns the column that holds the bridge port for a frame from this peer with this mark.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(crate) const fn of(self, peer: u16, mark: Mark) -> u64 {
        let segment = mark.segment().0 as u64;
        peer as u64 + self.peers as u64 * if segment > self.segments as u64 { 0 } else { segment }
    }
}

/// A VNI prepared for [`UnderlayImage::vni_if_up`]: `first slot:32 | flag UP:8 | VNI:24`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VniKey(pub(crate) u64);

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
            flags: TunnelFlags::NONE,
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
            let to = &mut domains.bridge_ports;
            let image = link_image(id, link, slot(link.port)?, tables, interfaces, lags, to)?;
            by_interface.extend(tables.interfaces_of_link(link).into_iter().map(|on| (on, image)));
            links.push(image);
        }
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
            sources: Sources::new(table.peers.iter(), peers),
            local: local.into(),
            vnis,
            rows,
            has_mss_clamp,
            columns: Columns {
                peers: u16::try_from(table.peers.len()).unwrap_or(u16::MAX),
                segments,
            },
            vxlan_ports: vxlan_ports.into(),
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
            let peers = 0..self.columns.peers;
            let columns =
                marks.flat_map(|mark| peers.clone().map(move |peer| self.columns.of(peer, mark)));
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

    /// Whether some peer is reached by GRE.
    pub(crate) const fn has_gre(&self) -> bool {
        self.sources.has_format(false, true) || self.sources.has_format(true, true)
    }

    /// Whether `address` is a local address.
    pub(crate) fn is_local(&self, address: IpAddr) -> bool {
        self.local.binary_search(&address).is_ok()
    }

    /// Whether VXLAN is expected at a UDP port.
    pub(crate) fn is_vxlan(&self, port: u16) -> bool {
        self.vxlan_ports.binary_search(&port).is_ok()
    }

    /// Looks up a bridge by the low 24 bits of `vni`.
    pub(crate) fn vni(&self, vni: u32) -> Option<&VniImage> {
        let at = first_slot((vni & VNI).into(), self.vnis.len());
        self.find_vni(at, vni & VNI, VNI).filter(|image| image.key != 0)
    }

    /// Returns a function for vector code that prepares the low 24 bits of a word for [`Self::vni_if_up`].
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(crate) fn vni_keys(&self) -> impl Fn(u64) -> VniKey {
        let slots = self.vnis.len();
        move |word| {
            let vni = word & u64::from(VNI);
            VniKey((first_slot(vni, slots) as u64) << 32 | u64::from(UP) | vni)
        }
    }

    /// Looks up a bridge by VNI, if it is administratively up.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(crate) fn vni_if_up(&self, key: VniKey) -> Option<&VniImage> {
        self.find_vni((key.0 >> 32) as usize, (key.0 & 0xffff_ffff) as u32, VNI | UP)
    }

    /// Returns the first entry from slot `at` on whose key, masked with `bits`, equals `wanted`.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    fn find_vni(&self, mut at: usize, wanted: u32, bits: u32) -> Option<&VniImage> {
        loop {
            let image = self.vnis.get(at)?;
            if image.key & bits == wanted {
                return Some(image);
            }
            std::hint::cold_path();
            if image.key == 0 {
                return None;
            }
            at = (at + 1) & (self.vnis.len() - 1);
        }
    }

    /// Returns the bridge port in this column of a bridge's row; `None` if the peer is not in the bridge.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "in the loop over a burst")]
    pub(crate) fn bridge_port(&self, vni: &VniImage, column: u64) -> Option<BridgePortId> {
        let bridge_port = self.rows.get(vni.row as usize + usize::try_from(column).ok()?)?;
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
    (hash << slots.trailing_zeros() >> 32) as usize
}

/// Returns the table size for `count` keys: a power of two, at most half full.
fn slot_count(count: usize) -> usize {
    (count * 2).next_power_of_two().max(2)
}

fn link_image(
    id: UnderlayId,
    link: &UnderlayLinkTable,
    slot: PortSlot,
    tables: &Tables,
    interfaces: &[InterfaceImage],
    lags: &Lags,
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
    let (interface, mtu) = lags.egress_of(link.interface, mtu_of(link.interface)?);
    let out = BridgePortImage::new(interface, mtu, slot, 0, push, 0);
    let kernel = match link.kernel {
        None => None,
        Some(kernel) => {
            let mtu = mtu_of(kernel)?;
            let own = interfaces.get(kernel.index()).map(|image| image.untagged_port);
            let own = own.unwrap_or(PortSlot::UNATTRIBUTED);
            Some(add(BridgePortImage::new(kernel, mtu, own, 0, Push::NONE, 0)))
        }
    };
    let mac = link.mac.to_u64();
    // The lower 15 bits of a real `raw_mac` are always 0, so the value 1 matches no frame.
    let raw_mac = if has_reserved_prefix(mac) { 1 } else { (mac.swap_bytes() & !0xffff) >> 1 };
    let vlan = link.vlan.map_or(0, VlanId::get);
    Ok(LinkImage { id, slot, mac, raw_mac, vlan, egress: add(out), kernel })
}
