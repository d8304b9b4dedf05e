//! Reads the body of a request within its limits: whole, or as checked gRPC messages.

use axum::body::{Body, BodyDataStream, Bytes};
use futures_util::StreamExt as _;
use futures_util::stream::{Fuse, try_unfold};
use prost::bytes::BytesMut;
use proto::failure::Failure;
use proto::field::bad;
use proto::v1::ErrorReason;
use tonic::{Code, Status};

use super::budget::Reservation;
use super::{Rpc, decoded_size};

/// Length of a gRPC message's prefix: a compression flag, and the length in four bytes.
const PREFIX_LEN: usize = 5;

/// A received body or gRPC message.
#[derive(Debug)]
pub(crate) struct Received {
    /// A gRPC message includes its prefix.
    pub(crate) bytes: Bytes,
    /// Estimated size after decoding; 0 for a body that is not protobuf.
    pub(crate) decoded: usize,
}

/// The buffer grows with the bytes that arrive, and not with the length that the client announces.
pub(crate) struct Reader {
    pieces: Fuse<BodyDataStream>,
    buffer: BytesMut,
    max_len: usize,
    reservation: Option<Reservation>,
}

impl Reader {
    /// Creates a reader that refuses a body or message of more than `max_len` bytes.
    pub(crate) fn new(body: Body, max_len: usize, reservation: Option<Reservation>) -> Self {
        let pieces = body.into_data_stream().fuse();
        Self { pieces, buffer: BytesMut::new(), max_len, reservation }
    }

    /// Reads the whole body.
    pub(crate) async fn whole(&mut self) -> Result<Received, Failure> {
        if self.fill(self.max_len + 1).await? {
            return Err(self.too_long("body"));
        }
        Ok(Received { bytes: self.buffer.split().freeze(), decoded: 0 })
    }

    /// Reads a body that consists of one message.
    pub(crate) async fn only_message(
        &mut self,
        rpc: &Rpc,
        max_decoded: usize,
    ) -> Result<Received, Failure> {
        let message = self.message(rpc, max_decoded).await?;
        let has_more = self.fill(1).await?;
        let message = message.filter(|_| !has_more);
        message.ok_or_else(|| bad("request", &"expected exactly one message").into())
    }

    /// Returns a body that checks each message when the service asks for it.
    pub(crate) fn into_body(self, rpc: &'static Rpc, max_decoded: usize) -> Body {
        Body::from_stream(try_unfold(self, move |mut reader| async move {
            let message = reader.message(rpc, max_decoded).await.map_err(Status::from)?;
            Ok::<_, Status>(message.map(|message| (message.bytes, reader)))
        }))
    }

    /// Frees the buffer and skips the rest of the body. A client that is still sending would otherwise see a reset
    /// instead of the error.
    pub(crate) async fn discard(mut self) {
        (self.buffer, self.reservation) = (BytesMut::new(), None);
        while let Some(Ok(_)) = self.pieces.next().await {}
    }

    /// Reads the next message. Returns `None` at the end of the body.
    async fn message(
        &mut self,
        rpc: &Rpc,
        max_decoded: usize,
    ) -> Result<Option<Received>, Failure> {
        let truncated = || Failure::from(bad("request", &"it ends within a message"));
        self.fill(PREFIX_LEN).await?;
        let Some(&[flag, len @ ..]) = self.buffer.first_chunk::<PREFIX_LEN>() else {
            return if self.buffer.is_empty() { Ok(None) } else { Err(truncated()) };
        };
        if flag != 0 {
            let message = "compressed requests are not supported: turn compression off";
            return Err(Failure::new(ErrorReason::NotInThisRelease, message));
        }
        let len = usize::try_from(u32::from_be_bytes(len)).unwrap_or(usize::MAX);
        if len > self.max_len {
            return Err(Failure { code: Code::OutOfRange, ..self.too_long("request") });
        }
        if !self.fill(PREFIX_LEN + len).await? {
            return Err(truncated());
        }
        let bytes = self.buffer.split_to(PREFIX_LEN + len).freeze();
        let decoded = decoded_size(&rpc.request, &bytes[PREFIX_LEN..], max_decoded)?;
        Ok(Some(Received { bytes, decoded }))
    }

    /// Reads until the buffer holds at least `len` bytes. Returns false if the body ends first.
    async fn fill(&mut self, len: usize) -> Result<bool, Failure> {
        while self.buffer.len() < len {
            let Some(piece) = self.pieces.next().await else { return Ok(false) };
            let piece = piece.map_err(|why| bad("body", &why))?;
            if let Some(reservation) = &mut self.reservation {
                reservation.grow_to(self.buffer.len() + piece.len())?;
            }
            self.buffer.extend_from_slice(&piece);
        }
        Ok(true)
    }

    fn too_long(&self, part: &str) -> Failure {
        let why =
            format!("it is longer than the limit of {} bytes: send it in parts", self.max_len);
        bad(part, &why).into()
    }
}

#[cfg(test)]
mod tests {

    use futures_util::FutureExt as _;
    use futures_util::stream::iter;
    use proptest::prelude::*;

    use super::*;

    const MAX_LEN: usize = 1000;
    const MAX_DECODED: usize = 10_000;
    const EMPTY_STEP: [u8; 2] = [0x0a, 0];

    fn batch() -> &'static Rpc {
        Rpc::find("/sluice.v1.GatewayConfig/BatchChange").unwrap()
    }

    fn framed(steps: usize) -> Vec<u8> {
        let message = EMPTY_STEP.repeat(steps);
        let len = u32::try_from(message.len()).unwrap().to_be_bytes();
        [&[0][..], &len[..], &message[..]].concat()
    }

    fn reader(body: &[u8], piece_len: usize) -> Reader {
        let pieces: Vec<_> = body.chunks(piece_len).map(Bytes::copy_from_slice).collect();
        let body = Body::from_stream(iter(pieces).map(Ok::<_, !>));
        Reader::new(body, MAX_LEN, None)
    }

    #[test]
    fn unary_request_is_one_whole_uncompressed_message_within_the_limits() {
        let read = |body: &[u8]| {
            reader(body, 3).only_message(batch(), MAX_DECODED).now_or_never().unwrap()
        };
        assert_eq!(read(&framed(2)).unwrap().bytes, framed(2));
        for (body, code, words) in [
            (Vec::new(), Code::InvalidArgument, "exactly one message"),
            (framed(0).repeat(2), Code::InvalidArgument, "exactly one message"),
            (vec![0, 0], Code::InvalidArgument, "ends within a message"),
            (framed(2)[..8].to_vec(), Code::InvalidArgument, "ends within a message"),
            (vec![1, 0, 0, 0, 0], Code::Unimplemented, "turn compression off"),
            (framed(MAX_LEN / 2), Code::InvalidArgument, "steps: too many elements"),
            (vec![0, 0, 0, 0x03, 0xe9], Code::OutOfRange, "limit of 1000 bytes"),
        ] {
            let refused = read(&body).unwrap_err();

            assert_eq!(refused.code, code, "{refused}");
            assert!(refused.message.contains(words), "{refused}");
        }
    }

    #[test]
    fn body_may_be_as_long_as_the_limit() {
        let read = |len| reader(&vec![b' '; len], 7).whole().now_or_never().unwrap();

        assert_eq!(read(MAX_LEN).unwrap().bytes.len(), MAX_LEN);
        assert_eq!(read(MAX_LEN + 1).unwrap_err().reason, ErrorReason::FieldInvalid);
    }

    proptest! {
        #[test]
        fn stream_passes_messages_up_to_the_first_oversized_one_however_it_is_split(
            steps in prop::collection::vec(0..4_usize, 0..5),
            piece_len in 1..40_usize,
        ) {
            let valid: Vec<_> = steps.into_iter().map(framed).collect();
            let sent = [valid.concat(), framed(100), framed(1)].concat();

            let body = reader(&sent, piece_len).into_body(batch(), MAX_DECODED);
            let mut read = body.into_data_stream().collect::<Vec<_>>().now_or_never().unwrap();

            let status = Status::from_error(read.pop().unwrap().unwrap_err().into());
            prop_assert_eq!(Failure::from_status(&status).unwrap().reason, ErrorReason::FieldInvalid);
            let read: Vec<_> = read.into_iter().map(|message| message.unwrap().to_vec()).collect();
            prop_assert_eq!(read, valid);
        }
    }
}
