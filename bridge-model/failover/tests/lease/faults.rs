//! The classes of faults injected into the network and the members.

use std::collections::BTreeSet;
use std::ops::Range;

use bridge_model::topology::Failover;

use crate::support::{MS, Random};

/// Maximum duration of a temporary network fault.
const LONGEST: u64 = 400 * MS;
/// The packet loss, per 1000, that a healthy network may have permanently.
const LEAST_LOSS: u64 = 10;

/// One class of faults. Member 1 forwards, member 2 is its backup, member 3 is a witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    None,
    CrashForwarder,
    CrashBackup,
    CrashWitness,
    LinkBetweenGateways,
    OneWayToForwarder,
    OneWayToBackup,
    IsolateForwarder,
    IsolateBackup,
    DeafForwarder,
    MuteForwarder,
    PauseForwarder,
    PauseBackup,
    PauseWitness,
    RestartForwarder,
    RestartWitness,
    Mixture,
    /// The forwarder is isolated while an arbiter restarts, so no majority can fence it.
    IsolateAndRestart,
    /// The forwarder is isolated, and the witness is paused at about the same time.
    IsolateAndPause,
    /// The forwarder's trunk fails, and may come back.
    TrunkOfForwarder,
    /// The backup dies; then the forwarder's trunk fails and comes back.
    TrunkOfLast,
    /// Both trunks fail, and one of them comes back.
    BothTrunks,
}

impl Fault {
    pub(crate) const ALL: [Self; 22] = [
        Self::None,
        Self::CrashForwarder,
        Self::CrashBackup,
        Self::CrashWitness,
        Self::LinkBetweenGateways,
        Self::OneWayToForwarder,
        Self::OneWayToBackup,
        Self::IsolateForwarder,
        Self::IsolateBackup,
        Self::DeafForwarder,
        Self::MuteForwarder,
        Self::PauseForwarder,
        Self::PauseBackup,
        Self::PauseWitness,
        Self::RestartForwarder,
        Self::RestartWitness,
        Self::Mixture,
        Self::IsolateAndRestart,
        Self::IsolateAndPause,
        Self::TrunkOfForwarder,
        Self::TrunkOfLast,
        Self::BothTrunks,
    ];

    /// Whether the fault requires a fast takeover by another host.
    pub(crate) const fn takes_over(self) -> bool {
        matches!(
            self,
            Self::CrashForwarder
                | Self::IsolateForwarder
                | Self::DeafForwarder
                | Self::MuteForwarder
                | Self::RestartForwarder
                | Self::TrunkOfForwarder
        )
    }
}

/// The fault schedule that one seed of a class produces.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// When the fault begins, in nanoseconds of true time.
    pub(crate) begin: u64,
    /// The time at which the cut links work again; `u64::MAX` for never.
    pub(crate) heal: u64,
    /// The (from, to) directions that drop all packets between `begin` and `heal`.
    pub(crate) cut: BTreeSet<(u64, u64)>,
    /// The member that crashes, and when it restarts.
    pub(crate) crash: Option<(u64, Option<u64>)>,
    /// The member that is paused, and the period.
    pub(crate) pause: Option<(u64, Range<u64>)>,
    /// The members whose trunk is down, and the periods.
    pub(crate) trunks: Vec<(u64, Range<u64>)>,
    /// The packet loss per 1000, until [`Self::loss`] falls to the background level.
    loss: u64,
    /// The time from which too few members are left for arbiters. From then on member 1 must forward all VIDs
    /// permanently.
    pub(crate) retire: Option<u64>,
    /// The timers of the first assignment.
    pub(crate) timers: Failover,
    /// The changes of the site's timers, in order of time.
    pub(crate) retimed: Vec<(u64, Failover)>,
    /// An injected bug: members assume that the previous assignment had the timers of the current one.
    pub(crate) forgets_old_timers: bool,
    /// A member that gets no log entries for a time, while its heartbeats pass.
    pub(crate) log_stall: Option<(u64, Range<u64>)>,
}

impl Plan {
    pub(crate) fn new(fault: Fault, random: &mut Random) -> Self {
        let begin = random.between(100 * MS, 140 * MS);
        let both = |a, b| [(a, b), (b, a)];
        let cut: BTreeSet<(u64, u64)> = match fault {
            Fault::LinkBetweenGateways => both(1, 2).into(),
            Fault::OneWayToForwarder => [(2, 1)].into(),
            Fault::OneWayToBackup => [(1, 2)].into(),
            Fault::IsolateForwarder | Fault::IsolateAndRestart | Fault::IsolateAndPause => {
                [both(1, 2), both(1, 3)].concat().into_iter().collect()
            }
            Fault::IsolateBackup => [both(2, 1), both(2, 3)].concat().into_iter().collect(),
            Fault::DeafForwarder => [(2, 1), (3, 1)].into(),
            Fault::MuteForwarder => [(1, 2), (1, 3)].into(),
            Fault::Mixture => {
                let pairs = [both(1, 2), both(2, 3), both(1, 3)].concat();
                pairs.into_iter().filter(|_| random.below(10) < 4).collect()
            }
            _ => BTreeSet::new(),
        };
        let heals = !cut.is_empty() && random.below(2) == 0;
        let heal = begin + random.between(20 * MS, LONGEST);
        let back = begin + random.between(2 * MS, 300 * MS);
        let crash = match fault {
            Fault::CrashForwarder => Some((1, None)),
            Fault::CrashBackup | Fault::TrunkOfLast => Some((2, None)),
            Fault::CrashWitness => Some((3, None)),
            Fault::RestartForwarder => Some((1, Some(back))),
            Fault::RestartWitness => Some((3, Some(back))),
            Fault::IsolateAndRestart => Some((random.between(2, 4), Some(back))),
            Fault::Mixture if random.below(4) == 0 => Some((random.between(1, 4), Some(back))),
            _ => None,
        };
        let resume = begin + random.between(5 * MS, 120 * MS);
        let pause = match fault {
            Fault::PauseForwarder => Some((1, begin..resume)),
            Fault::PauseBackup => Some((2, begin..resume)),
            Fault::PauseWitness => Some((3, begin..resume)),
            Fault::IsolateAndPause => {
                let later = random.below(100 * MS);
                Some((3, begin + later..resume + later))
            }
            Fault::Mixture if random.below(4) == 0 => Some((random.between(1, 4), begin..resume)),
            _ => None,
        };
        let loss = match fault {
            Fault::Mixture => random.pick(&[0, 0, LEAST_LOSS, 100, 300]),
            _ => random.pick(&[0, 0, 0, LEAST_LOSS]),
        };
        let heal = if heals { heal } else { u64::MAX };
        let trunks = Self::trunks(fault, begin..back, random);
        Self {
            begin,
            heal,
            cut,
            crash,
            pause,
            trunks,
            loss,
            retire: None,
            timers: Failover::DEFAULT,
            retimed: Vec::new(),
            forgets_old_timers: false,
            log_stall: None,
        }
    }

    fn trunks(fault: Fault, flap: Range<u64>, random: &mut Random) -> Vec<(u64, Range<u64>)> {
        let later = |random: &mut Random| {
            let by = random.below(200 * MS);
            flap.start + by..flap.end + by
        };
        match fault {
            Fault::TrunkOfForwarder => vec![(1, flap.start..random.pick(&[flap.end, u64::MAX]))],
            Fault::TrunkOfLast => vec![(1, later(random))],
            Fault::BothTrunks => {
                let returns = random.between(1, 3);
                vec![(returns, later(random)), (3 - returns, later(random).start..u64::MAX)]
            }
            _ => Vec::new(),
        }
    }

    /// Returns the timers configured in the site at this time.
    pub(crate) fn timers_at(&self, now: u64) -> Failover {
        self.retimed.iter().rfind(|(at, _)| *at <= now).map_or(self.timers, |(_, timers)| *timers)
    }

    /// Returns the same plan without random packet loss.
    pub(crate) fn lossless(self) -> Self {
        Self { loss: 0, ..self }
    }

    /// Returns the same plan, delayed by `by` nanoseconds.
    pub(crate) fn delayed(mut self, by: u64) -> Self {
        let later = |time: &mut u64| *time = time.saturating_add(by);
        let pause = self.pause.iter_mut().chain(&mut self.trunks);
        pause.flat_map(|(_, span)| [&mut span.start, &mut span.end]).for_each(later);
        self.crash.iter_mut().filter_map(|(_, back)| back.as_mut()).for_each(later);
        [&mut self.begin, &mut self.heal].into_iter().for_each(later);
        self
    }

    /// Whether a packet gets through at this time, apart from random loss.
    pub(crate) fn connects(&self, now: u64, from: u64, to: u64) -> bool {
        !(self.begin..self.heal).contains(&now) || !self.cut.contains(&(from, to))
    }

    /// Returns the packet loss per 1000 at this time. Heavy loss ends like every other fault: while a third of packets
    /// is lost, leases keep breaking, and the time without a forwarder has no bound.
    pub(crate) fn loss(&self, now: u64) -> u64 {
        if now < self.begin + LONGEST { self.loss } else { self.loss.min(LEAST_LOSS) }
    }

    /// Whether the fault lasts longer than `time` nanoseconds. A shorter fault may not need a takeover.
    pub(crate) fn outlasts(&self, time: u64) -> bool {
        let back = self.crash.and_then(|(_, back)| back).unwrap_or(u64::MAX);
        self.heal.min(back) > self.begin + time
    }

    /// Whether the network recovers in the end. One gateway then has a trunk and a majority, whatever else is broken.
    pub(crate) fn heals(&self) -> bool {
        self.cut.is_empty() || self.heal != u64::MAX
    }

    /// Whether everything works again in the end.
    pub(crate) fn ends(&self) -> bool {
        self.heals()
            && self.crash.is_none_or(|(_, back)| back.is_some())
            && self.trunks.iter().all(|(_, down)| down.end != u64::MAX)
    }
}
