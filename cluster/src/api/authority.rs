//! Makes the `:authority` of HTTP/2 requests on the local socket acceptable to the HTTP library.
//!
//! gRPC's C core (Python, C++, Ruby, PHP) sends the socket's percent-encoded path there, such as
//! `run%2Fsluice%2Fsluiced.sock`. RFC 3986 allows that, but the `http` crate refuses `%` in a host, and `h2`
//! resets the stream before any service sees it. Nothing reads the authority, so its punctuation becomes
//! `-` on the way in. No length changes, which keeps frames and the HPACK table (RFC 7541) valid.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const AUTHORITY: &[u8] = b":authority";

/// Wraps `stream` so that all bytes read from it pass through an [`AuthorityFilter`].
pub(super) fn filtered(stream: UnixStream) -> impl AsyncRead + AsyncWrite + Unpin + Send {
    let (reader, writer) = stream.into_split();
    tokio::io::join(Filtered { reader, filter: AuthorityFilter::default() }, writer)
}

struct Filtered<R> {
    reader: R,
    filter: AuthorityFilter,
}

impl<R: AsyncRead + Unpin> AsyncRead for Filtered<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        ready!(Pin::new(&mut self.reader).poll_read(context, buffer))?;
        self.filter.rewrite(&mut buffer.filled_mut()[start..]);
        Poll::Ready(Ok(()))
    }
}

/// Parses the bytes that a client sends, without buffering them. Rejecting malformed input is left to `h2`.
#[derive(Debug)]
pub struct AuthorityFilter {
    position: Position,
    field: Field,
}

impl Default for AuthorityFilter {
    fn default() -> Self {
        Self { position: Position::Preface { matched: 0 }, field: Field::Start }
    }
}

impl AuthorityFilter {
    /// Rewrites the next bytes of the connection, which may be split at any position.
    pub fn rewrite(&mut self, mut bytes: &mut [u8]) {
        while let Some(&first) = bytes.first() {
            let used = self.advance(first, bytes);
            bytes = &mut bytes[used..];
        }
    }

    /// Consumes the leading `bytes` that belong to the current position, and returns their number.
    fn advance(&mut self, first: u8, bytes: &mut [u8]) -> usize {
        let mut used = 1;
        self.position = match self.position {
            Position::Preface { matched } if PREFACE.get(matched) != Some(&first) => {
                Position::Http1
            }
            Position::Preface { matched } if matched + 1 == PREFACE.len() => Position::NEXT_FRAME,
            Position::Preface { matched } => Position::Preface { matched: matched + 1 },
            Position::Http1 => return bytes.len(),
            Position::Header { mut header, len } => {
                header[len] = first;
                if len + 1 < header.len() {
                    Position::Header { header, len: len + 1 }
                } else {
                    Position::after_header(header)
                }
            }
            Position::PadLength(Payload { before, fields, .. }) => {
                let after = usize::from(first).min(fields);
                Position::Payload(Payload { before, fields: fields - after, after })
            }
            Position::Payload(Payload { before: 0, fields: 0, after: 0 }) => {
                used = 0;
                Position::NEXT_FRAME
            }
            Position::Payload(mut left) => {
                if left.before > 0 {
                    used = left.before.min(bytes.len());
                    left.before -= used;
                } else if left.fields > 0 {
                    self.field = self.field.next(&mut bytes[0]);
                    left.fields -= 1;
                } else {
                    left.after -= 1;
                }
                Position::Payload(left)
            }
        };
        used
    }
}

/// The parser's position in the connection (RFC 9113 sections 3.4, 4.1 and 6.2).
#[derive(Clone, Copy, Debug)]
enum Position {
    Preface { matched: usize },
    Http1,
    Header { header: [u8; 9], len: usize },
    PadLength(Payload),
    Payload(Payload),
}

/// Remaining bytes of a frame: before, within and after its header block.
#[derive(Clone, Copy, Debug)]
struct Payload {
    before: usize,
    fields: usize,
    after: usize,
}

impl Position {
    const NEXT_FRAME: Self = Self::Header { header: [0; 9], len: 0 };

    fn after_header([high, middle, low, kind, flags, ..]: [u8; 9]) -> Self {
        const HEADERS: u8 = 0x1;
        const CONTINUATION: u8 = 0x9;
        const PADDED: u8 = 0x8;
        const PRIORITY: u8 = 0x20;
        let len = usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low);
        let before = match kind {
            HEADERS if flags & PRIORITY != 0 => 5,
            HEADERS | CONTINUATION => 0,
            _ => len,
        };
        let payload = |len: usize| Payload { before, fields: len.saturating_sub(before), after: 0 };
        if kind == HEADERS && flags & PADDED != 0 {
            Self::PadLength(payload(len.saturating_sub(1)))
        } else {
            Self::Payload(payload(len))
        }
    }
}

/// The parser's position in an HPACK header field (RFC 7541 sections 5 and 6).
#[derive(Clone, Copy, Debug)]
enum Field {
    Start,
    /// The remaining bytes of an index or table size, which ends the field.
    Number,
    /// The remaining bytes of a name index, which is followed by a value.
    NameIndex,
    Literal(Part),
    Length {
        part: Part,
        len: usize,
        scale: usize,
    },
    Text {
        part: Part,
        left: usize,
    },
}

/// The role of an HPACK string literal.
#[derive(Clone, Copy, Debug)]
enum Part {
    Name,
    /// A header name that matches `:authority` so far.
    AuthorityName,
    Value,
    /// The value to rewrite. A Huffman-coded value is left alone, because gRPC's C core sends none.
    Authority,
}

impl Field {
    fn next(self, byte: &mut u8) -> Self {
        let (high_bit, low_bits) = (*byte & 0x80 != 0, usize::from(*byte & 0x7f));
        match self {
            Self::Start => match *byte {
                0xff | 0x3f => Self::Number,
                0x80.. | 0x20..=0x3e => Self::Start,
                0x00 | 0x10 | 0x40 => Self::Literal(Part::Name),
                // `:authority` is the first entry of the HPACK static table.
                0x01 | 0x11 | 0x41 => Self::Literal(Part::Authority),
                0x0f | 0x1f | 0x7f => Self::NameIndex,
                _ => Self::Literal(Part::Value),
            },
            Self::Number | Self::NameIndex if high_bit => self,
            Self::Number => Self::Start,
            Self::NameIndex => Self::Literal(Part::Value),
            Self::Literal(part) => {
                let part = match part {
                    Part::Name if usize::from(*byte) == AUTHORITY.len() => Part::AuthorityName,
                    Part::Authority if high_bit => Part::Value,
                    other => other,
                };
                match low_bits {
                    len @ 0x7f => Self::Length { part, len, scale: 1 },
                    len => Self::text(part, len),
                }
            }
            Self::Length { part, len, scale } => {
                let len = len.saturating_add(low_bits.saturating_mul(scale));
                if high_bit {
                    Self::Length { part, len, scale: scale.saturating_mul(128) }
                } else {
                    Self::text(part, len)
                }
            }
            Self::Text { mut part, left } => {
                match part {
                    Part::AuthorityName if AUTHORITY[AUTHORITY.len() - left] != *byte => {
                        part = Part::Name;
                    }
                    Part::Authority if !byte.is_ascii_alphanumeric() => *byte = b'-',
                    _ => {}
                }
                Self::text(part, left - 1)
            }
        }
    }

    /// Returns the state in which `left` bytes of a literal remain.
    const fn text(part: Part, left: usize) -> Self {
        match part {
            _ if left > 0 => Self::Text { part, left },
            Part::Name => Self::Literal(Part::Value),
            Part::AuthorityName => Self::Literal(Part::Authority),
            Part::Value | Part::Authority => Self::Start,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, flags: u8, parts: &[&[u8]]) -> Vec<u8> {
        let payload = parts.concat();
        let len = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&len[1..], &[kind, flags, 0, 0, 0, 1], &payload].concat()
    }

    /// Checks the filter's output for every read size. In `frames`, `~` stands for a `%` that must be replaced; all
    /// other bytes must stay unchanged.
    fn check(frames: &[Vec<u8>]) {
        let pattern = [PREFACE, &frames.concat()].concat();
        let with = |put: u8| -> Vec<u8> {
            pattern.iter().map(|&byte| if byte == b'~' { put } else { byte }).collect()
        };
        for piece in 1..=pattern.len() {
            let (mut filter, mut bytes) = (AuthorityFilter::default(), with(b'%'));
            bytes.chunks_mut(piece).for_each(|piece| filter.rewrite(piece));
            assert_eq!(bytes, with(b'-'), "in pieces of {piece}");
        }
    }

    #[test]
    fn authority_is_rewritten_for_any_encoding_framing_or_split() {
        check(&[frame(4, 0, &[]), frame(1, 4, &[b"\x83\x40\x0a:authority\x05a~2Fb\x86"])]);
        check(&[frame(1, 4, &[b"\x3f\xe1\x1f\xff\x01\x41\x03a~b"]), frame(1, 4, &[b"\x01\x01~"])]);
        check(&[
            frame(1, 0x28, &[b"\x02\x41\x01%%%", b"\x41\x03a~", b"%%"]),
            frame(9, 4, &[b"~\x04\x01%"]),
        ]);
        check(&[frame(1, 4, &[b"\x41\x7f\x03", &[b'~'; 130], b"\x04\x01%"])]);
    }

    #[test]
    fn other_headers_data_frames_and_huffman_values_are_unchanged() {
        check(&[frame(
            1,
            4,
            &[b"\x00\x0a:authorize\x01%", b"\x0f\x41\x01%", b"\x04\x03\x41\x01%"],
        )]);
        check(&[frame(1, 4, &[b"\x41\x82%%"]), frame(0, 0, &[b"\x41\x01%"])]);
    }

    #[test]
    fn http_1_requests_are_unchanged() {
        let sent =
            [b"POST / HTTP/1.1\r\nx: 12\r\n".to_vec(), frame(1, 4, &[b"\x41\x01%"])].concat();
        let mut bytes = sent.clone();

        AuthorityFilter::default().rewrite(&mut bytes);

        assert_eq!(bytes, sent);
    }
}
