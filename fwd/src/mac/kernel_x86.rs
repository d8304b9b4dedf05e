//! The AVX2 and AVX-512 kernels: one cache line, one or two loads, one compare.
//!
//! A worker reads a bucket while the writer or another worker stores to it. A Rust load of 32 or 64 bytes that races
//! with a store is undefined behaviour, so the load is an `asm!` instruction: the compiler knows nothing of what it
//! read, and (no `pure`) neither repeats nor drops it. The result is only a set of *candidate* lanes: the caller
//! reloads the candidate slot atomically and compares again, so a torn or stale vector can cost time but never gives a
//! wrong answer. Missing a matching lane would need the load to tear *inside* an aligned 8-byte word, which no x86
//! processor does: processors with AVX read aligned 16-byte pieces whole (Intel SDM volume 3, "Guaranteed Atomic
//! Operations"; AMD says the same), and loads are not reordered with the atomic loads around them ("Memory Ordering").
//! The tests run all kernels against a writer that displaces entries continuously.
#![allow(unsafe_code, reason = "vector loads that may race have no safe form")]

use std::arch::asm;
use std::arch::x86_64::{
    __m256i, __m512i, _mm256_castsi256_ps, _mm256_cmpeq_epi32, _mm256_cmpeq_epi64,
    _mm256_movemask_ps, _mm256_packs_epi32, _mm256_permute4x64_epi64, _mm256_set1_epi32,
    _mm256_set1_epi64x, _mm512_set1_epi64, _mm512_testn_epi64_mask, _mm512_xor_si512,
};

use super::bucket::{Bucket, LANES};
use super::kernel::{BucketRef, Burst, Kernel, Probe};
use super::word::IDENTITY;
use crate::sync::Ordering;

/// Mask of the lanes that hold entries. Lane 0 is the meta word and never matches.
const SLOTS: u32 = 0xfe;

/// The AVX2 kernel: two 32-byte loads per bucket.
#[derive(Clone, Copy, Debug)]
pub struct Avx2(());

impl Avx2 {
    /// The kernel, if this processor has AVX2, BMI1, BMI2, LZCNT, MOVBE and POPCNT.
    pub fn detect() -> Option<Self> {
        let present = is_x86_feature_detected!("avx2")
            && is_x86_feature_detected!("bmi1")
            && is_x86_feature_detected!("bmi2")
            && is_x86_feature_detected!("lzcnt")
            && is_x86_feature_detected!("movbe")
            && is_x86_feature_detected!("popcnt");
        present.then_some(Self(()))
    }
}

impl Probe for Avx2 {
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "the innermost step of a lookup")]
    fn probe(self, bucket: BucketRef<'_>, identity: u64) -> u32 {
        // SAFETY: `self` proves that the processor has AVX2.
        unsafe { probe_avx2(bucket.0, identity) }
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "the innermost step of a lookup")]
    fn candidate(self, bucket: BucketRef<'_>, key: u64) -> u64 {
        // SAFETY: `self` proves that the processor has AVX2.
        unsafe { candidate_avx2(bucket.0, key) }
    }
}

impl Kernel for Avx2 {
    const NAME: &'static str = "avx2";

    #[inline]
    fn run<B: Burst>(self, burst: B) -> B::Output {
        #[target_feature(enable = "avx2,bmi1,bmi2,lzcnt,movbe,popcnt")]
        fn run<B: Burst>(kernel: Avx2, burst: B) -> B::Output {
            burst.run(kernel)
        }
        // SAFETY: `self` proves that the processor has these instructions.
        unsafe { run(self, burst) }
    }

    // Rust ignores `inline(never)` on a function with target features, so this wrapper carries it.
    #[inline(never)]
    fn outlined<T>(self, work: impl FnOnce() -> T) -> T {
        #[target_feature(enable = "avx2,bmi1,bmi2,lzcnt,movbe,popcnt")]
        fn outlined<T>(work: impl FnOnce() -> T) -> T {
            work()
        }
        // SAFETY: `self` proves that the processor has these instructions.
        unsafe { outlined(work) }
    }
}

/// The AVX-512 kernel: one 64-byte load per bucket.
#[derive(Clone, Copy, Debug)]
pub struct Avx512(());

impl Avx512 {
    /// Returns the kernel if this processor has AVX-512 F, BW, DQ and VL, and the features that [`Avx2`] requires.
    pub fn detect() -> Option<Self> {
        let present = Avx2::detect().is_some()
            && is_x86_feature_detected!("avx512f")
            && is_x86_feature_detected!("avx512bw")
            && is_x86_feature_detected!("avx512dq")
            && is_x86_feature_detected!("avx512vl");
        present.then_some(Self(()))
    }

    /// Whether AVX-512 leaves this CPU's clock frequency unchanged. Skylake, Cascade Lake and Cooper Lake throttle the
    /// whole core, which also slows the drivers. They are the models without VBMI2.
    pub fn keeps_clock() -> bool {
        is_x86_feature_detected!("avx512vbmi2")
    }
}

impl Probe for Avx512 {
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "the innermost step of a lookup")]
    fn probe(self, bucket: BucketRef<'_>, identity: u64) -> u32 {
        // SAFETY: `self` proves that the processor has AVX-512 F.
        unsafe { probe_avx512(bucket.0, identity) }
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "the innermost step of a lookup")]
    fn candidate(self, bucket: BucketRef<'_>, key: u64) -> u64 {
        // SAFETY: `self` proves that the processor has AVX2 too.
        unsafe { candidate_avx2(bucket.0, key) }
    }
}

impl Kernel for Avx512 {
    const NAME: &'static str = "avx512";

    #[inline]
    fn run<B: Burst>(self, burst: B) -> B::Output {
        #[target_feature(
            enable = "avx512f,avx512bw,avx512dq,avx512vl,avx2,bmi1,bmi2,lzcnt,movbe,popcnt"
        )]
        fn run<B: Burst>(kernel: Avx512, burst: B) -> B::Output {
            burst.run(kernel)
        }
        // SAFETY: `self` proves that the processor has these instructions.
        unsafe { run(self, burst) }
    }

    #[inline(never)]
    fn outlined<T>(self, work: impl FnOnce() -> T) -> T {
        #[target_feature(
            enable = "avx512f,avx512bw,avx512dq,avx512vl,avx2,bmi1,bmi2,lzcnt,movbe,popcnt"
        )]
        fn outlined<T>(work: impl FnOnce() -> T) -> T {
            work()
        }
        // SAFETY: `self` proves that the processor has these instructions.
        unsafe { outlined(work) }
    }
}

/// Loads the identity bits of a bucket's eight words into two 256-bit vectors.
#[inline]
#[target_feature(enable = "avx2")]
fn identities(bucket: &Bucket) -> (__m256i, __m256i) {
    let words = bucket.words().as_ptr();
    let mask = _mm256_set1_epi64x(IDENTITY.cast_signed());
    let (low, high): (__m256i, __m256i);
    // SAFETY: `words` points at 64 readable bytes, aligned to 64 (`Bucket` is one aligned line), that
    // live as long as the borrow. The block only reads. Races are with atomic stores of aligned
    // 8-byte words, of which each is read whole (see above).
    unsafe {
        asm!(
            "vpand {low}, {mask}, [{words}]",
            "vpand {high}, {mask}, [{words} + 32]",
            mask = in(ymm_reg) mask,
            words = in(reg) words,
            low = out(ymm_reg) low,
            high = out(ymm_reg) high,
            options(nostack, preserves_flags, readonly),
        );
    }
    (low, high)
}

#[inline]
#[target_feature(enable = "avx2")]
fn probe_avx2(bucket: &Bucket, identity: u64) -> u32 {
    let wanted = _mm256_set1_epi64x(identity.cast_signed());
    let (low, high) = identities(bucket);
    let equal =
        _mm256_packs_epi32(_mm256_cmpeq_epi64(low, wanted), _mm256_cmpeq_epi64(high, wanted));
    // Packing leaves the lanes in the order 0 1 4 5 2 3 6 7.
    let equal = _mm256_permute4x64_epi64::<0b11_01_10_00>(equal);
    _mm256_movemask_ps(_mm256_castsi256_ps(equal)).cast_unsigned() & SLOTS
}

/// Maps the comparison mask of `candidate_avx2` to a matching lane, or to the last one. Never to the meta word.
static MATCHING_LANE: [u8; 256] = {
    // The order in which `vshufps` leaves the lanes.
    let order = [0, 1, 4, 5, 2, 3, 6, 7];
    let (mut lanes, mut mask) = ([7; 256], 2_usize);
    while mask < lanes.len() {
        lanes[mask] = order[mask.ilog2() as usize];
        mask += 1;
    }
    lanes
};

#[inline]
#[target_feature(enable = "avx2")]
fn candidate_avx2(bucket: &Bucket, key: u64) -> u64 {
    let words = bucket.words().as_ptr();
    let upper_halves: __m256i;
    // SAFETY: `words` points at 64 readable, 64-byte aligned bytes that outlive the borrow. The block only reads, and
    // races only with atomic stores of aligned 8-byte words.
    unsafe {
        asm!(
            "vmovaps {halves}, [{words}]",
            "vshufps {halves}, {halves}, [{words} + 32], 0xdd",
            words = in(reg) words,
            halves = out(ymm_reg) upper_halves,
            options(nostack, preserves_flags, readonly),
        );
    }
    let wanted = _mm256_set1_epi32(((key >> 32) as u32).cast_signed());
    let equal = _mm256_castsi256_ps(_mm256_cmpeq_epi32(upper_halves, wanted));
    let lane = MATCHING_LANE[_mm256_movemask_ps(equal).cast_unsigned() as usize & 0xff];
    // SAFETY: `MATCHING_LANE` holds only lane numbers.
    unsafe { std::hint::assert_unchecked(usize::from(lane) < LANES) };
    bucket.slot(lane.into()).load(Ordering::Acquire)
}

/// Loads a bucket's cache line.
#[inline]
#[target_feature(enable = "avx512f")]
fn line(bucket: &Bucket) -> __m512i {
    let words = bucket.words().as_ptr();
    let line: __m512i;
    // SAFETY: `words` points at 64 readable, 64-byte aligned bytes that outlive the borrow. The block only reads, and
    // races only with atomic stores of aligned 8-byte words.
    unsafe {
        asm!(
            "vmovdqa64 {line}, [{words}]",
            words = in(reg) words,
            line = out(zmm_reg) line,
            options(nostack, preserves_flags, readonly),
        );
    }
    line
}

#[inline]
#[target_feature(enable = "avx512f")]
fn probe_avx512(bucket: &Bucket, identity: u64) -> u32 {
    let difference = _mm512_xor_si512(line(bucket), _mm512_set1_epi64(identity.cast_signed()));
    let same = _mm512_testn_epi64_mask(difference, _mm512_set1_epi64(IDENTITY.cast_signed()));
    u32::from(same) & SLOTS
}
