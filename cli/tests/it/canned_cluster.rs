//! Canned API responses that describe a cluster.

use pbjson_types::{Duration, Timestamp};
use proto::v1::*;

pub(crate) const ID: &str = "00112233445566778899aabbccddeeff";

fn member(name: &str, id: &str, role: MemberRole) -> ClusterMember {
    ClusterMember {
        name: name.to_owned(),
        id: id.to_owned(),
        role: role.into(),
        voter: true,
        address: format!("{name}:7400"),
        matched_index: Some(61),
        last_heard: Some(Duration { seconds: 0, nanos: 400_000_000 }),
        programmed_revision: Some(57),
        version: "0.1.0".to_owned(),
        supported_log_version: 2,
        announced_macs: 1204,
        reachable: true,
        forwarded_vlans: Some(0),
        ..ClusterMember::default()
    }
}

pub(crate) fn healthy() -> Cluster {
    let gateway = ClusterMember {
        leader: true,
        last_heard: None,
        forwarded_vlans: Some(3),
        announced_macs: 0,
        ..member("gw-a", "1", MemberRole::Gateway)
    };
    let witness = ClusterMember {
        programmed_revision: None,
        forwarded_vlans: None,
        announced_macs: 0,
        ..member("w1", "19", MemberRole::Witness)
    };
    Cluster {
        cluster_id: ID.to_owned(),
        member: "gw-a".to_owned(),
        leader: "gw-a".to_owned(),
        term: 3,
        last_index: 61,
        applied_index: 61,
        revision: 57,
        members: vec![gateway, member("gw-b", "12", MemberRole::Gateway), witness],
        health: cluster::Health::Ok.into(),
        initialised: true,
        tolerated_failures: 1,
        log_version: 1,
        ..Cluster::default()
    }
}

pub(crate) fn degraded() -> Cluster {
    let mut cluster = healthy();
    cluster.health = cluster::Health::Unavailable.into();
    cluster.leader = String::new();
    cluster.leaderless = Some(Duration { seconds: 41, nanos: 0 });
    cluster.tolerated_failures = 0;
    cluster.notes =
        vec!["2 of 3 voters are missing (gw-b, w1): start them; nothing can be changed".to_owned()];
    for member in &mut cluster.members {
        member.leader = false;
        member.matched_index = None;
        member.reachable = member.name == "gw-a";
    }
    cluster
}

fn takeover() -> Takeover {
    let vids = vec![VidRange { first: 100, last: 102 }];
    Takeover {
        vlans: Some(VlansOfGatewayBridge { gateway_bridge: "gw".to_owned(), vids }),
        from: "gw-a".to_owned(),
        cause: takeover::Cause::Failure.into(),
        gap: Some(Duration { seconds: 0, nanos: 31_000_000 }),
        time: Some(Timestamp { seconds: 1_700_000_000, nanos: 0 }),
        outcome: Some(takeover::Outcome { announced: 12, reached: 9, ..Default::default() }),
    }
}

/// The response to a drill: the failing host and its VLANs.
pub(crate) fn drill() -> DrillFailoverResponse {
    DrillFailoverResponse { host: "gw-a".to_owned(), vlans: takeover().vlans.into_iter().collect() }
}

pub(crate) fn after_drill() -> Cluster {
    let mut cluster = healthy();
    cluster.members[1].takeovers = vec![takeover()];
    cluster
}

/// The response to a drain. With `is_unfinished`, the host still forwards two VLANs.
pub(crate) fn drained(is_unfinished: bool) -> DrainHostResponse {
    let since = Some(Timestamp { seconds: 1_700_000_000, nanos: 0 });
    DrainHostResponse {
        name: "gw-b".to_owned(),
        drain: Some(Drain { since, by: "local:root".to_owned(), forced: false }),
        forwarded_vlans: if is_unfinished { 2 } else { 0 },
        notes: Vec::new(),
    }
}

fn added(object: &str) -> Difference {
    Difference {
        kind: difference::Kind::Added.into(),
        object: object.to_owned(),
        fields: Vec::new(),
        text: format!("+ {object}"),
    }
}

pub(crate) fn revisions() -> ListRevisionsResponse {
    use revision_record::Cause;

    let record = |revision, cause: Cause, target, objects: &[&str]| RevisionRecord {
        revision,
        time: Some(Timestamp { seconds: 1_795_294_092, nanos: 5 }),
        author: "alice".to_owned(),
        origin: "gw-a 10.0.0.9:40000".to_owned(),
        request_id: "id-1".to_owned(),
        cause: cause.into(),
        target,
        differences: objects.iter().map(|object| added(object)).collect(),
        confirm_deadline: None,
        omitted: None,
    };
    let many = ["bridges/a", "bridges/b", "bridges/c"];
    let unconfirmed = RevisionRecord {
        confirm_deadline: Some(Timestamp { seconds: 1_795_294_392, nanos: 0 }),
        ..record(57, Cause::Change, 0, &many)
    };
    let revisions = vec![
        unconfirmed,
        record(41, Cause::Rollback, 12, &["bridges/a"]),
        record(40, Cause::Expired, 39, &[]),
        record(38, Cause::Reverted, 37, &[]),
        record(12, Cause::Restored, 0, &[]),
        record(4, Cause::Change, 0, &["bridges/web"]),
    ];
    ListRevisionsResponse { revisions, next_page_token: String::new(), oldest: 2 }
}

pub(crate) fn change(validate_only: bool, programmed: bool) -> ChangeResponse {
    ChangeResponse {
        revision: if validate_only { 57 } else { 58 },
        differences: vec![added("bridges/db")],
        programmed: programmed && !validate_only,
        elapsed: Some(Duration { seconds: 0, nanos: 1_900_000 }),
        notes: vec!["trunk1 waits for interface eth9".to_owned()],
        ..ChangeResponse::default()
    }
}

/// Two data chunks and the digest. With `is_truncated`, the digest is missing.
pub(crate) fn snapshot(is_truncated: bool) -> Vec<SnapshotChunk> {
    let piece =
        |data: &'static [u8]| SnapshotChunk { data: data.into(), ..SnapshotChunk::default() };
    let last = SnapshotChunk { sha256: vec![7; 32].into(), ..SnapshotChunk::default() };
    let mut chunks = vec![piece(b"the replicated "), piece(b"state"), last];
    if is_truncated {
        chunks.pop();
    }
    chunks
}

pub(crate) fn hashes(equal: bool) -> HashStateResponse {
    let hash = |member: &str, sha256: &str, error: &str| hash_state_response::Hash {
        member: member.to_owned(),
        sha256: sha256.to_owned(),
        error: error.to_owned(),
    };
    let other = if equal { "aa11" } else { "bb22" };
    let hashes = vec![
        hash("gw-a", "aa11", ""),
        hash("gw-b", other, ""),
        hash("w1", "", "not reached within 2 s"),
    ];
    HashStateResponse { index: 61, hashes, equal }
}
