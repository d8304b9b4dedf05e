//! Members that an operator has taken out of forwarding, or lets fail, and what each VLAN is left with.

use std::collections::{BTreeMap, BTreeSet};

use super::{MemberRole, NodeId, Refusal, Replicated, WallTime};
use crate::topology::{Binding, GatewayBridge, TrunkPort, VlanSet};
use crate::types::{Name, VlanId};

/// A member that forwards no VLAN until somebody calls it back. It stays a member and keeps its part of
/// the site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drain {
    /// Since when.
    pub since: WallTime,
    /// Who asked for it.
    pub by: String,
    /// VLANs that no other host has a trunk for are given up as well.
    pub forced: bool,
}

/// A member, or its trunk, that fails on purpose: the newest one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drill {
    /// Which member.
    pub member: NodeId,
    /// Only its trunks of this gateway bridge; `None`: all of it.
    pub gateway: Option<Name>,
    /// The index of the command that ordered it: it is done once, by who runs then.
    pub index: u64,
}

/// A host's way to a VLAN of the fabric.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Way {
    /// The host.
    pub host: Name,
    /// Its trunk.
    pub trunk: Name,
}

/// VLANs by gateway bridge.
pub type Vlans = BTreeMap<Name, VlanSet>;

impl Replicated {
    /// Takes a member out of forwarding. Who asks again changes nothing but that VLANs without another way
    /// are given up from now on, too.
    pub(super) fn drain(&mut self, id: NodeId, forced: bool, by: &str) -> Result<(), Refusal> {
        self.members.get(id).ok_or(Refusal::NoSuchMember(id))?;
        let new = Drain { since: self.clock, by: by.to_owned(), forced };
        self.drained.entry(id).or_insert(new).forced |= forced;
        Ok(())
    }

    /// Lets it have a part again.
    pub(super) fn undrain(&mut self, id: NodeId) -> Result<(), Refusal> {
        self.members.get(id).ok_or(Refusal::NoSuchMember(id))?;
        self.drained.remove(&id);
        Ok(())
    }

    /// Lets a member fail.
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

    /// The ways to each linked VLAN of a gateway bridge, by trunks that are administratively up, on gateways
    /// that are not drained and that satisfy `is_there`.
    pub fn ways(
        &self,
        gateway: &GatewayBridge,
        is_there: impl Fn(&Name) -> bool,
    ) -> BTreeMap<VlanId, BTreeSet<Way>> {
        let linked = self.topology.linked_vids(&gateway.name);
        let mut ways: BTreeMap<VlanId, BTreeSet<Way>> =
            linked.iter().map(|vid| (vid, BTreeSet::new())).collect();
        let is_up = |trunk: &&TrunkPort| {
            trunk.gateway_bridge == gateway.name && trunk.admin.is_up() && gateway.admin.is_up()
        };
        for trunk in self.topology.trunks.values().filter(is_up) {
            let links = self.topology.links_of_trunk(trunk).iter().map(|link| &link.host);
            let links: Vec<&Name> =
                links.filter(|host| self.forwards(host) && is_there(host)).collect();
            // With fewer links than that the hosts of an aggregation use none.
            let lag = self.topology.lag_of_trunk(trunk);
            if lag.is_some_and(|lag| links.len() < usize::from(lag.lacp.min_links.get())) {
                continue;
            }
            for host in links.into_iter().collect::<BTreeSet<_>>() {
                let way = Way { host: host.clone(), trunk: trunk.name.clone() };
                for (_, ways) in ways.iter_mut().filter(|(vid, _)| trunk.allows(**vid)) {
                    ways.insert(way.clone());
                }
            }
        }
        ways
    }

    /// The hosts among these ways to a VLAN that an aggregation cannot do without: the others have fewer links than it
    /// needs to be used at all.
    pub fn indispensable<'a>(&self, ways: &'a BTreeSet<Way>) -> BTreeSet<&'a Name> {
        let is_needed = |way: &&Way| {
            let lag = self.topology.trunks.get(&way.trunk);
            let lag = lag.and_then(|trunk| self.topology.lag_of_trunk(trunk));
            lag.is_some_and(|lag| {
                let is_left = |link: &&Binding| {
                    link.host != way.host && ways.iter().any(|other| other.host == link.host)
                };
                let left = lag.members.iter().filter(is_left).count();
                left < usize::from(lag.lacp.min_links.get())
            })
        };
        ways.iter().filter(is_needed).map(|way| &way.host).collect()
    }

    /// Whether a host may have a part in forwarding.
    fn forwards(&self, host: &Name) -> bool {
        let member = self.members.by_name(host);
        member.is_some_and(|member| {
            member.role == MemberRole::Gateway && !self.drained.contains_key(&member.id)
        })
    }

    /// The linked VLANs that only this host could forward, of those that satisfy `is_there`: they would be
    /// dark without it.
    pub fn dark_without(&self, host: &Name, is_there: impl Fn(&Name) -> bool) -> Vlans {
        let mut dark = Vlans::new();
        for gateway in self.topology.gateway_bridges.values() {
            let ways = self.ways(gateway, &is_there);
            let without = self.ways(gateway, |other| is_there(other) && other != host);
            let is_left = |vid: &VlanId| without.get(vid).is_some_and(|ways| !ways.is_empty());
            let is_dark = |(vid, ways): &(&VlanId, &BTreeSet<Way>)| {
                ways.iter().any(|way| way.host == *host) && !is_left(vid)
            };
            let vids: VlanSet = ways.iter().filter(is_dark).map(|(vid, _)| *vid).collect();
            if !vids.is_empty() {
                dark.insert(gateway.name.clone(), vids);
            }
        }
        dark
    }
}
