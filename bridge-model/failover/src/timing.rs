//! Every fail-over timer, derived from the site's heartbeat interval and multiplier.

use std::time::Duration;

use bridge_model::topology::Failover;

/// Maximum error of a member's clock rate, in parts per million. Crystals stay within 100 ppm, which leaves room for
/// 500 ppm of slewing.
const DRIFT_PPM: u32 = 1000;
/// Maximum time from a burst's deadline check until its last frame has left the NIC.
const TRANSMIT: Duration = Duration::from_millis(1);
/// Minimum margin between a lease and the dead interval; also the minimum skew.
const MIN_MARGIN: Duration = Duration::from_millis(2);

/// The timers of the fail-over state machines. The figures given are for the default setting, 5 ms x 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The time between two heartbeats to one member: 5 ms, so that a lease survives two lost ones.
    pub interval: Duration,
    /// The duration of a lease, from the holder's own time stamp (rule L1): 20 ms.
    pub lease: Duration,
    /// The silence after which an arbiter fences a host (rule G): 22 ms. It exceeds a lease by the drift of two clocks
    /// plus one transmission.
    pub dead_interval: Duration,
    /// The wait between the proof that the old forwarder has stopped and the start of forwarding: 2 ms. A copy of its
    /// last frame may still be in flight to this host.
    pub skew: Duration,
    /// The stall threshold: 10 ms. A member that did not run for longer than this does not treat the other members'
    /// silence in that time as a failure.
    pub stall: Duration,
    /// How long arbiters still acknowledge hosts that have not applied a new generation, so that they can learn of it: 2
    /// s. A host that then compiles it gets [longer](Self::longest_compile).
    pub grace: Duration,
    /// The silence after which a member counts as gone, for proposals only: 50 ms.
    pub gone: Duration,
    /// How long a member must be heard without a break before it can become DF or backup: 1 s. It exceeds `gone`;
    /// otherwise a single heartbeat would be enough.
    pub steady: Duration,
    /// How long a holder waits for its first lease of a generation, or for a renewal if no backup could take over,
    /// before it releases its VIDs: 200 ms.
    pub lease_timeout: Duration,
    /// How much longer the lease is than the default lease; zero by default. A site with slower timers expects threads
    /// to be late by this much, so every time-out that waits for another thread or host adds a multiple of it.
    pub slack: Duration,
}

impl Timing {
    /// Derives the timers from a site's setting.
    pub fn of(timers: Failover) -> Self {
        let (interval, lease) = (timers.heartbeat_interval(), timers.lease());
        let margin = (lease / 10).max(MIN_MARGIN);
        let slack = lease.saturating_sub(Failover::DEFAULT.lease());
        Self {
            interval,
            lease,
            dead_interval: lease + margin,
            skew: margin,
            stall: lease / 2,
            grace: Duration::from_secs(2) + slack * 3,
            gone: lease * 5 / 2,
            steady: Duration::from_secs(1).max(lease * 3),
            lease_timeout: Duration::from_millis(200) + slack * 3,
            slack,
        }
    }

    /// Combines the timers before and after a change: sends as often as the faster setting expects, and waits as long
    /// as the slower one needs. Leases and fences use the timers of their own assignment instead.
    #[must_use]
    pub fn blended(self, other: Self) -> Self {
        Self {
            interval: self.interval.min(other.interval),
            stall: self.stall.min(other.stall),
            lease: self.lease.max(other.lease),
            dead_interval: self.dead_interval.max(other.dead_interval),
            skew: self.skew.max(other.skew),
            grace: self.grace.max(other.grace),
            gone: self.gone.max(other.gone),
            steady: self.steady.max(other.steady),
            lease_timeout: self.lease_timeout.max(other.lease_timeout),
            slack: self.slack.max(other.slack),
        }
    }

    /// Returns the shortest dead interval that guarantees that two hosts never forward at once.
    pub const fn least_dead_interval(lease: Duration) -> Duration {
        let micros = lease.as_micros() * (1_000_000 + DRIFT_PPM as u128);
        let drifted = micros.div_ceil(1_000_000 - DRIFT_PPM as u128);
        #[expect(clippy::cast_possible_truncation, reason = "a lease is seconds at most")]
        Duration::from_micros(drifted as u64).saturating_add(TRANSMIT)
    }
}

/// Timers other than those of the leases. Most grow with the [slack](Timing::slack), so that a thread delay which the
/// site tolerates loses no frame.
impl Timing {
    /// The interval at which the heartbeat thread renews its overview and the assignment is reviewed.
    pub const REVIEW: Duration = ms(10);
    /// How long a member delays its proposal for each live member with a lower ID.
    pub const PRECEDENCE: Duration = ms(100);
    /// The longest recent stall of the heartbeat thread is remembered this long.
    pub const STALL_MEMORY: Duration = ms(1000);
    /// [`Self::report_hold`] on the default timers.
    pub const REPORT_HOLD: Duration = ms(3000);
    /// How long a starting host waits for a peer before it joins shared LAGs anyway.
    pub const FIRST_PEER: Duration = ms(10_000);
    /// Equal frames within this window count as duplicates. A busy host delays a frame by less, and end hosts
    /// retransmit later.
    pub const DUPLICATE_WINDOW: Duration = ms(200);
    /// Switchover: the interval at which queued frames are compared with the digests.
    pub const REPLAY_INTERVAL: Duration = ms(10);
    /// Maximum delay of the reply to a drain or a drill, because clients time out after 10 s.
    pub const DRAIN_ANSWER: Duration = ms(8000);
    /// A drain waits this long for one of its log entries to take effect.
    pub const BACKUP_READY: Duration = ms(2000);
    /// A bounced link has no carrier for this long. A switch may ignore a shorter interruption.
    pub const LINK_BOUNCE: Duration = ms(300);
    /// Link watchdog: the maximum silence, in addition to the slack, of a stopped process or of a worker on a dedicated
    /// core.
    pub const WATCHDOG_STOPPED: Duration = ms(15);
    /// Link watchdog: the silence allowed to a process that was not stopped and may only lack CPU time.
    pub const WATCHDOG_SILENT: Duration = ms(500);
    /// The silence, in addition to the slack, after which even a worker that shares its core has stalled.
    pub const WORKER_STALLED: Duration = ms(1000);
    /// Link watchdog: the silence after which transit trunks go down, one STP hello time. Spanning tree itself detects
    /// a failure after three hello times, and reconvergence costs more than a short wait.
    pub const WATCHDOG_TRANSIT: Duration = ms(2000);
    /// Pseudowire: the time between two hellos.
    pub const PSEUDOWIRE_HELLO: Duration = ms(200);
    /// Pseudowire: how long it stays cut after a switch port did not hear the other, unless claims show the repair.
    pub const PSEUDOWIRE_RETRY: Duration = ms(60_000);
    /// Trunk probes: how long missing probes prove nothing after a receive overrun, or after another frame of the peer.
    pub const PROBE_EXCUSE: Duration = ms(1000);
    /// Trunk probes: a second withdrawal within this time doubles the hold-down. A loss that has followed the
    /// forwarder moves nothing for this long.
    pub const PROBE_RECORD: Duration = ms(600_000);
    /// A member without a Raft leader for this long is detached. An election takes less.
    pub const LEADERLESS: Duration = ms(1000);
    /// The longest interval between two repeats of a failure notice.
    pub const NOTICE_REPEAT: Duration = ms(1000);

    /// How long arbiters wait for a host that knows a new generation to apply it. After that its control thread counts
    /// as hung.
    pub fn longest_compile(&self) -> Duration {
        ms(60_000) + self.slack * 3
    }

    /// How long a heartbeat path may be silent before a member stops relying on it when proposing assignments.
    pub fn path_silent(&self) -> Duration {
        self.interval * 3
    }

    /// The silence after which a heartbeat path is reported as lost.
    pub fn path_lost(&self) -> Duration {
        self.steady + ms(2000)
    }

    /// Claims: the hold time, after which a gateway that has sent no claim counts as silent.
    pub fn claim_hold(&self) -> Duration {
        ms(1000) + self.slack * 2
    }

    /// The longest time that a new assignment takes. A drain waits this long for a backup, and the claims for a lease.
    pub fn vacancy(&self) -> Duration {
        self.grace + self.steady
    }

    /// Pseudowire: how long it stays open after the last hello that the sibling has echoed.
    pub fn pseudowire_hold(&self) -> Duration {
        Self::WATCHDOG_TRANSIT + self.slack * 2
    }

    /// Trunk probes: the time between two rounds.
    pub fn probe_round(&self) -> Duration {
        ms(50) + self.slack / 4
    }

    /// Trunk probes: how long a received frame counts as proof that a trunk can receive.
    pub fn probe_evidence(&self) -> Duration {
        ms(10_000) + self.slack * 8
    }

    /// Trunk probes: how long probes must pass before a trunk is used again after its first withdrawal.
    pub fn probe_hold_down(&self) -> Duration {
        ms(2000) + self.slack
    }

    /// How long a drained host stays in shared LAGs after it has handed over.
    pub fn drained_in_lag(&self) -> Duration {
        ms(1000) + self.slack
    }

    /// How long other hosts may still hold a lease after the last assignment with arbiters.
    pub fn last_leases(&self) -> Duration {
        self.grace + self.lease + self.gone
    }

    /// Maximum delay of the compile after a failure, so that the takeover gets the CPU first.
    pub fn takeover_compile(&self) -> Duration {
        self.skew + ms(8)
    }

    /// How long a host waits after losing all underlay peers, so that heartbeats can show whether the other gateways
    /// are alive.
    pub fn underlay_lost(&self) -> Duration {
        self.gone + ms(50)
    }

    /// How long a host without its controller waits before it steps back, so that a sibling that has lost the same
    /// controller is heard first.
    pub fn step_back(&self) -> Duration {
        ms(100) + self.slack / 4
    }

    /// How long a finding that rests on the members' reports must last. It exceeds the age of a fresh report, so that a
    /// dead forwarder's last one cannot make its successor look like a duplicate.
    pub fn report_hold(&self) -> Duration {
        Self::REPORT_HOLD + self.slack
    }

    /// How long a host's underlay must be silent while that of a sibling answers. It exceeds the time by which two
    /// hosts differ in noticing that the same next hop has stopped or resumed answering.
    pub fn underlay_silent(&self) -> Duration {
        ms(2000) + self.slack * 2
    }

    /// The duration of a drill, long enough for all arbiters to fence the host and for its backups to forward.
    pub fn drill(&self) -> Duration {
        ms(200) + self.slack * 2
    }

    /// The waits between the quick rounds of announcements.
    pub fn announcement_waits(&self) -> [Duration; 2] {
        [200, 600].map(|wait| ms(wait) + self.slack / 2)
    }

    /// How long workers watch for traffic after the last quick round.
    pub fn announcement_watch(&self) -> Duration {
        ms(400) + self.slack / 2
    }

    /// The shortest wait before a later round. By then RSTP has opened an edge port.
    pub const FIRST_REPEAT: Duration = ms(4000);

    /// The wait before a later round, in a series of this age. A receiver that was away is thus told within half the
    /// time that has passed since the move.
    pub fn announcement_repeat(age: Duration) -> Duration {
        (age / 2).clamp(Self::FIRST_REPEAT, ms(30_000))
    }

    /// How long a stale entry may last: twice the usual ageing time of a switch.
    pub const STALE_ENTRY: Duration = ms(600_000);

    /// How much later than the overlay's copy of a frame a standby trunk may hear it. A switchover's replay is that late.
    pub fn copy_skew(&self) -> Duration {
        ms(100) + self.slack
    }

    /// The interval at which a gateway reports its stray frames.
    pub const STRAY_REPORT: Duration = ms(100);

    /// The time before the same sender is told of the same MAC again, while its frames go astray.
    pub const REPAIR_AGAIN: Duration = ms(500);

    /// How long workers watch for a takeover after a change is reported, and how long the withdrawal of a segment's
    /// MAC waits for such a report.
    pub fn takeover_watch(&self) -> Duration {
        ms(1000) + self.slack * 4
    }

    /// Switchover: how long the new forwarder keeps copies before the old one stops. This exceeds the time that any
    /// frame is in flight.
    pub fn switchover_overlap(&self) -> Duration {
        ms(40) + self.slack / 2
    }

    /// Switchover: how long the old forwarder waits for the new one to begin keeping copies.
    pub fn switchover_timeout(&self) -> Duration {
        ms(300) + self.slack * 2
    }

    /// Link watchdog: the interval at which the daemon reports to it.
    pub fn watchdog_interval(&self) -> Duration {
        (ms(5) + self.slack / 32).min(ms(50))
    }

    /// The longest time for which a protocol packet, such as a heartbeat over the underlay, waits for its thread.
    pub fn protocol_poll(&self) -> Duration {
        (ms(1) + self.slack / 256).min(ms(4))
    }

    /// Switchover: how long the new forwarder, once allowed to forward, waits for the old forwarder's last frames.
    pub fn switchover_settle(&self) -> Duration {
        ms(20) + self.slack / 4
    }

    /// Switchover: when other hosts begin to send to the new forwarder.
    pub fn switchover_follow(&self) -> Duration {
        ms(60) + self.slack
    }

    /// Switchover: when the old forwarder may stop, because all other hosts send to the new one.
    pub fn switchover_complete(&self) -> Duration {
        ms(200) + self.slack * 2
    }

    /// Switchover: how long the old forwarder relays what it still receives, and how long SIGTERM waits for a successor.
    pub fn switchover_relay(&self) -> Duration {
        ms(2000) + self.slack * 4
    }

    /// Switchover: how long the relay lasts at most, while a new forwarder sends its first announcements.
    pub fn longest_relay(&self) -> Duration {
        ms(30_000) + self.slack * 4
    }

    /// Switchover: how long a digest waits before it counts, because it may refer to a frame that this host is about to
    /// forward.
    pub fn digest_delay(&self) -> Duration {
        Self::REPLAY_INTERVAL + self.slack / 4
    }

    /// Switchover: the longest time for which the copy of a frame is queued or under way. Other hosts accept relayed
    /// frames this long after the relay period, or they would learn the last frame's source as a VM on the old forwarder.
    pub fn copy_lifetime(&self) -> Duration {
        ms(500) + self.slack * 2
    }

    /// How long a rebalance waits for its next step to become possible. This outlasts an election and the return of a
    /// restarted gateway.
    pub fn rebalance_timeout(&self) -> Duration {
        ms(10_000) + self.steady * 2 + self.slack * 2
    }
}

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

impl Default for Timing {
    fn default() -> Self {
        Self::of(Failover::DEFAULT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_timers_are_those_of_the_first_release() {
        let ms = Duration::from_millis;
        let expected = Timing {
            interval: ms(5),
            lease: ms(20),
            dead_interval: ms(22),
            skew: ms(2),
            stall: ms(10),
            grace: ms(2000),
            gone: ms(50),
            steady: ms(1000),
            lease_timeout: ms(200),
            slack: ms(0),
        };
        assert_eq!(Timing::default(), expected);
    }

    #[test]
    fn dead_interval_safely_exceeds_the_lease_for_every_valid_setting() {
        let mut accepted = 0;
        for interval in (0..=10_001).map(Duration::from_millis) {
            let settings = (0..=256).filter_map(|count| Failover::new(interval, count).ok());
            for timing in settings.map(Timing::of) {
                assert!(
                    timing.dead_interval >= Timing::least_dead_interval(timing.lease),
                    "{timing:?}"
                );
                assert!(
                    timing.interval < timing.stall,
                    "an idle member is not stalled: {timing:?}"
                );
                assert!(timing.interval + timing.stall < timing.lease, "{timing:?}");
                assert!(
                    timing.dead_interval < timing.gone && timing.gone < timing.steady,
                    "{timing:?}"
                );
                accepted += 1;
            }
        }
        assert!(accepted > 100_000);
    }
}
