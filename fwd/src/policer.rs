//! The token buckets of rate limits (forwarding rule 2.7).
//!
//! Unlike a bucket of [storm control](crate::storm), such a bucket counts bytes and is shared by all workers, so the
//! limit holds however flows are spread over them. Its state is one atomic word, as in the generic cell rate algorithm:
//! the time at which it will be full again. That time is measured on a *byte clock*, which counts the bytes that the
//! rate has allowed since tick 0.
//!
//! A worker that writes the word also buys a small *advance*, and pays for its next frames from its own [`Advances`]. So
//! a bucket is written a few thousand times a second, whatever its rate and the number of workers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use bridge_model::compile::RateLimitTable;
use bridge_model::text::BitRate;
use bridge_model::topology::{ObjectRef, RateLimit};
use parking_lot::Mutex;
use wire::ethernet::MIN_FRAME_LEN;

/// An advance is this fraction of a full bucket: the bytes of a quarter of a millisecond.
const ADVANCE_DIVISOR: u64 = 1024;
/// Number of buckets for which a worker can hold an advance: both directions of 4096 VLANs.
const ADVANCES: usize = 8192;

/// A word that workers write, apart from the fields that they read for every frame.
#[derive(Debug, Default)]
#[repr(align(64))]
struct OwnLine(AtomicU64);

/// The token bucket of one direction.
#[derive(Debug)]
pub(crate) struct RateBucket {
    /// The reading of the byte clock at which the bucket is full.
    full_at: OwnLine,
    /// Names the bucket in [`Advances`].
    serial: u32,
    /// Fixed point, with 64 bits of fraction.
    bytes_per_tick: u128,
    pub(crate) rate: BitRate,
}

impl RateBucket {
    fn new(rate: BitRate, serial: u32, ticks_per_second: u64) -> Self {
        let bytes_per_second = u128::from(rate.bits_per_second()) << (64 - 3);
        let bytes_per_tick = bytes_per_second.div_ceil(ticks_per_second.max(1).into());
        Self { full_at: OwnLine::default(), serial, bytes_per_tick, rate }
    }

    /// At 100 Gbit/s the clock saturates after 46 years, and every frame then passes.
    #[inline]
    fn byte_clock(&self, now: u64) -> u64 {
        (self.bytes_per_tick.saturating_mul(now.into()) >> 64) as u64
    }

    /// Takes `len` bytes, unless the bucket is empty. They may overdraw it, so no frame is too long for it and small
    /// frames cannot starve large ones.
    #[inline]
    fn take(&self, now: u64, len: u64) -> bool {
        let (clock, depth) = (self.byte_clock(now), RateLimit::burst_len(self.rate));
        // An empty bucket is only read, so a flood does not move its cache line between workers.
        let charge = |full_at: u64| {
            (full_at.saturating_sub(clock) < depth).then(|| full_at.max(clock).saturating_add(len))
        };
        self.full_at.0.try_update(Ordering::Relaxed, Ordering::Relaxed, charge).is_ok()
    }

    /// Returns the length of an advance; 0 if it would not pay for a frame.
    #[inline]
    fn advance_len(&self) -> u32 {
        let len = RateLimit::burst_len(self.rate) / ADVANCE_DIVISOR;
        if len < MIN_FRAME_LEN as u64 { 0 } else { u32::try_from(len).unwrap_or(u32::MAX) }
    }

    fn is_full(&self, now: u64) -> bool {
        self.full_at.0.load(Ordering::Relaxed) <= self.byte_clock(now)
    }
}

/// Bytes that a worker has taken from a bucket and not yet used.
#[derive(Clone, Copy, Debug, Default)]
struct Advance {
    serial: u32,
    len: u32,
    /// The tick from which another bucket may have this entry. Until then such a bucket is charged frame by frame, so
    /// that two busy ones do not waste each other's bytes.
    kept_until: u64,
}

/// The advances of one worker, by the serial number of their bucket.
#[derive(Debug)]
pub(crate) struct Advances {
    entries: Box<[Advance]>,
    ticks_per_second: u64,
}

impl Advances {
    pub(crate) fn new(ticks_per_second: u64) -> Self {
        Self { entries: vec![Advance::default(); ADVANCES].into(), ticks_per_second }
    }

    /// Charges a frame of `len` bytes to `bucket`, if there is one. Returns false if the frame exceeds the limit.
    #[inline]
    pub(crate) fn admit(&mut self, bucket: Option<&RateBucket>, len: usize, now: u64) -> bool {
        let Some(bucket) = bucket else { return true };
        let (serial, len) =
            (bucket.serial, u32::try_from(len.max(MIN_FRAME_LEN)).unwrap_or(u32::MAX));
        let entry = self.entries.get_mut(serial as usize % ADVANCES);
        let Some(entry) = entry.filter(|entry| entry.serial == serial || now >= entry.kept_until)
        else {
            return bucket.take(now, len.into());
        };
        let held = if entry.serial == serial { entry.len } else { 0 };
        if held >= len {
            entry.len -= len;
            return true;
        }
        let advance = bucket.advance_len();
        let is_admitted = bucket.take(now, u64::from(len - held) + u64::from(advance));
        if is_admitted {
            let kept_until = now.saturating_add(self.ticks_per_second);
            *entry = Advance { serial, len: advance, kept_until };
        }
        is_admitted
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
pub struct PolicerRegistry {
    policers: Mutex<BTreeMap<(ObjectRef, RateLimit), Arc<Policer>>>,
    next_serial: AtomicU32,
}

impl PolicerRegistry {
    /// Returns the policer of an object and its limit. A new one has full buckets.
    pub(crate) fn policer(&self, table: &RateLimitTable, ticks_per_second: u64) -> Arc<Policer> {
        let RateLimit { ingress, egress } = table.limit;
        let serial = || self.next_serial.fetch_add(1, Ordering::Relaxed);
        let bucket = |rate| RateBucket::new(rate, serial(), ticks_per_second);
        let new = || Arc::new(Policer { ingress: ingress.map(bucket), egress: egress.map(bucket) });
        Arc::clone(
            self.policers.lock().entry((table.object.clone(), table.limit)).or_insert_with(new),
        )
    }

    /// Drops the policers that no image references, once they are full at `now` in ticks. A port without carrier is in
    /// no image, and a VM must not get new tokens by toggling its link.
    pub fn prune(&self, now: u64) {
        self.policers.lock().retain(|_, policer| {
            Arc::strong_count(policer) > 1
                || policer.ingress.iter().chain(&policer.egress).any(|bucket| !bucket.is_full(now))
        });
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::topology::Kind;
    use bridge_model::types::BridgePortId;

    use super::*;

    const HZ: u64 = 1_000_000;

    /// Returns a bucket that gains one byte per tick and holds 250,000.
    fn bucket() -> RateBucket {
        RateBucket::new("8M".parse().unwrap(), 0, HZ)
    }

    /// Returns the number of frames of `len` bytes that empty the bucket.
    fn drain(bucket: &RateBucket, now: u64, len: u64) -> usize {
        (0..1 << 16).take_while(|_| bucket.take(now, len)).count()
    }

    #[test]
    fn rate_bucket_allows_a_burst_then_the_rate_and_caps_its_refill() {
        let bucket = bucket();
        let admitted = |now| drain(&bucket, now, 1000);
        assert_eq!([0, 0, 1, 1000, 1001, 11_001].map(admitted), [250, 0, 1, 0, 1, 10]);
        assert_eq!(admitted(100 * HZ), 250);
    }

    #[test]
    fn frame_longer_than_the_burst_passes_and_is_paid_for() {
        let bucket = RateBucket::new("8k".parse().unwrap(), 0, HZ);
        assert!(bucket.take(0, 65_250));
        assert!(!bucket.take(65 * HZ, 60));
        assert!(bucket.take(65 * HZ + 1000, 65_250));
    }

    #[test]
    fn short_frame_is_charged_as_60_bytes() {
        let bucket = RateBucket::new("192k".parse().unwrap(), 0, HZ);
        let mut worker = Advances::new(HZ);
        assert_eq!((0..999).filter(|_| worker.admit(Some(&bucket), 14, 0)).count(), 6000 / 60);
    }

    /// Four workers offer each of two buckets of 400 Mbit/s a frame of `len` bytes every two ticks, for a second.
    /// Returns the bytes that each bucket admits, and the writes to it.
    fn share(serials: [u32; 2], len: usize) -> [(usize, usize); 2] {
        let buckets = serials.map(|serial| RateBucket::new("400M".parse().unwrap(), serial, HZ));
        let (mut workers, mut totals) = ([HZ; 4].map(Advances::new), [(0, 0); 2]);
        for (turn, now) in (0..HZ).step_by(2).enumerate() {
            for (bucket, (bytes, writes)) in buckets.iter().zip(&mut totals) {
                let before = bucket.full_at.0.load(Ordering::Relaxed);
                *bytes += len * usize::from(workers[turn % 4].admit(Some(bucket), len, now));
                *writes += usize::from(bucket.full_at.0.load(Ordering::Relaxed) != before);
            }
        }
        totals
    }

    #[test]
    fn workers_keep_the_rate_and_rarely_write_the_bucket() {
        for (len, allowed) in [(100, 50_000_000), (300, 62_500_000)] {
            for (bytes, writes) in share([0, 1], len) {
                assert!(
                    bytes.abs_diff(allowed) < allowed / 1000 && writes <= 5 * 1024,
                    "{bytes}, {writes}"
                );
            }
        }
    }

    #[test]
    fn buckets_that_share_an_entry_both_keep_their_rate() {
        for (bytes, _) in share([0, ADVANCES.try_into().unwrap()], 300) {
            assert!(bytes.abs_diff(62_500_000) < 62_500, "{bytes}");
        }
    }

    #[test]
    fn worker_with_an_older_clock_reading_gains_no_tokens() {
        let bucket = bucket();
        let admitted = |now| drain(&bucket, now, 1000);
        assert_eq!([9 * HZ, 5 * HZ, 9 * HZ].map(admitted), [250, 0, 0]);
    }

    #[test]
    fn highest_rate_is_exact_on_slow_and_fast_clocks_after_years_of_uptime() {
        let rate = BitRate::new(BitRate::MAX).unwrap();
        for hz in [25_000_000_u64, 2_100_000_001] {
            for start in [0, 4 * 365 * 86_400 * hz] {
                let bucket = RateBucket::new(rate, 0, hz);
                let offer = |step| drain(&bucket, start + step * hz / 10, 1 << 20);
                let bytes = ((0..=40).map(offer).sum::<usize>() as u64) << 20;
                let allowed = 4 * BitRate::MAX / 8 + RateLimit::burst_len(rate);
                assert!(bytes.abs_diff(allowed) <= 1 << 20, "{hz} Hz from {start}: {bytes}");
            }
        }
    }

    #[test]
    fn concurrent_workers_share_one_burst() {
        let bucket = bucket();
        let work = || (0..2000).filter(|_| bucket.take(7, 100)).count();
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
            registry.policers.lock().len()
        };
        let policer = registry.policer(&table, HZ);
        assert_eq!(kept_at(0), 1);
        assert!(policer.egress.as_ref().unwrap().take(0, 1000));
        drop(policer);
        assert_eq!([999, 1000].map(kept_at), [1, 0]);
    }
}
