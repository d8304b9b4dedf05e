//! Simulated clients. They compete for the same VIDs and bridges, send each request to a random
//! member, and retry with the same request id if no response arrives.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Action, Answer, Change, Edit, Object, Presence, RequestId};
use bridge_model::topology::{Bridge, GatewayBridge, Kind, LinkKey, ObjectRef, VlanLink};
use bridge_model::types::VlanId;
use proto::failure::Failure;
use proto::v1::ErrorReason as Reason;
use rand::Rng as _;
use rand::rngs::StdRng;

use crate::bugs::Bug;
use crate::history::{Told, What, links_of};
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

fn action(what: &What) -> Action {
    let link = |vid: u16, bridge: &str| {
        Object::VlanLink(VlanLink { key: key(vid), bridge: bridge.parse().unwrap(), join: false })
    };
    let edit = match what {
        What::Create { vid, bridge } => Edit::Put(link(*vid, bridge), Presence::Absent),
        What::Move { vid, bridge } => Edit::Put(link(*vid, bridge), Presence::Present),
        What::Delete { vid } => {
            Edit::Remove { object: ObjectRef::new(Kind::VlanLink, key(*vid)), allow_missing: false }
        }
        What::Read => unreachable!("a read is no change"),
    };
    Action::Change(Change { edits: vec![edit], ..Change::default() })
}

fn draw(rng: &mut StdRng) -> What {
    let vid = rng.random_range(VIDS);
    let bridge = format!("b{}", rng.random_range(0..BRIDGES));
    match rng.random_range(0..10) {
        0..4 => What::Create { vid, bridge },
        4 => What::Move { vid, bridge },
        5..7 => What::Delete { vid },
        _ => What::Read,
    }
}

/// Runs one client until the workload ends.
pub(crate) async fn client(world: Arc<World>, number: u64) {
    let mut rng = rng(world.seed, Stream::Client(number));
    let mut count = 0;
    while !world.workload.is_over() {
        tokio::time::sleep(Duration::from_millis(rng.random_range(2..200))).await;
        count += 1;
        let name = format!("c{number}-{count}");
        let what = draw(&mut rng);
        let op = world.history.lock().asks(name.clone(), what.clone());
        let told = if what == What::Read {
            read(&world, &mut rng).await
        } else {
            let is_repeatable = rng.random_bool(0.8);
            let request = is_repeatable.then(|| RequestId { id: name.clone(), digest: count });
            write(&world, &mut rng, &name, &what, request).await
        };
        if let Told::Done(revision) = &told {
            world.trace.event(format_args!("{name}: {what:?} is done at {revision}"));
        } else if let Told::Refused(reason) = &told {
            world.trace.event(format_args!("{name}: {what:?} is refused: {reason}"));
        }
        world.history.lock().is_told(op, told);
    }
}

async fn somebody(world: &World, rng: &mut StdRng) -> Run {
    loop {
        let runs = world.runs();
        if !runs.is_empty() {
            return runs[rng.random_range(0..runs.len())].clone();
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn read(world: &World, rng: &mut StdRng) -> Told {
    let run = somebody(world, rng).await;
    if world.bug == Some(Bug::ReadsWithoutAsking) {
        let state = run.node.state();
        return Told::Read(state.revision.0, links_of(&state));
    }
    match run.life.during(run.node.read()).await {
        Some(Ok(state)) => Told::Read(state.revision.0, links_of(&state)),
        Some(Err(failure)) => Told::NotDone(format!("{:?}", failure.reason)),
        None => Told::NotDone("it died".to_owned()),
    }
}

async fn write(
    world: &World,
    rng: &mut StdRng,
    name: &str,
    what: &What,
    request: Option<RequestId>,
) -> Told {
    let mut maybe_done = false;
    let mut why = String::new();
    for _ in 0..ATTEMPTS {
        let run = somebody(world, rng).await;
        let asked = run.node.propose(action(what), author("client", name), request.clone());
        match run.life.during(asked).await {
            Some(Ok(proposed)) => match proposed.answer {
                Answer::Changed(changed) => return Told::Done(changed.record.revision.0),
                Answer::Unchanged(revision) => return Told::Unchanged(revision.0),
                other => panic!("{other:?}"),
            },
            Some(Err(failure)) => match meaning(&failure) {
                Meaning::Refused => return Told::Refused(format!("{:?}", failure.reason)),
                Meaning::NotDone => why = format!("{:?}", failure.reason),
                Meaning::Unknown => maybe_done = true,
            },
            None => maybe_done = true,
        }
        if maybe_done && request.is_none() {
            return Told::Unknown;
        }
    }
    if maybe_done { Told::Unknown } else { Told::NotDone(why) }
}

enum Meaning {
    /// The state machine refused the change.
    Refused,
    /// The change never reached the log.
    NotDone,
    Unknown,
}

fn meaning(failure: &Failure) -> Meaning {
    match failure.reason {
        Reason::OutcomeUnknown => Meaning::Unknown,
        Reason::NoLeader
        | Reason::StoreUnavailable
        | Reason::StorageFull
        | Reason::Stopping
        | Reason::Overloaded
        | Reason::MemberUnreachable => Meaning::NotDone,
        _ => Meaning::Refused,
    }
}
