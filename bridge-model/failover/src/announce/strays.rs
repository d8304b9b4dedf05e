//! Unicast that has reached a gateway which does not forward its VLAN, and the message that tells the siblings of it.
//!
//! | bytes | field |
//! |---|---|
//! | 4 | `SLST` |
//! | 1 | version, 1 |
//! | 6 | for each stray: the destination MAC |
//! | 2 | the VID, or 0 if the sender is an external VTEP |
//! | 1 + n | the length and name of the gateway bridge; with VID 0, of the bridge |
//! | 1 + n | with VID 0: the length and name of the tunnel |
//! | 16 | HMAC-SHA256 over all before it, first half (RFC 2104 section 5) |
//!
//! Numbers are big endian. A replayed message does no harm, because a receiver announces only what it knows itself.

use bridge_model::key::{ClusterKey, TAG_LEN};
use bridge_model::types::{IndividualMac, MacAddr, Name, VlanId};

use crate::heartbeat::MAX_LEN;

const HEAD: [u8; 5] = *b"SLST\x01";

/// The device whose entry for a MAC is stale or missing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sender {
    /// The physical network, in one VLAN of a gateway bridge.
    Switch { gateway: Name, vid: VlanId },
    /// An external VTEP, in one bridge.
    Vtep { bridge: Name, tunnel: Name },
}

/// A frame that was sent to the wrong gateway.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stray {
    /// The frame's destination.
    pub mac: IndividualMac,
    pub sender: Sender,
}

impl Stray {
    fn to_bytes(&self) -> Vec<u8> {
        let (vid, names) = match &self.sender {
            Sender::Switch { gateway, vid } => (vid.get(), [Some(gateway), None]),
            Sender::Vtep { bridge, tunnel } => (0, [Some(bridge), Some(tunnel)]),
        };
        let mut bytes = [&self.mac.get().octets()[..], &vid.to_be_bytes()].concat();
        for name in names.into_iter().flatten().map(Name::as_str) {
            bytes.push(u8::try_from(name.len()).unwrap_or(u8::MAX));
            bytes.extend(name.bytes());
        }
        bytes
    }

    fn read(bytes: &mut &[u8]) -> Option<Self> {
        let (mac, rest) = bytes.split_first_chunk()?;
        let (vid, rest) = rest.split_first_chunk()?;
        *bytes = rest;
        let mut name = || -> Option<Name> {
            let len = bytes.split_off_first()?;
            str::from_utf8(bytes.split_off(..usize::from(*len))?).ok()?.parse().ok()
        };
        let sender = match u16::from_be_bytes(*vid) {
            0 => Sender::Vtep { bridge: name()?, tunnel: name()? },
            vid => Sender::Switch { gateway: name()?, vid: VlanId::new(vid).ok()? },
        };
        Some(Self { mac: MacAddr::new(*mac).try_into().ok()?, sender })
    }
}

/// Builds the authenticated messages for `strays`, none longer than a heartbeat.
pub fn seal(strays: &[Stray], key: &ClusterKey) -> Vec<Vec<u8>> {
    let mut messages: Vec<Vec<u8>> = Vec::new();
    for stray in strays.iter().map(Stray::to_bytes) {
        match messages.last_mut().filter(|last| last.len() + stray.len() + TAG_LEN <= MAX_LEN) {
            Some(last) => last.extend(stray),
            None => messages.push([&HEAD[..], &stray].concat()),
        }
    }
    for message in &mut messages {
        message.extend(key.tag(message));
    }
    messages
}

/// Parses a message. Returns `None` unless it lists strays, and is of this cluster.
pub fn open(bytes: &[u8], key: &ClusterKey) -> Option<Vec<Stray>> {
    let (body, tag) = bytes.split_at_checked(bytes.len().checked_sub(TAG_LEN)?)?;
    let mut rest = body.strip_prefix(&HEAD).filter(|_| key.verifies(body, tag))?;
    let mut strays = Vec::new();
    while !rest.is_empty() {
        strays.push(Stray::read(&mut rest)?);
    }
    Some(strays)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_strays_are_split_into_messages_that_only_the_cluster_reads() {
        let (key, name) = (ClusterKey::new([7; 32]), |text: &str| text.parse::<Name>().unwrap());
        let senders = [
            Sender::Switch { gateway: name("gw"), vid: VlanId::MIN },
            Sender::Vtep { bridge: name("blue"), tunnel: name("hv-1") },
        ];
        let stray =
            |(number, sender)| Stray { mac: MacAddr::from_u64(number).try_into().unwrap(), sender };
        let strays: Vec<_> = (1..300).zip(senders.into_iter().cycle()).map(stray).collect();

        let messages = seal(&strays, &key);

        assert!(messages.iter().all(|message| message.len() <= MAX_LEN));
        assert_eq!(
            messages.iter().flat_map(|one| open(one, &key).unwrap()).collect::<Vec<_>>(),
            strays
        );
        assert_eq!(open(&messages[0], &ClusterKey::new([8; 32])), None);
    }
}
