//! Tests of deadlines and budgets, on a paused clock and with routes that never answer.

use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::{Bytes, to_bytes};
use axum::http::header::CONTENT_TYPE;
use axum::routing::any;
use cluster_security::Caller;
use futures_util::future::join_all;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use serde_json::Value;
use tonic::{Code, Status};

use super::*;

/// Returns a front whose routes hang, and the number of requests that have reached them.
fn hanging() -> (Router, Arc<AtomicUsize>) {
    let reached = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&reached);
    let hang = move || {
        counter.fetch_add(1, Ordering::Relaxed);
        pending::<()>()
    };
    let routes: Router = Router::new().route("/{*path}", any(hang));
    (router(routes.clone(), routes), reached)
}

fn request(role: ApiRole, method: &str, path: &str, body: Body) -> Request {
    let kind = if path.starts_with("/sluice.") { "application/grpc" } else { "application/json" };
    let request = Request::builder().method(method).uri(path).header(CONTENT_TYPE, kind);
    request.extension(Caller { role, ..Caller::local("test") }).body(body).unwrap()
}

/// Returns a body that stops after `start` and never ends.
fn stalled(start: Bytes) -> Body {
    Body::from_stream(stream::iter([Ok::<_, !>(start)]).chain(stream::pending()))
}

#[tokio::test(start_paused = true)]
async fn rest_timeout_is_504_and_says_whether_anything_may_have_changed() {
    for (method, body, may_have_changed, started) in [
        ("POST", stalled("{".into()), false, 0),
        ("POST", Body::from("{}"), true, 1),
        ("DELETE", Body::empty(), true, 1),
        ("GET", Body::empty(), false, 1),
    ] {
        let (front, reached) = hanging();
        let began = Instant::now();

        let sent = request(ApiRole::Admin, method, "/v1/bridges", body);
        let response = front.oneshot(sent).await.unwrap();

        assert_eq!((response.status().as_u16(), began.elapsed().as_secs()), (504, 120));
        let json = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        let json: Value = serde_json::from_slice(&json).unwrap();
        let (message, info) = (json["error"]["message"].to_string(), &json["error"]["details"][0]);
        assert_eq!(info["reason"], "OUTCOME_UNKNOWN");
        assert_eq!(info["metadata"]["changed"] != "false", may_have_changed, "{json}");
        assert_eq!(message.contains("may or may not"), may_have_changed, "{json}");
        assert_eq!(reached.load(Ordering::Relaxed), started);
    }
}

#[tokio::test(start_paused = true)]
async fn grpc_timeout_is_deadline_exceeded() {
    for (method, may_have_changed) in [("Confirm", true), ("Export", false)] {
        let path = format!("/sluice.v1.GatewayConfig/{method}");
        let sent = request(ApiRole::Admin, "POST", &path, Body::from(vec![0_u8; 5]));

        let response = hanging().0.oneshot(sent).await.unwrap();

        let failure = Failure::from_status(&Status::from_header_map(response.headers()).unwrap());
        let failure = failure.unwrap();
        assert_eq!(failure.code, Code::DeadlineExceeded);
        assert_eq!(!failure.metadata.contains_key("changed"), may_have_changed, "{failure}");
    }
}

#[tokio::test(start_paused = true)]
async fn large_requests_wait_then_are_refused_while_others_pass() {
    let (front, reached) = hanging();
    let large = Bytes::from(vec![b' '; 32 << 20]);
    let send = |role, body: Bytes| {
        front.clone().oneshot(request(role, "POST", "/v1:apply", Body::from(body)))
    };
    // Two are handled, and eight wait in the buffers.
    let mut held = Box::pin(join_all((0..10).map(|_| send(ApiRole::Provisioner, large.clone()))));
    assert!((&mut held).now_or_never().is_none());
    assert_eq!(reached.load(Ordering::Relaxed), 2);

    let refused = send(ApiRole::Provisioner, large.clone()).await.unwrap();

    assert_eq!(refused.status().as_u16(), 429);
    assert!(send(ApiRole::Provisioner, "{}".into()).now_or_never().is_none());
    assert!(send(ApiRole::Admin, large.clone()).now_or_never().is_none());
    assert_eq!(reached.load(Ordering::Relaxed), 4);
    drop(held);
    assert!(send(ApiRole::Provisioner, large.clone()).now_or_never().is_none());
    assert_eq!(reached.load(Ordering::Relaxed), 5);
}
