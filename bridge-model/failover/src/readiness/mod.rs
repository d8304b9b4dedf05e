//! Decides whether frames pass between a VLAN and its bridge, and if not, why.
//!
//! Each gateway examines the links in its running tables ([`Examiner`]). The member that a client asks collects these
//! answers and combines them ([`Survey`]). Nothing is gossiped, so reports do not grow with the number of links.

mod examiner;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bridge_model::topology::LinkKey;
use bridge_model::types::{Name, Revision, Vni};

pub use self::examiner::Examiner;
pub use self::survey::{HostProgress, Survey, links_by_host};

/// Why a VLAN link is not ready. If no gateway forwards a link, the least of their reasons is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    AdminDown,
    NoTrunk,
    Duplicated,
    Blocked,
    NotProgrammed,
    Unknown,
    NotBound,
    ControllerDown,
    NoTunnel,
    VlanMissing,
    NoForwarder,
    TrunkDown,
}

impl Reason {
    const ALL: [Self; 12] = [
        Self::AdminDown,
        Self::NoTrunk,
        Self::Duplicated,
        Self::Blocked,
        Self::NotProgrammed,
        Self::Unknown,
        Self::NotBound,
        Self::ControllerDown,
        Self::NoTunnel,
        Self::VlanMissing,
        Self::NoForwarder,
        Self::TrunkDown,
    ];

    /// The word used in the API.
    pub const fn word(self) -> &'static str {
        match self {
            Self::AdminDown => "ADMIN_DOWN",
            Self::NoTrunk => "NO_TRUNK",
            Self::Duplicated => "DUPLICATED",
            Self::Blocked => "BLOCKED",
            Self::NotProgrammed => "NOT_PROGRAMMED",
            Self::Unknown => "UNKNOWN",
            Self::NotBound => "NOT_BOUND",
            Self::ControllerDown => "CONTROLLER_DOWN",
            Self::NoTunnel => "NO_TUNNEL",
            Self::VlanMissing => "VLAN_MISSING",
            Self::NoForwarder => "NO_FORWARDER",
            Self::TrunkDown => "TRUNK_DOWN",
        }
    }

    /// The reason with this word. A word of a newer release is [`Self::Unknown`].
    pub fn from_word(word: &str) -> Self {
        Self::ALL.into_iter().find(|reason| reason.word() == word).unwrap_or(Self::Unknown)
    }

    /// Whether a gateway that gives this reason is known to accept no frames of the VLAN.
    const fn is_passive(self) -> bool {
        matches!(self, Self::Blocked | Self::VlanMissing | Self::NoForwarder | Self::TrunkDown)
    }
}

/// A reason, with a message that names the objects and the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub reason: Reason,
    pub message: String,
}

impl Fault {
    pub const fn new(reason: Reason, message: String) -> Self {
        Self { reason, message }
    }

    /// The fault of a link that is missing from a host's tables.
    pub fn not_programmed(host: &Name) -> Self {
        let message = format!("{host} does not run the link yet; see `sluice cluster status`");
        Self::new(Reason::NotProgrammed, message)
    }
}

/// The state of one VLAN link, on one gateway or in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Readiness {
    /// The designated forwarder. A gateway names only itself.
    pub forwarder: Option<Name>,
    /// The VNI that the forwarder uses.
    pub vni: Option<Vni>,
    /// `None` if the link is ready.
    pub fault: Option<Fault>,
}

impl From<Fault> for Readiness {
    fn from(fault: Fault) -> Self {
        Self { forwarder: None, vni: None, fault: Some(fault) }
    }
}

/// One gateway's answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostLinks {
    /// The revision that all its workers run.
    pub revision: Revision,
    /// The links that were asked for. One that the gateway does not run may be missing.
    pub links: BTreeMap<LinkKey, Readiness>,
}
