//! Tracks expiring credentials, clock skew between members and the limits of MAC sync, for the conditions.

use std::sync::Arc;
use std::time::Duration;

use cluster::host::{ClockSkew, Cluster};

use crate::state::Shared;

const INTERVAL: Duration = Duration::from_secs(1);

/// Refreshes the observations every second, until dropped.
pub async fn watch(cluster: Cluster, shared: Arc<Shared>) {
    loop {
        let expiring = cluster.expiring();
        shared.observed.lock().expiring = expiring;
        let skews = cluster.clock_skews().into_iter().filter(ClockSkew::is_excessive).collect();
        shared.observed.lock().clock_skews = skews;
        let incomplete_macs = cluster.incomplete_macs();
        shared.observed.lock().incomplete_macs = incomplete_macs;
        tokio::time::sleep(INTERVAL).await;
    }
}
