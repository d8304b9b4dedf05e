//! One table entry in one 64-bit word.
//!
//! ```text
//! bit 63            b  b-1    17   16     15      14..12  11..0
//!     [ remainder     |  zero    | alt | static |  age  | bridge port ]
//! ```
//!
//! `b` is the base-2 logarithm of the number of buckets, at least 17. The remainder is the permuted key without its low
//! `b` bits, which number the home bucket. It is not shifted, so splitting a permuted key takes one mask. An entry in
//! its alternate bucket has the alt bit set, so (bucket, alt, remainder) identify the key exactly. Bridge port 0 is
//! never assigned, so word 0 is an empty slot.

use bridge_model::types::BridgePortId;

use super::age::AgeEpoch;

/// Bits that identify the key within a bucket: everything above the data. Independent of `b`
/// because the bits between are zero.
pub(super) const IDENTITY: u64 = !0xffff;
/// Set in an entry that lives in its alternate bucket.
pub(super) const ALTERNATE: u64 = 1 << 16;

const STATIC: u64 = 1 << 15;
const AGE_SHIFT: u32 = 12;
const AGE: u64 = 7 << AGE_SHIFT;
const BRIDGE_PORT: u64 = 0xfff;

/// The word of an occupied slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Word(pub(super) u64);

impl Word {
    /// A learned entry.
    #[inline]
    pub(super) fn learned(identity: u64, bridge_port: BridgePortId, age: AgeEpoch) -> Self {
        Self::learned_at_step(identity, bridge_port, age.number().into())
    }

    /// A learned entry whose age is given as a step number, 0 to 7.
    #[inline]
    pub(super) fn learned_at_step(identity: u64, bridge_port: BridgePortId, step: u64) -> Self {
        Self(identity | step << AGE_SHIFT | u64::from(bridge_port.0) & BRIDGE_PORT)
    }

    /// A static entry; it has no age.
    pub(super) fn new_static(identity: u64, bridge_port: BridgePortId) -> Self {
        Self(identity | STATIC | u64::from(bridge_port.0) & BRIDGE_PORT)
    }

    #[inline]
    pub(super) fn bridge_port(self) -> BridgePortId {
        BridgePortId((self.0 & BRIDGE_PORT) as u16)
    }

    #[inline]
    pub(super) fn age(self) -> AgeEpoch {
        AgeEpoch::new(((self.0 & AGE) >> AGE_SHIFT) as u8)
    }

    #[inline]
    pub(super) fn is_static(self) -> bool {
        self.0 & STATIC != 0
    }

    #[inline]
    pub(super) fn is_alternate(self) -> bool {
        self.0 & ALTERNATE != 0
    }

    #[inline]
    pub(super) fn identity(self) -> u64 {
        self.0 & IDENTITY
    }

    #[inline]
    pub(super) fn with_age(self, age: AgeEpoch) -> Self {
        Self(self.0 & !AGE | u64::from(age.number()) << AGE_SHIFT)
    }

    #[inline]
    pub(super) fn with_bridge_port(self, bridge_port: BridgePortId) -> Self {
        Self(self.0 & !BRIDGE_PORT | u64::from(bridge_port.0) & BRIDGE_PORT)
    }

    /// Returns this learned entry as a static one on the same bridge port.
    #[inline]
    pub(super) fn with_static_flag(self) -> Self {
        Self(self.0 & !AGE | STATIC)
    }

    /// Returns a static entry for the same key, on `bridge_port`.
    pub(super) fn made_static(self, bridge_port: BridgePortId) -> Self {
        Self::new_static(self.0 & (IDENTITY | ALTERNATE), bridge_port)
    }

    /// Returns the entry with its alternate bit toggled, as it would be stored in its other bucket.
    pub(super) fn flipped(self) -> Self {
        Self(self.0 ^ ALTERNATE)
    }
}
