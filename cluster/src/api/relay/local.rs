//! The receiving end of relayed calls: invokes this host's gRPC services without a connection.

use std::sync::Arc;

use axum::http::uri::PathAndQuery;
use bridge_model::replicated::MemberRole;
use cluster_security::{methods, roles};
use prost::bytes::Bytes;
use proto::failure::Failure;
use proto::limits::{LARGEST_ANSWER_BYTES, RELAY_TIME, RELAYED_ANSWER_BYTES};
use proto::v1::ErrorReason;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::service::Routes;
use tonic::{Code, Request, Status};

use super::opaque::Opaque;
use super::{not_relayed, overloaded};
use crate::host::{Answerer, Call, Options};

/// Maximum number of calls from other members that this host serves concurrently.
const MAX_SERVED_CALLS: usize = 8;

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

    /// Calls a method, if the caller's role allows it.
    pub(super) async fn call(&self, call: Call) -> Result<Bytes, Status> {
        let path = PathAndQuery::try_from(call.method.as_str());
        let path = path.map_err(|_| not_relayed(&call.method))?;
        roles::authorise(&call.method, &call.caller)?;
        let mut request = Request::new(call.request);
        request.extensions_mut().insert(call.caller);
        // There is no need to poll for readiness: an axum router is always ready.
        let mut client =
            Grpc::new(self.routes.clone()).max_decoding_message_size(LARGEST_ANSWER_BYTES);
        match client.unary(request, path, Opaque).await {
            Ok(response) => Ok(response.into_inner()),
            Err(status) if status.code() == Code::Unimplemented && status.details().is_empty() => {
                Err(self.unsupported(&call.method).into())
            }
            Err(status) => Err(status),
        }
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
            let is_known = roles::required_role(&call.method).is_some();
            let why =
                if is_known { not_relayed(&call.method) } else { self.unsupported(&call.method) };
            return Err(why.into());
        }
        // The task keeps its slot until the work is done, even if the calling member has given up.
        let answer = self.runtime.spawn(self.clone().answer_with_slot(call)).await;
        let stopping = format!("{} is stopping", self.options.name);
        answer.map_err(|_| Failure::new(ErrorReason::Stopping, stopping))?
    }
}
