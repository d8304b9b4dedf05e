//! Holds every outage to the longest gap that the manual promises for its cause.

use std::sync::LazyLock;

use crate::cluster::ORIGINAL;
use crate::faults::{Fault, Kind, POWER_OFF, Plan, SILENT};
use crate::scenarios::WRONG_DISKS;
use crate::site::{Arbitration, Bfd, Layout};
use crate::support::MS;
use crate::world::World;

/// A row of the table "Longest gaps" in the manual.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Bound {
    HandOver,
    Takeover,
    TakeoverWithoutWitness,
    LostPeers,
    SilentTrunk,
    SilentUnderlay,
    LostVteps,
    MissingVlan,
    SecondEvent,
    SecondSilentTrunk,
    SpanningTree,
    SilentPseudowire,
    ReturningPseudowire,
    StaleEntry,
    MissedAnnouncement,
}

const ROWS: [&str; 15] = [
    "hand-over",
    "takeover",
    "takeover without a witness",
    "lost peers",
    "silent trunk",
    "silent underlay",
    "lost VTEPs",
    "missing VLAN",
    "second event",
    "second silent trunk",
    "spanning tree",
    "silent pseudowire",
    "returning pseudowire",
    "stale entry",
    "missed announcement",
];

impl Bound {
    /// The limit in milliseconds, on the default timers.
    pub(crate) fn ms(self) -> u64 {
        static LIMITS: LazyLock<[u64; ROWS.len()]> = LazyLock::new(|| {
            let page =
                concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/failover-cases.md");
            let page = std::fs::read_to_string(page).unwrap();
            ROWS.map(|row| {
                let rest = page.lines().find_map(|line| line.strip_prefix(&format!("| {row} | ")));
                let (seconds, _) = rest.and_then(|rest| rest.split_once(" s")).expect(row);
                let time = std::time::Duration::from_secs_f64(seconds.parse().expect(row));
                time.as_millis().try_into().unwrap()
            })
        });
        LIMITS[self as usize]
    }
}

impl Plan {
    const fn bound(&self, kind: Kind) -> Bound {
        match kind {
            Kind::Pruned
            | Kind::PrunedMute
            | Kind::PrunedDeaf
            | Kind::CableFrom(_)
            | Kind::CableTo(_) => Bound::MissingVlan,
            Kind::PortDead | Kind::PortMute | Kind::PortDeaf => Bound::SilentTrunk,
            Kind::Blackhole | Kind::UnderlayMute | Kind::UnderlayDeaf => match self.bfd {
                Bfd::All => Bound::LostPeers,
                Bfd::Gateways | Bfd::None => Bound::SilentUnderlay,
            },
            Kind::UnderlayRack => Bound::LostVteps,
            Kind::ToSibling if matches!(self.layout, Layout::Span) => Bound::SilentPseudowire,
            _ => Bound::Takeover,
        }
    }

    /// The longest gap that the faults since `from` may cause.
    pub(crate) fn longest_gap(&self, from: u64, now: u64) -> u64 {
        self.longest_gap_with(from, now, |_| false)
    }

    /// Like [`Self::longest_gap`], if the faults that are `lasting` have outlived their end.
    fn longest_gap_with(&self, from: u64, now: u64, lasting: impl Fn(&Fault) -> bool) -> u64 {
        if self.seamless_from.is_some_and(|seamless| from >= seamless) {
            return self.scaled(Bound::HandOver.ms());
        }
        // Redundancy is back by this time after a repair.
        let recent = from.saturating_sub(self.scaled(Bound::SecondEvent.ms()));
        let counts = |one: &&Fault| {
            one.begin <= now
                && (one.end.is_none_or(|end| end >= recent) || lasting(one))
                && !matches!(one.kind, Kind::Churn | Kind::Forgery)
                && (one.kind, one.host) != (Kind::UnderlayRack, 1)
        };
        let limit = |one: &Fault| match one.kind {
            kind if self.arbitration != Arbitration::Majority
                && (POWER_OFF.contains(&kind) || kind == Kind::Pause) =>
            {
                Bound::TakeoverWithoutWitness.ms()
            }
            kind => self.bound(kind).ms(),
        };
        let limits: Vec<u64> = self.faults.iter().filter(counts).map(limit).collect();
        let hides_probes = |one: &&Fault| SILENT.contains(&one.kind) || one.kind == Kind::Apart;
        let more = match self.faults.iter().filter(counts).filter(hides_probes).count() {
            2.. if self.rack.is_none() => Bound::SecondSilentTrunk.ms(),
            _ if limits.len() > 1 => Bound::SecondEvent.ms(),
            _ => 0,
        };
        self.scaled(limits.into_iter().max().unwrap_or(Bound::HandOver.ms()) + more)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Gaps {
    /// For each VLAN, when it last passed or had an excuse.
    up_at: [u64; 2],
    /// The first gap that was too long.
    pub(crate) violation: Option<String>,
}

impl World {
    /// Whether frames of a VLAN would cross a gateway from the switch to the overlay and back.
    pub(crate) fn has_path(&self, host: usize, vlan: usize) -> bool {
        self.port_passes(host, vlan) && self.has_underlay(host)
    }

    /// Whether a VLAN is down without an excuse, and still within its limit.
    pub(crate) fn has_open_gap(&self) -> bool {
        self.gaps.violation.is_none() && self.gaps.up_at.iter().any(|at| at + 50 * MS < self.now)
    }

    pub(crate) fn watch_gaps(&mut self) {
        if self.now < self.plan.ready() || self.plan.tree.is_some() {
            self.gaps.up_at = [self.now; 2];
            return;
        }
        for vlan in 0..2 {
            let mut gateways = self.plan.layout.gateways();
            if gateways.any(|host| self.forwards(host, vlan) && self.has_path(host, vlan))
                || self.gap_excuse(vlan).is_some()
            {
                self.gaps.up_at[vlan] = self.now;
                continue;
            }
            let since = self.gaps.up_at[vlan];
            // A host that has booted from a wrong disk may stay outside the cluster, so redundancy does not return.
            let is_outside = |one: &Fault| {
                WRONG_DISKS.contains(&one.kind) && self.cluster_of(one.host) != Some(ORIGINAL)
            };
            let limit = self.plan.longest_gap_with(since, self.now, is_outside);
            if self.now > since + limit && self.gaps.violation.is_none() {
                let (since, limit) = (since / MS, limit / MS);
                self.gaps.violation =
                    Some(format!("slow: VLAN {vlan} is down from {since} ms for over {limit} ms"));
            }
        }
    }
}
