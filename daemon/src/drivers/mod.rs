//! Threads and I/O: each driver connects a state machine, a device or a file to the shared state.

pub mod bounce;
pub mod claims;
pub mod devices;
pub mod dpdk_log;
pub mod events;
pub mod fabric;
pub mod failover;
pub mod interface_files;
pub mod kernel_taps;
pub mod link_watchdog;
pub mod mac_learning;
pub mod mac_sync;
pub mod nic_link;
pub mod protocols;
pub mod recent_macs;
pub mod site_store;
pub mod stored_macs;
pub mod trunk_frames;
pub mod trunk_watch;
