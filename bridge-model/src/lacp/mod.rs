//! LAGs as plain data: their configuration, the table that spreads flows over their members, and the state that hosts
//! exchange about an MLAG. The state machines are in the `protocols` crate.

mod config;
mod distribution;
mod shared;

pub use config::{
    Aggregation, Fallback, GroupConfig, MAX_LOCAL_PORT, MAX_NODE, MemberConfig, MinLinks, Mode,
    Rate, port_number,
};
pub use distribution::{BUCKETS, Distribution};
pub use shared::{RemoteLagState, SharedLag};
