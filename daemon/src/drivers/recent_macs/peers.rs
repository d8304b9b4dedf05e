//! Reads the recent MACs of the other gateways.
//!
//! A newly installed gateway has none of its own. A backup also misses an end host behind an external VTEP that floods
//! nothing, because MAC sync does not carry those.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ApiRole, Member, NodeId};
use cluster::host::{Call, Cluster};
use cluster::security::Caller;
use failover::announce::RecentMac;
use prost::Message as _;
use proto::v1;

use super::format::decode;
use super::{Arrivals, SCAN, siblings};
use crate::state::Shared;

/// Interval between two polls of one gateway. A poll that fails is repeated after `SCAN`.
const INTERVAL: Duration = Duration::from_secs(60);
const PAGE_SIZE: i32 = 10_000;

pub(super) async fn poll(shared: Arc<Shared>, cluster: Cluster, arrivals: Arrivals) {
    let mut due: BTreeMap<NodeId, Duration> = BTreeMap::new();
    loop {
        // Go by the running site, because the list drops the MACs of bridges that it lacks.
        let (state, site) = (cluster.state(), Arc::clone(&shared.site().topology));
        let hosts = siblings(&site, &shared.host.name);
        for host in hosts {
            if let Some(member) = state.members.by_name(host)
                && due.get(&member.id).is_none_or(|at| shared.now() >= *at)
                && let Some(macs) = read(&shared, &cluster, member).await
            {
                arrivals.put(macs);
                due.insert(member.id, shared.now() + INTERVAL);
            }
        }
        drop((state, site));
        tokio::time::sleep(SCAN).await;
    }
}

/// Polls one gateway. Returns `None` if it did not answer.
async fn read(shared: &Shared, cluster: &Cluster, member: &Member) -> Option<Vec<RecentMac>> {
    let request = v1::ListMacsRequest { recent: true, page_size: PAGE_SIZE, ..Default::default() };
    let call = Call {
        caller: Caller::new(shared.host.name.as_str(), ApiRole::Viewer),
        method: "/sluice.v1.GatewayState/ListMacs".to_owned(),
        request: request.encode_to_vec().into(),
    };
    // Count from the request, so that two gateways cannot keep an entry alive between them.
    let asked = shared.now();
    let list = v1::ListMacsResponse::decode(cluster.relay(member, call).await.ok()?).ok()?;
    // Releases up to 0.3.0 answer with their table. Of that, only the MACs behind external VTEPs are news.
    let site = shared.site();
    let is_external = |peer: &str| site.topology.tunnels.get(peer).is_some();
    let macs = list.macs.iter().filter(|entry| {
        entry.port.is_empty() || entry.port.strip_prefix('@').is_some_and(is_external)
    });
    Some(macs.filter_map(|entry| decode(entry, asked, Duration::ZERO)).collect())
}
