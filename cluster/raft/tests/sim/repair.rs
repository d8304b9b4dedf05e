//! The simulated operator, who restarts processes and replaces members whose store is lost.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{
    Action, Answer, LogVersion, MemberRole, NodeId, Purpose, Scope, Token, TokenDigest, WallTime,
};
use cluster_raft::store::StoreError;
use proto::v1::ErrorReason as Reason;
use tokio::time::Instant;

use crate::world::{Ending, World, author};

/// Interval at which processes are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Delay before restarting a process that failed to start.
const PAUSE: Duration = Duration::from_millis(400);

/// Restarts stopped processes until the run ends.
pub(crate) async fn supervise(world: Arc<World>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        for run in world.runs() {
            let status = run.node.status();
            if let Some(why) = status.stopped {
                world.trace.event(format_args!("{} has stopped: {why}", run.id));
                world.end(run.id, Ending::Killed, Some(PAUSE));
            }
        }
        let now = Instant::now();
        let due: Vec<(u64, MemberRole)> = {
            let machines = world.machines.lock();
            let is_due = |machine: &crate::world::Machine| {
                machine.run.is_none() && machine.due.is_some_and(|due| due <= now)
            };
            let due = machines.iter().filter(|(_, machine)| is_due(machine));
            due.map(|(id, machine)| (*id, machine.role)).collect()
        };
        for (id, role) in due {
            match world.start(id, None).await {
                Ok(()) => {
                    if let Some(machine) = world.machines.lock().get_mut(&id) {
                        // The store opened, so the flipped bits were harmless.
                        machine.is_corrupted = false;
                    }
                }
                Err(StoreError::Damaged { .. }) => {
                    if mark_lost(&world, id).is_some() {
                        replace(&world, id, role);
                    }
                }
                Err(_) => {
                    if let Some(machine) = world.machines.lock().get_mut(&id) {
                        machine.due = Some(Instant::now() + PAUSE);
                    }
                }
            }
        }
    }
}

/// Marks a member for replacement and returns its role. Returns `None` while another member is
/// damaged or being replaced.
pub(crate) fn mark_lost(world: &World, id: u64) -> Option<MemberRole> {
    let mut machines = world.machines.lock();
    let is_busy = |other: u64, machine: &crate::world::Machine| {
        machine.is_lost || (machine.is_corrupted && other != id)
    };
    if machines.iter().any(|(other, machine)| is_busy(*other, machine)) {
        // Retry a damaged member later.
        if let Some(machine) = machines.get_mut(&id).filter(|machine| machine.run.is_none()) {
            machine.due = Some(Instant::now() + PAUSE);
        }
        return None;
    }
    let machine = machines.get_mut(&id)?;
    machine.is_lost = true;
    Some(machine.role)
}

/// Removes a member and joins a new one.
pub(crate) fn replace(world: &Arc<World>, id: u64, role: MemberRole) {
    let world = Arc::clone(world);
    tokio::spawn(async move {
        propose_until_done(&world, Action::Expel(NodeId(id)), &[Reason::ResourceNotFound]).await;
        // The member may be the only voter, so keep it running until another one votes.
        while !is_removed_from_voters(&world, id) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        world.trace.event(format_args!("{id} is removed"));
        world.end(id, Ending::Killed, None);
        world.machines.lock().remove(&id);
        join(&world, role).await;
    });
}

/// Whether the leader's set of voters excludes this member.
fn is_removed_from_voters(world: &World, id: u64) -> bool {
    let voters = world.leader().map(|run| run.node.status().voters);
    voters.is_some_and(|voters| !voters.is_empty() && !voters.contains(&NodeId(id)))
}

/// Whether all planned members exist undamaged, and the planned number of them vote.
pub(crate) fn is_healthy(world: &World) -> bool {
    let voters = world.leader().map_or(0, |run| run.node.status().voters.len() as u64);
    let machines = world.machines.lock();
    let is_sound = |machine: &crate::world::Machine| !machine.is_corrupted && !machine.is_lost;
    voters == world.plan.voters
        && machines.len() as u64 == world.plan.voters + world.plan.hosts
        && machines.values().all(is_sound)
}

/// Admits a member, starts it, and returns its id.
pub(crate) async fn join(world: &Arc<World>, role: MemberRole) -> u64 {
    let member = world.new_member(role);
    let mut digest = [0; 32];
    digest[..8].copy_from_slice(&member.id.0.to_le_bytes());
    let digest = TokenDigest(digest);
    let (name, purpose) = (format!("token-{}", member.id), Purpose::Join(role));
    let token = Token {
        digest,
        name,
        purpose,
        issued: None,
        expires: WallTime(u64::MAX / 2),
        scope: Scope::default(),
    };
    propose_until_done(world, Action::Mint(token), &[Reason::ResourceExists]).await;
    let admit =
        Action::Admit { member: member.clone(), token: digest, supported: LogVersion::NEWEST };
    let done =
        propose_until_done(world, admit, &[Reason::TokenInvalid, Reason::MemberExists]).await;
    let id = match done {
        Some(Answer::Numbered(id)) => id.0,
        // The member was admitted, but the response was lost.
        _ => loop {
            let state = match world.runs().into_iter().next() {
                Some(run) => run.life.during(run.node.read()).await,
                None => None,
            };
            if let Some(Ok(state)) = state
                && let Some(member) = state.members.by_name(&member.name)
            {
                break member.id.0;
            }
            tokio::time::sleep(PAUSE).await;
        },
    };
    world.trace.event(format_args!("{id} joins"));
    world.add_machine(id, role);
    if world.start(id, None).await.is_err()
        && let Some(machine) = world.machines.lock().get_mut(&id)
    {
        machine.due = Some(Instant::now() + PAUSE);
    }
    id
}

/// Proposes at each member in turn until the action succeeds, or fails with a reason in `done`,
/// which means that an earlier attempt succeeded.
async fn propose_until_done(world: &World, action: Action, done: &[Reason]) -> Option<Answer> {
    loop {
        for run in world.runs() {
            let proposal = run.node.propose(action.clone(), author("operator", ""), None);
            match run.life.during(proposal).await {
                Some(Ok(proposed)) => return Some(proposed.answer),
                Some(Err(failure)) if done.contains(&failure.reason) => return None,
                _ => {}
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
