//! Messages between members over gRPC with mutual TLS: the two ends of [`cluster_raft::transport`].

pub(crate) mod addresses;
pub(crate) mod client;
pub(crate) mod relay;
pub(crate) mod server;
mod slots;
#[cfg(test)]
mod tests;
