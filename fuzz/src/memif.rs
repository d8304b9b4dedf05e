//! What a memif peer sends over the socket.

use rte_rs::memif::Message;

use crate::Outcome;

/// A message that is accepted reads the same after it was written again, and its text is fit for a log.
pub fn memif(input: &[u8]) -> Outcome {
    let Some(message) = Message::parse(input) else { return Outcome::Refused };
    if let Message::Disconnect(reason) = &message {
        assert!(!reason.contains(char::is_control));
    }
    assert_eq!(Message::parse(&message.to_bytes()), Some(message));
    Outcome::Read
}
