//! Tables in, image out. Of the image before, all is kept or copied that the tables have not changed.

mod interfaces;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{
    MacLimit, MemberRoute, OverLimit, PathTable, PortTable, Tables, TaggedClasses,
};
use bridge_model::types::{Epoch, Fid, InterfaceId, PortId};

use super::class::uniform;
use super::domains::Domains;
use super::error::{ImageError, bound, dangling, too_many};
use super::exits::Exits;
use super::flood;
use super::groups;
use super::lag::Lags;
use super::mirror;
use super::{
    ClassTable, Image, InterfaceImage, MemberImage, PeerImage, ReservedImage, UnderlayImage,
};
use crate::counters::{CounterSlots, Owner, PortSlot};
use crate::live::Live;
use crate::mac::{AgeTable, MacTable};
use crate::storm::StormImage;

/// What an image is made of besides the tables.
#[derive(Debug)]
pub struct ImageParts<'a> {
    /// Greater than that of any image before.
    pub epoch: Epoch,
    /// An image of the same learner and register, of which the new one takes what has not changed.
    pub previous: Option<Arc<Image>>,
    /// The MAC table that workers look up in.
    pub mac: Arc<MacTable>,
    /// The age clocks; the same for every image.
    pub ages: Arc<AgeTable>,
    /// The learner's live state; the same for every image.
    pub live: Arc<Live>,
    /// The register of counters.
    pub slots: &'a mut CounterSlots,
    /// How many ticks of the workers' clock make a second (for storm control).
    pub ticks_per_second: u64,
}

const MAX_PEERS: usize = 0x7fff;
const MAX_FIDS: usize = 0x1_0000;
/// So many wasted members never make it worth encoding all domains anew.
const FREE_WASTE: usize = 256;

/// What an image was built from. Workers do not read it.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) tables: Tables,
    pub(super) exits: Exits,
    /// The image's members up to here are those of learning domains.
    pub(super) members: usize,
    /// How many of those nothing refers to.
    pub(super) waste: usize,
    /// That of the image that it was derived from, and the domains that differ from that one's.
    parent: Weak<Self>,
    changed: Vec<Fid>,
}

struct Builder<'a> {
    tables: &'a Tables,
    previous: Option<&'a Image>,
    /// By fid: the domain is encoded anew.
    is_changed: Vec<bool>,
    ports: Vec<PortFacts>,
    exits: Exits,
    stacks: Vec<Arc<ClassTable>>,
    storms: Vec<StormImage>,
    domains: Domains,
    lags: Lags,
    live: Arc<Live>,
    ticks_per_second: u64,
    /// Most interfaces are no trunk and share one table that is never read.
    no_classes: Arc<ClassTable>,
}

/// What the ingress side of the underlay is built from, beside its table.
pub(super) struct BuildFacts<'b> {
    /// All tables.
    pub(super) tables: &'b Tables,
    /// By [`PortId`].
    pub(super) slots: Vec<PortSlot>,
    /// The image to take from what has not changed.
    pub(super) previous: Option<&'b Image>,
    /// The learning domains. Whatever else is sent to is added to their members.
    pub(super) domains: &'b mut Domains,
    /// By [`PeerId`](bridge_model::types::PeerId).
    pub(super) peers: &'b [PeerImage],
    /// By [`InterfaceId`].
    pub(super) interfaces: &'b [InterfaceImage],
    /// What happens to reserved destinations inside tunnels.
    pub(super) reserved: Option<Box<ReservedImage>>,
}

#[derive(Clone, Copy)]
struct PortFacts {
    slot: PortSlot,
    storm: u16,
    drops_over_limit: bool,
    /// Index of the per-VID counter of VID 0.
    vid_base: u32,
}

impl Image {
    /// Encodes `tables`.
    pub fn build(tables: &Tables, mut parts: ImageParts<'_>) -> Result<Self, ImageError> {
        bound("interfaces", tables.interfaces.len(), MemberImage::MAX_INTERFACES)?;
        bound("learning domains", tables.fids.len(), MAX_FIDS)?;
        let is_lean =
            |image: &Arc<Self>| image.source.waste <= FREE_WASTE + image.source.members / 2;
        let Some(previous) = parts.previous.take().filter(is_lean) else {
            return Self::encode(tables, None, &mut parts);
        };
        match Self::encode(tables, Some(&previous), &mut parts) {
            // The tables may fit without the waste.
            Err(ImageError::TooMany { .. }) => Self::encode(tables, None, &mut parts),
            image => image,
        }
    }

    /// The learning domains, ascending, that may differ from those of `other`.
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
        let lag_members = builder.lags.close(&mut interfaces);
        let transits = builder.transits(&mut interfaces, parts.slots)?;
        let (absent, vid_bases) = (builder.absent(), builder.vid_bases());
        let reserved = tables.underlay.reserved.as_ref();
        let reserved = reserved.map(|table| builder.reserved(table)).transpose()?.map(Box::new);
        let (members, waste) = (builder.domains.members.len(), builder.domains.waste);
        let underlay = UnderlayImage::build(
            &tables.underlay,
            BuildFacts {
                tables,
                slots: builder.ports.iter().map(|facts| facts.slot).collect(),
                previous,
                domains: &mut builder.domains,
                peers: &peers,
                interfaces: &interfaces,
                reserved,
            },
        )?;
        let (port_limits, storms_of_ports) = (builder.port_limits(), builder.storms_of_ports());
        let mirrors = mirror::build(tables, &interfaces, |at| Some(builder.ports.get(at)?.slot));
        let Builder { domains, exits, .. } = builder;
        let parent = previous.map_or_else(Weak::new, |image| Arc::downgrade(&image.source));
        let source = Source { tables: tables.clone(), exits, members, waste, parent, changed };
        Ok(Self {
            source: Arc::new(source),
            epoch: parts.epoch,
            mac: Arc::clone(&parts.mac),
            ages: Arc::clone(&parts.ages),
            live: builder.live,
            interfaces,
            absent,
            has_suppression: domains.fids.iter().any(|fid| fid.suppresses),
            fids: domains.fids.into(),
            members: domains.members.into(),
            has_passing: !tables.passing.is_empty(),
            has_flood_extras: flood::has_extras(tables),
            floods: domains.floods.into(),
            policies: domains.policies.into(),
            peers,
            lags: builder.lags.images.into(),
            lag_members,
            transits,
            underlay,
            stacks: builder.stacks.into(),
            storms_of_ports,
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
        let interfaces = interfaces.map(|(table, id)| lags.place(id, table.mtu)).collect();
        let no_classes = previous.map(|image| Arc::clone(&image.absent.classes));
        Ok(Self {
            tables,
            previous,
            is_changed: Vec::new(),
            ports: Vec::with_capacity(tables.ports.len()),
            exits: Exits { interfaces, ..Exits::default() },
            stacks: Vec::new(),
            storms: vec![StormImage::default()],
            domains: Domains::after(previous),
            live: Arc::clone(&parts.live),
            lags,
            ticks_per_second: parts.ticks_per_second,
            no_classes: no_classes.unwrap_or_else(|| uniform(DropReason::VlanUnknown)),
        })
    }

    /// The domains whose tables differ from those of the previous image, ascending.
    fn changed_fids(&self) -> Vec<Fid> {
        let before =
            self.previous.map(|image| image.source.tables.fids.clone()).unwrap_or_default();
        self.tables.fids.changed(&before).filter_map(|at| u16::try_from(at).ok()).map(Fid).collect()
    }

    /// The ports that have VIDs to count for, or will after a fail-over, besides those that had them before. (An
    /// interface with an underlay link reads tags as a trunk does, whatever port is on it.)
    fn trunks(&self, changed: &[Fid]) -> BTreeSet<PortId> {
        let links = &self.tables.underlay.links;
        let interfaces = self.tables.interfaces.iter().enumerate().filter(|(at, interface)| {
            matches!(interface.tagged, TaggedClasses::Trunk { .. })
                && links.iter().all(|link| link.interface.index() != *at)
        });
        let fids = changed.iter().filter_map(|fid| self.tables.fids.get(fid.index()));
        let members =
            fids.flat_map(|fid| fid.standby.iter().map(|one| &one.becomes).chain(&fid.members));
        let with_vid = members.filter_map(|member| match member.route {
            MemberRoute::Port { port, vid: Some(_), .. } => Some(port),
            _ => None,
        });
        interfaces.filter_map(|(_, interface)| interface.tagged_port).chain(with_vid).collect()
    }

    fn ports(&mut self, changed: &[Fid], slots: &mut CounterSlots) -> Result<(), ImageError> {
        bound("ports", self.tables.ports.len(), usize::from(u16::MAX) + 1)?;
        let mut trunks = self.trunks(changed);
        let before = self.previous.map_or(&[][..], |image| &image.source.exits.ports);
        let is_replaced = |(port, (slot, vid_base)): (&PortTable, &(PortSlot, u32))| {
            *vid_base != 0 && !slots.is_of_port(*slot, &port.name)
        };
        if self.tables.ports.iter().zip(before).any(is_replaced) {
            // Another trunk may have its number, in domains that look the same as before.
            let all: Vec<Fid> = (0..=u16::MAX).map(Fid).take(self.tables.fids.len()).collect();
            trunks = self.trunks(&all);
        }
        for (port, id) in self.tables.ports.iter().zip((0..=u16::MAX).map(PortId)) {
            let is_trunk = trunks.contains(&id);
            let known = before.get(id.index()).copied();
            let known = known.filter(|(slot, _)| !is_trunk && slots.is_of_port(*slot, &port.name));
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
            let (whole, per_vid) = (&port.storm, &port.storm_per_vid);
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
            self.ports.push(PortFacts {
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
            // Stations of a port without a slot are counted together with those of others: a limit on
            // their sum would hit ports that are within theirs.
            .filter(|(_, facts)| facts.slot != PortSlot::UNATTRIBUTED)
            .filter_map(|(port, facts)| port.mac_limit.map(|limit| (facts.slot, limit)))
            .collect()
    }

    /// What belongs to nobody has no limits.
    fn storms_of_ports(&self) -> Box<[u16]> {
        let limited = self
            .ports
            .iter()
            .filter(|facts| facts.storm != 0 && facts.slot != PortSlot::UNATTRIBUTED);
        let ports = limited.clone().map(|facts| facts.slot.index() + 1).max().unwrap_or_default();
        let mut storms = vec![0; ports];
        for facts in limited {
            if let Some(storm) = storms.get_mut(facts.slot.index()) {
                *storm = facts.storm;
            }
        }
        storms.into()
    }

    fn port(&self, port: PortId, object: impl FnOnce() -> String) -> Result<PortFacts, ImageError> {
        let facts = self.ports.get(port.index()).copied();
        facts.ok_or_else(|| dangling(object(), "port", port))
    }

    /// The peers, and then the flood groups.
    fn peers(&mut self) -> Result<Arc<[PeerImage]>, ImageError> {
        let underlay = &self.tables.underlay;
        let groups = &underlay.groups.by_vni;
        bound("tunnel peers", underlay.peers.len(), MAX_PEERS)?;
        bound("tunnel peers and flood groups", underlay.peers.len() + groups.len(), MAX_PEERS)?;
        for peer in &underlay.peers {
            self.exits.peers.push(self.port(peer.port, || format!("peer {}", peer.name))?.slot);
        }
        for ((vni, group), at) in groups.iter().zip((0..=u16::MAX).skip(underlay.peers.len())) {
            let slot = self.port(group.port, || format!("flood group {}", group.remote))?.slot;
            self.exits.groups.insert(*vni, (at, slot));
        }
        let has_the_same = |image: &&Image| {
            let Source { tables: Tables { underlay: before, .. }, exits, .. } = &*image.source;
            (&before.peers, &before.links, &before.groups.by_vni)
                == (&underlay.peers, &underlay.links, groups)
                && (&exits.peers, &exits.groups) == (&self.exits.peers, &self.exits.groups)
        };
        if let Some(image) = self.previous.filter(has_the_same) {
            return Ok(Arc::clone(&image.peers));
        }
        let (cells, link) =
            (self.live.underlay(), |path: &PathTable| underlay.links.get(path.link.index()));
        let peers = underlay.peers.iter().zip(&self.exits.peers).map(|(peer, slot)| {
            let name = || format!("peer {}", peer.name);
            if let Some(path) = peer.paths.iter().find(|path| link(path).is_none()) {
                return Err(dangling(name(), "underlay link", path.link));
            }
            PeerImage::build(peer, *slot, cells, link)
                .ok_or_else(|| dangling(name(), "address", peer.remote))
        });
        let groups = groups.values().zip(&self.exits.groups).map(|(group, (vni, (_, slot)))| {
            groups::as_peer(underlay, group, *slot, cells)
                .ok_or_else(|| dangling("a flood list", "flood group", vni))
        });
        peers.chain(groups).collect()
    }

    /// Encodes the domains in `changed`, after adding those whose numbers stand for other ports or interfaces now.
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
        self.domains.update(self.tables, changed, &self.exits)
    }
}
