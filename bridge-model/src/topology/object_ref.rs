//! References to objects of any kind, such as `vlanLinks/gw/10`.

use std::fmt;

/// The kinds of objects, in the order of the site file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A machine that runs the daemon: [`super::Host`].
    Host,
    /// A layer 2 network: [`super::Bridge`].
    Bridge,
    /// A VLAN-aware device that owns trunks: [`super::GatewayBridge`].
    GatewayBridge,
    /// A link aggregation group: [`super::Lag`].
    Lag,
    /// A port that carries tagged frames: [`super::TrunkPort`].
    Trunk,
    /// A link from a VLAN to a bridge: [`super::VlanLink`].
    VlanLink,
    /// A port that carries untagged frames: [`super::AccessPort`].
    AccessPort,
    /// A MAC fixed to a port: [`super::StaticMac`].
    StaticMac,
    /// A group of hosts joined by tunnels: [`super::TunnelZone`].
    TunnelZone,
    /// A tunnel to an external VTEP: [`super::Tunnel`].
    Tunnel,
    /// The fail-over timers, of which a site has at most one set: [`super::Failover`].
    Failover,
}

impl Kind {
    /// Every kind.
    pub const ALL: &'static [Self] = &[
        Self::Host,
        Self::Bridge,
        Self::GatewayBridge,
        Self::Lag,
        Self::Trunk,
        Self::VlanLink,
        Self::AccessPort,
        Self::StaticMac,
        Self::TunnelZone,
        Self::Tunnel,
        Self::Failover,
    ];

    /// The key of the list in a site file, which is also the collection in the API and CLI.
    pub const fn collection(self) -> &'static str {
        match self {
            Self::Host => "hosts",
            Self::Bridge => "bridges",
            Self::GatewayBridge => "gatewayBridges",
            Self::Lag => "lags",
            Self::Trunk => "trunks",
            Self::VlanLink => "vlanLinks",
            Self::AccessPort => "accessPorts",
            Self::StaticMac => "staticMacs",
            Self::TunnelZone => "tunnelZones",
            Self::Tunnel => "tunnels",
            Self::Failover => "failover",
        }
    }

    /// The singular noun for this kind in messages.
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Host => "host",
            Self::Bridge => "bridge",
            Self::GatewayBridge => "gateway bridge",
            Self::Lag => "lag",
            Self::Trunk => "trunk",
            Self::VlanLink => "VLAN link",
            Self::AccessPort => "access port",
            Self::StaticMac => "static MAC",
            Self::TunnelZone => "tunnel zone",
            Self::Tunnel => "tunnel",
            Self::Failover => "failover setting",
        }
    }

    /// The kind whose collection is `text`.
    pub fn from_collection(text: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.collection() == text)
    }
}

/// An object by kind and identity. Its text form is what users type: `bridges/web`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectRef {
    pub kind: Kind,
    /// The identity within the kind: a name, `gw/10`, `gw/10.20`, `web/52:54:00:00:00:01`.
    pub id: String,
}

impl ObjectRef {
    /// The object `id` of `kind`.
    pub fn new(kind: Kind, id: impl fmt::Display) -> Self {
        Self { kind, id: id.to_string() }
    }
}

impl fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind.collection(), self.id)
    }
}
