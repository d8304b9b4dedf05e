//! The service `GatewayTrace`: asks [`fwd::trace`] about a frame, and puts names to its numbers.

mod case;
mod cause;
mod fields;
mod ingress;
mod outer;
mod story;

use std::sync::Arc;
use std::time::Duration;

use fwd::Image;
use fwd::trace::what_if;
use proto::failure::Failure;
use proto::v1;
use proto::v1::gateway_trace_server::GatewayTrace;
use tokio::sync::Mutex;
use tonic::{Request, Response, Status};

use self::case::Case;
use crate::state::{Shared, SiteView};

/// How long a trace waits for the control thread to publish the names of new tables, and how often.
const PAUSE: Duration = Duration::from_millis(10);
const PAUSES: usize = 300;

/// Says what the data plane would do with a frame.
#[derive(Debug)]
pub struct TraceService {
    shared: Arc<Shared>,
    /// One trace at a time: a flood to 4,095 ports holds a copy for each.
    turn: Arc<Mutex<()>>,
}

impl TraceService {
    /// The service for this host.
    pub fn new(shared: Arc<Shared>) -> Self {
        Self { shared, turn: Arc::default() }
    }
}

#[tonic::async_trait]
impl GatewayTrace for TraceService {
    async fn trace_frame(
        &self,
        request: Request<v1::TraceFrameRequest>,
    ) -> Result<Response<v1::FrameTrace>, Status> {
        let (shared, request) = (Arc::clone(&self.shared), request.into_inner());
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let traced = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            trace(&shared, &request, rte_rs::ticks)
        });
        let ended = |error: tokio::task::JoinError| {
            Failure::new(v1::ErrorReason::Internal, error.to_string())
        };
        Ok(Response::new(traced.await.map_err(ended)??))
    }
}

/// `TraceFrame`; `ticks` reads the workers' clock.
fn trace(
    shared: &Shared,
    request: &v1::TraceFrameRequest,
    ticks: impl FnOnce() -> u64,
) -> Result<v1::FrameTrace, Failure> {
    let (site, image) = tables(shared)?;
    let arrival = ingress::arrival(shared, &site, &image, request)?;
    let frames: Vec<&[u8]> = arrival.frames.iter().map(Vec::as_slice).collect();
    let trace = what_if(&image, arrival.interface, &frames, ticks());
    let frame = frames.first().copied().unwrap_or_default();
    Ok(story::tell(&Case {
        shared,
        site: &site,
        interface: arrival.interface,
        frame,
        trace: &trace,
    }))
}

/// The newest tables, and the site that says what their numbers mean. The control thread publishes one after the
/// other.
fn tables(shared: &Shared) -> Result<(Arc<SiteView>, Arc<Image>), Failure> {
    for _ in 0..PAUSES {
        let image = shared.learning.lock().learner.image();
        let site = shared.site();
        if let Some(image) = image.filter(|image| image.epoch() == site.epoch) {
            return Ok((site, image));
        }
        std::thread::sleep(PAUSE);
    }
    Err(Failure::new(v1::ErrorReason::Overloaded, "the tables keep changing: repeat the trace"))
}

#[cfg(test)]
mod tests;
