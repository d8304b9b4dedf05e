//! Dense indices that compiled tables are addressed by, the counters that order changes, and the IDs of members.

use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

macro_rules! index {
    ($($(#[$doc:meta])* $name:ident;)*) => {$(
        number! { $(#[$doc])* $name(u16) }

        impl $name {
            /// The value as a table index.
            #[inline]
            pub const fn index(self) -> usize {
                self.0 as usize
            }
        }
    )*};
}

index! {
    /// Index of a local interface (a DPDK device), in node file order. Indexes the ingress tables.
    InterfaceId;
}

index! {
    /// Dense index of a port of this host, such as a trunk or an access port. Indexes the counters. For a DPDK port,
    /// see [`InterfaceId`].
    PortId;
}

index! {
    /// A *Filtering Identifier* (802.1Q FID): the learning domain that a (bridge, VID) pair maps to. 0 is never
    /// allocated, so tables use it for "none".
    Fid;
}

index! {
    /// Dense index of a tunnel peer in this host's tables: a host or an external VTEP.
    PeerId;
}

index! {
    /// An underlay link of this host's tables: an interface, or one VLAN of it.
    UnderlayId;
}

index! {
    /// Identifies a bridge port of one learning domain: an access port, a VLAN of a trunk, or a tunnel. Numbered within
    /// its [`Fid`], so it needs few bits in a MAC table entry. 0 is never allocated; the highest is
    /// [`BridgePortId::MAX`].
    BridgePortId;
}

impl BridgePortId {
    /// The highest bridge port ID that fits in an entry of the smallest MAC table.
    pub const MAX: Self = Self(4095);
}

/// A bridge port of this host's tables: its learning domain, and its number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BridgePortRef {
    pub fid: Fid,
    pub id: BridgePortId,
}

impl BridgePortRef {
    /// The placeholder for a frame that belongs to no bridge.
    pub const NONE: Self = Self::new(Fid(0), BridgePortId(0));

    #[inline]
    pub const fn new(fid: Fid, id: BridgePortId) -> Self {
        Self { fid, id }
    }
}

number! {
    /// The sequence number of a set of compiled forwarding tables (an image) on this host.
    Epoch(u64)
}

number! {
    /// The version of the site that a set of forwarding tables was compiled from.
    Revision(u64)
}

number! {
    /// A cluster member's ID. Never reused after the member is removed, even for the same host.
    NodeId(u64)
}
