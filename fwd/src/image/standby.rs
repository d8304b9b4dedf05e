//! Applies a fail-over to an image: one copy, and a few stores per moved VLAN.
//!
//! The packet path never reads standby entries, so they add no per-frame cost.

use std::sync::Arc;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{BridgePortRoute, FailedOver, Standby};
use bridge_model::types::{BridgePortId, Fid, PortId};

use super::class::uniform;
use super::error::{ImageError, dangling, index_u32, too_many};
use super::flood::List;
use super::{ClassEntry, ClassKind, ClassWord, FidImage, Flood, Image, InterfaceImage};

impl Image {
    /// Returns the workers' image of [`Tables::failed_over`](bridge_model::compile::Tables::failed_over), with the same
    /// epoch, fids and bridge port IDs as `self`. The learner keeps `self`, so the next image is built from `self`.
    pub fn failed_over(&self, failed_over: &FailedOver) -> Result<Self, ImageError> {
        let (tables, mut image) = (&self.source.tables, self.clone());
        let mut floods = std::mem::take(&mut image.floods).into_vec();
        let interfaces = tables.interfaces.iter().zip(&self.interfaces).enumerate();
        let trunks: Vec<(usize, Option<PortId>)> = interfaces
            .filter(|(_, (_, image))| image.tpid != super::NO_TPID)
            .map(|(at, (table, _))| (at, table.tagged_port))
            .collect();
        for (table, fid) in tables.fids.iter().zip((0..=u16::MAX).map(Fid)) {
            for standby in table.standby.iter().filter(|one| failed_over.covers(one)) {
                let Standby { id, replacement, .. } = standby;
                if !(1..table.bridge_ports.len()).contains(&id.index()) {
                    return Err(dangling(format!("a standby entry of fid {fid}"), "member", id));
                }
                let (range, bridge_port) = (
                    self.fid(fid).bridge_ports,
                    self.source.exits.encode_bridge_port(table, replacement)?,
                );
                image.bridge_ports[range.index(*id)] = bridge_port;
                let BridgePortRoute::Port { port, .. } = replacement.route else {
                    image.remove_from_flood_lists(fid, *id, &mut floods)?;
                    continue;
                };
                add_to_flood_lists(&mut image.fids[fid.index()], standby, &mut floods)?;
                let word = ClassWord::forward(fid, *id);
                let class =
                    ClassEntry::for_bridge_port(word, range, &bridge_port, replacement.segment);
                for (interface, _) in trunks.iter().filter(|(_, of)| *of == Some(port)) {
                    image.set_vlan_class(*interface, standby, class)?;
                }
            }
        }
        image.floods = floods.into();
        Ok(image)
    }

    /// Rebuilds those flood lists of a domain that have this bridge port, without it.
    fn remove_from_flood_lists(
        &mut self,
        fid: Fid,
        id: BridgePortId,
        floods: &mut Vec<u32>,
    ) -> Result<(), ImageError> {
        let fid = &mut self.fids[fid.index()];
        let index = index_u32("members", fid.bridge_ports.index(id))?;
        for list in [Flood::UnknownUnicast, Flood::Group].map(|list| list as usize) {
            let (first, count) = (fid.flood[list] as usize, fid.flood_count[list]);
            let end = first + usize::from(count);
            let Some(at) = (first..end).find(|at| floods[*at] == index) else { continue };
            let rest =
                List { first: index_u32("flood list elements", floods.len())?, count: count - 1 };
            floods.extend_from_within(first..at);
            floods.extend_from_within(at + 1..end);
            (fid.flood[list], fid.flood_count[list]) = (rest.first, rest.count);
            fid.flood_peers[list] = rest.peers(floods, &self.bridge_ports);
        }
        Ok(())
    }

    /// Sets the class of a VLAN on an interface.
    fn set_vlan_class(
        &mut self,
        interface: usize,
        standby: &Standby,
        class: ClassEntry,
    ) -> Result<(), ImageError> {
        let (interface, vid) =
            (&mut self.interfaces[interface], usize::from(standby.link.vid.get()));
        let before = interface.classes[vid].word;
        if before.is_forward() && before.fid() != class.word.fid() && interface.transit == 0 {
            // All of the trunk's VLANs were forwarded trunk to trunk. Keep those tables as the transit variant, which
            // applies again if the lease expires.
            let variant = InterfaceImage { is_in_transit: true, ..interface.clone() };
            interface.transit = append(&mut self.transits, variant, "transit trunks")? + 1;
        }
        if standby.is_native {
            interface.untagged = class;
        }
        let classes = Arc::make_mut(&mut interface.classes);
        let Some(inner_vid) = standby.link.inner_vid else {
            classes[vid] = class;
            return Ok(());
        };
        let stack = match before.kind() {
            ClassKind::Stacked(stack) => stack,
            _ => append(&mut self.stacks, uniform(DropReason::VlanUnknown), "stacked VLANs")?,
        };
        classes[vid] = ClassEntry::without_domain(ClassWord::stacked(stack));
        Arc::make_mut(&mut self.stacks[usize::from(stack)])[usize::from(inner_vid.get())] = class;
        Ok(())
    }
}

/// Rebuilds a domain's flood lists with the standby bridge port in front.
fn add_to_flood_lists(
    fid: &mut FidImage,
    standby: &Standby,
    floods: &mut Vec<u32>,
) -> Result<(), ImageError> {
    let unknown = standby.replacement.policy.flood_unknown_unicast.then_some(Flood::UnknownUnicast);
    for list in unknown.into_iter().chain([Flood::Group]).map(|list| list as usize) {
        let (first, count) = (fid.flood[list] as usize, fid.flood_count[list]);
        (fid.flood[list], fid.flood_count[list]) =
            (index_u32("flood list elements", floods.len())?, count + 1);
        floods.push(index_u32("members", fid.bridge_ports.index(standby.id))?);
        floods.extend_from_within(first..first + usize::from(count));
    }
    Ok(())
}

/// Appends an element and returns its index.
fn append<T>(all: &mut Box<[T]>, one: T, what: &'static str) -> Result<u16, ImageError> {
    let at = u16::try_from(all.len()).map_err(|_| too_many(what, all.len()))?;
    *all = std::mem::take(all).into_iter().chain([one]).collect();
    Ok(at)
}
