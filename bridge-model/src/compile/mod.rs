//! Topology to tables: what one host's data plane needs to know, as plain data.

mod compilation;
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
mod passing;
mod policies;
mod redirect;
mod reserved;
mod rights;
mod scope;
mod standby;
mod tables;
mod transit;
mod underlay;
mod verdict;
mod view;
mod watched;

use crate::topology::Topology;
use crate::types::{Fid, IndividualMac, MemberId, SharedMap};

pub use compilation::Compilation;
pub use elected::forwarders;
pub use error::{CompileError, Hosts, Note};
pub use fit::{LeftOut, fit};
pub use groups::{FloodGroup, FloodGroups};
pub use learned::{Learned, NextHop, covering};
pub use mirrors::MirrorTable;
pub use numbering::{Domain, Location, Numbering, Place, ReroutedSegment};
pub use passing::{PassingRole, PassingTable};
pub use redirect::Redirect;
pub use scope::Scope;
pub use standby::{FailedOver, Standby};
pub use tables::{
    Class, Encapsulation, FidTable, InterfaceTable, LagTable, MacLimit, Member, MemberRoute,
    OverLimit, PathTable, PeerTable, PortTable, PushTags, Relay, ReservedAction, ReservedTable,
    SegmentTable, Speakers, StormLimits, StormRate, TUNNEL_GROUP, Tables, TaggedClasses,
    TransitClasses, UnderlayLinkTable, UnderlayTable, VidClasses, VniTable,
};
pub use transit::{TransitGap, TransitGaps};
pub use verdict::{Verdict, Verdicts};
pub use view::{HostView, InterfaceView, Leases, Link, Shut};
pub use watched::{Hashed, Watch, Watched, probe_source};

/// The member behind which each static MAC is.
pub type StaticMacs = SharedMap<(Fid, IndividualMac), MemberId>;

/// What a compile yields.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Compiled {
    /// The tables for the data plane.
    pub tables: Tables,
    /// Static MACs that are in force on this host.
    pub static_macs: StaticMacs,
    /// The ports on which loop detection probes.
    pub watched: Vec<Watched>,
    /// What the operator should know.
    pub notes: Vec<Note>,
}

/// Compiles `topology`, which keeps the limits of [`Topology::check`], for the host of `view`.
///
/// Numbers come from `numbering` and stay the same from one call to the next. An error leaves
/// `numbering` as it was.
pub fn compile(
    topology: &Topology,
    view: &HostView,
    numbering: &mut Numbering,
) -> Result<Compiled, CompileError> {
    Ok(Compilation::new(topology, view, numbering)?.compiled().clone())
}
