//! Tracks, in true time, which host forwards each VLAN, and detects when two hosts do.

use std::ops::Range;

use failover::gateway::NEVER;

use crate::faults::{Class, Kind, POWER_OFF};
use crate::site::{Arbitration, HOSTS};
use crate::support::MS;
use crate::world::World;

/// A change of a VLAN's forwarder.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Move {
    pub(crate) at: u64,
    pub(crate) vlan: usize,
    pub(crate) to: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Forwarders {
    pub(crate) moves: Vec<Move>,
    /// The first time that a VLAN had two forwarders, other than in a split brain.
    pub(crate) overlap: Option<String>,
    /// The periods in which a VLAN had two forwarders as allowed by the first limit in `docs/design/claims.md`.
    pub(crate) split_brains: Vec<Range<u64>>,
    /// For each VLAN, the past periods without a forwarder.
    gaps: [Vec<Range<u64>>; 2],
    /// For each VLAN, when forwarding ended, or when it ends unless a deadline is extended.
    pub(crate) covered_until: [u64; 2],
    /// For each pair of gateways, the time until which they may be unaware of each other's claims.
    apart_until: [[u64; HOSTS]; HOSTS],
    /// For each host, the others that it could reach at its last orderly stop.
    pub(crate) told_of_stop: [[bool; HOSTS]; HOSTS],
}

impl World {
    /// Records until when a host forwards each VLAN, and any overlap with another host.
    pub(crate) fn record_forwarding(&mut self, host: usize) {
        for vlan in 0..2 {
            let until =
                self.data_plane(host).map_or(0, |plane| match plane.workers.forwards_until(vlan) {
                    NEVER => u64::MAX,
                    until => self.hosts[host].clock.when(until),
                });
            let before = std::mem::replace(&mut self.hosts[host].forwards_until[vlan], until);
            if (before > self.now) != (until > self.now) {
                let verb = if until > self.now { "forwards" } else { "stops" };
                self.note(format!("h{host}: {verb} VLAN {vlan}"));
            }
            self.record_gap(vlan);
            if until <= self.now {
                continue;
            }
            if before <= self.now {
                self.note_opening(host, vlan);
            }
            let moves = &mut self.forwarders.moves;
            if before <= self.now
                && moves.iter().rfind(|one| one.vlan == vlan).is_none_or(|last| last.to != host)
            {
                moves.push(Move { at: self.now, vlan, to: host });
            }
            for other in (0..HOSTS).filter(|other| *other != host) {
                if self.forwards(other, vlan) {
                    self.note_overlap(host, other, vlan);
                }
            }
        }
    }

    fn record_gap(&mut self, vlan: usize) {
        let until = self.hosts.iter().map(|host| host.forwards_until[vlan]).max().unwrap();
        let Forwarders { gaps, covered_until, .. } = &mut self.forwarders;
        let before = covered_until[vlan];
        if until > self.now && before < self.now {
            gaps[vlan].push(before..self.now);
        }
        covered_until[vlan] = if until > self.now { until } else { before.min(self.now) };
    }

    /// Returns the longest time since `from` for which a VLAN had no forwarder.
    pub(crate) fn longest_gap(&self, vlan: usize, from: u64) -> u64 {
        let open = self.forwarders.covered_until[vlan]..self.now;
        let gaps = self.forwarders.gaps[vlan].iter().chain([&open]);
        gaps.map(|gap| gap.end.saturating_sub(gap.start.max(from))).max().unwrap()
    }

    pub(crate) fn forwards(&self, host: usize, vlan: usize) -> bool {
        self.hosts[host].forwards_until[vlan] > self.now
    }

    pub(crate) fn is_down(&self, vlan: usize) -> bool {
        let works = |host| {
            self.forwards(host, vlan) && self.has_trunk(host) && !self.has(host, &[Kind::Dark])
        };
        !self.plan.layout.gateways().any(works)
    }

    fn note_overlap(&mut self, host: usize, other: usize, vlan: usize) {
        let (now, may_split) = (self.now, self.may_split());
        let Forwarders { overlap, split_brains, apart_until, .. } = &mut self.forwarders;
        if !may_split || now >= apart_until[host][other] {
            overlap.get_or_insert_with(|| {
                format!("h{host} and h{other} forward VLAN {vlan} at {} ms", now / MS)
            });
        } else if let Some(last) = split_brains.last_mut().filter(|last| last.contains(&now)) {
            last.end = now + 11 * MS;
        } else {
            // Extend the split-brain period to allow for frames in flight, and for the tick until the next check.
            split_brains.push(now - 2 * MS..now + 11 * MS);
        }
    }

    /// Whether a split brain is allowed. With a witness and intact disks, no loss of paths excuses two forwarders.
    fn may_split(&self) -> bool {
        match self.plan.arbitration {
            Arbitration::Majority => self.plan.class == Class::WrongDiskAndOther,
            Arbitration::None => self.plan.has(&POWER_OFF) || self.plan.has(&[Kind::Stop]),
            Arbitration::Silence => true,
        }
    }

    /// Records which running gateways `host` has no contact with. After contact returns, they get one round of claims
    /// and a few compiles to resolve a conflict.
    pub(crate) fn note_contacts(&mut self, host: usize) {
        let round = u64::try_from(self.plan.timing().claim_hold().as_nanos()).unwrap() / 5;
        for other in self.plan.layout.gateways() {
            // A stalled original sends no claims, and only those could show a clone that it is one.
            let is_hidden = self.hosts[host].disk.name == other
                && host != other
                && self.has(other, &[Kind::Pause]);
            if self.is_running(other) && (is_hidden || !self.are_in_contact(host, other)) {
                let (apart_until, until) =
                    (&mut self.forwarders.apart_until, self.now + round + 100 * MS);
                (apart_until[host][other], apart_until[other][host]) = (until, until);
            }
        }
    }
}
