//! What an operator has to know of the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::types::Name;
use failover::paths::Path;

use super::{HOST, storage};
use crate::state::conditions::{Condition, Reason};
use crate::state::{ClusterView, Observed};

/// An election takes less than this; only a longer one is worth a word.
const ELECTION: Duration = Duration::from_secs(3);

/// Whether `LEASE_LOST` is shown: then this host does not know who forwards.
pub(super) fn has_lost_lease(view: &ClusterView) -> bool {
    view.unleased.is_some_and(|age| age >= ELECTION + view.slack * 3)
        || !view.lost_guards.is_empty()
}

/// The conditions of the cluster as this host sees it. No tunnel reaches the `dead`, either.
pub(super) fn conditions(observed: &Observed, dead: &BTreeSet<&Name>, list: &mut Vec<Condition>) {
    let view = &observed.cluster;
    let election = |age: &Duration| *age >= ELECTION;
    // Whoever cannot take part in the cluster knows nothing of a leader.
    let leaderless = view.leaderless.filter(election).filter(|_| !storage::hides_leader(view));
    if leaderless.is_some() {
        let condition = Condition::new(Reason::NoLeader, HOST, "the cluster has no leader");
        list.push(Condition { age: leaderless, ..condition });
    }
    if has_lost_lease(view) {
        let condition = Condition::new(Reason::LeaseLost, HOST, lease_lost(view));
        list.push(Condition { age: view.unleased, ..condition });
    }
    storage::conditions(view, list);
    let mut add = |reason, object: &str, message: String| {
        list.push(Condition::new(reason, object, message));
    };
    if let Some((revision, why)) = &observed.refused {
        add(Reason::RevisionRefused, HOST, format!("revision {revision}: {why}"));
    }
    if let Some(trouble) = &view.trouble {
        add(Reason::StoreUnavailable, HOST, trouble.clone());
    }
    for gateway in &view.unguarded {
        let message =
            "its trunks are on several hosts, but none takes over from a host that crashes";
        add(Reason::NoFailover, &format!("gatewayBridges/{gateway}"), message.to_owned());
    }
    for fault in &observed.vlan_faults {
        add(fault.reason(), &fault.object(), fault.to_string());
    }
    // Nor does it know who forwards by now.
    for waiting in view.waiting.iter().filter(|_| view.trouble.is_none()) {
        let gateway = format!("gatewayBridges/{}", waiting.gateway);
        add(Reason::VlansWaiting, &gateway, waiting.to_string());
    }
    // What has stopped here already needs no further failure.
    for (gateway, what) in view.weak.iter().filter(|_| !has_lost_lease(view)) {
        add(Reason::SingleFailure, &format!("gatewayBridges/{gateway}"), what.clone());
    }
    for (host, by, age) in &view.drained {
        add(
            Reason::Drained,
            &format!("hosts/{host}"),
            format!("drained by {by} {} ago", ago(*age)),
        );
    }
    for skew in &observed.clock_skews {
        add(Reason::ClockSkew, &format!("members/{}", skew.member), skew.to_string());
    }
    for expiry in &observed.expiring {
        let reason = if expiry.is_expired {
            Reason::CertificateExpired
        } else {
            Reason::CertificateExpiring
        };
        add(reason, &format!("certificates/{}", expiry.usage.word()), expiry.message.clone());
    }
    for (reason, member, message) in of_members(view, dead) {
        add(reason, &format!("members/{member}"), message);
    }
    if let Some(why) = &observed.unserved {
        add(Reason::ApiUnserved, HOST, why.clone());
    }
    if let Some(why) = &observed.metrics_unserved {
        add(Reason::MetricsUnserved, HOST, why.clone());
    }
    if let Some(progress) = &view.rotation {
        add(Reason::CaRotation, HOST, progress.to_string());
    }
    if let Some((revision, left)) = &view.trial {
        let message = format!(
            "revision {revision} will be rolled back in {} s unless confirmed",
            left.as_secs()
        );
        add(Reason::OnTrial, HOST, message);
    }
}

/// What is wrong with other members.
fn of_members<'a>(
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
    if view.lost_guards.is_empty() {
        return "this host has no lease".to_owned();
    }
    let guards: Vec<&str> = view.lost_guards.iter().map(Name::as_str).collect();
    format!(
        "a majority of the arbiters is unreachable ({}): no gateway has a lease, unless only this host is cut off",
        guards.join(", ")
    )
}

/// A time in its largest unit.
fn ago(age: Duration) -> String {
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
    use bridge_model::replicated::{RotationPhase, RotationProgress, Waiting};
    use bridge_model::topology::VlanSet;
    use bridge_model::types::Revision;

    use super::*;

    fn reasons(observed: &Observed) -> Vec<(&'static str, String)> {
        let mut list = Vec::new();
        conditions(observed, &BTreeSet::new(), &mut list);
        list.into_iter().map(|found| (found.reason.word(), found.object)).collect()
    }

    #[test]
    fn a_sound_cluster_has_none() {
        let election = Some(Duration::from_millis(900));
        let cluster = ClusterView { leaderless: election, ..ClusterView::default() };

        assert_eq!(reasons(&Observed { cluster, ..Observed::default() }), []);
    }

    #[test]
    fn what_is_missing_is_named() {
        let minute = Duration::from_secs(60);
        let cluster = ClusterView {
            slack: Duration::ZERO,
            pulse_gap_max: None,
            leaderless: Some(minute),
            trouble: None,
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
            lost_guards: Vec::new(),
            unguarded: vec!["gw".parse().unwrap()],
            trial: Some((Revision(7), minute)),
            drained: vec![("gw-b".parse().unwrap(), "local:root".to_owned(), minute)],
            weak: vec![("gw".parse().unwrap(), "VLAN 10 stops if host gw-a fails".to_owned())],
            waiting: vec![Waiting {
                gateway: "gw".parse().unwrap(),
                hosts: BTreeSet::from(["gw-b".parse().unwrap()]),
                drained: BTreeSet::new(),
                stranded: BTreeSet::new(),
                away: BTreeSet::new(),
                vids: VlanSet::default(),
            }],
        };
        let refused = Some((Revision(7), "too many bridges".to_owned()));
        let expiring =
            vec![Expiry { usage: Usage::PeerCa, is_expired: false, message: String::new() }];
        let unserved = Some("no certificates".to_owned());

        let expected = [
            ("NO_LEADER", "host"),
            ("LEASE_LOST", "host"),
            ("REVISION_REFUSED", "host"),
            ("NO_FAILOVER", "gatewayBridges/gw"),
            ("VLANS_WAITING", "gatewayBridges/gw"),
            ("DRAINED", "hosts/gw-b"),
            ("CERTIFICATE_EXPIRING", "certificates/peer-ca"),
            ("MEMBER_SILENT", "members/gw-b"),
            ("HEARTBEAT_PATH_LOST", "members/gw-c"),
            ("MEMBER_REFUSES", "members/gw-c"),
            ("API_UNSERVED", "host"),
            ("CA_ROTATION", "host"),
            ("ON_TRIAL", "host"),
        ];
        let expected = expected.map(|(reason, object)| (reason, object.to_owned()));
        assert_eq!(
            reasons(&Observed { refused, cluster, expiring, unserved, ..Observed::default() }),
            expected
        );
    }

    #[test]
    fn a_host_without_a_part_in_leases_says_that_nobody_has_one_and_not_what_would_stop() {
        let weak = vec![("gw".parse().unwrap(), "VLAN 10 stops if host gw-a fails".to_owned())];
        let mut observed =
            Observed { cluster: ClusterView { weak, ..Default::default() }, ..Default::default() };
        assert_eq!(reasons(&observed), [("SINGLE_FAILURE", "gatewayBridges/gw".to_owned())]);

        observed.cluster.lost_guards = ["gw-b", "w-1"].map(|name| name.parse().unwrap()).into();
        assert_eq!(reasons(&observed), [("LEASE_LOST", "host".to_owned())]);
        assert!(lease_lost(&observed.cluster).contains("(gw-b, w-1)"));
    }

    #[test]
    fn a_member_without_a_store_does_not_speak_of_the_leader() {
        let cluster = ClusterView {
            leaderless: Some(Duration::from_secs(60)),
            trouble: Some("no space is left".to_owned()),
            ..ClusterView::default()
        };

        let expected = [("STORE_UNAVAILABLE", "host".to_owned())];
        assert_eq!(reasons(&Observed { cluster, ..Observed::default() }), expected);
    }
}
