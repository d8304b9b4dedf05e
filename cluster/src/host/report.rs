//! The status reports that members exchange by gossip.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::Generation;
use bridge_model::reach::Sign;
use bridge_model::replicated::{LogVersion, NodeId};
use bridge_model::topology::VlanSet;
use bridge_model::types::{Name, Revision, VlanId};
use failover::Vids;
use failover::comparison::PeerReport;
use failover::coverage::{LegState, Sightings, TrunkReport, TrunkReports};
use failover::member::Failed;
use failover::paths::notice::Secret;
use prost::bytes::Bytes;
use proto::{cluster, v1};

use super::StorageFault;

/// A member without a report for this long counts as silent. Its MACs are withdrawn, so frames to them are flooded
/// again.
pub const SILENCE: Duration = Duration::from_secs(5);

/// A host's status report, exchanged by gossip.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Report {
    /// The host's release version.
    pub version: String,
    /// The newest log version that the host supports. Filled in by this crate.
    pub log_version: LogVersion,
    /// The fault of the host's disk or store. Filled in by this crate.
    pub storage: Option<StorageFault>,
    /// The revision that all of the host's workers run.
    pub programmed: Revision,
    /// The newest revision that the host could not compile, and the reason.
    pub refused: Option<(Revision, String)>,
    /// The last log index that the host had applied when it built this report.
    pub applied: u64,
    /// The generation of the DF assignment, and the members and trunks that have failed since it took effect.
    pub failed: (Generation, Failed),
    /// The key that authenticates the host's failure notices, if it is a gateway. Filled in by this crate.
    pub notice_secret: Option<Secret>,
    /// Number of VLAN links that the host forwards, counting only those that another host could take over. `None` if it
    /// never forwards.
    pub forwarded: Option<u32>,
    /// The host's recent takeovers, newest first.
    pub takeovers: Vec<v1::Takeover>,
    /// The host's worst findings. `None` from a witness and from release 0.1.0.
    pub findings: Option<Vec<v1::Condition>>,
    /// Whether the host monitors tunnels with BFD and all of them are down.
    pub has_lost_tunnels: bool,
    /// The hosts with a trunk that this host knows to be running. Filled in by this crate.
    pub sightings: Sightings,
    /// The state of the host's trunks. Filled in by this crate; `None` before release 0.4.0.
    pub trunks: Option<TrunkReports>,
    /// The state of the host's peers. Filled in by this crate; `None` without a trunk, and before release 0.6.0.
    pub peers: Option<Arc<PeerReport>>,
    /// Whether the host has the condition `CONTROLLER_PROBLEM`.
    pub has_controller_problem: bool,
    /// Whether the `refused` revision affects none of the host's trunks and linked VLANs.
    pub runs_all_vlans: bool,
    /// Whether VLANs move, and the host has yet to send their first announcements. Filled in by this crate.
    pub is_announcing: bool,
    /// The gateway bridges on which the host would not take over any VLAN.
    pub resigned: BTreeSet<Name>,
}

/// The fields of a [`Report`] that are sampled together from the data plane.
#[derive(Clone, Debug, Default)]
pub struct Forwarding {
    /// See [`Report::sightings`].
    pub sightings: Sightings,
    /// See [`Report::trunks`].
    pub trunks: TrunkReports,
    /// See [`Report::peers`].
    pub peers: Option<Arc<PeerReport>>,
    /// See [`Report::is_announcing`].
    pub is_announcing: bool,
}

impl Report {
    /// Maximum number of `findings`.
    pub const MAX_FINDINGS: usize = 3;

    /// Whether the host's tables may lack VLANs that the site gives its trunks.
    pub const fn lacks_vlans(&self) -> bool {
        self.refused.is_some() && !self.runs_all_vlans
    }
}

/// Another host's report and its age.
#[derive(Clone, Debug, PartialEq)]
pub struct ReceivedReport {
    pub report: Report,
    /// Time since the report arrived.
    pub age: Duration,
}

impl From<Report> for cluster::Report {
    fn from(report: Report) -> Self {
        let (refused, refusal) = report.refused.unwrap_or_default();
        Self {
            version: report.version,
            log_version: report.log_version.get(),
            storage: report.storage.map(Into::into),
            programmed: report.programmed.0,
            refused: refused.0,
            refusal,
            applied: report.applied,
            epoch: report.failed.0.0,
            fallen: report.failed.1.members.iter().map(|member| member.0).collect(),
            lost_trunks: report.failed.1.trunks.iter().map(lost_to_wire).collect(),
            notice_secret: report.notice_secret.map_or_default(|secret| secret.0.to_vec()).into(),
            forwarded_vlans: report.forwarded,
            takeovers: report.takeovers,
            findings: report.findings.map(|worst| cluster::Findings { worst }),
            sightings: report.sightings.into_iter().map(sighting_to_wire).collect(),
            trunks: report.trunks.as_ref().map(trunks_to_wire),
            peers: report.peers.as_deref().map(peers_to_wire),
            has_controller_problem: report.has_controller_problem,
            resigned: report.resigned.iter().map(Name::to_string).collect(),
            runs_all_vlans: report.runs_all_vlans,
            is_announcing: report.is_announcing,
            has_lost_tunnels: report.has_lost_tunnels,
        }
    }
}

fn lost_to_wire((member, segment): &(NodeId, u16)) -> cluster::LostTrunk {
    cluster::LostTrunk { member: member.0, segment: (*segment).into() }
}

/// Encodes VIDs. Forwarders are picked by hash, so a host's VIDs are scattered and a list of ranges would be far longer.
fn bitmap(vids: &VlanSet) -> Bytes {
    let mut bytes = Vec::new();
    for vid in vids.iter().map(|vid| usize::from(vid.get())) {
        bytes.resize(vid / 8 + 1, 0_u8);
        bytes[vid / 8] |= 1 << (vid % 8);
    }
    bytes.into()
}

fn from_bitmap(bytes: &[u8]) -> VlanSet {
    let bits = bytes.iter().flat_map(|byte| (0..8).map(move |bit| byte & (1 << bit) != 0));
    VlanId::all().zip(bits.skip(1)).filter_map(|(vid, is_set)| is_set.then_some(vid)).collect()
}

fn trunks_to_wire(trunks: &TrunkReports) -> cluster::TrunkReports {
    let trunks = trunks.iter().map(|(name, trunk)| {
        let states = LegState::REPORTED
            .into_iter()
            .filter_map(|(state, word)| Some((word.to_owned(), bitmap(trunk.states.get(&state)?))));
        let (forwarded, without_vteps) = (bitmap(&trunk.forwarded), bitmap(&trunk.without_vteps));
        (
            name.to_string(),
            cluster::TrunkReport { forwarded, states: states.collect(), without_vteps },
        )
    });
    cluster::TrunkReports { trunks: trunks.collect() }
}

fn trunks_from_wire(wire: &cluster::TrunkReports) -> TrunkReports {
    let trunks = wire.trunks.iter().filter_map(|(name, trunk)| {
        let mut report = TrunkReport {
            forwarded: from_bitmap(&trunk.forwarded),
            without_vteps: from_bitmap(&trunk.without_vteps),
            ..TrunkReport::default()
        };
        for (word, vids) in &trunk.states {
            let known = LegState::REPORTED.into_iter().find(|(_, known)| known == word);
            let state = known.map_or(LegState::Doubtful, |(state, _)| state);
            report.states.entry(state).or_default().add(&from_bitmap(vids));
        }
        Some((name.parse().ok()?, report))
    });
    trunks.collect()
}

fn vids_to_wire<M: FromIterator<(String, Bytes)>>(vids: &Vids) -> M {
    vids.iter().map(|(gateway, vids)| (gateway.to_string(), bitmap(vids))).collect()
}

fn vids_from_wire<'a>(wire: impl IntoIterator<Item = (&'a String, &'a Bytes)>) -> Vids {
    let all = wire.into_iter();
    all.filter_map(|(gateway, bytes)| Some((gateway.parse().ok()?, from_bitmap(bytes)))).collect()
}

fn peers_to_wire(report: &PeerReport) -> cluster::PeerReport {
    let mut signs = BTreeMap::<String, cluster::peer_report::Names>::new();
    for (peer, sign) in &report.signs {
        signs.entry(sign.word().to_owned()).or_default().names.push(peer.to_string());
    }
    let served = report.served.iter().flat_map(|(gateway, classes)| {
        classes.iter().map(move |(learned, vids)| cluster::peer_report::Served {
            gateway: gateway.to_string(),
            learned: *learned,
            vids: bitmap(vids),
        })
    });
    cluster::PeerReport {
        signs: signs.into_iter().collect(),
        lag_ms: report.lag.as_millis().try_into().unwrap_or(u32::MAX),
        served: served.collect(),
        behind: vids_to_wire(&report.behind),
        withdrawn: vids_to_wire(&report.withdrawn),
    }
}

fn peers_from_wire(wire: &cluster::PeerReport) -> PeerReport {
    let mut report = PeerReport {
        lag: Duration::from_millis(wire.lag_ms.into()),
        behind: vids_from_wire(&wire.behind),
        withdrawn: vids_from_wire(&wire.withdrawn),
        ..PeerReport::default()
    };
    for (word, peers) in &wire.signs {
        let names = peers.names.iter().filter_map(|name| name.parse().ok());
        report.signs.extend(names.map(|name| (name, Sign::from_word(word))));
    }
    for served in &wire.served {
        if let Ok(gateway) = served.gateway.parse() {
            let classes = report.served.entry(gateway).or_default();
            classes.insert(served.learned, from_bitmap(&served.vids));
        }
    }
    report
}

fn sighting_to_wire((host, vids): (Name, Option<Vids>)) -> cluster::Sighting {
    let (is_known, forwarded) = (vids.is_some(), vids_to_wire(&vids.unwrap_or_default()));
    cluster::Sighting { host: host.to_string(), is_known, forwarded }
}

fn sighting_from_wire(sighting: &cluster::Sighting) -> Option<(Name, Option<Vids>)> {
    let forwarded = sighting.is_known.then(|| vids_from_wire(&sighting.forwarded));
    Some((sighting.host.parse().ok()?, forwarded))
}

impl From<cluster::Report> for Report {
    fn from(report: cluster::Report) -> Self {
        let refused = (report.refused != 0).then_some((Revision(report.refused), report.refusal));
        let lost_trunk =
            |lost: &cluster::LostTrunk| Some((NodeId(lost.member), lost.segment.try_into().ok()?));
        let failed = Failed {
            members: report.fallen.into_iter().map(NodeId).collect(),
            trunks: report.lost_trunks.iter().filter_map(lost_trunk).collect(),
        };
        Self {
            version: report.version,
            log_version: LogVersion::from_wire(report.log_version),
            storage: report.storage.map(Into::into),
            programmed: Revision(report.programmed),
            refused,
            applied: report.applied,
            failed: (Generation(report.epoch), failed),
            notice_secret: report.notice_secret[..].try_into().ok().map(Secret),
            forwarded: report.forwarded_vlans,
            takeovers: report.takeovers,
            findings: report.findings.map(|findings| findings.worst),
            sightings: report.sightings.iter().filter_map(sighting_from_wire).collect(),
            trunks: report.trunks.as_ref().map(trunks_from_wire),
            peers: report.peers.as_ref().map(peers_from_wire).map(Arc::new),
            has_controller_problem: report.has_controller_problem,
            resigned: report.resigned.iter().filter_map(|name| name.parse().ok()).collect(),
            runs_all_vlans: report.runs_all_vlans,
            is_announcing: report.is_announcing,
            has_lost_tunnels: report.has_lost_tunnels,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_round_trips_through_protobuf() {
        let states = LegState::REPORTED.into_iter().zip(VlanId::all());
        let states = states.map(|((state, _), vid)| (state, VlanSet::from_iter([vid]))).collect();
        let trunk =
            TrunkReport { forwarded: VlanSet::all(), states, without_vteps: VlanSet::all() };
        let vids = || Vids::from([("gw".parse().unwrap(), VlanId::all().step_by(7).collect())]);
        let peers = PeerReport {
            signs: Sign::ALL.map(|sign| (sign.word().parse().unwrap(), sign)).into(),
            lag: Duration::from_secs(26),
            served: [("gw".parse().unwrap(), [0, 3].map(|count| (count, VlanSet::all())).into())]
                .into(),
            behind: vids(),
            withdrawn: vids(),
        };
        let report = Report {
            peers: Some(Arc::new(peers)),
            trunks: Some([("t".parse().unwrap(), trunk)].into()),
            has_controller_problem: true,
            version: "1.2".into(),
            log_version: LogVersion::V2,
            storage: Some(StorageFault {
                kind: crate::host::FaultKind::Low,
                message: "8 MiB".into(),
            }),
            programmed: Revision(7),
            refused: Some((Revision(8), "no such interface".into())),
            applied: 9,
            failed: (
                Generation(3),
                Failed {
                    members: [NodeId(4), NodeId(5)].into(),
                    trunks: [(NodeId(4), 0), (NodeId(7), 2)].into(),
                },
            ),
            notice_secret: Some(Secret([5; 32])),
            forwarded: Some(0),
            takeovers: vec![v1::Takeover { from: "gw-b".into(), ..Default::default() }],
            findings: Some(vec![v1::Condition::default()]),
            has_lost_tunnels: true,
            sightings: [
                (
                    "gw-a".parse().unwrap(),
                    Some([("gw".parse().unwrap(), VlanId::all().step_by(3).collect())].into()),
                ),
                ("gw-b".parse().unwrap(), Some(Vids::new())),
                ("gw-c".parse().unwrap(), None),
            ]
            .into(),
            runs_all_vlans: true,
            is_announcing: true,
            resigned: ["gw".parse().unwrap()].into(),
        };

        assert_eq!(Report::from(cluster::Report::from(report.clone())), report);
        assert_eq!(Report::from(cluster::Report::from(Report::default())), Report::default());
    }
}
