//! What members tell each other about themselves by gossip.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::assignment::Generation;
use bridge_model::replicated::{LogVersion, NodeId, Replicated};
use bridge_model::topology::VlanSet;
use bridge_model::types::{Name, Revision, VlanId};
use failover::Vids;
use failover::coverage::Sightings;
use failover::member::Failed;
use failover::paths::notice::Secret;
use proto::{cluster, v1};

use super::StorageFault;

/// A member that says nothing for so long may be gone: its stations are looked for everywhere again.
pub const SILENCE: Duration = Duration::from_secs(5);

/// What a host says of itself, heard by gossip.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Report {
    /// Its version.
    pub version: String,
    /// The newest log version that it supports. The cluster fills this in.
    pub log_version: LogVersion,
    /// What is wrong with its disk or store. The cluster fills this in.
    pub storage: Option<StorageFault>,
    /// The revision that all its workers run.
    pub programmed: Revision,
    /// The newest revision that it could not compile, and why.
    pub refused: Option<(Revision, String)>,
    /// The newest log index that it had applied when it looked at what it says here.
    pub applied: u64,
    /// The epoch of the rights to forward, and what has failed in it.
    pub failed: (Generation, Failed),
    /// The key of its failure notices, if it is a gateway. The cluster fills this in.
    pub notice_secret: Option<Secret>,
    /// How many VLAN links it forwards of those that another host could; `None`: it forwards nothing ever.
    pub forwarded: Option<u32>,
    /// What it has taken over lately, newest first.
    pub takeovers: Vec<v1::Takeover>,
    /// Its worst findings; `None` from a witness and from release 0.1.0.
    pub findings: Option<Vec<v1::Condition>>,
    /// It watches tunnels by BFD, and all of them are down.
    pub has_lost_tunnels: bool,
    /// The hosts with a trunk that it knows to be running. The cluster fills this in.
    pub sightings: Sightings,
    /// What it has `refused` concerns none of its trunks and linked VLANs.
    pub runs_all_vlans: bool,
    /// The gateway bridges on which it would take no VLAN over.
    pub resigned: BTreeSet<Name>,
}

impl Report {
    /// Whether the host's tables may lack VLANs that the site gives its trunks.
    pub const fn lacks_vlans(&self) -> bool {
        self.refused.is_some() && !self.runs_all_vlans
    }
}

/// A report of another host, and how long ago it came.
#[derive(Clone, Debug, PartialEq)]
pub struct Heard {
    /// The report.
    pub report: Report,
    /// How long ago.
    pub age: Duration,
}

/// The members that have no working trunk of a segment, by its place in the term of `state`, as those say that are heard.
pub fn stranded(state: &Replicated, reports: &BTreeMap<Name, Heard>) -> BTreeSet<(NodeId, u16)> {
    let Some(rights) = &state.assignments else { return BTreeSet::new() };
    let heard = reports.values().filter(|heard| heard.age < SILENCE);
    Failed::default().as_told(rights.generation(), heard.map(|heard| &heard.report.failed)).trunks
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
            notice_secret: report
                .notice_secret
                .map(|secret| secret.0.to_vec())
                .unwrap_or_default()
                .into(),
            forwarded_vlans: report.forwarded,
            takeovers: report.takeovers,
            findings: report.findings.map(|worst| cluster::Findings { worst }),
            sightings: report.sightings.into_iter().map(sighting_to_wire).collect(),
            resigned: report.resigned.iter().map(Name::to_string).collect(),
            runs_all_vlans: report.runs_all_vlans,
            has_lost_tunnels: report.has_lost_tunnels,
        }
    }
}

fn lost_to_wire((member, segment): &(NodeId, u16)) -> cluster::LostTrunk {
    cluster::LostTrunk { member: member.0, segment: (*segment).into() }
}

fn sighting_to_wire((host, vids): (Name, Option<Vids>)) -> cluster::Sighting {
    // Forwarders are picked by hash, so ranges would be far longer than a bitmap.
    let bitmap = |vids: &VlanSet| {
        let mut octets = Vec::new();
        for vid in vids.iter().map(|vid| usize::from(vid.get())) {
            octets.resize(vid / 8 + 1, 0_u8);
            octets[vid / 8] |= 1 << (vid % 8);
        }
        octets.into()
    };
    let forwarded =
        vids.iter().flatten().map(|(gateway, vids)| (gateway.to_string(), bitmap(vids)));
    cluster::Sighting {
        host: host.to_string(),
        is_known: vids.is_some(),
        forwarded: forwarded.collect(),
    }
}

fn sighting_from_wire(sighting: &cluster::Sighting) -> Option<(Name, Option<Vids>)> {
    let forwarded = sighting.forwarded.iter().filter_map(|(gateway, octets)| {
        let bits = octets.iter().flat_map(|octet| (0..8).map(move |bit| octet & (1 << bit) != 0));
        let vids =
            VlanId::all().zip(bits.skip(1)).filter_map(|(vid, is_set)| is_set.then_some(vid));
        Some((gateway.parse().ok()?, vids.collect()))
    });
    Some((sighting.host.parse().ok()?, sighting.is_known.then(|| forwarded.collect())))
}

impl From<cluster::Report> for Report {
    fn from(report: cluster::Report) -> Self {
        let refused = (report.refused != 0).then_some((Revision(report.refused), report.refusal));
        let place =
            |lost: &cluster::LostTrunk| Some((NodeId(lost.member), lost.segment.try_into().ok()?));
        let failed = Failed {
            members: report.fallen.into_iter().map(NodeId).collect(),
            trunks: report.lost_trunks.iter().filter_map(place).collect(),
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
            resigned: report.resigned.iter().filter_map(|name| name.parse().ok()).collect(),
            runs_all_vlans: report.runs_all_vlans,
            has_lost_tunnels: report.has_lost_tunnels,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_survives_the_journey() {
        let report = Report {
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
            resigned: ["gw".parse().unwrap()].into(),
        };

        assert_eq!(Report::from(cluster::Report::from(report.clone())), report);
        assert_eq!(Report::from(cluster::Report::from(Report::default())), Report::default());
    }
}
