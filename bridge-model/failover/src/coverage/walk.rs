//! The walk from the site and the evidence to the verdicts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::replicated::{MemberRole, Object, Replicated};
use bridge_model::text::abridge;
use bridge_model::topology::{Kind, ObjectRef, Topology, TrunkPort, VlanSet};
use bridge_model::types::{Name, VlanId, Vni};

use super::far_side::{self, FarSides};
use super::wording::either;
use super::{Coverage, Evidence, FarSide, Leg, LegState, VlanState, VlanVerdict};
use crate::spof;

/// The part of the walk that depends only on the site and its history.
#[derive(Debug, Default)]
pub(super) struct InService {
    vlans: BTreeMap<Name, FarSides>,
    former_vnis: Arc<BTreeMap<Vni, Name>>,
}

/// The VLANs that get a verdict: those that are linked, administratively up, and have or had a trunk.
pub(super) fn in_service(state: &Replicated) -> InService {
    let site = &*state.topology;
    let is_up = |bridge: &Name| site.bridges.get(bridge).is_some_and(|it| it.admin.is_up());
    let mut vlans = BTreeMap::new();
    for gateway in site.gateway_bridges.values().filter(|gateway| gateway.admin.is_up()) {
        let links = || site.links_of(&gateway.name).filter(|link| is_up(&link.bridge));
        let trunks = trunks_of(site, &gateway.name);
        let mut vids: VlanSet = links().map(|link| link.key.vid).collect();
        vids.retain(|vid| trunks.iter().any(|trunk| trunk.allows(vid)));
        let uncarried = links().filter(|link| !vids.contains(link.key.vid)).filter_map(|link| {
            let stamp = state.stamps.get(&ObjectRef::new(Kind::VlanLink, &link.key))?;
            Some((link.key.vid, stamp.created))
        });
        let uncarried: Vec<_> = uncarried.collect();
        let oldest = uncarried.iter().map(|(_, created)| *created).min();
        let records = state.history.records().rev();
        for record in records.take_while(|record| oldest.is_some_and(|it| record.revision > it)) {
            for change in record.objects.of_kinds(&[Kind::Trunk]) {
                if let Some(Object::Trunk(trunk)) = change.before.as_ref().map(Object::bare)
                    && trunk.gateway_bridge == gateway.name
                    && is_in_use(trunk)
                {
                    let older = uncarried.iter().filter(|(_, created)| *created < record.revision);
                    vids.extend(older.map(|(vid, _)| *vid).filter(|vid| trunk.allows(*vid)));
                }
            }
        }
        vlans.insert(gateway.name.clone(), far_side::of_gateway(state, gateway, &vids));
    }
    InService { vlans, former_vnis: Arc::new(far_side::former_vnis(state)) }
}

fn is_in_use(trunk: &TrunkPort) -> bool {
    trunk.admin.is_up() && trunk.attachment.is_some()
}

fn trunks_of<'a>(site: &'a Topology, gateway: &Name) -> Vec<&'a TrunkPort> {
    let index = site.index();
    let trunks = index.trunks_of_gateway(gateway).filter_map(|name| site.trunks.get(name));
    trunks.filter(|trunk| is_in_use(trunk)).collect()
}

pub(super) fn judge(state: &Replicated, in_service: &InService, evidence: Evidence) -> Coverage {
    let without_failover = spof::without_failover(state);
    let mut verdicts = Vec::new();
    for (gateway, far_sides) in &in_service.vlans {
        let walk = Walk {
            state,
            evidence: &evidence,
            gateway,
            trunks: trunks_of(&state.topology, gateway),
            leased: spof::leased(state, gateway, |_| true),
            without_backup: spof::leased(state, gateway, |pair| pair.backup.is_none()),
            has_failover: !without_failover.contains(gateway),
        };
        for (far_side, vids) in far_sides {
            let classes = walk.classes(vids).into_iter();
            verdicts.extend(classes.filter_map(|vids| walk.verdict(vids, *far_side)));
        }
    }
    let gateways = state.members.iter().filter(|member| member.role == MemberRole::Gateway);
    let (has_several_gateways, former_vnis) =
        (gateways.count() > 1, Arc::clone(&in_service.former_vnis));
    Coverage { verdicts, without_failover, has_several_gateways, former_vnis, evidence }
}

/// The walk of one gateway bridge.
struct Walk<'a> {
    state: &'a Replicated,
    evidence: &'a Evidence,
    gateway: &'a Name,
    trunks: Vec<&'a TrunkPort>,
    leased: VlanSet,
    /// The VLANs that only a new assignment could move, however good the other legs are.
    without_backup: VlanSet,
    has_failover: bool,
}

impl Walk<'_> {
    /// Splits `vids` by every set that [`Self::verdict`] looks at.
    fn classes(&self, vids: &VlanSet) -> Vec<VlanSet> {
        let mut sets = vec![&self.leased, &self.without_backup];
        sets.extend(self.evidence.forwarding.values().filter_map(|all| all.get(self.gateway)));
        for trunk in &self.trunks {
            sets.extend(&trunk.allowed);
            let reports = self.evidence.reports.values();
            for report in reports.filter_map(|report| report.trunks.as_ref()?.get(&trunk.name)) {
                sets.extend(
                    report.states.values().chain([&report.forwarded, &report.without_vteps]),
                );
            }
        }
        sets.into_iter().fold(vec![vids.clone()], |classes, set| {
            let parts = classes.iter().flat_map(|it| [it.intersection(set), it.difference(set)]);
            parts.filter(|part| !part.is_empty()).collect()
        })
    }

    fn verdict(&self, vids: VlanSet, far_side: FarSide) -> Option<VlanVerdict> {
        let vid = vids.iter().next()?;
        let mut legs = Vec::new();
        // No gateway is at fault, or could help, if the far side is lost.
        let has_legs = far_side != FarSide::Lost;
        for trunk in self.trunks.iter().filter(|trunk| has_legs && trunk.allows(vid)) {
            let mut link_counts = BTreeMap::<&Name, usize>::new();
            for link in self.state.topology.links_of_trunk(trunk) {
                *link_counts.entry(&link.host).or_default() += 1;
            }
            legs.extend(link_counts.iter().map(|(host, count)| self.leg(trunk, host, *count, vid)));
        }
        // The two ends of a pseudowire depend on each other's switch port.
        if legs.iter().any(|leg| leg.state == LegState::Converging) {
            let is_joined =
                |leg: &&mut Leg| matches!(leg.state, LegState::Joined | LegState::Interconnecting);
            legs.iter_mut().filter(is_joined).for_each(|leg| leg.state = LegState::Converging);
        }
        let (gateway, state) = (self.gateway.clone(), VlanState::Unknown);
        let mut verdict = VlanVerdict { gateway, vids, state, far_side, legs, risk: None };
        if self.lacks_vteps(&verdict, vid) {
            verdict.far_side = FarSide::Nowhere;
        }
        verdict.risk = self.risk(&verdict, vid);
        verdict.state = match verdict.forwarders().len() {
            0 if verdict.legs.iter().any(|leg| leg.forwards.is_none()) => VlanState::Unknown,
            0 => VlanState::Down,
            1 if verdict.is_doubtful() => VlanState::Unknown,
            1 if verdict.risk.is_none() && self.has_failover => VlanState::Redundant,
            1 => VlanState::NoBackup,
            _ => VlanState::Duplicated,
        };
        Some(verdict)
    }

    /// Whether a forwarder has no VTEP for the VLAN. Its last VM may just have gone.
    fn lacks_vteps(&self, verdict: &VlanVerdict, vid: VlanId) -> bool {
        let report =
            |leg: &Leg| self.evidence.reports.get(&leg.host)?.trunks.as_ref()?.get(&leg.trunk);
        let mut reports = verdict.legs.iter().filter(|leg| leg.passes()).filter_map(report);
        reports.any(|report| report.without_vteps.contains(vid))
    }

    fn leg(&self, trunk: &TrunkPort, host: &Name, link_count: usize, vid: VlanId) -> Leg {
        let (member, report) = (self.state.members.by_name(host), self.evidence.reports.get(host));
        let trunks = report.and_then(|report| report.trunks.as_ref());
        let of_trunk = trunks.and_then(|trunks| trunks.get(&trunk.name));
        let of_host = self.evidence.forwarding.get(host);
        let is_unknown = self.evidence.unknown.contains(host);
        let forwards = of_host.and_then(|all| all.get(self.gateway)).is_some_and(|vids| {
            vids.contains(vid) && of_trunk.is_none_or(|it| it.forwarded.contains(vid))
        });
        let is_behind =
            trunks.is_some() && of_trunk.is_none() || report.is_some_and(|it| it.lacks_vlans);
        let reported = of_trunk.map_or(LegState::Assumed, |it| it.state(vid));
        let state = if of_host.is_none() && !is_unknown {
            LegState::Absent
        } else if is_behind && !forwards {
            LegState::NotProgrammed
        } else if self.evidence.resigned.get(host).is_some_and(|it| it.contains(self.gateway)) {
            reported.min(LegState::Resigned)
        } else {
            reported
        };
        let is_drained = member.is_some_and(|member| self.state.drained.contains_key(&member.id));
        let is_gateway = member.is_some_and(|member| member.role == MemberRole::Gateway);
        let lag = self.state.topology.lag_of_trunk(trunk);
        Leg {
            host: host.clone(),
            trunk: trunk.name.clone(),
            state,
            forwards: (!is_unknown).then_some(forwards),
            is_drained,
            is_candidate: is_gateway && report.is_some() && !is_drained,
            link_count,
            min_links: lag.map_or(1, |lag| lag.lacp.min_links.get().into()),
        }
    }

    /// Only the first risk is named, because one missing gateway takes a trunk, an arbiter and a heartbeat path with it.
    fn risk(&self, verdict: &VlanVerdict, vid: VlanId) -> Option<String> {
        let is_used = |leg: &Leg| leg.is_available() || leg.passes();
        let hosts = verdict.hosts(is_used);
        // A forwarder that lacks some VTEPs takes no VLAN, but keeps its own.
        let goes_on =
            |leg: &Leg| leg.is_available() || leg.passes() && leg.state == LegState::Lacking;
        let is_essential =
            |host: &&Name| !verdict.has_trunk_among(|it| goes_on(it) && it.host != **host);
        let essential: BTreeSet<&Name> = hosts.iter().copied().filter(is_essential).collect();
        let counts = |leg: &&Leg| essential.contains(&leg.host) && is_used(leg);
        let legs: Vec<&Leg> = verdict.legs.iter().filter(counts).collect();
        let of_hosts = match legs[..] {
            [] if verdict.far_side == FarSide::Lost => return None,
            // The VLANs must not read as safe while the hold time delays their verdict.
            [] if hosts.is_empty() => Some("no trunk starts to work".to_owned()),
            [] if self.without_backup.contains(vid) => {
                Some("the forwarder fails (no backup: none is assigned yet)".to_owned())
            }
            [] => verdict.legs.iter().any(|leg| leg.state == LegState::Interconnecting).then(|| {
                "a gateway or its trunk fails: the switches reach each other through the pseudowire".to_owned()
            }),
            [leg, ..] if hosts.len() > 1 && leg.min_links > 1 => {
                Some(format!("host {} fails: the LAG needs its links", either(&essential)))
            }
            [leg, ..] => {
                let trunk = if legs.len() == 1 {
                    format!(" or its trunk {}", leg.trunk)
                } else {
                    String::new()
                };
                let why = self
                    .why_no_backup(verdict, &leg.host, vid)
                    .map(|why| format!(" (no backup: {why})"));
                Some(format!("host {}{trunk} fails{}", either(&essential), why.unwrap_or_default()))
            }
        };
        let needs_arbiters = hosts.len() > 1 || !hosts.is_empty() && self.leased.contains(vid);
        of_hosts.or_else(|| self.evidence.lease_risk.clone().filter(|_| needs_arbiters))
    }

    /// Says what keeps the trunks of other hosts from standing in for `host`, if there are any.
    fn why_no_backup(&self, verdict: &VlanVerdict, host: &Name, vid: VlanId) -> Option<String> {
        let is_faulty = |leg: &Leg| leg.host != *host && (leg.is_drained || !leg.state.is_usable());
        verdict.describe_legs("this traffic", is_faulty).or_else(|| {
            let site = &*self.state.topology;
            let trunks = site.trunks.values().filter(|it| it.gateway_bridge == *self.gateway);
            let others =
                trunks.filter(|it| site.links_of_trunk(it).iter().any(|link| link.host != *host));
            let clauses = others.filter_map(|it| match (it.allows(vid), it.admin.is_up()) {
                (false, _) => Some(format!("`allowed` of trunk {} excludes this traffic", it.name)),
                (_, false) => Some(format!("trunk {} has `admin: down`", it.name)),
                _ => None,
            });
            Some(abridge(clauses, 2)).filter(|text| !text.is_empty())
        })
    }
}
