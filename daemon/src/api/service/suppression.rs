//! The service `GatewaySuppression`.

use std::net::IpAddr;
use std::sync::Arc;

use bridge_model::types::{Fid, Name};
use cluster::api::{ConfigService, not_found};
use proto::failure::{BadField, Failure};
use proto::v1::gateway_suppression_server::GatewaySuppression;
use proto::v1::suppression_entry::State as WireState;
use proto::{field, v1};
use protocols::suppression::{Entry, State};
use tokio::sync::oneshot;
use tonic::{Request, Response, Status};

use super::duration;
use crate::state::suppression::{Request as CacheRequest, Selection};
use crate::state::{Shared, SiteView};

/// Method path, as used by the method table and the audit log.
const FLUSH: &str = "/sluice.v1.GatewaySuppression/FlushSuppressionEntries";

/// A fid that no learning domain has.
const NO_DOMAIN: Fid = Fid(0);

/// Lists and flushes the cache of ARP and ND suppression.
#[derive(Debug)]
pub struct SuppressionService {
    shared: Arc<Shared>,
    config: ConfigService,
}

impl SuppressionService {
    /// Creates the service. `config` checks roles and writes the audit log.
    pub fn new(shared: Arc<Shared>, config: ConfigService) -> Self {
        Self { shared, config }
    }

    /// Sends a request to the protocol thread and waits for its reply.
    async fn query<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> CacheRequest,
    ) -> Result<T, Failure> {
        let (reply, answer) = oneshot::channel();
        self.shared.suppression.put(request(reply));
        let ended = |_| Failure::new(v1::ErrorReason::Internal, "the protocol thread has ended");
        answer.await.map_err(ended)
    }

    async fn list(
        &self,
        request: &v1::ListSuppressionEntriesRequest,
    ) -> Result<v1::ListSuppressionEntriesResponse, Failure> {
        let site = self.shared.site();
        let selection = selection(&site, &request.bridge, &request.address)?;
        let mac = non_empty(&request.mac).map(|text| field::mac("mac", text)).transpose()?;
        let len = field::page_len("page_size", request.page_size)?;
        let after = non_empty(&request.page_token).map(parse_page_token).transpose()?;

        let entries = self.query(|reply| CacheRequest::List(selection, reply)).await?;

        let mut named: Vec<(&Name, &Entry)> = entries
            .iter()
            .filter(|entry| mac.is_none_or(|mac| mac.get() == entry.mac))
            .filter_map(|entry| Some((site.numbering.domain_of(entry.key.fid)?.0.owner(), entry)))
            .collect();
        let total_size = u64::try_from(named.len()).unwrap_or(u64::MAX);
        if let Some((bridge, ip)) = &after {
            named.retain(|(name, entry)| (*name, entry.key.ip) > (bridge, *ip));
        }
        named.sort_by_key(|(name, entry)| (*name, entry.key.ip));
        let is_last = named.len() <= len;
        named.truncate(len);
        let last = named.last().filter(|_| !is_last);
        let token = last.map(|(name, entry)| format!("{name}/{}", entry.key.ip));
        Ok(v1::ListSuppressionEntriesResponse {
            entries: named.iter().map(|(name, entry)| message(name, entry)).collect(),
            next_page_token: token.unwrap_or_default(),
            total_size,
        })
    }

    async fn flush(
        &self,
        request: &v1::FlushSuppressionEntriesRequest,
    ) -> Result<v1::FlushSuppressionEntriesResponse, Failure> {
        let has_filter = !request.bridge.is_empty() || !request.address.is_empty();
        if has_filter == request.all {
            let why = "say what to flush: either all, or a bridge, an address or both";
            return Err(field::bad("all", &why).into());
        }
        let selection = selection(&self.shared.site(), &request.bridge, &request.address)?;
        let flushed = self.query(|reply| CacheRequest::Flush(selection, reply)).await?;
        let flushed = u64::try_from(flushed).unwrap_or(u64::MAX);
        Ok(v1::FlushSuppressionEntriesResponse { flushed })
    }
}

fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

fn selection(site: &SiteView, bridge: &str, address: &str) -> Result<Selection, Failure> {
    let ip = non_empty(address).map(|text| field::ip("address", text)).transpose()?;
    let Some(bridge) = field::optional_name("bridge", bridge)? else {
        return Ok(Selection { fid: None, ip });
    };
    if !site.topology.bridges.contains_key(&bridge) {
        return Err(not_found(&format!("bridges/{bridge}")));
    }
    // A bridge without a port on this host has no entries here.
    let fid = site.numbering.fid_of_bridge(&bridge, None).unwrap_or(NO_DOMAIN);
    Ok(Selection { fid: Some(fid), ip })
}

fn parse_page_token(token: &str) -> Result<(Name, IpAddr), BadField> {
    let parts = token.split_once('/');
    let last = parts.and_then(|(bridge, ip)| Some((bridge.parse().ok()?, ip.parse().ok()?)));
    let why = "it belongs to another listing: repeat the request that gave it";
    last.ok_or_else(|| field::bad("page_token", &why))
}

fn message(bridge: &Name, entry: &Entry) -> v1::SuppressionEntry {
    let state = match entry.state {
        State::Answered => WireState::Answered,
        State::Unconfirmed => WireState::Unconfirmed,
        State::Duplicate => WireState::Duplicate,
    };
    v1::SuppressionEntry {
        bridge: bridge.to_string(),
        address: entry.key.ip.to_string(),
        mac: entry.mac.to_string(),
        state: state.into(),
        seeded: entry.is_seeded,
        router: entry.is_router,
        idle: entry.idle.map(duration),
        other_mac: entry.rival.map_or_default(|mac| mac.to_string()),
    }
}

#[tonic::async_trait]
impl GatewaySuppression for SuppressionService {
    async fn list_suppression_entries(
        &self,
        request: Request<v1::ListSuppressionEntriesRequest>,
    ) -> Result<Response<v1::ListSuppressionEntriesResponse>, Status> {
        Ok(Response::new(self.list(request.get_ref()).await?))
    }

    async fn flush_suppression_entries(
        &self,
        request: Request<v1::FlushSuppressionEntriesRequest>,
    ) -> Result<Response<v1::FlushSuppressionEntriesResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = |_| self.flush(&request);
        self.config.perform(&extensions, FLUSH, ("", &request), work).await.map(Response::new)
    }
}
