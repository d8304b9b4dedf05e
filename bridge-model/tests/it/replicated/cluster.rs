//! Tests of cluster membership, tokens, assignments and drains.

use bridge_model::assignment::{Arbiters, Assignment, Assignments, Generation};
use bridge_model::replicated::{
    Action, Answer, ApiRole, BadToken, ClusterId, Drain, LogVersion, Member, MemberRole, Members,
    NodeId, Purpose, Refusal, Scope, Token, TokenDigest, WallTime,
};
use proptest::prelude::*;

use super::Cluster;
use crate::support::name;

fn member(id: u64, text: &str, role: MemberRole) -> Member {
    Member {
        id: NodeId(id),
        name: name(text),
        role,
        address: format!("{text}:7400"),
        key: [9; 32],
        joined: WallTime(0),
        incarnation: 0,
    }
}

fn token(secret: u8, purpose: Purpose) -> Token {
    let digest = TokenDigest([secret; 32]);
    Token {
        digest,
        name: format!("t{secret}"),
        purpose,
        issued: None,
        expires: WallTime(10_000),
        scope: Scope::default(),
    }
}

fn admit(text: &str, role: MemberRole, secret: u8) -> Action {
    let supported = LogVersion::NEWEST;
    Action::Admit { member: member(0, text, role), token: TokenDigest([secret; 32]), supported }
}

/// A cluster founded by gateway `a`, with ID 1.
fn founded() -> Cluster {
    let mut cluster = Cluster { now: 100, ..Cluster::default() };
    let member = member(1, "a", MemberRole::Gateway);
    let found = Action::Found { cluster: ClusterId([7; 16]), member };
    assert_eq!(cluster.apply(found.clone()), Answer::Done);
    assert_eq!(cluster.refused(found), Refusal::Founded);
    cluster
}

/// Admits another member, and returns its ID.
fn join(cluster: &mut Cluster, text: &str, role: MemberRole) -> NodeId {
    assert_eq!(cluster.apply(Action::Mint(token(200, Purpose::Join(role)))), Answer::Done);
    match cluster.apply(admit(text, role, 200)) {
        Answer::Numbered(id) => id,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_cluster_is_founded_in_an_empty_state_only() {
    let cluster = founded();
    assert_eq!(cluster.state.cluster, ClusterId([7; 16]));
    assert_eq!(cluster.state.members.get(NodeId(1)).unwrap().joined, WallTime(100));
    let mut cluster = super::small();
    let member = member(1, "a", MemberRole::Gateway);
    let found = Action::Found { cluster: ClusterId([7; 16]), member };
    assert_eq!(cluster.refused(found), Refusal::Founded);
}

#[test]
fn join_token_is_single_use() {
    let mut cluster = founded();
    let purpose = Purpose::Join(MemberRole::Witness);
    assert_eq!(cluster.apply(Action::Mint(token(1, purpose))), Answer::Done);
    let as_gateway = admit("b", MemberRole::Gateway, 1);
    assert_eq!(cluster.refused(as_gateway), Refusal::Token(BadToken::OtherPurpose));
    let unknown = admit("b", MemberRole::Witness, 2);
    assert_eq!(cluster.refused(unknown), Refusal::Token(BadToken::Unknown));
    let taken = admit("a", MemberRole::Witness, 1);
    assert_eq!(cluster.refused(taken), Refusal::MemberExists(name("a")));
    cluster.now = 500;
    let answer = cluster.apply(admit("b", MemberRole::Witness, 1));
    let id = NodeId(cluster.index);
    assert_eq!(answer, Answer::Numbered(id));
    let joined = WallTime(500);
    let expected = Member { joined, ..member(id.0, "b", MemberRole::Witness) };
    assert_eq!(cluster.state.members.get(id), Some(&expected));
    let again = admit("c", MemberRole::Witness, 1);
    assert_eq!(cluster.refused(again), Refusal::Token(BadToken::Unknown));
}

#[test]
fn expired_token_is_refused() {
    let mut cluster = founded();
    let viewer = Purpose::Api(ApiRole::Viewer);
    for (secret, purpose) in [(1, Purpose::Join(MemberRole::Host)), (2, viewer)] {
        assert_eq!(cluster.apply(Action::Mint(token(secret, purpose))), Answer::Done);
    }
    let role = |cluster: &Cluster, secret, now| {
        let tokens = &cluster.state.tokens;
        let role = tokens.api_role(TokenDigest([secret; 32]), WallTime(now));
        role.map(|(token, role)| (token.name.clone(), role))
    };
    assert_eq!(role(&cluster, 2, 9_999), Ok(("t2".to_owned(), ApiRole::Viewer)));
    assert_eq!(role(&cluster, 2, 10_000), Err(BadToken::Expired));
    assert_eq!(role(&cluster, 1, 0), Err(BadToken::OtherPurpose));
    assert_eq!(role(&cluster, 3, 0), Err(BadToken::Unknown));
    cluster.now = 10_000;
    let late = admit("b", MemberRole::Host, 1);
    assert_eq!(cluster.refused(late), Refusal::Token(BadToken::Expired));
    let stale = Action::Mint(token(3, viewer));
    assert_eq!(cluster.refused(stale), Refusal::Token(BadToken::Expired));
    // An expired token's name can be reused, and adding a token removes all expired tokens.
    let fresh = Token { name: "t1".to_owned(), expires: WallTime(20_000), ..token(3, viewer) };
    assert_eq!(cluster.apply(Action::Mint(fresh.clone())), Answer::Done);
    assert!(cluster.state.tokens.iter().eq([&fresh]));
}

#[test]
fn token_names_are_unique_and_used_to_revoke() {
    let mut cluster = founded();
    let first = token(1, Purpose::Api(ApiRole::Admin));
    assert_eq!(cluster.apply(Action::Mint(first.clone())), Answer::Done);
    // A retry after a lost response succeeds.
    assert_eq!(cluster.apply(Action::Mint(first.clone())), Answer::Done);
    let retried = Token { issued: Some(WallTime(1)), ..first.clone() };
    assert_eq!(cluster.apply(Action::Mint(retried)), Answer::Done, "`issued` decides nothing");
    let same_name = Token { digest: TokenDigest([2; 32]), ..first.clone() };
    let same_secret = Token { name: "other".to_owned(), ..first };
    for token in [same_name, same_secret] {
        let refusal = cluster.refused(Action::Mint(token));
        assert_eq!(refusal, Refusal::TokenExists("t1".to_owned()));
    }
    let revoke = || Action::Revoke("t1".to_owned());
    assert_eq!(cluster.apply(revoke()), Answer::Done);
    assert_eq!(cluster.refused(revoke()), Refusal::NoSuchToken("t1".to_owned()));
    assert_eq!(cluster.state.tokens.iter().count(), 0);
}

#[test]
fn amending_a_member_keeps_its_role_and_incarnation() {
    let mut cluster = founded();
    let id = join(&mut cluster, "b", MemberRole::Host);
    assert_eq!(cluster.apply(Action::Begin(id)), Answer::Done);
    let incarnation = cluster.index;
    let new = Member {
        id,
        key: [1; 32],
        joined: WallTime(99_999),
        incarnation: 99_999,
        ..member(0, "c", MemberRole::Gateway)
    };
    assert_eq!(cluster.apply(Action::Amend(new.clone())), Answer::Done);
    let role = MemberRole::Host;
    let expected = Member { role, joined: WallTime(100), incarnation, ..new.clone() };
    assert_eq!(cluster.state.members.get(id), Some(&expected));
    let taken = Member { name: name("a"), ..new.clone() };
    assert_eq!(cluster.refused(Action::Amend(taken)), Refusal::MemberExists(name("a")));
    let unknown = Member { id: NodeId(77), ..new };
    assert_eq!(cluster.refused(Action::Amend(unknown)), Refusal::NoSuchMember(NodeId(77)));
    assert_eq!(cluster.refused(Action::Begin(NodeId(77))), Refusal::NoSuchMember(NodeId(77)));
}

#[test]
fn removed_member_frees_its_name_but_not_its_id() {
    let mut cluster = founded();
    let id = join(&mut cluster, "b", MemberRole::Gateway);
    assert_eq!(cluster.apply(Action::Expel(id)), Answer::Done);
    assert!(cluster.state.members.expelled().eq([id]));
    assert_eq!(cluster.refused(Action::Expel(id)), Refusal::NoSuchMember(id));
    assert_eq!(cluster.refused(Action::Begin(id)), Refusal::NoSuchMember(id));
    let successor = join(&mut cluster, "b", MemberRole::Gateway);
    assert!(successor > id);
}

#[test]
fn last_voter_cannot_be_removed() {
    let mut cluster = founded();
    let host = join(&mut cluster, "h", MemberRole::Host);
    let expel = |id| Action::Expel(id);
    assert_eq!(cluster.refused(expel(NodeId(1))), Refusal::LastVoter(name("a")));
    let witness = join(&mut cluster, "w", MemberRole::Witness);
    assert_eq!(cluster.apply(expel(NodeId(1))), Answer::Done);
    assert_eq!(cluster.refused(expel(witness)), Refusal::LastVoter(name("w")));
    assert_eq!(cluster.apply(expel(host)), Answer::Done);
}

fn any_members() -> impl Strategy<Value = Members> {
    let role = prop::sample::select(vec![
        MemberRole::Gateway,
        MemberRole::Gateway,
        MemberRole::Witness,
        MemberRole::Host,
    ]);
    prop::collection::btree_map(1..30_u64, role, 0..9).prop_map(|roles| {
        let members = roles.into_iter().map(|(id, role)| member(id, &format!("m{id}"), role));
        Members::new(members, [])
    })
}

proptest! {
    #[test]
    fn voters_are_the_largest_odd_set_of_eligible_members(
        members in any_members(),
        leader in prop::option::of(1..30_u64),
    ) {
        let leader = leader.map(NodeId);
        let voters = members.voters(leader);
        let able: Vec<_> =
            members.iter().filter(|m| m.role != MemberRole::Host).map(|m| m.id).collect();
        prop_assert!(voters.iter().all(|id| able.contains(id)));
        prop_assert!(voters.len() % 2 == 1 || able.is_empty());
        prop_assert!(able.len() - voters.len() <= 1);
        if let Some(leader) = leader.filter(|leader| able.contains(leader)) {
            prop_assert!(voters.contains(&leader));
        }
        // The member left out is the newest, other than the leader.
        for left_out in able.iter().filter(|id| !voters.contains(id)) {
            prop_assert!(voters.iter().all(|id| id < left_out || Some(*id) == leader));
        }
        // The voter set is the same whichever voter leads, so a new leader changes nothing.
        for next in members.voters(None) {
            prop_assert_eq!(members.voters(Some(next)), members.voters(None));
        }
    }
}

#[test]
fn only_first_proposal_of_next_assignment_is_accepted() {
    let mut cluster = founded();
    let witness = join(&mut cluster, "w", MemberRole::Witness);
    let gateway = join(&mut cluster, "b", MemberRole::Gateway);
    let host = join(&mut cluster, "h", MemberRole::Host);
    let assignment = |generation, third| Assignment {
        generation: Generation(generation),
        arbiters: Arbiters::new([NodeId(1), witness, third]).unwrap(),
        ..Assignment::default()
    };
    let generation =
        |cluster: &Cluster| cluster.state.assignments.as_deref().map(Assignments::generation);
    let mut grant = |assignment: Assignment| {
        assert_eq!(cluster.apply(Action::Grant(Box::new(assignment))), Answer::Done);
        generation(&cluster)
    };

    assert_eq!(grant(assignment(2, gateway)), None, "the first is number 1");
    assert_eq!(grant(assignment(1, host)), None, "a host does not guard");
    assert_eq!(grant(assignment(1, gateway)), Some(Generation(1)));
    assert_eq!(
        grant(assignment(1, gateway)),
        Some(Generation(1)),
        "it was proposed by another one, too"
    );
    assert_eq!(grant(assignment(2, gateway)), Some(Generation(2)));

    let assignments = cluster.state.assignments.clone().unwrap();
    assert_eq!(assignments.previous().map(|assignment| assignment.generation), Some(Generation(1)));
}

#[test]
fn drain_lasts_until_undrain_or_member_removal() {
    let mut cluster = founded();
    let other = join(&mut cluster, "b", MemberRole::Gateway);
    let drain = |forced| Action::Drain { member: other, forced };
    assert_eq!(cluster.apply(drain(false)), Answer::Done);
    let first = cluster.state.drained[&other].clone();
    assert!(!first.forced);

    cluster.apply(drain(true));
    cluster.apply(drain(false));
    let since = first.since;
    assert_eq!(cluster.state.drained[&other], Drain { forced: true, since, by: first.by });

    assert_eq!(cluster.apply(Action::Undrain(other)), Answer::Done);
    assert!(cluster.state.drained.is_empty());
    cluster.apply(drain(false));
    cluster.apply(Action::Expel(other));
    assert!(cluster.state.drained.is_empty());
    assert_eq!(cluster.refused(drain(false)), Refusal::NoSuchMember(other));
}
