//! Bytes that are kept compressed in pieces, so that a snapshot takes a fraction of its length in memory.

use prost::bytes::Buf;

/// The length of each piece but the last. redb rounds a piece and its header up to a power of two.
const PIECE_BYTES: usize = 64 * 1024 - 256;

/// A string of bytes, compressed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Compressed {
    pieces: Vec<Box<[u8]>>,
    /// The last piece, which is not full and not compressed.
    tail: Vec<u8>,
}

impl Compressed {
    pub(crate) fn append(&mut self, mut bytes: &[u8]) {
        while let Some((fits, rest)) = bytes.split_at_checked(PIECE_BYTES - self.tail.len()) {
            self.tail.extend_from_slice(fits);
            self.pieces.push(lz4_flex::block::compress(&self.tail).as_slice().into());
            self.tail.clear();
            bytes = rest;
        }
        self.tail.extend_from_slice(bytes);
    }

    /// The length before compression.
    pub(crate) fn len(&self) -> usize {
        self.pieces.len() * PIECE_BYTES + self.tail.len()
    }

    /// The length after compression.
    pub(crate) fn memory(&self) -> usize {
        self.pieces.iter().map(|piece| piece.len()).sum::<usize>() + self.tail.len()
    }

    /// The original bytes, in pieces that are not empty.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = Vec<u8>> {
        // Decompressing what `append` has compressed cannot fail.
        let full =
            self.pieces.iter().flat_map(|piece| lz4_flex::block::decompress(piece, PIECE_BYTES));
        full.chain(Some(self.tail.clone()).filter(|tail| !tail.is_empty()))
    }

    pub(crate) fn reader(&self) -> impl Buf {
        let mut pieces = self.pieces();
        Reader { piece: pieces.next().unwrap_or_default(), at: 0, pieces, remaining: self.len() }
    }
}

impl From<&[u8]> for Compressed {
    fn from(bytes: &[u8]) -> Self {
        let mut compressed = Self::default();
        compressed.append(bytes);
        compressed
    }
}

struct Reader<I> {
    piece: Vec<u8>,
    at: usize,
    pieces: I,
    remaining: usize,
}

impl<I: Iterator<Item = Vec<u8>>> Buf for Reader<I> {
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        self.piece.get(self.at..).unwrap_or_default()
    }

    fn advance(&mut self, count: usize) {
        self.remaining = self.remaining.saturating_sub(count);
        self.at += count;
        while self.at >= self.piece.len()
            && let Some(next) = self.pieces.next()
        {
            self.at -= std::mem::replace(&mut self.piece, next).len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_read_back_whatever_the_steps() {
        for len in [0, 1, PIECE_BYTES - 1, PIECE_BYTES, PIECE_BYTES + 1, 3 * PIECE_BYTES] {
            let bytes: Vec<u8> = (0..=250).cycle().take(len).collect();
            let mut compressed = Compressed::default();
            bytes.chunks(50_000).for_each(|chunk| compressed.append(chunk));
            assert_eq!(compressed, Compressed::from(bytes.as_slice()));
            assert!(compressed.memory() < PIECE_BYTES + 5000);

            for skipped in [0, len / 2, len] {
                let mut reader = compressed.reader();
                reader.advance(skipped);
                assert_eq!(reader.copy_to_bytes(reader.remaining()), bytes[skipped..]);
            }
        }
    }
}
