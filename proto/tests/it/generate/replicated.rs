//! Proptest strategies for commands, answers and states.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{
    Arbiters, Assignment, Assignments, DfPair, DfTable, Generation, Incarnation,
};
use bridge_model::replicated::{
    Action, Answer, AnsweredRequest, ApiRole, Author, CaId, CaState, Cause, Change, Changed,
    ClusterId, Command, Drain, Drill, Edit, Etag, History, LogVersion, MacBatch, MacPlace, MacPort,
    Member, MemberRole, Members, NodeId, ObjectChange, Outcome, PendingConfirm, Preconditions,
    Presence, Purpose, Record, Replacement, Replicated, RequestId, Requests, Rotation,
    RotationPhase, RotationStep, Scope, Stamp, StoredMacs, Token, TokenDigest, Tokens, WallTime,
};
use bridge_model::topology::{Kind, LinkKey};
use bridge_model::types::{IndividualMac, MacAddr, Name, Revision, VlanId};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use super::{name, object, text, topology};

fn revision() -> impl Strategy<Value = Revision> {
    prop_oneof![Just(0), any::<u64>()].prop_map(Revision)
}

fn time() -> impl Strategy<Value = WallTime> {
    any::<u64>().prop_map(WallTime)
}

fn id() -> impl Strategy<Value = NodeId> {
    any::<u64>().prop_map(NodeId)
}

/// Generates mostly empty scopes, so that most commands keep the log version of their action.
fn scope() -> BoxedStrategy<Scope> {
    let vids = select(&["", "7", "100-199,4094"][..]).prop_map(Scope::parse_vids);
    let set =
        (option::of(name()), btree_set(select(Kind::ALL), 0..3), btree_set(name(), 0..3), vids)
            .prop_map(|(owner, kinds, gateway_bridges, vids)| Scope {
                owner,
                kinds,
                gateway_bridges,
                vids,
            });
    prop_oneof![7 => Just(Scope::default()), 1 => set].boxed()
}

fn author() -> BoxedStrategy<Author> {
    (text(), text(), scope(), proptest::bool::weighted(0.05))
        .prop_map(|(name, origin, scope, force)| Author { name, origin, scope, force })
        .boxed()
}

fn request() -> impl Strategy<Value = RequestId> {
    ("[a-z0-9]{1,8}", any::<u64>()).prop_map(|(id, digest)| RequestId { id, digest })
}

fn member_role() -> impl Strategy<Value = MemberRole> {
    select(&[MemberRole::Gateway, MemberRole::Witness, MemberRole::Host][..])
}

fn member() -> BoxedStrategy<Member> {
    let key = prop_oneof![Just([0; 32]), any::<[u8; 32]>()];
    (id(), name(), member_role(), text(), key, time(), any::<u64>())
        .prop_map(|(id, name, role, address, key, joined, incarnation)| Member {
            id,
            name,
            role,
            address,
            key,
            joined,
            incarnation,
        })
        .boxed()
}

fn digest() -> impl Strategy<Value = TokenDigest> {
    any::<[u8; 32]>().prop_map(TokenDigest)
}

fn token() -> BoxedStrategy<Token> {
    let roles = [ApiRole::Viewer, ApiRole::Provisioner, ApiRole::Admin];
    let purpose = prop_oneof![
        member_role().prop_map(Purpose::Join),
        select(roles.to_vec()).prop_map(Purpose::Api),
    ];
    (digest(), text(), purpose, time(), scope())
        .prop_map(|(digest, name, purpose, expires, scope)| Token {
            digest,
            name,
            purpose,
            issued: Some(WallTime(expires.0 / 2)).filter(|issued| issued.0 % 2 == 1),
            expires,
            scope,
        })
        .boxed()
}

fn edit() -> BoxedStrategy<Edit> {
    let presence = select(&[Presence::Any, Presence::Absent, Presence::Present][..]);
    prop_oneof![
        (object(), presence).prop_map(|(object, presence)| Edit::Put(object, presence)),
        (object(), any::<bool>()).prop_map(|(object, allow_missing)| Edit::Remove {
            object: object.reference(),
            allow_missing
        }),
        topology().prop_map(|topology| Edit::Replace(Box::new(topology))),
    ]
    .boxed()
}

fn change() -> BoxedStrategy<Change> {
    let etags =
        vec((object().prop_map(|object| object.reference()), revision().prop_map(Etag)), 0..3);
    let trial = option::of(any::<u64>().prop_map(Duration::from_millis));
    (vec(edit(), 0..3), option::of(revision()), etags, trial)
        .prop_map(|(edits, revision, etags, confirm_timeout)| Change {
            edits,
            preconditions: Preconditions { revision, etags },
            confirm_timeout,
        })
        .boxed()
}

fn table() -> impl Strategy<Value = DfTable> {
    let line = (1..4_u64, option::of(1..4_u64)).prop_map(|(designated, backup)| DfPair {
        designated: NodeId(designated),
        backup: backup.map(NodeId),
    });
    let vid = (1..=VlanId::MAX).prop_filter_map("a VID", |raw| VlanId::new(raw).ok());
    // With at most eight entries, `DfTable::new` never exceeds its limit on distinct DF and backup pairs.
    btree_map(vid, line, 0..9).prop_filter_map("a table", |lines| DfTable::new(lines).ok())
}

fn assignment() -> BoxedStrategy<Assignment> {
    let arbiters = prop_oneof![
        Just(Arbiters::none()),
        btree_set(id(), 3).prop_filter_map("three guards", |arbiters| Arbiters::new(arbiters).ok()),
    ];
    let runs = btree_map(id(), any::<u64>().prop_map(Incarnation), 0..4);
    let passed_over = btree_set(name(), 0..3);
    (
        1..u64::MAX,
        arbiters,
        runs,
        btree_map(name(), table(), 0..3),
        passed_over,
        option::of(super::failover()),
    )
        .prop_map(|(generation, arbiters, members, segments, passed_over, failover)| Assignment {
            generation: Generation(generation),
            arbiters,
            members,
            segments,
            passed_over,
            failover: failover.unwrap_or_default(),
        })
        .boxed()
}

fn assignments() -> impl Strategy<Value = Assignments> {
    (assignment(), option::of(assignment())).prop_map(|(current, previous)| {
        let previous = previous
            .map(|old| Assignment { generation: Generation(current.generation.0 - 1), ..old });
        Assignments::new(current, previous)
    })
}

fn log_version() -> impl Strategy<Value = LogVersion> {
    (1..=LogVersion::NEWEST.get()).prop_map(LogVersion::from_wire)
}

fn replacement() -> impl Strategy<Value = Replacement> {
    any::<([u8; 32], [u8; 32], Vec<u8>)>().prop_map(|(old, new, certificate)| Replacement {
        old: CaId(old),
        new: CaId(new),
        certificate,
    })
}

fn phase() -> impl Strategy<Value = RotationPhase> {
    select(vec![RotationPhase::Trust, RotationPhase::Reissue, RotationPhase::Retire])
}

fn rotation_step() -> BoxedStrategy<RotationStep> {
    prop_oneof![
        (replacement(), replacement())
            .prop_map(|(peer, client)| RotationStep::Start { peer, client }),
        (id(), any::<u64>(), phase()).prop_map(|(member, id, phase)| RotationStep::Done {
            member,
            id,
            phase
        }),
        Just(RotationStep::Finish),
        Just(RotationStep::Abort),
    ]
    .boxed()
}

fn ca_state() -> BoxedStrategy<CaState> {
    let rotation = (any::<u64>(), phase(), replacement(), replacement(), vec(id(), 0..3)).prop_map(
        |(id, phase, peer, client, done)| Rotation {
            id,
            phase,
            peer,
            client,
            done: done.into_iter().collect(),
        },
    );
    (option::of(rotation), vec(any::<[u8; 32]>().prop_map(CaId), 0..3))
        .prop_map(|(rotation, retired)| CaState {
            rotation,
            retired: retired.into_iter().collect(),
        })
        .boxed()
}

fn action() -> BoxedStrategy<Action> {
    let cluster = any::<[u8; 16]>().prop_map(ClusterId);
    prop_oneof![
        4 => change().prop_map(Action::Change),
        1 => revision().prop_map(Action::Confirm),
        1 => (revision(), any::<bool>())
            .prop_map(|(revision, expired)| Action::Revert { revision, expired }),
        1 => (revision(), option::of(revision()))
            .prop_map(|(to, expected)| Action::Rollback { to, expected }),
        1 => (cluster, member()).prop_map(|(cluster, member)| Action::Found { cluster, member }),
        1 => (member(), digest(), log_version())
            .prop_map(|(member, token, supported)| Action::Admit { member, token, supported }),
        1 => member().prop_map(Action::Amend),
        1 => (id(), vec(text(), 0..3)).prop_map(|(member, further)| Action::Advertise { member, further }),
        1 => id().prop_map(Action::Expel),
        1 => Just(Action::RewindClock),
        1 => token().prop_map(Action::Mint),
        1 => text().prop_map(Action::Revoke),
        1 => id().prop_map(Action::Begin),
        1 => mac_batch().prop_map(Action::StoreMacs),
        1 => topology().prop_map(|topology| Action::Restore(Box::new(topology))),
        1 => assignment().prop_map(|current| Action::Grant(Box::new(current))),
        1 => (id(), any::<bool>()).prop_map(|(member, forced)| Action::Drain { member, forced }),
        1 => rotation_step().prop_map(|step| Action::Rotate(Box::new(step))),
        1 => id().prop_map(Action::Undrain),
        1 => id().prop_map(Action::PrepareDrain),
        1 => (id(), option::of(name()))
            .prop_map(|(member, gateway)| Action::Drill { member, gateway }),
    ]
    .boxed()
}

fn mac_batch() -> BoxedStrategy<MacBatch> {
    let vid = || (1..=4094_u16).prop_map(|raw| VlanId::new(raw).unwrap());
    let link = (name(), vid(), option::of(vid()))
        .prop_map(|(gateway_bridge, vid, inner_vid)| LinkKey { gateway_bridge, vid, inner_vid });
    let port = prop_oneof![
        name().prop_map(MacPort::Named),
        name().prop_map(|tunnel| MacPort::Named(Name::of_peer(&tunnel))),
        link.prop_map(MacPort::Segment),
    ];
    let place = (name(), option::of(vid()), port)
        .prop_map(|(bridge, payload_vid, port)| MacPlace { bridge, payload_vid, port });
    let mac =
        (1..1_u64 << 40).prop_map(|raw| IndividualMac::try_from(MacAddr::from_u64(raw)).unwrap());
    let sets = vec((place, vec(mac, 0..3)), 0..3).boxed();
    (id(), sets.clone(), sets)
        .prop_map(|(member, removed, added)| MacBatch { member, removed, added })
        .boxed()
}

/// Generates any command.
pub(crate) fn command() -> BoxedStrategy<Command> {
    (time(), author(), option::of(request()), action())
        .prop_map(|(at, author, request, action)| Command { at, author, request, action })
        .boxed()
}

fn object_change() -> BoxedStrategy<ObjectChange> {
    (object(), 0..3)
        .prop_map(|(object, sides)| ObjectChange {
            object: object.reference(),
            before: (sides != 1).then(|| object.clone()),
            after: (sides != 2).then_some(object),
        })
        .boxed()
}

fn record() -> BoxedStrategy<Record> {
    let cause = prop_oneof![
        Just(Cause::Change),
        revision().prop_map(Cause::Rollback),
        revision().prop_map(Cause::Expired),
        revision().prop_map(Cause::Reverted),
        Just(Cause::Restored),
    ];
    let request = option::of("[a-z]{1,8}");
    (revision(), time(), author(), request, cause, vec(object_change(), 0..3))
        .prop_map(|(revision, at, author, request, cause, objects)| Record {
            revision,
            at,
            author,
            request,
            cause,
            objects: objects.into(),
        })
        .boxed()
}

/// Generates any answer except a refusal.
pub(crate) fn answer() -> BoxedStrategy<Answer> {
    let changed = (record(), option::of(time())).prop_map(|(record, deadline)| {
        Answer::Changed(Changed { record: Arc::new(record), deadline })
    });
    prop_oneof![
        changed,
        revision().prop_map(Answer::Unchanged),
        id().prop_map(Answer::Numbered),
        Just(Answer::Done),
    ]
    .boxed()
}

fn remembered() -> BoxedStrategy<AnsweredRequest> {
    let outcome = select(vec![Outcome::Changed, Outcome::Unchanged, Outcome::Refused]);
    (request(), time(), revision(), outcome)
        .prop_map(|(request, at, revision, outcome)| AnsweredRequest {
            request,
            at,
            revision,
            outcome,
        })
        .boxed()
}

/// Generates any state that has a stamp for each object.
pub(crate) fn state() -> BoxedStrategy<Replicated> {
    let cluster = (any::<[u8; 16]>(), vec(member(), 0..3), vec(id(), 0..3), vec(token(), 0..3));
    let site = (topology(), revision(), revision(), vec(record(), 0..3), revision());
    let trial = option::of((revision(), time()));
    let confirmed = option::of((1_u64..).prop_map(Revision));
    let drain =
        (time(), text(), any::<bool>()).prop_map(|(since, by, forced)| Drain { since, by, forced });
    let drill = (id(), option::of(name()), any::<u64>())
        .prop_map(|(member, gateway, index)| Drill { member, gateway, index });
    let aside = (btree_map(id(), drain, 0..3), option::of(drill), ca_state());
    let rest = (trial, confirmed, option::of(assignments()), aside, log_version());
    let further = vec((id(), vec(text(), 1..3)), 0..3);
    (cluster, further, site, (time(), any::<u64>()), vec(remembered(), 0..3), mac_batch(), rest)
        .prop_map(|(cluster, further, site, (clock, rewound), requests, macs, rest)| {
            let mut stored_macs = StoredMacs::default();
            stored_macs.apply(&macs);
            let (cluster, members, expelled, tokens) = cluster;
            let (trial, confirmed, df_assignments, (drained, drill, authorities), log_version) =
                rest;
            let (topology, created, changed, history, forgotten) = site;
            let stamp = Stamp { created, changed };
            let stamps = topology.objects().map(|object| (object, stamp)).collect();
            Replicated {
                cluster: ClusterId(cluster),
                clock,
                rewound,
                further_addresses: further.into_iter().collect(),
                revision: changed,
                topology: Arc::new(topology),
                stamps,
                history: History::new(history.into_iter().map(Arc::new), forgotten),
                requests: Requests::new(requests),
                pending_confirm: trial
                    .map(|(revision, deadline)| PendingConfirm { revision, deadline }),
                confirmed,
                members: Members::new(members, expelled),
                tokens: Tokens::new(tokens),
                assignments: df_assignments.map(Arc::new),
                drained,
                preparing_drain: drill.as_ref().map(|one| (one.member, !one.index)),
                drill,
                stored_macs,
                ca_state: Arc::new(authorities),
                log_version,
            }
        })
        .boxed()
}
