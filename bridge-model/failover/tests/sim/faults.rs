//! The classes of faults, and the plan of a run.

mod kinds;

use std::ops::Range;
use std::time::Duration;

use bridge_model::topology::Failover;
use failover::Timing;

use self::Kind::{
    Apart, Blackhole, Controller, Crash, Dark, Deaf, Drain, Drill, ForcedDrain, Loss, Mute,
    Partition, Pause, PortDead, PortMute, Pruned, Stop, Trunk, TrunkDrill,
};
pub(crate) use self::kinds::{KINDS, Kind, OF_A_PORT, POWER_OFF, SILENT};
use crate::dimensions::Dimensions;
use crate::gaps::Bound;
use crate::scenarios::Script;
use crate::site::{Arbitration, Bfd, EXTERNAL, HOSTS, Layout, VOTERS, VTEPS};
use crate::support::{MS, Random};
use crate::{lease_faults, racks, rebalance, tree};

/// The time between two changes of [`Kind::Churn`], in milliseconds on the default timers.
pub(crate) const CHURN: u64 = 700;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Fault {
    pub(crate) kind: Kind,
    pub(crate) host: usize,
    pub(crate) begin: u64,
    /// When the fault ends; `None` if it is permanent.
    pub(crate) end: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// One drain, and perhaps the undrain.
    Switchover,
    /// One fault of a process or of its heartbeats.
    Process,
    /// One fault of a trunk or of the underlay.
    Link,
    /// An underlay fails for long enough that the other gateway takes over, and is repaired.
    UnderlayReturns,
    /// Drills, including one that begins while the other gateway's drill is still running.
    Drills,
    /// The new forwarder's trunk flaps just after a drain.
    FlapAfterDrain,
    /// One gateway is crashed, drained or without its trunk, and the other gateway's trunk flaps.
    LastGateway,
    /// All gateways lose the underlay.
    NoUnderlay,
    /// All gateways are drained. One restarts after the other is undrained, perhaps without claims or a usable store.
    Vacancy,
    /// Any two faults.
    Two,
    /// Any three faults.
    Three,
    /// Two of three gateways are drained in a row.
    TwoDrains,
    /// One switch port passes nothing, both ways or one way, while some hosts are in a long compile.
    Silent,
    /// A silent switch port in an idle network, where only a third trunk can identify the port.
    SilentAndQuiet,
    /// A switch port does not reach the other trunks.
    Misconfigured,
    /// A silent port and any other fault.
    SilentAndOther,
    /// Two faults of switch ports, and any third.
    PortsAndOther,
    /// Any two faults other than those of switch ports, on a site with trunk probes.
    ProbedTwo,
    /// One or two gateways lose their controller.
    NoController,
    /// A controller fails, with any other fault.
    ControllerAndOther,
    /// A gateway dies or loses a link while every host is in a long compile.
    WhileCompiling,
    /// Any two faults during a stream of changes.
    TwoAmidChanges,
    /// Any two faults, on gateways that appear as one anycast VTEP to an external VTEP.
    Anycast,
    /// The management switch fails.
    NoManagement,
    /// The management switch fails, and then a gateway or its trunk.
    NoManagementAndOther,
    /// Shared switches fail twice, and a gateway has a fault.
    Switches,
    /// A gateway boots from an empty, old, torn or cloned disk, with or without management.
    WrongDisk,
    /// A gateway boots from an empty, old, torn or cloned disk between two other faults.
    WrongDiskAndOther,
    /// Two faults while a disk is full or hung.
    FullDisk,
    /// Hosts join one by one, and one crashes at any step.
    Forming,
    /// The third voter is removed, and a host crashes at any step.
    Shrinking,
    /// The last gateway founds a new cluster.
    Refounded,
    /// The operator runs `forward-alone` on the last gateway.
    Alone,
    /// Without a witness, a gateway gives its VLANs up.
    TwoBoxes,
    /// Without a witness, any three temporary faults occur.
    TwoBoxesAndThree,
    /// A gateway stops cleanly while the witness is down.
    WitnessDown,
    /// An end host replays and forges claims.
    Forgery,
    /// An end host replays and forges claims during two faults.
    ForgeryAndOther,
    /// Any three temporary faults occur while the witness or the management switch stays off.
    Degraded,
    /// A [`Scenario`](lease_faults::Scenario) amid late and lost heartbeats. The lease classes begin with this one.
    Leases,
    /// Like `Leases`, while the log reaches no host.
    LeasesWithoutLog,
    /// Like `Leases`, while the witness is removed, which leaves no arbiters.
    Retired,
    /// Like `Leases`, while the timers change and perhaps change back.
    Retimed,
    /// The timers change on a healthy cluster, and later a gateway crashes.
    RetimedThenCrash,
    /// One gateway's underlay is silent, whatever peers run BFD. This class and the next two model next hops.
    SilentUnderlay,
    /// Like `SilentUnderlay`, with two faults of any gateway.
    SilentUnderlayAndOther,
    /// The underlay is silent for both gateways, perhaps from the start or during a stall.
    EquallySilent,
    /// A rebalance after drains.
    Rebalance,
    /// Like `Rebalance`, with one or two faults while it runs.
    RebalanceAndOther,
    /// A switch port fails for one VLAN or all, with or without trunk probes and a witness.
    Port,
    /// Like `Port`, with two faults of any gateway.
    PortAndOther,
    /// One fault in [`Layout::Ring`], and its repair.
    Ring,
    RingThree,
    /// One fault in [`Layout::Span`], and its repair.
    Span,
    SpanThree,
    /// A switch port lacks a VLAN while another is added and removed.
    PortAmidChanges,
    /// A VM's floods exceed the storm control of the forwarder's switch port.
    Storm,
    /// One gateway is stopped, drained or fails just after the other has started or been repaired.
    AfterRepair,
    /// Each direction of each link fails, and each voter restarts, on its own. Only safety is checked.
    Links,
    /// A gateway of a pseudowire stops, and the switch ports run bridge assurance or loop guard.
    Guarded,
    /// The switch of two gateways loses its uplink, for one VLAN or all, with or without trunk probes.
    Rack,
    /// Two gateways reach only each other on the underlay, or their only other peer is off.
    LostPeers,
    /// One event calls for new assignments while [compiles are slow](crate::slow_compiles).
    SlowCompiles,
}

/// The gateways expected to forward at the end of a run, among those that run, have a trunk and are not drained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expectation {
    /// The gateways that reach a majority of the original cluster.
    Majority,
    /// Every gateway that runs, has a trunk and is not drained.
    Survivor,
    /// No gateway is required to forward.
    Nothing,
}

/// Faults that are scheduled relative to the n-th cluster step. A step is a log commit, or a gateway's decision to
/// compile.
#[derive(Clone, Debug)]
pub(crate) struct Trigger {
    /// The time from which cluster steps are counted.
    pub(crate) from: u64,
    pub(crate) steps: u64,
    pub(crate) faults: Vec<Fault>,
}

impl Class {
    const fn layouts(self) -> &'static [Layout] {
        match self {
            Self::Switchover | Self::Refounded | Self::Rebalance => &[Layout::Pair, Layout::Trio],
            Self::Process | Self::Link | Self::Two | Self::Three | Self::TwoAmidChanges => &[
                Layout::Pair,
                Layout::Pair,
                Layout::Trio,
                Layout::Mlag,
                Layout::Stp,
                Layout::Single,
            ],
            Self::NoController | Self::ControllerAndOther | Self::RebalanceAndOther => {
                &[Layout::Pair, Layout::Trio, Layout::Mlag]
            }
            Self::WhileCompiling
            | Self::NoManagement
            | Self::NoManagementAndOther
            | Self::Switches
            | Self::WrongDisk
            | Self::WrongDiskAndOther
            | Self::FullDisk
            | Self::Forming
            | Self::Shrinking
            | Self::Alone
            | Self::SilentUnderlay
            | Self::SilentUnderlayAndOther
            | Self::Forgery
            | Self::ForgeryAndOther => &[Layout::Pair, Layout::Trio, Layout::Mlag, Layout::Stp],
            Self::TwoBoxes | Self::TwoBoxesAndThree | Self::Degraded | Self::WitnessDown => {
                &[Layout::Pair, Layout::Pair, Layout::Mlag, Layout::Stp]
            }
            Self::LostPeers => &[Layout::Trio, Layout::Trio, Layout::Pair, Layout::Mlag],
            Self::Anycast | Self::EquallySilent => &[Layout::Pair, Layout::Mlag],
            Self::Port | Self::PortAndOther | Self::PortAmidChanges => {
                &[Layout::Pair, Layout::Trio, Layout::Stp]
            }
            Self::Storm | Self::Links | Self::SlowCompiles => {
                &[Layout::Pair, Layout::Pair, Layout::Trio]
            }
            Self::AfterRepair => &[Layout::Pair, Layout::Pair, Layout::Mlag, Layout::Stp],
            Self::TwoDrains => &[Layout::Trio],
            Self::Rack => &[Layout::Trio, Layout::Quad],
            Self::Ring | Self::RingThree => &[Layout::Ring],
            Self::Span | Self::SpanThree | Self::Guarded => &[Layout::Span],
            _ if self.has_probes() => &[Layout::Pair, Layout::Pair, Layout::Trio],
            _ => &[Layout::Pair],
        }
    }

    /// Whether the faults of the class come from [`Plan::draw`].
    pub(crate) const fn is_about_leases(self) -> bool {
        self as u8 <= Self::Anycast as u8
            || matches!(self, Self::Rebalance | Self::RebalanceAndOther)
    }

    /// Whether the class has a [`Scenario`](lease_faults::Scenario), and chooses its own timers.
    const fn has_scenario(self) -> bool {
        Self::Leases as u8 <= self as u8 && self as u8 <= Self::RetimedThenCrash as u8
    }

    /// The dimensions of which `./scripts/sim --failover --enumerate` runs each combination.
    pub(crate) const fn enumerated(self) -> &'static [&'static str] {
        match self {
            Self::Ring | Self::Span => &[
                "timers",
                "version",
                "failure",
                "trees",
                "auto_edge",
                "alternate_agrees",
                "root",
                "costs",
                "probes",
            ],
            Self::Degraded => &["lost", "host1", "kind1", "host2", "kind2", "host3", "kind3"],
            _ => &[],
        }
    }

    pub(crate) const fn is_about_a_port(self) -> bool {
        matches!(self, Self::Port | Self::PortAndOther | Self::PortAmidChanges | Self::Rack)
    }

    pub(crate) const fn watches_next_hops(self) -> bool {
        matches!(
            self,
            Self::SilentUnderlay
                | Self::SilentUnderlayAndOther
                | Self::EquallySilent
                | Self::LostPeers
        )
    }

    pub(crate) const fn has_probes(self) -> bool {
        matches!(
            self,
            Self::Silent
                | Self::SilentAndQuiet
                | Self::Misconfigured
                | Self::SilentAndOther
                | Self::PortsAndOther
                | Self::ProbedTwo
        )
    }
}

#[derive(Clone, Copy, Debug)]
enum Timers {
    Default,
    /// A quarter of the default rate. Heartbeats take most of the CPU time of a run.
    Relaxed,
    Slow,
}

impl Timers {
    const fn of(class: Class) -> &'static [Self] {
        match class {
            _ if class.has_scenario() => &[Self::Default],
            _ if class.is_about_leases() => {
                &[Self::Default, Self::Default, Self::Default, Self::Slow]
            }
            _ => &[Self::Default, Self::Relaxed, Self::Relaxed, Self::Slow],
        }
    }

    fn failover(self) -> Failover {
        match self {
            Self::Default => Failover::DEFAULT,
            Self::Relaxed => Failover::new(Duration::from_millis(20), 3).unwrap(),
            Self::Slow => Failover::new(Duration::from_millis(50), 20).unwrap(),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) class: Class,
    pub(crate) dimensions: Dimensions,
    pub(crate) layout: Layout,
    pub(crate) arbitration: Arbitration,
    pub(crate) bfd: Bfd,
    pub(crate) has_probes: bool,
    has_learning_vteps: bool,
    pub(crate) tree: Option<tree::Setup>,
    /// The gateways that share a [rack](crate::racks).
    pub(crate) rack: Option<[usize; 2]>,
    pub(crate) timers: Failover,
    pub(crate) faults: Vec<Fault>,
    pub(crate) trigger: Option<Trigger>,
    pub(crate) expectation: Expectation,
    /// The time from which no VLAN may lack a forwarder for longer than a hand-over takes.
    pub(crate) seamless_from: Option<u64>,
}

impl Plan {
    /// Draws the plan of a seed, with some dimensions [pinned](Dimensions::pinned). The run goes on with its generator.
    pub(crate) fn new(class: Class, seed: u64, pins: &str) -> (Self, Random) {
        let random = &mut Random::new(seed << 8 | class as u64);
        let mut dimensions = Dimensions::pinned(pins);
        let timers = dimensions.draw("timers", Timers::of(class), &mut random.fork()).failover();
        let expectation = match class {
            Class::NoManagement
            | Class::NoManagementAndOther
            | Class::Refounded
            | Class::Alone
            | Class::WitnessDown
            | Class::Degraded => Expectation::Survivor,
            _ => Expectation::Majority,
        };
        let layout = dimensions.draw("layout", class.layouts(), random);
        let mut plan = Self {
            class,
            dimensions,
            layout,
            arbitration: Arbitration::Majority,
            bfd: Bfd::All,
            has_probes: class.has_probes(),
            has_learning_vteps: false,
            tree: None,
            rack: None,
            timers,
            faults: Vec::new(),
            trigger: None,
            seamless_from: None,
            expectation,
        };
        match plan.draw(random) {
            Some(faults) => plan.faults = faults,
            None if class.has_scenario() => lease_faults::write(&mut plan, seed, random),
            None if class == Class::LostPeers => crate::peers::write_faults(&mut plan, random),
            None if matches!(layout, Layout::Ring | Layout::Span) => {
                tree::write_faults(&mut plan, seed, random);
            }
            None if class == Class::SlowCompiles => {
                crate::slow_compiles::write_faults(&mut plan, seed, random);
            }
            None if class == Class::Rack => racks::write_faults(&mut plan, random),
            None => Script::write(&mut plan, random),
        }
        // A VTEP would answer the gateway that is meant to be silent for lack of other peers.
        let silences_peers =
            class == Class::EquallySilent && plan.faults.iter().any(|one| one.host == HOSTS - 1);
        plan.has_learning_vteps = !plan.has_anycast() && !silences_peers && random.below(2) == 0;
        plan.dimensions.record("arbitration", plan.arbitration);
        plan.dimensions.record("bfd", plan.bfd);
        plan.dimensions.record("probes", plan.has_probes);
        plan.dimensions.record("vteps", plan.has_learning_vteps);
        plan.dimensions.assert_pins_are_used();
        (plan, random.clone())
    }

    pub(crate) fn has(&self, kinds: &[Kind]) -> bool {
        self.faults.iter().any(|fault| kinds.contains(&fault.kind))
    }

    pub(crate) fn has_anycast(&self) -> bool {
        self.class == Class::Anycast
    }

    pub(crate) const fn learning_vteps(&self) -> Range<usize> {
        if self.has_learning_vteps { VTEPS } else { 0..0 }
    }

    pub(crate) fn vteps(&self) -> Range<usize> {
        if self.has_anycast() { EXTERNAL..EXTERNAL + 1 } else { self.learning_vteps() }
    }

    /// Returns the locations that have VMs which stay there.
    pub(crate) fn vm_locations(&self) -> impl Iterator<Item = usize> + use<> {
        self.layout.forwarding_hosts().chain(self.has_anycast().then_some(EXTERNAL))
    }

    /// Returns the timers that the operator wants in the site at time `now`.
    pub(crate) fn timers_at(&self, now: u64) -> Failover {
        let changed = self.faults.iter().find_map(|fault| match fault.kind {
            Kind::Retime(timers) if (fault.begin..fault.end.unwrap_or(u64::MAX)).contains(&now) => {
                Some(timers)
            }
            _ => None,
        });
        changed.unwrap_or(self.timers)
    }

    /// Whether the site has the VLAN of [`Kind::Churn`] at time `now`.
    pub(crate) fn has_third_vlan(&self, now: u64) -> bool {
        let churn = self.faults.iter().find(|one| one.kind == Kind::Churn && one.end > Some(now));
        churn.is_some_and(|one| now >= one.begin && now / self.scaled(CHURN) % 2 == 1)
    }

    pub(crate) fn timing(&self) -> Timing {
        Timing::of(self.timers)
    }

    /// Converts `ms` milliseconds on the default timers to nanoseconds, scaled with the slack.
    pub(crate) fn scaled(&self, ms: u64) -> u64 {
        ms * MS + ms * u64::try_from(self.timing().slack.as_nanos()).unwrap() / 300
    }

    /// Returns the time by which the cluster has gone from the static election to an assignment with backups.
    pub(crate) fn ready(&self) -> u64 {
        self.scaled(1600)
    }

    /// When the last fault begins or ends.
    pub(crate) fn last_change(&self) -> u64 {
        self.faults.iter().map(|fault| fault.end.unwrap_or(fault.begin)).max().unwrap_or(0)
    }

    /// Returns the time by which all effects of the faults are over. Claims take longer than leases.
    pub(crate) fn end(&self) -> u64 {
        let detection = match self.class {
            Class::LostPeers => self.scaled(Bound::LostVteps.ms()),
            class if class.watches_next_hops() => self.silence_found(),
            class if class.is_about_a_port() => self.scaled(Bound::MissingVlan.ms()),
            _ => 0,
        };
        self.last_change()
            + detection
            + self.scaled(if self.expectation == Expectation::Survivor { 6000 } else { 4500 })
    }

    /// Returns the start time and duration of each compile of a site change.
    pub(crate) fn changes(&self, random: &mut Random) -> Vec<(u64, u64)> {
        match self.class {
            Class::WhileCompiling => vec![(self.ready() - MS, self.scaled(900))],
            Class::Silent if random.below(2) == 0 => vec![(self.ready() - MS, self.scaled(900))],
            Class::TwoAmidChanges => {
                let begins = self.faults.iter().flat_map(|fault| {
                    (0..10).map(|step| fault.begin + self.scaled(40 * step) - 5 * MS)
                });
                begins.map(|begin| (begin, random.between(MS, self.scaled(60)))).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Draws random faults for the class; `None` for a lease class or one with a [`Script`].
    fn draw(&self, random: &mut Random) -> Option<Vec<Fault>> {
        let one = random.pick(&[0, 1]);
        let (other, start) = (1 - one, self.ready() + random.below(10 * MS));
        let within = |random: &mut Random, from, to| {
            self.scaled(from) + random.below(self.scaled(to - from))
        };
        let permanent = |kind, host, after| Fault { kind, host, begin: start + after, end: None };
        let temporary = |kind, host, after, lasts| Fault {
            end: Some(start + after + lasts),
            ..permanent(kind, host, after)
        };
        Some(match self.class {
            Class::Switchover => {
                let lasts = within(random, 300, 3000);
                vec![random.pick(&[permanent(Drain, one, 0), temporary(Drain, one, 0, lasts)])]
            }
            Class::Process => vec![self.any(&KINDS[..7], start, random)],
            Class::Link => vec![self.any(&[Trunk, Dark, Blackhole], start, random)],
            Class::UnderlayReturns => {
                // Some faults outlast the new forwarder's late round, which announces the VMs too.
                let lasts = within(random, 600, 1500) * random.pick(&[1, 12]);
                vec![temporary(random.pick(&[Dark, Blackhole]), one, 0, lasts)]
            }
            Class::Drills => {
                let before = random.pick(&[Drill, Drill, Drain, Stop]);
                let kind = random.pick(&[Drill, if before == Drill { Drill } else { TrunkDrill }]);
                let after = within(random, 50, 1800);
                let after = random.pick(&[after, after / 8]);
                vec![temporary(before, other, 0, self.scaled(40)), permanent(kind, one, after)]
            }
            Class::FlapAfterDrain => {
                let flap =
                    temporary(Trunk, other, within(random, 20, 1000), within(random, 15, 500));
                vec![permanent(Drain, one, 0), flap]
            }
            Class::LastGateway => {
                let flap = temporary(Trunk, other, within(random, 0, 500), within(random, 15, 500));
                vec![permanent(random.pick(&[Crash, Drain, Trunk]), one, 0), flap]
            }
            Class::NoUnderlay => {
                let after = random.pick(&[0, 0, self.scaled(500)]);
                let mut lose =
                    |host, after| permanent(random.pick(&[Dark, Blackhole]), host, after);
                vec![lose(one, 0), lose(other, after)]
            }
            Class::TwoDrains => {
                let first = random.pick(&[0, 1, 2]);
                vec![
                    permanent(Drain, first, 0),
                    permanent(Drain, (first + 1 + one) % 3, within(random, 0, 400)),
                ]
            }
            Class::Rebalance | Class::RebalanceAndOther => rebalance::faults(self, start, random),
            Class::Vacancy => self.vacancy(one, start, random),
            Class::WhileCompiling => vec![permanent(random.pick(&[Crash, Trunk, Dark]), one, 0)],
            Class::Two | Class::Anycast | Class::ProbedTwo | Class::TwoAmidChanges => {
                self.several(&[&KINDS, &KINDS], start, random)
            }
            Class::Three => self.several(&[&KINDS, &KINDS, &KINDS], start, random),
            Class::NoController => {
                let both = [
                    permanent(Controller, one, 0),
                    permanent(Controller, other, random.pick(&[0, self.scaled(500)])),
                ];
                both[..random.pick(&[1, 2])].to_vec()
            }
            Class::ControllerAndOther => self.several(&[&[Controller], &KINDS], start, random),
            Class::Silent => vec![self.any(&SILENT, start, random)],
            Class::SilentAndQuiet => vec![permanent(random.pick(&SILENT), one, self.scaled(500))],
            Class::Misconfigured => vec![permanent(Apart, one, 0)],
            Class::SilentAndOther => self.several(&[&SILENT, &KINDS], start, random),
            Class::PortsAndOther => self.several(
                &[&SILENT, &[PortDead, PortMute, Pruned, Apart], &KINDS],
                start,
                random,
            ),
            _ => return None,
        })
    }

    fn vacancy(&self, host: usize, start: u64, random: &mut Random) -> Vec<Fault> {
        let at = |ms| start + self.scaled(ms);
        let fault = |kind, host, begin, end| Fault { kind, host, begin: at(begin), end };
        let restart = random.pick(&[Crash, Stop, Kind::DamagedStore, Kind::DamagedStore]);
        let mut faults = vec![
            fault(Drain, 1 - host, 0, Some(at(1200))),
            fault(ForcedDrain, host, 400, None),
            fault(restart, host, 900, Some(random.between(at(1900), at(2400)))),
        ];
        if restart == Kind::DamagedStore {
            faults.extend(
                [Partition, Blackhole, Apart].map(|kind| fault(kind, host, 1800, Some(at(3800)))),
            );
        }
        faults
    }

    /// Draws one random fault from each list of kinds. The faults may begin close together or far apart.
    fn several(&self, lists: &[&[Kind]], start: u64, random: &mut Random) -> Vec<Fault> {
        let fault = |kinds: &&[Kind]| {
            let spread = random.pick(&[30, 300, 1500]);
            self.any(kinds, start + random.below(self.scaled(spread)), random)
        };
        lists.iter().map(fault).collect()
    }

    pub(crate) fn any(&self, kinds: &[Kind], begin: u64, random: &mut Random) -> Fault {
        let kind = random.pick(kinds);
        let hosts = if KINDS[..7].contains(&kind) { 0..VOTERS } else { self.layout.gateways() };
        let host = random.pick(&hosts.collect::<Vec<_>>());
        let longest = random.pick(&[60, 400, 2000]);
        let end = begin + self.scaled(15) + random.below(self.scaled(longest));
        let lasts = !matches!(kind, Pause | Deaf | Mute | Loss) && random.below(3) == 0;
        Fault { kind, host, begin, end: (!lasts).then_some(end) }
    }
}
