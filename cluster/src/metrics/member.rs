//! The metrics that every member has, including a witness: quorum, other members and credentials.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Member, MemberRole, Replicated};
use bridge_model::types::Name;
use cluster_raft::node::NodeStatus;
use failover::coverage::{Coverage, VlanState, VlanVerdict};
use failover::paths::{Health, Path};

use super::{Description, Scrape, Series};
use crate::host::{Cluster, FaultKind, SILENCE, start_time};

type Family = super::Family<Sample>;

/// Produces the part of a scrape that is common to all members.
#[derive(Debug)]
pub struct MemberMetrics {
    cluster: Cluster,
    /// The process start time, since 1970.
    started: Duration,
}

impl MemberMetrics {
    /// The metrics of a member that has just started.
    pub fn new(cluster: Cluster) -> Self {
        let started = Duration::from_millis((cluster.options().wall)().0);
        Self { started: started.saturating_sub(cluster.now()), cluster }
    }

    /// A scrape with the families that every member has.
    pub fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::new(&self.cluster.options().name);
        scrape.add(FAMILIES, self.sample());
        scrape
    }

    fn sample(&self) -> Sample {
        let cluster = &self.cluster;
        let (state, status) = (cluster.state(), cluster.status());
        let own = state.members.get(status.node);
        Sample {
            version: cluster.options().version.clone(),
            role: own.map_or(cluster.options().role, |member| member.role),
            started: start_time(self.started, (cluster.options().wall)(), cluster.now()),
            revision: state.revision.0,
            is_store_usable: cluster.outage_reason().is_none()
                && status.stopped.is_none()
                && cluster.storage_fault().is_none_or(|fault| fault.kind != FaultKind::Diverged),
            disk_fault: cluster.disk_fault(),
            disk_free_bytes: cluster.disk_free_bytes(),
            members: members(cluster, &state, &status),
            heartbeat_gap_max: cluster
                .heartbeat_thread()
                .map(|thread| thread.overview().held_up_max),
            heartbeat_paths: heartbeat_paths(cluster, &state),
            certificates: certificates(cluster),
            tokens: tokens(cluster),
            refused_requests: cluster.clients().refused(),
            refused_macs: refused_macs(cluster, &state),
            history_bytes: state.history.memory(),
            gateway_bridges: state.topology.gateway_bridges.keys().cloned().collect(),
            coverage: cluster.coverage(),
            status,
        }
    }
}

/// The families of [`MemberMetrics::scrape`].
pub fn member_families() -> Vec<Description> {
    FAMILIES.iter().map(|family| family.description).collect()
}

#[derive(Debug)]
struct Sample {
    version: String,
    role: MemberRole,
    started: Duration,
    revision: u64,
    is_store_usable: bool,
    disk_fault: Option<FaultKind>,
    disk_free_bytes: Option<u64>,
    status: NodeStatus,
    members: Vec<MemberSample>,
    gateway_bridges: Vec<Name>,
    coverage: Arc<Coverage>,
    heartbeat_gap_max: Option<Duration>,
    heartbeat_paths: Vec<(Name, Path, Health)>,
    /// The certificates, keyed by usage.
    certificates: BTreeMap<String, Lifetime>,
    /// The watched API tokens, keyed by name.
    tokens: BTreeMap<String, Lifetime>,
    refused_requests: u64,
    /// The members of which MAC sync has refused announcements, and their number.
    refused_macs: Vec<(Name, u64)>,
    history_bytes: usize,
}

impl Sample {
    /// Writes, for each gateway bridge, the number of VLANs whose verdict satisfies `test`.
    fn count_vlans(&self, out: &mut Series<'_>, test: fn(&VlanVerdict) -> bool) -> fmt::Result {
        self.gateway_bridges.iter().try_for_each(|name| {
            let verdicts = self.coverage.of_gateway(name).iter().filter(|one| test(one));
            out.put(&[name.as_str()], verdicts.map(|one| one.vids.len()).sum::<usize>())
        })
    }

    fn reachable_voters(&self) -> usize {
        self.members.iter().filter(|member| member.is_voter && member.is_reachable).count()
    }

    fn quorum(&self) -> usize {
        self.status.voters.len() / 2 + 1
    }
}

#[derive(Debug)]
struct MemberSample {
    name: Name,
    is_voter: bool,
    is_reachable: bool,
    is_drained: bool,
    clock_skew: Option<Duration>,
    forwarded_vlans: Option<u32>,
}

/// The expiry status of a token, or of all certificates with the same usage, such as `member` or `api`.
#[derive(Debug)]
struct Lifetime {
    /// The earliest expiry, since 1970.
    expiry: Duration,
    is_expiring: bool,
}

/// Samples the members. A non-voter lists only the voters and itself; otherwise the total number of series would grow
/// quadratically with the number of hosts.
fn members(cluster: &Cluster, state: &Replicated, status: &NodeStatus) -> Vec<MemberSample> {
    let reports = cluster.reports();
    let skews = cluster.clock_skews();
    let skews: BTreeMap<_, _> = skews.iter().map(|skew| (&skew.member, skew.amount())).collect();
    let votes = status.voters.contains(&status.node);
    let sample = |member: &Member| {
        let (is_self, is_voter) = (member.id == status.node, status.voters.contains(&member.id));
        let heard = reports.get(&member.name);
        let ages = [status.last_heard.get(&member.id).copied(), heard.map(|heard| heard.age)];
        let is_reachable = is_self || ages.into_iter().flatten().any(|age| age < SILENCE);
        let forwarded_vlans = if is_self {
            cluster.own_report().forwarded
        } else {
            heard.filter(|_| is_reachable).and_then(|heard| heard.report.forwarded)
        };
        (votes || is_voter || is_self).then(|| MemberSample {
            name: member.name.clone(),
            is_voter,
            is_reachable,
            is_drained: state.drained.contains_key(&member.id),
            clock_skew: skews.get(&member.name).copied(),
            forwarded_vlans,
        })
    };
    state.members.iter().filter_map(sample).collect()
}

fn heartbeat_paths(cluster: &Cluster, state: &Replicated) -> Vec<(Name, Path, Health)> {
    let paths =
        cluster.heartbeat_thread().into_iter().flat_map(|thread| thread.overview().paths.clone());
    let named = |((id, path), health)| Some((state.members.get(id)?.name.clone(), path, health));
    paths.filter_map(named).collect()
}

fn certificates(cluster: &Cluster) -> BTreeMap<String, Lifetime> {
    let expiring = cluster.expiring();
    let mut by_usage = BTreeMap::new();
    for certificate in cluster.credentials().certificates {
        let seconds = certificate.expire_time.map_or(0, |time| time.seconds);
        let expiry = Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
        let is_expiring =
            expiring.iter().filter_map(|one| one.usage).any(|one| one.word() == certificate.usage);
        let first = by_usage.entry(certificate.usage).or_insert(Lifetime { expiry, is_expiring });
        first.expiry = first.expiry.min(expiry);
    }
    by_usage
}

fn tokens(cluster: &Cluster) -> BTreeMap<String, Lifetime> {
    let tokens = cluster.watched_tokens().into_iter().map(|token| {
        let expiry = Duration::from_millis(token.expires.0);
        (token.name, Lifetime { expiry, is_expiring: token.warning.is_some() })
    });
    tokens.collect()
}

fn refused_macs(cluster: &Cluster, state: &Replicated) -> Vec<(Name, u64)> {
    cluster.with_macs(|macs| {
        let counts = state.members.iter().map(|member| (member, macs.refused(member.id)));
        let refused = counts.filter(|(_, count)| *count > 0);
        refused.map(|(member, count)| (member.name.clone(), count)).collect()
    })
}

const fn role_word(role: MemberRole) -> &'static str {
    match role {
        MemberRole::Gateway => "gateway",
        MemberRole::Witness => "witness",
        MemberRole::Host => "host",
    }
}

const FAMILIES: &[Family] = &[
    Family::gauge(
        "sluice_build_info",
        &["version", "role"],
        "Always 1. The role is `gateway`, `witness` or `host`.",
        |sample, out| out.flag(&[sample.version.as_str(), role_word(sample.role)], true),
    ),
    Family::gauge(
        "sluice_start_time_seconds",
        &[],
        "When the process started, in Unix time.",
        |sample, out| out.seconds(&[], sample.started),
    ),
    Family::gauge(
        "sluice_cluster_has_leader",
        &[],
        "1 if this member knows a leader.",
        |sample, out| out.flag(&[], sample.status.leader.is_some()),
    ),
    Family::gauge(
        "sluice_cluster_is_leader",
        &[],
        "1 if this member is the leader.",
        |sample, out| out.flag(&[], sample.status.leader == Some(sample.status.node)),
    ),
    Family::gauge(
        "sluice_cluster_term",
        &[],
        "The Raft term, which grows with each election.",
        |sample, out| out.put(&[], sample.status.term),
    ),
    Family::gauge("sluice_cluster_voters", &[], "Members that vote.", |sample, out| {
        out.put(&[], sample.status.voters.len())
    }),
    Family::gauge(
        "sluice_cluster_voters_reachable",
        &[],
        "Voters that this member has heard in the last five seconds, itself included.",
        |sample, out| out.put(&[], sample.reachable_voters()),
    ),
    Family::gauge(
        "sluice_cluster_has_quorum",
        &[],
        "1 if a majority of the voters is reachable.",
        |sample, out| out.flag(&[], sample.reachable_voters() >= sample.quorum()),
    ),
    Family::gauge(
        "sluice_cluster_store_usable",
        &[],
        "0 while this member cannot use its store or its log contradicts the leader's, and after it was removed from the cluster.",
        |sample, out| out.flag(&[], sample.is_store_usable),
    ),
    Family::gauge(
        "sluice_disk_free_bytes",
        &[],
        "Free space on the file system of the state folder.",
        |sample, out| sample.disk_free_bytes.map_or(Ok(()), |bytes| out.put(&[], bytes)),
    ),
    Family::gauge(
        "sluice_disk_low",
        &[],
        "1 if the state folder has little space left (DISK_LOW).",
        |sample, out| out.flag(&[], sample.disk_fault == Some(FaultKind::Low)),
    ),
    Family::gauge(
        "sluice_disk_failing",
        &[],
        "1 if writes to the state folder hang or fail (DISK_FAILING).",
        |sample, out| out.flag(&[], sample.disk_fault == Some(FaultKind::Failing)),
    ),
    Family::gauge(
        "sluice_cluster_revision",
        &[],
        "The newest revision of the site that this member has.",
        |sample, out| out.put(&[], sample.revision),
    ),
    Family::gauge(
        "sluice_cluster_history_bytes",
        &[],
        "The approximate memory that the site's history takes.",
        |sample, out| out.put(&[], sample.history_bytes),
    ),
    Family::gauge(
        "sluice_cluster_member_reachable",
        &["member"],
        "1 if the member was heard in the last five seconds. Voters list all members; others list the voters and themselves.",
        |sample, out| {
            sample
                .members
                .iter()
                .try_for_each(|one| out.flag(&[one.name.as_str()], one.is_reachable))
        },
    ),
    Family::gauge(
        "sluice_cluster_member_clock_skew_seconds",
        &["member"],
        "How far the member's wall clock is from the cluster time, in either direction. Absent for a member that is not reachable or reports no clock.",
        |sample, out| {
            sample.members.iter().try_for_each(|one| {
                one.clock_skew.map_or(Ok(()), |skew| out.seconds(&[one.name.as_str()], skew))
            })
        },
    ),
    Family::gauge(
        "sluice_cluster_member_drained",
        &["member"],
        "1 if the member is drained.",
        |sample, out| {
            sample.members.iter().try_for_each(|one| out.flag(&[one.name.as_str()], one.is_drained))
        },
    ),
    Family::gauge(
        "sluice_cluster_member_vlans_forwarded",
        &["member"],
        "VLAN links that the member says it forwards. Absent for a witness and for a member that is not reachable.",
        |sample, out| {
            sample.members.iter().try_for_each(|one| {
                one.forwarded_vlans.map_or(Ok(()), |vlans| out.put(&[one.name.as_str()], vlans))
            })
        },
    ),
    Family::gauge(
        "sluice_vlans_down",
        &["gateway_bridge"],
        "Linked VLANs that this member knows to have no working forwarder.",
        |sample, out| sample.count_vlans(out, |one| one.state == VlanState::Down),
    ),
    Family::gauge(
        "sluice_vlans_duplicated",
        &["gateway_bridge"],
        "Linked VLANs that this member knows to have more than one forwarder.",
        |sample, out| sample.count_vlans(out, |one| one.state == VlanState::Duplicated),
    ),
    Family::gauge(
        "sluice_vlans_unknown",
        &["gateway_bridge"],
        "Linked VLANs of which this member cannot tell whether they pass.",
        |sample, out| sample.count_vlans(out, |one| one.state == VlanState::Unknown),
    ),
    Family::gauge(
        "sluice_vlans_without_backup",
        &["gateway_bridge"],
        "Linked VLANs that pass, and that one failure would stop.",
        |sample, out| sample.count_vlans(out, |one| one.state == VlanState::NoBackup),
    ),
    Family::gauge(
        "sluice_vlans_redundant",
        &["gateway_bridge"],
        "Linked VLANs that pass, and would after any single failure.",
        |sample, out| sample.count_vlans(out, |one| one.state == VlanState::Redundant),
    ),
    Family::gauge(
        "sluice_vlans_assumed",
        &["gateway_bridge"],
        "Linked VLANs that count as passing although no probe shows it.",
        |sample, out| sample.count_vlans(out, |one| one.state.passes() && !one.are_legs_observed()),
    ),
    Family::gauge(
        "sluice_heartbeat_gap_max_seconds",
        &[],
        "The longest pause of this member's heartbeat thread since it started. Absent on a standalone host.",
        |sample, out| sample.heartbeat_gap_max.map_or(Ok(()), |gap| out.seconds(&[], gap)),
    ),
    Family::gauge(
        "sluice_heartbeat_path_up",
        &["member", "path"],
        "0 if the member's heartbeats arrive on other paths only. The path is `underlay` or a cluster address. Absent for a member that is not heard at all.",
        |sample, out| {
            sample.heartbeat_paths.iter().try_for_each(|(member, path, health)| {
                out.flag(&[member.as_str(), path.to_string().as_str()], *health == Health::Up)
            })
        },
    ),
    Family::gauge(
        "sluice_certificate_expiry_timestamp_seconds",
        &["usage"],
        "When the first certificate of this usage expires, in Unix time: `member`, `api`, `peer-ca`, `client-ca`, `operator` or `client`.",
        |sample, out| {
            let mut all = sample.certificates.iter();
            all.try_for_each(|(usage, one)| out.seconds(&[usage.as_str()], one.expiry))
        },
    ),
    Family::gauge(
        "sluice_certificate_expiring",
        &["usage"],
        "1 if a certificate of this usage has expired, or is in the last quarter of its lifetime and at most a year from its end.",
        |sample, out| {
            let mut all = sample.certificates.iter();
            all.try_for_each(|(usage, one)| out.flag(&[usage.as_str()], one.is_expiring))
        },
    ),
    Family::gauge(
        "sluice_token_expiry_timestamp_seconds",
        &["token"],
        "When the API token expires, in Unix time. Lists the tokens of whose expiry this member would warn.",
        |sample, out| {
            sample
                .tokens
                .iter()
                .try_for_each(|(name, one)| out.seconds(&[name.as_str()], one.expiry))
        },
    ),
    Family::gauge(
        "sluice_token_expiring",
        &["token"],
        "1 if the API token expires soon, or has expired and is still presented.",
        |sample, out| {
            sample
                .tokens
                .iter()
                .try_for_each(|(name, one)| out.flag(&[name.as_str()], one.is_expiring))
        },
    ),
    Family::counter(
        "sluice_api_requests_refused_total",
        &[],
        "API requests that were refused because their credential was missing, invalid or of too low a role.",
        |sample, out| out.put(&[], sample.refused_requests),
    ),
    Family::counter(
        "sluice_mac_sync_refused_total",
        &["member"],
        "The member's announcements of MACs that were refused, because they exceeded a limit or this host was far behind the log. Absent while 0.",
        |sample, out| {
            sample
                .refused_macs
                .iter()
                .try_for_each(|(name, count)| out.put(&[name.as_str()], *count))
        },
    ),
];
