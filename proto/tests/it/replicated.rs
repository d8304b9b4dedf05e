//! The encoding of commands, answers and states.

use std::assert_matches;
use std::sync::Arc;

use bridge_model::replicated::{
    Action, Answer, Author, Cause, Changed, Etag, NodeId, PendingConfirm, Refusal, WallTime,
};
use bridge_model::replicated::{
    ApiRole, Changes, Command, MacBatch, Object, ObjectChange, Purpose, Replicated, Scope, Token,
    TokenDigest, Tokens,
};
use bridge_model::site as site_file;
use bridge_model::topology::{Bridge, GatewayBridge, Kind, ObjectRef};
use bridge_model::types::{Revision, Vni};
use proptest::prelude::*;
use prost::Message as _;
use proto::cluster;
use proto::failure::{BadField, Failure};
use proto::replicated::*;
use proto::v1::{self, ErrorReason};

use crate::generate;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn command_round_trips_through_the_log_encoding(command in generate::command()) {
        prop_assert_eq!(decode_command(&encode_command(&command)), Ok(command));
    }

    #[test]
    fn state_round_trips_with_a_deterministic_encoding(state in generate::state()) {
        let bytes = encode_state(&state);
        prop_assert_eq!(&bytes, &cluster::State::from(&state).encode_to_vec());
        let again = decode_state(&bytes).unwrap();
        prop_assert_eq!(&again, &state);
        prop_assert_eq!(encode_state(&again), bytes);
    }

    #[test]
    fn answer_round_trips_through_protobuf(index in any::<u64>(), given in generate::answer()) {
        let bytes = cluster::Answer::new(index, &given).encode_to_vec();
        let message = cluster::Answer::decode(bytes.as_slice()).unwrap();
        prop_assert_eq!(answer("answer", &message), Ok(Ok((index, given))));
    }

    #[test]
    fn failure_round_trips_through_protobuf(
        message in generate::text(), facts in generate::facts(), field in generate::text(),
    ) {
        let bad = BadField { field, description: message.clone() };
        let mut given = Failure::new(ErrorReason::LastVoter, message).with_fields([bad]);
        given.metadata = facts;
        let bytes = cluster::Failure::from(&given).encode_to_vec();
        prop_assert_eq!(failure(&cluster::Failure::decode(bytes.as_slice()).unwrap()), given);
    }

    #[test]
    fn decoding_arbitrary_bytes_never_panics(
        bytes in prop::collection::vec(any::<u8>(), 0..64),
    ) {
        let _ = decode_command(&bytes);
        let _ = decode_state(&bytes);
        let _ = cluster::Answer::decode(bytes.as_slice()).map(|m| answer("answer", &m));
        let _ = cluster::Record::decode(bytes.as_slice()).map(|m| record("record", &m));
        let _ = cluster::Failure::decode(bytes.as_slice()).map(|m| failure(&m));
        let _ = v1::Resource::decode(bytes.as_slice())
            .map(|m| proto::resource::read("resource", &m));
    }

    /// Corrupts a single byte, the case that decoders are most likely to get wrong.
    #[test]
    fn decoding_a_corrupted_command_or_state_never_panics(
        command in generate::command(), state in generate::state(),
        at in any::<prop::sample::Index>(), byte in any::<u8>(),
    ) {
        let mut bytes = encode_command(&command);
        *at.get_mut(&mut bytes) = byte;
        let _ = decode_command(&bytes);
        let mut bytes = encode_state(&state);
        *at.get_mut(&mut bytes) = byte;
        let _ = decode_state(&bytes);
        bytes.truncate(at.index(bytes.len()));
        let _ = decode_state(&bytes);
    }
}

fn begin() -> cluster::Command {
    let command = Command {
        at: WallTime(5),
        author: Author::default(),
        request: None,
        action: Action::Begin(NodeId(1)),
    };
    (&command).into()
}

#[test]
fn mac_batch_changes_nothing_for_a_release_that_skips_it() {
    let batch = MacBatch { member: NodeId(1), removed: Vec::new(), added: Vec::new() };
    let own = Command { action: Action::StoreMacs(batch), ..command("", &begin()).unwrap() };
    let mut message = cluster::Command::from(&own);
    let Some(cluster::command::Action::Change(change)) = &mut message.action else { panic!() };
    change.macs = None;

    let mut states = [Replicated::default(), Replicated::default()];
    states[0].apply(1, &own);
    states[1].apply(1, &command("", &message).unwrap());

    assert_eq!((message.version, &states[0]), (1, &states[1]));
}

fn empty_state() -> cluster::State {
    (&Replicated::default()).into()
}

/// Returns the path of the invalid field in a decoding error.
#[track_caller]
fn at_fault<T: std::fmt::Debug>(result: Result<T, DecodeError>) -> String {
    match result.unwrap_err() {
        DecodeError::Field(bad) => bad.field,
        other => panic!("{other:?}"),
    }
}

#[test]
fn decoding_a_command_or_state_of_a_newer_log_version_fails() {
    let message = cluster::Command { version: VERSION + 1, ..begin() };
    let error = command("command", &message).unwrap_err();
    assert_eq!(error, DecodeError::Newer { field: "command".into(), version: VERSION + 1 });
    assert!(error.to_string().contains("newer version of sluice"), "{error}");
    let message = cluster::State { version: VERSION + 1, ..empty_state() };
    assert_matches!(state("state", &message), Err(DecodeError::Newer { .. }));
}

#[test]
fn unknown_action_from_a_newer_version_is_a_decode_error() {
    let mut bytes = cluster::Command { action: None, ..begin() }.encode_to_vec();
    assert_matches!(decode_command(&bytes), Err(DecodeError::Newer { .. }));
    // Field 99, an empty message.
    bytes.extend([0x9a, 0x06, 0x00]);
    let error = decode_command(&bytes).unwrap_err();
    assert_eq!(
        error,
        DecodeError::Newer { field: "command.action".into(), version: begin().version }
    );

    let edits = vec![cluster::change::Edit { edit: None }];
    let change = cluster::Change { edits, ..Default::default() };
    let action = Some(cluster::command::Action::Change(change));
    let error = command("command", &cluster::Command { action, ..begin() }).unwrap_err();
    let field = "command.change.edits[0]".to_owned();
    assert_eq!(error, DecodeError::Newer { field, version: begin().version });
}

#[test]
fn malformed_or_empty_bytes_give_a_decode_error() {
    let error = decode_command(&[0xff]).unwrap_err();
    assert_matches!(error, DecodeError::Octets { what: "command", .. });
    assert_eq!(at_fault(decode_command(&[])), "command.version");
    assert_eq!(at_fault(decode_state(&[])), "state.version");
}

#[test]
fn each_bad_field_of_a_command_is_named_with_its_path() {
    use cluster::command::Action as Wire;
    let check = |action: Wire, field: &str| {
        let message = cluster::Command { action: Some(action), ..begin() };
        assert_eq!(at_fault(command("command", &message)), format!("command.{field}"));
    };
    let member = |role| cluster::Member { name: "a".into(), role, ..Default::default() };
    let good = || Some(member(1));
    let token = |purpose| cluster::Token { purpose: Some(purpose), ..Default::default() };

    check(Wire::Found(cluster::Found { member: good(), ..Default::default() }), "found.cluster_id");
    check(
        Wire::Admit(cluster::Admit { member: good(), ..Default::default() }),
        "admit.token_sha256",
    );
    check(Wire::Amend(cluster::Amend { member: None }), "amend.member");
    check(Wire::Amend(cluster::Amend { member: Some(member(0)) }), "amend.member.role");
    check(Wire::Amend(cluster::Amend { member: Some(member(9)) }), "amend.member.role");
    let nameless = cluster::Member { name: String::new(), ..member(1) };
    check(Wire::Amend(cluster::Amend { member: Some(nameless) }), "amend.member.name");
    let short = cluster::Member { key_sha256: vec![1; 31].into(), ..member(1) };
    check(Wire::Amend(cluster::Amend { member: Some(short) }), "amend.member.key_sha256");
    check(Wire::Mint(cluster::Mint { token: None }), "mint.token");
    let api = cluster::token::Purpose::Api(9);
    check(Wire::Mint(cluster::Mint { token: Some(token(api)) }), "mint.token.api");
    let join = cluster::token::Purpose::Join(1);
    check(Wire::Mint(cluster::Mint { token: Some(token(join)) }), "mint.token.sha256");
    check(Wire::Restore(cluster::Restore { site: None }), "restore.site");

    let bridge = v1::Resource {
        name: "bridges/a".into(),
        spec: Some(v1::resource::Spec::Bridge(v1::Bridge::default())),
        ..Default::default()
    };
    let twice = Some(cluster::Site { objects: vec![bridge.clone(), bridge.clone()] });
    check(Wire::Restore(cluster::Restore { site: twice }), "restore.site.objects[1]");
    let with = |edit: cluster::change::edit::Edit| {
        let edits = vec![cluster::change::Edit { edit: Some(edit) }];
        Wire::Change(cluster::Change { edits, ..Default::default() })
    };
    let put = |object, presence| {
        with(cluster::change::edit::Edit::Put(cluster::change::Put { object, presence }))
    };
    check(put(None, 0), "change.edits[0].put.object");
    check(put(Some(bridge.clone()), 9), "change.edits[0].put.presence");
    let nameless = v1::Resource { name: String::new(), ..bridge };
    check(put(Some(nameless), 0), "change.edits[0].put.object.name");
    let remove = cluster::change::Remove { object: "web".into(), allow_missing: false };
    check(with(cluster::change::edit::Edit::Remove(remove)), "change.edits[0].remove.object");
    let guards = vec![cluster::Guard { object: "x".into(), changed: 1 }];
    let change = cluster::Change { guards, ..Default::default() };
    check(Wire::Change(change), "change.guards[0].object");

    let request = Some(cluster::Request::default());
    let message = cluster::Command { request, ..begin() };
    assert_eq!(at_fault(command("command", &message)), "command.request.id");
}

#[test]
fn each_bad_field_of_a_state_is_named_with_its_path() {
    let check = |change: fn(&mut cluster::State), field: &str| {
        let mut message = empty_state();
        change(&mut message);
        assert_eq!(at_fault(state("state", &message)), format!("state.{field}"));
    };

    assert_eq!(state("state", &empty_state()), Ok(Replicated::default()));
    check(|state| state.version = 0, "version");
    check(|state| state.cluster_id = vec![1; 17].into(), "cluster_id");
    check(|state| state.site = None, "site");
    check(|state| state.stamps.push(cluster::Stamp::default()), "stamps");
    check(|state| state.requests.push(cluster::Remembered::default()), "requests[0].request");
    check(|state| state.members.push(cluster::Member::default()), "members[0].name");
    let record = |state: &mut cluster::State| state.history.push(cluster::Record::default());
    let mut message = empty_state();
    record(&mut message);
    message.history[0].cause = 9;
    assert_eq!(at_fault(state("state", &message)), "state.history[0].cause");
    message.history[0].cause = 0;
    let object = cluster::record::Object { name: "bridges/a".into(), ..Default::default() };
    message.history[0].objects.push(object);
    assert_eq!(at_fault(state("state", &message)), "state.history[0].objects[0]");
}

#[test]
fn expected_revision_0_is_encoded_differently_from_none() {
    let rollback = |expected| Command {
        at: WallTime(0),
        author: Author::default(),
        request: None,
        action: Action::Rollback { to: Revision(1), expected },
    };
    for expected in [None, Some(Revision(0))] {
        let bytes = encode_command(&rollback(expected));
        assert_eq!(decode_command(&bytes), Ok(rollback(expected)));
    }
}

#[test]
fn refusal_decodes_to_the_matching_api_failure() {
    let web = ObjectRef::new(Kind::Bridge, "web");
    let trial = PendingConfirm { revision: Revision(7), deadline: WallTime(1) };
    let check = |refusal: Refusal, reason: ErrorReason, facts: &[(&str, &str)]| {
        let message = cluster::Answer::new(9, &Answer::Refused(refusal.clone()));
        let failure = answer("answer", &message).unwrap().unwrap_err();
        assert_eq!(failure, Failure::from(&refusal));
        assert_eq!((failure.reason, failure.code), (reason, reason.code()));
        assert_eq!(failure.message, refusal.to_string());
        for (key, value) in facts {
            assert_eq!(failure.metadata[*key], *value);
        }
    };

    let mismatch = Refusal::RevisionMismatch { expected: Revision(3), actual: Revision(7) };
    let facts = [("expected_revision", "3"), ("revision", "7")];
    check(mismatch, ErrorReason::RevisionMismatch, &facts);
    let changed = Refusal::EtagMismatch { object: web.clone(), actual: Etag(Revision(5)) };
    check(changed, ErrorReason::EtagMismatch, &[("object", "bridges/web"), ("etag", "5")]);
    check(Refusal::Exists(web.clone()), ErrorReason::ResourceExists, &[("object", "bridges/web")]);
    check(Refusal::Missing(web), ErrorReason::ResourceNotFound, &[("object", "bridges/web")]);
    check(Refusal::TrialPending(trial), ErrorReason::TrialPending, &[("revision", "7")]);
    check(Refusal::NothingOnTrial(Revision(7)), ErrorReason::NothingToConfirm, &[]);
    let unknown = Refusal::RevisionUnknown {
        revision: Revision(1),
        oldest: Revision(4),
        newest: Revision(9),
    };
    let facts = [("oldest", "4"), ("newest", "9")];
    check(unknown, ErrorReason::RevisionCompacted, &facts);
    check(Refusal::RequestIdReused("x".into()), ErrorReason::RequestIdReused, &[]);
    check(Refusal::RequestRefused("x".into()), ErrorReason::RequestIdReused, &[]);
    check(Refusal::LastVoter("a".parse().unwrap()), ErrorReason::LastVoter, &[("member", "a")]);
    check(Refusal::MemberExists("a".parse().unwrap()), ErrorReason::MemberExists, &[]);
    check(Refusal::NoSuchToken("t".into()), ErrorReason::ResourceNotFound, &[("token", "t")]);
}

#[test]
fn each_site_error_becomes_one_field_violation() {
    let text = "vlanLinks:\n- {gatewayBridge: gw, vid: 1, bridge: web}\n";
    assert!(site_file::parse("site", text).is_err());
    let wire = v1::VlanLink {
        gateway_bridge: "gw".into(),
        vid: 1,
        bridge: "web".into(),
        ..Default::default()
    };
    let spec = Some(v1::resource::Spec::VlanLink(wire));
    let objects = vec![v1::Resource { spec, ..Default::default() }];
    let topology = site("site", &cluster::Site { objects }).unwrap();
    let errors = topology.check().unwrap_err();

    let failure = Failure::from(&Refusal::Limits(errors.clone()));

    assert_eq!(failure.reason, ErrorReason::SiteInvalid);
    assert_eq!(failure.fields.len(), errors.len());
    assert_eq!(failure.metadata["mistakes"], errors.len().to_string());
    assert!(failure.fields.iter().all(|bad| bad.field == "vlanLinks/gw/1"));
    assert!(failure.message.contains("web"), "{}", failure.message);
}

#[test]
fn packed_changes_are_found_on_both_sides_of_each_block_boundary() {
    let change = |number: u32| {
        let name = format!("b{number:03}").parse().unwrap();
        let vni = Vni::new(number + 1).ok().filter(|_| number.is_multiple_of(100));
        let before = match number {
            ..130 => Object::Bridge(Bridge { vni, ..Bridge::new(name) }),
            _ => Object::GatewayBridge(GatewayBridge::new(name)),
        };
        ObjectChange { object: before.reference(), before: Some(before), after: None }
    };
    let plain: Vec<_> = (0..200).map(change).collect();

    let packed = Changes::packed(plain.clone(), &PackedProtobuf);

    assert_eq!(packed.after(None).collect::<Vec<_>>(), plain);
    for (index, change) in plain.iter().enumerate() {
        assert_eq!(packed.get(&change.object).as_ref(), Some(change));
        assert_eq!(packed.iter_from(index).next().as_ref(), Some(change));
        assert_eq!(packed.after(Some(&change.object)).next().as_ref(), plain.get(index + 1));
    }
    assert_eq!(packed.get(&ObjectRef::new(Kind::Bridge, "b0635")), None);
    assert_eq!(packed.of_kinds(&[Kind::GatewayBridge]).collect::<Vec<_>>(), plain[130..]);
    let released = packed.released_vnis().iter().map(|(_, bridge)| bridge.as_str());
    assert_eq!(released.collect::<Vec<_>>(), ["b000", "b100"]);
}

#[test]
fn members_agree_on_the_common_state_although_one_has_dropped_a_tokens_issue_time() {
    let [known, dropped] = [Some(WallTime(5)), None].map(|issued| {
        let tokens = Tokens::new([Token {
            digest: TokenDigest([1; 32]),
            name: "robot".to_owned(),
            purpose: Purpose::Api(ApiRole::Viewer),
            issued,
            expires: WallTime(9),
            scope: Scope::default(),
        }]);
        let mut bytes = Vec::new();
        write_common_state(&Replicated { tokens, ..Replicated::default() }, |it| {
            bytes.extend_from_slice(it);
        });
        bytes
    });
    assert_eq!(known, dropped);
}

#[test]
fn revision_record_has_author_cause_time_and_differences() {
    let bridge = Bridge::new("web".parse().unwrap());
    let after = Object::Bridge(bridge);
    let change = ObjectChange { object: after.reference(), before: None, after: Some(after) };
    let author = Author::new("ann", "gw-a");
    let record = bridge_model::replicated::Record {
        revision: Revision(9),
        at: WallTime(1500),
        author,
        request: Some("r1".into()),
        cause: Cause::Rollback(Revision(4)),
        objects: vec![change].into(),
    };

    let converted = revision_record(&record, Some(WallTime(2000)));

    assert_eq!((converted.revision, converted.target), (9, 4));
    assert_eq!((converted.author.as_str(), converted.origin.as_str()), ("ann", "gw-a"));
    assert_eq!(converted.cause(), v1::revision_record::Cause::Rollback);
    let time = converted.time.unwrap();
    assert_eq!((time.seconds, time.nanos), (1, 500_000_000));
    assert_eq!(converted.confirm_deadline.unwrap().seconds, 2);
    assert_eq!(converted.differences[0].text, "+ bridges/web");
    let changed = Answer::Changed(Changed { record: Arc::new(record), deadline: None });
    let message = cluster::Answer::new(9, &changed);
    assert_eq!(answer("answer", &message), Ok(Ok((9, changed))));
}
