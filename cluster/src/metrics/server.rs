//! The listener for `/metrics`. It serves plain HTTP without authentication, so every resource that a client can hold
//! is bounded.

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
use bridge_model::text::Quoted;
use bridge_model::topology::{AllowedVlans, VlanSet};
use bridge_model::types::VlanId;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use prometheus_client::encoding::prometheus_text;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::Scrape;

/// Maximum number of concurrent connections. Further ones wait in the listen backlog.
const CONNECTIONS: usize = 32;
/// Maximum number of responses being built or sent at once, which bounds both CPU and memory.
const MAX_SCRAPES: usize = 2;
/// Maximum request size, in bytes.
const REQUEST_BYTES: usize = 16 * 1024;
/// Timeout for a client to send its request.
const REQUEST_LIMIT: Duration = Duration::from_secs(5);
/// Maximum lifetime of a connection, which carries one request.
const CONNECTION_LIMIT: Duration = Duration::from_secs(30);
/// Delay after a failure to listen or to accept.
const RETRY: Duration = Duration::from_millis(200);

/// The program whose metrics are served.
pub trait Source: Send + Sync + 'static {
    /// Takes the samples of one scrape, with series for each of `vlans`. It may block.
    fn scrape(&self, vlans: &VlanSet) -> Scrape;

    /// Called with each new reason why the address cannot be bound, and with `None` once it is bound.
    fn note_unserved(&self, why: Option<String>);
}

/// Serves `/metrics` at `address` until the future is dropped.
///
/// Binding is retried if the address is in use or not configured yet, so that metrics never keep a member down.
pub async fn serve(address: SocketAddr, source: Arc<dyn Source>) {
    let listener = listen(address, &*source).await;
    tracing::info!(%address, "metrics are served");
    let scraper = Scraper { source, answers: Arc::new(Semaphore::new(MAX_SCRAPES)) };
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
    let mut reported = None;
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => {
                source.note_unserved(None);
                return listener;
            }
            Err(error) if reported != Some(error.kind()) => {
                reported = Some(error.kind());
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
    // Ignore errors, because Prometheus reports a failed scrape itself.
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

/// The text of a response, which holds its slot until it is sent or dropped.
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
    fn vlans_parameter_accepts_lists_and_ranges_and_reports_errors() {
        assert_eq!(requested(&[]), Ok(0));
        assert_eq!(requested(&[("vlans", "All")]), Ok(4094));
        assert_eq!(requested(&[("vlans", "10,20-29"), ("vlans", "29 30")]), Ok(12));
        assert!(requested(&[("vlans", "4095")]).unwrap_err().contains("\"4095\" is not a VLAN id"));
        assert!(requested(&[("vlan", "10")]).unwrap_err().contains("unknown parameter \"vlan\""));
    }
}
