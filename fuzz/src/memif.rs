//! Fuzzes the parser of memif control messages.

use rte_rs::memif::Message;

use crate::Outcome;

/// Checks that an accepted message round-trips, and that its text has no control characters.
pub fn memif(input: &[u8]) -> Outcome {
    let Some(message) = Message::parse(input) else { return Outcome::Refused };
    if let Message::Disconnect(reason) = &message {
        assert!(!reason.contains(char::is_control));
    }
    assert_eq!(Message::parse(&message.to_bytes()), Some(message));
    Outcome::Read
}
