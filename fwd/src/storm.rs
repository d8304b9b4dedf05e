//! Storm control: token buckets in frames, one set for a port and one for each of its VIDs.
//!
//! The limits are part of the image; the buckets belong to one worker each, so they are neither
//! shared nor atomic. A port whose frames several workers receive therefore has its limit once per
//! worker.
//!
//! A bucket holds `frames x ticks_per_second` credits, gains `frames_per_second` of them per tick
//! and pays `ticks_per_second` for a frame: exact in integers at any clock rate.
//!
//! A trunk's bucket that has run empty is shared fairly between its VLANs until it is full again: see [`Sharing`].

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
const VIDS: usize = 4096;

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
    is_trunk: bool,
}

impl StormImage {
    /// `per_vid` is `None` for a port without VLANs.
    pub(crate) fn new(
        port: PortSlot,
        per_port: &StormLimits,
        per_vid: Option<&StormLimits>,
        ticks_per_second: u64,
    ) -> Self {
        let rates = |limits: &StormLimits| {
            [limits.broadcast, limits.multicast, limits.unknown_unicast]
                .map(|rate| Rate::new(rate, ticks_per_second))
        };
        let is_trunk = per_vid.is_some();
        Self { port, per_port: rates(per_port), per_vid: per_vid.map_or_default(rates), is_trunk }
    }

    pub(crate) fn is_unlimited(&self) -> bool {
        !self.per_port.iter().chain(&self.per_vid).any(|rate| rate.is_limit())
    }

    fn has_per_vid(&self) -> bool {
        self.per_vid.iter().any(|rate| rate.is_limit())
    }
}

/// A token bucket, which starts full.
#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    /// The credits that it lacks.
    spent: u64,
    /// The time of its last refill.
    since: u64,
}

impl Bucket {
    /// Returns the credits that have arrived since the last refill, including those that overflow.
    #[inline]
    fn refill(&mut self, rate: Rate, now: u64) -> u64 {
        let gained = now.saturating_sub(self.since).saturating_mul(rate.gain);
        *self = Self { spent: self.spent.saturating_sub(gained), since: now };
        gained
    }

    const fn credits(self, rate: Rate) -> u64 {
        rate.depth - self.spent
    }
}

/// The fair sharing of a trunk's bucket, by a dynamic threshold as in a switch's shared buffer.
///
/// A VLAN's frame must leave as many credits in the bucket as that VLAN owes, and adds its cost to the debt. All debts
/// fall at the bucket's rate, but only while it is at least half full. So the VLANs that storm owe the same and get the
/// same, together they get the whole rate, and half a bucket stays for those that owe nothing.
#[derive(Clone, Copy, Debug, Default)]
struct Sharing {
    is_active: bool,
    /// The credits by which debts have fallen so far. It wraps.
    repaid: u64,
}

impl Sharing {
    /// Follows a refill of `gained` credits, before which the bucket lacked `spent`.
    fn repay(&mut self, rate: Rate, spent: u64, gained: u64) {
        self.is_active = gained < spent;
        let to_half = spent.saturating_sub(rate.depth / 2);
        let repaid = if self.is_active { gained.saturating_sub(to_half) } else { rate.depth };
        self.repaid = self.repaid.wrapping_add(repaid);
    }

    /// The debt of a VLAN that owes nothing once `repaid` reaches `due`. No debt exceeds the bucket.
    const fn debt(self, rate: Rate, due: u64) -> u64 {
        let debt = due.wrapping_sub(self.repaid);
        if debt <= rate.depth { debt } else { 0 }
    }
}

/// The buckets of one port in one direction.
#[derive(Debug, Default)]
struct DirectionBuckets {
    per_port: [(Bucket, Sharing); KINDS],
    /// One set for each VID, or empty if the port has no per-VID limit.
    per_vid: Box<[[Bucket; KINDS]]>,
    /// For each VID, the point at which its [debts](Sharing::debt) are repaid. Empty unless the port is a trunk, and
    /// read only while a bucket is shared.
    due: Box<[[u64; KINDS]]>,
}

impl DirectionBuckets {
    /// Takes a token of the VID's own limit, if it has one.
    #[inline]
    fn take_of_vid(&mut self, rate: Rate, kind: usize, vid: u16, now: u64) -> bool {
        let buckets = self.per_vid.get_mut(usize::from(vid));
        let Some(buckets) = buckets.filter(|_| rate.is_limit() && vid != 0) else { return true };
        let bucket = &mut buckets[kind];
        bucket.refill(rate, now);
        let has_token = bucket.credits(rate) >= rate.cost;
        bucket.spent += if has_token { rate.cost } else { 0 };
        has_token
    }

    /// Like [`StormBuckets::admit`], while the port's bucket is shared.
    #[inline(never)]
    fn admit_shared(&mut self, storm: &StormImage, kind: usize, vid: u16, now: u64) -> bool {
        let (rate, index) = (storm.per_port[kind], usize::from(vid));
        let (bucket, sharing) = &mut self.per_port[kind];
        sharing.repay(rate, bucket.spent, bucket.refill(rate, now));
        let debt = self.due.get(index).map_or(0, |due| sharing.debt(rate, due[kind]));
        if bucket.credits(rate) < rate.cost + debt
            || !self.take_of_vid(storm.per_vid[kind], kind, vid, now)
        {
            return false;
        }
        let (bucket, sharing) = &mut self.per_port[kind];
        if let Some(due) = self.due.get_mut(index).filter(|_| sharing.is_active) {
            due[kind] = sharing.repaid.wrapping_add(debt + rate.cost);
        }
        bucket.spent += rate.cost;
        sharing.is_active |= bucket.credits(rate) < rate.cost;
        true
    }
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
            if new.due.len() == old.due.len() {
                std::mem::swap(&mut new.due, &mut old.due);
                for (kind, _) in per_port.iter().enumerate().filter(|(_, same)| !**same) {
                    new.due.iter_mut().for_each(|due| due[kind] = 0);
                }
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
            per_vid: vec![Default::default(); if storm.has_per_vid() { VIDS } else { 0 }].into(),
            due: vec![[0; KINDS]; if storm.is_trunk { VIDS } else { 0 }].into(),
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
    /// VIDs of a port whose rate changed.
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
        let (rate, (bucket, sharing)) = (storm.per_port[kind], &mut buckets.per_port[kind]);
        if sharing.is_active {
            return buckets.admit_shared(storm, kind, vid, now);
        }
        // Without a limit, the rate is all zeros and refuses nothing.
        bucket.refill(rate, now);
        let Some(left) = bucket.credits(rate).checked_sub(rate.cost) else { return false };
        if !buckets.take_of_vid(storm.per_vid[kind], kind, vid, now) {
            return false;
        }
        let (bucket, sharing) = &mut buckets.per_port[kind];
        bucket.spent += rate.cost;
        if left < rate.cost {
            sharing.is_active = storm.is_trunk;
        }
        true
    }
}

#[cfg(test)]
mod tests;
