//! Tables in, image out.

use std::collections::BTreeSet;
use std::sync::Arc;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{
    Class, FidTable, InterfaceTable, MacLimit, MemberRoute, OverLimit, PathTable, PushTags, Relay,
    ReservedTable, TUNNEL_GROUP, Tables, TaggedClasses, TransitClasses, VidClasses,
};
use bridge_model::topology::MacPolicy;
use bridge_model::types::{Epoch, InterfaceId, MemberId, Name, PortId, Vni};
use wire::tunnel::Mark;

use super::error::{ImageError, bound, dangling, index, too_many};
use super::flood;
use super::groups;
use super::lag::Lags;
use super::mirror;
use super::{
    ClassEntry, ClassTable, ClassWord, FidImage, FidRules, Image, InterfaceImage, MemberImage,
    MemberRange, NO_TPID, OtherTags, PeerImage, Push, RelayImage, ReservedImage, UnderlayImage,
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
const MAX_MEMBERS: usize = MemberId::MAX.0 as usize + 1;

struct Builder<'a> {
    tables: &'a Tables,
    ports: Vec<PortFacts>,
    stacks: Vec<Box<ClassTable>>,
    storms: Vec<StormImage>,
    members: Vec<MemberImage>,
    policies: Vec<MacPolicy>,
    fids: Vec<FidImage>,
    floods: Vec<u32>,
    peers: Vec<PeerImage>,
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
    /// By fid.
    pub(super) fids: &'b [FidImage],
    /// Places of all learning domains, and whatever else is sent to.
    pub(super) members: &'b mut Vec<MemberImage>,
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
    pub fn build(tables: &Tables, parts: ImageParts<'_>) -> Result<Self, ImageError> {
        bound("interfaces", tables.interfaces.len(), MemberImage::MAX_INTERFACES)?;
        bound("learning domains", tables.fids.len(), MAX_FIDS)?;
        let mut builder = Builder {
            tables,
            ports: Vec::with_capacity(tables.ports.len()),
            stacks: Vec::new(),
            storms: vec![StormImage::default()],
            // What an empty range leads to.
            members: vec![MemberImage::UNUSED],
            fids: Vec::with_capacity(tables.fids.len()),
            floods: Vec::new(),
            policies: Vec::new(),
            peers: Vec::with_capacity(tables.underlay.peers.len()),
            live: Arc::clone(&parts.live),
            lags: Lags::build(tables, parts.live.lags())?,
            ticks_per_second: parts.ticks_per_second,
            no_classes: Arc::from(uniform(ClassEntry::NONE)),
        };
        builder.ports(parts.slots)?;
        builder.peers()?;
        builder.fids()?;
        for passing in &tables.passing {
            if let Some(fid) = builder.fids.get_mut(passing.fid.index()) {
                fid.is_passing = true;
            }
        }
        let mut interfaces = tables
            .interfaces
            .iter()
            .map(|interface| builder.interface(interface, parts.slots))
            .collect::<Result<Box<[_]>, _>>()?;
        let lag_members = builder.lags.close(&mut interfaces);
        let transits = builder.transits(&mut interfaces, parts.slots)?;
        let (absent, vid_bases) = (builder.absent(), builder.vid_bases());
        let reserved = tables.underlay.reserved.as_ref();
        let reserved = reserved.map(|table| builder.reserved(table)).transpose()?.map(Box::new);
        let underlay = UnderlayImage::build(
            &tables.underlay,
            BuildFacts {
                tables,
                slots: builder.ports.iter().map(|facts| facts.slot).collect(),
                fids: &builder.fids,
                members: &mut builder.members,
                peers: &builder.peers,
                interfaces: &interfaces,
                reserved,
            },
        )?;
        let (port_limits, storms_of_ports) = (builder.port_limits(), builder.storms_of_ports());
        let mirrors = mirror::build(tables, &interfaces, |at| Some(builder.ports.get(at)?.slot));
        Ok(Self {
            epoch: parts.epoch,
            mac: parts.mac,
            ages: parts.ages,
            live: parts.live,
            interfaces,
            absent,
            fids: builder.fids.into(),
            members: builder.members.into(),
            has_suppression: tables.fids.iter().any(|fid| fid.suppress),
            has_passing: !tables.passing.is_empty(),
            has_flood_extras: flood::has_extras(tables),
            floods: builder.floods.into(),
            policies: builder.policies.into(),
            peers: builder.peers.into(),
            lags: builder.lags.images.into(),
            lag_members,
            transits,
            underlay,
            stacks: builder.stacks.into(),
            storms_of_ports,
            vid_bases,
            storms: builder.storms.into(),
            fid_rules: tables
                .fids
                .iter()
                .map(|fid| FidRules { ageing: fid.ageing, limit: fid.mac_limit })
                .collect(),
            port_limits,
            mirrors,
        })
    }
}

impl Builder<'_> {
    /// The ports that have VIDs to count for. (An interface with an underlay link reads tags as a trunk
    /// does, whatever port is on it.)
    fn trunks(&self) -> BTreeSet<PortId> {
        let interfaces = self.tables.interfaces.iter().filter(|interface| {
            matches!(interface.tagged, TaggedClasses::Trunk { .. }) && !has_underlay(interface)
        });
        let members = self.tables.fids.iter().flat_map(|fid| &fid.members);
        let with_vid = members.filter_map(|member| match member.route {
            MemberRoute::Port { port, vid: Some(_), .. } => Some(port),
            _ => None,
        });
        interfaces.filter_map(|interface| interface.tagged_port).chain(with_vid).collect()
    }

    fn ports(&mut self, slots: &mut CounterSlots) -> Result<(), ImageError> {
        let trunks = self.trunks();
        for (index, port) in self.tables.ports.iter().enumerate() {
            let id =
                u16::try_from(index).map_err(|_| too_many("ports", self.tables.ports.len()))?;
            let block = if trunks.contains(&PortId(id)) {
                slots.trunk(&port.name)
            } else {
                crate::counters::TrunkBlock::UNATTRIBUTED
            };
            let slot = slots.port(Owner::Port(port.name.clone()));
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
                vid_base: u32::from(block.0) << 12,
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

    fn peers(&mut self) -> Result<(), ImageError> {
        let underlay = &self.tables.underlay;
        bound("tunnel peers", underlay.peers.len(), MAX_PEERS)?;
        for peer in &underlay.peers {
            let name = || format!("peer {}", peer.name);
            let slot = self.port(peer.port, name)?.slot;
            for path in &peer.paths {
                let link = underlay.links.get(path.link.index());
                let link = link.ok_or_else(|| dangling(name(), "underlay link", path.link))?;
                self.check_interface(link.interface, name)?;
            }
            let link = |path: &PathTable| underlay.links.get(path.link.index());
            let image = PeerImage::build(peer, slot, self.live.underlay(), link);
            self.peers.push(image.ok_or_else(|| dangling(name(), "address", peer.remote))?);
        }
        Ok(())
    }

    fn interface(
        &mut self,
        interface: &InterfaceTable,
        slots: &mut CounterSlots,
    ) -> Result<InterfaceImage, ImageError> {
        let name = || format!("interface {}", interface.name);
        let facts = |port: Option<PortId>| port.map(|port| self.port(port, name)).transpose();
        let (untagged_facts, tagged_facts) =
            (facts(interface.untagged_port)?, facts(interface.tagged_port)?);
        let lacks_port = untagged_facts.is_none() || tagged_facts.is_none();
        let unbound = if lacks_port && interface.name != Name::VACANT {
            slots.port(Owner::Interface(interface.name.clone()))
        } else {
            PortSlot::UNATTRIBUTED
        };
        let slot = |facts: Option<PortFacts>| facts.map_or(unbound, |facts| facts.slot);
        let (tpid, classes, other_tags) = match &interface.tagged {
            TaggedClasses::All(class) => {
                (NO_TPID, Arc::clone(&self.no_classes), OtherTags::All(self.class(class)?))
            }
            TaggedClasses::Trunk { tpid, classes } => {
                let classes = Arc::from(self.class_table(classes)?);
                let bad = OtherTags::All(ClassWord::drop(DropReason::BadTpid));
                (u32::from(tpid.ether_type()), classes, bad)
            }
            TaggedClasses::Transparent { base, member } => {
                let tags = OtherTags::Transparent { base: base.0, member: member.0 };
                (NO_TPID, Arc::clone(&self.no_classes), tags)
            }
            TaggedClasses::Payload => (NO_TPID, Arc::clone(&self.no_classes), OtherTags::Payload),
        };
        Ok(InterfaceImage {
            untagged: self.entry(&interface.untagged)?,
            tpid,
            classes,
            other_tags,
            untagged_port: slot(untagged_facts),
            tagged_port: slot(tagged_facts),
            untagged_storm: untagged_facts.map_or(0, |facts| facts.storm),
            tagged_storm: tagged_facts.map_or(0, |facts| facts.storm),
            untagged_drops_over_limit: untagged_facts.is_some_and(|facts| facts.drops_over_limit),
            tagged_drops_over_limit: tagged_facts.is_some_and(|facts| facts.drops_over_limit),
            has_underlay: has_underlay(interface),
            lag_member: 0,
            transit: 0,
            is_in_transit: false,
            reserved: Box::new(self.reserved(&interface.reserved)?),
        })
    }

    /// What trunks look like whose data passes on while another host has the right to forward, and their
    /// numbers among `interfaces`.
    fn transits(
        &mut self,
        interfaces: &mut [InterfaceImage],
        slots: &mut CounterSlots,
    ) -> Result<Box<[InterfaceImage]>, ImageError> {
        let mut transits = Vec::new();
        for (open, table) in interfaces.iter_mut().zip(&self.tables.interfaces) {
            let Some(transit) = &table.transit else { continue };
            let TransitClasses { untagged, tagged } = (**transit).clone();
            let table = InterfaceTable { untagged, tagged, ..table.clone() };
            let lag_member = open.lag_member;
            let face = self.interface(&table, slots)?;
            transits.push(InterfaceImage { lag_member, is_in_transit: true, ..face });
            // There are fewer than 0x8000 interfaces.
            open.transit = u16::try_from(transits.len()).unwrap_or(u16::MAX);
        }
        Ok(transits.into())
    }

    fn absent(&self) -> InterfaceImage {
        let unbound = ClassWord::drop(DropReason::PortUnbound);
        let action = bridge_model::compile::ReservedAction::Drop(DropReason::PortUnbound);
        InterfaceImage {
            untagged: ClassEntry::without(unbound),
            tpid: NO_TPID,
            classes: Arc::clone(&self.no_classes),
            other_tags: OtherTags::All(unbound),
            untagged_port: PortSlot::UNATTRIBUTED,
            tagged_port: PortSlot::UNATTRIBUTED,
            untagged_storm: 0,
            tagged_storm: 0,
            untagged_drops_over_limit: false,
            tagged_drops_over_limit: false,
            has_underlay: false,
            lag_member: 0,
            transit: 0,
            is_in_transit: false,
            reserved: Box::new(ReservedImage {
                link_local: [action; 16],
                registration: [action; 16],
                pvst: action,
                vendor: action,
                probe: action,
                relay: Box::default(),
            }),
        }
    }

    fn entry(&mut self, class: &Class) -> Result<ClassEntry, ImageError> {
        let word = self.class(class)?;
        let Some(fid) = self.fids.get(word.fid().index()).filter(|_| word.is_forward()) else {
            return Ok(ClassEntry::without(word));
        };
        let member = self.members.get(fid.members.index(word.member()));
        let member = member.unwrap_or(&MemberImage::UNUSED);
        // What an interface takes has not come by a tunnel, even if that is the way back.
        let group = if member.group() == TUNNEL_GROUP { 0 } else { member.group() };
        let vid_counter = member.vid_counter();
        let table = self.tables.fids.get(word.fid().index());
        let table = table.and_then(|fid| fid.members.get(word.member().index()));
        let mark = table.map_or(Mark::NONE, |member| Mark::from(member.segment));
        Ok(ClassEntry { word, members: fid.members, vid_counter, group, mark })
    }

    fn class(&mut self, class: &Class) -> Result<ClassWord, ImageError> {
        Ok(match class {
            Class::Forward { fid, member } => {
                let known = self.tables.fids.get(fid.index());
                if known.is_none_or(|fid| fid.members.len() <= member.index()) {
                    return Err(dangling(format!("a class of fid {fid}"), "member", member));
                }
                ClassWord::forward(*fid, *member)
            }
            Class::Drop(reason) => ClassWord::drop(*reason),
            Class::Underlay(link) => ClassWord::underlay(*link),
            Class::Kernel(link) => ClassWord::kernel(*link),
            Class::Stacked(classes) => {
                let table = self.class_table(classes)?;
                self.stacks.push(table);
                let index = u16::try_from(self.stacks.len() - 1)
                    .map_err(|_| too_many("stacked VLANs", self.stacks.len()))?;
                ClassWord::stacked(index)
            }
        })
    }

    /// VID 0 is a priority tag and 4095 is reserved, whatever the tables say.
    fn class_table(&mut self, classes: &VidClasses) -> Result<Box<ClassTable>, ImageError> {
        let reserved = ClassEntry::without(ClassWord::drop(DropReason::VlanReserved));
        let mut table = uniform(reserved);
        for (entry, class) in table.iter_mut().zip(classes.0.iter()).take(4095).skip(1) {
            *entry = self.entry(class)?;
        }
        table[0] = ClassEntry::without(ClassWord::UNTAGGED);
        Ok(table)
    }

    fn reserved(&self, table: &ReservedTable) -> Result<ReservedImage, ImageError> {
        Ok(ReservedImage {
            link_local: table.link_local,
            registration: table.registration,
            pvst: table.pvst,
            vendor: table.vendor,
            probe: table.probe,
            relay: table.relay.iter().map(|to| self.relay(to)).collect::<Result<_, _>>()?,
        })
    }

    fn relay(&self, relay: &Relay) -> Result<RelayImage, ImageError> {
        self.check_interface(relay.interface, || "a relay".to_owned())?;
        let facts = self.port(relay.port, || "a relay".to_owned())?;
        let mut vids = Box::new([0; 64]);
        for vid in relay.vids.iter() {
            vids[usize::from(vid.get() / 64) & 63] |= 1 << (vid.get() % 64);
        }
        let mtu = self.tables.interfaces[relay.interface.index()].mtu;
        let count_for = (facts.slot, facts.vid_base);
        let to = MemberImage::new((relay.interface, mtu), count_for, Push::NONE, 0);
        Ok(RelayImage { to, lag: self.lags.of(relay.interface).cloned(), vids })
    }

    fn fids(&mut self) -> Result<(), ImageError> {
        let mut before: Option<(&FidTable, FidImage)> = None;
        for fid in &self.tables.fids {
            // The 4096 domains of a transparent bridge are alike and share what they have.
            let image = match before {
                Some((same, image)) if same == fid => image,
                _ => self.fid(fid)?,
            };
            before = Some((fid, image));
            self.fids.push(image);
        }
        Ok(())
    }

    fn fid(&mut self, fid: &FidTable) -> Result<FidImage, ImageError> {
        if fid.members.is_empty() {
            return Ok(FidImage::default());
        }
        bound("bridge ports of a learning domain", fid.members.len(), MAX_MEMBERS)?;
        let end = self.members.len() + fid.members.len();
        bound("bridge ports of all learning domains", end, MemberRange::FIRST_LIMIT)?;
        let members = index("members", self.members.len())?;
        for (number, member) in (0..).map(MemberId).zip(&fid.members) {
            let image = match member.route {
                // Number 0 is what numbers out of range are taken for.
                _ if number == MemberId(0) => MemberImage::UNUSED,
                MemberRoute::Retired => MemberImage::UNUSED,
                MemberRoute::Tunnel { peer, vni } => {
                    let image = self.peers.get(peer.index());
                    let slot = image.ok_or_else(|| dangling("a member", "peer", peer))?.slot;
                    let clamps = fid.clamp_mss && fid.tunnel_mtu.is_some();
                    MemberImage::tunnel(peer.0, vni, slot, member.split_horizon, clamps)
                        .with_redirect(member.redirect)
                }
                MemberRoute::Port { interface, port, vid, push } => {
                    self.check_interface(interface, || "a member".to_owned())?;
                    let facts = self.port(port, || "a member".to_owned())?;
                    let push = match push {
                        PushTags::None => Push::NONE,
                        PushTags::One(tpid, vid) => Push::one(tpid, vid),
                        PushTags::Native(tpid, vid) => Push::native(tpid, vid),
                        PushTags::Two(tpid, outer, inner) => Push::two(tpid, outer, inner),
                    };
                    let mtu = self.tables.interfaces[interface.index()].mtu;
                    let vid_counter = vid.map_or(0, |vid| facts.vid_base | u32::from(vid.get()));
                    let count_for = (facts.slot, vid_counter);
                    let place = self.lags.place(interface, mtu);
                    let image = MemberImage::new(place, count_for, push, member.split_horizon);
                    let image = if fid.is_transit { image.in_transit() } else { image };
                    let image = match member.split_horizon {
                        0 => image.in_segment(member.segment),
                        _ => image,
                    };
                    if fid.takes_floods(number) { image } else { image.without_floods() }
                }
            };
            if member.policy != MacPolicy::OPEN {
                self.policies.resize(self.members.len(), MacPolicy::OPEN);
                self.policies.push(member.policy);
            }
            self.members.push(image);
        }
        let group = fid.flood_group.map(|group| self.flood_group(group.vni, fid)).transpose()?;
        let lists = flood::append(fid, members, group, &mut self.floods)?;
        let over = fid.mac_limit.map_or(OverLimit::Forward, |limit| limit.over);
        let count = u16::try_from(fid.members.len()).unwrap_or(u16::MAX);
        Ok(FidImage {
            members: MemberRange::new(members, count),
            flood: lists.map(|list| list.first),
            flood_count: lists.map(|list| list.count),
            drops_over_limit: over == OverLimit::Drop,
            suppresses: fid.suppress,
            is_passing: false,
            clamp_mtu: fid.tunnel_mtu.filter(|_| fid.clamp_mss).unwrap_or(0),
        })
    }

    /// Adds the place of a bridge's flood group, and returns its index. It has no member number, so no MAC is behind it.
    fn flood_group(&mut self, vni: Vni, fid: &FidTable) -> Result<u32, ImageError> {
        let underlay = &self.tables.underlay;
        let missing = || dangling("a flood list", "flood group", vni);
        let group = underlay.groups.by_vni.get(&vni).ok_or_else(missing)?;
        let slot = self.port(group.port, || format!("flood group {}", group.remote))?.slot;
        bound("tunnel peers and flood groups", self.peers.len() + 1, MAX_PEERS)?;
        let peer = u16::try_from(self.peers.len()).unwrap_or(u16::MAX);
        let image = groups::as_peer(underlay, group, slot, self.live.underlay());
        self.peers.push(image.ok_or_else(missing)?);
        let clamps = fid.clamp_mss && fid.tunnel_mtu.is_some();
        self.members.push(MemberImage::tunnel(peer, vni, slot, TUNNEL_GROUP, clamps));
        index("members", self.members.len() - 1)
    }

    fn check_interface(
        &self,
        interface: InterfaceId,
        object: impl FnOnce() -> String,
    ) -> Result<(), ImageError> {
        if interface.index() < self.tables.interfaces.len() {
            return Ok(());
        }
        Err(dangling(object(), "interface", interface))
    }
}

/// Some frames of the interface belong to the underlay.
fn has_underlay(interface: &InterfaceTable) -> bool {
    let belongs = |class: &Class| matches!(class, Class::Underlay(_) | Class::Kernel(_));
    let tagged = match &interface.tagged {
        TaggedClasses::All(class) => belongs(class),
        TaggedClasses::Trunk { classes, .. } => classes.0.iter().any(belongs),
        TaggedClasses::Transparent { .. } | TaggedClasses::Payload => false,
    };
    tagged || belongs(&interface.untagged)
}

/// On the heap from the start: 64 KiB are too much for a stack.
fn uniform(entry: ClassEntry) -> Box<ClassTable> {
    match vec![entry; 4096].into_boxed_slice().try_into() {
        Ok(table) => table,
        Err(_) => unreachable!("the vector above has 4096 elements"),
    }
}
