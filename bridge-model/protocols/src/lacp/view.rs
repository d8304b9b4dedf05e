//! The state of a LAG as status output shows it.

use std::fmt;

use bridge_model::election;
use bridge_model::lacp::{Mode, SharedLag};
use bridge_model::types::{InterfaceId, Name};
use wire::lacpdu::{Participant, System};

use super::mux::MuxState;
use super::receive::ReceiveState;

/// What a member does with data frames. LACPDUs and markers always pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Data {
    /// It neither collects nor distributes.
    #[default]
    Closed,
    /// It collects, and does not distribute.
    Collecting,
    /// It collects and distributes.
    Open,
}

/// The partner that ports must share to be aggregated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Partner {
    /// Its system.
    pub system: System,
    /// Its key.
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
    /// The host does not have all that it needs to forward.
    Starting,
    /// The host is about to leave.
    Draining,
    /// The host has no underlay path to the other hosts.
    UplinkLost,
    /// Most ports of the LAG on other hosts have another partner.
    PartnerElsewhere,
}

impl Hold {
    /// The sentence shown to users.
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
    /// The link has just come up.
    NotHeard,
    /// The partner has fallen silent.
    Silent,
    /// Nobody speaks LACP at the other end.
    NoPartner,
    /// Our own PDUs come back, or those of another host of this LAG.
    OwnSystem,
    /// It leads to another system, or to an individual link.
    OtherPartner {
        /// Where it leads.
        partner: Partner,
    },
    /// The host keeps it out.
    Held(Hold),
    /// The LAG has enough other links.
    Spare {
        /// How many are used.
        max: u16,
    },
    /// The LAG has too few links.
    TooFewLinks {
        /// How many there are.
        have: u16,
        /// How many there have to be.
        need: u16,
    },
    /// It waits for others that may join at the same time.
    Joining,
    /// The partner does not hear us, or mistakes us for another port.
    NotMatched,
    /// The partner keeps it out.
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

/// What was counted on a port since it became a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// LACPDUs sent.
    pub sent: u64,
    /// LACPDUs that could not leave; each is sent again.
    pub unsent: u64,
    /// LACPDUs received while the link was up.
    pub received: u64,
    /// Frames of slow protocols that could not be read.
    pub bad: u64,
    /// Other slow protocols, such as OAM.
    pub foreign: u64,
    /// LACPDUs of our own system.
    pub own: u64,
    /// Marker requests.
    pub markers: u64,
    /// How often the partner fell silent.
    pub expired: u64,
    /// How often the partner was defaulted.
    pub defaulted: u64,
}

/// Whether a side stays out of sync for no known reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChurnView {
    /// It has been out of sync for more than a minute.
    pub is_found: bool,
    /// How often churn was detected.
    pub count: u64,
}

/// A member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// Its interface.
    pub interface: InterfaceId,
    /// What is known of its partner.
    pub receive: ReceiveState,
    /// The state of its mux machine.
    pub mux: MuxState,
    /// What it does with frames.
    pub data: Data,
    /// Why it does not carry frames both ways; `None` if it does.
    pub why_not: Option<WhyNot>,
    /// Its actor information.
    pub actor: Participant,
    /// What its partner said, if there is one.
    pub partner: Option<Participant>,
    /// The LAG is static, and the other end has sent an LACPDU lately.
    pub hears_unwanted_lacp: bool,
    /// Churn on our side.
    pub actor_churn: ChurnView,
    /// Churn on the partner's side.
    pub partner_churn: ChurnView,
    /// Its counters.
    pub counters: Counters,
}

/// A LAG on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupView {
    /// Whether and how it speaks LACP.
    pub mode: Mode,
    /// Its partner, if it has one.
    pub partner: Option<Partner>,
    /// The member that works without a partner.
    pub fallback: Option<InterfaceId>,
    /// How many members could carry frames, were there enough of them.
    pub usable: usize,
    /// How many members frames leave by.
    pub distributing: usize,
    /// Its members, by interface.
    pub members: Vec<MemberView>,
}

impl GroupView {
    /// What this host tells the others about the LAG `name`; nothing while it has no partner.
    pub fn shared(&self, name: &Name) -> Option<SharedLag> {
        let partner = self.partner?;
        let system = [partner.system.priority, partner.key].into_iter().flat_map(u16::to_be_bytes);
        let octets = system.chain(partner.system.mac.octets());
        let links = u8::try_from(self.usable).unwrap_or(u8::MAX);
        Some(SharedLag { lag: digest([], name), partner: digest(octets, name), links })
    }
}

fn digest(octets: impl IntoIterator<Item = u8>, name: &Name) -> u32 {
    // The mixer has spread every byte over all bits.
    u32::try_from(election::weight(octets, name) >> u32::BITS).unwrap_or_default()
}
