//! The state that a host has received from its controller.

use std::collections::{BTreeMap, BTreeSet};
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
use crate::{Event, Health, NextHop, Owner, RemoteMac, Sessions, Site, Update, Zone, limits};

/// The state of one host in one zone. It outlives the sessions of its controller.
#[derive(Debug)]
pub struct Fabric {
    pub(crate) zone: Zone,
    /// This host's part of the site, as sent to the controller.
    pub(crate) site: Site,
    pub(crate) vnis: Facts<Name, Vni, { limits::VNIS }>,
    pub(crate) bound: Facts<Name, Vni, { limits::VNIS }>,
    pub(crate) peers: Facts<(Vni, IpAddr), (), { limits::PEERS }>,
    pub(crate) routes: Facts<IpNet, Vec<NextHop>, { limits::ROUTES }>,
    pub(crate) reported: Facts<String, String, { limits::PROBLEMS }>,
    pub(crate) macs: Macs,
    /// The owner of each IP address that this host advertises.
    addresses: BTreeMap<(Vni, IpAddr), Owner>,
    pub(crate) derived: Derived,
    /// Whether `derived` must be recomputed.
    pub(crate) is_outdated: bool,
    /// Events queued for the controller; `None` without a session.
    pub(crate) outbox: Option<Outbox>,
    progress: Progress,
    health: Health,
    sessions: Option<Sessions>,
    /// Whether `health` was set by an earlier session.
    is_health_inherited: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Starting,
    Synced,
    Resyncing,
}

/// Sizes of the fabric state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counts {
    /// Number of external VTEPs.
    pub vteps: usize,
    /// Number of MACs received from the controller.
    pub remote_macs: usize,
    /// Number of remote MACs installed behind a peer.
    pub active_macs: usize,
    /// Number of MACs advertised to the controller.
    pub local_macs: usize,
    /// Number of routes.
    pub routes: usize,
}

/// Truncates and escapes a controller's text for use in a log line.
fn sanitize(text: &str) -> String {
    Escaped(&text.chars().take(limits::TEXT).collect::<String>()).to_string()
}

impl Fabric {
    pub(crate) fn new(zone: Zone) -> Self {
        Self {
            site: zone.site.clone(),
            zone,
            vnis: Facts::default(),
            bound: Facts::default(),
            peers: Facts::default(),
            routes: Facts::default(),
            reported: Facts::default(),
            macs: Macs::default(),
            addresses: BTreeMap::new(),
            derived: Derived::default(),
            is_outdated: true,
            outbox: None,
            progress: Progress::Starting,
            health: Health::Up,
            sessions: None,
            is_health_inherited: false,
        }
    }

    pub(crate) fn begin_session(&mut self) {
        let outbox = self.outbox.insert(Outbox::new(&self.macs.local));
        outbox.addresses.extend(self.addresses.iter().map(|(key, mac)| (*key, Some(*mac))));
        self.is_health_inherited = true;
        self.update(Update::Resync);
    }

    /// Ends the session for the reason `why`. The controller's state stays in force.
    pub fn end_session(&mut self, why: &str) {
        self.outbox = None;
        self.sessions = None;
        if !matches!(self.health, Health::Down(_)) {
            self.health = Health::Stale(sanitize(why));
        }
    }

    pub(crate) fn update(&mut self, update: Update) {
        match update {
            Update::Resync => self.resync(),
            Update::Synced => self.sweep(),
            Update::Vni { bridge, vni } => self.is_outdated |= self.vnis.set(bridge, vni),
            Update::Bound(bridge, vni) => self.is_outdated |= self.bound.set(bridge, vni),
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
                    Health::Stale(why) => Health::Stale(sanitize(&why)),
                    Health::Down(why) => Health::Down(sanitize(&why)),
                };
            }
            Update::Sessions(sessions) => self.sessions = sessions,
            Update::Problem { subject, message } => {
                self.reported.set(sanitize(&subject), message.as_deref().map(sanitize));
            }
        }
    }

    /// Normalises a remote MAC. VTEPs of Sluice hosts are dropped, because hosts exchange their own MACs by MAC sync.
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
        self.bound.begin_round();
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
        self.is_outdated |= !self.bound.sweep().is_empty();
        self.reported.sweep();
        self.macs.sweep();
    }

    pub(crate) fn queue_site_event(&mut self) {
        if let Some(outbox) = &mut self.outbox {
            outbox.is_site_due = true;
        }
    }

    /// Sets whether the host can deliver or forward traffic sent to its anycast address.
    pub fn set_ready(&mut self, is_ready: bool) {
        let attracts = is_ready && self.site.vtep != self.site.own_vtep && !self.is_down();
        if std::mem::replace(&mut self.site.attracts, attracts) != attracts {
            self.queue_site_event();
        }
    }

    /// Sets or removes the owner of an IP address. The controller is told even if the owner is the same, because that
    /// outdates a route from elsewhere.
    pub fn set_address(&mut self, key: (Vni, IpAddr), owner: Option<Owner>) {
        match owner {
            Some(owner) => self.addresses.insert(key, owner),
            None => self.addresses.remove(&key),
        };
        if let Some(outbox) = &mut self.outbox {
            outbox.addresses.insert(key, owner);
        }
    }

    /// Removes the IP addresses of the VNIs that `is_gone` selects.
    pub fn remove_addresses(&mut self, is_gone: impl Fn(Vni) -> bool) {
        let gone: Vec<_> = self.addresses.keys().filter(|key| is_gone(key.0)).copied().collect();
        for key in gone {
            self.set_address(key, None);
        }
    }

    pub(crate) fn has_events(&self) -> bool {
        self.outbox.as_ref().is_some_and(|outbox| outbox.has_events(self.macs.is_complete))
    }

    pub(crate) fn events(&mut self) -> Vec<Event> {
        let outbox = self.outbox.as_mut();
        outbox.map_or_default(|outbox| outbox.take(&self.site, self.macs.is_complete))
    }

    pub const fn zone(&self) -> &Zone {
        &self.zone
    }

    /// Returns this host's part of the site, as sent to the controller.
    pub const fn site(&self) -> &Site {
        &self.site
    }

    /// Whether the controller has completed its sync.
    pub fn is_synced(&self) -> bool {
        self.progress == Progress::Synced
    }

    /// Whether the [health](Self::health) is down.
    pub fn is_down(&self) -> bool {
        self.progress == Progress::Starting || matches!(self.health, Health::Down(_))
    }

    /// Returns the health that the controller reported, except that it is down until the first sync completes.
    pub fn health(&self) -> Health {
        match (self.progress, self.health.clone()) {
            (Progress::Starting, Health::Up) => {
                Health::Down("it has not synchronised yet".to_owned())
            }
            (Progress::Starting, Health::Stale(why)) => Health::Down(why),
            (_, health) => health,
        }
    }

    /// Returns the numbers of BGP sessions, if the controller reports them.
    pub const fn sessions(&self) -> Option<Sessions> {
        self.sessions
    }

    /// Returns the sizes of the state.
    pub fn counts(&self) -> Counts {
        Counts {
            vteps: self.derived.learned.tunnels.len(),
            remote_macs: self.macs.remote.len(),
            active_macs: self.macs.active.len(),
            local_macs: self.macs.local.len(),
            routes: self.routes.len(),
        }
    }

    /// Iterates over the peers in `range`, in ascending order.
    pub fn peers(
        &self,
        range: impl RangeBounds<(Vni, IpAddr)>,
    ) -> impl Iterator<Item = (Vni, IpAddr)> {
        self.peers.range(range).map(|(key, ())| *key)
    }

    /// Iterates over the routes in `range`, in ascending order.
    pub fn routes(
        &self,
        range: impl RangeBounds<IpNet>,
    ) -> impl Iterator<Item = (&IpNet, &Vec<NextHop>)> {
        self.routes.range(range)
    }
}

/// Keeps the `limit` lowest distinct values, so that the result is independent of input order.
fn at_most<T: Ord>(values: Vec<T>, limit: usize) -> Vec<T> {
    let mut lowest: Vec<T> = BTreeSet::from_iter(values).into_iter().take(limit).collect();
    lowest.shrink_to_fit();
    lowest
}
