//! The configuration of a LAG.

use crate::types::{InterfaceId, MacAddr};
use wire::lacpdu::{Port, System};

/// The LACP activity mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mode {
    /// This end initiates LACP.
    #[default]
    Active,
    /// This end only answers the partner's LACPDUs.
    Passive,
    /// No LACP: every link with carrier is used.
    Static,
}

impl Mode {
    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Passive => "passive",
            Self::Static => "static",
        }
    }
}

/// The LACPDU rate requested from the partner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Rate {
    /// Once a second. A link times out after three seconds without an LACPDU.
    #[default]
    Fast,
    /// Every 30 seconds. A link times out after 90 seconds without an LACPDU.
    Slow,
}

impl Rate {
    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Fast => "fast",
            Self::Slow => "slow",
        }
    }
}

/// The behaviour when no link has an LACP partner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Fallback {
    /// The LAG carries no traffic.
    #[default]
    Never,
    /// Use one link as if it were not aggregated. Not allowed for an MLAG.
    OneLink,
}

/// The minimum number of usable links for a LAG to be in service. A link is usable if it is up, has the right partner
/// and is not held. The partner need not be in sync: two ends that both waited for that would deadlock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MinLinks {
    /// Links needed to go into service; at least 1.
    pub to_start: u16,
    /// Links needed to stay in service; 1 to `to_start`.
    pub to_stay: u16,
}

impl Default for MinLinks {
    fn default() -> Self {
        Self { to_start: 1, to_stay: 1 }
    }
}

/// Whether a port may be aggregated with others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Aggregation {
    /// The port may be aggregated.
    #[default]
    Aggregatable,
    /// The port operates as a single link.
    Individual,
}

/// A LAG member on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberConfig {
    pub interface: InterfaceId,
    /// The source MAC of the member's LACPDUs.
    pub mac: MacAddr,
    /// The LACP port priority and number.
    pub port: Port,
    /// Whether the member may be aggregated with others.
    pub aggregation: Aggregation,
}

/// A LAG on this host. System and key are the same on every host that shares it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// The LACP actor system.
    pub system: System,
    /// The LACP key, shared by ports that may aggregate. Never 0, and never derived from link speed.
    pub key: u16,
    /// The LACP activity mode.
    pub mode: Mode,
    /// The LACPDU rate requested from the partner.
    pub rate: Rate,
    /// Minimum number of usable links.
    pub min_links: MinLinks,
    /// Maximum number of active links, at least 1. The others stand by.
    pub max_links: u16,
    /// The behaviour without an LACP partner.
    pub fallback: Fallback,
    /// The members on this host.
    pub members: Vec<MemberConfig>,
}

/// The highest index of a host among those that share a LAG.
pub const MAX_NODE: u8 = 7;
/// The highest port number within one host.
pub const MAX_LOCAL_PORT: u16 = 0x0fff;

/// The LACP port number, with the host index in the top bits (RFC 7275 section 7.2.3) so that hosts sharing a system
/// never collide. Returns `None` if `node` exceeds [`MAX_NODE`] or `local` is not in 1 to [`MAX_LOCAL_PORT`].
pub fn port_number(node: u8, local: u16) -> Option<u16> {
    let is_possible = node <= MAX_NODE && (1..=MAX_LOCAL_PORT).contains(&local);
    is_possible.then_some(0x8000 | u16::from(node) << 12 | local)
}
