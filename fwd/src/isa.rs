//! Reads the time stamp counter. For per-instruction-set burst code, see [`crate::mac::Isa::run`].
#![allow(unsafe_code, reason = "the time stamp counter has no safe form")]

/// The processor's time stamp counter, read after everything before it has finished. For
/// measurements and for the clock that workers pass in.
#[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
#[inline]
pub fn time_stamp() -> u64 {
    let mut processor = 0;
    // SAFETY: every x86_64 processor that this runs on has RDTSCP; it writes to `processor` only.
    unsafe { std::arch::x86_64::__rdtscp(&raw mut processor) }
}
