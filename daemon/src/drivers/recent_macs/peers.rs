//! Reads the MACs behind external VTEPs from the other gateways.
//!
//! MAC sync does not carry these, and a backup learns one only from flooded frames. So it misses an end host that has
//! sent nothing but unicast for an ageing time, or since the backup started.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ApiRole, Member, NodeId};
use bridge_model::types::MacAddr;
use cluster::host::{Call, Cluster};
use cluster::security::Caller;
use failover::announce::{MacSide, RecentMac, RecentMacs};
use prost::Message as _;
use proto::v1;

use super::{Arrivals, SCAN, siblings};
use crate::state::Shared;

/// Interval between two polls of one gateway. `RETRY` applies after a failure.
const INTERVAL: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(2);
const PAGE_SIZE: i32 = 10_000;
/// A MAC table larger than this is polled less often, and only its first page is read: each page costs its host a full
/// table scan.
const TABLE_MAX: u64 = 50_000;

pub(super) async fn poll(shared: Arc<Shared>, cluster: Cluster, arrivals: Arrivals) {
    let mut due: BTreeMap<NodeId, Duration> = BTreeMap::new();
    loop {
        let state = cluster.state();
        let hosts = siblings(&state.topology, &shared.host.name);
        for host in hosts {
            if let Some(member) = state.members.by_name(host)
                && !shared.site().topology.tunnels.is_empty()
                && due.get(&member.id).is_none_or(|at| shared.now() >= *at)
            {
                let pause = read(&shared, &cluster, member, &arrivals).await.unwrap_or(RETRY);
                due.insert(member.id, shared.now() + pause);
            }
        }
        tokio::time::sleep(SCAN).await;
    }
}

/// Polls one gateway. Returns the time until the next poll, or `None` if it did not answer.
async fn read(
    shared: &Shared,
    cluster: &Cluster,
    member: &Member,
    arrivals: &Arrivals,
) -> Option<Duration> {
    let mut request = v1::ListMacsRequest { page_size: PAGE_SIZE, ..Default::default() };
    loop {
        let call = Call {
            caller: Caller::new(shared.host.name.as_str(), ApiRole::Viewer),
            method: "/sluice.v1.GatewayState/ListMacs".to_owned(),
            request: request.encode_to_vec().into(),
        };
        let expires = shared.now() + RecentMacs::LIFETIME;
        let page = v1::ListMacsResponse::decode(cluster.relay(member, call).await.ok()?).ok()?;
        let site = shared.site();
        let external = page.macs.iter().filter_map(|entry| {
            site.topology.tunnels.get(entry.port.strip_prefix('@')?)?;
            let mac = entry.mac.parse::<MacAddr>().ok()?.try_into().ok()?;
            Some(RecentMac {
                bridge: entry.bridge.parse().ok()?,
                mac,
                side: MacSide::Overlay,
                expires,
            })
        });
        arrivals.put(external.collect());
        if page.total_size > TABLE_MAX {
            return Some(RecentMacs::LIFETIME / 2);
        }
        if page.next_page_token.is_empty() {
            return Some(INTERVAL);
        }
        request.page_token = page.next_page_token;
    }
}
