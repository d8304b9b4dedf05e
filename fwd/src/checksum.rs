//! One's complement sums (RFC 1071) for the packet path.
//!
//! Words are summed in little-endian order. The folded sum, stored in that order, is the sum in network order (section
//! 2(B)).
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

#[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
mod x86;

use wire::ip::PROTOCOL_UDP;

use crate::isa::CacheLines;
use crate::mac::{Kernel, Scalar};

/// The part of a [`Kernel`] that sums words. Sealed: other crates cannot name it.
pub trait Sum {
    /// A vector kernel calls `each_line` about once for each cache line.
    #[doc(hidden)]
    fn sum(self, bytes: &[u8], each_line: impl FnMut()) -> u64;
}

impl Sum for Scalar {
    #[inline(always)]
    fn sum(self, bytes: &[u8], _: impl FnMut()) -> u64 {
        let (words, rest) = bytes.as_chunks();
        let last = rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
        // 2^16 is 1 in one's complement arithmetic, so wider words give the same sum.
        words.iter().fold(last, |sum, word| sum + u64::from(u32::from_le_bytes(*word)))
    }
}

/// Returns the unfolded sum of at most 64 KiB. It is below 2^48, so several can be added.
#[inline(always)]
pub(crate) fn sum<K: Kernel>(kernel: K, bytes: &[u8]) -> u64 {
    kernel.sum(bytes, || ())
}

/// Like [`sum`], and meanwhile prefetches a payload that will be summed later. A loop that only prefetches would stall
/// as long as the loads do.
#[inline(always)]
pub(crate) fn sum_and_prefetch<K: Kernel>(
    kernel: K,
    bytes: &[u8],
    later: Option<CacheLines>,
) -> u64 {
    let Some(mut later) = later else { return sum(kernel, bytes) };
    let sum = kernel.sum(
        bytes,
        #[inline(always)]
        || later.prefetch_one(),
    );
    later.prefetch_rest();
    sum
}

/// Returns the sum of a UDP pseudo header's protocol and length. Shifting a one's complement sum by a byte swaps its
/// byte order.
#[inline(always)]
pub(crate) const fn protocol_and_length(datagram_len: usize) -> u64 {
    (datagram_len as u64).wrapping_add(PROTOCOL_UDP as u64) << 8
}

/// Folds a sum to 16 bits. Only a sum of 0 gives 0.
#[inline(always)]
pub(crate) const fn fold(sum: u64) -> u16 {
    // Adding a word to itself, rotated by half, leaves the end-around sum of its halves in the upper half.
    let sum = (sum.wrapping_add(sum.rotate_left(32)) >> 32) as u32;
    (sum.wrapping_add(sum.rotate_left(16)) >> 16) as u16
}

/// Whether a sum that includes its checksum field is correct. `sum` must not be 0. Cheaper than [`fold`]: one
/// multiplication.
#[inline(always)]
pub(crate) const fn is_correct(sum: u64) -> bool {
    sum.is_multiple_of(0xffff)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mac::{Burst, Isa};

    struct Checksum<'b>(&'b [u8]);

    impl Burst for Checksum<'_> {
        type Output = u64;

        fn run<K: Kernel>(self, kernel: K) -> u64 {
            let sum = sum(kernel, self.0);
            assert_eq!(sum_and_prefetch(kernel, self.0, CacheLines::of(&[0; 500])), sum);
            sum
        }
    }

    #[test]
    fn every_kernel_matches_the_reference_at_every_length() {
        let mixed = (1..=0x1_0000_u32).map(|n| n.wrapping_mul(0x9e37_79b9).to_be_bytes()[0]);
        for content in [mixed.collect(), vec![0xff; 0x1_0000], vec![0; 0x1_0000]] {
            for len in (0..200).chain([1499, 1500, 9001, 0xffff, 0x1_0000]) {
                let bytes = &content[content.len() - len..];
                for isa in Isa::available() {
                    let sum = isa.run(Checksum(bytes));
                    let expected = !wire::checksum::internet(bytes);
                    assert_eq!(fold(sum).swap_bytes(), expected, "{len} bytes, {}", isa.name());
                    assert!(sum == 0 || is_correct(sum) == (expected == 0xffff));
                }
            }
        }
    }
}
