//! A passive LACP partner that accepts every actor (IEEE 802.1AX, 6.4.2), so that the generator can stand in for the
//! switch of a LAG. It requests the fast rate, so replying alone keeps the link up.

use wire::ethernet::HEADER_LEN;
use wire::lacpdu::{ETHER_TYPE, PAYLOAD_LEN, State};

/// A frame with an LACPDU.
pub type LacpFrame = [u8; HEADER_LEN + PAYLOAD_LEN];

const SUBTYPE: u8 = 1;
/// Offset of the actor information in the frame, followed by the partner information's offset and the length of either
/// up to its state byte.
const ACTOR: usize = HEADER_LEN + 4;
const PARTNER: usize = HEADER_LEN + 24;
const PARTICIPANT_LEN: usize = 15;

/// The partner's system ID: a MAC that no stream or tunnel uses by default.
const SYSTEM: [u8; 6] = [0x02, 0xfe, 0, 0, 0, 1];
const STATE: State = State::TIMEOUT
    .with(State::AGGREGATION)
    .with(State::SYNC)
    .with(State::COLLECTING)
    .with(State::DISTRIBUTING);

/// Builds the reply from interface number `port`, if `frame` is an LACPDU.
pub fn answer(frame: &[u8], port: usize) -> Option<LacpFrame> {
    let mut answer: LacpFrame = *frame.first_chunk()?;
    if answer[12..HEADER_LEN] != ETHER_TYPE.to_be_bytes() || answer[HEADER_LEN] != SUBTYPE {
        return None;
    }
    let ([a, b, c, d, e, f], [high, low]) = (SYSTEM, u16::try_from(port + 1).ok()?.to_be_bytes());
    // The actor information: system priority, system ID, key, port priority, port number and state.
    let actor = [0x80, 0, a, b, c, d, e, f, 0, 1, 0x80, 0, high, low, STATE.0];
    answer[6..12].copy_from_slice(&SYSTEM);
    answer.copy_within(ACTOR..ACTOR + PARTICIPANT_LEN, PARTNER);
    answer[ACTOR..ACTOR + PARTICIPANT_LEN].copy_from_slice(&actor);
    Some(answer)
}

#[cfg(test)]
mod tests {
    use bridge_model::types::MacAddr;
    use wire::lacpdu::{Lacpdu, Participant, Port, System};

    use super::*;

    #[test]
    fn lacp_reply_echoes_actor_and_is_collecting_and_distributing() {
        let participant = |mac, key, number, state| Participant {
            system: System { priority: 0x8000, mac },
            key,
            port: Port { priority: 0x8000, number },
            state,
        };
        let theirs = participant(MacAddr::from_u64(6), 7, 8, State::ACTIVITY);
        let ours = participant(MacAddr::new(SYSTEM), 1, 3, STATE);
        let request = Lacpdu::new(theirs, Participant::default()).frame(theirs.system.mac);
        let expected = Lacpdu::new(ours, theirs).frame(ours.system.mac);
        assert_eq!(answer(&request, 2).unwrap()[..], expected);
        assert_eq!((answer(&request[..123], 2), answer(&[0; 124], 2)), (None, None));
    }
}
