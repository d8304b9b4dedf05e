//! Checks next hops with ARP requests or neighbour solicitations, far more often than their cache entries age.
//!
//! Every router is watched, and every peer on a link that runs no BFD. A next hop that misses three checks is *silent*:
//! flows prefer other paths. Its MAC stays in use until the cache entry expires, because a router may go on forwarding
//! while its control plane is too busy to answer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::UnderlayTable;
use bridge_model::types::{MacAddr, UnderlayId};

use super::Machine;
use super::discovery::Recipient;
use super::net::LinkAddress;

/// The interval between two checks of a router, and of the peers on a link that has few.
const INTERVAL: Duration = Duration::from_millis(500);
/// Minimum gap between the checks of the peers on one link: together they get 40 per second.
const GAP: Duration = Duration::from_millis(25);
/// Maximum number of watched peers on one link. More would be checked hardly more often than their entries age.
const MAX_PEERS: u32 = 200;
/// The number of unanswered checks in a row after which a next hop is silent.
const MISSES: u32 = 3;

/// The checks of one next hop.
#[derive(Clone, Copy, Debug)]
pub(super) struct NextHopWatch {
    interval: Duration,
    due: Duration,
    /// The number of checks since the last reply, including the one that may still be answered.
    unanswered: u32,
}

impl NextHopWatch {
    pub(super) const fn due(&self) -> Duration {
        self.due
    }

    pub(super) const fn is_silent(&self) -> bool {
        self.unanswered > MISSES
    }

    /// The longest time from a next hop's last answer until it is silent.
    pub(super) fn time_to_miss(&self) -> Duration {
        self.interval * (MISSES + 1)
    }

    pub(super) const fn record_reply(&mut self) {
        self.unanswered = 0;
    }

    /// Handles the expiry of the timer, and returns where to send the check. A next hop without a MAC gets none, since
    /// it is being solicited anyway.
    pub(super) fn tick(&mut self, now: Duration, mac: Option<MacAddr>) -> Option<Recipient> {
        self.due = now + self.interval;
        let mac = mac?;
        self.unanswered = self.unanswered.saturating_add(1);
        // The check that decides is multicast, because a replaced router has another MAC (RFC 7048 section 3).
        Some(if self.unanswered < MISSES { Recipient::Neighbor(mac) } else { Recipient::Multicast })
    }
}

impl Machine {
    /// Starts and stops the watches after the neighbours have been updated from `table`.
    pub(super) fn watch_next_hops(&mut self, now: Duration, table: &UnderlayTable) {
        let mut peers: BTreeMap<UnderlayId, BTreeSet<IpAddr>> = BTreeMap::new();
        for peer in table.peers.iter().filter(|peer| peer.bfd.is_none()) {
            for path in peer.paths.iter().filter(|path| path.next_hop == peer.remote) {
                peers.entry(path.link).or_default().insert(path.next_hop);
            }
        }
        // The interval of each watched next hop, and the delay of its first check.
        let mut plans = BTreeMap::new();
        for (link, addresses) in peers {
            let count = u32::try_from(addresses.len()).unwrap_or(u32::MAX);
            if count <= MAX_PEERS {
                let interval = INTERVAL.max(GAP * count);
                let turns = addresses.into_iter().zip(1_u32..);
                plans.extend(turns.map(|(ip, turn)| {
                    (LinkAddress { link, ip }, (interval, interval * turn / count))
                }));
            }
        }
        plans.extend(self.net.routers.iter().map(|router| (*router, (INTERVAL, INTERVAL))));
        for (key, neighbor) in &mut self.net.neighbors {
            let old = neighbor.watch;
            neighbor.watch = plans.get(key).map(|&(interval, delay)| match old {
                Some(old) => NextHopWatch { interval, ..old },
                None => NextHopWatch { interval, due: now + delay, unanswered: 0 },
            });
        }
    }

    /// Sends the next check of a next hop, and returns the time of the one after.
    pub(super) fn check_next_hop(&mut self, now: Duration, key: LinkAddress) -> Option<Duration> {
        let neighbor = self.net.neighbors.get_mut(&key)?;
        let (recipient, due) = (neighbor.check(now), neighbor.watch?.due);
        if let Some(recipient) = recipient {
            self.net.solicit(key.link, key.ip, recipient);
        }
        Some(due)
    }
}
