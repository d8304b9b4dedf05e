//! The wire format of reads that one member performs for another member's client.

use std::fmt;

use cluster_security::Caller;
use prost::bytes::Bytes;
use proto::cluster::{RelayRequest, RelayResponse};
use proto::limits::RELAYED_REQUEST_BYTES;
use proto::replicated::api_role_number;
use tokio::sync::mpsc;
use tonic::{Code, Status};

/// Bytes allowed in a relay message in addition to the relayed payload, for the caller and method names or for an
/// error.
pub(crate) const ENVELOPE_BYTES: usize = 16 << 10;

/// The largest [`RelayRequest`].
pub(crate) const REQUEST_BYTES: usize = RELAYED_REQUEST_BYTES + ENVELOPE_BYTES;

/// Takes the encoded messages of a relayed stream, and the error that ends it.
pub type Replies = mpsc::Sender<Result<Bytes, Status>>;

/// A call of a method of the API that takes one request.
#[derive(Clone, Debug)]
pub struct Call {
    pub caller: Caller,
    /// The path of the method.
    pub method: String,
    /// The encoded request.
    pub request: Bytes,
}

/// The API of this host, for the calls that other members relay to it.
#[tonic::async_trait]
pub trait Answerer: fmt::Debug + Send + Sync + 'static {
    /// Returns the encoded response. Awaited on the cluster's threads, so the work must run elsewhere.
    async fn answer(&self, call: Call) -> Result<Bytes, Status>;

    /// Starts a method that answers with a stream. It runs until it ends or `replies` is closed.
    fn stream(&self, call: Call, replies: Replies);
}

impl From<Call> for RelayRequest {
    fn from(Call { caller, method, request }: Call) -> Self {
        Self { method, request, caller: caller.name, role: api_role_number(caller.role) }
    }
}

/// Encodes a method's result for the relaying member.
pub(crate) fn packed(answer: Result<Bytes, Status>) -> RelayResponse {
    match answer {
        Ok(response) => RelayResponse { response, ..RelayResponse::default() },
        Err(status) => RelayResponse {
            code: status.code().into(),
            response: Bytes::new(),
            message: status.message().to_owned(),
            details: Bytes::copy_from_slice(status.details()),
        },
    }
}

/// The reverse of [`packed`].
pub(crate) fn unpacked(answer: RelayResponse) -> Result<Bytes, Status> {
    match Code::from(answer.code) {
        Code::Ok => Ok(answer.response),
        code => Err(Status::with_details(code, answer.message, answer.details)),
    }
}
