//! Lets a client of any member read the state of any other.
//!
//! ```text
//!   client --sluice-host: gw-b--> Relay of gw-a --members' TLS--> Local of gw-b --> its services
//! ```
//!
//! The member that receives the request authenticates the client and passes on its name and role. Both members check
//! the method and the role. Messages stay encoded in transit, so relaying a new method needs only `Relayed`, or
//! `Streamed`, in its row of the [`methods`] table.

mod local;
mod opaque;
mod stream;

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use axum::extract::{Request as HttpRequest, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use bridge_model::nearest::nearest;
use bridge_model::replicated::{ApiRole, Member, NodeId};
use bridge_model::text::Quoted;
use bridge_model::types::Name;
use cluster_security::{Caller, methods, roles};
use parking_lot::Mutex;
use prost::Message;
use prost::bytes::Bytes;
use proto::failure::Failure;
use proto::limits::{HOST_HEADER, RELAY_TIME, RELAYED_REQUEST_BYTES};
use proto::v1::ErrorReason;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout_at};
use tonic::server::Grpc;
use tonic::service::Routes;
use tonic::{Request, Status};

use self::local::Local;
use self::opaque::Opaque;
use super::{Backend, caller};
use crate::host::Call;

/// Maximum number of concurrent calls that this host relays to other members.
const MAX_RELAYED_CALLS: usize = 32;

/// Maximum number of concurrent calls relayed to one member, so that requests to a dead member cannot use up all slots.
const MAX_RELAYED_CALLS_PER_MEMBER: usize = 4;

/// Maximum number of streams that this host relays from other members at once.
const MAX_RELAYED_STREAMS: usize = 16;

/// The caller, target host and method of a read.
#[derive(Clone, Copy, Debug)]
pub struct ReadTarget<'a> {
    pub caller: &'a Caller,
    /// The name of the member to read from. Empty means the local one.
    pub host: &'a str,
    /// The path of a unary method, for example `/sluice.v1.GatewayState/ListPorts`.
    pub method: &'a str,
}

/// Calls a read-only method on this host or on another member. A clone is another handle to it.
#[derive(Clone, Debug)]
pub struct Relay {
    backend: Arc<dyn Backend>,
    local: Arc<Local>,
    slots: Arc<Semaphore>,
    /// One semaphore per member, kept while a call holds a permit or waits for one.
    member_slots: Arc<Mutex<HashMap<NodeId, Weak<Semaphore>>>>,
    streams: Arc<Semaphore>,
    stopping: watch::Receiver<bool>,
}

impl Relay {
    /// Creates a relay that serves other members' calls from `routes` while any handle lives. Must be called within the
    /// API's runtime. The streams that it relays end when `stopping` becomes true.
    pub(super) fn new(
        backend: Arc<dyn Backend>,
        routes: Routes,
        stopping: watch::Receiver<bool>,
    ) -> Self {
        let local = Arc::new(Local::new(routes, backend.options()));
        let answerer = Arc::downgrade(&local);
        backend.answer_relayed(answerer);
        let slots = Arc::new(Semaphore::new(MAX_RELAYED_CALLS));
        let streams = Arc::new(Semaphore::new(MAX_RELAYED_STREAMS));
        Self { backend, local, slots, member_slots: Arc::default(), streams, stopping }
    }

    /// Calls the method on the target host and returns its response.
    ///
    /// # Errors
    /// Fails if the role does not allow the method, the host is not a member or does not respond, or the method fails.
    pub async fn read<A: Message + Default>(
        &self,
        target: ReadTarget<'_>,
        request: &impl Message,
    ) -> Result<A, Status> {
        let ReadTarget { caller, host, method } = target;
        let request = request.encode_to_vec().into();
        let call = Call { caller: caller.clone(), method: method.to_owned(), request };
        let response = if self.is_here(host) {
            self.local.call(call).await?
        } else {
            self.forward(host, call).await?
        };
        A::decode(response).map_err(|error| {
            let message = format!("the answer to {method} cannot be read: {error}");
            Failure::new(ErrorReason::Internal, message).into()
        })
    }

    fn is_here(&self, host: &str) -> bool {
        host.is_empty() || host == self.backend.options().name.as_str()
    }

    async fn forward(&self, host: &str, mut call: Call) -> Result<Bytes, Status> {
        if !methods::is_relayed(&call.method) {
            return Err(not_relayed(&call.method).into());
        }
        roles::authorise(&call.method, &call.caller)?;
        // The other member learns only the role, and must not show a limited credential what only that role may see.
        if call.caller.scope.is_limited() {
            call.caller.role = ApiRole::Viewer;
        }
        if call.request.len() > RELAYED_REQUEST_BYTES {
            let limit = RELAYED_REQUEST_BYTES >> 10;
            let message = format!("the request exceeds the {limit} KiB that members relay");
            return Err(Failure::new(ErrorReason::LimitExceeded, message).into());
        }
        let member = self.member(host)?;
        // This wait plus the call itself stays below the timeout of the `sluice` client.
        let deadline = Instant::now() + RELAY_TIME / 2;
        let member_slot = timeout_at(deadline, self.slots_of(member.id).acquire_owned()).await;
        let _member_slot =
            member_slot.ok().and_then(Result::ok).ok_or_else(|| backlog(&member.name))?;
        let slot = timeout_at(deadline, self.slots.acquire()).await.ok().and_then(Result::ok);
        let _slot = slot.ok_or_else(|| overloaded(&self.backend.options().name))?;
        self.backend.relay(&member, call).await
    }

    fn slots_of(&self, member: NodeId) -> Arc<Semaphore> {
        let mut all = self.member_slots.lock();
        all.retain(|_, slots| slots.strong_count() > 0);
        all.get(&member).and_then(Weak::upgrade).unwrap_or_else(|| {
            let slots = Arc::new(Semaphore::new(MAX_RELAYED_CALLS_PER_MEMBER));
            all.insert(member, Arc::downgrade(&slots));
            slots
        })
    }

    fn member(&self, host: &str) -> Result<Member, Failure> {
        let state = self.backend.known_state()?;
        if let Some(member) = state.members.iter().find(|member| member.name.as_str() == host) {
            return Ok(member.clone());
        }
        let names = state.members.iter().map(|member| member.name.as_str());
        let hint = nearest(host, names).map_or_else(
            || "see `sluice cluster status`".to_owned(),
            |name| format!("did you mean `{name}`?"),
        );
        let message = format!("the cluster has no member {}: {hint}", Quoted(host));
        Err(Failure::new(ErrorReason::ResourceNotFound, message).with("member", &host))
    }

    /// Serves a gRPC request by relaying it to the member `host`.
    async fn serve(self, host: String, request: HttpRequest) -> Response {
        let method = request.uri().path().to_owned();
        let service = tower::service_fn(move |request: Request<Bytes>| {
            let (relay, host, method) = (self.clone(), host.clone(), method.clone());
            async move {
                let caller = caller::caller(request.extensions())?;
                let call = Call { caller, method, request: request.into_inner() };
                relay.forward(&host, call).await.map(tonic::Response::new)
            }
        });
        let mut server = Grpc::new(Opaque).max_decoding_message_size(RELAYED_REQUEST_BYTES);
        server.unary(service, request).await.into_response()
    }
}

/// Middleware in front of the gRPC services that relays requests addressed to another host. The response echoes the
/// host header, so that a client can detect release 0.1.0, which ignores the header and answers for itself.
pub(super) async fn route_by_host(
    State(relay): State<Relay>,
    request: HttpRequest,
    next: Next,
) -> Response {
    let Some(named) = request.headers().get(HOST_HEADER).cloned() else {
        return next.run(request).await;
    };
    let host = String::from_utf8_lossy(named.as_bytes()).into_owned();
    let mut response = if relay.is_here(&host) {
        next.run(request).await
    } else if methods::is_streamed(request.uri().path()) {
        relay.serve_stream(host, request).await
    } else {
        relay.serve(host, request).await
    };
    response.headers_mut().insert(HOST_HEADER, named);
    response
}

fn not_relayed(method: &str) -> Failure {
    let message = format!(
        "{} cannot be addressed to another host, because it does not only read the state of one: \
         leave out `{HOST_HEADER}`, or connect to that host",
        Quoted(method)
    );
    Failure::new(ErrorReason::FieldInvalid, message)
}

fn backlog(member: &Name) -> Failure {
    let message = format!("{member} does not answer: earlier requests to it are still waiting");
    Failure::new(ErrorReason::MemberUnreachable, message).with("member", member)
}

fn overloaded(member: &Name) -> Failure {
    let message = format!("{member} is busy with other relayed requests: try again");
    Failure::new(ErrorReason::Overloaded, message).with("member", member)
}

#[cfg(test)]
mod tests {
    use bridge_model::replicated::{MemberRole, Members};
    use futures_util::StreamExt as _;
    use futures_util::stream::FuturesUnordered;
    use proto::v1;

    use super::*;
    use crate::api::testing::{FakeMember, failure, member};

    #[tokio::test(start_paused = true)]
    async fn calls_to_a_dead_member_do_not_starve_calls_to_others() {
        let backend = FakeMember::new();
        let others = [member(2, "dead", MemberRole::Witness), member(3, "gw-b", MemberRole::Host)];
        backend.replace(|state| state.members = Members::new(others, []));
        let stopping = watch::Sender::new(false);
        let relay = Relay::new(Arc::new(backend), Routes::default(), stopping.subscribe());
        let (caller, request) = (Caller::local("root"), v1::GetStatusRequest {});
        let method = "/sluice.v1.GatewayState/GetStatus";
        let ask =
            |host| relay.read::<v1::Status>(ReadTarget { caller: &caller, host, method }, &request);
        let mut dead: FuturesUnordered<_> =
            (0..2 * MAX_RELAYED_CALLS).map(|_| ask("dead")).collect();

        let refused = dead.next().await.unwrap().unwrap_err();

        assert_eq!(failure(refused).reason, ErrorReason::MemberUnreachable);
        assert_eq!(ask("gw-b").await.unwrap(), v1::Status::default());
    }

    #[tokio::test(start_paused = true)]
    async fn relayed_streams_are_limited_and_end_with_their_client_or_the_api() {
        let backend = FakeMember::new();
        backend.replace(|state| {
            state.members = Members::new([member(2, "gw-b", MemberRole::Host)], []);
        });
        let stopping = watch::Sender::new(false);
        let relay = Relay::new(Arc::new(backend), Routes::default(), stopping.subscribe());
        let open = || {
            let method = "/sluice.v1.GatewayCapture/Capture".to_owned();
            relay
                .open("gw-b", Call { caller: Caller::local("root"), method, request: Bytes::new() })
        };
        let mut streams: Vec<_> = (0..MAX_RELAYED_STREAMS).map(|_| open().unwrap()).collect();
        assert_eq!(open().unwrap_err().reason, ErrorReason::Overloaded);

        streams.pop();
        tokio::time::sleep(RELAY_TIME).await;
        let mut last = open().unwrap();
        stopping.send_replace(true);

        assert_eq!(failure(last.recv().await.unwrap().unwrap_err()).reason, ErrorReason::Stopping);
    }
}
