//! Prometheus metrics of a forwarding host. The cluster metrics and the HTTP listener are in [`cluster::metrics`].
//!
//! Each submodule has a `Sample`, copied from the shared state, and the metric families that read it. A scrape queries
//! no driver, walks no MAC table and derives no condition. It loops only under the learner's lock, which it yields
//! after each step if another thread waits.

mod conditions;
mod fabric;
mod host;
mod links;
mod macs;
mod ports;
#[cfg(test)]
mod tests;
mod vlans;

use std::net::SocketAddr;
use std::sync::Arc;

use bridge_model::topology::VlanSet;
use cluster::host::Cluster;
use cluster::metrics::{MemberMetrics, Scrape, Source};

use crate::state::Shared;

/// Serves `/metrics` at `address` until it is dropped.
pub async fn serve(address: SocketAddr, shared: Arc<Shared>, cluster: Cluster) {
    let source = HostMetrics { shared, member: MemberMetrics::new(cluster) };
    cluster::metrics::serve(address, Arc::new(source)).await;
}

struct HostMetrics {
    shared: Arc<Shared>,
    member: MemberMetrics,
}

impl Source for HostMetrics {
    fn scrape(&self, vlans: &VlanSet) -> Scrape {
        let mut scrape = self.member.scrape();
        add_host(&mut scrape, &self.shared, vlans);
        scrape
    }

    fn note_unserved(&self, why: Option<String>) {
        self.shared.observed.lock().metrics_error = why;
    }
}

fn add_host(scrape: &mut Scrape, shared: &Shared, requested: &VlanSet) {
    let site = shared.site();
    let ports = ports::Sample::take(shared, &site);
    let vlans = vlans::Sample::take(shared, &site, &ports.bound, requested);
    scrape.add(host::FAMILIES, host::Sample::take(shared));
    scrape.add(conditions::FAMILIES, conditions::Sample::take(shared));
    scrape.add(ports::FAMILIES, ports);
    scrape.add(links::FAMILIES, links::Sample::take(shared, &site));
    scrape.add(macs::FAMILIES, macs::Sample::take(shared, &site));
    scrape.add(fabric::FAMILIES, fabric::Sample::take(shared));
    scrape.add(vlans::FAMILIES, vlans);
}
