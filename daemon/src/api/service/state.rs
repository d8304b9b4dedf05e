//! The service `GatewayState`.

use std::sync::Arc;

use bridge_model::preflight::lint::{self, Line};
use bridge_model::replicated::{Author, Edit, Object, Presence};
use bridge_model::topology::{Kind, ObjectRef, Topology};
use bridge_model::types::Name;
use cluster::api::{ConfigService, digest, fingerprint, not_found};
use prost::Message as _;
use proto::failure::Failure;
use proto::v1::gateway_state_server::GatewayState;
use proto::{field, resource, v1};
use tonic::{Request, Response, Status};

use super::paging::{self, Page};
use super::{accounting, drops, macs, neighbors, ports, status, tunnels};
use crate::api::interfaces::Registry;
use crate::control::ControlHandle;
use crate::state::Shared;

/// Paths of the mutating methods, as used by the method table and the audit log.
mod path {
    pub(super) const ADD: &str = "/sluice.v1.GatewayState/AddMac";
    pub(super) const DELETE: &str = "/sluice.v1.GatewayState/DeleteMac";
    pub(super) const FLUSH: &str = "/sluice.v1.GatewayState/FlushMacs";
}

/// Reads the state of this host, and changes its MAC tables.
#[derive(Debug)]
pub struct StateService {
    shared: Arc<Shared>,
    control: ControlHandle,
    config: ConfigService,
    registry: Arc<Registry>,
}

impl StateService {
    /// Creates the service. Static MACs are changed through `config`.
    pub fn new(
        shared: Arc<Shared>,
        control: ControlHandle,
        config: ConfigService,
        registry: Arc<Registry>,
    ) -> Self {
        Self { shared, control, config, registry }
    }

    async fn add(
        &self,
        author: Author,
        request: &v1::AddMacRequest,
        fingerprint: Option<u64>,
    ) -> Result<v1::AddMacResponse, Failure> {
        let wire = request.mac.as_ref().ok_or_else(|| field::bad("mac", &"it is missing"))?;
        let entry = resource::static_mac("mac", wire)?;
        let topology = Arc::clone(&self.shared.site().topology);
        if !topology.bridges.contains_key(&entry.key.bridge) {
            return Err(not_found(&format!("bridges/{}", entry.key.bridge)));
        }
        if !is_static_mac_port(&topology, &entry.port) {
            return Err(not_found(&format!("port {}", entry.port)));
        }
        let mac = Some(v1::StaticMac::from(&entry));
        let previous = topology.static_macs.get(&entry.key).map(v1::StaticMac::from);
        let unused = lint::unused_seeds(&topology, &entry.key.bridge);
        let unused = unused.filter(|_| !entry.seed.is_empty());
        let notes = unused.iter().map(|hint| Line::from(hint).to_string()).collect();
        let edits = vec![Edit::Put(topology.annotate(Object::StaticMac(entry)), Presence::Any)];
        let digest = fingerprint.unwrap_or_else(|| digest(&wire.encode_to_vec()));
        let request_key = (request.request_id.as_str(), digest);
        let made = self.config.edit(author, edits, request_key, request.validate_only).await?;
        Ok(v1::AddMacResponse { mac, revision: made.0, previous, notes })
    }

    async fn delete(
        &self,
        author: Author,
        request: v1::DeleteMacRequest,
        fingerprint: Option<u64>,
    ) -> Result<v1::DeleteMacResponse, Failure> {
        let id = request.request_id.clone();
        let unnamed = v1::DeleteMacRequest { request_id: String::new(), ..request.clone() };
        let digest = fingerprint.unwrap_or_else(|| digest(&unnamed.encode_to_vec()));
        let request_key = (id.as_str(), digest);
        let allow_missing = request.allow_missing;
        let named = format!("{} in bridges/{}", request.mac, request.bridge);
        let (targets, forgotten) = self
            .read(move |shared| {
                let targets = macs::delete_targets(shared, &request)?;
                let mut learning = shared.learning.lock();
                let forget = |(fid, mac): &&(_, _)| learning.learner.forget(*fid, *mac);
                let forgotten = targets.learned.iter().filter(forget).count();
                Ok::<_, Failure>((targets.statics, forgotten))
            })
            .await??;
        let removed = u64::try_from(targets.len() + forgotten).unwrap_or(u64::MAX);
        let mut revision = self.shared.site().revision;
        if !targets.is_empty() {
            let gone = targets.iter().map(|key| Edit::Remove {
                object: ObjectRef::new(Kind::StaticMac, key),
                allow_missing: true,
            });
            revision = self.config.edit(author, gone.collect(), request_key, false).await?;
        } else if removed == 0 && !allow_missing {
            return Err(not_found(&named));
        }
        Ok(v1::DeleteMacResponse { removed, revision: revision.0 })
    }

    async fn flush(&self, request: v1::FlushMacsRequest) -> Result<v1::FlushMacsResponse, Failure> {
        let (scope, flushed) = self
            .read(move |shared| {
                let site = shared.site();
                let scope = macs::scope(&site, &request)?;
                let flushed = macs::count_learned(shared, &site, &scope);
                Ok::<_, Failure>((scope, flushed))
            })
            .await??;
        let programmed = self.control.flush(scope).await?.programmed;
        Ok(v1::FlushMacsResponse { flushed, programmed })
    }

    /// Runs `read` on the blocking pool, because scanning a large MAC table would stall a thread that serves
    /// connections.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Shared) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let shared = Arc::clone(&self.shared);
        tokio::task::spawn_blocking(move || read(&shared))
            .await
            .map_err(|error| Failure::new(v1::ErrorReason::Internal, error.to_string()))
    }
}

/// Whether a static MAC may name `port`: a trunk, an access port, or a tunnel to an external VTEP.
fn is_static_mac_port(topology: &Topology, port: &Name) -> bool {
    topology.trunks.contains_key(port)
        || topology.access_ports.contains_key(port)
        || topology.tunnels.contains_key(port)
}

#[tonic::async_trait]
impl GatewayState for StateService {
    async fn get_status(
        &self,
        _request: Request<v1::GetStatusRequest>,
    ) -> Result<Response<v1::Status>, Status> {
        let mut status = self.read(status::status).await?;
        paging::shorten(&mut status);
        Ok(Response::new(status))
    }

    async fn list_ports(
        &self,
        request: Request<v1::ListPortsRequest>,
    ) -> Result<Response<v1::ListPortsResponse>, Status> {
        let request = request.into_inner();
        let wanted = match request.port.as_str() {
            "" => None,
            text => Some(field::port_name("port", text)?),
        };
        let page = Page::new(request.page_size, &request.page_token)?;
        let with_vlans = request.with_vlans;
        let response = self.read(move |shared| ports::list(shared, wanted.as_ref(), with_vlans));
        let mut response = response.await??;
        response.next_page_token = page.select(&mut response.ports, |port| &port.name);
        Ok(Response::new(response))
    }

    async fn list_interfaces(
        &self,
        request: Request<v1::ListInterfacesRequest>,
    ) -> Result<Response<v1::ListInterfacesResponse>, Status> {
        let all = request.into_inner().with_driver_counters;
        let response = self.read(move |shared| {
            let site = shared.site();
            let table = shared.interfaces.all();
            let interfaces = table.iter().map(|one| ports::interface(&site, one, all)).collect();
            v1::ListInterfacesResponse { interfaces }
        });
        let mut response = response.await?;
        self.registry.describe(&mut response.interfaces);
        Ok(Response::new(response))
    }

    async fn list_macs(
        &self,
        request: Request<v1::ListMacsRequest>,
    ) -> Result<Response<v1::ListMacsResponse>, Status> {
        let request = request.into_inner();
        let response = self.read(move |shared| macs::list(shared, &request)).await??;
        Ok(Response::new(response))
    }

    async fn add_mac(
        &self,
        request: Request<v1::AddMacRequest>,
    ) -> Result<Response<v1::AddMacResponse>, Status> {
        let (metadata, extensions, request) = request.into_parts();
        let request_key = (request.request_id.as_str(), &request);
        let work = |author| self.add(author, &request, fingerprint(&metadata));
        self.config.perform(&extensions, path::ADD, request_key, work).await.map(Response::new)
    }

    async fn delete_mac(
        &self,
        request: Request<v1::DeleteMacRequest>,
    ) -> Result<Response<v1::DeleteMacResponse>, Status> {
        let (metadata, extensions, request) = request.into_parts();
        let request_key = (request.request_id.as_str(), &request);
        let work = |author| self.delete(author, request.clone(), fingerprint(&metadata));
        self.config.perform(&extensions, path::DELETE, request_key, work).await.map(Response::new)
    }

    async fn flush_macs(
        &self,
        request: Request<v1::FlushMacsRequest>,
    ) -> Result<Response<v1::FlushMacsResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = |_| self.flush(request.clone());
        self.config.perform(&extensions, path::FLUSH, ("", &request), work).await.map(Response::new)
    }

    async fn list_drops(
        &self,
        request: Request<v1::ListDropsRequest>,
    ) -> Result<Response<v1::ListDropsResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let mut response = self.read(move |shared| drops::drops(shared, &request)).await??;
        drops::hide_payloads(&mut response, extensions.get());
        Ok(Response::new(response))
    }

    async fn get_accounting(
        &self,
        _request: Request<v1::GetAccountingRequest>,
    ) -> Result<Response<v1::Accounting>, Status> {
        Ok(Response::new(self.read(accounting::accounting).await?))
    }

    async fn list_neighbors(
        &self,
        _request: Request<v1::ListNeighborsRequest>,
    ) -> Result<Response<v1::ListNeighborsResponse>, Status> {
        Ok(Response::new(self.read(neighbors::neighbors).await?))
    }

    async fn list_tunnels(
        &self,
        request: Request<v1::ListTunnelsRequest>,
    ) -> Result<Response<v1::ListTunnelsResponse>, Status> {
        let request = request.into_inner();
        let page = Page::new(request.page_size, &request.page_token)?;
        let mut response = self.read(move |shared| tunnels::tunnels(shared, &request)).await??;
        response.next_page_token = page.select(&mut response.peers, |peer| &peer.name);
        Ok(Response::new(response))
    }

    async fn list_underlay(
        &self,
        _request: Request<v1::ListUnderlayRequest>,
    ) -> Result<Response<v1::ListUnderlayResponse>, Status> {
        Ok(Response::new(self.read(tunnels::underlay).await?))
    }
}
