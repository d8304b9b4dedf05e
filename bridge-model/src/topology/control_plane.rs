//! The source of a tunnel zone's external VTEPs, and the way that those VTEPs address the hosts.

/// The source from which the hosts of a zone learn external VTEPs and their MACs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ControlPlane {
    /// No controller: VTEPs come from `tunnels`, and MACs are learned from frames.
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
    /// Whether this controller can add tunnels to a bridge. EVPN cannot choose the VNI.
    pub const fn can_carry(self, has_vni: bool) -> bool {
        match self {
            Self::None => false,
            Self::Evpn => has_vni,
            Self::Ovsdb | Self::Api => true,
        }
    }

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

/// The gateways that receive a unicast frame from an external VTEP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SendsTo {
    /// The gateway behind which the VTEP has learned the destination.
    #[default]
    One,
    /// The VTEP sends to the designated forwarder and perhaps to other gateways, so every frame from it is treated as
    /// flooded.
    All,
    /// The VTEP sends to any one of the gateways that share an anycast address. BUM traffic also reaches only that one
    /// gateway.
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
