//! The service `GatewayCounters`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::text::Shortened;
use bridge_model::types::{Name, VlanId};
use cluster::api::{ConfigService, not_found};
use fwd::counters::{Owner, PortSlot, Snapshot, VidSnapshot};
use proto::failure::Failure;
use proto::v1;
use proto::v1::gateway_counters_server::GatewayCounters;
use tonic::{Request, Response, Status};

use super::timestamp;
use crate::state::cleared::{DriverBaseline, PortBaseline};
use crate::state::interfaces::Interfaces;
use crate::state::{Shared, SiteView};
use crate::status::owner_text;

/// Method path, as used by the method table and the audit log.
const CLEAR: &str = "/sluice.v1.GatewayCounters/ClearCounters";

/// Clears the counters that the API shows.
#[derive(Debug)]
pub struct CounterService {
    shared: Arc<Shared>,
    config: ConfigService,
}

impl CounterService {
    /// Creates the service. `config` checks roles and writes the audit log.
    pub fn new(shared: Arc<Shared>, config: ConfigService) -> Self {
        Self { shared, config }
    }
}

#[tonic::async_trait]
impl GatewayCounters for CounterService {
    async fn clear_counters(
        &self,
        request: Request<v1::ClearCountersRequest>,
    ) -> Result<Response<v1::ClearCountersResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let (shared, names) = (Arc::clone(&self.shared), request.names.clone());
        let work = |_| async move {
            // Run on the blocking pool, because a driver may take seconds to read its counters.
            let cleared = tokio::task::spawn_blocking(move || clear(&shared, &names)).await;
            cleared.map_err(|error| Failure::new(v1::ErrorReason::Internal, error.to_string()))?
        };
        self.config.perform(&extensions, CLEAR, ("", &request), work).await.map(Response::new)
    }
}

/// Returns each port's counters since they were last cleared.
pub(super) fn since_clear(shared: &Shared) -> Snapshot {
    let mut total = shared.reading().total;
    shared.baselines.lock().subtract(&mut total);
    total
}

/// Returns when a port's counters were last cleared.
pub(super) fn clear_time(
    shared: &Shared,
    slot: Option<PortSlot>,
) -> Option<pbjson_types::Timestamp> {
    shared.baselines.lock().time(slot?).map(timestamp)
}

fn clear(shared: &Shared, names: &[String]) -> Result<v1::ClearCountersResponse, Failure> {
    let (site, interfaces) = (shared.site(), shared.interfaces.all());
    let mut owners = BTreeSet::new();
    for name in names.iter().collect::<BTreeSet<_>>() {
        let missing = || not_found(&format!("port or interface {} of this host", Shortened(name)));
        owners.extend(resolve_owners(&site, &interfaces, name).ok_or_else(missing)?);
    }
    let cleared = owners.iter().map(|owner| owner_text(&site, owner)).collect();
    if names.is_empty() {
        owners.extend(site.slots.owners().iter().cloned());
        owners.extend(interfaces.iter().map(|(_, one)| Owner::Interface(one.name.clone())));
    }
    let (time, total) = (shared.clock.wall_at(shared.now()), shared.reading().total);
    for owner in &owners {
        let (slot, vids) = match owner {
            Owner::Unattributed => (Some(PortSlot::UNATTRIBUTED), BTreeMap::new()),
            Owner::Port(name) => (site.slots.find(owner), counted_vids(shared, &site, name)),
            Owner::Interface(_) => (site.slots.find(owner), BTreeMap::new()),
        };
        if let Some(slot) = slot {
            let baseline = PortBaseline { time, counts: total.port(slot), vids };
            shared.baselines.lock().set(slot, baseline);
        }
    }
    for (_, interface) in interfaces.iter() {
        if owners.contains(&Owner::Interface(interface.name.clone())) {
            let counts = interface.statistics();
            *interface.baseline.lock() = Some(DriverBaseline { time, counts });
        }
    }
    Ok(v1::ClearCountersResponse {
        host: shared.host.name.to_string(),
        clear_time: Some(timestamp(time)),
        names: cleared,
    })
}

/// Resolves `text` to counter owners: a port with its interfaces, an interface, a tunnel peer or an underlay link.
fn resolve_owners(site: &SiteView, interfaces: &Interfaces, text: &str) -> Option<Vec<Owner>> {
    let mut ports = site.ports.iter();
    let port = ports.find(|port| port.name.as_str() == text || port.object().to_string() == text);
    if let Some(port) = port {
        let own = std::slice::from_ref(&port.interface);
        let links = if port.members.is_empty() { own } else { port.members.as_slice() };
        let links = links.iter().cloned().map(Owner::Interface);
        return Some(links.chain([Owner::Port(port.name.clone())]).collect());
    }
    let bare = text.strip_prefix("interfaces/").unwrap_or(text);
    if let Some((_, interface)) = interfaces.iter().find(|(_, one)| one.name.as_str() == bare) {
        return Some(vec![Owner::Interface(interface.name.clone())]);
    }
    // Remaining cases: tunnel peers, underlay links, and removed ports that still have drop counts.
    let bare = text.strip_prefix("ports/").unwrap_or(text);
    let is_match = |owner: &&Owner| matches!(owner, Owner::Port(name) if name.as_str() == bare);
    site.slots.owners().iter().find(is_match).map(|owner| vec![owner.clone()])
}

fn counted_vids(shared: &Shared, site: &SiteView, port: &Name) -> BTreeMap<VlanId, VidSnapshot> {
    let Some(block) = site.slots.find_trunk(port) else { return BTreeMap::new() };
    let all = VlanId::all().map(|vid| (vid, shared.vid_counts(block, vid)));
    all.filter(|(_, counts)| *counts != VidSnapshot::default()).collect()
}
