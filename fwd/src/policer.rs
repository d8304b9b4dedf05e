//! The token buckets of rate limits (forwarding rule 2.7).
//!
//! Unlike a bucket of [storm control](crate::storm), such a bucket counts bytes and is shared by all workers, so the
//! limit holds however flows are spread over them. Its state is one atomic word, as in the generic cell rate algorithm:
//! the time at which it will be full again. That time is measured on a *byte clock*, which counts the bytes that the
//! rate has allowed since tick 0.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bridge_model::compile::RateLimitTable;
use bridge_model::text::BitRate;
use bridge_model::topology::{ObjectRef, RateLimit};
use parking_lot::Mutex;
use wire::ethernet::MIN_FRAME_LEN;

/// The token bucket of one direction.
#[derive(Debug)]
#[repr(align(64))]
pub(crate) struct RateBucket {
    /// The reading of the byte clock at which the bucket is full.
    full_at: AtomicU64,
    /// Fixed point, with 64 bits of fraction.
    bytes_per_tick: u128,
    pub(crate) rate: BitRate,
}

impl RateBucket {
    fn new(rate: BitRate, ticks_per_second: u64) -> Self {
        let bytes_per_second = u128::from(rate.bits_per_second()) << (64 - 3);
        let bytes_per_tick = bytes_per_second.div_ceil(ticks_per_second.max(1).into());
        Self { full_at: AtomicU64::new(0), bytes_per_tick, rate }
    }

    /// At 100 Gbit/s the clock saturates after 46 years, and every frame then passes.
    #[inline]
    fn byte_clock(&self, now: u64) -> u64 {
        (self.bytes_per_tick.saturating_mul(now.into()) >> 64) as u64
    }

    /// Charges frames of these lengths in order until the bucket is empty, and returns how many pass. The last one may
    /// overdraw the bucket, so no frame is too long for it and small frames cannot starve large ones.
    #[inline]
    pub(crate) fn admit(&self, now: u64, lens: &(impl Iterator<Item = usize> + Clone)) -> usize {
        let (clock, depth) = (self.byte_clock(now), RateLimit::burst_len(self.rate));
        let mut admitted = 0;
        // An empty bucket is only read, so a flood does not move its cache line between workers.
        let _ = self.full_at.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |full_at| {
            let mut missing = full_at.saturating_sub(clock);
            admitted = 0;
            for len in lens.clone() {
                if missing >= depth {
                    break;
                }
                missing += len.max(MIN_FRAME_LEN) as u64;
                admitted += 1;
            }
            (admitted > 0).then_some(clock.saturating_add(missing))
        });
        admitted
    }

    /// Charges one frame, unless the bucket is empty.
    #[inline(never)]
    pub(crate) fn admit_one(&self, now: u64, len: usize) -> bool {
        self.admit(now, &std::iter::once(len)) == 1
    }

    fn is_full(&self, now: u64) -> bool {
        self.full_at.load(Ordering::Relaxed) <= self.byte_clock(now)
    }
}

/// The buckets of one VLAN link or access port.
#[derive(Debug)]
pub(crate) struct Policer {
    pub(crate) ingress: Option<RateBucket>,
    pub(crate) egress: Option<RateBucket>,
}

/// Owns the policers that images point to, so that a new image does not refill them. Only the control plane takes its
/// lock.
#[derive(Debug, Default)]
pub struct PolicerRegistry(Mutex<BTreeMap<(ObjectRef, RateLimit), Arc<Policer>>>);

impl PolicerRegistry {
    /// Returns the policer of an object and its limit. A new one has full buckets.
    pub(crate) fn policer(&self, table: &RateLimitTable, ticks_per_second: u64) -> Arc<Policer> {
        let RateLimit { ingress, egress } = table.limit;
        let bucket = |rate| RateBucket::new(rate, ticks_per_second);
        let new = || Arc::new(Policer { ingress: ingress.map(bucket), egress: egress.map(bucket) });
        Arc::clone(self.0.lock().entry((table.object.clone(), table.limit)).or_insert_with(new))
    }

    /// Drops the policers that no image references, once they are full at `now` in ticks. A port without carrier is in
    /// no image, and a VM must not get new tokens by toggling its link.
    pub fn prune(&self, now: u64) {
        self.0.lock().retain(|_, policer| {
            Arc::strong_count(policer) > 1
                || policer.ingress.iter().chain(&policer.egress).any(|bucket| !bucket.is_full(now))
        });
    }
}

#[cfg(test)]
mod tests {
    use std::iter::repeat_n;

    use bridge_model::topology::Kind;
    use bridge_model::types::BridgePortId;

    use super::*;

    const HZ: u64 = 1_000_000;

    /// Returns a bucket that gains one byte per tick and holds 250,000.
    fn bucket() -> RateBucket {
        RateBucket::new("8M".parse().unwrap(), HZ)
    }

    #[test]
    fn rate_bucket_allows_a_burst_then_the_rate_and_caps_its_refill() {
        let bucket = bucket();
        let admitted = |now| bucket.admit(now, &repeat_n(1000, 999));
        assert_eq!([0, 0, 1, 1000, 1001, 11_001].map(admitted), [250, 0, 1, 0, 1, 10]);
        assert_eq!(admitted(100 * HZ), 250);
    }

    #[test]
    fn frame_longer_than_the_burst_passes_and_is_paid_for() {
        let bucket = RateBucket::new("8k".parse().unwrap(), HZ);
        assert!(bucket.admit_one(0, 65_250));
        assert!(!bucket.admit_one(65 * HZ, 60));
        assert!(bucket.admit_one(65 * HZ + 1000, 65_250));
    }

    #[test]
    fn short_frame_is_charged_as_60_bytes() {
        assert_eq!(bucket().admit(0, &repeat_n(14, 9999)), 250_000_usize.div_ceil(60));
    }

    #[test]
    fn worker_with_an_older_clock_reading_gains_no_tokens() {
        let bucket = bucket();
        let admitted = |now| bucket.admit(now, &repeat_n(1000, 999));
        assert_eq!([9 * HZ, 5 * HZ, 9 * HZ].map(admitted), [250, 0, 0]);
    }

    #[test]
    fn highest_rate_is_exact_on_slow_and_fast_clocks_after_years_of_uptime() {
        let rate = BitRate::new(BitRate::MAX).unwrap();
        for hz in [25_000_000_u64, 2_100_000_001] {
            for start in [0, 4 * 365 * 86_400 * hz] {
                let bucket = RateBucket::new(rate, hz);
                let offer =
                    |step| bucket.admit(start + step * hz / 10, &repeat_n(1 << 20, 1 << 16));
                let bytes = ((0..=40).map(offer).sum::<usize>() as u64) << 20;
                let allowed = 4 * BitRate::MAX / 8 + RateLimit::burst_len(rate);
                assert!(bytes.abs_diff(allowed) <= 1 << 20, "{hz} Hz from {start}: {bytes}");
            }
        }
    }

    #[test]
    fn concurrent_workers_share_one_burst() {
        let bucket = bucket();
        let work = || (0..2000).filter(|_| bucket.admit_one(7, 100)).count();
        let admitted: usize = std::thread::scope(|scope| {
            [(); 4].map(|()| scope.spawn(work)).map(|worker| worker.join().unwrap()).iter().sum()
        });
        assert_eq!(admitted, 2500);
    }

    #[test]
    fn unreferenced_policer_is_kept_until_it_is_full() {
        let table = RateLimitTable {
            bridge_port: BridgePortId(1),
            object: ObjectRef::new(Kind::AccessPort, "vm"),
            limit: RateLimit { ingress: None, egress: Some("8M".parse().unwrap()) },
        };
        let registry = PolicerRegistry::default();
        let kept_at = |now| {
            registry.prune(now);
            registry.0.lock().len()
        };
        let policer = registry.policer(&table, HZ);
        assert_eq!(kept_at(0), 1);
        assert!(policer.egress.as_ref().unwrap().admit_one(0, 1000));
        drop(policer);
        assert_eq!([999, 1000].map(kept_at), [1, 0]);
    }
}
