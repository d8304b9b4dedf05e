//! The sum in AVX2: three instructions for 32 bytes. The AVX-512 kernel uses it too, since the cache is the limit.
#![allow(unsafe_code, reason = "loads and calls across target features have no safe form")]

use std::arch::asm;
use std::arch::x86_64::{
    __m256i, _mm_add_epi32, _mm_cvtsi128_si32, _mm_shuffle_epi32, _mm256_add_epi32,
    _mm256_castsi256_si128, _mm256_extracti128_si256, _mm256_loadu_si256, _mm256_madd_epi16,
    _mm256_set1_epi16, _mm256_shuffle_epi8, _mm256_xor_si256,
};

use super::Sum;
use crate::mac::{Avx2, Avx512, Scalar};

const VECTOR: usize = 32;

/// Row `n` keeps the last `n + 1` bytes of a vector and clears the others. If that number is odd, the vector began in
/// the middle of a word, so the row also swaps the bytes of each word.
const TAILS: &[__m256i; VECTOR] = &{
    const CLEAR: u8 = 0x80;
    let (mut rows, mut kept) = ([[CLEAR; VECTOR]; VECTOR], 1_u8);
    while kept <= 32 {
        let mut from = 32 - kept;
        while from < 32 {
            rows[kept as usize - 1][(from ^ (kept & 1)) as usize] = from % 16;
            from += 1;
        }
        kept += 1;
    }
    // SAFETY: the sizes are equal, and any bytes are a valid vector.
    unsafe { std::mem::transmute::<[[u8; VECTOR]; VECTOR], [__m256i; VECTOR]>(rows) }
};

impl Sum for Avx2 {
    #[inline(always)]
    fn sum(self, bytes: &[u8], each_line: impl FnMut()) -> u64 {
        // SAFETY: `self` proves that the processor has AVX2.
        unsafe { sum(bytes, each_line) }
    }
}

impl Sum for Avx512 {
    #[inline(always)]
    fn sum(self, bytes: &[u8], each_line: impl FnMut()) -> u64 {
        // SAFETY: `self` proves that the processor has AVX2.
        unsafe { sum(bytes, each_line) }
    }
}

#[inline]
#[target_feature(enable = "avx2")]
fn sum(bytes: &[u8], mut each_line: impl FnMut()) -> u64 {
    if bytes.len() <= VECTOR {
        return sum_short(bytes);
    }
    // The last vector holds 1 to 32 bytes that the others leave.
    let whole = (bytes.len() - 1) & !(VECTOR - 1);
    // SAFETY: each offset below is that of 32 bytes within the slice, and the load needs no alignment.
    let load = |at: usize| unsafe { _mm256_loadu_si256(bytes.as_ptr().wrapping_add(at).cast()) };
    let tail = _mm256_shuffle_epi8(load(bytes.len() - VECTOR), TAILS[(bytes.len() - 1) % VECTOR]);
    let mut sums = _mm256_add_epi32(add_pairs(tail), add_pairs(load(0)));
    // The loop takes two vectors at a time. The shortest tunnel packets need only the odd one.
    if whole & VECTOR == 0 {
        sums = _mm256_add_epi32(sums, add_pairs(load(whole - VECTOR)));
    }
    let mut at = 2 * VECTOR;
    while at < whole {
        each_line();
        let both = _mm256_add_epi32(add_pairs(load(at - VECTOR)), add_pairs(load(at)));
        sums = _mm256_add_epi32(sums, both);
        at += 2 * VECTOR;
        // SAFETY: no instruction. It prevents more unrolling, whose set-up costs a short frame more than the loop.
        unsafe { asm!("", options(nomem, nostack, preserves_flags)) };
    }
    let sums = _mm_add_epi32(_mm256_castsi256_si128(sums), _mm256_extracti128_si256::<1>(sums));
    let sums = _mm_add_epi32(sums, _mm_shuffle_epi32::<0b11_10_11_10>(sums));
    let sums = _mm_add_epi32(sums, _mm_shuffle_epi32::<0b01_01_01_01>(sums));
    let bias = (whole + VECTOR) as u64 * (0x8000 / 2);
    bias.wrapping_add_signed(_mm_cvtsi128_si32(sums).into())
}

#[cold]
fn sum_short(bytes: &[u8]) -> u64 {
    super::sum(Scalar, bytes)
}

/// Adds neighbouring words into 32-bit lanes. The instruction takes signed words, so each counts 0x8000 less.
#[inline]
#[target_feature(enable = "avx2")]
fn add_pairs(words: __m256i) -> __m256i {
    _mm256_madd_epi16(_mm256_xor_si256(words, _mm256_set1_epi16(i16::MIN)), _mm256_set1_epi16(1))
}
