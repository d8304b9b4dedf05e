//! The output of a compile, as plain data: the forwarding tables, the notes and the errors.

mod bridge_ports;
mod compiled;
mod error;
mod interfaces;
mod learning_domains;
mod loop_probes;
mod notes;
mod ports;
mod reserved;
mod standby;
mod switchover;
mod tables;
mod underlay;

pub use bridge_ports::{
    BridgePort, BridgePortRoute, ISOLATED_GROUP, PushTags, Redirect, TUNNEL_GROUP,
};
pub use compiled::{Compiled, StaticMacs};
pub use error::CompileError;
pub use interfaces::{Class, InterfaceTable, TaggedClasses, TransitClasses, VidClasses};
pub use learning_domains::{FidTable, RateLimitTable};
pub(super) use loop_probes::BridgePorts;
pub use loop_probes::{NameHash, ProbedBridgePort, ProbedPort, probe_source};
pub use notes::{Hosts, Note, TransitGap, TransitGaps};
pub use ports::{LagTable, MirrorTable, PortTable, PseudowireTable};
pub use reserved::{Relay, ReservedAction, ReservedTable};
pub use standby::{FailedOver, Standby};
pub use switchover::{SwitchoverRole, SwitchoverTable};
pub use tables::Tables;
pub use underlay::{
    Encapsulation, FloodGroup, FloodGroups, PathTable, PeerPorts, PeerTable, SegmentSources,
    SegmentTable, UnderlayLinkTable, UnderlayTable, VniTable,
};
