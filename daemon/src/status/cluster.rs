//! Conditions of the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::text::abridge;
use bridge_model::types::Name;
use failover::coverage::{Coverage, VlanVerdict};
use failover::paths::Path;

use super::{HOST, storage};
use crate::state::conditions::{Condition, Reason};
use crate::state::{ClusterView, Observed};

/// Grace period before a missing leader is reported. A normal election is shorter.
const ELECTION: Duration = Duration::from_secs(3);

/// Replaces the remedy of each condition that follows from the fault of a host which `--host` cannot reach.
pub(super) fn advise_on_non_members(view: &ClusterView, conditions: &mut [Condition]) {
    for one in conditions {
        if let Some(host) = one.cause_host.as_ref().filter(|host| !view.members.contains(host)) {
            one.remedy = Some(format!(
                "The fault is at {host}, which is no member of this cluster: repair it, join its replacement, or delete it from the site."
            ));
        }
    }
}

/// Whether the `LEASE_LOST` condition applies. In that state this host does not know which host forwards.
pub(super) fn has_lost_lease(view: &ClusterView) -> bool {
    view.unleased.is_some_and(|age| age >= ELECTION + view.slack * 3)
        || !view.lost_arbiters.is_empty()
}

/// Adds the conditions of the cluster as this host sees it. `dead` lists the silent members whose tunnel is down too.
pub(super) fn conditions(observed: &Observed, dead: &BTreeSet<&Name>, list: &mut Vec<Condition>) {
    let view = &observed.cluster;
    let election = |age: &Duration| *age >= ELECTION;
    // A member with a failed store cannot know whether there is a leader.
    let leaderless = view.leaderless.filter(election).filter(|_| !storage::hides_leader(view));
    if leaderless.is_some() {
        let condition = Condition::new(Reason::NoLeader, HOST, "the cluster has no leader");
        let (effect, remedy) = (Some(no_leader_effect(view)), majority_remedy(view));
        list.push(Condition { age: leaderless, effect, remedy, ..condition });
    }
    if has_lost_lease(view) {
        let condition = Condition::new(Reason::LeaseLost, HOST, lease_lost(view));
        list.push(Condition { age: view.unleased, remedy: majority_remedy(view), ..condition });
    }
    storage::conditions(view, list);
    for found in observed.coverage.conditions() {
        // Without a lease forwarding has already stopped, so omit single-failure warnings.
        if found.reason != Reason::SingleFailure || !has_lost_lease(view) {
            let condition = Condition::new(found.reason, found.object(), found.message);
            list.push(Condition { remedy: found.remedy, ..condition });
        }
    }
    let mut add = |reason, object: &str, message: String| {
        list.push(Condition::new(reason, object, message));
    };
    if let Some((revision, why)) = &observed.refused {
        add(Reason::RevisionRefused, HOST, format!("revision {revision}: {why}"));
    }
    if let Some(error) = &view.store_error {
        add(Reason::StoreUnavailable, HOST, error.clone());
    }
    for (host, by, age) in &view.drained {
        add(
            Reason::Drained,
            &format!("hosts/{host}"),
            format!("drained by {by} {} ago", format_age(*age)),
        );
    }
    for skew in &observed.clock_skews {
        add(Reason::ClockSkew, &format!("members/{}", skew.member), skew.to_string());
    }
    for expiry in &observed.expiring {
        let ([soon, past], object) = match expiry.usage {
            Some(usage) => (
                [Reason::CertificateExpiring, Reason::CertificateExpired],
                format!("certificates/{}", usage.word()),
            ),
            None => (
                [Reason::TokenExpiring, Reason::TokenExpired],
                format!("tokens/{}", expiry.subject),
            ),
        };
        add(if expiry.is_expired { past } else { soon }, &object, expiry.message.clone());
    }
    for member in &observed.incomplete_macs {
        let message = format!("some MACs of {member} exceed the limits of MAC sync");
        add(Reason::MacSyncIncomplete, &format!("members/{member}"), message);
    }
    if let Some(why) = &observed.api_error {
        add(Reason::ApiUnserved, HOST, why.clone());
    }
    if let Some(why) = &observed.metrics_error {
        add(Reason::MetricsUnserved, HOST, why.clone());
    }
    if let Some(progress) = &view.rotation {
        add(Reason::CaRotation, HOST, progress.to_string());
    }
    if let Some((revision, left)) = &view.pending_confirmation {
        let message = format!(
            "revision {revision} will be rolled back in {} s unless confirmed",
            left.as_secs()
        );
        add(Reason::OnTrial, HOST, message);
    }
    for (reason, member, message) in member_conditions(view, dead) {
        let remedy =
            (reason == Reason::MemberSilent).then(|| silent_remedy(&observed.coverage, member));
        list.push(Condition {
            remedy,
            ..Condition::new(reason, format!("members/{member}"), message)
        });
    }
}

fn no_leader_effect(view: &ClusterView) -> &'static str {
    if has_lost_lease(view) {
        "Every VLAN that needs a lease has stopped on this host, and changes are refused."
    } else {
        "Changes are refused until there is a leader."
    }
}

fn majority_remedy(view: &ClusterView) -> Option<String> {
    let absent = if view.lost_arbiters.is_empty() { &view.silent } else { &view.lost_arbiters };
    let names = Some(abridge(absent, 4)).filter(|names| !names.is_empty())?;
    let alone = ". If the other gateways are off and stay off, run `sluice cluster forward-alone` on the surviving one";
    let alone = if has_lost_lease(view) { alone } else { "" };
    Some(format!("Start {names}, or repair the network between the members{alone}."))
}

fn silent_remedy(coverage: &Coverage, member: &Name) -> String {
    let own = || coverage.verdicts.iter().filter(|one| one.legs_on(member).next().is_some());
    let others: BTreeSet<&Name> = own().flat_map(VlanVerdict::forwarders).collect();
    let start = format!("Start {member}, or repair its network");
    if own().any(|one| !one.state.passes()) {
        format!(
            "{start}. If it is off and stays off, run `sluice cluster forward-alone` on the surviving gateway."
        )
    } else if others.contains(member) {
        format!("It still forwards. Repair the management network of {member}.")
    } else if others.is_empty() {
        format!("{start}. If it is gone for good, run `sluice cluster remove {member}`.")
    } else {
        format!("Its VLANs pass on {}. {start}, to have a backup again.", abridge(others, 3))
    }
}

/// Returns the conditions of other members.
fn member_conditions<'a>(
    view: &'a ClusterView,
    dead: &BTreeSet<&Name>,
) -> Vec<(Reason, &'a Name, String)> {
    let silent = view.silent.iter().map(|member| {
        let tunnel = if dead.contains(member) { ", and the tunnel to it is down" } else { "" };
        (Reason::MemberSilent, member, format!("it does not answer{tunnel}"))
    });
    let lost = view
        .lost_paths
        .iter()
        .map(|(member, paths)| (Reason::HeartbeatPathLost, member, paths_lost(paths)));
    let refusing = view.refusals.iter().map(|refusal| {
        let message = format!("it cannot run revision {}: {}", refusal.revision, refusal.why);
        (Reason::MemberRefuses, &refusal.member, message)
    });
    silent.chain(lost).chain(refusing).collect()
}

fn paths_lost(paths: &[Path]) -> String {
    let in_words = |path: &Path| match path {
        Path::Cluster(address) => format!("from its cluster address {address}"),
        Path::Underlay => "over the underlay".to_owned(),
    };
    let paths: Vec<String> = paths.iter().map(in_words).collect();
    format!("its heartbeats do not arrive {}", paths.join(" or "))
}

fn lease_lost(view: &ClusterView) -> String {
    if view.lost_arbiters.is_empty() {
        return "this host has no lease".to_owned();
    }
    let arbiters: Vec<&str> = view.lost_arbiters.iter().map(Name::as_str).collect();
    format!(
        "a majority of the arbiters is unreachable ({}): no gateway has a lease, unless only this host is cut off",
        arbiters.join(", ")
    )
}

/// Formats a duration in its largest whole unit.
fn format_age(age: Duration) -> String {
    let seconds = age.as_secs();
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3600 => format!("{} min", seconds / 60),
        3600..86_400 => format!("{} h", seconds / 3600),
        _ => format!("{} d", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use ::cluster::security::expiry::{Expiry, Usage};
    use bridge_model::replicated::{RotationPhase, RotationProgress};
    use bridge_model::topology::VlanSet;
    use bridge_model::types::Revision;
    use failover::coverage::VlanState;

    use super::*;

    fn reasons(observed: &Observed) -> Vec<(&'static str, String)> {
        let mut list = Vec::new();
        conditions(observed, &BTreeSet::new(), &mut list);
        list.into_iter().map(|found| (found.reason.word(), found.object)).collect()
    }

    #[test]
    fn healthy_cluster_has_no_conditions() {
        let election = Some(Duration::from_millis(900));
        let cluster = ClusterView { leaderless: election, ..ClusterView::default() };

        assert_eq!(reasons(&Observed { cluster, ..Observed::default() }), []);
    }

    #[test]
    fn no_leader_says_whether_vlans_have_stopped() {
        let absent = || vec!["gw-a".parse().unwrap(), "w1".parse().unwrap()];
        for (lost_arbiters, has_stopped) in [(absent(), true), (Vec::new(), false)] {
            let leaderless = Some(Duration::from_secs(60));
            let cluster = ClusterView {
                leaderless,
                silent: absent(),
                lost_arbiters,
                ..ClusterView::default()
            };
            let mut list = Vec::new();
            conditions(&Observed { cluster, ..Observed::default() }, &BTreeSet::new(), &mut list);

            let remedy = list[0].remedy.as_ref().unwrap();
            assert!(remedy.starts_with("Start gw-a, w1,"), "{remedy}");
            assert_eq!(remedy.contains("forward-alone"), has_stopped);
            assert_eq!(list[0].effect.unwrap().contains("has stopped"), has_stopped);
        }
    }

    #[test]
    fn each_cluster_fault_raises_its_condition() {
        let minute = Duration::from_secs(60);
        let cluster = ClusterView {
            members: Vec::new(),
            slack: Duration::ZERO,
            heartbeat_gap_max: None,
            leaderless: Some(minute),
            store_error: None,
            storage: None,
            member_storage: Vec::new(),
            probe_envelope: wire::probe::Envelope::Quiet,
            rotation: Some(RotationProgress { phase: RotationPhase::Reissue, waiting: Vec::new() }),
            silent: vec!["gw-b".parse().unwrap()],
            lost_paths: vec![("gw-c".parse().unwrap(), vec![Path::Underlay])],
            refusals: vec![::cluster::api::MemberRefusal {
                member: "gw-c".parse().unwrap(),
                revision: Revision(7),
                why: "too many bridges".to_owned(),
            }],
            unleased: Some(minute),
            lost_arbiters: Vec::new(),
            isolated: Vec::new(),
            pending_confirmation: Some((Revision(7), minute)),
            drained: vec![("gw-b".parse().unwrap(), "local:root".to_owned(), minute)],
        };
        let refused = Some((Revision(7), "too many bridges".to_owned()));
        let expiry = |(usage, is_expired)| Expiry {
            usage,
            subject: "neutron".to_owned(),
            is_expired,
            message: String::new(),
        };
        let expiring =
            [(Some(Usage::PeerCa), false), (None, false), (None, true)].map(expiry).into();
        let incomplete_macs = vec!["cn-1".parse().unwrap()];
        let api_error = Some("no certificates".to_owned());

        let expected = [
            ("NO_LEADER", "host"),
            ("LEASE_LOST", "host"),
            ("REVISION_REFUSED", "host"),
            ("DRAINED", "hosts/gw-b"),
            ("CERTIFICATE_EXPIRING", "certificates/peer-ca"),
            ("TOKEN_EXPIRING", "tokens/neutron"),
            ("TOKEN_EXPIRED", "tokens/neutron"),
            ("MAC_SYNC_INCOMPLETE", "members/cn-1"),
            ("API_UNSERVED", "host"),
            ("CA_ROTATION", "host"),
            ("ON_TRIAL", "host"),
            ("MEMBER_SILENT", "members/gw-b"),
            ("HEARTBEAT_PATH_LOST", "members/gw-c"),
            ("MEMBER_REFUSES", "members/gw-c"),
        ];
        let expected = expected.map(|(reason, object)| (reason, object.to_owned()));
        assert_eq!(
            reasons(&Observed {
                refused,
                cluster,
                expiring,
                incomplete_macs,
                api_error,
                ..Observed::default()
            }),
            expected
        );
    }

    #[test]
    fn lost_arbiters_raise_lease_lost_instead_of_single_failure() {
        let verdicts = vec![VlanVerdict {
            gateway: "gw".parse().unwrap(),
            vids: VlanSet::all(),
            state: VlanState::NoBackup,
            far_side: failover::coverage::FarSide::Inside,
            legs: Vec::new(),
            risk: Some("host gw-a fails".to_owned()),
        }];
        let coverage = Coverage { verdicts, has_several_gateways: true, ..Coverage::default() };
        let mut observed = Observed { coverage: coverage.into(), ..Observed::default() };
        assert_eq!(reasons(&observed), [("SINGLE_FAILURE", "gatewayBridges/gw".to_owned())]);

        observed.cluster.lost_arbiters = ["gw-b", "w-1"].map(|name| name.parse().unwrap()).into();
        assert_eq!(reasons(&observed), [("LEASE_LOST", "host".to_owned())]);
        assert!(lease_lost(&observed.cluster).contains("(gw-b, w-1)"));
    }

    #[test]
    fn remedy_sends_nobody_to_a_removed_member() {
        let host: Name = "gw-b".parse().unwrap();
        for members in [vec![host.clone()], Vec::new()] {
            let view = ClusterView { members, ..ClusterView::default() };
            let down = Condition::new(Reason::TunnelDown, "hosts/gw-b", "");
            let mut list = [Condition { cause_host: Some(host.clone()), ..down }];

            advise_on_non_members(&view, &mut list);

            let is_replaced = list[0].remedy.as_ref().is_some_and(|it| it.contains("no member"));
            assert_eq!(is_replaced, view.members.is_empty());
        }
    }

    #[test]
    fn unavailable_store_suppresses_the_no_leader_condition() {
        let cluster = ClusterView {
            leaderless: Some(Duration::from_secs(60)),
            store_error: Some("no space is left".to_owned()),
            ..ClusterView::default()
        };

        let expected = [("STORE_UNAVAILABLE", "host".to_owned())];
        assert_eq!(reasons(&Observed { cluster, ..Observed::default() }), expected);
    }
}
