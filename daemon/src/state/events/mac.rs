//! Events about single MACs. They are numerous, so they are stored compactly and formatted only when read.

use std::fmt;
use std::sync::Arc;

use bridge_model::compile::Domain;
use bridge_model::topology::{Kind, ObjectRef};
use bridge_model::types::{BridgePortId, Fid, MacAddr, Name, VlanId};

use super::EventType;
use crate::state::SiteView;
use crate::state::conditions::Severity;

/// A MAC's bridge port, identified by names so that it stays valid after the fid and bridge port ID are reused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MacLocation {
    /// The bridge, or the gateway bridge of a VLAN in transit.
    pub bridge: ObjectRef,
    /// The bridge port, as `sluice fdb show` names it.
    pub port: Name,
    /// The trunk, access port, host or tunnel.
    pub object: ObjectRef,
    /// The VID on which the MAC was learned: the trunk's VLAN, or the payload's VID in a transparent bridge.
    pub vid: Option<VlanId>,
    /// The gateway bridge, if the bridge port stands for one of its VLANs rather than for a fixed trunk or tunnel. In
    /// that case a takeover changes `port`.
    pub segment: Option<Name>,
}

impl MacLocation {
    /// Resolves a learning domain and bridge port to their names in `site`.
    pub fn locate(site: &SiteView, fid: Fid, bridge_port: BridgePortId) -> Option<Self> {
        let location = site.numbering.locate(fid, bridge_port)?;
        let bridge = match site.numbering.domain_of(fid)?.0 {
            Domain::Bridge(name) | Domain::Transparent(name) => ObjectRef::new(Kind::Bridge, name),
            Domain::Transit(name, _) => ObjectRef::new(Kind::GatewayBridge, name),
        };
        let (object, segment) =
            (port_object(site, &location.port), site.numbering.segment_of(fid, bridge_port));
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

impl fmt::Display for MacLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.vid {
            Some(vid) => write!(f, "{} VLAN {vid}", self.port),
            None => write!(f, "{}", self.port),
        }
    }
}

/// The cause of a change to a MAC table entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    /// Returns the machine-readable name.
    pub const fn word(self) -> &'static str {
        self.describe().0
    }

    /// Returns the human-readable description.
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
    pub what: EventType,
    pub cause: Cause,
    pub mac: MacAddr,
    /// The MAC's current or last location.
    pub at: Arc<MacLocation>,
    /// The previous location, for a move.
    pub moved_from: Option<Arc<MacLocation>>,
}

impl MacEvent {
    /// Returns the severity of a MAC event type.
    pub fn severity(what: EventType) -> Severity {
        if what == EventType::MacPinned { Severity::Warning } else { Severity::Info }
    }

    /// Whether the MAC is in the table after the event.
    pub const fn is_present(&self) -> bool {
        matches!(self.what, EventType::MacLearned | EventType::MacMoved | EventType::MacPinned)
    }

    /// Returns the MAC's current or last location, and for a move its previous one.
    pub fn locations(&self) -> impl Iterator<Item = &MacLocation> {
        [&self.at].into_iter().chain(&self.moved_from).map(|location| &**location)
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
