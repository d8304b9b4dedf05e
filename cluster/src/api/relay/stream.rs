//! The sending end of relayed streams.

use std::sync::Arc;

use axum::extract::Request as HttpRequest;
use axum::response::{IntoResponse as _, Response};
use bridge_model::replicated::MemberRole;
use cluster_security::roles;
use prost::bytes::Bytes;
use proto::failure::Failure;
use proto::limits::RELAYED_REQUEST_BYTES;
use proto::v1::ErrorReason;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::server::Grpc;
use tonic::{Request, Status};

use super::opaque::Opaque;
use super::{Relay, caller, overloaded};
use crate::host::{Call, max_relayed_role};

impl Relay {
    /// Serves a gRPC request for a stream by relaying it to the member `host`.
    pub(super) async fn serve_stream(self, host: String, request: HttpRequest) -> Response {
        let method = request.uri().path().to_owned();
        let service = tower::service_fn(move |request: Request<Bytes>| {
            let (relay, host, method) = (self.clone(), host.clone(), method.clone());
            async move {
                let caller = caller::caller(request.extensions())?;
                let call = Call { caller, method, request: request.into_inner() };
                let mut replies = relay.open(&host, call)?;
                // The method's refusal is then the status of the call, as it is without the relay.
                let first = replies.recv().await.transpose()?.map(Ok::<Bytes, Status>);
                let all = tokio_stream::iter(first).chain(ReceiverStream::new(replies));
                Ok::<_, Status>(tonic::Response::new(all))
            }
        });
        let mut server = Grpc::new(Opaque).max_decoding_message_size(RELAYED_REQUEST_BYTES);
        server.server_streaming(service, request).await.into_response()
    }

    /// Starts a stream on the member `host`. Dropping the receiver ends it there.
    pub(crate) fn open(
        &self,
        host: &str,
        call: Call,
    ) -> Result<mpsc::Receiver<Result<Bytes, Status>>, Failure> {
        roles::authorise(&call.method, &call.caller)?;
        let member = self.member(host)?;
        let options = self.backend.options();
        let own = self.backend.state().members.by_name(&options.name).map(|own| own.role);
        // The other member enforces this limit, but its refusal would blame the client's credential.
        if own == Some(MemberRole::Host)
            && roles::required_role(&call.method) > Some(max_relayed_role(own))
        {
            let message = format!(
                "{} has the role host, so it cannot pass {} on: connect to {host} itself, or to a \
                 gateway or witness",
                options.name, call.method
            );
            return Err(Failure::new(ErrorReason::RoleInsufficient, message));
        }
        let slot = Arc::clone(&self.streams).try_acquire_owned();
        let slot = slot.map_err(|_| overloaded(&options.name))?;
        let stopped = Failure::new(ErrorReason::Stopping, format!("{} is stopping", options.name));
        let (backend, mut stopping) = (Arc::clone(&self.backend), self.stopping.clone());
        // With room for one message, a slow client slows the other member down instead of filling this one's memory.
        let (replies, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let end = tokio::select! {
                end = backend.relay_stream(&member, call, &replies) => end,
                () = replies.closed() => Ok(()),
                () = async { drop(stopping.wait_for(|is_stopping| *is_stopping).await) } => {
                    Err(stopped.into())
                }
            };
            drop(slot);
            if let Err(status) = end {
                _ = replies.send(Err(status)).await;
            }
        });
        Ok(receiver)
    }
}
