//! The state of a LAG as status output shows it.

use std::fmt;

use bridge_model::election;
use bridge_model::lacp::{Mode, SharedLag};
use bridge_model::types::{InterfaceId, Name};
use wire::lacpdu::{Participant, State, System};

use super::mux::MuxState;
use super::receive::ReceiveState;

/// How a member treats data frames. LACPDUs and markers always pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Data {
    /// Neither collecting nor distributing.
    #[default]
    Closed,
    /// Collecting, but not distributing.
    Collecting,
    /// Collecting and distributing.
    Open,
}

/// The partner that ports must share to be aggregated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Partner {
    /// The partner's system ID.
    pub system: System,
    /// The partner's operational key.
    pub key: u16,
}

impl fmt::Display for Partner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { system: System { priority, mac }, key } = self;
        write!(f, "{mac} (priority {priority}, key {key})")
    }
}

/// Why a port is kept out of sync by the host, with its identity unchanged (redundancy rules
/// section 3).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Hold {
    /// The host is not ready to forward yet.
    Starting,
    /// The host is about to leave.
    Draining,
    /// The host has no underlay path to the other hosts.
    UplinkLost,
    /// Most of the LAG's links on other hosts have a different LACP partner.
    PartnerElsewhere,
}

impl Hold {
    /// Returns the reason as shown to users.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Starting => "this host is not ready to forward yet",
            Self::Draining => "this host is being drained",
            Self::UplinkLost => "this host has lost its underlay path or its controller",
            Self::PartnerElsewhere => "the other hosts of the LAG have a different LACP partner",
        }
    }
}

/// Why a member does not carry frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WhyNot {
    /// The link is down.
    LinkDown,
    /// The link has just come up, and no LACPDU has arrived yet.
    NotHeard,
    /// The partner has fallen silent.
    Silent,
    /// The other end does not run LACP.
    NoPartner,
    /// Our own PDUs come back, or those of another host of this LAG.
    OwnSystem,
    /// The link leads to another system, or is an individual link.
    OtherPartner {
        /// The partner that the link leads to.
        partner: Partner,
    },
    /// The host holds the member out of sync.
    Held(Hold),
    /// The member is on standby, because the LAG already uses its maximum number of links.
    Spare {
        /// The maximum number of links in use.
        max: u16,
    },
    /// The LAG has too few links.
    TooFewLinks {
        /// The number of usable links.
        have: u16,
        /// The number of links required.
        need: u16,
    },
    /// The member waits for others that may join at the same time.
    Joining,
    /// The partner does not hear us, or mistakes us for another port.
    NotMatched,
    /// The partner keeps the member out of sync.
    PartnerNotInSync,
}

impl fmt::Display for WhyNot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LinkDown => f.write_str("the link is down"),
            Self::NotHeard => f.write_str("the link has just come up"),
            Self::Silent => f.write_str("the partner has stopped sending LACPDUs"),
            Self::NoPartner => {
                f.write_str("no LACP partner answers: configure a LAG on the switch")
            }
            Self::OwnSystem => {
                f.write_str("the link loops back to this LAG: it receives its own LACPDUs")
            }
            Self::OtherPartner { partner } => {
                write!(f, "the link has a different partner than the other LAG members: {partner}")
            }
            Self::Held(hold) => f.write_str(hold.text()),
            Self::Spare { max } => write!(f, "standby: {max} other links are used"),
            Self::TooFewLinks { have, need } => {
                let links = if *have == 1 { "link" } else { "links" };
                write!(f, "{have} {links} can be used, {need} are required")
            }
            Self::Joining => f.write_str("waiting for other links to join"),
            Self::NotMatched => f.write_str("the partner does not receive our LACPDUs"),
            Self::PartnerNotInSync => f.write_str("the partner keeps the link out of sync"),
        }
    }
}

/// The counters of a port since it became a LAG member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// LACPDUs sent.
    pub sent: u64,
    /// LACPDUs that could not be sent; each is retried.
    pub unsent: u64,
    /// LACPDUs received while the link was up.
    pub received: u64,
    /// Frames of slow protocols that could not be read.
    pub bad: u64,
    /// Other slow protocols, such as OAM.
    pub foreign: u64,
    /// LACPDUs received from our own system.
    pub own: u64,
    /// Marker requests.
    pub markers: u64,
    /// The number of times that the partner timed out.
    pub expired: u64,
    /// The number of times that the partner stayed silent until its information was reset to the defaults.
    pub defaulted: u64,
}

/// The churn state of the actor or the partner: whether it stays out of sync for no known reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChurnView {
    /// Whether the actor or partner has been out of sync for more than a minute.
    pub is_found: bool,
    /// The number of times that churn was detected.
    pub count: u64,
}

/// The status of a LAG member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// The member's interface.
    pub interface: InterfaceId,
    /// The state of the member's receive machine.
    pub receive: ReceiveState,
    /// The state of the member's mux machine.
    pub mux: MuxState,
    /// Whether the member collects and distributes.
    pub data: Data,
    /// Why the member does not carry frames in both directions; `None` if it does.
    pub why_not: Option<WhyNot>,
    /// The member's actor information.
    pub actor: Participant,
    /// The partner's information, if there is a partner.
    pub partner: Option<Participant>,
    /// The LAG is static, and the other end has sent an LACPDU lately.
    pub hears_unwanted_lacp: bool,
    /// The link has failed in either direction while a partner with the long timeout was using it. That partner sends
    /// into the link for 90 s, unless the link loses carrier.
    pub needs_bounce: bool,
    /// The churn state of this port (the actor).
    pub actor_churn: ChurnView,
    /// The churn state of the partner port.
    pub partner_churn: ChurnView,
    /// The member's LACP counters.
    pub counters: Counters,
}

impl MemberView {
    /// Whether the member is in use, and its partner would notice its silence only after the long timeout.
    pub fn has_slow_partner(&self) -> bool {
        self.data == Data::Open
            && self.partner.is_some_and(|partner| !partner.state.has(State::TIMEOUT))
    }
}

/// The status of a LAG on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupView {
    /// The LACP mode.
    pub mode: Mode,
    /// The LAG's partner, if it has one.
    pub partner: Option<Partner>,
    /// The member that carries traffic without an LACP partner (fallback), if any.
    pub fallback: Option<InterfaceId>,
    /// The number of members that could carry frames, ignoring the minimum number of links.
    pub usable: usize,
    /// The number of distributing members.
    pub distributing: usize,
    /// The LAG's members, ordered by interface.
    pub members: Vec<MemberView>,
}

impl GroupView {
    /// Returns the state of the LAG `name` to report to other hosts; `None` while it has no partner.
    pub fn shared(&self, name: &Name) -> Option<SharedLag> {
        let partner = self.partner?;
        let system = [partner.system.priority, partner.key].into_iter().flat_map(u16::to_be_bytes);
        let bytes = system.chain(partner.system.mac.octets());
        let links = u8::try_from(self.usable).unwrap_or(u8::MAX);
        Some(SharedLag { lag: digest([], name), partner: digest(bytes, name), links })
    }
}

fn digest(bytes: impl IntoIterator<Item = u8>, name: &Name) -> u32 {
    // Truncating is safe, because the hash spreads every input byte over all bits.
    u32::try_from(election::weight(bytes, name) >> u32::BITS).unwrap_or_default()
}
