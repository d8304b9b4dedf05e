//! The rules that the state machine applies to a site.
//!
//! The matches here are exhaustive on purpose. If a new error stops this file from compiling, its
//! rule would change how stored entries replay. Check it before the proposal instead, unless only
//! content of a newer log version can break it.

use bridge_model::topology::{OverlayError, TopologyError};

macro_rules! rules {
    (site: $($site:ident)*; overlay: $($overlay:ident)*;) => {
        /// Every rule that an entry of version 1 can break.
        pub(crate) const ALL: &[&str] =
            &[$(stringify!($site),)* $(concat!("Overlay.", stringify!($overlay)),)*];

        /// The name of the rule in `entries.yaml`.
        pub(crate) fn name(error: &TopologyError) -> &'static str {
            match error {
                $(TopologyError::$site { .. } => stringify!($site),)*
                $(TopologyError::Overlay(OverlayError::$overlay { .. }) => {
                    concat!("Overlay.", stringify!($overlay))
                })*
                // Only content of log version 2 can break this rule.
                TopologyError::MlagNeedsLacp { .. } => "MlagNeedsLacp",
                // Only a site key that needs log version 2 can break this rule.
                TopologyError::ProbesNeedMode { .. } => "ProbesNeedMode",
                // Only `pseudowire`, which needs log version 4, can break this rule.
                TopologyError::PseudowireUnfit { .. } => "PseudowireUnfit",
                // Only `mirrorTo`, which needs log version 2, can break this rule.
                TopologyError::MirrorTaken { .. } => "MirrorTaken",
                // Out-of-range values do not decode, so no entry holds them.
                TopologyError::Overlay(OverlayError::OutOfRange { .. }) => "Overlay.OutOfRange",
                // Only `dot1qTunnel`, which needs log version 2, can break this rule.
                TopologyError::TaggedTaken { .. } => "TaggedTaken",
                // Only a site with a `floodGroup`, which needs log version 2, can break these rules.
                TopologyError::Overlay(
                    OverlayError::NotAFloodGroup { .. }
                    | OverlayError::GroupWithoutVni { .. }
                    | OverlayError::GroupInTwoZones { .. },
                ) => "Overlay.FloodGroup",
                // Only an underlay link with `lag`, which needs log version 3, can break these rules.
                TopologyError::Overlay(
                    OverlayError::UnderlayLagEmpty { .. }
                    | OverlayError::UnderlayLagShared { .. }
                    | OverlayError::UnderlayBesideMlag { .. },
                ) => "Overlay.UnderlayLag",
            }
        }
    };
}

rules! {
    site:
        Missing InUse PortNameTaken VniTaken VtepTaken VlanTaken JoinNeeded InterfaceTaken LagTaken
        UntaggedTaken NativeNotAllowed MlagNeedsLag LagNeedsMlag MlagVidTwice LagTooWide
        LagTooNarrow TransparentLink TransitNeedsMode PassNeedsMode NoPolicyAddress StaticElsewhere
        StaticNeedsVid StaticWrongVid NoPayloadVid HostWithoutVtep BridgeWithoutVni;
    overlay:
        NotAHostAddress AddressTaken ListedTwice UnderlayTwice UnderlayWithoutAddress UntaggedTaken
        VlanTaken UnderlayTpid KernelTaken RouteTwice NextHopCount NextHopFamily NextHopOffLink
        NextHopOwn ZonesOverlap HostWithoutFamily NoCommonFamily UdpNeedsVxlan RemoteTaken
        RemoteUnreachable;
}
