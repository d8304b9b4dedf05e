//! Ends a streaming response when the credential that opened it is revoked or expires.
//!
//! The credential is checked before every frame, so nothing is sent after it has lapsed, and on a timer, so
//! that an idle stream ends too. The client gets the same error as a new request would.

use std::collections::HashSet;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Response};
use futures_util::StreamExt as _;
use futures_util::stream::iter;
use hyper::body::Frame;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use proto::failure::Failure;
use tokio::time::{Interval, MissedTickBehavior, interval};
use tonic::Status;

/// Interval at which the credential of an idle stream is checked.
const INTERVAL: Duration = Duration::from_millis(500);

/// Checks whether a credential is still valid.
pub(super) type Check = Box<dyn Fn() -> Result<(), Failure> + Send>;

/// Whether `path` names a Sluice gRPC method with a single response.
pub(super) fn is_unary(path: &str) -> bool {
    static UNARY: LazyLock<HashSet<String>> = LazyLock::new(|| {
        let mut paths = HashSet::new();
        for file in FileDescriptorSet::decode(proto::DESCRIPTORS).unwrap_or_default().file {
            for service in &file.service {
                let unary = service.method.iter().filter(|method| !method.server_streaming());
                let prefix = format!("/{}.{}", file.package(), service.name());
                paths.extend(unary.map(|method| format!("{prefix}/{}", method.name())));
            }
        }
        paths
    });
    UNARY.contains(path)
}

/// The format in which a stream carries its final error.
#[derive(Clone, Copy, Debug)]
enum Framing {
    Grpc,
    JsonLines,
    ServerSentEvents,
}

impl Framing {
    fn of(headers: &HeaderMap) -> Option<Self> {
        let kind = headers.get(CONTENT_TYPE)?.to_str().ok()?;
        let known = [
            ("application/grpc", Self::Grpc),
            ("application/x-ndjson", Self::JsonLines),
            ("text/event-stream", Self::ServerSentEvents),
        ];
        known.into_iter().find(|(prefix, _)| kind.starts_with(prefix)).map(|(_, framing)| framing)
    }
}

/// Makes a streaming `response` end as soon as `check` fails. Other responses are returned unchanged.
pub(super) fn while_valid(response: Response<Body>, check: Check) -> Response<Body> {
    let Some(framing) = Framing::of(response.headers()) else { return response };
    let mut timer = interval(INTERVAL);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    response.map(|body| Body::new(Checked { body, check: Some(check), timer, framing }))
}

struct Checked {
    body: Body,
    /// `None` once the check has failed. `body` then holds the rest of the error message.
    check: Option<Check>,
    timer: Interval,
    framing: Framing,
}

impl Checked {
    /// Drops the service's stream and starts sending the error. Each of Sluice's frames holds whole messages or lines,
    /// so none is cut in half.
    fn end(&mut self, status: &Status) -> Result<Frame<Bytes>, axum::Error> {
        self.check = None;
        let (before, after) = match self.framing {
            Framing::Grpc => {
                self.body = Body::empty();
                let mut trailers = HeaderMap::new();
                status.add_header(&mut trailers).map_err(axum::Error::new)?;
                return Ok(Frame::trailers(trailers));
            }
            Framing::JsonLines => ("", "\n"),
            Framing::ServerSentEvents => ("event: error\ndata: ", "\n\n"),
        };
        let json = crate::json::error(status).into_body().into_data_stream();
        self.body = Body::from_stream(json.chain(iter([Ok(Bytes::from(after))])));
        Ok(Frame::data(Bytes::from(before)))
    }
}

impl HttpBody for Checked {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        while self.timer.poll_tick(context).is_ready() {}
        let frame = Pin::new(&mut self.body).poll_frame(context);
        // Check the credential after polling the frame, because the frame may come from a state in which the credential
        // is already revoked.
        match self.check.as_ref().map(|check| check()) {
            Some(Err(failure)) => Poll::Ready(Some(self.end(&failure.into()))),
            _ => frame,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
