//! Tests of the `Watch` method.

use std::time::Duration;

use bridge_model::replicated::{ClusterId, History};
use bridge_model::types::Revision;
use proto::v1::{self, ErrorReason};
use tokio::time::timeout;
use tonic::Streaming;

use super::super::Backend as _;
use super::super::testing::{TestServer, document, failure, serve};

const LIMIT: Duration = Duration::from_secs(20);

async fn watch(served: &TestServer, request: v1::WatchRequest) -> Streaming<v1::WatchEvent> {
    served.config.clone().watch(request).await.unwrap().into_inner()
}

async fn next(events: &mut Streaming<v1::WatchEvent>) -> v1::WatchEvent {
    timeout(LIMIT, events.message()).await.unwrap().unwrap().unwrap()
}

fn summary(event: &v1::WatchEvent) -> String {
    let sign = if event.removed { "-" } else { "+" };
    event.resource.as_ref().map_or_else(String::new, |it| format!("{sign}{}", it.name))
}

fn site(bridge: &str) -> v1::ApplyRequest {
    document(&format!("bridges:\n  - name: {bridge}\n"))
}

#[tokio::test]
async fn watch_lists_existing_objects_then_streams_changes() {
    let served = serve().await;
    served.apply(site("a")).await.unwrap();
    let mut events = watch(&served, v1::WatchRequest::default()).await;

    let listed = next(&mut events).await;
    assert_eq!((summary(&listed).as_str(), listed.resync), ("+bridges/a", true));
    assert_ne!(listed.resource.unwrap().etag, "");
    let end = next(&mut events).await;
    assert!(end.resync && end.resource.is_none());
    let changed = served.apply(v1::ApplyRequest { prune: true, ..site("b") }).await.unwrap();

    let two = [next(&mut events).await, next(&mut events).await];
    assert_eq!(two.each_ref().map(summary), ["-bridges/a", "+bridges/b"]);
    assert_eq!(two.each_ref().map(|event| event.revision), [changed.revision; 2]);
}

#[tokio::test]
async fn watch_resumes_from_a_revision_and_filters_by_kind() {
    let served = serve().await;
    let first = served.apply(site("a")).await.unwrap().revision;
    served.apply(document("gatewayBridges:\n  - name: gw\n")).await.unwrap();
    served.apply(site("b")).await.unwrap();

    let kinds = vec![v1::ResourceKind::Bridge.into()];
    let start_revision = first + 1;
    let mut events =
        watch(&served, v1::WatchRequest { start_revision, kinds, ..Default::default() }).await;

    assert_eq!(summary(&next(&mut events).await), "+bridges/b");
    served.apply(site("c")).await.unwrap();
    assert_eq!(summary(&next(&mut events).await), "+bridges/c");
}

#[tokio::test]
async fn watch_from_a_compacted_revision_is_refused() {
    let served = serve().await;
    served.apply(site("a")).await.unwrap();
    let oldest = served.member.state().revision;
    served.member.replace(|state| state.history = History::new([], oldest));

    let request = v1::WatchRequest { start_revision: 1, ..Default::default() };
    let refused = failure(served.config.clone().watch(request).await.unwrap_err());

    assert_eq!(refused.reason, ErrorReason::RevisionCompacted);
    assert_eq!(refused.metadata["oldest"], oldest.0.to_string());
}

#[tokio::test]
async fn watch_resyncs_a_consumer_that_fell_behind_the_history() {
    let served = serve().await;
    let mut events = watch(&served, v1::WatchRequest::default()).await;
    assert!(next(&mut events).await.resync);
    served.apply(site("a")).await.unwrap();
    assert_eq!(summary(&next(&mut events).await), "+bridges/a");

    // Simulate a consumer that slept while the history was compacted.
    served.member.replace(|state| {
        let topology = std::sync::Arc::make_mut(&mut state.topology);
        topology.bridges.clear();
        state.revision = Revision(5000);
        state.history = History::new([], Revision(5000));
    });

    let end = next(&mut events).await;
    assert!(end.resync && end.resource.is_none(), "{end:?}");
    assert_eq!(end.revision, 5000);
}

#[tokio::test]
async fn paused_watch_consumer_misses_no_events() {
    let served = serve().await;
    let mut events = watch(&served, v1::WatchRequest::default()).await;
    assert!(next(&mut events).await.resync);
    let mut last = 0;
    for round in 0..20 {
        // Produce more events than the queues between server and client hold.
        let lines: Vec<_> =
            (0..100).map(|at| format!("  - name: b{round}-{at}-{}\n", "x".repeat(40))).collect();
        let lines = lines.concat();
        last = served.apply(document(&format!("bridges:\n{lines}"))).await.unwrap().revision;
    }

    let mut count = 0;
    while count < 2000 {
        let event = next(&mut events).await;
        assert!(!event.resync);
        count += 1;
        assert_eq!(event.revision == last, count > 1900, "event {count}");
    }
}

#[tokio::test]
async fn watch_resyncs_when_the_cluster_id_changes() {
    let served = serve().await;
    let mut events = watch(&served, v1::WatchRequest::default()).await;
    assert!(next(&mut events).await.resync);

    served.member.replace(|state| state.cluster = ClusterId([9; 16]));

    assert!(next(&mut events).await.resync);
}

#[tokio::test]
async fn idle_watch_sends_progress_events_on_request() {
    let served = serve().await;
    let revision = served.apply(site("a")).await.unwrap().revision;
    let progress = Some(pbjson_types::Duration { seconds: 0, nanos: 100_000_000 });
    let request = v1::WatchRequest { start_revision: revision + 1, progress, ..Default::default() };
    let mut events = watch(&served, request.clone()).await;

    let event = next(&mut events).await;

    assert_eq!((event.progress, event.revision), (true, revision));
    let progress = Some(pbjson_types::Duration { seconds: 0, nanos: 99_000_000 });
    let short = v1::WatchRequest { progress, ..request };
    let short = failure(served.config.clone().watch(short).await.unwrap_err());
    assert_eq!(short.fields[0].field, "progress");
}

#[tokio::test]
async fn the_257th_watch_is_refused_until_another_one_ends() {
    let served = serve().await;
    let mut open = Vec::new();
    for _ in 0..254 {
        open.push(watch(&served, v1::WatchRequest::default()).await);
    }
    // A connection is limited to 256 streams, so the last watches need their own connections.
    let raw = [
        served.http_stream("GET /v1:watch", "").await,
        served.http_stream("GET /v1:watch", "").await,
    ];
    let refused = async || served.http("GET /v1:watch?startRevision=1", "").await;
    let wait = async {
        loop {
            // The two REST watches count only once the server has accepted them, so poll.
            let request = v1::WatchRequest::default();
            match served.config.clone().watch(request).await {
                Err(status) => return failure(status),
                Ok(_) => tokio::task::yield_now().await,
            }
        }
    };
    let overloaded = timeout(LIMIT, wait).await.unwrap();
    assert_eq!(overloaded.reason, ErrorReason::Overloaded);
    let (code, headers, _) = refused().await;
    assert_eq!(code, 429);
    assert!(headers.to_lowercase().contains("retry-after"), "{headers}");

    drop(open);
    drop(raw);
    let free = async {
        while served.config.clone().watch(v1::WatchRequest::default()).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    timeout(LIMIT, free).await.unwrap();
}

#[tokio::test]
async fn stopping_server_ends_watches_with_a_stopping_error() {
    let served = serve().await;
    let mut events = watch(&served, v1::WatchRequest::default()).await;
    assert!(next(&mut events).await.resync);

    let stopping = tokio::spawn(served.server.stop(LIMIT));

    let end = timeout(LIMIT, events.message()).await.unwrap().unwrap_err();
    assert_eq!(failure(end).reason, ErrorReason::Stopping);
    drop((events, served.config, served.cluster, served.channel));
    timeout(LIMIT, stopping).await.unwrap().unwrap();
}
