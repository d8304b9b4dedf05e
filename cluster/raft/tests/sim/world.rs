//! The state of a run: machines with their disks and clocks, and the observations made of them.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use bridge_model::replicated::{Author, ClusterId, Member, MemberRole, NodeId, WallTime};
use cluster_raft::node::{Node, NodeOptions};
use cluster_raft::store::sim_disk::SimDisk;
use cluster_raft::store::{Execution, Identity, Store, StoreError};
use parking_lot::Mutex;
use proto::cluster::{PeerRequest, PeerResponse};
use rand::rngs::StdRng;
use tokio::time::Instant;

use crate::bugs::{self, Bug};
use crate::history::History;
use crate::invariants::Observed;
use crate::life::Life;
use crate::macs::{GossipHandler, MacHost};
use crate::net::{Endpoint, Net};
use crate::plan::{Plan, Stream, rng};
use crate::trace::Trace;

pub(crate) const CLUSTER: ClusterId = ClusterId([7; 16]);
/// The wall clock at the start of a run, in milliseconds.
const EPOCH: u64 = 1_800_000_000_000;

pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) plan: Plan,
    pub(crate) bug: Option<Bug>,
    pub(crate) begin: Instant,
    pub(crate) trace: Trace,
    pub(crate) net: Net,
    pub(crate) machines: Mutex<BTreeMap<u64, Machine>>,
    pub(crate) history: Mutex<History>,
    pub(crate) observed: Mutex<Observed>,
    pub(crate) violations: Mutex<Vec<(&'static str, String)>>,
    /// The lifetime of the clients, watchers and faults.
    pub(crate) workload: Life,
    disks: Mutex<StdRng>,
    names: Mutex<u64>,
}

/// A member's disk and clock, and its process while that runs.
pub(crate) struct Machine {
    pub(crate) disk: SimDisk,
    pub(crate) role: MemberRole,
    /// Clock skew in milliseconds.
    pub(crate) skew: Arc<AtomicI64>,
    /// Whether the disk is nearly full: only the reserved space is left.
    pub(crate) is_low: Arc<AtomicBool>,
    pub(crate) run: Option<Run>,
    /// Time of the next automatic restart; `None` if the scenario restarts the process itself.
    pub(crate) due: Option<Instant>,
    /// Bits on the disk were flipped.
    pub(crate) is_corrupted: bool,
    /// The member is marked for replacement.
    pub(crate) is_lost: bool,
}

/// One process of a member. Clones refer to the same process.
#[derive(Clone)]
pub(crate) struct Run {
    pub(crate) id: u64,
    pub(crate) node: Node,
    pub(crate) store: Store,
    pub(crate) life: Life,
    pub(crate) macs: Arc<Mutex<MacHost>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The process is killed.
    Killed,
    /// The power fails.
    Crashed,
}

pub(crate) fn author(name: &str, origin: impl Into<String>) -> Author {
    Author::new(name, origin)
}

impl World {
    pub(crate) fn new(seed: u64, bug: Option<Bug>, verbose: bool) -> Arc<Self> {
        let plan = Plan::new(seed);
        Arc::new(Self {
            seed,
            plan,
            bug,
            begin: Instant::now(),
            trace: Trace::new(verbose),
            net: Net::new(seed, &plan),
            machines: Mutex::default(),
            history: Mutex::default(),
            observed: Mutex::default(),
            violations: Mutex::default(),
            workload: Life::new(),
            disks: Mutex::new(rng(seed, Stream::Disk)),
            names: Mutex::new(0),
        })
    }

    /// Records the violation of an invariant.
    pub(crate) fn record_violation(&self, invariant: &'static str, why: String) {
        self.trace.event(format_args!("VIOLATION of {invariant}: {why}"));
        let mut violations = self.violations.lock();
        // The cap is per invariant, so that violations that a scenario ignores cannot hide others.
        if violations.iter().filter(|(name, _)| *name == invariant).count() < 20 {
            violations.push((invariant, why));
        }
    }

    pub(crate) fn check(&self, invariant: &'static str, verdict: Result<(), String>) {
        if let Err(why) = verdict {
            self.record_violation(invariant, why);
        }
    }

    /// Checks a request that a member sends.
    pub(crate) fn check_request(&self, from: u64, request: &PeerRequest) {
        let response = self.history.lock().newest();
        let verdicts = self.observed.lock().check_request(from, request, response);
        for (name, why) in verdicts {
            self.record_violation(name, why);
        }
    }

    /// Checks a response that a member sends.
    pub(crate) fn check_response(&self, member: u64, request: &PeerRequest, answer: &PeerResponse) {
        let verdicts = self.observed.lock().check_response(member, request, answer);
        for (name, why) in verdicts {
            self.record_violation(name, why);
        }
    }

    /// A new member with a provisional id. Its admission assigns the real one.
    pub(crate) fn new_member(&self, role: MemberRole) -> Member {
        let mut names = self.names.lock();
        *names += 1;
        Member {
            id: NodeId(*names),
            name: format!("gw{names}").parse().unwrap(),
            role,
            address: format!("gw{names}:7000"),
            key: [0; 32],
            joined: WallTime(0),
            incarnation: 0,
        }
    }

    pub(crate) fn add_machine(&self, id: u64, role: MemberRole) {
        let machine = Machine {
            disk: SimDisk::new(),
            role,
            skew: Arc::default(),
            is_low: Arc::default(),
            run: None,
            due: None,
            is_corrupted: false,
            is_lost: false,
        };
        self.machines.lock().insert(id, machine);
    }

    /// The running processes.
    pub(crate) fn runs(&self) -> Vec<Run> {
        self.machines.lock().values().filter_map(|machine| machine.run.clone()).collect()
    }

    pub(crate) fn run(&self, id: u64) -> Option<Run> {
        self.machines.lock().get(&id).and_then(|machine| machine.run.clone())
    }

    /// A running member that believes itself the leader.
    pub(crate) fn leader(&self) -> Option<Run> {
        self.runs().into_iter().find(|run| {
            let status = run.node.status();
            status.leader == Some(NodeId(run.id)) && status.stopped.is_none()
        })
    }

    /// Starts a member's process.
    pub(crate) async fn start(
        self: &Arc<Self>,
        id: u64,
        found: Option<Member>,
    ) -> Result<(), StoreError> {
        let Some((disk, skew, is_low, corrupted)) =
            self.machines.lock().get_mut(&id).map(|machine| {
                machine.due = None;
                (
                    machine.disk.clone(),
                    Arc::clone(&machine.skew),
                    Arc::clone(&machine.is_low),
                    machine.is_corrupted,
                )
            })
        else {
            return Ok(());
        };
        let path = Path::new("simulated");
        let backend = disk.attach();
        let opened = catch_unwind(AssertUnwindSafe(|| match self.bug {
            Some(Bug::AcknowledgesBeforeSync) => {
                Store::open_on(bugs::SkippedSyncs::new(backend), path, Execution::Inline)
            }
            _ => Store::open_on(backend, path, Execution::Inline),
        }));
        // A debug build of redb panics on damage that a release build reports as an error.
        let opened = opened.unwrap_or_else(|_| {
            let what = "redb panicked".to_owned();
            Err(StoreError::Damaged { path: path.to_owned(), what })
        });
        let store = opened.inspect_err(|why| {
            self.trace.event(format_args!("{id} does not start: {why}"));
            // Detach the backend of the process that failed to start.
            disk.kill();
            let is_damaged = matches!(why, StoreError::Damaged { .. });
            if is_damaged && !corrupted && self.bug != Some(Bug::AcknowledgesBeforeSync) {
                self.record_violation(crate::invariants::NOTHING_LOST, format!("{id}: {why}"));
            }
        })?;
        if self.bug == Some(Bug::ForgetsItsVote) {
            bugs::forget_vote(&store).await;
        }
        self.check_log(id, &store, true).await;
        let life = Life::new();
        let (begin, seed) = (self.begin, self.seed.rotate_left(7) ^ id);
        let end = Endpoint { world: Arc::downgrade(self), own: id, life: life.clone() };
        let options = NodeOptions {
            store: store.clone(),
            identity: Identity { cluster: CLUSTER, node: NodeId(id) },
            found,
            transport: Arc::new(end),
            wall: Arc::new(move || {
                let real = EPOCH + begin.elapsed().as_millis() as u64;
                WallTime(real.saturating_add_signed(skew.load(Ordering::Relaxed)))
            }),
            nearly_full: Arc::new(move || {
                is_low.load(Ordering::Relaxed).then(|| "8 MiB are free".to_owned())
            }),
            seed,
            timing: self.plan.timing,
        };
        let node = match Node::start(options).await {
            Ok(node) => node,
            Err(why) => {
                self.trace.event(format_args!("{id} does not start: {why}"));
                disk.kill();
                let why = why.to_string();
                return Err(StoreError::Io { path: path.to_owned(), step: "start", why });
            }
        };
        let macs = Arc::new(Mutex::new(MacHost::new(NodeId(id))));
        let front =
            GossipHandler { node: node.handler(), macs: Arc::clone(&macs), begin: self.begin };
        self.net.listen(id, Arc::new(front), life.clone());
        let run = Run { id, node, store, life, macs };
        crate::macs::begin(self, &run);
        self.trace.event(format_args!("{id} runs"));
        if let Some(machine) = self.machines.lock().get_mut(&id) {
            machine.run = Some(run);
        }
        Ok(())
    }

    /// Ends a member's process, and schedules its restart after `pause`.
    pub(crate) fn end(&self, id: u64, how: Ending, pause: Option<Duration>) {
        let mut machines = self.machines.lock();
        let Some(machine) = machines.get_mut(&id) else { return };
        let Some(run) = machine.run.take() else { return };
        machine.due = pause.map(|pause| Instant::now() + pause);
        run.life.end();
        self.net.leave(id);
        match how {
            Ending::Killed => machine.disk.kill(),
            Ending::Crashed => machine.disk.crash(&mut *self.disks.lock()),
        }
        self.trace.event(format_args!("{id} is {how:?}, again after {pause:?}"));
        self.observed.lock().record_exit(id);
        // The node is already cut off from the network and the disk, so its shutdown has no visible
        // effect.
        tokio::spawn(async move {
            let _ = tokio::time::timeout(Duration::from_secs(20), run.node.stop()).await;
            drop(run.store);
        });
    }
}
