//! The kinds of faults.

use bridge_model::topology::Failover;

use self::Kind::{
    Blackhole, Crash, Dark, Deaf, Drain, Drill, ForcedDrain, Loss, Mute, Partition, Pause,
    PortDead, PortDeaf, PortMute, Pruned, Stop, Trunk, TrunkDrill,
};

/// A kind of fault on one host. When the fault ends, the host is started, repaired or undrained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Crash,
    /// The process receives SIGTERM.
    Stop,
    /// The host's threads stall while its workers keep running.
    Pause,
    /// The management link is cut, and the underlay passes everything except the host's heartbeats.
    Partition,
    /// Like `Partition`, for received packets only.
    Deaf,
    /// Like `Partition`, for sent packets only.
    Mute,
    /// A fifth of the host's heartbeats is lost.
    Loss,
    Trunk,
    /// The underlay link loses carrier.
    Dark,
    /// The underlay link keeps carrier but passes nothing.
    Blackhole,
    /// Like `Blackhole`, for sent frames only.
    UnderlayMute,
    /// Like `Blackhole`, for received frames only.
    UnderlayDeaf,
    /// The host's underlay switch has lost its uplink. Hosts with this fault share that switch.
    UnderlayRack,
    Drain,
    ForcedDrain,
    Undrain,
    /// The operator runs `sluice rebalance` on the host.
    Rebalance,
    Drill,
    TrunkDrill,
    /// The host's switch port keeps carrier but passes nothing.
    PortDead,
    /// The port drops what the host sends.
    PortMute,
    /// The port sends the host nothing.
    PortDeaf,
    /// The port lacks one of the two VLANs.
    Pruned,
    /// Like `Pruned`, for what the host sends only.
    PrunedMute,
    /// Like `Pruned`, for what the host receives only.
    PrunedDeaf,
    /// The host's switch port reaches the server, but no other trunk.
    Apart,
    /// The operator adds and removes a third VLAN, again and again.
    Churn,
    /// A VM of the host floods the first VLAN, and the forwarder's switch port drops this percentage of all floods.
    Storm(u64),
    /// The host's controller is down.
    Controller,
    /// The host's management link is cut.
    Management,
    /// The management switch, which all hosts share, is off. The next two variants are the other shared switches.
    ManagementSwitch,
    UnderlaySwitch,
    TrunkSwitch,
    /// The host crashes, and boots with its site file and no state.
    EmptyDisk,
    /// The host crashes, and boots from a backup of any age.
    OldDisk,
    /// The host crashes, and boots with files of different ages. Its store may be damaged.
    TornDisk,
    /// The host crashes, and boots with a damaged store.
    DamagedStore,
    /// The host crashes, and boots with the state folder of another gateway.
    ClonedState,
    /// Like `ClonedState`, with that gateway's node file too. Packets for the shared addresses reach the original.
    ClonedDisk,
    /// The host can write only to the log's reserved space.
    FullDisk,
    /// The host can write nothing, and follows the log in memory.
    HungDisk,
    /// The operator stops the host, and moves `state/cluster` aside.
    Refound,
    /// The operator runs `sluice cluster forward-alone`, and runs it with `--undo` when the fault ends.
    ForwardAlone,
    /// The host joins the original cluster.
    Join,
    /// The operator removes the host with `sluice cluster remove`.
    Remove,
    DeleteTrunk,
    /// The operator deletes the trunks of all other hosts from the site of this host's cluster.
    DeleteOtherTrunks,
    /// An end host replays and forges claims.
    Forgery,
    /// Like `Mute`, towards this one host only.
    Cut(usize),
    /// The host's heartbeats are late by up to 40 ms in 3 % of cases, and this percentage is lost. Unlike `Loss`, the
    /// fault hits the copies on both paths alike.
    Noise(u64),
    /// Each of the host's workers switches to new tables, and sends announcements, up to 30 ms late.
    SlowWorkers,
    /// Each compile of the host outlasts the grace time of the arbiters.
    SlowCompiles,
    /// The host neither receives nor proposes log entries, while its heartbeats pass.
    LogStall,
    /// The operator sets these timers in the site, and restores the previous ones when the fault ends.
    Retime(Failover),
    /// The host's workers stall, and its links stay up.
    StalledWorkers,
    /// The underlay loses what the host sends to the other gateway.
    ToSibling,
    /// This one of [two switches](crate::tree) is off.
    SwitchOff(usize),
    /// The host's cable to this switch is pulled.
    Cable(usize),
    /// That cable keeps carrier, and loses what the switch sends.
    CableFrom(usize),
    CableTo(usize),
}

impl Kind {
    /// Returns the per-host fault that the failure of a shared switch causes.
    pub(crate) const fn on_each_host(self) -> Option<Self> {
        match self {
            Self::ManagementSwitch => Some(Self::Management),
            Self::UnderlaySwitch => Some(Dark),
            Self::TrunkSwitch => Some(Trunk),
            _ => None,
        }
    }
}

/// The faults for which trunk probes withdraw a trunk.
pub(crate) const SILENT: [Kind; 3] = [PortDead, PortMute, PortDeaf];

/// The faults for which a trunk, or one of its VLANs, is withdrawn.
pub(crate) const OF_A_PORT: [Kind; 6] =
    [PortDead, PortMute, PortDeaf, Pruned, Kind::PrunedMute, Kind::PrunedDeaf];

/// The faults that end the process at once, and start it when they end.
pub(crate) const POWER_OFF: [Kind; 8] = [
    Kind::DamagedStore,
    Crash,
    Kind::EmptyDisk,
    Kind::OldDisk,
    Kind::TornDisk,
    Kind::ClonedState,
    Kind::ClonedDisk,
    Kind::Refound,
];

pub(crate) const KINDS: [Kind; 14] = [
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
