//! What goes wrong in a run, in classes.

use std::time::Duration;

use bridge_model::topology::Failover;
use failover::Timing;

use crate::site::{Layout, VOTERS};
use crate::support::{MS, Random};

/// What befalls one host. When it ends, the host is started, repaired or undrained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Crash,
    /// SIGTERM.
    Stop,
    /// Its threads stall, while its workers go on.
    Pause,
    /// It is cut off from the other members. Its underlay works.
    Partition,
    /// It receives nothing from the other members.
    Deaf,
    /// The other members receive nothing from it.
    Mute,
    /// A fifth of its heartbeats is lost.
    Loss,
    Trunk,
    /// Its underlay link loses carrier.
    Dark,
    /// Its underlay link keeps carrier, and passes nothing.
    Blackhole,
    Drain,
    ForcedDrain,
    Drill,
    TrunkDrill,
    /// Its switch port keeps carrier, and passes nothing.
    PortDead,
    /// The port drops what the host sends.
    PortMute,
    /// The port sends the host nothing.
    PortDeaf,
    /// The port lacks one of the two VLANs.
    Pruned,
    /// The port reaches the server, and no other trunk.
    Apart,
    /// Its controller is down.
    Controller,
}

use Kind::{
    Apart, Blackhole, Controller, Crash, Dark, Deaf, Drain, Drill, ForcedDrain, Loss, Mute,
    Partition, Pause, PortDead, PortDeaf, PortMute, Pruned, Stop, Trunk, TrunkDrill,
};

/// The faults for which trunk probes withdraw a trunk.
pub(crate) const SILENT: [Kind; 3] = [PortDead, PortMute, PortDeaf];

const KINDS: [Kind; 14] = [
    Crash,
    Stop,
    Pause,
    Partition,
    Deaf,
    Mute,
    Loss,
    Trunk,
    Dark,
    Blackhole,
    Drain,
    ForcedDrain,
    Drill,
    TrunkDrill,
];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Fault {
    pub(crate) kind: Kind,
    pub(crate) host: usize,
    pub(crate) begin: u64,
    /// `None`: it lasts.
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
    /// Drills, also of one gateway while that of the other is not over.
    Drills,
    /// The new forwarder's trunk flaps just after a drain.
    FlapAfterDrain,
    /// One gateway is out, and the other's trunk flaps.
    LastGateway,
    /// All gateways lose the underlay.
    NoUnderlay,
    /// All gateways are drained. One restarts after the other is called back.
    Vacancy,
    /// Any two faults.
    Two,
    /// Any three faults.
    Three,
    /// Two of three gateways are drained in a row.
    TwoDrains,
    /// One switch port passes nothing, both ways or one way.
    Silent,
    /// The same in a network without traffic, where only a third trunk can tell which port it is.
    SilentAndQuiet,
    /// A switch port lacks a VLAN, or does not reach the other trunks.
    Misconfigured,
    /// A silent port and any other fault.
    SilentAndOther,
    /// Two faults of switch ports, and any third.
    PortsAndOther,
    /// Any two faults other than those of switch ports, on a site with trunk probes.
    ProbedTwo,
    /// The controller of one gateway fails, or those of two.
    NoController,
    /// A controller fails, with any other fault.
    ControllerAndOther,
    /// A gateway dies while every host is in a long compile.
    WhileCompiling,
    /// Any two faults during a stream of changes.
    TwoAmidChanges,
}

impl Class {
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

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) class: Class,
    pub(crate) layout: Layout,
    pub(crate) timers: Failover,
    pub(crate) faults: Vec<Fault>,
}

impl Plan {
    /// Every fourth seed has slow timers.
    pub(crate) fn new(class: Class, seed: u64, random: &mut Random) -> Self {
        let slow = Failover::new(Duration::from_millis(50), 20).unwrap();
        let timers = if seed % 4 == 3 { slow } else { Failover::DEFAULT };
        let layouts: &[Layout] = match class {
            Class::Switchover => &[Layout::Pair, Layout::Trio],
            Class::Process | Class::Link | Class::Two | Class::Three | Class::TwoAmidChanges => &[
                Layout::Pair,
                Layout::Pair,
                Layout::Trio,
                Layout::Mlag,
                Layout::Stp,
                Layout::Single,
            ],
            Class::NoController | Class::ControllerAndOther => {
                &[Layout::Pair, Layout::Trio, Layout::Mlag]
            }
            Class::WhileCompiling => &[Layout::Pair, Layout::Trio, Layout::Mlag, Layout::Stp],
            Class::TwoDrains => &[Layout::Trio],
            _ if class.has_probes() => &[Layout::Pair, Layout::Pair, Layout::Trio],
            _ => &[Layout::Pair],
        };
        let mut plan = Self { class, layout: random.pick(layouts), timers, faults: Vec::new() };
        plan.faults = plan.draw(random);
        plan
    }

    pub(crate) fn timing(&self) -> Timing {
        Timing::of(self.timers)
    }

    /// A time that is so many milliseconds on the default timers, and grows with the slack.
    pub(crate) fn scaled(&self, ms: u64) -> u64 {
        ms * MS + ms * u64::try_from(self.timing().slack.as_nanos()).unwrap() / 300
    }

    /// By then the cluster has gone from the static election to an assignment with backups.
    pub(crate) fn ready(&self) -> u64 {
        self.scaled(1600)
    }

    /// When the last fault begins or ends.
    pub(crate) fn last_change(&self) -> u64 {
        self.faults.iter().map(|fault| fault.end.unwrap_or(fault.begin)).max().unwrap_or(0)
    }

    /// When a host begins to compile a change of the site, and for how long.
    pub(crate) fn changes(&self, random: &mut Random) -> Vec<(u64, u64)> {
        match self.class {
            Class::WhileCompiling => vec![(self.ready() - MS, self.scaled(900))],
            Class::TwoAmidChanges => {
                let begins = self.faults.iter().flat_map(|fault| {
                    (0..10).map(|step| fault.begin + self.scaled(40 * step) - 5 * MS)
                });
                begins.map(|begin| (begin, random.between(MS, self.scaled(60)))).collect()
            }
            _ => Vec::new(),
        }
    }

    fn draw(&self, random: &mut Random) -> Vec<Fault> {
        let one = random.pick(&[0, 1]);
        let (other, start) = (1 - one, self.ready() + random.below(10 * MS));
        let within = |random: &mut Random, from, to| {
            self.scaled(from) + random.below(self.scaled(to - from))
        };
        let lasting = |kind, host, after| Fault { kind, host, begin: start + after, end: None };
        let passing = |kind, host, after, lasts| Fault {
            end: Some(start + after + lasts),
            ..lasting(kind, host, after)
        };
        match self.class {
            Class::Switchover => {
                let lasts = within(random, 300, 3000);
                vec![random.pick(&[lasting(Drain, one, 0), passing(Drain, one, 0, lasts)])]
            }
            Class::Process => vec![self.any(&KINDS[..7], start, random)],
            Class::Link => vec![self.any(&[Trunk, Dark, Blackhole], start, random)],
            Class::UnderlayReturns => {
                vec![passing(random.pick(&[Dark, Blackhole]), one, 0, within(random, 600, 1500))]
            }
            Class::Drills => {
                let before = random.pick(&[Drill, Drill, Drain, Stop]);
                let kind = random.pick(&[Drill, if before == Drill { Drill } else { TrunkDrill }]);
                let after = within(random, 50, 1800);
                let after = random.pick(&[after, after / 8]);
                vec![passing(before, other, 0, self.scaled(40)), lasting(kind, one, after)]
            }
            Class::FlapAfterDrain => {
                let flap = passing(Trunk, other, within(random, 20, 1000), within(random, 15, 500));
                vec![lasting(Drain, one, 0), flap]
            }
            Class::LastGateway => {
                let flap = passing(Trunk, other, within(random, 0, 500), within(random, 15, 500));
                vec![lasting(random.pick(&[Crash, Drain, Trunk]), one, 0), flap]
            }
            Class::NoUnderlay => {
                let after = random.pick(&[0, 0, self.scaled(500)]);
                let mut lose = |host, after| lasting(random.pick(&[Dark, Blackhole]), host, after);
                vec![lose(one, 0), lose(other, after)]
            }
            Class::TwoDrains => {
                let first = random.pick(&[0, 1, 2]);
                vec![
                    lasting(Drain, first, 0),
                    lasting(Drain, (first + 1 + one) % 3, within(random, 0, 400)),
                ]
            }
            Class::Vacancy => vec![
                passing(Drain, other, 0, self.scaled(1200)),
                lasting(ForcedDrain, one, self.scaled(400)),
                passing(
                    random.pick(&[Crash, Stop]),
                    one,
                    self.scaled(900),
                    within(random, 1000, 1500),
                ),
            ],
            Class::WhileCompiling => vec![lasting(Crash, one, 0)],
            Class::Two | Class::ProbedTwo | Class::TwoAmidChanges => {
                self.several(&[&KINDS, &KINDS], start, random)
            }
            Class::Three => self.several(&[&KINDS, &KINDS, &KINDS], start, random),
            Class::NoController => {
                let both = [
                    lasting(Controller, one, 0),
                    lasting(Controller, other, random.pick(&[0, self.scaled(500)])),
                ];
                both[..random.pick(&[1, 2])].to_vec()
            }
            Class::ControllerAndOther => self.several(&[&[Controller], &KINDS], start, random),
            Class::Silent => vec![self.any(&SILENT, start, random)],
            Class::SilentAndQuiet => vec![lasting(random.pick(&SILENT), one, self.scaled(500))],
            Class::Misconfigured => vec![lasting(random.pick(&[Pruned, Apart]), one, 0)],
            Class::SilentAndOther => self.several(&[&SILENT, &KINDS], start, random),
            Class::PortsAndOther => self.several(
                &[&SILENT, &[PortDead, PortMute, Pruned, Apart], &KINDS],
                start,
                random,
            ),
        }
    }

    /// One fault from each list, close together or far apart.
    fn several(&self, lists: &[&[Kind]], start: u64, random: &mut Random) -> Vec<Fault> {
        let fault = |kinds: &&[Kind]| {
            let spread = random.pick(&[30, 300, 1500]);
            self.any(kinds, start + random.below(self.scaled(spread)), random)
        };
        lists.iter().map(fault).collect()
    }

    fn any(&self, kinds: &[Kind], begin: u64, random: &mut Random) -> Fault {
        let kind = random.pick(kinds);
        let hosts = if KINDS[..7].contains(&kind) { 0..VOTERS } else { self.layout.gateways() };
        let host = random.pick(&hosts.collect::<Vec<_>>());
        let longest = random.pick(&[60, 400, 2000]);
        let end = begin + self.scaled(15) + random.below(self.scaled(longest));
        let lasts = !matches!(kind, Pause | Deaf | Mute | Loss) && random.below(3) == 0;
        Fault { kind, host, begin, end: (!lasts).then_some(end) }
    }
}
