//! Imports peers, remote MACs and routes from the kernel to the host.
//!
//! New and moved entries are reported at once. FRR also empties the mirror when it stops or loses its sessions, so
//! removals are reported only after FRR has proved healthy.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::types::{IndividualMac, Vni};
use fabric::{NextHop, Update};
use ipnet::IpNet;

use super::mirror::Side;
use super::{Adapter, Probe};
use crate::kernel::{Alternatives, IfIndex, Origin, Route};

/// Pause after a dump of the routing table, per route, so that a large, busy table cannot monopolise the thread.
const PAUSE_PER_ROUTE: Duration = Duration::from_micros(20);
/// Maximum number of prefixes about which FRR is asked, shortest first.
const MAX_CONTESTED: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fact {
    Peer(Vni, IpAddr),
    Mac(Vni, IndividualMac),
    Route(IpNet),
}

impl Fact {
    const fn withdrawal(self) -> Update {
        match self {
            Self::Peer(vni, vtep) => Update::PeerGone(vni, vtep),
            Self::Mac(vni, mac) => Update::MacGone(vni, mac),
            Self::Route(to) => Update::Route(to, Vec::new()),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The routes that were reported.
    routes: BTreeMap<IpNet, Vec<NextHop>>,
    /// The prefixes that the kernel routes without FRR or past the taps. FRR installs no route of its own for them.
    contested: Vec<IpNet>,
    alternatives: Alternatives,
    next_dump: Duration,
    /// Entries that disappeared since the last successful FRR probe. They are withdrawn only after two more probes,
    /// because FRR may have answered the next one before they disappeared.
    missing: BTreeSet<Fact>,
    /// Entries that disappeared before the last successful FRR probe. They are withdrawn at the next successful probe.
    expiring: BTreeSet<Fact>,
    is_synced: bool,
}

impl Adapter {
    pub(crate) fn needs_routes(&self, now: Duration) -> bool {
        self.changed.routes && self.site.is_some() && now >= self.import.next_dump
    }

    /// Processes a dump of the routing table. Of the routing daemons' routes over taps, the one with the lowest metric
    /// per prefix is used. Any other route may hide one, which then comes from [`Self::set_alternatives`].
    pub(crate) fn set_routes(&mut self, now: Duration, mut table: Vec<Route>) {
        self.changed.routes = false;
        self.import.next_dump =
            now + PAUSE_PER_ROUTE * u32::try_from(table.len()).unwrap_or(u32::MAX);
        table.sort_by_key(|route| route.metric);
        let taps: BTreeMap<_, _> = self.taps().collect();
        let (mut routes, mut others) = (BTreeMap::new(), BTreeSet::new());
        for Route { to, origin, via, .. } in table {
            let via = over_taps(&taps, &via);
            match origin {
                Origin::RoutingDaemon if !via.is_empty() => {
                    routes.entry(to).or_insert(via);
                }
                // The site has the prefixes of the links.
                Origin::Address(device) if taps.contains_key(&device) => {}
                _ => {
                    others.insert((to.prefix_len(), to));
                }
            }
        }
        let others = others.into_iter().map(|(_, to)| to).filter(|to| !routes.contains_key(to));
        let contested: Vec<IpNet> = others.take(MAX_CONTESTED).collect();
        for to in &contested {
            let via = match self.import.alternatives.get(to) {
                Some(all) => {
                    all.iter().map(|via| over_taps(&taps, via)).find(|via| !via.is_empty())
                }
                // A route that has just been hidden stays until FRR has answered.
                None => self.import.routes.get(to).cloned(),
            };
            routes.extend(via.map(|via| (*to, via)));
        }
        self.import.contested = contested;
        let mut former = take(&mut self.import.routes);
        for (to, via) in &routes {
            if former.remove(to).as_ref() != Some(via) {
                self.report(Fact::Route(*to), Some(Update::Route(*to, via.clone())));
            }
        }
        self.import.missing.extend(former.into_keys().map(Fact::Route));
        self.import.routes = routes;
    }

    /// The prefixes for which FRR may have a route that is not in the kernel.
    pub(crate) fn contested(&self) -> &[IpNet] {
        &self.import.contested
    }

    /// Takes FRR's routes for the [contested](Self::contested) prefixes. They are used with the next dump.
    pub(crate) fn set_alternatives(&mut self, alternatives: Alternatives) {
        self.import.alternatives = alternatives;
        self.changed.routes = true;
    }

    pub(crate) fn probe(&mut self, now: Duration, probe: Probe) {
        self.follow_mirror(now);
        self.record_probe(&probe);
        self.outbox.extend(self.bgp.count_sessions(&probe));
        let Some(site) = &self.site else { return };
        let probe = if self.lacks_ipv6 && site.vtep.is_ipv6() {
            Err(format!(
                "the IPv6 VTEP {} needs FRR 10.6 or later; upgrade FRR, or set ipVersion: ipv4 on tunnelZones/{}",
                site.vtep, site.zone
            ))
        } else {
            probe
        };
        self.outbox.extend(self.bgp.probe(now, site, probe).map(Update::Health));
        if self.bgp.is_trusted(now) {
            let expired = replace(&mut self.import.expiring, take(&mut self.import.missing));
            self.outbox.extend(expired.into_iter().map(Fact::withdrawal));
            if !replace(&mut self.import.is_synced, true) {
                self.outbox.push(Update::Synced);
            }
        }
    }

    pub(crate) fn updates(&mut self, now: Duration) -> Vec<Update> {
        self.follow_mirror(now);
        take(&mut self.outbox)
    }

    fn follow_mirror(&mut self, now: Duration) {
        if self.site.is_none() {
            return;
        }
        if take(&mut self.changed.next_hops) {
            self.changed.macs.extend(&self.mirror.multihomed);
        }
        for (vni, vtep) in take(&mut self.changed.peers) {
            let fact = Fact::Peer(vni, vtep);
            let update = if self.vnis.contains(&vni) {
                self.mirror.has_peer(vni, vtep).then_some(Update::Peer(vni, vtep))
            } else {
                Some(fact.withdrawal())
            };
            self.report(fact, update);
            self.bgp.record_activity(now);
        }
        for (vni, mac) in take(&mut self.changed.unadvertised) {
            if self.placement.macs.contains_key(&(vni, mac)) {
                self.changed.macs.insert((vni, mac));
            }
            self.export.review(vni, mac, self.mirror.side(vni, mac));
        }
        for (vni, mac) in take(&mut self.changed.macs) {
            self.export.review(vni, mac, self.mirror.side(vni, mac));
            let update = self.mac_update(vni, mac);
            if matches!(update, Some(Update::Mac(..))) {
                self.bgp.record_activity(now);
            }
            self.report(Fact::Mac(vni, mac), update);
        }
    }

    fn mac_update(&self, vni: Vni, mac: IndividualMac) -> Option<Update> {
        if self.mirror.side(vni, mac) == Some(Side::Local) || !self.vnis.contains(&vni) {
            return Some(Update::MacGone(vni, mac));
        }
        let remote =
            self.placement.macs.get(&(vni, mac)).cloned().or_else(|| self.mirror.remote(vni, mac));
        remote.filter(|remote| !remote.vteps.is_empty()).map(|remote| Update::Mac(vni, mac, remote))
    }

    /// Reports `update` to the host. `None` means that the entry has disappeared, and defers its withdrawal.
    fn report(&mut self, fact: Fact, update: Option<Update>) {
        self.import.expiring.remove(&fact);
        if let Some(update) = update {
            self.import.missing.remove(&fact);
            self.outbox.push(update);
        } else {
            self.import.missing.insert(fact);
        }
    }
}

fn over_taps(taps: &BTreeMap<IfIndex, &str>, paths: &[(IfIndex, IpAddr)]) -> Vec<NextHop> {
    let next_hop =
        |&(index, address)| Some(NextHop { link: (*taps.get(&index)?).to_owned(), address });
    let mut via: Vec<_> = paths.iter().filter_map(next_hop).collect();
    via.sort();
    via.dedup();
    via
}
