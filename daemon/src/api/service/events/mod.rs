//! The service `GatewayEvents`.

mod read;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use cluster::api::{ConfigService, StreamPermit};
use proto::failure::Failure;
use proto::v1::gateway_events_server::GatewayEvents;
use proto::{field, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use self::read::{Limits, Reader};
use super::macs;
use crate::state::Shared;
use crate::state::events::Filter;

/// Interval at which a stream polls for new events. Polling spares the writer from waking readers.
const POLL: Duration = Duration::from_millis(50);
/// Maximum number of events in one stream message.
const STREAM_BATCH: usize = 256;

type Responses = mpsc::Sender<Result<v1::WatchEventsResponse, Status>>;

/// Lists and streams the events of this host.
#[derive(Debug)]
pub struct EventService {
    shared: Arc<Shared>,
    config: ConfigService,
}

impl EventService {
    /// Creates the service. `config` limits the number of streams.
    pub fn new(shared: Arc<Shared>, config: ConfigService) -> Self {
        Self { shared, config }
    }
}

/// Runs `read` on the blocking pool, because it may scan the whole event log.
async fn blocking<T: Send + 'static>(
    read: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let failed =
        |error: tokio::task::JoinError| Failure::new(v1::ErrorReason::Internal, error.to_string());
    tokio::task::spawn_blocking(read).await.map_err(failed)
}

fn list(
    shared: Arc<Shared>,
    request: &v1::ListEventsRequest,
) -> Result<v1::ListEventsResponse, Failure> {
    let filter = wire::filter(request.filter.as_ref())?;
    let all = field::page_len("limit", request.limit)?;
    if request.after.is_empty() {
        let macs = request.mac_limit.map_or(all, |limit| limit as usize);
        return Ok(Reader::at_start(shared, filter).newest(Limits { all, macs }));
    }
    Ok(Reader::after(shared, filter, &request.after)?.advance(all))
}

fn history(
    shared: &Arc<Shared>,
    request: &v1::ListMacHistoryRequest,
) -> Result<v1::ListMacHistoryResponse, Failure> {
    let mac = field::mac("mac", &request.mac)?;
    let bridge = field::optional_name("bridge", &request.bridge)?;
    let limit = field::page_len("limit", request.limit)?;
    let filter = Filter { mac: Some(mac.get()), bridge: bridge.clone(), ..Filter::default() };
    let newest = Reader::at_start(Arc::clone(shared), filter).history(limit);
    let (complete_since, missed) = shared.events.log.read().mac_losses();
    Ok(v1::ListMacHistoryResponse {
        events: newest.events,
        entries: macs::entries_of(shared, mac, bridge.as_ref()),
        complete_since: Some(proto::replicated::timestamp(complete_since)),
        omitted: newest.omitted,
        missed,
    })
}

/// Sends events until the consumer disconnects. Events are read only when the channel has room, so a slow consumer's
/// backlog stays in the log.
async fn stream(mut reader: Reader, responses: &Responses) -> Result<(), Failure> {
    let mut is_first = true;
    while let Ok(room) = responses.reserve().await {
        if !is_first && reader.is_at_end() {
            drop(room);
            tokio::time::sleep(POLL).await;
            continue;
        }
        let page;
        (page, reader) = blocking(move || (reader.advance(STREAM_BATCH), reader)).await?;
        let v1::ListEventsResponse { events, missed, cursor, restarted, more, .. } = page;
        if std::mem::take(&mut is_first) || !events.is_empty() || !missed.is_empty() {
            room.send(Ok(v1::WatchEventsResponse { events, missed, cursor, restarted }));
        }
        if !more {
            tokio::time::sleep(POLL).await;
        }
    }
    Ok(())
}

async fn watch(reader: Reader, responses: Responses, mut permit: StreamPermit) {
    let over = async {
        let why = permit.wait_for_end().await;
        // Give the stream time to send the last events of a stopping daemon.
        tokio::time::sleep(2 * POLL).await;
        Err(Failure::new(
            v1::ErrorReason::Stopping,
            format!("{why}: watch again after the last cursor"),
        ))
    };
    let end = tokio::select! {
        end = stream(reader, &responses) => end,
        end = over => end,
    };
    if let Err(failure) = end {
        // The send fails only if the consumer has already disconnected.
        let _ = responses.send(Err(failure.into())).await;
    }
}

#[tonic::async_trait]
impl GatewayEvents for EventService {
    type WatchEventsStream = ReceiverStream<Result<v1::WatchEventsResponse, Status>>;

    async fn list_events(
        &self,
        request: Request<v1::ListEventsRequest>,
    ) -> Result<Response<v1::ListEventsResponse>, Status> {
        let (shared, request) = (Arc::clone(&self.shared), request.into_inner());
        Ok(Response::new(blocking(move || list(shared, &request)).await??))
    }

    async fn watch_events(
        &self,
        request: Request<v1::WatchEventsRequest>,
    ) -> Result<Response<Self::WatchEventsStream>, Status> {
        let (_, extensions, request) = request.into_parts();
        let (shared, filter) = (Arc::clone(&self.shared), wire::filter(request.filter.as_ref())?);
        let reader = match request.after.as_str() {
            "" => Reader::at_end(shared, filter),
            after => Reader::after(shared, filter, after)?,
        };
        let permit = self.config.stream_permit(&extensions)?;
        let (responses, receiver) = mpsc::channel(1);
        tokio::spawn(watch(reader, responses, permit));
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn list_mac_history(
        &self,
        request: Request<v1::ListMacHistoryRequest>,
    ) -> Result<Response<v1::ListMacHistoryResponse>, Status> {
        let (shared, request) = (Arc::clone(&self.shared), request.into_inner());
        Ok(Response::new(blocking(move || history(&shared, &request)).await??))
    }
}
