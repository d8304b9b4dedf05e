//! Simulated clients. They compete for the same VIDs and bridges, send each request to a random
//! member, and retry with the same request id if no response arrives.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Action, Answer, Change, Edit, Object, Presence, RequestId};
use bridge_model::topology::{Bridge, GatewayBridge, Kind, LinkKey, ObjectRef, VlanLink};
use bridge_model::types::VlanId;
use proto::failure::Failure;
use proto::v1::ErrorReason as Reason;
use rand::RngExt as _;
use rand::rngs::StdRng;

use crate::bugs::Bug;
use crate::history::{Request, Response, links_of};
use crate::plan::{Stream, rng};
use crate::world::{Run, World, author};

const VIDS: std::ops::Range<u16> = 10..15;
const BRIDGES: u16 = 4;
/// Attempts per write, to get past lost responses and members without a leader.
const ATTEMPTS: usize = 3;

/// The change that creates the bridges that clients use.
pub(crate) fn first_site() -> Action {
    let gateway = Object::GatewayBridge(GatewayBridge::new("gw".parse().unwrap()));
    let bridges = (0..BRIDGES)
        .map(|bridge| Object::Bridge(Bridge::new(format!("b{bridge}").parse().unwrap())));
    let puts = bridges.chain([gateway]).map(|object| Edit::Put(object, Presence::Absent));
    Action::Change(Change { edits: puts.collect(), ..Change::default() })
}

fn key(vid: u16) -> LinkKey {
    let vid = VlanId::new(vid).unwrap();
    LinkKey { gateway_bridge: "gw".parse().unwrap(), vid, inner_vid: None }
}

fn action(operation: &Request) -> Action {
    let link =
        |vid: u16, bridge: &str| Object::VlanLink(VlanLink::new(key(vid), bridge.parse().unwrap()));
    let edit = match operation {
        Request::Create { vid, bridge } => Edit::Put(link(*vid, bridge), Presence::Absent),
        Request::Move { vid, bridge } => Edit::Put(link(*vid, bridge), Presence::Present),
        Request::Delete { vid } => {
            Edit::Remove { object: ObjectRef::new(Kind::VlanLink, key(*vid)), allow_missing: false }
        }
        Request::Read => unreachable!("a read is no change"),
    };
    Action::Change(Change { edits: vec![edit], ..Change::default() })
}

fn draw_request(rng: &mut StdRng) -> Request {
    let vid = rng.random_range(VIDS);
    let bridge = format!("b{}", rng.random_range(0..BRIDGES));
    match rng.random_range(0..10) {
        0..4 => Request::Create { vid, bridge },
        4 => Request::Move { vid, bridge },
        5..7 => Request::Delete { vid },
        _ => Request::Read,
    }
}

/// Runs one client until the workload ends.
pub(crate) async fn run_client(world: Arc<World>, number: u64) {
    let mut rng = rng(world.seed, Stream::Client(number));
    let mut count = 0;
    while !world.workload.is_over() {
        tokio::time::sleep(Duration::from_millis(rng.random_range(2..200))).await;
        count += 1;
        let name = format!("c{number}-{count}");
        let operation = draw_request(&mut rng);
        let op = world.history.lock().record_request(name.clone(), operation.clone());
        let response = if operation == Request::Read {
            read(&world, &mut rng).await
        } else {
            let is_repeatable = rng.random_bool(0.8);
            let request = is_repeatable.then(|| RequestId { id: name.clone(), digest: count });
            write(&world, &mut rng, &name, &operation, request).await
        };
        if let Response::Done(revision) = &response {
            world.trace.event(format_args!("{name}: {operation:?} is done at {revision}"));
        } else if let Response::Refused(reason) = &response {
            world.trace.event(format_args!("{name}: {operation:?} is refused: {reason}"));
        }
        world.history.lock().record_response(op, response);
    }
}

async fn pick_member(world: &World, rng: &mut StdRng) -> Run {
    loop {
        let runs = world.runs();
        if !runs.is_empty() {
            return runs[rng.random_range(0..runs.len())].clone();
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn read(world: &World, rng: &mut StdRng) -> Response {
    let run = pick_member(world, rng).await;
    if world.bug == Some(Bug::ReadsLocally) {
        let state = run.node.state();
        return Response::Read(state.revision.0, links_of(&state));
    }
    match run.life.during(run.node.read()).await {
        Some(Ok(state)) => Response::Read(state.revision.0, links_of(&state)),
        Some(Err(failure)) => Response::NotDone(format!("{:?}", failure.reason)),
        None => Response::NotDone("it died".to_owned()),
    }
}

async fn write(
    world: &World,
    rng: &mut StdRng,
    name: &str,
    operation: &Request,
    request: Option<RequestId>,
) -> Response {
    let mut maybe_done = false;
    let mut why = String::new();
    for _ in 0..ATTEMPTS {
        let run = pick_member(world, rng).await;
        let proposal = run.node.propose(action(operation), author("client", name), request.clone());
        match run.life.during(proposal).await {
            Some(Ok(proposed)) => match proposed.answer {
                Answer::Changed(changed) => return Response::Done(changed.record.revision.0),
                Answer::Unchanged(revision) => return Response::Unchanged(revision.0),
                other => panic!("{other:?}"),
            },
            Some(Err(failure)) => match classify_failure(&failure) {
                FailureKind::Refused => return Response::Refused(format!("{:?}", failure.reason)),
                FailureKind::NotDone => why = format!("{:?}", failure.reason),
                FailureKind::Unknown => maybe_done = true,
            },
            None => maybe_done = true,
        }
        if maybe_done && request.is_none() {
            return Response::Unknown;
        }
    }
    if maybe_done { Response::Unknown } else { Response::NotDone(why) }
}

enum FailureKind {
    /// The state machine refused the change.
    Refused,
    /// The change never reached the log.
    NotDone,
    Unknown,
}

fn classify_failure(failure: &Failure) -> FailureKind {
    match failure.reason {
        Reason::OutcomeUnknown => FailureKind::Unknown,
        Reason::NoLeader
        | Reason::StoreUnavailable
        | Reason::StorageFull
        | Reason::Stopping
        | Reason::Overloaded
        | Reason::MemberUnreachable => FailureKind::NotDone,
        _ => FailureKind::Refused,
    }
}
