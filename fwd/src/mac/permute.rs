//! The keyed bijection on 64-bit keys.
//!
//! A four-round Feistel network on two 32-bit halves. The round function is multiply-shift,
//! `(a * x + b) >> 32` in 64-bit arithmetic with secret random `a` and `b`, which is *strongly
//! universal* from 32 bits to 32 bits (Dietzfelbinger 1996): for any two different inputs the two
//! outputs are independent and uniform over the choice of `(a, b)`.
//!
//! Design rationale:
//!
//! * A Feistel network is a bijection whatever its round functions are, so bucket number and
//!   remainder together *are* the key, and the key can be computed back for display.
//! * For any two keys chosen without knowledge of the seed, the left halves differ after the first round with
//!   probability at least 1 - 2^-32, and then the second round makes the right halves independent and uniform. So every
//!   pair falls into one of 2^b buckets with probability at most 2^-b + 2^-32: an attacker who picks addresses cannot
//!   make collisions more frequent than chance. An unkeyed or linear hash (CRC-32C) has no such bound: a colliding set
//!   always collides.
//! * A pairwise bound alone would allow clustering: one multiply-shift maps consecutive addresses to an arithmetic
//!   progression, which for an unlucky `a` hits few buckets. Rounds three and four destroy the progression
//!   (exclusive-or and addition do not commute). Buckets are numbered by the low bits, which have passed all four
//!   rounds: over many seeds, the bucket loads of structured address sets are indistinguishable from random ones (see
//!   the tests). The high half has passed one round less and clusters slightly when only the upper bytes of the
//!   addresses vary. It feeds only the alternate bucket, together with bits of the low half, and the ageing phase.
//!
//! This is not a cipher: an attacker who could *observe* which addresses share a bucket could eventually infer `a` and
//! `b`. The forwarder does not expose that to end hosts.

/// The secret that a table's permutation is keyed with. Take it from the operating system's random
/// source, one per table.
#[derive(Clone, Copy)]
pub struct Seed([Round; 4]);

/// The keys `a` and `b` of one Feistel round. `a` is split in halves, since vector units multiply 32 bits by 32.
#[derive(Clone, Copy)]
struct Round {
    a_low: u32,
    a_high: u32,
    b: u64,
}

impl Round {
    const fn new((a, b): (u64, u64)) -> Self {
        Self { a_low: (a & LOW) as u32, a_high: (a >> 32) as u32, b }
    }
}

impl Seed {
    /// Builds a seed from 64 random bytes.
    pub fn from_bytes(bytes: [u8; 64]) -> Self {
        let mut words = [0; 8];
        for (word, chunk) in words.iter_mut().zip(bytes.as_chunks().0) {
            *word = u64::from_be_bytes(*chunk);
        }
        let [a, b, c, d, e, f, g, h] = words;
        Self([(a, b), (c, d), (e, f), (g, h)].map(Round::new))
    }

    /// Returns a deterministic seed, for repeatable tests and measurements.
    pub fn predictable(number: u64) -> Self {
        let mut state = number;
        // SplitMix64 (Steele, Lea, Flood 2014).
        let mut next = || {
            state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut word = state;
            word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            word ^ (word >> 31)
        };
        Self(std::array::from_fn(|_| Round::new((next(), next()))))
    }
}

impl std::fmt::Debug for Seed {
    /// Omits the key, so that it cannot leak into a log.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Seed(..)")
    }
}

/// `(a * half + b) >> 32`. The upper 32 bits of `half` are ignored, and those of the result are garbage.
#[inline(always)]
#[expect(clippy::inline_always, reason = "part of the per-packet hash, called in vectorised loops")]
const fn round(Round { a_low, a_high, b }: Round, half: u64) -> u64 {
    let half = half & LOW;
    ((a_low as u64 * half).wrapping_add(b) >> 32).wrapping_add(a_high as u64 * half)
}

const LOW: u64 = 0xffff_ffff;

/// Returns the permuted value of `key`.
#[inline(always)]
#[expect(clippy::inline_always, reason = "the per-packet hash, called in vectorised loops")]
pub(super) const fn permute(seed: &Seed, key: u64) -> u64 {
    two_rounds::<2>(seed, two_rounds::<0>(seed, key))
}

/// Runs one half of [`permute`], from round `FIRST` on.
#[inline(always)]
#[expect(clippy::inline_always, reason = "the per-packet hash, called in vectorised loops")]
pub(super) const fn two_rounds<const FIRST: usize>(seed: &Seed, word: u64) -> u64 {
    let left = (word >> 32) ^ round(seed.0[FIRST], word);
    let right = word ^ round(seed.0[FIRST + 1], left);
    left << 32 | right & LOW
}

/// Inverts [`permute`].
pub(super) const fn restore(seed: &Seed, permuted: u64) -> u64 {
    let [k1, k2, k3, k4] = seed.0;
    let (left, right) = (permuted >> 32, permuted);
    let right = right ^ round(k4, left);
    let left = left ^ round(k3, right);
    let right = right ^ round(k2, left);
    let left = left ^ round(k1, right);
    left << 32 | right & LOW
}

#[cfg(test)]
mod tests;
