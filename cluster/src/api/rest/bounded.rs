//! Reads a request's body up to a limit.

use axum::body::{Body, Bytes};
use proto::failure::BadField;
use proto::field::bad;
use tokio_stream::StreamExt as _;

/// Reads the body, and fails if it exceeds `limit` bytes.
pub(super) async fn read(body: Body, limit: usize) -> Result<Bytes, BadField> {
    let mut pieces = body.into_data_stream();
    let mut bytes = Vec::new();
    while let Some(piece) = pieces.next().await {
        let piece = piece.map_err(|why| bad("body", &why))?;
        if bytes.len() + piece.len() > limit {
            // Drain the body first, or a client that is still sending would see a reset instead of the error.
            while let Some(Ok(_)) = pieces.next().await {}
            return Err(bad("body", &format!("it is longer than the limit of {limit} bytes")));
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes.into())
}
