//! Receives requests within a bounded amount of memory, before any service decodes them.
//!
//! A limit on a request's length is not enough: two bytes of protobuf can decode to a list element of hundreds, and a
//! client can send many requests at once. This module knows the protobuf descriptors, but no service.

mod budget;
mod footprint;
mod reader;

use axum::extract::Request;
use axum::middleware::map_request;
use tonic::service::Routes;

pub(crate) use self::budget::Budget;
pub use self::footprint::decoded_size;
pub(crate) use self::footprint::{DECODED_STATE_BYTES, Rpc};
pub(crate) use self::reader::Reader;

/// Checks each message for `routes` as the service reads it. The services may receive a whole replicated state, in
/// messages of up to `max_len` bytes.
pub(crate) fn for_members(routes: Routes, max_len: usize) -> Routes {
    let check = move |request: Request| async move {
        let Some(rpc) = Rpc::find(request.uri().path()) else { return request };
        request.map(|body| Reader::new(body, max_len, None).into_body(rpc, DECODED_STATE_BYTES))
    };
    routes.into_axum_router().layer(map_request(check)).into()
}
