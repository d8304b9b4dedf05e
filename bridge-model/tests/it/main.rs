//! Tests of the forwarding rules. Each test names its rule, and every frame goes through both the reference
//! implementation (oracle) and the compiled tables, which must agree.

#[cfg(test)]
mod admission;
#[cfg(test)]
#[path = "../../wire/tests/it/support.rs"]
mod bytes;
#[cfg(test)]
mod classify;
#[cfg(test)]
mod compiled;
#[cfg(test)]
mod conformance;
#[cfg(test)]
mod corpus;
#[cfg(test)]
mod distribution;
#[cfg(test)]
mod forwarding;
#[cfg(test)]
mod generated;
#[cfg(test)]
mod interpreter;
#[cfg(test)]
mod learning;
#[cfg(test)]
mod limits;
#[cfg(test)]
mod mac_policy;
#[cfg(test)]
mod overlay;
#[cfg(test)]
mod overlay_sites;
#[cfg(test)]
mod port_modes;
#[cfg(test)]
mod rate_limits;
#[cfg(test)]
mod replicated;
#[cfg(test)]
mod reserved;
#[cfg(test)]
mod topology;
#[cfg(test)]
mod world;
