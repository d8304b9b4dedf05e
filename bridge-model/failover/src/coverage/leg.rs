//! Legs, and the one list of what can be wrong with them. A leg is a trunk on one host.

use std::collections::BTreeMap;

use bridge_model::topology::{Topology, VlanSet};
use bridge_model::types::{Name, VlanId};

use crate::vids::Vids;

/// The state of one VLAN on one leg. If several apply, the first counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LegState {
    /// Nobody hears the host.
    Absent,
    NotProgrammed,
    /// Loop detection or a guard has blocked the VLAN.
    Blocked,
    NoUnderlay,
    /// The trunk has no carrier, no LAG member in use or no running worker.
    Down,
    Silent,
    Missing,
    TreeBlocked,
    /// The host reaches none of the VLAN's far peers, and a sibling does.
    CutOff,
    /// The tree is about to open a port that some end hosts may need.
    Converging,
    Doubtful,
    /// The host takes no VLAN over, but may go on forwarding as a last resort.
    Resigned,
    /// A sibling reaches a peer of the VLAN that the host does not.
    Lacking,
    /// An external VTEP still sends the VNI that the VLAN's bridge had before.
    StaleVni,
    /// The host reaches no peer that the VLAN leads to. Those peers may just be off.
    NoTunnel,
    /// The tree has opened both ends of a pseudowire, which is therefore the path between the switches.
    Interconnecting,
    /// A pseudowire joins the trunk to the other host's, and the VLAN uses whichever the tree leaves open.
    Joined,
    Passing,
    /// Nothing is known against the leg.
    Assumed,
}

impl LegState {
    /// The states that members report, each with its word on the wire.
    pub const REPORTED: [(Self, &'static str); 15] = [
        (Self::Blocked, "blocked"),
        (Self::NoUnderlay, "no-underlay"),
        (Self::Down, "down"),
        (Self::Silent, "silent"),
        (Self::Missing, "missing"),
        (Self::TreeBlocked, "tree-blocked"),
        (Self::CutOff, "cut-off"),
        (Self::Converging, "converging"),
        (Self::Doubtful, "doubtful"),
        (Self::Lacking, "lacking"),
        (Self::StaleVni, "stale-vni"),
        (Self::NoTunnel, "no-tunnel"),
        (Self::Interconnecting, "interconnecting"),
        (Self::Joined, "joined"),
        (Self::Passing, "passing"),
    ];

    /// Whether a VLAN may be moved to a leg in this state.
    pub const fn is_usable(self) -> bool {
        matches!(
            self,
            Self::StaleVni
                | Self::NoTunnel
                | Self::Interconnecting
                | Self::Joined
                | Self::Passing
                | Self::Assumed
        )
    }

    /// Whether frames are lost even if the tables forward them.
    pub const fn loses_frames(self) -> bool {
        matches!(self, Self::Down | Self::Silent | Self::Missing | Self::TreeBlocked | Self::CutOff)
    }

    /// Says why frames may not pass on a leg. `vlans` is a noun or pronoun for the VLANs.
    pub fn describe(self, host: &Name, trunk: &Name, vlans: &str) -> String {
        match self {
            Self::Absent => format!("{host} does not answer"),
            Self::NotProgrammed => format!("{host} does not run the whole site"),
            Self::Blocked => format!("{host} has blocked {vlans} on {trunk}"),
            Self::NoUnderlay => format!("{host} has lost its underlay"),
            Self::Down => format!("trunk {trunk} does not work on {host}"),
            Self::Silent => format!("the switch port of {trunk} passes nothing"),
            Self::Missing => format!("the switch port of {trunk} does not carry {vlans}"),
            Self::TreeBlocked => format!("spanning tree has not opened the switch port of {trunk}"),
            Self::Converging => format!("spanning tree is still opening a path for {vlans}"),
            Self::Doubtful => format!("probes are lost between {trunk} and another trunk"),
            Self::Resigned => format!("the trunk, underlay or controller of {host} does not work"),
            Self::CutOff => format!("{host} reaches no VTEP for {vlans}, unlike another gateway"),
            Self::Lacking => format!("{host} lacks VTEPs for {vlans} that another gateway reaches"),
            Self::StaleVni => "a VTEP still sends the former VNI".to_owned(),
            Self::NoTunnel => format!("{host} reaches no compute host or VTEP for {vlans}"),
            Self::Interconnecting | Self::Joined | Self::Passing | Self::Assumed => {
                format!("{host} has a working trunk, but is not the forwarder")
            }
        }
    }
}

/// A host's report on one of its trunks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrunkReport {
    /// The VLANs that the workers forward on the trunk.
    pub forwarded: VlanSet,
    /// The VLANs in each state. The sets may overlap.
    pub states: BTreeMap<LegState, VlanSet>,
    /// The VLANs whose bridge has nothing but its link: its tunnels are down, or the controller names no VTEP for it.
    pub without_vteps: VlanSet,
}

/// A host's reports, by trunk.
pub type TrunkReports = BTreeMap<Name, TrunkReport>;

impl TrunkReport {
    pub fn state(&self, vid: VlanId) -> LegState {
        let found = self.states.iter().find(|(_, vids)| vids.contains(vid));
        found.map_or(LegState::Assumed, |(state, _)| *state)
    }
}

/// Puts `vids` into a state on each trunk of their gateway bridge.
pub(super) fn mark(site: &Topology, trunks: &mut TrunkReports, state: LegState, vids: &Vids) {
    for (name, report) in trunks {
        if let Some(vids) = site.trunks.get(name).and_then(|trunk| vids.get(&trunk.gateway_bridge))
        {
            report.states.entry(state).or_default().add(vids);
        }
    }
}

/// One leg of a VLAN, as a member sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leg {
    pub host: Name,
    pub trunk: Name,
    pub state: LegState,
    /// Whether the workers forward the VLAN here, if that is known.
    pub forwards: Option<bool>,
    pub is_drained: bool,
    /// Whether the host is a gateway that reports and is not drained.
    pub is_candidate: bool,
    /// The trunk's links on this host.
    pub link_count: usize,
    /// The links that the trunk needs, on all hosts together.
    pub min_links: usize,
}

impl Leg {
    /// Whether the leg forwards, and is not known to lose the frames.
    pub fn passes(&self) -> bool {
        self.forwards == Some(true) && !self.state.loses_frames()
    }

    /// Whether the leg could take the VLAN, or keep it.
    pub const fn is_available(&self) -> bool {
        self.is_candidate && self.state.is_usable()
    }

    /// Says why frames may not pass here. `vlans` is a noun or pronoun for the VLANs.
    pub fn describe(&self, vlans: &str) -> String {
        // A drained host resigns before it has handed over its last VLAN.
        if self.is_drained && (self.forwards != Some(true) || self.state == LegState::Resigned) {
            format!("{} is drained", self.host)
        } else if self.forwards.is_none() && self.state == LegState::Assumed {
            format!("{} does not report what it forwards", self.host)
        } else {
            self.state.describe(&self.host, &self.trunk, vlans)
        }
    }
}
