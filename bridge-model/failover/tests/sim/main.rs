//! Deterministic simulation of whole clusters in virtual time. It runs the production state machines and compiler
//! against models of threads, workers, networks and the log. `./scripts/sim --failover` runs many seeds.

#[cfg(test)]
mod announcements;
#[cfg(test)]
mod calm;
#[cfg(test)]
mod checks;
#[cfg(test)]
mod claims;
#[cfg(test)]
mod classes;
#[cfg(test)]
mod cluster;
#[cfg(test)]
mod data_plane;
#[cfg(test)]
mod dimensions;
#[cfg(test)]
mod disk;
#[cfg(test)]
mod excuses;
#[cfg(test)]
mod faults;
#[cfg(test)]
mod forgery;
#[cfg(test)]
mod forwarders;
#[cfg(test)]
mod gaps;
#[cfg(test)]
mod health;
#[cfg(test)]
mod inject;
#[cfg(test)]
mod lease_faults;
#[cfg(test)]
mod leases;
#[cfg(test)]
mod mac_sync;
#[cfg(test)]
mod network;
#[cfg(test)]
mod paths;
#[cfg(test)]
mod peers;
#[cfg(test)]
mod probes;
#[cfg(test)]
mod process;
#[cfg(test)]
mod racks;
#[cfg(test)]
mod rare;
#[cfg(test)]
mod rebalance;
#[cfg(test)]
mod reuse;
#[cfg(test)]
mod scenarios;
#[cfg(test)]
mod seeds;
#[cfg(test)]
mod silence;
#[cfg(test)]
mod silent_hosts;
#[cfg(test)]
mod site;
#[cfg(test)]
mod slow_compiles;
#[cfg(test)]
mod standby;
#[cfg(test)]
mod status;
#[cfg(test)]
mod strays;
#[cfg(test)]
mod support;
#[cfg(test)]
mod traffic;
#[cfg(test)]
mod tree;
#[cfg(test)]
mod trunks;
#[cfg(test)]
mod vteps;
#[cfg(test)]
mod workers;
#[cfg(test)]
mod world;

/// The allocator of the daemon, which is faster for the many small objects of the state machines.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
