//! Compiles a topology into plain-data forwarding tables for one host's data plane.
//!
//! Each module imports only from those before it: `input`, `output`, `numbering`, `failover`, `resolve`, `passes`,
//! `compilation`, `over_limit`. [`Compilation`] runs these steps in order:
//!
//! | step | module | result |
//! |---|---|---|
//! | 1 | `input::controller_objects` | the site, merged with a controller's tunnels and VNIs |
//! | 2 | `resolve::underlay_paths` | the tunnel peers and the paths to them |
//! | 3 | `resolve::recompile_extent` | the bridges and VIDs that a change can affect |
//! | 4 | `failover`, `resolve::local_ports` | the DF roles, this host's ports and the VIDs that each forwards |
//! | 5 | `resolve::vteps`, `passes::learning_domains`, `numbering` | the planned bridge ports and standby entries, and stable IDs |
//! | 6 | `passes::{underlay, ports}` | the tables of underlay links, peers and ports |
//! | 7 | `passes::{learning_domains, flood_groups}` | the tables of learning domains, VNIs and flood groups |
//! | 8 | `passes::{interfaces, reserved}` | the classes of arriving frames |
//! | 9 | `passes::{lags, switchover, mirrors}` | the tables of LAGs, switchovers and mirrors |
//! | 10 | `passes::{loop_probes, static_macs}` | the probed ports, and the static MACs in force |
//! | 11 | `passes::{transit_gaps, notes}` | the notes for the operator |
//!
//! If a site exceeds a limit of the host, [`fit`] repeats the compile to choose the parts to leave out.

mod compilation;
mod failover;
mod input;
mod numbering;
mod output;
mod over_limit;
mod passes;
mod resolve;

pub use compilation::{Compilation, compile};
pub use failover::{Basis, ForwarderRow, LeaseId, forwarder_table};
pub use input::{
    Blocked, HostView, InterfaceView, Learned, Leases, LeftOut, Link, NextHop, Verdict, Verdicts,
    covering,
};
pub use numbering::{BridgePortKey, Domain, Location, Numbering, ReroutedSegment, Scope};
pub use output::{
    BridgePort, BridgePortRoute, Class, CompileError, Compiled, Encapsulation, FailedOver,
    FidTable, FloodGroup, FloodGroups, Hosts, ISOLATED_GROUP, InterfaceTable, LagTable,
    MirrorTable, NameHash, Note, PathTable, PeerPorts, PeerTable, PortTable, ProbedBridgePort,
    ProbedPort, PseudowireTable, PushTags, RateLimitTable, Redirect, Relay, ReservedAction,
    ReservedTable, SegmentSources, SegmentTable, Standby, StaticMacs, SwitchoverRole,
    SwitchoverTable, TUNNEL_GROUP, Tables, TaggedClasses, TransitClasses, TransitGap, TransitGaps,
    UnderlayLinkTable, UnderlayTable, VidClasses, VniTable, probe_source,
};
pub use over_limit::fit;

// The site's types that the tables hold unchanged.
pub use crate::topology::{MacLimit, OverLimit, StormLimits, StormRate};
