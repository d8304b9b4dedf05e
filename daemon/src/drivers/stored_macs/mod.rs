//! Keeps this host's settled MACs in the replicated store, and fills the MAC table from that store at a start.

mod places;
mod restore;
mod save;

use std::sync::Arc;

use cluster::host::Cluster;

use crate::state::Shared;

/// Runs until the current runtime ends.
pub async fn run(shared: Arc<Shared>, cluster: Cluster) {
    restore::run(&shared, &cluster).await;
    save::run(&shared, &cluster).await;
}
