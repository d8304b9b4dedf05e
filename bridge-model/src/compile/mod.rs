//! Compiles a topology into plain-data forwarding tables for one host's data plane.

mod compilation;
mod df_roles;
mod elected;
mod error;
mod extent;
mod fids;
mod fit;
mod groups;
mod interfaces;
mod lags;
mod learned;
mod local;
mod mirrors;
mod notes;
mod numbering;
mod policies;
mod redirect;
mod reserved;
mod scope;
mod standby;
mod switchover;
mod tables;
mod transit;
mod underlay;
mod verdict;
mod view;
mod watched;

use crate::topology::Topology;
use crate::types::{BridgePortId, Fid, IndividualMac, SharedMap};

pub use compilation::Compilation;
pub use elected::forwarders;
pub use error::{CompileError, Hosts, Note};
pub use fit::{LeftOut, fit};
pub use groups::{FloodGroup, FloodGroups};
pub use learned::{Learned, NextHop, covering};
pub use mirrors::MirrorTable;
pub use numbering::{BridgePortKey, Domain, Location, Numbering, ReroutedSegment};
pub use redirect::Redirect;
pub use scope::Scope;
pub use standby::{FailedOver, Standby};
pub use switchover::{SwitchoverRole, SwitchoverTable};
pub use tables::{
    BridgePort, BridgePortRoute, Class, Encapsulation, FidTable, InterfaceTable, LagTable,
    MacLimit, OverLimit, PathTable, PeerTable, PortTable, PushTags, Relay, ReservedAction,
    ReservedTable, SegmentSources, SegmentTable, StormLimits, StormRate, TUNNEL_GROUP, Tables,
    TaggedClasses, TransitClasses, UnderlayLinkTable, UnderlayTable, VidClasses, VniTable,
};
pub use transit::{TransitGap, TransitGaps};
pub use verdict::{Verdict, Verdicts};
pub use view::{Blocked, HostView, InterfaceView, Leases, Link};
pub use watched::{NameHash, ProbedBridgePort, ProbedPort, probe_source};

/// Maps each static MAC to its bridge port.
pub type StaticMacs = SharedMap<(Fid, IndividualMac), BridgePortId>;

/// The output of a compile.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Compiled {
    /// The tables for the data plane.
    pub tables: Tables,
    /// Static MACs that are in force on this host.
    pub static_macs: StaticMacs,
    /// The ports on which loop detection probes.
    pub watched: Vec<ProbedPort>,
    /// Remarks for the operator.
    pub notes: Vec<Note>,
}

/// Compiles `topology`, which must pass [`Topology::check`], for the host of `view`.
///
/// IDs come from `numbering` and are stable across calls. An error leaves `numbering` unchanged.
pub fn compile(
    topology: &Topology,
    view: &HostView,
    numbering: &mut Numbering,
) -> Result<Compiled, CompileError> {
    Ok(Compilation::new(topology, view, numbering)?.compiled().clone())
}
