//! The receiving end of relayed calls: invokes this host's gRPC services without a connection.

use std::sync::Arc;
use std::time::Duration;

use axum::http::uri::PathAndQuery;
use bridge_model::replicated::MemberRole;
use cluster_security::{methods, roles};
use prost::bytes::Bytes;
use proto::failure::Failure;
use proto::limits::{LARGEST_ANSWER_BYTES, RELAY_TIME, RELAYED_ANSWER_BYTES};
use proto::v1::ErrorReason;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tonic::client::Grpc;
use tonic::service::Routes;
use tonic::{Code, Request, Status};

use super::opaque::Opaque;
use super::{not_relayed, overloaded};
use crate::host::{Answerer, Call, Options, Replies};

/// Maximum number of calls from other members that this host serves concurrently.
const MAX_SERVED_CALLS: usize = 8;

/// Maximum bytes per second of a relayed stream, which shares the network and the cluster's threads with Raft.
const STREAM_RATE: u32 = 8 << 20;

/// The services of this host, without the relay in front of them, so that a call cannot loop.
#[derive(Clone, Debug)]
pub(super) struct Local {
    routes: Routes,
    options: Arc<Options>,
    runtime: Handle,
    slots: Arc<Semaphore>,
}

impl Local {
    /// Creates the handler of relayed calls. Must be called within the API's runtime.
    pub(super) fn new(routes: Routes, options: &Options) -> Self {
        Self {
            routes: routes.prepare(),
            options: Arc::new(options.clone()),
            runtime: Handle::current(),
            slots: Arc::new(Semaphore::new(MAX_SERVED_CALLS)),
        }
    }

    /// Returns the request and the path of a call, if the caller's role allows it.
    fn admit(call: &Call) -> Result<(Request<Bytes>, PathAndQuery), Failure> {
        let path = PathAndQuery::try_from(call.method.as_str());
        let path = path.map_err(|_| not_relayed(&call.method))?;
        roles::authorise(&call.method, &call.caller)?;
        let mut request = Request::new(call.request.clone());
        request.extensions_mut().insert(call.caller.clone());
        Ok((request, path))
    }

    /// Returns a client of the services. There is no need to poll it for readiness: an axum router is always ready.
    fn client(&self) -> Grpc<Routes> {
        Grpc::new(self.routes.clone()).max_decoding_message_size(LARGEST_ANSWER_BYTES)
    }

    /// Calls a unary method.
    pub(super) async fn call(&self, call: Call) -> Result<Bytes, Status> {
        let (request, path) = Self::admit(&call)?;
        let mut client = self.client();
        let response = client.unary(request, path, Opaque).await;
        Ok(response.map_err(|status| self.explain(status, &call.method))?.into_inner())
    }

    /// Calls a method that answers with a stream, and passes its messages on at no more than [`STREAM_RATE`].
    async fn copy_stream(&self, call: Call, replies: &Replies) -> Result<(), Status> {
        if !methods::is_streamed(&call.method) {
            return Err(self.refusal(&call.method).into());
        }
        let (request, path) = Self::admit(&call)?;
        let mut client = self.client();
        let response = client.server_streaming(request, path, Opaque).await;
        let mut stream =
            response.map_err(|status| self.explain(status, &call.method))?.into_inner();
        while let Some(message) = stream.message().await? {
            let len = u32::try_from(message.len()).unwrap_or(u32::MAX);
            if replies.send(Ok(message)).await.is_err() {
                break;
            }
            sleep(Duration::from_secs(1) * len / STREAM_RATE).await;
        }
        Ok(())
    }

    /// Replaces the router's bare answer to a method that this host lacks.
    fn explain(&self, status: Status, method: &str) -> Status {
        let is_missing = status.code() == Code::Unimplemented && status.details().is_empty();
        if is_missing { self.unsupported(method).into() } else { status }
    }

    /// Returns the error for a method that the table does not let a member relay in the way that it did.
    fn refusal(&self, method: &str) -> Failure {
        let is_known = roles::required_role(method).is_some();
        if is_known { not_relayed(method) } else { self.unsupported(method) }
    }

    fn unsupported(&self, method: &str) -> Failure {
        let Options { name, role, version, .. } = &*self.options;
        if *role == MemberRole::Witness {
            let message = format!(
                "{name} is a witness, which has no ports and forwards nothing: name another host, \
                 or see `sluice cluster status`"
            );
            return Failure::new(ErrorReason::FieldInvalid, message).with("member", name);
        }
        let message = format!("{name} runs release {version}, which lacks {method}: upgrade it");
        Failure::new(ErrorReason::UpgradeRequired, message).with("member", name)
    }

    async fn answer_with_slot(self, call: Call) -> Result<Bytes, Status> {
        let name = &self.options.name;
        // Time out early enough for the calling member to receive the reason.
        let slot = timeout(RELAY_TIME / 2, self.slots.acquire()).await;
        let _slot = slot.ok().and_then(Result::ok).ok_or_else(|| overloaded(name))?;
        let response = self.call(call).await?;
        if response.len() > RELAYED_ANSWER_BYTES {
            let message = format!(
                "the answer of {name} exceeds the {} MiB that members relay: ask for less, or ask \
                 that host directly",
                RELAYED_ANSWER_BYTES >> 20
            );
            return Err(Failure::new(ErrorReason::LimitExceeded, message).into());
        }
        Ok(response)
    }
}

#[tonic::async_trait]
impl Answerer for Local {
    async fn answer(&self, call: Call) -> Result<Bytes, Status> {
        if !methods::is_relayed(&call.method) {
            return Err(self.refusal(&call.method).into());
        }
        // The task keeps its slot until the work is done, even if the calling member has given up.
        let answer = self.runtime.spawn(self.clone().answer_with_slot(call)).await;
        let stopping = format!("{} is stopping", self.options.name);
        answer.map_err(|_| Failure::new(ErrorReason::Stopping, stopping))?
    }

    fn stream(&self, call: Call, replies: Replies) {
        let local = self.clone();
        // A stream takes no slot, because its method limits how many run.
        self.runtime.spawn(async move {
            let end = tokio::select! {
                end = local.copy_stream(call, &replies) => end,
                () = replies.closed() => Ok(()),
            };
            if let Err(status) = end {
                _ = replies.send(Err(status)).await;
            }
        });
    }
}
