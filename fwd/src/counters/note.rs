//! What is to be counted for a frame once it has left.

use super::PortSlot;

/// `octets:16 | port:16 | vid counter:32`, so that one comparison finds runs of frames for the same
/// counters.
#[derive(Clone, Copy, Debug, Default)]
pub struct Note(u64);

/// Beside the index of a VID's counters, which takes 28 bits: the frame may leave whoever has the right to
/// forward that VID.
pub(crate) const WITHOUT_LEASE: u32 = 1 << 31;

impl Note {
    /// For a frame of `octets` and the counters in the low 48 bits of `counters`.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a few instructions")]
    pub(crate) fn new(counters: u64, octets: u16) -> Self {
        Self(u64::from(octets) << 48 | counters)
    }

    /// The bits in which the counters of these frames differ from its own, and the sum of their lengths.
    #[inline]
    pub(crate) fn compare(self, notes: &[Self]) -> (u64, u64) {
        let (differ, octets) = notes.iter().fold((0, 0), |(differ, octets), note| {
            (differ | (note.0 ^ self.0), octets + note.octets())
        });
        (differ & 0xffff_ffff_ffff, octets)
    }

    pub(crate) const fn octets(self) -> u64 {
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

    /// The frame leaves by a VID of a trunk, and only with the right to forward it.
    #[inline]
    pub const fn needs_lease(self) -> bool {
        self.0 & 0xfff != 0 && self.0 & WITHOUT_LEASE as u64 == 0
    }
}
