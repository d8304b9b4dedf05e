//! Tracks expiring certificates and clock skew between members, for the conditions.

use std::sync::Arc;
use std::time::Duration;

use cluster::host::{ClockSkew, Cluster};

use crate::state::Shared;

const INTERVAL: Duration = Duration::from_secs(1);

/// Refreshes the expiring certificates and clock skews every second, until dropped.
pub async fn watch(cluster: Cluster, shared: Arc<Shared>) {
    loop {
        let expiring = cluster.expiring();
        shared.observed.lock().expiring = expiring;
        let skews = cluster.clock_skews().into_iter().filter(ClockSkew::is_excessive).collect();
        shared.observed.lock().clock_skews = skews;
        tokio::time::sleep(INTERVAL).await;
    }
}
