//! Reads the recent MACs of each sibling once, because a gateway that has just started lacks those that have left the
//! tables. Also decides whether the workers listen on standby trunks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ApiRole, LogVersion, Member, NodeId};
use cluster::host::{Call, Cluster};
use cluster::security::Caller;
use failover::announce::RecentMac;
use prost::Message as _;
use proto::v1;

use super::format::decode;
use super::{Arrivals, SCAN, siblings};
use crate::state::Shared;

/// A release before 0.6.0 does not share the MACs behind external VTEPs, so its list is read again at this interval.
const OLD_RELEASE_INTERVAL: Duration = Duration::from_secs(60);
const PAGE_SIZE: i32 = 10_000;

/// Runs until the runtime ends. A read that fails is repeated after `SCAN`.
pub(super) async fn follow(shared: Arc<Shared>, cluster: Cluster, arrivals: Arc<Arrivals>) {
    let mut read_at: BTreeMap<NodeId, Duration> = BTreeMap::new();
    let live = Arc::clone(shared.learning.lock().learner.live());
    loop {
        // Go by the running site, because the list drops the MACs of bridges that it lacks.
        let (state, site) = (cluster.state(), Arc::clone(&shared.site().topology));
        let hosts = siblings(&site, &shared.host.name);
        let members: Vec<_> = hosts.iter().filter_map(|host| state.members.by_name(host)).collect();
        let is_old = |member: &Member| {
            cluster.report_of(member).is_some_and(|last| last.report.log_version < LogVersion::V6)
        };
        // An older release's announcements look like those of a VM that has moved.
        let listens = !hosts.is_empty() && !members.iter().any(|member| is_old(member));
        live.standby_listener().set_on(listens);
        for member in members {
            let is_due =
                |at: &Duration| is_old(member) && shared.now() >= *at + OLD_RELEASE_INTERVAL;
            if read_at.get(&member.id).is_none_or(is_due)
                && let Some(macs) = read(&shared, &cluster, member).await
            {
                arrivals.put(macs);
                read_at.insert(member.id, shared.now());
            }
        }
        drop((state, site));
        tokio::time::sleep(SCAN).await;
    }
}

/// Reads one gateway's list. Returns `None` if it did not answer.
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
