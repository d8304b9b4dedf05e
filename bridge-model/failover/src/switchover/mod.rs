//! Frame handling during a planned switchover (redundancy rule 7). The [gateway](crate::gateway) sequences its steps.

pub mod digest;
mod relay;

pub use relay::{Relay, Step, Switch, Unforwarded};
