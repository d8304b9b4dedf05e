//! A fail-over: a copy of the image, and a few stores for each VLAN that has moved.
//!
//! The packet path knows nothing of standby entries, so they cost a frame nothing.

use std::sync::Arc;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{FailedOver, MemberRoute, Standby};
use bridge_model::types::{Fid, PortId};

use super::class::uniform;
use super::error::{ImageError, dangling, index, too_many};
use super::{ClassEntry, ClassKind, ClassWord, FidImage, Flood, Image, InterfaceImage};

impl Image {
    /// The image of [`Tables::failed_over`](bridge_model::compile::Tables::failed_over), for workers. Its epoch and all
    /// numbers are the same. The learner keeps this one, and so the next image is built from this one.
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
                let Standby { number, becomes, .. } = standby;
                if !(1..table.members.len()).contains(&number.index()) {
                    return Err(dangling(
                        format!("a standby entry of fid {fid}"),
                        "member",
                        number,
                    ));
                }
                let (range, member) =
                    (self.fid(fid).members, self.source.exits.member(table, becomes)?);
                image.members[range.index(*number)] = member;
                let MemberRoute::Port { port, .. } = becomes.route else { continue };
                flood_to(&mut image.fids[fid.index()], standby, &mut floods)?;
                let word = ClassWord::forward(fid, *number);
                let class = ClassEntry::of_port(word, range, &member, becomes.segment);
                for (interface, _) in trunks.iter().filter(|(_, of)| *of == Some(port)) {
                    image.take_frames(*interface, standby, class)?;
                }
                // The rows do not say yet that every host speaks for the segment. Its frames must not return to it.
                image.underlay.asks_for_segments = true;
            }
        }
        image.floods = floods.into();
        Ok(image)
    }

    /// Gives the frames of a VLAN on an interface this class.
    fn take_frames(
        &mut self,
        interface: usize,
        standby: &Standby,
        class: ClassEntry,
    ) -> Result<(), ImageError> {
        let (interface, vid) =
            (&mut self.interfaces[interface], usize::from(standby.link.vid.get()));
        let before = interface.classes[vid].word;
        if before.is_forward() && before.fid() != class.word.fid() && interface.transit == 0 {
            // All its VLANs have passed from trunk to trunk, as they will again without the lease.
            let face = InterfaceImage { is_in_transit: true, ..interface.clone() };
            interface.transit = append(&mut self.transits, face, "transit trunks")? + 1;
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
        classes[vid] = ClassEntry::without(ClassWord::stacked(stack));
        Arc::make_mut(&mut self.stacks[usize::from(stack)])[usize::from(inner_vid.get())] = class;
        Ok(())
    }
}

/// Gives a domain flood lists that begin with the member.
fn flood_to(
    fid: &mut FidImage,
    standby: &Standby,
    floods: &mut Vec<u32>,
) -> Result<(), ImageError> {
    let unknown = standby.becomes.policy.flood_unknown_unicast.then_some(Flood::UnknownUnicast);
    for list in unknown.into_iter().chain([Flood::Group]).map(|list| list as usize) {
        let (first, count) = (fid.flood[list] as usize, fid.flood_count[list]);
        (fid.flood[list], fid.flood_count[list]) =
            (index("flood list elements", floods.len())?, count + 1);
        floods.push(index("members", fid.members.index(standby.number))?);
        floods.extend_from_within(first..first + usize::from(count));
    }
    Ok(())
}

/// Returns the index of the new element.
fn append<T>(all: &mut Box<[T]>, one: T, what: &'static str) -> Result<u16, ImageError> {
    let at = u16::try_from(all.len()).map_err(|_| too_many(what, all.len()))?;
    *all = std::mem::take(all).into_iter().chain([one]).collect();
    Ok(at)
}
