//! The service `GatewayCapture`.

mod frames;
mod request;
mod session;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cluster::api::ConfigService;
use fwd::capture::{CAPTURES, CaptureId};
use proto::failure::Failure;
use proto::v1::gateway_capture_server::GatewayCapture;
use proto::v1::{self, ErrorReason};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use self::session::Session;
use crate::state::Shared;

/// Method path, as used by the method table and the audit log.
const CAPTURE: &str = "/sluice.v1.GatewayCapture/Capture";

/// Maximum number of messages queued for a client.
const QUEUED: usize = 2;

type Message = Result<v1::CaptureResponse, Status>;

/// Streams copies of frames.
#[derive(Debug)]
pub struct CaptureService {
    shared: Arc<Shared>,
    config: ConfigService,
    /// Limits concurrent captures. Each holds a permit until its rings are freed.
    permits: Arc<Semaphore>,
    next_id: AtomicU64,
}

impl CaptureService {
    /// Creates the service. `config` checks roles and writes the audit log.
    pub fn new(shared: Arc<Shared>, config: ConfigService) -> Self {
        let permits = Arc::new(Semaphore::new(CAPTURES));
        Self { shared, config, permits, next_id: AtomicU64::new(0) }
    }

    async fn start(&self, request: v1::CaptureRequest) -> Result<ReceiverStream<Message>, Failure> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            let message = format!("{CAPTURES} captures run on this host already: end one of them");
            Failure::new(ErrorReason::Overloaded, message)
        })?;
        let id = CaptureId(self.next_id.fetch_add(1, Ordering::Relaxed));
        let shared = Arc::clone(&self.shared);
        // Start on the blocking pool: compiling a filter may query DNS, and allocating the rings is slow.
        let started = tokio::task::spawn_blocking(move || {
            let plan = request::plan(&shared.site(), &request)?;
            Session::start(shared, id, plan, permit)
        });
        let failed = |_| Failure::new(ErrorReason::Internal, "the capture did not start");
        let session = started.await.map_err(failed)??;
        let (client, messages) = mpsc::channel(QUEUED);
        tokio::spawn(session.run(client, self.config.stopping()));
        Ok(ReceiverStream::new(messages))
    }
}

#[tonic::async_trait]
impl GatewayCapture for CaptureService {
    type CaptureStream = ReceiverStream<Message>;

    async fn capture(
        &self,
        request: Request<v1::CaptureRequest>,
    ) -> Result<Response<Self::CaptureStream>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = |_| self.start(request.clone());
        self.config.perform(&extensions, CAPTURE, ("", &request), work).await.map(Response::new)
    }
}
