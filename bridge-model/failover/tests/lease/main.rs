//! Runs the production lease machines on a simulated network with drifting clocks, and checks DF roles against true
//! time.
//!
//! `./scripts/sim --right` runs many seeds. The `faults` module lists the injected faults.

#[cfg(test)]
mod codec;
#[cfg(test)]
mod faults;
#[cfg(test)]
mod paging;
#[cfg(test)]
mod rules;
#[cfg(test)]
mod statistics;
#[cfg(test)]
#[path = "../support/mod.rs"]
mod support;
#[cfg(test)]
mod timers;
#[cfg(test)]
mod world;
