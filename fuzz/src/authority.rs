//! The filter on the local socket that rewrites the `:authority` of HTTP/2.

use cluster::api::AuthorityFilter;

use crate::Outcome;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Fuzzes the filter with HTTP/2 frames. It may only replace punctuation with `-`, and its output must not depend on
/// read boundaries.
pub fn authority(frames: &[u8]) -> Outcome {
    let sent = [PREFACE, frames].concat();
    let in_pieces_of = |len: usize| {
        let (mut filter, mut bytes) = (AuthorityFilter::default(), sent.clone());
        bytes.chunks_mut(len).for_each(|piece| filter.rewrite(piece));
        bytes
    };
    let whole = in_pieces_of(sent.len());
    assert_eq!(whole, in_pieces_of(1));
    assert_eq!(whole, in_pieces_of(7));
    for (before, after) in sent.iter().zip(&whole) {
        assert!(before == after || (*after == b'-' && !before.is_ascii_alphanumeric()));
    }
    Outcome::from(whole != sent)
}
