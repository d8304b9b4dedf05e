//! The table of pinned (flapping) MACs, shared by the learner and the workers.
//!
//! A worker does not move a pinned MAC. It records a *move request* for the frame's ingress bridge port and sets the
//! entry's age back one step. The next frame from the entry's own port refreshes the age as usual. The age therefore
//! shows which side sent last, and MACs that do not flap pay nothing.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use bridge_model::types::{BridgePortId, Fid};

use crate::live::{hash16, mac_key};

/// Size of the direct-mapped table: each MAC has exactly one possible slot.
const SLOTS: usize = 4096;
/// Flag beside the bridge port in a move request: see [`MoveRequest::is_new`].
const NEW: u32 = 1 << 16;

/// Reports a frame from a pinned MAC on a bridge port other than its entry's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MoveRequest {
    /// The ingress bridge port.
    pub(crate) bridge_port: BridgePortId,
    /// Whether the MAC has sent a frame on its pinned bridge port since the previous request.
    pub(crate) is_new: bool,
}

#[derive(Debug, Default)]
struct Slot {
    /// The fid and MAC; 0 if the slot is free.
    key: AtomicU64,
    /// The latest move request; 0 if there is none.
    request: AtomicU32,
}

/// The pinned MACs. Only the learner pins and unpins.
#[derive(Debug)]
pub(crate) struct PinTable(Box<[Slot]>);

impl Default for PinTable {
    fn default() -> Self {
        Self((0..SLOTS).map(|_| Slot::default()).collect())
    }
}

impl PinTable {
    /// Returns the slot of this MAC if it is pinned.
    #[inline]
    fn slot(&self, fid: Fid, mac: u64) -> Option<&Slot> {
        let key = mac_key(fid, mac);
        let slot = self.0.get(hash16(key) % SLOTS)?;
        (slot.key.load(Ordering::Relaxed) == key).then_some(slot)
    }

    #[inline]
    pub(crate) fn contains(&self, fid: Fid, mac: u64) -> bool {
        self.slot(fid, mac).is_some()
    }

    /// Pins a MAC. Returns false if its slot is in use.
    pub(crate) fn pin(&self, fid: Fid, mac: u64) -> bool {
        let key = mac_key(fid, mac);
        let slot = self.0.get(hash16(key) % SLOTS);
        let Some(slot) = slot.filter(|slot| slot.key.load(Ordering::Relaxed) == 0) else {
            return false;
        };
        slot.request.store(0, Ordering::Relaxed);
        slot.key.store(key, Ordering::Relaxed);
        true
    }

    pub(crate) fn unpin(&self, fid: Fid, mac: u64) {
        if let Some(slot) = self.slot(fid, mac) {
            slot.key.store(0, Ordering::Relaxed);
        }
    }

    /// Records a move request, after the entry's age was set back. A repeated request causes no store.
    pub(crate) fn request_move(&self, fid: Fid, mac: u64, request: MoveRequest) {
        let Some(slot) = self.slot(fid, mac) else { return };
        let before = slot.request.load(Ordering::Relaxed);
        let word =
            u32::from(request.bridge_port.0) | if request.is_new { NEW } else { before & NEW };
        if word != before {
            slot.request.store(word, Ordering::Release);
        }
    }

    /// Takes the latest move request since the last call.
    pub(crate) fn take_request(&self, fid: Fid, mac: u64) -> Option<MoveRequest> {
        let word = self.slot(fid, mac)?.request.swap(0, Ordering::Acquire);
        let request = MoveRequest {
            bridge_port: BridgePortId((word & 0xffff) as u16),
            is_new: word & NEW != 0,
        };
        (word != 0).then_some(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_collision_keeps_the_first_pinned_mac() {
        let (pins, fid, first) = (PinTable::default(), Fid(1), 0x0200_0000_0001);
        let slot = |mac| hash16(mac_key(fid, mac)) % SLOTS;
        let second = (first + 1..first + (1 << 20)).find(|mac| slot(*mac) == slot(first)).unwrap();
        assert!(pins.pin(fid, first) && !pins.pin(fid, second));
        pins.request_move(fid, second, MoveRequest { bridge_port: BridgePortId(2), is_new: true });
        pins.unpin(fid, second);
        assert!(pins.contains(fid, first) && !pins.contains(fid, second));
        assert_eq!(pins.take_request(fid, first), None);
    }
}
