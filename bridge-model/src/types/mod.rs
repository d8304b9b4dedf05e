//! Validated newtypes for IDs and names, and collections with cheap clones.

mod ids;
mod name;
mod shared_map;
mod shared_vec;

pub use ids::{
    BridgePortId, BridgePortRef, Epoch, Fid, InterfaceId, NodeId, PeerId, PortId, Revision,
    UnderlayId,
};
pub use name::{InvalidName, Name};
pub use shared_map::SharedMap;
pub use shared_vec::{Elements, SharedVec};
pub use wire::types::*;
