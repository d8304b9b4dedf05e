//! VLANs that nobody forwards, because the host that would is not there, or has no trunk that works.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{Cause, MemberRole, NodeId, Replicated};
use crate::assignment::{Assignment, Assignments};
use crate::compile::forwarders;
use crate::topology::VlanSet;
use crate::types::{Name, VlanId};

/// Linked VLANs of a gateway bridge that wait for a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The gateway bridge.
    pub gateway: Name,
    /// Any of these would forward them, if it were there.
    pub hosts: BTreeSet<Name>,
    /// Any of these would, if it were called back.
    pub drained: BTreeSet<Name>,
    /// Any of these would, if a trunk of it worked.
    pub stranded: BTreeSet<Name>,
    /// Any of these would, if it were there and called back.
    pub away: BTreeSet<Name>,
    /// Which.
    pub vids: VlanSet,
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (noun, verb) = if self.vids.len() == 1 { ("VLAN", "waits") } else { ("VLANs", "wait") };
        let either = |hosts: &BTreeSet<Name>| {
            hosts.iter().map(Name::as_str).collect::<Vec<_>>().join(" or ")
        };
        let ways = [
            ("host", &self.hosts),
            ("`sluice undrain` of", &self.drained),
            ("a working trunk on", &self.stranded),
            ("a start and `sluice undrain` of", &self.away),
        ];
        let ways = ways.iter().filter(|(_, hosts)| !hosts.is_empty());
        let ways: Vec<String> =
            ways.map(|(what, hosts)| format!("{what} {}", either(hosts))).collect();
        write!(f, "{noun} {} {verb} for {}", self.vids, ways.join(", or for "))
    }
}

impl Replicated {
    /// What waits if only hosts that satisfy `is_there` work. Where leases are guarded, any host that carries a VLAN
    /// may forward it; elsewhere the site names one. `stranded` members have no working trunk of a segment, by its place in
    /// the term.
    ///
    /// Nothing, as long as nobody can join: hosts that are alone may run the same site side by side.
    pub fn waiting(
        &self,
        is_there: impl Fn(&Name) -> bool,
        stranded: &BTreeSet<(NodeId, u16)>,
    ) -> Vec<Waiting> {
        if self.is_standalone() { Vec::new() } else { self.unforwarded(is_there, stranded) }
    }

    /// What waits on a standalone host whose site was restored: a snapshot brings the hosts of a cluster, and not
    /// its members.
    pub fn waiting_after_restore(&self) -> Vec<Waiting> {
        let is_restored = || self.history.records().any(|record| record.cause == Cause::Restored);
        if self.is_standalone() && is_restored() {
            self.unforwarded(|_| true, &BTreeSet::new())
        } else {
            Vec::new()
        }
    }

    /// Whether nobody can join yet. Members have keys from `sluice cluster init` on.
    pub fn is_standalone(&self) -> bool {
        self.members.iter().all(|member| member.key == [0; 32])
    }

    fn unforwarded(
        &self,
        is_there: impl Fn(&Name) -> bool,
        stranded: &BTreeSet<(NodeId, u16)>,
    ) -> Vec<Waiting> {
        let works = |host: &Name| {
            let member = self.members.by_name(host);
            member.is_some_and(|member| member.role == MemberRole::Gateway) && is_there(host)
        };
        let stranded = self.by_name(stranded);
        let links = self.topology.vlan_links.keys();
        let linked: BTreeSet<_> = links.map(|link| (&link.gateway_bridge, link.vid)).collect();
        let mut waiting: BTreeMap<(&Name, BTreeSet<&Name>), Vec<VlanId>> = BTreeMap::new();
        for (link, hosts) in self.chosen() {
            let forwards = |host: &&Name| {
                works(host) && !stranded.contains(&(link.0, host)) && !self.is_kept_out(link, host)
            };
            if linked.contains(&link) && !hosts.iter().any(forwards) {
                waiting.entry((link.0, hosts)).or_default().push(link.1);
            }
        }
        let found = waiting.into_iter().map(|((gateway, hosts), vids)| {
            let hosts = hosts.into_iter().cloned();
            let (there, gone): (BTreeSet<_>, BTreeSet<_>) = hosts.partition(|host| works(host));
            // A host that is drained leaves a shared aggregation, whatever its cable is like.
            let is_kept_out =
                |host: &Name| vids.iter().all(|vid| self.is_kept_out((gateway, *vid), host));
            let (stranded, drained) = there
                .into_iter()
                .partition(|host| stranded.contains(&(gateway, host)) && !is_kept_out(host));
            let (away, hosts) = gone.into_iter().partition(is_kept_out);
            Waiting {
                gateway: gateway.clone(),
                hosts,
                drained,
                stranded,
                away,
                vids: vids.into_iter().collect(),
            }
        });
        found.collect()
    }

    /// Gateway bridges and hosts, of members and places in the term.
    fn by_name(&self, stranded: &BTreeSet<(NodeId, u16)>) -> BTreeSet<(&Name, &Name)> {
        let named = |(member, place): &(NodeId, u16)| {
            let gateway =
                self.assignments.as_deref()?.current().segments.keys().nth(usize::from(*place))?;
            Some((gateway, &self.members.get(*member)?.name))
        };
        stranded.iter().filter_map(named).collect()
    }

    /// Whether a host is drained and has given a VLAN up. One that no other host can forward it keeps.
    fn is_kept_out(&self, (gateway, vid): (&Name, VlanId), host: &Name) -> bool {
        let member = self.members.by_name(host).map(|member| member.id);
        let Some(member) = member.filter(|id| self.drained.contains_key(id)) else { return false };
        let table =
            self.assignments.as_deref().and_then(|rights| rights.current().segments.get(gateway));
        let line = table.and_then(|table| table.line(vid));
        !line.is_some_and(|line| line.holders().any(|holder| holder == member))
    }

    /// The hosts that could forward each VLAN now, in what is in force.
    fn chosen(&self) -> BTreeMap<(&Name, VlanId), BTreeSet<&Name>> {
        let term = self.assignments.as_deref().map(Assignments::current);
        let site = &self.topology;
        if !term.is_some_and(Assignment::has_arbiters) {
            let nobody = BTreeSet::new();
            let passed_over = term.map_or(&nobody, |term| &term.passed_over);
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
