//! All that one controller has told a host.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::RangeBounds;

use bridge_model::text::Escaped;
use bridge_model::topology::unfit_for_host;
use bridge_model::types::{Name, Vni};
use ipnet::IpNet;

use crate::facts::Facts;
use crate::macs::Macs;
use crate::outbox::Outbox;
use crate::tunnels::Derived;
use crate::{Event, Health, NextHop, RemoteMac, Site, Update, Zone, limits};

/// The state of one host in one zone. It outlives the sessions of its controller.
#[derive(Debug)]
pub struct Fabric {
    pub(crate) zone: Zone,
    /// What the controller is told.
    pub(crate) site: Site,
    pub(crate) vnis: Facts<Name, Vni, { limits::VNIS }>,
    pub(crate) peers: Facts<(Vni, IpAddr), (), { limits::PEERS }>,
    pub(crate) routes: Facts<IpNet, Vec<NextHop>, { limits::ROUTES }>,
    pub(crate) reported: Facts<String, String, { limits::PROBLEMS }>,
    pub(crate) macs: Macs,
    pub(crate) derived: Derived,
    /// `derived` has to be made again.
    pub(crate) is_outdated: bool,
    /// `None` without a session.
    pub(crate) outbox: Option<Outbox>,
    progress: Progress,
    health: Health,
    /// `health` is that of an earlier session.
    is_health_inherited: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Starting,
    Synced,
    Resyncing,
}

/// How much a host knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counts {
    /// External VTEPs.
    pub vteps: usize,
    /// MACs from the controller.
    pub remote_macs: usize,
    /// Those of them that were placed behind a peer.
    pub active_macs: usize,
    /// MACs for the controller.
    pub local_macs: usize,
    /// Routes.
    pub routes: usize,
}

/// A controller's text, fit for a log line.
fn tame(text: &str) -> String {
    Escaped(&text.chars().take(limits::TEXT).collect::<String>()).to_string()
}

impl Fabric {
    pub(crate) fn new(zone: Zone) -> Self {
        Self {
            site: zone.site.clone(),
            zone,
            vnis: Facts::default(),
            peers: Facts::default(),
            routes: Facts::default(),
            reported: Facts::default(),
            macs: Macs::default(),
            derived: Derived::default(),
            is_outdated: true,
            outbox: None,
            progress: Progress::Starting,
            health: Health::Up,
            is_health_inherited: false,
        }
    }

    pub(crate) fn begin_session(&mut self) {
        self.outbox = Some(Outbox::new(&self.macs.local));
        self.is_health_inherited = true;
        self.update(Update::Resync);
    }

    /// The controller is gone, for this reason. What it has told stays in force.
    pub fn end_session(&mut self, why: &str) {
        self.outbox = None;
        if !matches!(self.health, Health::Down(_)) {
            self.health = Health::Stale(tame(why));
        }
    }

    pub(crate) fn update(&mut self, update: Update) {
        match update {
            Update::Resync => self.resync(),
            Update::Synced => self.sweep(),
            Update::Vni { bridge, vni } => self.is_outdated |= self.vnis.set(bridge, vni),
            Update::Peer(_, vtep) if self.zone.site.host_vteps.contains(&vtep) => {}
            Update::Peer(vni, vtep) => self.is_outdated |= self.peers.set((vni, vtep), Some(())),
            Update::PeerGone(vni, vtep) => self.is_outdated |= self.peers.set((vni, vtep), None),
            Update::Mac(vni, mac, remote) => self.macs.set((vni, mac.get()), self.external(remote)),
            Update::MacGone(vni, mac) => self.macs.set((vni, mac.get()), None),
            Update::Route(to, via) => {
                let via = at_most(via, limits::PATHS);
                self.is_outdated |= self.routes.set(to.trunc(), (!via.is_empty()).then_some(via));
            }
            Update::Health(health) => {
                self.is_health_inherited = false;
                self.health = match health {
                    Health::Up => Health::Up,
                    Health::Stale(why) => Health::Stale(tame(&why)),
                    Health::Down(why) => Health::Down(tame(&why)),
                };
            }
            Update::Problem { subject, message } => {
                self.reported.set(tame(&subject), message.as_deref().map(tame));
            }
        }
    }

    /// Hosts tell each other of their own MACs, so the controller's word on those does not count.
    fn external(&self, RemoteMac { mut vteps, mut ips }: RemoteMac) -> Option<RemoteMac> {
        vteps.retain(|vtep| !self.zone.site.host_vteps.contains(vtep));
        ips.retain(|ip| {
            matches!(ip, IpAddr::V6(v6) if v6.is_unicast_link_local())
                || unfit_for_host(ip).is_none()
        });
        let (vteps, ips) = (at_most(vteps, limits::PATHS), at_most(ips, limits::ADDRESSES));
        (!vteps.is_empty()).then_some(RemoteMac { vteps, ips })
    }

    fn resync(&mut self) {
        if self.progress == Progress::Synced {
            self.progress = Progress::Resyncing;
        }
        self.vnis.begin_round();
        self.peers.begin_round();
        self.routes.begin_round();
        self.reported.begin_round();
        self.macs.remote.begin_round();
    }

    fn sweep(&mut self) {
        if std::mem::replace(&mut self.progress, Progress::Synced) == Progress::Synced {
            return;
        }
        if std::mem::take(&mut self.is_health_inherited) {
            self.health = Health::Up;
        }
        self.is_outdated |=
            self.vnis.sweep().len() + self.peers.sweep().len() + self.routes.sweep().len() > 0;
        self.reported.sweep();
        self.macs.sweep();
    }

    pub(crate) fn tell_site(&mut self) {
        if let Some(outbox) = &mut self.outbox {
            outbox.is_site_due = true;
        }
    }

    /// Says whether the host could deliver or hand on what is sent to its anycast address.
    pub fn set_ready(&mut self, is_ready: bool) {
        let attracts = is_ready && self.site.vtep != self.site.own_vtep && !self.is_down();
        if std::mem::replace(&mut self.site.attracts, attracts) != attracts {
            self.tell_site();
        }
    }

    pub(crate) fn has_events(&self) -> bool {
        self.outbox.as_ref().is_some_and(|outbox| outbox.has_events(self.macs.is_complete))
    }

    pub(crate) fn events(&mut self) -> Vec<Event> {
        let outbox = self.outbox.as_mut();
        outbox.map(|outbox| outbox.take(&self.site, self.macs.is_complete)).unwrap_or_default()
    }

    /// The zone.
    pub const fn zone(&self) -> &Zone {
        &self.zone
    }

    /// What the controller is told of this host.
    pub const fn site(&self) -> &Site {
        &self.site
    }

    /// Whether the controller has told everything.
    pub fn is_synced(&self) -> bool {
        self.progress == Progress::Synced
    }

    /// Whether the [health](Self::health) is down.
    pub fn is_down(&self) -> bool {
        self.progress == Progress::Starting || matches!(self.health, Health::Down(_))
    }

    /// The controller's own word, except that a host is down until it has been told everything once.
    pub fn health(&self) -> Health {
        match (self.progress, self.health.clone()) {
            (Progress::Starting, Health::Up) => {
                Health::Down("it has not synchronised yet".to_owned())
            }
            (Progress::Starting, Health::Stale(why)) => Health::Down(why),
            (_, health) => health,
        }
    }

    /// How much is known.
    pub fn counts(&self) -> Counts {
        Counts {
            vteps: self.derived.learned.tunnels.len(),
            remote_macs: self.macs.remote.len(),
            active_macs: self.macs.active.len(),
            local_macs: self.macs.local.len(),
            routes: self.routes.len(),
        }
    }

    /// Peers, ascending.
    pub fn peers(
        &self,
        range: impl RangeBounds<(Vni, IpAddr)>,
    ) -> impl Iterator<Item = (Vni, IpAddr)> {
        self.peers.range(range).map(|(key, ())| *key)
    }

    /// Routes, ascending.
    pub fn routes(
        &self,
        range: impl RangeBounds<IpNet>,
    ) -> impl Iterator<Item = (&IpNet, &Vec<NextHop>)> {
        self.routes.range(range)
    }
}

/// The lowest distinct values, so that their order makes no difference.
fn at_most<T: Ord>(values: Vec<T>, limit: usize) -> Vec<T> {
    let mut lowest: Vec<T> = BTreeSet::from_iter(values).into_iter().take(limit).collect();
    lowest.shrink_to_fit();
    lowest
}
