//! The service `GatewayTrace`: runs [`fwd::trace`] on a frame and resolves the resulting IDs to names.

mod cause;
mod context;
mod fields;
mod ingress;
mod outer;
mod output;

use std::sync::Arc;
use std::time::Duration;

use fwd::Image;
use fwd::trace::trace_frame;
use proto::failure::Failure;
use proto::v1;
use proto::v1::gateway_trace_server::GatewayTrace;
use tokio::sync::Mutex;
use tonic::{Request, Response, Status};

use self::context::TraceContext;
use crate::state::{Shared, SiteView};

/// Retry interval, and number of retries, while a trace waits for the control thread to publish the site that matches
/// new tables.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
const RETRIES: usize = 300;

/// Reports what the data plane would do with a frame.
#[derive(Debug)]
pub struct TraceService {
    shared: Arc<Shared>,
    /// Allows one trace at a time, to bound memory: a flood to 4,095 ports holds a copy for each.
    lock: Arc<Mutex<()>>,
}

impl TraceService {
    pub fn new(shared: Arc<Shared>) -> Self {
        Self { shared, lock: Arc::default() }
    }
}

#[tonic::async_trait]
impl GatewayTrace for TraceService {
    async fn trace_frame(
        &self,
        request: Request<v1::TraceFrameRequest>,
    ) -> Result<Response<v1::FrameTrace>, Status> {
        let (shared, request) = (Arc::clone(&self.shared), request.into_inner());
        let guard = Arc::clone(&self.lock).lock_owned().await;
        let traced = tokio::task::spawn_blocking(move || {
            let _guard = guard;
            trace(&shared, &request, rte_rs::ticks)
        });
        let ended = |error: tokio::task::JoinError| {
            Failure::new(v1::ErrorReason::Internal, error.to_string())
        };
        Ok(Response::new(traced.await.map_err(ended)??))
    }
}

/// Implements `TraceFrame`. `ticks` reads the workers' clock.
fn trace(
    shared: &Shared,
    request: &v1::TraceFrameRequest,
    ticks: impl FnOnce() -> u64,
) -> Result<v1::FrameTrace, Failure> {
    let (site, image) = tables(shared)?;
    let arrival = ingress::arrival(shared, &site, &image, request)?;
    let frames: Vec<&[u8]> = arrival.frames.iter().map(Vec::as_slice).collect();
    let trace = trace_frame(&image, arrival.interface, &frames, ticks());
    let frame = frames.first().copied().unwrap_or_default();
    Ok(output::render(&TraceContext {
        shared,
        site: &site,
        interface: arrival.interface,
        frame,
        trace: &trace,
    }))
}

/// Returns the newest tables and the site of the same epoch. The control thread publishes them separately, so this
/// retries until they match.
fn tables(shared: &Shared) -> Result<(Arc<SiteView>, Arc<Image>), Failure> {
    for _ in 0..RETRIES {
        let image = shared.learning.lock().learner.image();
        let site = shared.site();
        if let Some(image) = image.filter(|image| image.epoch() == site.epoch) {
            return Ok((site, image));
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
    Err(Failure::new(v1::ErrorReason::Overloaded, "the tables keep changing: repeat the trace"))
}

#[cfg(test)]
mod tests;
