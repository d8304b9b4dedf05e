//! The service `GatewayFabric`.

mod entries;
mod messages;
mod updates;

use std::sync::{Arc, Weak};

use bridge_model::text::Quoted;
use bridge_model::topology::ControlPlane;
use cluster::api::{ConfigService, StreamPermit};
use fabric::Session;
use parking_lot::Mutex;
use proto::failure::Failure;
use proto::v1::gateway_fabric_server::GatewayFabric;
use proto::{field, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Extensions, Request, Response, Status};

use crate::state::Shared;

/// Method paths, as used by the method table and the audit log.
const ATTACH: &str = "/sluice.v1.GatewayFabric/AttachController";
const UPDATE: &str = "/sluice.v1.GatewayFabric/UpdateFabric";

type Item = Result<v1::AttachControllerResponse, Status>;

/// Lists the state received from the zone's controller, and lets an API client act as that controller.
#[derive(Debug)]
pub struct FabricService {
    shared: Arc<Shared>,
    config: ConfigService,
    /// The newest session and its name. The response stream owns the session.
    current: Mutex<(String, Weak<Session>)>,
}

impl FabricService {
    /// Creates the service. `config` checks roles, limits streams and writes the audit log.
    pub fn new(shared: Arc<Shared>, config: ConfigService) -> Self {
        Self { shared, config, current: Mutex::default() }
    }

    fn attach(&self, extensions: &Extensions, zone: &str) -> Result<ReceiverStream<Item>, Failure> {
        let (zone, permit) = (field::name("zone", zone)?, self.config.stream_permit(extensions)?);
        let (hub, mut current) = (&self.shared.fabric.hub, self.current.lock());
        let is_ours = hub.with(|fabric| fabric.site().zone == zone) == Some(true);
        let session = is_ours.then(|| hub.attach(ControlPlane::Api)).flatten().ok_or_else(|| {
            let host = &self.shared.host.name;
            let why = format!("host {host} is in no zone {zone} with `controlPlane: api`; set that on the zone, and attach again");
            Failure::new(v1::ErrorReason::ResourceNotFound, why)
        })?;
        // Name the session by time: a counter would repeat the names of the previous process.
        let began = self.shared.now();
        let (name, session) = (format!("{:x}", began.as_nanos()), Arc::new(session));
        *current = (name.clone(), Arc::downgrade(&session));
        let (responses, receiver) = mpsc::channel(1);
        tokio::spawn(stream(session, name, responses, permit));
        Ok(ReceiverStream::new(receiver))
    }

    fn update(
        &self,
        request: &v1::UpdateFabricRequest,
    ) -> Result<v1::UpdateFabricResponse, Failure> {
        let (name, session) = self.current.lock().clone();
        let session =
            session.upgrade().filter(|session| name == request.session && !session.is_over());
        session.ok_or_else(|| session_ended(&request.session))?.send(updates::read(request)?);
        Ok(v1::UpdateFabricResponse {})
    }
}

fn session_ended(session: &str) -> Failure {
    let why = format!(
        "session {} is over: its stream has ended, another controller has attached, or the zone has changed; attach again",
        Quoted(session)
    );
    Failure::new(v1::ErrorReason::ResourceNotFound, why)
}

async fn stream(
    session: Arc<Session>,
    name: String,
    responses: mpsc::Sender<Item>,
    mut permit: StreamPermit,
) {
    let pump = async {
        while let Ok(room) = responses.reserve().await {
            room.send(Ok(messages::events(&name, session.events().await)));
        }
    };
    let failure = tokio::select! {
        () = pump => return,
        () = responses.closed() => return,
        () = session.over() => session_ended(&name),
        why = permit.wait_for_end() => Failure::new(v1::ErrorReason::Stopping, format!("{why}: attach again")),
    };
    drop(session);
    // The send fails only if the controller has already disconnected.
    let _ = responses.send(Err(failure.into())).await;
}

#[tonic::async_trait]
impl GatewayFabric for FabricService {
    type AttachControllerStream = ReceiverStream<Item>;

    async fn get_fabric(
        &self,
        _: Request<v1::GetFabricRequest>,
    ) -> Result<Response<v1::FabricStatus>, Status> {
        let status = self.shared.fabric.hub.with(|fabric| messages::status(fabric));
        Ok(Response::new(status.unwrap_or_default()))
    }

    async fn list_fabric_entries(
        &self,
        request: Request<v1::ListFabricEntriesRequest>,
    ) -> Result<Response<v1::ListFabricEntriesResponse>, Status> {
        let page = self.shared.fabric.hub.with(|fabric| entries::page(fabric, request.get_ref()));
        Ok(Response::new(page.transpose().map_err(Failure::from)?.unwrap_or_default()))
    }

    async fn attach_controller(
        &self,
        request: Request<v1::AttachControllerRequest>,
    ) -> Result<Response<Self::AttachControllerStream>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = |_| async { self.attach(&extensions, &request.zone) };
        self.config.perform(&extensions, ATTACH, ("", &request), work).await.map(Response::new)
    }

    async fn update_fabric(
        &self,
        request: Request<v1::UpdateFabricRequest>,
    ) -> Result<Response<v1::UpdateFabricResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = |_| async { self.update(&request) };
        self.config.perform(&extensions, UPDATE, ("", &request), work).await.map(Response::new)
    }
}
