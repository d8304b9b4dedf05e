//! The time-stamp counter (TSC), which workers use to time their iterations.

use crate::eal::Eal;

/// The time-stamp counter of the calling core, in ticks. Every x86-64 that DPDK supports keeps it
/// constant and equal between cores.
#[inline]
pub fn ticks() -> u64 {
    // SAFETY: RDTSC exists on every x86-64 and Linux leaves it enabled.
    unsafe { core::arch::x86_64::_rdtsc() }
}

/// TSC frequency in Hz, as measured by the EAL at start.
pub fn ticks_per_second(_eal: &Eal) -> u64 {
    // SAFETY: only reads the TSC frequency that the EAL stored at start.
    unsafe { dpdk_sys::rte_get_tsc_hz() }
}

/// Converts a duration to TSC ticks, with millisecond precision. Valid only after the EAL has started.
pub(crate) fn duration_to_ticks(time: std::time::Duration) -> u64 {
    // SAFETY: only reads the TSC frequency that the EAL stored at start.
    let per_millisecond = unsafe { dpdk_sys::rte_get_tsc_hz() } / 1000;
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX).saturating_mul(per_millisecond)
}
