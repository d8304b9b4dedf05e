//! Tracks FRR's health: whether it advertises this host, and whether an entry missing from the kernel mirror devices
//! was really withdrawn.

use std::net::IpAddr;
use std::time::Duration;

use fabric::{Health, Sessions, Site, Update};

/// The initial routes count as complete after this long without a new route. BGP's End-of-RIB marker is not used: it is
/// optional, and does not cover zebra's queue.
pub(super) const QUIET: Duration = Duration::from_secs(2);
/// Maximum wait for the initial routes, since a large fabric is never quiet.
pub(super) const MAX_SETTLING: Duration = Duration::from_secs(30);
/// After an outage, how long stale entries are kept for the other sessions to come up. Longer than the retry time of
/// FRR's `datacenter` profile.
pub(super) const STALE_TIME: Duration = Duration::from_secs(15);

/// An EVPN session, with its counts of routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Neighbor {
    /// The neighbour's address; `None` for an unnumbered session.
    pub address: Option<IpAddr>,
    pub is_established: bool,
    pub received: u64,
    pub sent: u64,
}

/// The result of polling FRR: its EVPN sessions, or the reason why it is unavailable.
pub(crate) type Probe = Result<Vec<Neighbor>, String>;

#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    #[default]
    Down,
    Settling {
        since: Duration,
    },
    Up {
        trusted_from: Duration,
    },
}

#[derive(Debug, Default)]
pub(super) struct Bgp {
    phase: Phase,
    has_been_up: bool,
    received: u64,
    last_activity: Duration,
    reported: Option<Health>,
    sessions: Option<Sessions>,
}

impl Bgp {
    pub(super) fn record_activity(&mut self, now: Duration) {
        self.last_activity = now;
    }

    /// Whether BGP has been up long enough to treat an entry that is missing from the kernel as withdrawn.
    pub(super) fn is_trusted(&self, now: Duration) -> bool {
        matches!(self.phase, Phase::Up { trusted_from } if now >= trusted_from)
    }

    /// Counts the sessions of a probe result. Returns the update for the host if the numbers have changed.
    pub(super) fn count_sessions(&mut self, probe: &Probe) -> Option<Update> {
        let sessions = probe.as_ref().ok().map(|neighbors| {
            let established = neighbors.iter().filter(|one| one.is_established).count();
            Sessions { established, down: neighbors.len() - established }
        });
        let has_changed = std::mem::replace(&mut self.sessions, sessions) != sessions;
        has_changed.then_some(Update::Sessions(sessions))
    }

    /// Processes a probe result. Returns the health if it has changed.
    pub(super) fn probe(&mut self, now: Duration, site: &Site, probe: Probe) -> Option<Health> {
        let health = match routes_received(site, probe) {
            Ok(received) => self.settle(now, received)?,
            Err(fault) => {
                self.phase = Phase::Down;
                Health::Down(fault)
            }
        };
        (self.reported.replace(health.clone()).as_ref() != Some(&health)).then_some(health)
    }

    fn settle(&mut self, now: Duration, received: u64) -> Option<Health> {
        if std::mem::replace(&mut self.received, received) != received {
            self.record_activity(now);
        }
        match self.phase {
            Phase::Down => {
                self.phase = Phase::Settling { since: now };
                self.record_activity(now);
                // Report nothing on the first probe: restarting the adapter while FRR is healthy must not move any
                // VLAN.
                self.reported
                    .as_ref()
                    .map(|_| Health::Down("BGP is up, and routes are still arriving".into()))
            }
            Phase::Settling { since }
                if now >= (self.last_activity + QUIET).min(since + MAX_SETTLING) =>
            {
                let is_recovery = std::mem::replace(&mut self.has_been_up, true);
                self.phase =
                    Phase::Up { trusted_from: if is_recovery { now + STALE_TIME } else { now } };
                Some(Health::Up)
            }
            Phase::Settling { .. } | Phase::Up { .. } => None,
        }
    }
}

fn routes_received(site: &Site, probe: Probe) -> Result<u64, String> {
    let mut neighbors = probe?;
    neighbors.retain(|neighbor| {
        neighbor.is_established
            && neighbor.address.is_none_or(|address| !site.host_vteps.contains(&address))
    });
    if neighbors.is_empty() {
        return Err(
            "FRR has no EVPN session with the fabric; see `vtysh -c 'show bgp l2vpn evpn summary'`, \
             and `show bfd peers`: FRR 10.3 opens no session while its BFD is down"
                .into(),
        );
    }
    if neighbors.iter().all(|neighbor| neighbor.sent == 0)
        && site.bridges.values().any(|bridge| bridge.vni.is_some())
    {
        return Err("FRR advertises no EVPN route; it needs advertise-all-vni, and a policy that lets routes out".into());
    }
    Ok(neighbors.iter().fold(0, |sum, neighbor| sum.saturating_add(neighbor.received)))
}
