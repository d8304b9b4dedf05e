//! Tests of the lease rules and the heartbeat format. `./scripts/sim --right` runs the leases in the simulator.

#[cfg(test)]
mod codec;
#[cfg(test)]
mod fixtures;
#[cfg(test)]
mod paging;
#[cfg(test)]
mod rules;
