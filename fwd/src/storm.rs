//! Storm control: token buckets in frames, one set for a port and one for each of its VIDs.
//!
//! The limits are part of the image; the buckets belong to one worker each, so they are neither
//! shared nor atomic. A port whose frames several workers receive therefore has its limit once per
//! worker.
//!
//! A bucket holds `frames x ticks_per_second` credits, gains `frames_per_second` of them per tick
//! and pays `ticks_per_second` for a frame: exact in integers at any clock rate.

use bridge_model::compile::{StormLimits, StormRate};

use crate::counters::PortSlot;

/// The kind of flooded traffic that a bucket limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum StormKind {
    Broadcast = 0,
    Multicast = 1,
    UnknownUnicast = 2,
}

const KINDS: usize = 3;

/// Ingress or egress. Both directions have the same limits but separate buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum StormDirection {
    In = 0,
    Out = 1,
}

/// A rate in bucket units.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Rate {
    /// Credits per tick; 0 is no limit.
    gain: u64,
    /// Credits of a full bucket.
    depth: u64,
    /// Credits that a frame takes.
    cost: u64,
}

impl Rate {
    fn new(rate: Option<StormRate>, ticks_per_second: u64) -> Self {
        rate.map_or_else(Self::default, |rate| Self {
            gain: u64::from(rate.frames_per_second.max(1)),
            depth: u64::from(rate.burst.max(1)).saturating_mul(ticks_per_second.max(1)),
            cost: ticks_per_second.max(1),
        })
    }

    const fn is_limit(self) -> bool {
        self.gain != 0
    }
}

/// The limits of one port.
#[derive(Clone, Debug, Default)]
pub(crate) struct StormImage {
    port: PortSlot,
    per_port: [Rate; KINDS],
    per_vid: [Rate; KINDS],
}

impl StormImage {
    pub(crate) fn new(
        port: PortSlot,
        per_port: &StormLimits,
        per_vid: &StormLimits,
        ticks_per_second: u64,
    ) -> Self {
        let rates = |limits: &StormLimits| {
            [limits.broadcast, limits.multicast, limits.unknown_unicast]
                .map(|rate| Rate::new(rate, ticks_per_second))
        };
        Self { port, per_port: rates(per_port), per_vid: rates(per_vid) }
    }

    pub(crate) fn is_unlimited(&self) -> bool {
        !self.per_port.iter().chain(&self.per_vid).any(|rate| rate.is_limit())
    }

    fn has_per_vid(&self) -> bool {
        self.per_vid.iter().any(|rate| rate.is_limit())
    }
}

/// A token bucket: its credits and the time of its last refill.
#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    credits: u64,
    since: u64,
    /// Whether the bucket has seen a frame. An unused bucket counts as full.
    used: bool,
}

impl Bucket {
    fn refill(&mut self, rate: Rate, now: u64) {
        if self.used {
            let gained = now.saturating_sub(self.since).saturating_mul(rate.gain);
            self.credits = self.credits.saturating_add(gained).min(rate.depth);
        } else {
            self.used = true;
            self.credits = rate.depth;
        }
        self.since = now;
    }
}

/// The buckets of one port in one direction.
#[derive(Debug, Default)]
struct DirectionBuckets {
    per_port: [Bucket; KINDS],
    /// One set for each of the 4096 VIDs, or empty if the port has no per-VID limit.
    per_vid: Box<[[Bucket; KINDS]]>,
}

/// The buckets of one port, and the rates that they were filled at.
#[derive(Debug, Default)]
struct PortBuckets {
    rates: [[Rate; KINDS]; 2],
    /// The ingress and egress buckets, indexed by [`StormDirection`].
    directions: [DirectionBuckets; 2],
}

impl PortBuckets {
    fn adopt(&mut self, old: &mut Self) {
        let [per_port, per_vid] = [0, 1].map(|scope: usize| {
            std::array::from_fn::<_, KINDS, _>(|kind| {
                self.rates[scope][kind] == old.rates[scope][kind]
            })
        });
        for (new, old) in self.directions.iter_mut().zip(&mut old.directions) {
            for (kind, _) in per_port.iter().enumerate().filter(|(_, same)| **same) {
                new.per_port[kind] = old.per_port[kind];
            }
            if new.per_vid.is_empty() || old.per_vid.is_empty() {
                continue;
            }
            std::mem::swap(&mut new.per_vid, &mut old.per_vid);
            for (kind, _) in per_vid.iter().enumerate().filter(|(_, same)| !**same) {
                new.per_vid.iter_mut().for_each(|buckets| buckets[kind] = Bucket::default());
            }
        }
    }
}

/// The buckets of all ports with storm limits, indexed like the image's `storms`.
#[derive(Debug, Default)]
pub(crate) struct StormBuckets {
    ports: Box<[PortBuckets]>,
    /// Each port's slot and its index in `ports`, sorted by slot.
    order: Box<[(PortSlot, u16)]>,
}

impl StormBuckets {
    /// Creates full buckets for these limits. Allocates, so call it on the control plane.
    pub(crate) fn new(storms: &[StormImage]) -> Self {
        let direction = |storm: &StormImage| DirectionBuckets {
            per_port: Default::default(),
            per_vid: if storm.has_per_vid() { vec![Default::default(); 4096] } else { Vec::new() }
                .into(),
        };
        let port = |storm: &StormImage| PortBuckets {
            rates: [storm.per_port, storm.per_vid],
            directions: [direction(storm), direction(storm)],
        };
        let mut order: Vec<_> = storms.iter().map(|storm| storm.port).zip(0..).collect();
        order.sort_unstable();
        Self { ports: storms.iter().map(port).collect(), order: order.into() }
    }

    /// Takes over the buckets of `old` for every unchanged port and rate, so that an unrelated change does not refill
    /// them. A bucket whose rate changed starts full. Does not allocate; makes one pass over the ports, and over the
    /// VIDs of a port whose per-VID rate changed.
    pub(crate) fn adopt(&mut self, old: &mut Self) {
        let mut before = old.order.iter().peekable();
        for (port, index) in &self.order {
            while before.next_if(|(other, _)| other < port).is_some() {}
            let Some((_, other)) = before.next_if(|(other, _)| other == port) else { continue };
            let pair =
                (self.ports.get_mut(usize::from(*index)), old.ports.get_mut(usize::from(*other)));
            if let (Some(new), Some(old)) = pair {
                new.adopt(old);
            }
        }
    }

    /// Takes one token from the port and one from the VID. If either has none, takes neither and returns false.
    pub(crate) fn admit(
        &mut self,
        storms: &[StormImage],
        index: u16,
        direction: StormDirection,
        kind: StormKind,
        vid: u16,
        now: u64,
    ) -> bool {
        let index = usize::from(index);
        let (Some(storm), Some(buckets)) = (storms.get(index), self.ports.get_mut(index)) else {
            return true;
        };
        let buckets = &mut buckets.directions[direction as usize];
        let kind = kind as usize;
        let (per_port, per_vid) = (storm.per_port[kind], storm.per_vid[kind]);
        let port = &mut buckets.per_port[kind];
        if per_port.is_limit() {
            port.refill(per_port, now);
            if port.credits < per_port.cost {
                return false;
            }
        }
        if let Some(buckets) = buckets.per_vid.get_mut(usize::from(vid))
            && per_vid.is_limit()
            && vid != 0
        {
            let bucket = &mut buckets[kind];
            bucket.refill(per_vid, now);
            if bucket.credits < per_vid.cost {
                return false;
            }
            bucket.credits -= per_vid.cost;
        }
        if per_port.is_limit() {
            port.credits -= per_port.cost;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::StormDirection::{In, Out};
    use super::StormKind::{Broadcast, Multicast, UnknownUnicast};
    use super::*;

    const HZ: u64 = 1_000;

    fn limit(frames_per_second: u32, burst: u32) -> StormLimits {
        let broadcast = Some(StormRate { frames_per_second, burst });
        StormLimits { broadcast, ..StormLimits::default() }
    }

    fn admitted(image: &[StormImage], state: &mut StormBuckets, vid: u16, now: u64) -> usize {
        (0..100).filter(|_| state.admit(image, 0, In, Broadcast, vid, now)).count()
    }

    #[test]
    fn bucket_allows_a_burst_then_the_rate_and_caps_its_refill() {
        let image = [StormImage::new(PortSlot(1), &limit(10, 5), &StormLimits::default(), HZ)];
        let mut state = StormBuckets::new(&image);
        assert_eq!(admitted(&image, &mut state, 0, 0), 5);
        assert_eq!(admitted(&image, &mut state, 0, 99), 0);
        assert_eq!(admitted(&image, &mut state, 0, 100), 1);
        assert_eq!(admitted(&image, &mut state, 0, 400), 3);
        assert_eq!(admitted(&image, &mut state, 0, u64::MAX), 5);
    }

    #[test]
    fn broadcast_limit_does_not_affect_multicast_or_unknown_unicast() {
        let image = [StormImage::new(PortSlot(1), &limit(1, 1), &StormLimits::default(), HZ)];
        let mut state = StormBuckets::new(&image);
        assert!((0..50).all(|_| state.admit(&image, 0, In, Multicast, 0, 0)));
        assert!((0..50).all(|_| state.admit(&image, 0, In, UnknownUnicast, 0, 0)));
    }

    #[test]
    fn ingress_and_egress_have_separate_storm_buckets() {
        let image = [StormImage::new(PortSlot(1), &limit(1, 3), &limit(1, 2), HZ)];
        let mut state = StormBuckets::new(&image);
        assert_eq!(admitted(&image, &mut state, 7, 0), 2);
        assert_eq!((0..9).filter(|_| state.admit(&image, 0, Out, Broadcast, 7, 0)).count(), 2);
        assert_eq!((0..9).filter(|_| state.admit(&image, 0, Out, Broadcast, 8, 0)).count(), 1);
    }

    #[test]
    fn frame_dropped_by_storm_control_spends_no_port_or_vid_token() {
        let image = [StormImage::new(PortSlot(1), &limit(1, 10), &limit(1, 3), HZ)];
        let mut state = StormBuckets::new(&image);
        assert_eq!(admitted(&image, &mut state, 7, 0), 3);
        assert_eq!(admitted(&image, &mut state, 8, 0), 3);
        assert_eq!(admitted(&image, &mut state, 9, 0), 3);
        // One port token is left: the refusals above took none.
        assert_eq!(admitted(&image, &mut state, 10, 0), 1);
        // VID 11 spent no tokens on the frames that the port refused.
        assert_eq!(admitted(&image, &mut state, 11, 0), 0);
        assert_eq!(admitted(&image, &mut state, 11, 10_000), 3);
    }

    #[test]
    fn new_image_keeps_the_storm_buckets_of_each_port() {
        let none = StormLimits::default();
        let port = |slot, burst| StormImage::new(PortSlot(slot), &limit(1, burst), &none, HZ);
        let before = [port(9, 5), port(2, 5)];
        let mut old = StormBuckets::new(&before);
        for _ in 0..3 {
            assert!(old.admit(&before, 1, In, Broadcast, 0, 0));
        }
        let after = [port(2, 5), port(3, 5), port(9, 5)];
        let mut new = StormBuckets::new(&after);
        new.adopt(&mut old);
        let left = |state: &mut StormBuckets, index| {
            (0..100).filter(|_| state.admit(&after, index, In, Broadcast, 0, 0)).count()
        };
        assert_eq!(left(&mut new, 0), 2);
        assert_eq!(left(&mut new, 1), 5);
        assert_eq!(left(&mut new, 2), 5);
    }

    #[test]
    fn storm_rate_change_refills_only_the_affected_bucket() {
        let port = |per_vid| [StormImage::new(PortSlot(1), &limit(1, 20), &per_vid, HZ)];
        let before = port(limit(1, 3));
        let mut old = StormBuckets::new(&before);
        assert_eq!(admitted(&before, &mut old, 7, 0), 3);
        let after = port(limit(1, 4));
        let mut new = StormBuckets::new(&after);
        new.adopt(&mut old);
        assert_eq!(admitted(&after, &mut new, 7, 0), 4, "the VID's bucket is new");
        assert_eq!(admitted(&after, &mut new, 8, 0) + admitted(&after, &mut new, 9, 0), 8);
        let port_left: usize = (10..20).map(|vid| admitted(&after, &mut new, vid, 0)).sum();
        assert_eq!(port_left, 20 - 3 - 4 - 8, "the port's goes on");
    }
}
