//! Drains and drills of cluster members, and the paths that remain for each VLAN.

use std::collections::{BTreeMap, BTreeSet};

use super::{MemberRole, NodeId, Refusal, Replicated, WallTime};
use crate::topology::{Binding, GatewayBridge, TrunkPort, VlanSet};
use crate::types::{Name, VlanId};

/// The record that a member is drained. A drained member forwards no VLAN until it is undrained, but stays in the
/// cluster and keeps its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drain {
    /// The time at which the drain began.
    pub since: WallTime,
    /// The author of the drain.
    pub by: String,
    /// Whether the member also gives up VLANs that no other host has a trunk for.
    pub forced: bool,
}

/// The latest deliberate failure of a member or of its trunks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drill {
    pub member: NodeId,
    /// Limits the drill to the trunks of this gateway bridge. `None` fails the whole member.
    pub gateway: Option<Name>,
    /// The log index of the drill command. The drill runs once, in the member's process that is running when the
    /// command is applied.
    pub index: u64,
}

/// A host and trunk through which a VLAN is reachable.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VlanPath {
    pub host: Name,
    pub trunk: Name,
}

/// VLANs by gateway bridge.
pub type Vlans = BTreeMap<Name, VlanSet>;

impl Replicated {
    /// Drains a member. Repeating it changes nothing, except that it can turn on `forced`.
    pub(super) fn drain(&mut self, id: NodeId, forced: bool, by: &str) -> Result<(), Refusal> {
        self.members.get(id).ok_or(Refusal::NoSuchMember(id))?;
        let new = Drain { since: self.clock, by: by.to_owned(), forced };
        self.drained.entry(id).or_insert(new).forced |= forced;
        Ok(())
    }

    /// Lets a drained member forward again.
    pub(super) fn undrain(&mut self, id: NodeId) -> Result<(), Refusal> {
        self.members.get(id).ok_or(Refusal::NoSuchMember(id))?;
        self.drained.remove(&id);
        Ok(())
    }

    /// Records a drill for a member.
    pub(super) fn drill(
        &mut self,
        index: u64,
        member: NodeId,
        gateway: Option<Name>,
    ) -> Result<(), Refusal> {
        self.members.get(member).ok_or(Refusal::NoSuchMember(member))?;
        self.drill = Some(Drill { member, gateway, index });
        Ok(())
    }

    /// The paths to each linked VLAN of a gateway bridge: trunks that are administratively up, on gateways that are not
    /// drained and satisfy `is_present`.
    pub fn vlan_paths(
        &self,
        gateway: &GatewayBridge,
        is_present: impl Fn(&Name) -> bool,
    ) -> BTreeMap<VlanId, BTreeSet<VlanPath>> {
        let linked = self.topology.linked_vids(&gateway.name);
        let mut paths: BTreeMap<VlanId, BTreeSet<VlanPath>> =
            linked.iter().map(|vid| (vid, BTreeSet::new())).collect();
        let is_up = |trunk: &&TrunkPort| {
            trunk.gateway_bridge == gateway.name && trunk.admin.is_up() && gateway.admin.is_up()
        };
        for trunk in self.topology.trunks.values().filter(is_up) {
            let links = self.topology.links_of_trunk(trunk).iter().map(|link| &link.host);
            let links: Vec<&Name> =
                links.filter(|host| self.may_forward(host) && is_present(host)).collect();
            // A LAG with fewer than its minimum number of links is out of service.
            let lag = self.topology.lag_of_trunk(trunk);
            if lag.is_some_and(|lag| links.len() < usize::from(lag.lacp.min_links.get())) {
                continue;
            }
            for host in links.into_iter().collect::<BTreeSet<_>>() {
                let path = VlanPath { host: host.clone(), trunk: trunk.name.clone() };
                for (_, paths) in paths.iter_mut().filter(|(vid, _)| trunk.allows(**vid)) {
                    paths.insert(path.clone());
                }
            }
        }
        paths
    }

    /// The hosts among these paths without which a LAG would fall below its minimum number of links.
    pub fn essential_hosts<'a>(&self, paths: &'a BTreeSet<VlanPath>) -> BTreeSet<&'a Name> {
        let is_needed = |path: &&VlanPath| {
            let lag = self.topology.trunks.get(&path.trunk);
            let lag = lag.and_then(|trunk| self.topology.lag_of_trunk(trunk));
            lag.is_some_and(|lag| {
                let is_left = |link: &&Binding| {
                    link.host != path.host && paths.iter().any(|other| other.host == link.host)
                };
                let left = lag.members.iter().filter(is_left).count();
                left < usize::from(lag.lacp.min_links.get())
            })
        };
        paths.iter().filter(is_needed).map(|path| &path.host).collect()
    }

    /// Whether a host is a gateway that is not drained.
    fn may_forward(&self, host: &Name) -> bool {
        let member = self.members.by_name(host);
        member.is_some_and(|member| {
            member.role == MemberRole::Gateway && !self.drained.contains_key(&member.id)
        })
    }

    /// The linked VLANs that would lose their last path without `host`, counting only hosts that satisfy `is_present`.
    pub fn unreachable_without(&self, host: &Name, is_present: impl Fn(&Name) -> bool) -> Vlans {
        let mut unreachable = Vlans::new();
        for gateway in self.topology.gateway_bridges.values() {
            let paths = self.vlan_paths(gateway, &is_present);
            let without = self.vlan_paths(gateway, |other| is_present(other) && other != host);
            let is_left = |vid: &VlanId| without.get(vid).is_some_and(|paths| !paths.is_empty());
            let is_unreachable = |(vid, paths): &(&VlanId, &BTreeSet<VlanPath>)| {
                paths.iter().any(|path| path.host == *host) && !is_left(vid)
            };
            let vids: VlanSet = paths.iter().filter(is_unreachable).map(|(vid, _)| *vid).collect();
            if !vids.is_empty() {
                unreachable.insert(gateway.name.clone(), vids);
            }
        }
        unreachable
    }
}
