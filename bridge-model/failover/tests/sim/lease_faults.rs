//! Fault plans for the lease classes: faults within milliseconds of each other, amid late and lost heartbeats.

use std::time::Duration;

use bridge_model::topology::Failover;

use crate::faults::Kind::{
    Crash, Cut, Deaf, LogStall, Mute, Noise, Partition, Pause, Remove, Retime, SlowWorkers, Trunk,
};
use crate::faults::{Class, Fault, Kind, Plan};
use crate::site::{HOSTS, VOTERS, WITNESS};
use crate::support::{MS, Random};

/// The DF of VLAN 0, and its backup. For VLAN 1 the roles are reversed.
const DF: usize = 0;
pub(crate) const BACKUP: usize = 1;
/// Maximum duration of a temporary network fault.
const LONGEST: u64 = 400 * MS;

/// The faults of one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scenario {
    Healthy,
    CrashOf(usize),
    RestartOf(usize),
    PauseOf(usize),
    Isolate(usize),
    DeafDf,
    MuteDf,
    /// The first host's heartbeats do not reach the second.
    OneWay(usize, usize),
    CutBetweenGateways,
    /// Random one-way cuts, perhaps with a restart, a pause and heavy loss.
    Mixture,
    /// The DF is isolated while an arbiter restarts, so no majority can fence it.
    IsolateAndRestart,
    /// The DF is isolated, and the witness is paused at about the same time.
    IsolateAndPause,
    /// The DF's trunk fails, and may come back.
    TrunkOfDf,
    /// The backup dies; then the DF's trunk fails and comes back.
    TrunkOfLast,
    /// Both trunks fail, and one of them comes back.
    BothTrunks,
}

impl Scenario {
    pub(crate) const ALL: [Self; 22] = [
        Self::Healthy,
        Self::CrashOf(DF),
        Self::CrashOf(BACKUP),
        Self::CrashOf(WITNESS),
        Self::RestartOf(DF),
        Self::RestartOf(WITNESS),
        Self::PauseOf(DF),
        Self::PauseOf(BACKUP),
        Self::PauseOf(WITNESS),
        Self::Isolate(DF),
        Self::Isolate(BACKUP),
        Self::DeafDf,
        Self::MuteDf,
        Self::OneWay(DF, BACKUP),
        Self::OneWay(BACKUP, DF),
        Self::CutBetweenGateways,
        Self::Mixture,
        Self::IsolateAndRestart,
        Self::IsolateAndPause,
        Self::TrunkOfDf,
        Self::TrunkOfLast,
        Self::BothTrunks,
    ];

    /// Returns the scenario of a seed. Consecutive seeds cycle through all scenarios.
    pub(crate) fn of(seed: u64) -> Self {
        Self::ALL[usize::try_from(seed).unwrap() % Self::ALL.len()]
    }

    /// Whether the backup must take over quickly.
    pub(crate) const fn needs_takeover(self) -> bool {
        matches!(
            self,
            Self::CrashOf(DF)
                | Self::RestartOf(DF)
                | Self::Isolate(DF)
                | Self::DeafDf
                | Self::MuteDf
                | Self::TrunkOfDf
        )
    }

    fn faults(self, begin: u64, random: &mut Random) -> Vec<Fault> {
        let heal = begin + random.between(20 * MS, LONGEST);
        let heal = random.pick(&[Some(heal), None]);
        let back = Some(begin + random.between(2 * MS, 300 * MS));
        let resume = Some(begin + random.between(5 * MS, 120 * MS));
        let fault = |kind, host, end| Fault { kind, host, begin, end };
        let delayed = |fault: Fault, by: u64| Fault {
            begin: begin + by,
            end: fault.end.map(|end| end + by),
            ..fault
        };
        let cut = |from, to| fault(Cut(to), from, heal);
        let isolated = fault(Partition, DF, heal);
        match self {
            Self::Healthy => Vec::new(),
            Self::CrashOf(host) => vec![fault(Crash, host, None)],
            Self::RestartOf(host) => vec![fault(Crash, host, back)],
            Self::PauseOf(host) => vec![fault(Pause, host, resume)],
            Self::Isolate(host) => vec![fault(Partition, host, heal)],
            Self::DeafDf => vec![fault(Deaf, DF, heal)],
            Self::MuteDf => vec![fault(Mute, DF, heal)],
            Self::OneWay(from, to) => vec![cut(from, to)],
            Self::CutBetweenGateways => vec![cut(DF, BACKUP), cut(BACKUP, DF)],
            Self::Mixture => {
                let cuts = [cut(0, 1), cut(1, 0), cut(1, 2), cut(2, 1), cut(0, 2), cut(2, 0)];
                let mut faults: Vec<_> =
                    cuts.into_iter().filter(|_| random.below(10) < 4).collect();
                for (kind, end) in [(Crash, back), (Pause, resume)] {
                    let host = random.pick(&[DF, BACKUP, WITNESS]);
                    faults.extend((random.below(4) == 0).then_some(fault(kind, host, end)));
                }
                // Heavy loss must end: it keeps breaking leases, so the time without a forwarder has no bound.
                let (kind, end) = (Noise(random.pick(&[0, 0, 0, 10, 30])), Some(begin + LONGEST));
                let begin = begin - 100 * MS;
                faults.extend((0..VOTERS).map(|host| Fault { kind, host, begin, end }));
                faults
            }
            Self::IsolateAndRestart => {
                vec![isolated, fault(Crash, random.pick(&[BACKUP, WITNESS]), back)]
            }
            Self::IsolateAndPause => {
                vec![isolated, delayed(fault(Pause, WITNESS, resume), random.below(100 * MS))]
            }
            Self::TrunkOfDf => vec![fault(Trunk, DF, random.pick(&[back, None]))],
            Self::TrunkOfLast => {
                let flap = delayed(fault(Trunk, DF, back), random.below(200 * MS));
                vec![fault(Crash, BACKUP, None), flap]
            }
            Self::BothTrunks => {
                let host = random.pick(&[DF, BACKUP]);
                let both = [fault(Trunk, host, back), fault(Trunk, 1 - host, None)];
                both.map(|one| delayed(one, random.below(200 * MS))).into()
            }
        }
    }
}

/// Returns the timers before and after each tested change: slower, faster, between a short interval with a long lease
/// and the reverse, and to and from a lease of a second.
pub(crate) fn timer_changes() -> [(Failover, Failover); 6] {
    let [default, slow, long, short, lab] = [(5, 4), (40, 5), (10, 20), (30, 4), (100, 10)]
        .map(|(ms, multiplier)| Failover::new(Duration::from_millis(ms), multiplier).unwrap());
    [(default, slow), (slow, default), (long, short), (short, long), (default, lab), (lab, default)]
}

/// Writes the timers and faults of a lease class. The faults of the scenario come first.
pub(crate) fn write(plan: &mut Plan, seed: u64, random: &mut Random) {
    let (scenario, change) = match plan.class {
        Class::RetimedThenCrash => {
            (Scenario::Healthy, Some(plan.dimensions.in_turn("change", &[0, 1, 2, 3, 4, 5], seed)))
        }
        class => (
            plan.dimensions.in_turn("scenario", &Scenario::ALL, seed),
            (class == Class::Retimed)
                .then(|| plan.dimensions.draw("change", &[0, 1, 2, 3], &mut random.fork())),
        ),
    };
    let (from, to) = change.map_or((plan.timers, plan.timers), |at| timer_changes()[at]);
    plan.timers = from;
    let ready = plan.ready();
    let lead = if matches!(plan.class, Class::Retimed | Class::Retired) { 320 } else { 100 };
    let begin = ready + lead * MS + random.below(40 * MS);
    let (mut loss, mut calm_from) = (random.pick(&[0, 0, 0, 1]), None);
    plan.faults = scenario.faults(begin, random);
    let mut add = |kind: Kind, host, begin, end| plan.faults.push(Fault { kind, host, begin, end });
    match plan.class {
        Class::LeasesWithoutLog => (0..HOSTS).for_each(|host| add(LogStall, host, ready, None)),
        Class::Retired => {
            // The flap moves VLAN 1 away from its statically elected DF, so the last assignment has to move it back.
            add(Trunk, BACKUP, ready, Some(ready + 30 * MS));
            add(Remove, WITNESS, begin + random.below(300 * MS), None);
        }
        Class::Retimed => {
            let mut at = begin - 60 * MS + random.below(100 * MS);
            let undone = at + random.between(10 * MS, LONGEST);
            if random.below(2) == 0 {
                // One member learns of an earlier change late. The next member waits 100 ms before it proposes instead.
                at = begin - random.between(100 * MS, 320 * MS);
                let host = random.pick(&[DF, DF, BACKUP, WITNESS]);
                add(LogStall, host, at, Some(begin - 50 * MS + random.below(LONGEST)));
            }
            add(Retime(to), DF, at, random.pick(&[Some(undone), None]));
        }
        Class::RetimedThenCrash => {
            add(Crash, DF, begin + 1200 * MS, None);
            add(Retime(to), DF, begin, None);
            (loss, calm_from) = (0, Some(begin + 1000 * MS));
        }
        _ => {}
    }
    // A takeover switches the workers' tables, so slow workers would distort its statistics.
    let is_timed =
        matches!(plan.class, Class::Leases | Class::LeasesWithoutLog) && scenario.needs_takeover();
    for host in 0..VOTERS {
        add(Noise(loss), host, ready, calm_from);
        if !is_timed {
            add(SlowWorkers, host, ready, calm_from);
        }
    }
}
