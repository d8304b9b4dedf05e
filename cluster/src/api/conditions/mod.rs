//! The conditions of objects as their own hosts see them, so that every member gives the same answer.
//!
//! Status reports tell which hosts are silent and which have no fault. The others are asked with `GetStatus`, which
//! release 0.2.0 relays too. A host that cannot be asked is represented by the findings of its report.

mod placement;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use bridge_model::catalog::condition::{Reason, Severity};
use bridge_model::replicated::{Member, MemberRole, Replicated};
use bridge_model::topology::{Kind, ObjectRef};
use bridge_model::types::Name;
use cluster_security::Caller;
use futures_util::future::join_all;
use proto::failure::Failure;
use proto::v1::{self, ErrorReason};
use tokio::time::Instant;

use self::placement::{Placement, is_bound};
use super::LocalHost;
use super::survey::Surveyor;
use crate::host::{ReceivedReport, Report, SILENCE};

const GET_STATUS: &str = "/sluice.v1.GatewayState/GetStatus";
/// Maximum number of hosts that one request asks.
const MAX_ASKED: usize = 64;
/// If a request concerns more running hosts, it does not ask the compute hosts that report no fault.
const FEW_HOSTS: usize = 16;

/// Conditions by resource name.
pub(super) type Conditions = HashMap<String, Vec<v1::Condition>>;

/// The state of one host.
#[derive(Debug)]
enum View {
    Running(Conditions),
    Silent,
}

/// Builds a condition with the severity and the texts of the catalogue.
pub(crate) fn condition(reason: Reason, object: String, message: String) -> v1::Condition {
    let severity = match reason.severity() {
        Severity::Info => v1::condition::Severity::Info,
        Severity::Warning => v1::condition::Severity::Warning,
        Severity::Error => v1::condition::Severity::Error,
    };
    v1::Condition {
        severity: severity.into(),
        reason: reason.word().to_owned(),
        object,
        message,
        effect: reason.effect().to_owned(),
        remedy: reason.remedy().to_owned(),
        ..v1::Condition::default()
    }
}

/// Returns the conditions of `objects` on the local host, whose name is `own`.
pub(super) fn local(own: &Name, host: &dyn LocalHost, objects: &[ObjectRef]) -> Conditions {
    let (warnings, mut found): (Vec<_>, Vec<_>) =
        host.conditions_of(objects).into_iter().partition(is_site_warning);
    if objects.contains(&ObjectRef::new(Kind::Host, own)) {
        // The host's object also gets the conditions of its interfaces, workers and files.
        found = host.conditions();
    }
    let mut conditions = by_resource(own, found);
    for warning in warnings {
        conditions.entry(warning.object.clone()).or_default().push(warning);
    }
    conditions
}

/// Whether a condition follows from the site alone, and so belongs to no host.
fn is_site_warning(condition: &v1::Condition) -> bool {
    condition.reason == Reason::ConfigWarning.word()
}

/// Groups the conditions that `host` reports, without the warnings about the site.
fn by_resource(host: &Name, reported: Vec<v1::Condition>) -> Conditions {
    let mut conditions = Conditions::new();
    for condition in reported.into_iter().filter(|condition| !is_site_warning(condition)) {
        if let Some(resource) = resource_of(host, &condition.object) {
            let condition = v1::Condition { host: Some(host.to_string()), ..condition };
            conditions.entry(resource).or_default().push(condition);
        }
    }
    conditions
}

/// Returns the resource that shows a condition of `host` about `object`. Other members and peers have none.
fn resource_of(host: &Name, object: &str) -> Option<String> {
    match object.split_once('/') {
        Some(("hosts", path)) => path.split('/').next().map(|name| format!("hosts/{name}")),
        Some((kind, _)) if Kind::from_collection(kind).is_some() => Some(object.to_owned()),
        _ if is_about_other_member(object) => None,
        _ => Some(format!("hosts/{host}")),
    }
}

fn is_about_other_member(object: &str) -> bool {
    object.starts_with("members/") || object.starts_with('@')
}

/// Whether a report shows that its host has no warning or error of its own.
fn is_faultless(report: &Report) -> bool {
    report.findings.as_ref().is_some_and(|findings| {
        findings.len() < Report::MAX_FINDINGS
            && findings.iter().all(|finding| is_about_other_member(&finding.object))
    })
}

/// Returns the view that a report gives of its host: the worst findings.
fn reported(host: &Name, report: &Report) -> View {
    let with_advice = |finding: &v1::Condition| {
        let reason = Reason::ALL.iter().find(|reason| reason.word() == finding.reason);
        let (effect, remedy) = reason.map_or_default(|it| (it.effect(), it.remedy()));
        v1::Condition { effect: effect.to_owned(), remedy: remedy.to_owned(), ..finding.clone() }
    };
    View::Running(by_resource(host, report.findings.iter().flatten().map(with_advice).collect()))
}

/// Sorts the hosts that are most worth a call to the front, and returns how many of them to ask.
fn select(running: &mut [(&Member, &Report)]) -> usize {
    let rank = |(member, report): &(&Member, &Report)| {
        let is_compute = member.role == MemberRole::Host;
        (is_compute, is_compute && is_faultless(report))
    };
    running.sort_by_key(rank);
    if running.len() <= FEW_HOSTS {
        return running.len();
    }
    running.partition_point(|host| !rank(host).1).min(MAX_ASKED)
}

/// Combines the views of an object's `hosts`. Hosts without a view are not members of the cluster.
fn combine(
    object: &ObjectRef,
    hosts: &BTreeSet<&Name>,
    views: &BTreeMap<&Name, View>,
    own: &Name,
    local: &Conditions,
) -> Vec<v1::Condition> {
    let name = object.to_string();
    let (warnings, seen_here): (Vec<&v1::Condition>, Vec<_>) =
        local.get(&name).into_iter().flatten().partition(|found| is_site_warning(found));
    let (mut seen, mut silent, mut is_seen) = (Vec::<&v1::Condition>::new(), Vec::new(), false);
    for host in hosts {
        match views.get(host) {
            Some(View::Running(conditions)) => {
                seen.extend(conditions.get(&name).into_iter().flatten());
            }
            None if *host == own => seen.extend(&seen_here),
            Some(View::Silent) => {
                silent.push(*host);
                continue;
            }
            None => continue,
        }
        is_seen = true;
    }
    if !is_seen {
        seen = seen_here;
    }
    if !is_bound(object.kind) {
        // The running hosts speak for a shared object, and most of what they say is the same.
        if is_seen {
            silent.clear();
        }
        let mut said = HashSet::new();
        seen.retain(|found| said.insert((&found.reason, &found.message)));
    }
    let silent = silent.into_iter().map(|host| {
        condition(Reason::MemberSilent, name.clone(), format!("{host} does not answer"))
    });
    let mut all: Vec<_> = silent.chain(seen.into_iter().chain(warnings).cloned()).collect();
    all.sort_by_key(|found| Reverse(found.severity));
    all
}

impl Surveyor {
    /// Returns the conditions of `objects`, worst first. Needs no leader, and waits for no host that is silent.
    pub(super) async fn conditions(
        &self,
        caller: &Caller,
        state: &Replicated,
        objects: &[ObjectRef],
    ) -> Conditions {
        let (own, index) = (&self.backend.options().name, state.topology.index());
        let placement = Placement { site: &state.topology, index: &index };
        let hosts: Vec<_> = objects.iter().map(|object| placement.hosts(object)).collect();
        let others: BTreeSet<&Name> = hosts.iter().flatten().copied().collect();
        let others: Vec<&Member> = (others.into_iter().filter(|host| *host != own))
            .filter_map(|host| state.members.by_name(host))
            .collect();
        let views = self.views(caller, &others).await;
        let seen_here = local(own, &*self.host, objects);
        let combined = objects.iter().zip(&hosts).map(|(object, hosts)| {
            (object.to_string(), combine(object, hosts, &views, own, &seen_here))
        });
        combined.collect()
    }

    async fn views<'a>(&self, caller: &Caller, hosts: &[&'a Member]) -> BTreeMap<&'a Name, View> {
        let mut views = BTreeMap::new();
        if hosts.is_empty() {
            return views;
        }
        let (reports, mut running) = (self.backend.reports(), Vec::new());
        for &member in hosts {
            match reports.get(&member.name) {
                Some(ReceivedReport { report, age }) if *age < SILENCE => {
                    running.push((member, report));
                }
                _ => _ = views.insert(&member.name, View::Silent),
            }
        }
        let count = select(&mut running);
        let mut calls = Vec::new();
        for (at, &(member, report)) in running.iter().enumerate() {
            calls.push(self.view(caller, member, report, at < count));
        }
        let answers = join_all(calls).await;
        for ((member, _), view) in running.into_iter().zip(answers) {
            views.insert(&member.name, view);
        }
        views
    }

    /// Returns the view of a host whose report is recent.
    async fn view(&self, caller: &Caller, host: &Member, report: &Report, is_asked: bool) -> View {
        if !is_asked {
            return reported(&host.name, report);
        }
        let asked_at = Instant::now();
        // A host that has reported since it was asked is only busy.
        let is_alive = || {
            let reports = self.backend.reports();
            reports.get(&host.name).is_some_and(|heard| heard.age < asked_at.elapsed())
        };
        match self.call::<v1::Status>(caller, host, GET_STATUS, Vec::new()).await {
            Ok(status) => View::Running(by_resource(&host.name, status.conditions)),
            Err(error) => match Failure::from_status(&error).map(|failure| failure.reason) {
                Some(ErrorReason::MemberUnreachable) if !is_alive() => View::Silent,
                _ => reported(&host.name, report),
            },
        }
    }
}
