//! Per-frame metadata for counting a frame after it is transmitted.

use super::PortSlot;

/// The length and counter indices of a queued frame: `length:16 | port:16 | vid counter:32`. One comparison finds runs
/// of frames with the same counters.
#[derive(Clone, Copy, Debug, Default)]
pub struct TxMeta(u64);

/// Flag stored above the 28-bit VID counter index: the frame may be sent even if this host is not the VID's DF.
pub(crate) const WITHOUT_LEASE: u32 = 1 << 31;

impl TxMeta {
    /// Packs a frame's length with the counter indices in the low 48 bits of `counters`.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a few instructions")]
    pub(crate) fn new(counters: u64, bytes: u16) -> Self {
        Self(u64::from(bytes) << 48 | counters)
    }

    /// Returns the counter bits in which any of these frames differs from `self`, and the sum of their lengths.
    #[inline]
    pub(crate) fn compare(self, tx_metas: &[Self]) -> (u64, u64) {
        let (differ, bytes) = tx_metas.iter().fold((0, 0), |(differ, bytes), tx_meta| {
            (differ | (tx_meta.0 ^ self.0), bytes + tx_meta.frame_len())
        });
        (differ & 0xffff_ffff_ffff, bytes)
    }

    pub(crate) const fn frame_len(self) -> u64 {
        self.0 >> 48
    }

    #[expect(clippy::cast_possible_truncation, reason = "16 bits by construction")]
    pub(crate) const fn port(self) -> PortSlot {
        PortSlot((self.0 >> 32) as u16)
    }

    #[expect(clippy::cast_possible_truncation, reason = "the lower half")]
    pub(crate) const fn vid_counter(self) -> u32 {
        self.0 as u32 & !WITHOUT_LEASE
    }

    /// Whether the frame is sent on a trunk VLAN, for which this host must hold the lease.
    #[inline]
    pub const fn needs_lease(self) -> bool {
        self.0 & 0xfff != 0 && self.0 & WITHOUT_LEASE as u64 == 0
    }
}
