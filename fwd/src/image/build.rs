//! Builds an image from compiled tables, reusing the unchanged parts of the previous image.

mod interfaces;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{
    BridgePortRoute, MacLimit, OverLimit, PathTable, PortTable, Tables, TaggedClasses,
};
use bridge_model::types::{Epoch, Fid, InterfaceId, PortId};

use super::class::uniform;
use super::domains::Domains;
use super::egress_map::EgressMap;
use super::error::{ImageError, check_limit, dangling, too_many};
use super::flood;
use super::groups;
use super::lag::Lags;
use super::mirror;
use super::{
    BridgePortImage, ClassTable, Image, InterfaceImage, PeerImage, ReservedImage, UnderlayImage,
};
use crate::counters::{CounterSlots, Owner, PortSlot};
use crate::live::LiveState;
use crate::mac::{AgeTable, MacTable};
use crate::storm::StormImage;

/// The inputs of an image besides the tables.
#[derive(Debug)]
pub struct ImageParts<'a> {
    /// Must be greater than the epoch of any earlier image.
    pub epoch: Epoch,
    /// An earlier image whose unchanged parts are reused. It must have been built with the same learner and counter
    /// slots.
    pub previous: Option<Arc<Image>>,
    /// The MAC table that workers look up in.
    pub mac: Arc<MacTable>,
    /// The table of FDB entry ages, shared by all images.
    pub ages: Arc<AgeTable>,
    /// The learner's live state; the same for every image.
    pub live: Arc<LiveState>,
    /// The registry of counter slots.
    pub slots: &'a mut CounterSlots,
    /// The frequency of the workers' clock, for storm control and rate limits.
    pub ticks_per_second: u64,
}

const MAX_PEERS: usize = 0x7fff;
const MAX_FIDS: usize = 0x1_0000;
/// Up to this many unreferenced bridge ports never trigger a full re-encoding.
const TOLERATED_WASTE: usize = 256;

/// The inputs that an image was built from. Workers read only the MLAG ports and the pseudowires.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) tables: Tables,
    pub(super) exits: EgressMap,
    /// Number of leading bridge ports in the image that belong to learning domains.
    pub(super) bridge_ports: usize,
    /// Number of those bridge ports that are unreferenced.
    pub(super) waste: usize,
    /// The source of the previous image. `changed` lists the domains that differ from it.
    parent: Weak<Self>,
    changed: Vec<Fid>,
}

struct Builder<'a> {
    tables: &'a Tables,
    previous: Option<&'a Image>,
    /// Whether each learning domain is re-encoded, indexed by fid.
    is_changed: Vec<bool>,
    ports: Vec<PortInfo>,
    exits: EgressMap,
    stacks: Vec<Arc<ClassTable>>,
    storms: Vec<StormImage>,
    domains: Domains,
    lags: Lags,
    live: Arc<LiveState>,
    ticks_per_second: u64,
    /// One empty class table, never read, shared by all interfaces that are not trunks.
    no_classes: Arc<ClassTable>,
}

/// The inputs of the underlay's ingress tables, besides the underlay table itself.
pub(super) struct UnderlayInputs<'b> {
    pub(super) tables: &'b Tables,
    /// Counter slots by [`PortId`].
    pub(super) slots: Vec<PortSlot>,
    /// The image whose unchanged parts are reused.
    pub(super) previous: Option<&'b Image>,
    /// The learning domains. The underlay appends its own egress entries to their bridge ports.
    pub(super) domains: &'b mut Domains,
    /// The encoded peers, indexed by [`PeerId`](bridge_model::types::PeerId).
    pub(super) peers: &'b [PeerImage],
    /// The encoded interfaces, indexed by [`InterfaceId`].
    pub(super) interfaces: &'b [InterfaceImage],
    pub(super) lags: &'b Lags,
    /// Actions for reserved destinations inside tunnels.
    pub(super) reserved: Option<Box<ReservedImage>>,
}

#[derive(Clone, Copy)]
struct PortInfo {
    slot: PortSlot,
    storm: u16,
    drops_over_limit: bool,
    /// Index of the per-VID counter of VID 0.
    vid_base: u32,
}

impl Image {
    /// Encodes `tables`.
    pub fn build(tables: &Tables, mut parts: ImageParts<'_>) -> Result<Self, ImageError> {
        check_limit("interfaces", tables.interfaces.len(), BridgePortImage::MAX_INTERFACES)?;
        check_limit("learning domains", tables.fids.len(), MAX_FIDS)?;
        let has_little_waste = |image: &Arc<Self>| {
            let Source { tables: before, bridge_ports, waste, .. } = &*image.source;
            let changed = tables.fids.changed(&before.fids).filter_map(|at| image.fids.get(at));
            let mut replaced: Vec<_> = changed.map(|fid| fid.bridge_ports).collect();
            replaced.dedup();
            let replaced: usize = replaced.iter().map(|range| range.numbers().count()).sum();
            waste + replaced <= TOLERATED_WASTE + bridge_ports / 2
        };
        let Some(previous) = parts.previous.take().filter(has_little_waste) else {
            return Self::encode(tables, None, &mut parts);
        };
        match Self::encode(tables, Some(&previous), &mut parts) {
            // Retry from scratch: the tables may fit without the previous image's unreferenced bridge ports.
            Err(ImageError::TooMany { .. }) => Self::encode(tables, None, &mut parts),
            image => image,
        }
    }

    /// Returns the learning domains that may differ from those of `other`, ascending.
    pub fn changed_since(&self, other: Option<&Self>) -> Vec<Fid> {
        if other.is_some_and(|other| Arc::as_ptr(&other.source) == self.source.parent.as_ptr()) {
            return self.source.changed.clone();
        }
        let count = self.fids.len().max(other.map_or(0, |other| other.fids.len()));
        (0..=u16::MAX).map(Fid).take(count).collect()
    }

    fn encode(
        tables: &Tables,
        previous: Option<&Self>,
        parts: &mut ImageParts<'_>,
    ) -> Result<Self, ImageError> {
        let mut builder = Builder::new(tables, previous, parts)?;
        let mut changed = builder.changed_fids();
        builder.ports(&changed, parts.slots)?;
        let peers = builder.peers()?;
        builder.fids(&mut changed)?;
        let mut interfaces = builder.interfaces(parts.slots)?;
        let lag_members = builder.lags.number_members(&mut interfaces);
        let transits = builder.transits(&mut interfaces, parts.slots)?;
        let (absent, vid_bases) = (builder.absent(), builder.vid_bases());
        let reserved = tables.underlay.reserved.as_ref();
        let reserved = reserved.map(|table| builder.reserved(table)).transpose()?.map(Box::new);
        let (bridge_ports, waste) = (builder.domains.bridge_ports.len(), builder.domains.waste);
        let underlay = UnderlayImage::build(
            &tables.underlay,
            UnderlayInputs {
                tables,
                slots: builder.ports.iter().map(|info| info.slot).collect(),
                previous,
                domains: &mut builder.domains,
                peers: &peers,
                interfaces: &interfaces,
                lags: &builder.lags,
                reserved,
            },
        )?;
        let (port_limits, storm_index_by_port) =
            (builder.port_limits(), builder.storm_index_by_port());
        let mirrors = mirror::build(tables, &interfaces, |at| Some(builder.ports.get(at)?.slot));
        let Builder { domains, exits, .. } = builder;
        let parent = previous.map_or_else(Weak::new, |image| Arc::downgrade(&image.source));
        let source = Source { tables: tables.clone(), exits, bridge_ports, waste, parent, changed };
        let has_suppression = domains.fids.iter().any(|fid| fid.suppresses);
        let has_rate_limits = domains.fids.iter().any(|fid| fid.has_rate_limits);
        let has_mlag_ports = tables.lags.iter().any(|lag| lag.is_shared)
            && domains.fids.iter().any(|fid| fid.mlag_port.is_some());
        let has_source_guards = domains.fids.iter().any(|fid| fid.has_source_guards);
        let has_isolation = domains.fids.iter().any(|fid| fid.has_isolation);
        Ok(Self {
            source: Arc::new(source),
            epoch: parts.epoch,
            mac: Arc::clone(&parts.mac),
            ages: Arc::clone(&parts.ages),
            live: builder.live,
            interfaces,
            absent,
            has_suppression,
            has_rate_limits,
            has_source_guards,
            has_isolation,
            has_mlag_ports,
            ticks_per_second: parts.ticks_per_second,
            has_burst_extras: has_suppression
                || has_rate_limits
                || has_mlag_ports
                || has_source_guards
                || has_isolation,
            fids: domains.fids.into(),
            bridge_ports: domains.bridge_ports.into(),
            has_switchover: !tables.switchovers.is_empty(),
            has_flood_extras: has_rate_limits || flood::has_extras(tables, &domains.policies),
            floods: domains.floods.into(),
            policies: domains.policies.into(),
            policers: domains.policers.into(),
            source_guards: domains.source_guards.into(),
            peers,
            lags: builder.lags.images.into(),
            lag_members,
            transits,
            underlay,
            stacks: builder.stacks.into(),
            storm_index_by_port,
            vid_bases,
            storms: builder.storms.into(),
            fid_rules: domains.rules.into(),
            port_limits,
            mirrors,
        })
    }
}

impl<'a> Builder<'a> {
    fn new(
        tables: &'a Tables,
        previous: Option<&'a Image>,
        parts: &ImageParts<'_>,
    ) -> Result<Self, ImageError> {
        let lags = Lags::build(tables, parts.live.lags())?;
        let interfaces = tables.interfaces.iter().zip((0..).map(InterfaceId));
        let interfaces = interfaces.map(|(table, id)| lags.egress_of(id, table.mtu)).collect();
        let no_classes = previous.map(|image| Arc::clone(&image.absent.classes));
        Ok(Self {
            tables,
            previous,
            is_changed: Vec::new(),
            ports: Vec::with_capacity(tables.ports.len()),
            exits: EgressMap { interfaces, ..EgressMap::default() },
            stacks: Vec::new(),
            storms: vec![StormImage::default()],
            domains: Domains::copy_of(previous),
            live: Arc::clone(&parts.live),
            lags,
            ticks_per_second: parts.ticks_per_second,
            no_classes: no_classes.unwrap_or_else(|| uniform(DropReason::VlanUnknown)),
        })
    }

    /// The domains whose tables differ from those of the previous image, ascending.
    fn changed_fids(&self) -> Vec<Fid> {
        let before = self.previous.map_or_default(|image| image.source.tables.fids.clone());
        self.tables.fids.changed(&before).filter_map(|at| u16::try_from(at).ok()).map(Fid).collect()
    }

    /// Returns the ports that need per-VID counters, now or after a fail-over. Ports that already had them may be
    /// omitted. Interfaces with an underlay link are skipped, because they parse tags like a trunk even if their port
    /// is not one.
    fn trunks(&self, changed: &[Fid]) -> BTreeSet<PortId> {
        let links = self.tables.underlay.links.iter();
        let on_underlay: Vec<InterfaceId> =
            links.flat_map(|link| self.tables.interfaces_of_link(link)).collect();
        let interfaces = self.tables.interfaces.iter().enumerate().filter(|(at, interface)| {
            matches!(interface.tagged, TaggedClasses::Trunk { .. })
                && on_underlay.iter().all(|id| id.index() != *at)
        });
        let fids = changed.iter().filter_map(|fid| self.tables.fids.get(fid.index()));
        let bridge_ports = fids.flat_map(|fid| {
            fid.standby.iter().map(|one| &one.replacement).chain(&fid.bridge_ports)
        });
        let with_vid = bridge_ports.filter_map(|bridge_port| match bridge_port.route {
            BridgePortRoute::Port { port, vid: Some(_), .. } => Some(port),
            _ => None,
        });
        interfaces.filter_map(|(_, interface)| interface.tagged_port).chain(with_vid).collect()
    }

    fn ports(&mut self, changed: &[Fid], slots: &mut CounterSlots) -> Result<(), ImageError> {
        check_limit("ports", self.tables.ports.len(), usize::from(u16::MAX) + 1)?;
        let mut trunks = self.trunks(changed);
        let before = self.previous.map_or(&[][..], |image| &image.source.exits.ports);
        let is_replaced = |(port, (slot, vid_base)): (&PortTable, &(PortSlot, u32))| {
            *vid_base != 0 && !slots.belongs_to_port(*slot, &port.name)
        };
        if self.tables.ports.iter().zip(before).any(is_replaced) {
            // Another trunk may have taken this port number, even in domains that look unchanged.
            let all: Vec<Fid> = (0..=u16::MAX).map(Fid).take(self.tables.fids.len()).collect();
            trunks = self.trunks(&all);
        }
        for (port, id) in self.tables.ports.iter().zip((0..=u16::MAX).map(PortId)) {
            let is_trunk = trunks.contains(&id);
            let known = before.get(id.index()).copied();
            let known =
                known.filter(|(slot, _)| !is_trunk && slots.belongs_to_port(*slot, &port.name));
            let (slot, vid_base) = known.unwrap_or_else(|| {
                let block = if is_trunk {
                    Some(slots.trunk(&port.name))
                } else {
                    slots.find_trunk(&port.name)
                };
                let slot = slots.port(Owner::Port(port.name.clone()));
                (slot, u32::from(block.unwrap_or_default().0) << 12)
            });
            self.exits.ports.push((slot, vid_base));
            let (whole, per_vid) = (&port.storm, port.storm_per_vid.as_ref());
            let storm = StormImage::new(slot, whole, per_vid, self.ticks_per_second);
            let storm = if storm.is_unlimited() {
                0
            } else {
                self.storms.push(storm);
                u16::try_from(self.storms.len() - 1)
                    .map_err(|_| too_many("ports with storm control", self.storms.len()))?
            };
            let drops_over_limit =
                port.mac_limit.is_some_and(|limit| limit.over == OverLimit::Drop);
            self.ports.push(PortInfo {
                slot,
                storm,
                drops_over_limit: drops_over_limit && slot != PortSlot::UNATTRIBUTED,
                vid_base,
            });
        }
        Ok(())
    }

    fn vid_bases(&self) -> Box<[(PortSlot, u32)]> {
        let trunks = self
            .ports
            .iter()
            .filter(|port| port.vid_base != 0 && port.slot != PortSlot::UNATTRIBUTED);
        trunks.map(|port| (port.slot, port.vid_base)).collect()
    }

    fn port_limits(&self) -> Box<[(PortSlot, MacLimit)]> {
        self.tables
            .ports
            .iter()
            .zip(&self.ports)
            // Ports without a slot share one MAC count, so a limit on that count would also hit ports that are below
            // their own limit.
            .filter(|(_, info)| info.slot != PortSlot::UNATTRIBUTED)
            .filter_map(|(port, info)| port.mac_limit.map(|limit| (info.slot, limit)))
            .collect()
    }

    /// Returns each port slot's index into the storm limits. The unattributed slot has no limits.
    fn storm_index_by_port(&self) -> Box<[u16]> {
        let limited =
            self.ports.iter().filter(|info| info.storm != 0 && info.slot != PortSlot::UNATTRIBUTED);
        let ports = limited.clone().map(|info| info.slot.index() + 1).max().unwrap_or_default();
        let mut storms = vec![0; ports];
        for info in limited {
            if let Some(storm) = storms.get_mut(info.slot.index()) {
                *storm = info.storm;
            }
        }
        storms.into()
    }

    fn port(&self, port: PortId, object: impl FnOnce() -> String) -> Result<PortInfo, ImageError> {
        let info = self.ports.get(port.index()).copied();
        info.ok_or_else(|| dangling(object(), "port", port))
    }

    /// Encodes the peers, followed by the flood groups.
    fn peers(&mut self) -> Result<Arc<[PeerImage]>, ImageError> {
        let underlay = &self.tables.underlay;
        let groups = &underlay.groups.by_vni;
        check_limit("tunnel peers", underlay.peers.len(), MAX_PEERS)?;
        check_limit(
            "tunnel peers and flood groups",
            underlay.peers.len() + groups.len(),
            MAX_PEERS,
        )?;
        for peer in &underlay.peers {
            self.exits.peers.push(self.port(peer.port, || format!("peer {}", peer.name))?.slot);
        }
        for ((vni, group), at) in groups.iter().zip((0..=u16::MAX).skip(underlay.peers.len())) {
            let slot = self.port(group.port, || format!("flood group {}", group.remote))?.slot;
            self.exits.groups.insert(*vni, (at, slot));
        }
        let has_same_peers = |image: &&Image| {
            let Source { tables: Tables { underlay: before, lags, .. }, exits, .. } =
                &*image.source;
            (&before.peers, &before.links, &before.groups.by_vni)
                == (&underlay.peers, &underlay.links, groups)
                && *lags == self.tables.lags
                && (&exits.peers, &exits.groups) == (&self.exits.peers, &self.exits.groups)
        };
        if let Some(image) = self.previous.filter(has_same_peers) {
            return Ok(Arc::clone(&image.peers));
        }
        let registry = self.live.underlay();
        let link = |path: &PathTable| {
            let link = underlay.links.get(path.link.index())?;
            Some((link, self.lags.of(link.interface).map(|lag| Arc::clone(&lag.state))))
        };
        let peers = underlay.peers.iter().zip(&self.exits.peers).map(|(peer, slot)| {
            let name = || format!("peer {}", peer.name);
            if let Some(path) = peer.paths.iter().find(|path| link(path).is_none()) {
                return Err(dangling(name(), "underlay link", path.link));
            }
            PeerImage::build(peer, *slot, registry, link)
                .ok_or_else(|| dangling(name(), "address", peer.remote))
        });
        let groups = groups.values().zip(&self.exits.groups).map(|(group, (vni, (_, slot)))| {
            PeerImage::build(group, *slot, registry, link)
                .inspect(|peer| groups::resolve(peer, group.remote))
                .ok_or_else(|| dangling("a flood list", "flood group", vni))
        });
        peers.chain(groups).collect()
    }

    /// Adds to `changed` the learning domains whose port or interface numbers were reassigned, then encodes all domains
    /// in `changed`.
    fn fids(&mut self, changed: &mut Vec<Fid>) -> Result<(), ImageError> {
        let before = self.previous.map(|image| &image.source.exits);
        if let Some(before) = before.filter(|before| !self.exits.extends(before)) {
            let all = self.tables.fids.iter().zip((0..=u16::MAX).map(Fid));
            changed.extend(
                all.filter(|(table, _)| self.exits.differ_for(before, table)).map(|(_, fid)| fid),
            );
            changed.sort_unstable();
            changed.dedup();
        }
        self.is_changed = vec![false; changed.last().map_or(0, |last| last.index() + 1)];
        for fid in &*changed {
            self.is_changed[fid.index()] = true;
        }
        let (registry, ticks_per_second) = (self.live.policers(), self.ticks_per_second);
        self.domains.update(self.tables, changed, &self.exits, &|limit| {
            registry.policer(limit, ticks_per_second)
        })
    }
}
