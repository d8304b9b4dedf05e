//! The cases of the forwarding rules, each named after its rule. Every frame goes through the pipeline and the oracle,
//! which must agree with each other and with the case.

mod admission;
mod bytes;
mod classify;
mod conformance;
mod corpus;
mod drop_ports;
mod forwarding;
mod learning;
mod limits;
mod mac_policy;
mod overlay;
mod port_modes;
mod pseudowire;
mod rate_limits;
mod reserved;
mod source_guard;
mod world;
