//! The destinations of unicast frames that have reached a gateway which does not forward their VLAN (redundancy
//! rule 6).
//!
//! Workers fill a small hash table, and one thread empties it, which bounds the work whatever the rate of frames. A
//! stream takes one slot, so it cannot crowd out others. An entry is only a hint, and a torn one does no harm.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bridge_model::types::{BridgePortId, BridgePortRef, Fid, InterfaceId};

use crate::live::hash16;

const SLOTS: usize = 256;
/// Set in a packed [`StraySender`] that is a tunnel.
const TUNNEL: u64 = 1 << 32;

/// The way by which a stray frame came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StraySender {
    /// A standby trunk. The VID is 0 for an untagged frame.
    Trunk { interface: InterfaceId, vid: u16 },
    /// The tunnel to an external VTEP.
    Vtep(BridgePortRef),
}

impl StraySender {
    fn pack(self) -> u64 {
        match self {
            Self::Trunk { interface, vid } => u64::from(interface.0) << 16 | u64::from(vid),
            Self::Vtep(port) => TUNNEL | u64::from(port.fid.0) << 16 | u64::from(port.id.0),
        }
    }

    fn unpack(word: u64) -> Self {
        let [high, low] = [16, 0].map(|shift| (word >> shift & 0xffff) as u16);
        if word & TUNNEL == 0 {
            Self::Trunk { interface: InterfaceId(high), vid: low }
        } else {
            Self::Vtep(BridgePortRef::new(Fid(high), BridgePortId(low)))
        }
    }
}

/// The stray frames since the table was last emptied.
#[derive(Debug)]
pub struct Strays {
    /// Changes whenever the table is emptied, so that the same two streams do not collide for ever.
    salt: AtomicU64,
    /// Destination MACs, each with its packed sender. MAC 0 is a free slot.
    slots: Box<[[AtomicU64; 2]]>,
}

impl Default for Strays {
    fn default() -> Self {
        Self { salt: AtomicU64::new(0), slots: (0..SLOTS).map(|_| Default::default()).collect() }
    }
}

impl Strays {
    pub(crate) fn record(&self, mac: u64, sender: StraySender) {
        let sender = sender.pack();
        let key = (mac ^ sender.rotate_left(31)).wrapping_mul(self.salt.load(Relaxed) | 1);
        if let Some([slot_mac, slot_sender]) = self.slots.get(hash16(key) % SLOTS)
            && slot_mac.load(Relaxed) == 0
        {
            slot_sender.store(sender, Relaxed);
            slot_mac.store(mac, Relaxed);
        }
    }

    /// Empties the table, and returns each destination MAC with its sender.
    pub fn take(&self) -> Vec<(u64, StraySender)> {
        let used = self.slots.iter().filter(|[mac, _]| mac.load(Relaxed) != 0);
        let take = |[mac, sender]: &[AtomicU64; 2]| {
            let sender = StraySender::unpack(sender.load(Relaxed));
            (mac.swap(0, Relaxed), sender)
        };
        let strays: Vec<_> = used.map(take).collect();
        self.salt.fetch_add(2, Relaxed);
        strays
    }
}
