//! The gateway daemon `sluiced`: reads the node file and site file, forwards frames and serves the API.
//!
//! A folder imports only from the folders below it in this table; `cargo run -p xtask -- tidy` checks that.
//!
//! | folder | job |
//! |---|---|
//! | [`startup`] | reads the files, starts and stops everything else |
//! | [`api`] | serves requests, and passes each revision of the cluster to the control thread |
//! | [`control`] | the control thread: compiles the site and publishes tables to the workers |
//! | [`drivers`] | the other threads, and I/O |
//! | [`status`] | derives conditions from the state |
//! | [`state`] | what the threads share |
//!
//! **Architecture invariant:** no thread of this crate waits for a worker, and no worker waits for one of them. Every
//! change to the workers' tables goes through the control thread.
#![forbid(unsafe_code)]

pub mod api;
pub mod control;
pub mod drivers;
pub mod startup;
pub mod state;
pub mod status;
