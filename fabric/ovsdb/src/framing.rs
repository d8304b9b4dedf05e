//! Cuts a byte stream into JSON objects. OVSDB puts neither a length nor a delimiter between them.

use crate::Error;

/// Maximum message size. The whole database arrives as one message, at about 230 bytes per remote MAC.
pub(crate) const MAX_MESSAGE_LEN: usize = 128 << 20;

/// Incremental JSON framer. It scans each byte once, however the stream is split.
#[derive(Debug, Default)]
pub(crate) struct Framer {
    message: Vec<u8>,
    depth: usize,
    within: Within,
}

#[derive(Clone, Copy, Debug, Default)]
enum Within {
    #[default]
    Structure,
    String,
    Escape,
}

impl Framer {
    /// Consumes `input` up to the end of the next message, or all of it.
    pub(crate) fn next_message(&mut self, input: &mut &[u8]) -> Result<Option<Vec<u8>>, Error> {
        if self.depth == 0 {
            *input = input.trim_ascii_start();
            if input.first().is_some_and(|byte| *byte != b'{') {
                return Err(Error::Malformed("expected a JSON object".to_owned()));
            }
        }
        let last = input.iter().position(|byte| self.ends_with(*byte));
        let (taken, rest) = input.split_at(last.map_or(input.len(), |last| last + 1));
        if self.message.len() + taken.len() > MAX_MESSAGE_LEN {
            return Err(Error::TooLarge);
        }
        self.message.extend_from_slice(taken);
        *input = rest;
        Ok(last.map(|_| std::mem::take(&mut self.message)))
    }

    fn ends_with(&mut self, byte: u8) -> bool {
        match (self.within, byte) {
            (Within::Structure, b'{') => self.depth += 1,
            (Within::Structure, b'}') => self.depth -= 1,
            (Within::Structure, b'"') | (Within::Escape, _) => self.within = Within::String,
            (Within::String, b'\\') => self.within = Within::Escape,
            (Within::String, b'"') => self.within = Within::Structure,
            _ => {}
        }
        self.depth == 0
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn framing_is_independent_of_how_the_stream_is_split() {
        let messages = [r#"{"a":{"b":"}\"{"}}"#, r#"{"\\":[{}]}"#, "{}"];
        let stream = format!(" {}\n{}{}", messages[0], messages[1], messages[2]);
        for len in 1..=stream.len() {
            let (mut framer, mut found) = (Framer::default(), Vec::new());
            for mut chunk in stream.as_bytes().chunks(len) {
                found.extend(std::iter::from_fn(|| framer.next_message(&mut chunk).unwrap()));
            }
            assert_eq!(found, messages.map(str::as_bytes));
        }
    }

    #[test]
    fn message_at_the_size_limit_passes_and_one_byte_more_fails() {
        let ended_by = |mut end: &[u8]| {
            Framer { message: vec![0; MAX_MESSAGE_LEN - 1], depth: 1, within: Within::Structure }
                .next_message(&mut end)
        };
        assert_matches!(ended_by(b"}"), Ok(Some(_)));
        assert_matches!(ended_by(b" }"), Err(Error::TooLarge));
    }
}
