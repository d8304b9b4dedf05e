//! Puts verdicts into words: causes, the line for the site, and conditions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bridge_model::catalog::condition::Reason;
use bridge_model::text::AndMore;
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::{Coverage, FarSide, Leg, LegState, VlanState, VlanVerdict};

/// Maximum number of causes in the line for the site.
const SUMMARY_CAUSES: usize = 2;
/// Maximum number of VID ranges that the line for the site lists for each cause.
const SUMMARY_RANGES: usize = 6;

/// A condition of a gateway bridge that follows from the verdicts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VlanCondition {
    pub reason: Reason,
    pub gateway: Name,
    pub message: String,
    /// The step that follows from the cause, if that is known.
    pub remedy: Option<String>,
}

impl VlanCondition {
    /// The resource name of the gateway bridge.
    pub fn object(&self) -> String {
        format!("gatewayBridges/{}", self.gateway)
    }
}

fn joined(hosts: &BTreeSet<&Name>, separator: &str) -> String {
    hosts.iter().map(|host| host.as_str()).collect::<Vec<_>>().join(separator)
}

pub(super) fn either(hosts: &BTreeSet<&Name>) -> String {
    joined(hosts, " or ")
}

fn by_number<'a>(vids: &VlanSet, one: &'a str, several: &'a str) -> &'a str {
    if vids.len() == 1 { one } else { several }
}

fn named(vids: &VlanSet) -> String {
    format!("{} {vids}", by_number(vids, "VLAN", "VLANs"))
}

impl VlanVerdict {
    /// Says why the VLANs are not redundant. Empty if they are.
    pub fn cause(&self) -> String {
        self.cause_for(by_number(&self.vids, "it", "them"))
    }

    /// Like [`Self::cause`], with `vlans` as the noun or pronoun for the VLANs.
    pub fn cause_for(&self, vlans: &str) -> String {
        let forwarders = self.forwarders();
        match (self.state, &self.risk) {
            (VlanState::Redundant, _) => String::new(),
            (VlanState::NoBackup, _) if forwarders.len() > 1 => {
                format!("{} is taking {vlans} over", either(&forwarders))
            }
            (VlanState::NoBackup, Some(risk)) => format!("traffic stops if {risk}"),
            (VlanState::NoBackup, None) => "no gateway takes over from one that crashes".into(),
            _ if self.may_be_moving() => "no new forwarder has reported yet".into(),
            _ if self.far_side == FarSide::Lost => format!("no tunnel carries {vlans} any more"),
            _ if self.legs.is_empty() => format!("no trunk carries {vlans} any more"),
            _ if forwarders.len() > 1 => {
                format!("{} each forward {vlans}", joined(&forwarders, " and "))
            }
            _ => self
                .describe_legs(vlans, |leg| leg.forwards != Some(false))
                .or_else(|| self.describe_legs(vlans, |leg| !leg.is_available()))
                .unwrap_or_else(|| format!("no gateway has taken {vlans} over")),
        }
    }

    /// Says what is wrong with the legs that satisfy `test`, if there are any.
    pub fn describe_legs(&self, vlans: &str, test: impl Fn(&Leg) -> bool) -> Option<String> {
        let legs = self.legs.iter().filter(|leg| test(leg));
        let clauses: BTreeSet<String> = legs.map(|leg| leg.describe(vlans)).collect();
        (!clauses.is_empty()).then(|| Vec::from_iter(clauses).join(", and "))
    }

    /// Names the hosts or trunks that would bring back VLANs that nobody forwards.
    fn awaited(&self) -> Option<String> {
        let mut awaited = BTreeMap::<_, BTreeSet<&Name>>::new();
        for leg in &self.legs {
            let what = match (leg.state, leg.is_drained) {
                (state, _) if leg.forwards == Some(true) && state != LegState::Down => return None,
                (LegState::Absent, false) => (0, "host"),
                (LegState::Absent, true) => (3, "a start and `sluice undrain` of"),
                (_, true) => (1, "`sluice undrain` of"),
                (LegState::Down | LegState::Silent | LegState::Resigned, _) => {
                    (2, "a working trunk on")
                }
                _ => continue,
            };
            awaited.entry(what).or_default().insert(&leg.host);
        }
        let clauses = awaited.iter().map(|((_, what), hosts)| format!("{what} {}", either(hosts)));
        clauses.reduce(|first, next| format!("{first}, or for {next}"))
    }
}

impl Coverage {
    /// Returns the verdicts, worst first, with those that read alike merged. Each keeps the legs of one of its parts.
    pub fn by_cause(&self) -> Vec<VlanVerdict> {
        let mut merged = BTreeMap::new();
        for one in &self.verdicts {
            let basis = (one.is_observed(), one.leads_nowhere());
            let key = (Reverse(one.state), &one.gateway, basis, one.cause_for(""));
            merged.entry(key).or_insert_with(|| one.clone()).vids.add(&one.vids);
        }
        merged.into_values().collect()
    }

    /// The line for the site, such as "5 of 6 VLANs pass; 60 is down: the switch port of t-a does not carry it".
    pub fn summary(&self) -> String {
        let (total, idle) = (self.count(|_| true), self.count(VlanVerdict::leads_nowhere));
        let passing = self.count(|one| one.state.passes()) - idle;
        let mut parts = vec![format!("{passing} of {total} VLANs pass")];
        let verb = if idle == 1 { "leads" } else { "lead" };
        parts.extend((idle > 0).then(|| format!("{idle} {verb} nowhere")));
        let mut faults = self.by_cause();
        faults.retain(|one| !one.state.passes());
        parts.extend(faults.iter().take(SUMMARY_CAUSES).map(|one| self.summary_of(one)));
        if faults.len() > SUMMARY_CAUSES {
            parts.push("`sluice get vlans` shows the others".to_owned());
        } else if faults.is_empty() {
            parts.push(match self.count(|one| one.state == VlanState::NoBackup) {
                0 => "redundant".to_owned(),
                count if count == total => "not redundant".to_owned(),
                count => format!("{count} without a backup"),
            });
            parts.push(match self.count(|one| !one.are_legs_observed()) {
                0 if self.verdicts.iter().all(VlanVerdict::is_observed) => "observed".to_owned(),
                0 => "trunks observed, VTEPs assumed".to_owned(),
                count if count == total => "assumed from link state".to_owned(),
                count => format!("{count} assumed from link state"),
            });
        }
        parts.join("; ")
    }

    fn summary_of(&self, verdict: &VlanVerdict) -> String {
        let VlanVerdict { gateway, vids, state, .. } = verdict;
        let mut listed = VlanSet::default();
        for (first, last) in vids.ranges().into_iter().take(SUMMARY_RANGES) {
            listed.insert_range(first, last);
        }
        let is_only = self.verdicts.iter().all(|other| other.gateway == *gateway);
        let prefix = if is_only { String::new() } else { format!("{gateway}/") };
        let predicate = if state.has_failed() {
            format!("{} {}", by_number(vids, "is", "are"), state.word())
        } else if verdict.may_be_moving() {
            "may be moving".to_owned()
        } else {
            "may be down".to_owned()
        };
        let more = AndMore(vids.len() - listed.len());
        format!("{prefix}{listed}{more} {predicate}: {}", verdict.cause())
    }

    /// The conditions that the verdicts raise, worst first.
    pub fn conditions(&self) -> Vec<VlanCondition> {
        let mut all = Vec::new();
        let mut add = |reason, gateway: &Name, message, remedy| {
            all.push(VlanCondition { reason, gateway: gateway.clone(), message, remedy });
        };
        for one in self.by_cause().iter().filter(|one| one.state.has_failed()) {
            let (gateway, vlans) = (&one.gateway, named(&one.vids));
            if one.state == VlanState::Duplicated {
                let remedy = format!(
                    "Stop sluiced on {}, so that one is left. Then see in `sluice cluster status` whether they are members and run the same revision.",
                    either(&one.forwarders())
                );
                add(Reason::VlansDuplicated, gateway, one.cause_for(&vlans), Some(remedy));
                continue;
            }
            let message = format!("no gateway forwards {vlans}: {}", one.cause());
            add(Reason::VlansDown, gateway, message, one.remedy());
            if let Some(awaited) = one.awaited() {
                let verb = by_number(&one.vids, "waits", "wait");
                let message = format!("{vlans} {verb} for {awaited}");
                add(Reason::VlansWaiting, gateway, message, one.remedy_for_waiting());
            }
        }
        for gateway in &self.without_failover {
            let message =
                "its trunks are on several hosts, but none takes over from a host that crashes";
            let remedy = if self.has_several_gateways {
                "Add a witness on a third machine: `sluice cluster token --join witness`. If one has just joined, wait a few seconds."
            } else {
                "Join the other gateway: `sluice cluster token --join gateway`."
            };
            add(Reason::NoFailover, gateway, message.to_owned(), Some(remedy.to_owned()));
        }
        let mut risks = BTreeMap::<&Name, (BTreeMap<&String, VlanSet>, BTreeSet<_>)>::new();
        for one in self.verdicts.iter().filter(|one| one.state != VlanState::Down) {
            if let Some(risk) = one.risk.as_ref().filter(|_| self.has_several_gateways) {
                let (vids, remedies) = risks.entry(&one.gateway).or_default();
                vids.entry(risk).or_default().add(&one.vids);
                remedies.extend(one.remedy().or_else(|| self.evidence.lease_remedy()));
            }
        }
        for (gateway, (risks, remedies)) in risks {
            let clauses = risks.iter().map(|(risk, vids)| {
                let verb = by_number(vids, "stops", "stop");
                format!("{} {verb} if {risk}", named(vids))
            });
            let remedy = remedies.into_iter().reduce(|first, next| format!("{first} {next}"));
            add(Reason::SingleFailure, gateway, clauses.collect::<Vec<_>>().join("; "), remedy);
        }
        all
    }
}
