//! Who names the external VTEPs of a tunnel zone, and how those address the hosts.

/// Where the hosts of a zone learn of external VTEPs and their MACs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ControlPlane {
    /// From `tunnels` and from frames.
    #[default]
    None,
    /// From BGP EVPN, through FRR.
    Evpn,
    /// From a `hardware_vtep` database.
    Ovsdb,
    /// From a client of the API.
    Api,
}

impl ControlPlane {
    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Evpn => "evpn",
            Self::Ovsdb => "ovsdb",
            Self::Api => "api",
        }
    }
}

/// Which gateways get a unicast frame from an external VTEP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SendsTo {
    /// The one behind which the VTEP has learned the destination.
    #[default]
    One,
    /// The designated forwarder and perhaps others, so every frame counts as flooded.
    All,
    /// Any one of those that share an anycast address. It is the only one to get BUM, too.
    Anycast,
}

impl SendsTo {
    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::One => "one",
            Self::All => "all",
            Self::Anycast => "anycast",
        }
    }
}
