//! Encodes the ingress tables of interfaces: classes, and actions for reserved destinations.

use std::sync::Arc;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{
    Class, InterfaceTable, Relay, ReservedTable, TaggedClasses, TransitClasses, VidClasses,
};
use bridge_model::types::{InterfaceId, Name, PortId};

use super::{Builder, PortInfo};
use crate::counters::{CounterSlots, Owner, PortSlot};
use crate::image::class::uniform;
use crate::image::error::{ImageError, dangling, too_many};
use crate::image::{
    BridgePortImage, ClassEntry, ClassKind, ClassTable, ClassWord, InterfaceImage, NO_TPID,
    OtherTags, Push, RelayImage, ReservedImage,
};

/// The classes of an interface in the previous image, as compiled and as encoded.
type ClassesBefore<'a> = Option<(&'a VidClasses, &'a Arc<ClassTable>)>;

impl<'a> Builder<'a> {
    pub(super) fn interfaces(
        &mut self,
        slots: &mut CounterSlots,
    ) -> Result<Box<[InterfaceImage]>, ImageError> {
        let (tables, previous) = (self.tables, self.previous);
        let interfaces = tables.interfaces.iter().enumerate().map(|(at, table)| {
            let before = previous.and_then(|image| {
                classes_of(
                    &image.source.tables.interfaces.get(at)?.tagged,
                    image.interfaces.get(at)?,
                )
            });
            self.interface(table, before, slots)
        });
        interfaces.collect()
    }

    fn interface(
        &mut self,
        interface: &InterfaceTable,
        before: ClassesBefore<'a>,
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
        let slot = |facts: Option<PortInfo>| facts.map_or(unbound, |facts| facts.slot);
        let (tpid, classes, other_tags) = match &interface.tagged {
            TaggedClasses::All(class) => {
                (NO_TPID, Arc::clone(&self.no_classes), OtherTags::All(self.class(class, None)?))
            }
            TaggedClasses::Trunk { tpid, classes } => {
                let classes = self.class_table(classes, before)?;
                let bad = OtherTags::All(ClassWord::drop(DropReason::BadTpid));
                (u32::from(tpid.ether_type()), classes, bad)
            }
            TaggedClasses::Transparent { base, bridge_port } => {
                let tags = OtherTags::Transparent { base: base.0, bridge_port: bridge_port.0 };
                (NO_TPID, Arc::clone(&self.no_classes), tags)
            }
            TaggedClasses::Payload => (NO_TPID, Arc::clone(&self.no_classes), OtherTags::Payload),
        };
        let untagged = self.entry(&interface.untagged, None)?;
        let has_underlay = untagged.word.is_underlay()
            || matches!(other_tags, OtherTags::All(word) if word.is_underlay())
            || tpid != NO_TPID && classes.iter().any(|class| class.word.is_underlay());
        Ok(InterfaceImage {
            untagged,
            tpid,
            classes,
            other_tags,
            untagged_port: slot(untagged_facts),
            tagged_port: slot(tagged_facts),
            untagged_storm: untagged_facts.map_or(0, |facts| facts.storm),
            tagged_storm: tagged_facts.map_or(0, |facts| facts.storm),
            untagged_drops_over_limit: untagged_facts.is_some_and(|facts| facts.drops_over_limit),
            tagged_drops_over_limit: tagged_facts.is_some_and(|facts| facts.drops_over_limit),
            has_underlay,
            lag_member: 0,
            transit: 0,
            is_in_transit: false,
            holds_frames: interface.holds_frames,
            reserved: Box::new(self.reserved(&interface.reserved)?),
        })
    }

    /// Encodes the transit variant of each trunk, which forwards trunk to trunk while another host is the DF, and
    /// stores its index in `interfaces`.
    pub(super) fn transits(
        &mut self,
        interfaces: &mut [InterfaceImage],
        slots: &mut CounterSlots,
    ) -> Result<Box<[InterfaceImage]>, ImageError> {
        let mut transits = Vec::new();
        for (at, (open, table)) in interfaces.iter_mut().zip(&self.tables.interfaces).enumerate() {
            let Some(transit) = &table.transit else { continue };
            let TransitClasses { untagged, tagged } = (**transit).clone();
            let table = InterfaceTable { untagged, tagged, ..table.clone() };
            let lag_member = open.lag_member;
            let before = self.previous.and_then(|image| {
                let table = image.source.tables.interfaces.get(at)?.transit.as_ref()?;
                let variant = usize::from(image.interfaces.get(at)?.transit).checked_sub(1)?;
                classes_of(&table.tagged, image.transits.get(variant)?)
            });
            let variant = self.interface(&table, before, slots)?;
            transits.push(InterfaceImage { lag_member, is_in_transit: true, ..variant });
            // There are fewer than 0x8000 interfaces.
            open.transit = u16::try_from(transits.len()).unwrap_or(u16::MAX);
        }
        Ok(transits.into())
    }

    pub(super) fn absent(&self) -> InterfaceImage {
        let unbound = ClassWord::drop(DropReason::PortUnbound);
        let action = bridge_model::compile::ReservedAction::Drop(DropReason::PortUnbound);
        InterfaceImage {
            untagged: ClassEntry::without_domain(unbound),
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
            holds_frames: false,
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

    /// Encodes one class. `inner` is the previous image's table of inner tags for this VID.
    fn entry(&mut self, class: &Class, inner: ClassesBefore<'a>) -> Result<ClassEntry, ImageError> {
        let word = self.class(class, inner)?;
        let Class::Forward { fid, bridge_port } = *class else {
            return Ok(ClassEntry::without_domain(word));
        };
        let range = self.domains.fids[fid.index()].bridge_ports;
        let segment = self.tables.fids[fid.index()].bridge_ports[bridge_port.index()].segment;
        Ok(ClassEntry::for_bridge_port(
            word,
            range,
            &self.domains.bridge_ports[range.index(bridge_port)],
            segment,
        ))
    }

    fn class(&mut self, class: &Class, inner: ClassesBefore<'a>) -> Result<ClassWord, ImageError> {
        Ok(match class {
            Class::Forward { fid, bridge_port } => {
                let known = self.tables.fids.get(fid.index());
                if known.is_none_or(|fid| fid.bridge_ports.len() <= bridge_port.index()) {
                    return Err(dangling(format!("a class of fid {fid}"), "member", bridge_port));
                }
                ClassWord::forward(*fid, *bridge_port)
            }
            Class::Drop(reason) => ClassWord::drop(*reason),
            Class::Underlay(link) => ClassWord::underlay(*link),
            Class::Kernel(link) => ClassWord::kernel(*link),
            Class::Stacked(classes) => {
                let table = self.class_table(classes, inner)?;
                self.stacks.push(table);
                let index = u16::try_from(self.stacks.len() - 1)
                    .map_err(|_| too_many("stacked VLANs", self.stacks.len()))?;
                ClassWord::stacked(index)
            }
        })
    }

    fn class_table(
        &mut self,
        classes: &VidClasses,
        before: ClassesBefore<'a>,
    ) -> Result<Arc<ClassTable>, ImageError> {
        let (mut table, mut vids): (_, Vec<usize>) = match before {
            None => (uniform(DropReason::VlanUnknown), (0..classes.0.len()).collect()),
            Some((compiled, table)) => {
                // Re-encode entries that may be stale: each holds an offset to its domain's bridge ports or to its
                // inner class table, and those may have moved.
                let is_stale = |word: ClassWord| {
                    word.is_stacked()
                        || word.is_forward()
                            && self.is_changed.get(word.fid().index()) == Some(&true)
                };
                let stale = (0..table.len()).filter(|vid| is_stale(table[*vid].word));
                (Arc::clone(table), stale.chain(classes.0.changed(&compiled.0)).collect())
            }
        };
        vids.sort_unstable();
        vids.dedup();
        // VIDs 0 and 4095 have fixed meanings.
        for vid in vids.into_iter().filter(|vid| (1..4095).contains(vid)) {
            let inner = before.zip(self.previous).and_then(|((compiled, table), image)| {
                let (Class::Stacked(inner), ClassKind::Stacked(stack)) =
                    (&compiled.0[vid], table[vid].word.kind())
                else {
                    return None;
                };
                Some((&**inner, image.stacks.get(usize::from(stack))?))
            });
            let entry = self.entry(&classes.0[vid], inner)?;
            if table[vid] != entry {
                Arc::make_mut(&mut table)[vid] = entry;
            }
        }
        Ok(table)
    }

    pub(super) fn reserved(&self, table: &ReservedTable) -> Result<ReservedImage, ImageError> {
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
        let to =
            BridgePortImage::new(relay.interface, mtu, facts.slot, facts.vid_base, Push::NONE, 0);
        Ok(RelayImage { to, lag: self.lags.of(relay.interface).cloned(), vids })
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

fn classes_of<'a>(tagged: &'a TaggedClasses, image: &'a InterfaceImage) -> ClassesBefore<'a> {
    let TaggedClasses::Trunk { classes, .. } = tagged else { return None };
    Some((classes, &image.classes))
}
