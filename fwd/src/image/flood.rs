//! The flood lists of a learning domain.

use bridge_model::compile::{BridgePortRoute, FidTable, TUNNEL_GROUP, Tables};
use bridge_model::topology::MacPolicy;
use bridge_model::types::{BridgePortId, Fid};

use super::error::{ImageError, dangling, index_u32};
use super::{BridgePortImage, ClassEntry, Flood, Image};

/// Iterates over the usable bridge ports of a flood list. Iterator adapters would cost a call for every copy.
#[derive(Clone, Debug)]
pub(crate) struct Targets<'i> {
    image: &'i Image,
    list: std::slice::Iter<'i, u32>,
    /// The index of the ingress bridge port, which is skipped.
    from: usize,
    /// The class whose split horizon applies; none does if its group is 0.
    split_horizon: ClassEntry,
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

/// A flood list in two parts, as indices of bridge ports.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FloodList<'i> {
    pub(crate) ports: &'i [u32],
    /// The tunnels at the end of the list. A frame from a tunnel has none, and any other goes to all that are up.
    pub(crate) peers: &'i [u32],
}

impl Image {
    #[inline]
    fn whole_flood_list(&self, fid: Fid, list: Flood) -> &[u32] {
        let Some(fid) = self.fids.get(fid.index()) else { return &[] };
        let first = fid.flood[list as usize] as usize;
        self.floods
            .get(first..first + usize::from(fid.flood_count[list as usize]))
            .unwrap_or_default()
    }

    /// Returns the flood list for frames of `class`.
    #[inline]
    pub(crate) fn flood_list(&self, class: &ClassEntry, list: Flood) -> FloodList<'_> {
        let (fid, all) = (class.word.fid(), self.whole_flood_list(class.word.fid(), list));
        let peers = self.fids.get(fid.index()).map_or(0, |fid| fid.flood_peers[list as usize]);
        let (ports, peers) = all.split_at(all.len().saturating_sub(peers.into()));
        let from = self.bridge_port(class.bridge_ports, class.word.bridge_port());
        if class.group == TUNNEL_GROUP {
            FloodList { ports, peers: &[] }
        } else if from.is_some_and(BridgePortImage::is_local) {
            FloodList { ports, peers }
        } else {
            // The ingress port leaves by a tunnel, and so may be among the peers.
            FloodList { ports: all, peers: &[] }
        }
    }

    /// Returns the bridge ports of `list` that get a frame of `class`: not its ingress port, peers that are down, or
    /// those that [split horizon](BridgePortImage::violates_split_horizon) forbids.
    #[inline]
    pub(crate) fn targets_among<'i>(&'i self, class: ClassEntry, list: &'i [u32]) -> Targets<'i> {
        let from = class.bridge_ports.index(class.word.bridge_port());
        Targets { image: self, list: list.iter(), from, split_horizon: class }
    }

    /// Returns the bridge ports that a frame of `class` is flooded to.
    #[inline]
    pub(crate) fn flood_targets(
        &self,
        class: ClassEntry,
        list: Flood,
    ) -> impl Iterator<Item = &BridgePortImage> {
        let FloodList { ports, peers } = self.flood_list(&class, list);
        self.targets_among(class, ports).chain(self.targets_among(class, peers))
    }

    /// Whether a learning domain has the same bridge ports and flood lists in `other`, wherever they are stored.
    pub(crate) fn floods_like(&self, other: &Self, fid: Fid) -> bool {
        let [ports, other_ports] = [self, other].map(|image| {
            let range = image.fid(fid).bridge_ports;
            range.numbers().map(move |id| image.bridge_port(range, id).map(|to| to.wide().0))
        });
        let has_same = |list| {
            let [ours, theirs] = [self, other].map(|image| {
                let indices = image.whole_flood_list(fid, list).iter();
                indices.map(|at| image.bridge_ports.get(*at as usize).map(|to| to.wide().0))
            });
            ours.eq(theirs)
        };
        self.fid(fid).in_switchover == other.fid(fid).in_switchover
            && ports.eq(other_ports)
            && [Flood::Group, Flood::UnknownUnicast].into_iter().all(has_same)
    }

    /// Returns the [flood targets](Self::flood_targets) that there would be without split horizon.
    #[inline]
    pub(crate) fn flood_candidates(&self, class: ClassEntry, list: Flood) -> Targets<'_> {
        self.targets_among(
            ClassEntry { group: 0, ..class },
            self.whole_flood_list(class.word.fid(), list),
        )
    }
}

/// The position of one flood list in the array shared by all domains.
#[derive(Clone, Copy, Debug)]
pub(super) struct List {
    pub(super) first: u32,
    pub(super) count: u16,
}

impl List {
    /// Counts the list's [peers](FloodList::peers).
    pub(super) fn peers(self, floods: &[u32], bridge_ports: &[BridgePortImage]) -> u16 {
        let list = floods[self.first as usize..][..self.count.into()].iter().rev();
        let peers = list.take_while(|index| bridge_ports[**index as usize].group() == TUNNEL_GROUP);
        u16::try_from(peers.count()).unwrap_or(0)
    }
}

/// Appends the flood lists of a domain whose bridge ports begin at index `bridge_ports`, and returns them indexed by
/// [`Flood`]. `group` is the index of its flood group.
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
