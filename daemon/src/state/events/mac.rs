//! Events about single MACs. There are many, so they are small and become text only when they are read.

use std::fmt;
use std::sync::Arc;

use bridge_model::compile::Domain;
use bridge_model::topology::{Kind, ObjectRef};
use bridge_model::types::{Fid, MacAddr, MemberId, Name, VlanId};

use super::EventType;
use crate::state::SiteView;
use crate::state::conditions::Severity;

/// A place in a bridge by its names, which outlast the numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The bridge, or the gateway bridge of a VLAN in transit.
    pub bridge: ObjectRef,
    /// The bridge port, as `sluice fdb show` names it.
    pub port: Name,
    /// The trunk, access port, host or tunnel.
    pub object: ObjectRef,
    /// The VID on a trunk; in a transparent bridge, that of the payload.
    pub vid: Option<VlanId>,
    /// The gateway bridge, if the place is a VLAN of it by whichever port: a takeover then changes `port`.
    pub segment: Option<Name>,
}

impl Place {
    /// What a pair of numbers stands for in `site`.
    pub fn locate(site: &SiteView, fid: Fid, member: MemberId) -> Option<Self> {
        let location = site.numbering.locate(fid, member)?;
        let bridge = match site.numbering.domain_of(fid)?.0 {
            Domain::Bridge(name) | Domain::Transparent(name) => ObjectRef::new(Kind::Bridge, name),
            Domain::Transit(name, _) => ObjectRef::new(Kind::GatewayBridge, name),
        };
        let (object, segment) =
            (port_object(site, &location.port), site.numbering.segment_of(fid, member));
        Some(Self {
            bridge,
            port: location.port,
            object,
            vid: location.vid,
            segment: segment.cloned(),
        })
    }
}

/// The trunk, access port, host or tunnel of a bridge port.
pub fn port_object(site: &SiteView, port: &Name) -> ObjectRef {
    let topology = &site.topology;
    match port.peer() {
        Some(peer) if site.tunnel(peer).is_some() => ObjectRef::new(Kind::Tunnel, peer),
        Some(peer) => ObjectRef::new(Kind::Host, peer),
        None if topology.trunks.contains_key(port) => ObjectRef::new(Kind::Trunk, port),
        None => ObjectRef::new(Kind::AccessPort, port),
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.vid {
            Some(vid) => write!(f, "{} VLAN {vid}", self.port),
            None => write!(f, "{}", self.port),
        }
    }
}

/// Why an entry of the MAC table has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "`describe` says it for each")]
pub enum Cause {
    Frame,
    Announcement,
    Flapping,
    Claim,
    Idle,
    Withdrawal,
    Request,
    Static,
    TopologyChange,
    SiteChange,
    LinkDown,
    Blocked,
    TunnelDown,
    ForwarderChange,
}

impl Cause {
    /// The word for programs.
    pub const fn word(self) -> &'static str {
        self.describe().0
    }

    /// The reason for people.
    pub const fn text(self) -> &'static str {
        self.describe().1
    }

    const fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::Frame => ("frame", "a frame from it arrived there"),
            Self::Announcement => ("announcement", "another host announced it"),
            Self::Flapping => ("flapping", "it is flapping, and stays while it is heard there"),
            Self::Claim => {
                ("claim", "it sent from there while the port it was pinned to was quiet")
            }
            Self::Idle => ("idle", "it sent no frame for the ageing time"),
            Self::Withdrawal => ("withdrawal", "the host that announced it has withdrawn it"),
            Self::Request => ("request", "an operator asked for it"),
            Self::Static => ("static", "a static entry replaced it"),
            Self::TopologyChange => {
                ("topology_change", "spanning tree signalled a topology change")
            }
            Self::SiteChange => ("site_change", "the site was changed"),
            Self::LinkDown => ("link_down", "the link went down"),
            Self::Blocked => ("blocked", "loop detection or a guard blocked the port"),
            Self::TunnelDown => ("tunnel_down", "the tunnel went down"),
            Self::ForwarderChange => ("forwarder_change", "the designated forwarder changed"),
        }
    }
}

/// A change of one entry of the MAC table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MacEvent {
    /// What happened.
    pub what: EventType,
    /// Why.
    pub cause: Cause,
    /// The address.
    pub mac: MacAddr,
    /// Where it is, or was last.
    pub at: Arc<Place>,
    /// Of a move: where it was before.
    pub moved_from: Option<Arc<Place>>,
}

impl MacEvent {
    /// How bad an event about a MAC is.
    pub fn severity(what: EventType) -> Severity {
        if what == EventType::MacPinned { Severity::Warning } else { Severity::Info }
    }

    /// Whether the MAC is in the table afterwards.
    pub const fn stays(&self) -> bool {
        matches!(self.what, EventType::MacLearned | EventType::MacMoved | EventType::MacPinned)
    }

    /// Where it is or was last, and where it has moved from.
    pub fn places(&self) -> impl Iterator<Item = &Place> {
        [&self.at].into_iter().chain(&self.moved_from).map(|place| &**place)
    }
}

impl fmt::Display for MacEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { mac, at, .. } = self;
        let (action, why) = (self.what.action(), self.cause.text());
        match (self.what, &self.moved_from) {
            (_, Some(from)) => write!(f, "{mac} moved from {from} to {at}: {why}"),
            (EventType::MacLearned, _) if self.cause == Cause::Frame => {
                write!(f, "{mac} learned on {at}")
            }
            (EventType::MacLearned, _) => write!(f, "{mac} learned on {at}: {why}"),
            (EventType::MacPinned, _) => write!(f, "{mac} pinned to {at}: {why}"),
            (EventType::MacAged, _) => write!(f, "{mac} aged out on {at}"),
            _ => write!(f, "{mac} {action} from {at}: {why}"),
        }
    }
}
