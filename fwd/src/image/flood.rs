//! The flood lists of a learning domain.

use bridge_model::compile::{BridgePortRoute, FidTable, Tables};
use bridge_model::topology::MacPolicy;
use bridge_model::types::BridgePortId;

use super::error::{ImageError, dangling, index_u32};
use super::{BridgePortImage, ClassEntry, Image};

/// Iterates over the usable bridge ports of a flood list. Iterator adapters would cost a call for every copy.
#[derive(Debug)]
pub(crate) struct Targets<'i> {
    pub(super) image: &'i Image,
    pub(super) list: std::slice::Iter<'i, u32>,
    /// The index of the ingress bridge port, which is skipped.
    pub(super) from: usize,
    /// The class whose split horizon applies; none does if its group is 0.
    pub(super) split_horizon: ClassEntry,
}

impl<'i> Iterator for Targets<'i> {
    type Item = &'i BridgePortImage;

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "runs for every flooded copy")]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let index = *self.list.next()? as usize;
            if let Some(to) = self.image.bridge_ports.get(index)
                && index != self.from
                && self.image.is_usable(to)
                && !to.violates_split_horizon(&self.split_horizon)
            {
                return Some(to);
            }
        }
    }
}

/// The position of one flood list in the array shared by all domains.
#[derive(Clone, Copy, Debug)]
pub(super) struct List {
    pub(super) first: u32,
    pub(super) count: u16,
}

/// Appends the flood lists of a domain whose bridge ports begin at index `bridge_ports`, and returns them indexed by
/// [`Flood`](super::Flood). `group` is the index of its flood group.
pub(super) fn append(
    fid: &FidTable,
    bridge_ports: u32,
    group: Option<u32>,
    floods: &mut Vec<u32>,
) -> Result<[List; 2], ImageError> {
    let mut unknown = Vec::with_capacity(fid.flood.len());
    for number in &fid.flood {
        let bridge_port = fid.bridge_ports.get(number.index());
        let Some(bridge_port) =
            bridge_port.filter(|bridge_port| bridge_port.route != BridgePortRoute::Retired)
        else {
            let owner = fid.owner.as_ref().map_or("an unused domain", |name| name.as_str());
            return Err(dangling(format!("the flood list of {owner}"), "member", number));
        };
        if bridge_port.policy.flood_unknown_unicast {
            unknown.push(*number);
        }
    }
    let mut push = |list: &[BridgePortId], group: Option<u32>| -> Result<List, ImageError> {
        let first = index_u32("flood list elements", floods.len())?;
        floods.extend(
            list.iter().map(|bridge_port| bridge_ports + u32::from(bridge_port.0)).chain(group),
        );
        let count = list.len() + usize::from(group.is_some());
        Ok(List { first, count: u16::try_from(count).unwrap_or(u16::MAX) })
    };
    let all = push(&fid.flood, group)?;
    let of_unknown = group.filter(|_| fid.flood_group.is_some_and(|one| one.takes_unknown_unicast));
    let is_same = unknown == fid.flood && of_unknown == group;
    Ok([if is_same { all } else { push(&unknown, of_unknown)? }, all])
}

/// Whether flooding may need copies in addition to the flood list, because of a switchover, a sibling gateway or
/// [pending MACs](crate::pending).
pub(super) fn has_extras(tables: &Tables, policies: &[MacPolicy]) -> bool {
    !tables.switchovers.is_empty()
        || tables.underlay.peers.iter().any(|peer| peer.is_sibling)
        || policies.iter().any(|policy| !policy.flood_unknown_unicast)
}
