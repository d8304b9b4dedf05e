use std::assert_matches;

use super::super::{
    Action, Answer, ApiRole, Author, Command, LogVersion, Member, MemberRole, Members, Refusal,
    Scope, Token, TokenDigest, Tokens, WallTime,
};
use super::RotationPhase::{Reissue, Retire, Trust};
use super::*;

/// The log index of every command, and so the id of the rotation.
const ID: u64 = 9;

fn member(id: u64) -> Member {
    Member {
        id: NodeId(id),
        name: format!("gw-{id}").parse().unwrap(),
        role: MemberRole::Gateway,
        address: String::new(),
        key: [0; 32],
        joined: WallTime(0),
        incarnation: 0,
    }
}

fn token(number: u8, purpose: Purpose) -> Token {
    let (digest, name) = (TokenDigest([number; 32]), number.to_string());
    Token { digest, name, purpose, issued: None, expires: WallTime(1), scope: Scope::default() }
}

fn start(new: u8) -> RotationStep {
    let replacement = |old, new| Replacement {
        old: CaId([old; 32]),
        new: CaId([new; 32]),
        certificate: vec![new],
    };
    RotationStep::Start { peer: replacement(1, new), client: replacement(2, new + 1) }
}

fn apply(state: &mut Replicated, action: Action) -> Answer {
    let command = Command { at: WallTime(0), author: Author::default(), request: None, action };
    state.apply(ID, &command)
}

fn step(state: &mut Replicated, step: RotationStep) -> Result<(), RotationRefusal> {
    let before = Arc::clone(&state.ca_state);
    match apply(state, Action::Rotate(Box::new(step))) {
        Answer::Done => Ok(()),
        Answer::Refused(Refusal::Rotation(refusal)) => {
            assert_eq!(state.ca_state, before);
            Err(refusal)
        }
        other => panic!("{other:?}"),
    }
}

fn done(state: &mut Replicated, phase: RotationPhase, members: &[u64]) {
    for member in members {
        step(state, RotationStep::Done { member: NodeId(*member), id: ID, phase }).unwrap();
    }
}

fn phase(state: &Replicated) -> Option<RotationPhase> {
    state.rotation_progress().map(|progress| progress.phase)
}

fn started() -> Replicated {
    let members = Members::new([1, 2, 3].map(member), []);
    let mut state = Replicated { members, ..Replicated::default() };
    step(&mut state, start(10)).unwrap();
    state
}

#[test]
fn ca_rotation_waits_for_all_members_and_operator_finish() {
    let mut state = started();
    done(&mut state, Trust, &[1, 2]);
    assert_eq!(phase(&state), Some(Trust));
    assert_matches!(step(&mut state, RotationStep::Finish), Err(RotationRefusal::TooEarly(_)));

    done(&mut state, Trust, &[3]);
    done(&mut state, Reissue, &[1, 3]);
    let refused = step(&mut state, RotationStep::Finish).unwrap_err().to_string();
    assert!(refused.contains("waiting for gw-2 to get a certificate"), "{refused}");

    done(&mut state, Reissue, &[2]);
    assert_eq!((phase(&state), state.ca_state.retired.len()), (Some(Reissue), 0));
    step(&mut state, RotationStep::Finish).unwrap();
    assert_eq!(state.ca_state.retired, [CaId([1; 32]), CaId([2; 32])].into());

    done(&mut state, Retire, &[1, 2]);
    assert_matches!(step(&mut state, start(20)), Err(RotationRefusal::InProgress(_)));
    done(&mut state, Retire, &[3]);
    assert_eq!(phase(&state), None);
}

#[test]
fn ca_rotation_ignores_done_step_from_other_phase_or_rotation() {
    let mut state = started();
    done(&mut state, Trust, &[1, 2, 3]);
    let before = state.clone();

    done(&mut state, Trust, &[1]);
    done(&mut state, Retire, &[1]);
    step(&mut state, RotationStep::Done { member: NodeId(1), id: ID - 1, phase: Reissue }).unwrap();
    step(&mut state, start(10)).unwrap();

    assert_eq!(state, before);
}

#[test]
fn ca_rotation_waits_for_new_but_not_removed_members() {
    let mut state = started();
    done(&mut state, Trust, &[1, 2]);
    assert_eq!(apply(&mut state, Action::Expel(NodeId(3))), Answer::Done);
    done(&mut state, Reissue, &[1, 2]);
    assert_eq!(state.rotation_progress().unwrap().waiting, []);

    let join = token(1, Purpose::Join(MemberRole::Gateway));
    apply(&mut state, Action::Mint(join.clone()));
    apply(
        &mut state,
        Action::Admit { member: member(4), token: join.digest, supported: LogVersion::NEWEST },
    );

    assert_matches!(step(&mut state, RotationStep::Finish), Err(RotationRefusal::TooEarly(_)));
}

#[test]
fn ca_rotation_revokes_join_tokens_but_keeps_api_tokens() {
    let mut state = started();
    let api = token(2, Purpose::Api(ApiRole::Viewer));
    state.tokens = Tokens::new([token(1, Purpose::Join(MemberRole::Host)), api.clone()]);

    done(&mut state, Trust, &[1, 2, 3]);

    assert_eq!(state.tokens, Tokens::new([api]));
}

#[test]
fn ca_rotation_can_be_aborted_only_in_trust_phase() {
    let mut state = started();
    done(&mut state, Trust, &[1, 2]);
    step(&mut state, RotationStep::Abort).unwrap();
    assert_eq!(state.ca_state.retired, [CaId([10; 32]), CaId([11; 32])].into());
    assert_eq!(step(&mut state, RotationStep::Abort), Err(RotationRefusal::NotStarted));

    step(&mut state, start(20)).unwrap();
    done(&mut state, Trust, &[3]);
    assert_eq!(phase(&state), Some(Trust));
    done(&mut state, Trust, &[1, 2]);
    assert_matches!(step(&mut state, RotationStep::Abort), Err(RotationRefusal::TooLate(_)));
}
