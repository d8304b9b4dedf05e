//! The listener for `/metrics`: plain HTTP without authentication, so whatever a client can hold is bounded.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use bridge_model::text::{AllowedVlans, Quoted};
use bridge_model::topology::VlanSet;
use bridge_model::types::VlanId;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use prometheus_client::encoding::prometheus_text;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::Scrape;

/// Connections at once. Further ones wait in the system's queue.
const CONNECTIONS: usize = 32;
/// Answers that are being made or sent at once: a bound on both CPU and memory.
const ANSWERS: usize = 2;
/// The longest request, in bytes.
const REQUEST_BYTES: usize = 16 * 1024;
/// How long a client has for its request.
const REQUEST_LIMIT: Duration = Duration::from_secs(5);
/// How long a connection may last. It carries one request.
const CONNECTION_LIMIT: Duration = Duration::from_secs(30);
/// The pause after a failure to listen or to accept.
const RETRY: Duration = Duration::from_millis(200);

/// The program whose metrics are served.
pub trait Source: Send + Sync + 'static {
    /// Takes the samples of one scrape, with series for each of `vlans`. It may block.
    fn scrape(&self, vlans: &VlanSet) -> Scrape;

    /// Hears each new reason why the address cannot be listened on, and `None` once it is.
    fn note_unserved(&self, why: Option<String>);
}

/// Serves `/metrics` at `address` until it is dropped.
///
/// An address that is taken, or not configured yet, is tried again: no member stays down for want of metrics.
pub async fn serve(address: SocketAddr, source: Arc<dyn Source>) {
    let listener = listen(address, &*source).await;
    tracing::info!(%address, "metrics are served");
    let scraper = Scraper { source, answers: Arc::new(Semaphore::new(ANSWERS)) };
    let router = Router::new()
        .route("/metrics", get(metrics))
        .fallback((StatusCode::NOT_FOUND, "this listener serves only /metrics\n"))
        .with_state(scraper);
    let slots = Arc::new(Semaphore::new(CONNECTIONS));
    while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(answer(stream, router.clone(), slot))),
            Err(error) => {
                tracing::warn!(listener = "metrics", %error, "cannot accept a connection");
                sleep(RETRY).await;
            }
        }
    }
}

async fn listen(address: SocketAddr, source: &dyn Source) -> TcpListener {
    let mut told = None;
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => {
                source.note_unserved(None);
                return listener;
            }
            Err(error) if told != Some(error.kind()) => {
                told = Some(error.kind());
                source.note_unserved(Some(format!("cannot listen at {address}: {error}")));
            }
            Err(_) => {}
        }
        sleep(RETRY).await;
    }
}

async fn answer(stream: TcpStream, router: Router, _slot: OwnedSemaphorePermit) {
    let connection = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(REQUEST_BYTES)
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_LIMIT)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    // A scrape that fails is reported by the scraper.
    let _ = timeout(CONNECTION_LIMIT, connection).await;
}

#[derive(Clone)]
struct Scraper {
    source: Arc<dyn Source>,
    answers: Arc<Semaphore>,
}

impl Scraper {
    async fn scrape(self, vlans: VlanSet) -> Option<Bytes> {
        let slot = self.answers.acquire_owned().await.ok()?;
        let source = self.source;
        let work = tokio::task::spawn_blocking(move || {
            let text = source.scrape(&vlans).text().ok()?;
            Some(Bytes::from_owner(Answer { text, _slot: slot }))
        });
        work.await.ok()?
    }
}

/// The text of an answer, which keeps its slot until it is sent or given up.
struct Answer {
    text: String,
    _slot: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Answer {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

async fn metrics(
    State(scraper): State<Scraper>,
    Query(parameters): Query<Vec<(String, String)>>,
) -> Response {
    let vlans = match requested_vlans(&parameters) {
        Ok(vlans) => vlans,
        Err(why) => return (StatusCode::BAD_REQUEST, format!("{why}\n")).into_response(),
    };
    match scraper.scrape(vlans).await {
        Some(text) => ([(CONTENT_TYPE, prometheus_text::CONTENT_TYPE)], text).into_response(),
        None => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

/// The VLANs of `?vlans=LIST`. Prometheus repeats the parameter for each item of a YAML list.
fn requested_vlans(parameters: &[(String, String)]) -> Result<VlanSet, String> {
    let mut vlans = VlanSet::default();
    for (name, value) in parameters {
        if name != "vlans" {
            let name = Quoted(name);
            return Err(format!("unknown parameter {name}: write vlans=all or vlans=10,100-199"));
        }
        match value.parse::<AllowedVlans>().map_err(|why| format!("vlans: {why}"))? {
            AllowedVlans::Linked => vlans.extend(VlanId::all()),
            AllowedVlans::Only(listed) => vlans.add(&listed),
        }
    }
    Ok(vlans)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested(parameters: &[(&str, &str)]) -> Result<usize, String> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        requested_vlans(&parameters.iter().map(owned).collect::<Vec<_>>()).map(|vlans| vlans.len())
    }

    #[test]
    fn vlans_are_requested_as_switches_list_them_and_a_mistake_is_named() {
        assert_eq!(requested(&[]), Ok(0));
        assert_eq!(requested(&[("vlans", "All")]), Ok(4094));
        assert_eq!(requested(&[("vlans", "10,20-29"), ("vlans", "29 30")]), Ok(12));
        assert!(requested(&[("vlans", "4095")]).unwrap_err().contains("\"4095\" is not a VLAN id"));
        assert!(requested(&[("vlan", "10")]).unwrap_err().contains("unknown parameter \"vlan\""));
    }
}
