//! Start and stop of the process: reads the files, brings the devices up, starts the threads and wires them.

pub mod args;
pub mod control_socket;
pub mod engine;
pub mod exit;
pub mod host_setup;
pub mod host_test;
pub mod initial_site;
pub mod lifecycle;
pub mod node_file;
pub mod reset;
mod system_id;
pub mod systemd;
