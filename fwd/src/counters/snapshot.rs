//! Counter snapshots as plain values.

use std::array::from_fn;
use std::ops::AddAssign;

use bridge_model::catalog::reason::{DropReason, PuntReason};

use super::PortSlot;

/// A frame count and a byte count (without the FCS).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub frames: u64,
    pub bytes: u64,
}

impl Traffic {
    const fn since(self, earlier: Self) -> Self {
        Self {
            frames: self.frames.saturating_sub(earlier.frames),
            bytes: self.bytes.saturating_sub(earlier.bytes),
        }
    }
}

/// The counters of one port slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortSnapshot {
    pub rx: Traffic,
    pub tx: Traffic,
    /// Dropped frames, indexed by [`DropReason::index`]. Drops at the transmit stage count for the egress port, all
    /// others for the ingress port.
    pub drops: [u64; DropReason::COUNT],
    /// Frames consumed by the control plane, indexed by [`PuntReason::index`].
    pub consumed: [u64; PuntReason::COUNT],
}

impl Default for PortSnapshot {
    fn default() -> Self {
        Self {
            rx: Traffic::default(),
            tx: Traffic::default(),
            drops: [0; DropReason::COUNT],
            consumed: [0; PuntReason::COUNT],
        }
    }
}

impl PortSnapshot {
    /// Frames dropped for any reason.
    pub fn dropped(&self) -> u64 {
        self.drops.iter().sum()
    }

    /// Returns the counts added since `earlier`, saturating at zero.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            rx: self.rx.since(earlier.rx),
            tx: self.tx.since(earlier.tx),
            drops: from_fn(|at| self.drops[at].saturating_sub(earlier.drops[at])),
            consumed: from_fn(|at| self.consumed[at].saturating_sub(earlier.consumed[at])),
        }
    }
}

/// The counters of one VID on one trunk. They are not part of the accounting and may be one iteration ahead of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VidSnapshot {
    /// Received with this VID.
    pub rx: Traffic,
    /// Sent with this VID.
    pub tx: Traffic,
    /// Ingress frames dropped by storm control.
    pub storm_rx: u64,
    /// Egress frames dropped by storm control.
    pub storm_tx: u64,
    /// Frames that came in with this outer VID and were dropped as `vlan_unknown`.
    pub unknown: u64,
}

impl VidSnapshot {
    /// Returns the counts added since `earlier`, like [`PortSnapshot::since`].
    #[must_use]
    pub const fn since(self, earlier: Self) -> Self {
        Self {
            rx: self.rx.since(earlier.rx),
            tx: self.tx.since(earlier.tx),
            storm_rx: self.storm_rx.saturating_sub(earlier.storm_rx),
            storm_tx: self.storm_tx.saturating_sub(earlier.storm_tx),
            unknown: self.unknown.saturating_sub(earlier.unknown),
        }
    }
}

impl AddAssign for VidSnapshot {
    fn add_assign(&mut self, other: Self) {
        self.rx.frames += other.rx.frames;
        self.rx.bytes += other.rx.bytes;
        self.tx.frames += other.tx.frames;
        self.tx.bytes += other.tx.bytes;
        self.storm_rx += other.storm_rx;
        self.storm_tx += other.storm_tx;
        self.unknown += other.unknown;
    }
}

/// Messages to the control plane that were lost to a full ring. These are not drops: the frame itself was unaffected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lost {
    /// Lost learn events. The MAC's next frame triggers a new event.
    pub learn_events: u64,
    /// Copies of relayed control frames for snooping.
    pub snoops: u64,
    /// Samples of dropped frames.
    pub samples: u64,
}

/// All counters of a worker, or of several summed up, at one instant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The port counters, indexed by [`PortSlot`], up to the last slot that has counted anything.
    pub ports: Vec<PortSnapshot>,
    /// Frames originated by the control plane.
    pub originated: u64,
    /// Extra copies needed for flooding and relaying.
    pub copied: u64,
    /// Frames handed to another worker, which counts them as sent or dropped, or to this worker's flood backlog.
    pub handed_over: u64,
    /// Handed-over frames that were counted as sent or dropped here. Summed over all workers, it trails
    /// `handed_over` by the frames in the handover rings and flood backlogs.
    pub taken_over: u64,
    /// Messages that did not reach the control plane.
    pub lost: Lost,
}

impl Snapshot {
    /// The counters of a slot; zero for one that this snapshot does not have.
    pub fn port(&self, slot: PortSlot) -> PortSnapshot {
        self.ports.get(slot.index()).copied().unwrap_or_default()
    }

    /// The frames that were dropped at a slot for one reason.
    pub fn drops(&self, slot: PortSlot, reason: DropReason) -> u64 {
        self.ports.get(slot.index()).map_or(0, |port| port.drops[reason.index()])
    }

    /// Sums up the sources and sinks of all frames.
    pub fn accounting(&self) -> Accounting {
        let sum = |of: fn(&PortSnapshot) -> u64| self.ports.iter().map(of).sum();
        Accounting {
            received: sum(|port| port.rx.frames),
            originated: self.originated,
            copied: self.copied,
            taken_over: self.taken_over,
            sent: sum(|port| port.tx.frames),
            consumed: sum(|port| port.consumed.iter().sum()),
            dropped: sum(PortSnapshot::dropped),
            handed_over: self.handed_over,
        }
    }
}

impl AddAssign<&Snapshot> for Snapshot {
    fn add_assign(&mut self, other: &Snapshot) {
        if self.ports.len() < other.ports.len() {
            self.ports.resize_with(other.ports.len(), PortSnapshot::default);
        }
        for (to, from) in self.ports.iter_mut().zip(&other.ports) {
            to.rx.frames += from.rx.frames;
            to.rx.bytes += from.rx.bytes;
            to.tx.frames += from.tx.frames;
            to.tx.bytes += from.tx.bytes;
            to.drops.iter_mut().zip(from.drops).for_each(|(to, from)| *to += from);
            to.consumed.iter_mut().zip(from.consumed).for_each(|(to, from)| *to += from);
        }
        self.originated += other.originated;
        self.copied += other.copied;
        self.handed_over += other.handed_over;
        self.taken_over += other.taken_over;
        self.lost.learn_events += other.lost.learn_events;
        self.lost.snoops += other.lost.snoops;
        self.lost.samples += other.lost.samples;
    }
}

/// The frame balance: the first four fields are sources and the last four are sinks. Once the handover rings are empty,
/// `taken_over` equals `handed_over` summed over all workers, so every received, originated or copied frame has been
/// sent, consumed or dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Accounting {
    pub received: u64,
    /// Frames originated by the control plane.
    pub originated: u64,
    /// Extra copies needed for flooding and relaying. A copy that could not be made also counts as dropped
    /// ([`DropReason::NoBuffer`], [`DropReason::MtuExceeded`]).
    pub copied: u64,
    /// Frames that another worker handed to this one.
    pub taken_over: u64,
    /// Frames that a device accepted.
    pub sent: u64,
    /// Frames that the control plane took.
    pub consumed: u64,
    /// Frames dropped with a reason.
    pub dropped: u64,
    /// Frames handed to the worker that owns the TX queue.
    pub handed_over: u64,
}

impl Accounting {
    /// `received + originated + copied + taken_over - sent - consumed - dropped - handed_over`: 0,
    /// or there is a bug.
    pub fn difference(&self) -> i128 {
        let sum = |parts: [u64; 4]| parts.into_iter().map(i128::from).sum::<i128>();
        sum([self.received, self.originated, self.copied, self.taken_over])
            - sum([self.sent, self.consumed, self.dropped, self.handed_over])
    }
}
