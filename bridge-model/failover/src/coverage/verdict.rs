//! The verdict on a VLAN, which follows from its legs.

use std::collections::BTreeSet;

use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::{FarSide, Leg, LegState};

/// Whether a VLAN passes. A worse state compares greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VlanState {
    Redundant,
    NoBackup,
    Unknown,
    Duplicated,
    Down,
}

impl VlanState {
    /// The word used in the API.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Redundant => "redundant",
            Self::NoBackup => "no-backup",
            Self::Unknown => "unknown",
            Self::Duplicated => "duplicated",
            Self::Down => "down",
        }
    }

    pub const fn passes(self) -> bool {
        matches!(self, Self::Redundant | Self::NoBackup)
    }

    pub const fn has_failed(self) -> bool {
        matches!(self, Self::Duplicated | Self::Down)
    }

    /// The state to show while an outdated report could explain this one. Of two forwarders, one is then real.
    pub(super) const fn unconfirmed(self) -> Self {
        match self {
            Self::Duplicated => Self::NoBackup,
            Self::Down => Self::Unknown,
            other => other,
        }
    }
}

/// The verdict on VLANs of one gateway bridge whose legs are alike.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VlanVerdict {
    pub gateway: Name,
    pub vids: VlanSet,
    pub state: VlanState,
    pub far_side: FarSide,
    pub legs: Vec<Leg>,
    /// A single failure that would stop the VLANs, as a clause that can follow "if".
    pub risk: Option<String>,
}

impl VlanVerdict {
    /// The hosts on which the VLANs pass.
    pub fn forwarders(&self) -> BTreeSet<&Name> {
        self.hosts(Leg::passes)
    }

    /// The hosts with a leg that satisfies `test`.
    pub fn hosts(&self, test: impl Fn(&Leg) -> bool) -> BTreeSet<&Name> {
        self.legs.iter().filter(|leg| test(leg)).map(|leg| &leg.host).collect()
    }

    pub fn legs_on<'a>(&'a self, host: &'a Name) -> impl Iterator<Item = &'a Leg> + Clone {
        self.legs.iter().filter(move |leg| leg.host == *host)
    }

    /// Whether the legs that satisfy `test` make up a trunk with enough links.
    pub fn has_trunk_among(&self, test: impl Fn(&Leg) -> bool) -> bool {
        let left = || self.legs.iter().filter(|leg| test(leg));
        left().any(|leg| {
            let same_trunk = left().filter(|other| other.trunk == leg.trunk);
            same_trunk.map(|other| other.link_count).sum::<usize>() >= leg.min_links
        })
    }

    /// Whether another host could carry the VLANs in place of `host`.
    pub fn survives_without(&self, host: &Name) -> bool {
        self.has_trunk_among(|leg| leg.is_available() && leg.host != *host)
    }

    /// The other hosts' legs that would take the VLANs which pass on `host`.
    pub fn successors<'a>(&'a self, host: &'a Name) -> impl Iterator<Item = &'a Leg> + Clone {
        let passes = self.legs_on(host).any(Leg::passes);
        self.legs.iter().filter(move |leg| passes && leg.is_available() && leg.host != *host)
    }

    /// Whether frames would pass the gateway, but have nowhere to go.
    pub fn leads_nowhere(&self) -> bool {
        self.state.passes() && self.far_side == FarSide::Nowhere
    }

    /// Whether the verdict rests on evidence, not on the lack of it. Nothing shows that an external VTEP has the VNI.
    pub fn is_observed(&self) -> bool {
        self.are_legs_observed() && !(self.state.passes() && self.far_side == FarSide::External)
    }

    /// Like [`Self::is_observed`], for the way from the switch to the gateway's tunnels.
    pub fn are_legs_observed(&self) -> bool {
        // Probes cross only one member of a LAG.
        let is_proven =
            |leg: &Leg| leg.passes() && leg.state == LegState::Passing && leg.link_count == 1;
        match self.state {
            VlanState::Redundant | VlanState::NoBackup => self.legs.iter().any(is_proven),
            VlanState::Unknown => false,
            VlanState::Duplicated => true,
            VlanState::Down => self.legs.iter().all(|leg| leg.state != LegState::Absent),
        }
    }

    /// Whether a leg shows that frames may be lost, and none passes them. Unlike a move, that needs no hold time.
    pub fn is_suspect(&self) -> bool {
        let loses = |leg: &Leg| leg.state.loses_frames();
        self.is_doubtful() || self.forwarders().is_empty() && self.legs.iter().any(loses)
    }

    /// Whether the VLANs have only just lost their forwarder, and nothing has failed. A drain or a rebalance looks like
    /// this until the new forwarder reports.
    pub(super) fn may_be_moving(&self) -> bool {
        let is_idle =
            |leg: &Leg| leg.forwards == Some(false) && (leg.is_available() || leg.is_drained);
        self.state == VlanState::Unknown
            && self.legs.iter().all(is_idle)
            && self.legs.iter().any(Leg::is_available)
            && self.hosts(|_| true).len() > 1
            && !self.is_suspect()
    }

    /// Whether there is a forwarder, and a sign that its frames may not arrive.
    pub fn is_doubtful(&self) -> bool {
        let mut passing = self.legs.iter().filter(|leg| leg.passes()).peekable();
        passing.peek().is_some()
            && passing.all(|leg| {
                matches!(
                    leg.state,
                    LegState::Converging
                        | LegState::Doubtful
                        | LegState::StaleVni
                        | LegState::NoTunnel
                )
            })
    }
}
