//! Storm control (section 2 rule 6; redundancy rule 5 for egress): token buckets in exact arithmetic.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{StormLimits, StormRate};
use bridge_model::topology::StormControl;
use bridge_model::types::{MacAddr, Name, VlanId};

/// The kind of flooded traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Broadcast,
    Multicast,
    UnknownUnicast,
}

/// Ingress or egress. Both directions have the same limits but separate buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Direction {
    In,
    Out,
}

impl Kind {
    /// The kind of a frame to a group address.
    pub(super) fn of_group(destination: MacAddr) -> Option<Self> {
        if destination.is_broadcast() {
            Some(Self::Broadcast)
        } else {
            destination.is_group().then_some(Self::Multicast)
        }
    }

    fn limit(self, limits: &StormLimits) -> Option<StormRate> {
        match self {
            Self::Broadcast => limits.broadcast,
            Self::Multicast => limits.multicast,
            Self::UnknownUnicast => limits.unknown_unicast,
        }
    }

    fn reason(self, direction: Direction) -> DropReason {
        match (direction, self) {
            (Direction::Out, _) => DropReason::StormEgress,
            (Direction::In, Self::Broadcast) => DropReason::StormBroadcast,
            (Direction::In, Self::Multicast) => DropReason::StormMulticast,
            (Direction::In, Self::UnknownUnicast) => DropReason::StormUnknown,
        }
    }
}

/// A token bucket whose level is in billionths of a frame, so that a rate of `r` frames per second adds `r` per
/// nanosecond.
#[derive(Clone, Debug)]
struct Bucket {
    rate: StormRate,
    level: u128,
    filled: Duration,
    /// What each VLAN owes, from the frame that empties a trunk's bucket until it is full again.
    debts: Option<BTreeMap<Option<VlanId>, u128>>,
}

const FRAME: u128 = 1_000_000_000;

impl Bucket {
    fn full(rate: StormRate, now: Duration) -> Self {
        Self { rate, level: u128::from(rate.burst) * FRAME, filled: now, debts: None }
    }

    fn refill(&mut self, now: Duration) {
        let StormRate { frames_per_second, burst } = self.rate;
        let gained = now.saturating_sub(self.filled).as_nanos() * u128::from(frames_per_second);
        let full = u128::from(burst) * FRAME;
        let above_half = (self.level + gained).saturating_sub(self.level.max(full / 2));
        for debt in self.debts.iter_mut().flat_map(BTreeMap::values_mut) {
            *debt = debt.saturating_sub(above_half);
        }
        self.level = (self.level + gained).min(full);
        self.debts.take_if(|_| self.level == full);
        self.filled = now;
    }

    fn debt(&self, vid: Option<VlanId>) -> u128 {
        self.debts.as_ref().and_then(|debts| debts.get(&vid)).copied().unwrap_or(0)
    }

    /// `vid` is given for the bucket of a whole trunk.
    fn take(&mut self, vid: Option<VlanId>) {
        self.level -= FRAME;
        match &mut self.debts {
            Some(debts) => *debts.entry(vid).or_default() += FRAME,
            None if vid.is_some() && self.level < FRAME => self.debts = Some(BTreeMap::new()),
            None => {}
        }
    }
}

/// The buckets of all ports. A bucket is full when it is first used.
#[derive(Clone, Debug, Default)]
pub(super) struct Storms(BTreeMap<(Name, Option<VlanId>, Direction, Kind), Bucket>);

impl Storms {
    /// Takes one token for a frame from its port's bucket and one from its VLAN's bucket on that port. If either bucket
    /// would keep less than the VLAN owes it, the frame is refused and takes no token.
    pub(super) fn admit(
        &mut self,
        now: Duration,
        (port, vid): (&Name, Option<VlanId>),
        control: &StormControl,
        (direction, kind): (Direction, Kind),
    ) -> Result<(), DropReason> {
        let mut buckets = Vec::new();
        if let Some(rate) = kind.limit(&control.port) {
            buckets.push(((port.clone(), None, direction, kind), rate));
        }
        if let (Some(vid), Some(rate)) = (vid, kind.limit(&control.per_vlan)) {
            buckets.push(((port.clone(), Some(vid), direction, kind), rate));
        }
        for (key, rate) in &buckets {
            let bucket = self.0.entry(key.clone()).or_insert_with(|| Bucket::full(*rate, now));
            bucket.refill(now);
            if bucket.level < FRAME + bucket.debt(vid) {
                return Err(kind.reason(direction));
            }
        }
        for (key, _) in &buckets {
            if let Some(bucket) = self.0.get_mut(key) {
                bucket.take(vid.filter(|_| key.1.is_none()));
            }
        }
        Ok(())
    }

    /// Applies new limits. A bucket keeps its level if its port and rate are unchanged, and otherwise starts full.
    pub(super) fn retain(&mut self, control: impl Fn(&Name) -> Option<StormControl>) {
        self.0.retain(|(port, vid, _, kind), bucket| {
            let limits = control(port).map(|c| if vid.is_some() { c.per_vlan } else { c.port });
            limits.and_then(|limits| kind.limit(&limits)) == Some(bucket.rate)
        });
    }
}
