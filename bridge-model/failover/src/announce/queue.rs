//! Paces announcements for each receiver on its own. At a low rate they wait for minutes, in which MACs and VLANs
//! move, so the caller checks each one as it leaves.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::topology::LinkKey;
use bridge_model::types::{BridgePortId, Fid, IndividualMac, Name, PeerId, PortId};
use wire::tunnel::Mark;

use super::{KnownMac, RoundId};

/// The time for which a late caller may catch up. Storm control would see a longer burst.
const CATCH_UP: Duration = Duration::from_millis(20);
/// The number of tunnels that get urgent announcements at the full rate. More would take a worker from its data.
const TUNNELS_AT_FULL_RATE: u32 = 20;
/// The number of MACs of one job that leave before the next job has its turn.
const TURN: usize = 16;
/// The number of jobs in a row that may find a receiver busy before the search ends.
const MAX_BUSY: usize = 64;

/// A switch or a peer, which has a rate of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Receiver {
    Trunk(PortId),
    Peer(PeerId),
}

/// A bridge port, and the receiver that it leads to.
pub(super) type Target = (BridgePortId, Receiver);

/// The order in which jobs are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Priority {
    Repair,
    First,
    Quick,
    Repeat,
    /// To the VTEPs without a known guest in the bridge.
    Guestless,
}

/// The kind of receiver of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Audience {
    Switch,
    Vteps,
    /// The other gateways. Only they know whether the MAC has moved, so they get it
    /// [tentatively](wire::tunnel::Mark::TENTATIVE).
    Gateways,
}

/// A RARP frame to send. A worker copies it for the bridge ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rarp {
    pub fid: Fid,
    pub mac: IndividualMac,
    pub to: Arc<[BridgePortId]>,
    pub is_tentative: bool,
}

impl Rarp {
    /// The mark that another host gets. A worker with older or newer tables may pass a trunk's frame to the segment's
    /// other gateway, which must not learn the MAC behind this host.
    pub const fn mark(&self) -> Mark {
        if self.is_tentative { Mark::TENTATIVE } else { Mark::REDIRECTED.flooded() }
    }
}

/// MACs of one VLAN link that are still to be announced to the same receivers.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) link: LinkKey,
    pub(super) bridge: Name,
    pub(super) fid: Fid,
    pub(super) audience: Audience,
    /// The job is void once this host no longer forwards the link.
    pub(super) needs_lease: bool,
    /// The round that waits for the job.
    pub(super) round: Option<RoundId>,
    pub(super) ports: Arc<[BridgePortId]>,
    pub(super) receivers: Vec<Receiver>,
    pub(super) macs: VecDeque<KnownMac>,
}

/// A rate limit, as the time from which the next frame may leave.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pacer(Duration);

impl Pacer {
    pub(super) fn is_free(self, now: Duration) -> bool {
        self.0 <= now
    }

    /// Takes `time` of the rate. Of the time that was left unused, at most `burst` counts.
    pub(super) fn take(&mut self, now: Duration, time: Duration, burst: Duration) {
        self.0 = self.0.max(now.saturating_sub(burst)) + time;
    }
}

#[derive(Debug)]
struct Rates {
    /// The time between two frames to one receiver.
    pace: Duration,
    receivers: BTreeMap<Receiver, Pacer>,
    /// The limits of all tunnels together: for urgent jobs, and for the others.
    tunnels: [Pacer; 2],
}

impl Rates {
    /// Takes the rate for one MAC of `job`, unless a receiver is busy.
    fn take(&mut self, now: Duration, priority: Priority, job: &Job) -> bool {
        let is_urgent = priority < Priority::Repeat;
        let tunnels = &mut self.tunnels[usize::from(!is_urgent)];
        let is_free = |to| self.receivers.get(to).is_none_or(|pacer: &Pacer| pacer.is_free(now));
        if job.audience != Audience::Switch && !tunnels.is_free(now)
            || !job.receivers.iter().all(is_free)
        {
            return false;
        }
        if job.audience != Audience::Switch {
            let pace = if is_urgent { self.pace / TUNNELS_AT_FULL_RATE } else { self.pace };
            let copies = u32::try_from(job.receivers.len()).unwrap_or(u32::MAX);
            tunnels.take(now, pace * copies, CATCH_UP);
        }
        for receiver in &job.receivers {
            self.receivers.entry(*receiver).or_default().take(now, self.pace, CATCH_UP);
        }
        true
    }
}

/// The jobs that wait. Trunks and tunnels have separate lanes, so that neither waits for the other.
#[derive(Debug)]
pub(super) struct Queue {
    rates: Rates,
    /// The jobs for trunks, and those for tunnels. No lane is empty.
    lanes: [BTreeMap<Priority, VecDeque<Job>>; 2],
}

impl Queue {
    pub(super) fn new(pace: Duration) -> Self {
        let rates = Rates { pace, receivers: BTreeMap::new(), tunnels: Default::default() };
        Self { rates, lanes: Default::default() }
    }

    pub(super) fn push(&mut self, priority: Priority, job: Job) {
        if !job.macs.is_empty() && !job.ports.is_empty() {
            let lanes = &mut self.lanes[usize::from(job.audience != Audience::Switch)];
            lanes.entry(priority).or_default().push_back(job);
        }
    }

    /// Returns the priority of the most urgent job.
    pub(super) fn priority(&self) -> Option<Priority> {
        self.lanes.iter().filter_map(|lanes| lanes.keys().next().copied()).min()
    }

    pub(super) fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.lanes.iter().flat_map(BTreeMap::values).flatten()
    }

    pub(super) fn jobs_of(&self, priority: Priority) -> impl Iterator<Item = &Job> {
        self.lanes.iter().filter_map(move |lanes| lanes.get(&priority)).flatten()
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&Job) -> bool) {
        for lanes in &mut self.lanes {
            lanes.retain(|_, lane| {
                lane.retain(&keeps);
                !lane.is_empty()
            });
        }
    }

    /// Takes the frames that are due, at most about `room`. Jobs and MACs that fail their test are dropped.
    pub(super) fn take_due(
        &mut self,
        now: Duration,
        room: usize,
        is_valid: impl Fn(&Job) -> bool,
        is_current: impl Fn(&Job, &KnownMac) -> bool,
    ) -> Vec<Rarp> {
        let mut due = Vec::new();
        for lanes in &mut self.lanes {
            let mut busy = 0;
            while let Some(mut entry) = lanes.first_entry().filter(|_| due.len() < room) {
                let (priority, lane) = (*entry.key(), entry.get_mut());
                if busy >= lane.len().min(MAX_BUSY) {
                    break;
                }
                if let Some(mut job) = lane.pop_front().filter(&is_valid) {
                    let before = job.macs.len();
                    job.take_turn(&mut due, &is_current, |job| self.rates.take(now, priority, job));
                    busy = if job.macs.len() == before { busy + 1 } else { 0 };
                    lane.extend((!job.macs.is_empty()).then_some(job));
                }
                if lane.is_empty() {
                    entry.remove();
                    busy = 0;
                }
            }
        }
        due
    }
}

impl Job {
    fn take_turn(
        &mut self,
        due: &mut Vec<Rarp>,
        is_current: impl Fn(&Self, &KnownMac) -> bool,
        mut has_rate: impl FnMut(&Self) -> bool,
    ) {
        let (fid, is_tentative) = (self.fid, self.audience == Audience::Gateways);
        for _ in 0..TURN {
            let Some(known) = self.macs.front() else { return };
            if is_current(self, known) {
                if !has_rate(self) {
                    return;
                }
                due.push(Rarp { fid, mac: known.mac, to: Arc::clone(&self.ports), is_tentative });
            }
            self.macs.pop_front();
        }
    }
}
