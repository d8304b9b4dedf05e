//! One meaning, one type. A value that has no meaning cannot be built.

mod ids;
mod name;
mod shared_map;
mod shared_vec;

pub use ids::{Epoch, Fid, InterfaceId, MemberId, PeerId, PortId, Revision, UnderlayId};
pub use name::{InvalidName, Name};
pub use shared_map::SharedMap;
pub use shared_vec::{Elements, SharedVec};
pub use wire::types::*;
