//! Whether a host reaches a tunnel peer. Verdicts, health, eligibility and drains all read this one state; the design is
//! in `docs/design/peers.md`.

/// Whether frames pass between this host and a peer, or the underlay as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
    Reached,
    #[default]
    Unknown,
    NotReached,
}

impl Reach {
    /// Whether a peer that was in the state `before` has come closer.
    pub const fn is_better_than(self, before: Self) -> bool {
        matches!(
            (before, self),
            (Self::NotReached, Self::Unknown | Self::Reached) | (Self::Unknown, Self::Reached)
        )
    }

    /// The word used in the API.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Reached => "reached",
            Self::Unknown => "unknown",
            Self::NotReached => "not-reached",
        }
    }
}

/// The state of a path's next hop by ARP or ND, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NextHop {
    SilentRouter,
    /// The peer is on the link, and does not answer.
    SilentPeer,
    /// No answer has come yet, and none is overdue.
    Unresolved,
    Router,
    /// The peer is on the link, and answers.
    Peer,
}

/// The result of the last pings of path MTU probing, worst first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Echo {
    /// A router has returned them, because it has no way to the peer.
    Unreachable,
    #[default]
    None,
    Answered,
}

/// All that a host knows of one peer.
#[derive(Clone, Copy, Debug, Default)]
pub struct Signs {
    pub is_admin_down: bool,
    /// The peer comes from a controller that is down, so the peer no longer knows of this host.
    pub is_controller_down: bool,
    /// The best next hop of all paths; `None` without a route.
    pub next_hop: Option<NextHop>,
    /// Unknown without BFD, and until the session has come up or failed.
    pub bfd: Reach,
    pub echo: Echo,
    /// Tunnel packets of the peer have just arrived.
    pub has_traffic: bool,
}

impl Signs {
    /// The sign that decides the peer's state. A failure in either direction outweighs what passes in one.
    pub const fn strongest(self) -> Sign {
        let next_hop = match self.next_hop {
            _ if self.is_admin_down => return Sign::AdminDown,
            None => return Sign::NoRoute,
            Some(_) if self.is_controller_down => return Sign::ControllerDown,
            Some(next_hop) => next_hop,
        };
        match (self.bfd, next_hop, self.echo) {
            // A busy router may forward without answering.
            (Reach::Reached, ..) => Sign::Bfd,
            (Reach::NotReached, ..) => Sign::BfdDown,
            (_, NextHop::SilentRouter, _) => Sign::RouterSilent,
            (_, NextHop::SilentPeer, _) => Sign::Silent,
            (_, NextHop::Unresolved, _) => Sign::Untested,
            (_, NextHop::Peer, _) => Sign::Neighbor,
            (_, NextHop::Router, Echo::Unreachable) => Sign::Unreachable,
            (_, NextHop::Router, Echo::Answered) => Sign::Ping,
            (_, NextHop::Router, Echo::None) if self.has_traffic => Sign::Traffic,
            (_, NextHop::Router, Echo::None) => Sign::NoPing,
        }
    }
}

/// The evidence for a peer's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sign {
    AdminDown,
    NoRoute,
    ControllerDown,
    BfdDown,
    RouterSilent,
    Silent,
    Unreachable,
    Untested,
    /// The router answers, and the peer answers no pings, which it need not.
    NoPing,
    Traffic,
    Ping,
    Neighbor,
    Bfd,
}

impl Sign {
    pub const ALL: [Self; 13] = [
        Self::AdminDown,
        Self::NoRoute,
        Self::ControllerDown,
        Self::BfdDown,
        Self::RouterSilent,
        Self::Silent,
        Self::Unreachable,
        Self::Untested,
        Self::NoPing,
        Self::Traffic,
        Self::Ping,
        Self::Neighbor,
        Self::Bfd,
    ];

    /// The word used in the API and between members.
    pub const fn word(self) -> &'static str {
        match self {
            Self::AdminDown => "admin-down",
            Self::NoRoute => "no-route",
            Self::ControllerDown => "controller-down",
            Self::BfdDown => "bfd-down",
            Self::RouterSilent => "router-silent",
            Self::Silent => "silent",
            Self::Unreachable => "unreachable",
            Self::Untested => "untested",
            Self::NoPing => "no-ping",
            Self::Traffic => "traffic",
            Self::Ping => "ping",
            Self::Neighbor => "neighbor",
            Self::Bfd => "bfd",
        }
    }

    /// The sign with this word. A word of a newer release shows nothing.
    pub fn from_word(word: &str) -> Self {
        Self::ALL.into_iter().find(|sign| sign.word() == word).unwrap_or(Self::Untested)
    }

    pub const fn reach(self) -> Reach {
        match self {
            Self::AdminDown
            | Self::NoRoute
            | Self::ControllerDown
            | Self::BfdDown
            | Self::RouterSilent
            | Self::Silent
            | Self::Unreachable => Reach::NotReached,
            Self::Untested | Self::NoPing => Reach::Unknown,
            Self::Traffic | Self::Ping | Self::Neighbor | Self::Bfd => Reach::Reached,
        }
    }

    /// Whether the peer is known to be out of reach.
    pub const fn is_lost(self) -> bool {
        matches!(self.reach(), Reach::NotReached)
    }

    /// Whether the sign blames the host's own way to the peer. The other failures also follow from a peer that is off.
    pub const fn blames_host(self) -> bool {
        matches!(self, Self::NoRoute | Self::ControllerDown | Self::RouterSilent)
    }

    /// Whether a host with this sign lacks what a host with the `other` has.
    pub const fn is_outdone_by(self, other: Self) -> bool {
        self.is_lost()
            && !matches!(self, Self::AdminDown)
            && (matches!(other.reach(), Reach::Reached)
                || self.blames_host() && matches!(other, Self::NoPing))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strongest_sign_decides() {
        let via = |next_hop| Signs { next_hop: Some(next_hop), ..Signs::default() };
        let (routed, near) = (via(NextHop::Router), via(NextHop::Peer));
        let best = Signs { bfd: Reach::Reached, echo: Echo::Answered, has_traffic: true, ..near };
        for (signs, sign) in [
            (best, Sign::Bfd),
            (Signs { is_admin_down: true, ..best }, Sign::AdminDown),
            (Signs { next_hop: None, ..best }, Sign::NoRoute),
            (Signs { is_controller_down: true, ..best }, Sign::ControllerDown),
            (Signs { bfd: Reach::NotReached, ..best }, Sign::BfdDown),
            (Signs { next_hop: Some(NextHop::SilentRouter), ..best }, Sign::Bfd),
            (Signs { echo: Echo::Answered, ..via(NextHop::SilentRouter) }, Sign::RouterSilent),
            (Signs { has_traffic: true, ..via(NextHop::SilentPeer) }, Sign::Silent),
            (via(NextHop::Unresolved), Sign::Untested),
            (near, Sign::Neighbor),
            (Signs { echo: Echo::Unreachable, has_traffic: true, ..routed }, Sign::Unreachable),
            (Signs { echo: Echo::Answered, ..routed }, Sign::Ping),
            (Signs { has_traffic: true, ..routed }, Sign::Traffic),
            (routed, Sign::NoPing),
        ] {
            assert_eq!(signs.strongest(), sign, "{signs:?}");
            assert_eq!(Sign::from_word(sign.word()), sign);
        }
    }

    #[test]
    fn peer_without_pings_counts_only_against_a_host_whose_own_way_fails() {
        assert!(Sign::ALL.into_iter().all(|other| !Sign::NoPing.is_outdone_by(other)));
        assert!(Sign::NoRoute.is_outdone_by(Sign::NoPing));
        assert!(!Sign::Silent.is_outdone_by(Sign::NoPing));
        assert!(Sign::Silent.is_outdone_by(Sign::Ping));
        assert!(!Sign::NoRoute.is_outdone_by(Sign::Untested));
        assert!(!Sign::AdminDown.is_outdone_by(Sign::Bfd));
    }
}
