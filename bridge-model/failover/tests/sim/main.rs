//! Whole clusters in virtual time, from a seed: the machines and the compiler that ship, between models of threads,
//! workers, networks and the log. `./scripts/sim --failover` runs many seeds.

#[cfg(test)]
mod checks;
#[cfg(test)]
mod data_plane;
#[cfg(test)]
mod faults;
#[cfg(test)]
mod probes;
#[cfg(test)]
mod process;
#[cfg(test)]
mod reuse;
#[cfg(test)]
mod site;
#[cfg(test)]
#[path = "../support/mod.rs"]
mod support;
#[cfg(test)]
mod traffic;
#[cfg(test)]
mod workers;
#[cfg(test)]
mod world;
