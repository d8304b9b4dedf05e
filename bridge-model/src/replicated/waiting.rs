//! Finds VLANs without a forwarder because their hosts are missing, drained or have no working trunk.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{Cause, MemberRole, NodeId, Replicated};
use crate::assignment::{Assignment, Assignments};
use crate::election::forwarders;
use crate::topology::VlanSet;
use crate::types::{Name, VlanId};

/// Linked VLANs of a gateway bridge that have no forwarder, and the hosts that could forward them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The gateway bridge.
    pub gateway: Name,
    /// Missing hosts, any of which would forward the VLANs if it were running.
    pub hosts: BTreeSet<Name>,
    /// Drained hosts, any of which would forward the VLANs if it were undrained.
    pub drained: BTreeSet<Name>,
    /// Hosts that would forward the VLANs if one of their trunks worked.
    pub trunk_down: BTreeSet<Name>,
    /// Hosts that are both missing and drained.
    pub missing_and_drained: BTreeSet<Name>,
    /// The VLANs that have no forwarder.
    pub vids: VlanSet,
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (noun, verb) = if self.vids.len() == 1 { ("VLAN", "waits") } else { ("VLANs", "wait") };
        let either = |hosts: &BTreeSet<Name>| {
            hosts.iter().map(Name::as_str).collect::<Vec<_>>().join(" or ")
        };
        let causes = [
            ("host", &self.hosts),
            ("`sluice undrain` of", &self.drained),
            ("a working trunk on", &self.trunk_down),
            ("a start and `sluice undrain` of", &self.missing_and_drained),
        ];
        let causes = causes.iter().filter(|(_, hosts)| !hosts.is_empty());
        let causes: Vec<String> =
            causes.map(|(what, hosts)| format!("{what} {}", either(hosts))).collect();
        write!(f, "{noun} {} {verb} for {}", self.vids, causes.join(", or for "))
    }
}

impl Replicated {
    /// The VLANs without a forwarder if only hosts that satisfy `is_present` are running. With arbiters, any host that
    /// carries a VLAN may forward it; without, the site elects one. `trunk_down` lists (member, segment index in the
    /// assignment) pairs without a working trunk.
    ///
    /// Empty on a standalone host, because several of them may run the same site independently.
    pub fn waiting(
        &self,
        is_present: impl Fn(&Name) -> bool,
        trunk_down: &BTreeSet<(NodeId, u16)>,
    ) -> Vec<Waiting> {
        if self.is_standalone() { Vec::new() } else { self.unforwarded(is_present, trunk_down) }
    }

    /// The VLANs without a forwarder on a standalone host whose site was restored from a snapshot. A snapshot contains
    /// the site's hosts, but not the cluster's members.
    pub fn waiting_after_restore(&self) -> Vec<Waiting> {
        let is_restored = || self.history.records().any(|record| record.cause == Cause::Restored);
        if self.is_standalone() && is_restored() {
            self.unforwarded(|_| true, &BTreeSet::new())
        } else {
            Vec::new()
        }
    }

    /// Whether this is a standalone host, which no other host can join yet. Members have keys only after
    /// `sluice cluster init`.
    pub fn is_standalone(&self) -> bool {
        self.members.iter().all(|member| member.key == [0; 32])
    }

    fn unforwarded(
        &self,
        is_present: impl Fn(&Name) -> bool,
        trunk_down: &BTreeSet<(NodeId, u16)>,
    ) -> Vec<Waiting> {
        let works = |host: &Name| {
            let member = self.members.by_name(host);
            member.is_some_and(|member| member.role == MemberRole::Gateway) && is_present(host)
        };
        let trunk_down = self.resolve_names(trunk_down);
        let links = self.topology.vlan_links.keys();
        let linked: BTreeSet<_> = links.map(|link| (&link.gateway_bridge, link.vid)).collect();
        let mut waiting: BTreeMap<(&Name, BTreeSet<&Name>), Vec<VlanId>> = BTreeMap::new();
        for (link, hosts) in self.eligible_hosts() {
            let forwards = |host: &&Name| {
                works(host)
                    && !trunk_down.contains(&(link.0, host))
                    && !self.is_drained_from(link, host)
            };
            if linked.contains(&link) && !hosts.iter().any(forwards) {
                waiting.entry((link.0, hosts)).or_default().push(link.1);
            }
        }
        let found = waiting.into_iter().map(|((gateway, hosts), vids)| {
            let hosts = hosts.into_iter().cloned();
            let (present, missing): (BTreeSet<_>, BTreeSet<_>) =
                hosts.partition(|host| works(host));
            // A drained host leaves an MLAG regardless of its link state, so report it as drained.
            let is_drained_from =
                |host: &Name| vids.iter().all(|vid| self.is_drained_from((gateway, *vid), host));
            let (trunk_down, drained) = present
                .into_iter()
                .partition(|host| trunk_down.contains(&(gateway, host)) && !is_drained_from(host));
            let (missing_and_drained, hosts) = missing.into_iter().partition(is_drained_from);
            Waiting {
                gateway: gateway.clone(),
                hosts,
                drained,
                trunk_down,
                missing_and_drained,
                vids: vids.into_iter().collect(),
            }
        });
        found.collect()
    }

    /// Resolves (member, segment index) pairs to (gateway bridge, host) names.
    fn resolve_names(&self, trunk_down: &BTreeSet<(NodeId, u16)>) -> BTreeSet<(&Name, &Name)> {
        let named = |(member, place): &(NodeId, u16)| {
            let gateway =
                self.assignments.as_deref()?.current().segments.keys().nth(usize::from(*place))?;
            Some((gateway, &self.members.get(*member)?.name))
        };
        trunk_down.iter().filter_map(named).collect()
    }

    /// Whether a host is drained and has given up a VLAN. A drained host keeps a VLAN that no other host can forward.
    fn is_drained_from(&self, (gateway, vid): (&Name, VlanId), host: &Name) -> bool {
        let member = self.members.by_name(host).map(|member| member.id);
        let Some(member) = member.filter(|id| self.drained.contains_key(id)) else { return false };
        let table = self
            .assignments
            .as_deref()
            .and_then(|assignments| assignments.current().segments.get(gateway));
        let pair = table.and_then(|table| table.pair(vid));
        !pair.is_some_and(|pair| pair.holders().any(|holder| holder == member))
    }

    /// The hosts that could forward each VLAN under the current assignment.
    fn eligible_hosts(&self) -> BTreeMap<(&Name, VlanId), BTreeSet<&Name>> {
        let assignment = self.assignments.as_deref().map(Assignments::current);
        let site = &self.topology;
        if !assignment.is_some_and(Assignment::has_arbiters) {
            let empty = BTreeSet::new();
            let passed_over = assignment.map_or(&empty, |assignment| &assignment.passed_over);
            let elected = forwarders(site, passed_over).into_iter();
            return elected.map(|(link, host)| (link, BTreeSet::from([host]))).collect();
        }
        let mut carriers: BTreeMap<_, BTreeSet<&Name>> = BTreeMap::new();
        for trunk in site.trunks.values().filter(|trunk| trunk.admin.is_up()) {
            let gateway = site.gateway_bridges.get(&trunk.gateway_bridge);
            let Some(gateway) = gateway.filter(|gateway| gateway.admin.is_up()) else { continue };
            let hosts = site.links_of_trunk(trunk).iter().map(|link| &link.host);
            let hosts: BTreeSet<&Name> = hosts.collect();
            for vid in site.carried_vids(trunk).iter() {
                carriers.entry((&gateway.name, vid)).or_default().extend(&hosts);
            }
        }
        carriers
    }
}
