//! Judges FRR: whether the fabric knows this host, and whether an absence from the mirror means anything.

use std::net::IpAddr;
use std::time::Duration;

use fabric::{Health, Site};

/// The first routes have all arrived when none has for so long. End-of-RIB is optional, and says nothing of zebra's queue.
pub(super) const QUIET: Duration = Duration::from_secs(2);
/// A large fabric is never quiet.
pub(super) const MAX_SETTLING: Duration = Duration::from_secs(30);
/// How long the other sessions get to follow the first after an outage: more than the retry time of FRR's profile `datacenter`.
pub(super) const STALE_TIME: Duration = Duration::from_secs(15);

/// An established EVPN session, with its counts of routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Neighbor {
    /// An unnumbered one has none.
    pub address: Option<IpAddr>,
    pub received: u64,
    pub sent: u64,
}

/// FRR's sessions, or why it does not follow the mirror.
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
    last_news: Duration,
    told: Option<Health>,
}

impl Bgp {
    pub(super) fn note_news(&mut self, now: Duration) {
        self.last_news = now;
    }

    /// Whether what the mirror lacks has been withdrawn by its owner.
    pub(super) fn is_trusted(&self, now: Duration) -> bool {
        matches!(self.phase, Phase::Up { trusted_from } if now >= trusted_from)
    }

    /// Returns the health if it has changed.
    pub(super) fn probe(&mut self, now: Duration, site: &Site, probe: Probe) -> Option<Health> {
        let health = match routes_received(site, probe) {
            Ok(received) => self.settle(now, received)?,
            Err(fault) => {
                self.phase = Phase::Down;
                Health::Down(fault)
            }
        };
        (self.told.replace(health.clone()).as_ref() != Some(&health)).then_some(health)
    }

    fn settle(&mut self, now: Duration, received: u64) -> Option<Health> {
        if std::mem::replace(&mut self.received, received) != received {
            self.note_news(now);
        }
        match self.phase {
            Phase::Down => {
                self.phase = Phase::Settling { since: now };
                self.note_news(now);
                // A restart of the adapter beside a healthy FRR must move no VLAN.
                self.told
                    .as_ref()
                    .map(|_| Health::Down("BGP is up, and routes are still arriving".into()))
            }
            Phase::Settling { since }
                if now >= (self.last_news + QUIET).min(since + MAX_SETTLING) =>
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
    if site.vtep.is_ipv6() {
        return Err(format!(
            "EVPN needs an IPv4 VTEP, not {}; set ipVersion: ipv4 on tunnelZones/{}",
            site.vtep, site.zone
        ));
    }
    let mut neighbors = probe?;
    neighbors.retain(|neighbor| {
        neighbor.address.is_none_or(|address| !site.host_vteps.contains(&address))
    });
    if neighbors.is_empty() {
        return Err(
            "FRR has no EVPN session with the fabric; see `vtysh -c 'show bgp l2vpn evpn summary'`"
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
