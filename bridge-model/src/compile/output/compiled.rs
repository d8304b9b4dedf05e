//! The result of a successful compile.

use super::loop_probes::ProbedPort;
use super::notes::Note;
use super::tables::Tables;
use crate::types::{BridgePortId, Fid, IndividualMac, SharedMap};

/// Maps each static MAC to its bridge port.
pub type StaticMacs = SharedMap<(Fid, IndividualMac), BridgePortId>;

/// The output of a compile.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Compiled {
    /// The tables for the data plane.
    pub tables: Tables,
    /// Static MACs that are in force on this host.
    pub static_macs: StaticMacs,
    /// The ports on which loop detection sends and receives probes.
    pub watched: Vec<ProbedPort>,
    /// Remarks for the operator.
    pub notes: Vec<Note>,
}
