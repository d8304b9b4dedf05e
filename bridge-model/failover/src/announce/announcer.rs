//! Turns rounds and stray frames into paced RARP frames.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::topology::LinkKey;
use bridge_model::types::{BridgePortId, Fid, IndividualMac, Name};

use super::queue::{Audience, Job, Pacer, Priority, Queue, Rarp, Target};
use super::targets::LinkPorts;
use super::{KnownMac, KnownMacs, Place, Round, RoundId, Schedule, Scope, Sender, Site, Stray};
use crate::timing::Timing;
use crate::vids::Vids;

/// This host's knowledge at one moment.
#[derive(Clone, Copy)]
pub struct Present<'a> {
    pub site: Site<'a>,
    /// The VIDs that the workers forward, and that are [announceable](crate::gateway::Gateway::announceable).
    pub forwarded: &'a Vids,
    /// Looks a MAC up in the MAC table.
    pub port_of: &'a dyn Fn(Fid, IndividualMac) -> Option<BridgePortId>,
}

impl std::fmt::Debug for Present<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Present").field("forwarded", self.forwarded).finish_non_exhaustive()
    }
}

fn has(vids: &Vids, link: &LinkKey) -> bool {
    vids.get(&link.gateway_bridge).is_some_and(|vids| vids.contains(link.vid))
}

/// The announcements that this host has yet to send.
#[derive(Debug)]
pub struct Announcer {
    pace: Duration,
    queue: Queue,
    /// The rounds whose end has not been reported.
    rounds: BTreeSet<RoundId>,
    repairs: Pacer,
    /// When each stray was last repaired.
    repaired: BTreeMap<Stray, Duration>,
}

impl Announcer {
    /// Creates an announcer that leaves `pace` between two frames to one receiver.
    pub fn new(pace: Duration) -> Self {
        let (queue, repairs) = (Queue::new(pace), Pacer::default());
        Self { pace, queue, rounds: BTreeSet::new(), repairs, repaired: BTreeMap::new() }
    }

    /// Queues a round. `watch` is called for each MAC of the table that a [watched](Round::is_watched) round has for a
    /// switch, and returns whether a frame for it has arrived since an earlier round.
    pub fn add(
        &mut self,
        site: Site<'_>,
        round: &Round,
        macs: &KnownMacs,
        mut watch: impl FnMut(Fid, IndividualMac) -> bool,
    ) {
        self.rounds.insert(round.id);
        if round.scope == Scope::All && round.number == 0 {
            self.queue.retain(|job| {
                !has(&round.forwarded, &job.link) && !has(&round.elsewhere, &job.link)
            });
        }
        let priority = match round.number {
            0 => Priority::First,
            1..Schedule::QUICK_ROUNDS => Priority::Quick,
            _ => Priority::Repeat,
        };
        let peers = if let Scope::Peers(peers) = &round.scope { Some(peers) } else { None };
        let is_in_scope = |name: &Name| peers.is_none_or(|peers| peers.contains(name));
        let needs_lease = round.scope != Scope::Mlag;
        let of_round = |job| Job { round: Some(round.id), needs_lease, ..job };
        let guestless = self.queue.jobs_of(Priority::Guestless);
        let waiting: BTreeSet<_> =
            guestless.map(|job| (job.link.clone(), Arc::clone(&job.ports))).collect();
        for (ports, macs) in links(site, &round.forwarded, macs) {
            let behind = peers.map(|peers| ports.tunnels(peers));
            let mut is_wanted = |known: &KnownMac| match (&behind, known.port()) {
                (Some(tunnels), port) => tunnels.iter().any(|(id, _)| Some(*id) == port),
                (None, Some(_)) if round.is_watched() => {
                    !(watch(ports.fid, known.mac) && round.skips_reached)
                }
                (None, _) => round.scope == Scope::All,
            };
            let outside = macs.iter().filter(|known| ports.is_outside(known) && is_wanted(known));
            self.queue
                .push(priority, of_round(job(&ports, Audience::Switch, &ports.trunks, outside)));

            let servers: Vec<_> =
                macs.iter().filter(|known| ports.is_behind_trunk(known)).collect();
            if servers.is_empty() {
                continue;
            }
            let inhabited: BTreeSet<_> = macs.iter().filter_map(KnownMac::likely_port).collect();
            let (with_guests, others): (Vec<_>, Vec<_>) =
                ports.vteps(is_in_scope).into_iter().partition(|(id, _)| inhabited.contains(id));
            let to =
                |vteps: &[Target]| job(&ports, Audience::Vteps, vteps, servers.iter().copied());
            self.queue.push(priority, of_round(to(&with_guests)));
            // No round waits for the other VTEPs, so their earlier job may still run.
            let rest = Job { needs_lease, ..to(&others) };
            if !waiting.contains(&(rest.link.clone(), Arc::clone(&rest.ports))) {
                self.queue.push(Priority::Guestless, rest);
            }
        }
        for (ports, macs) in links(site, &round.elsewhere, macs) {
            let vms = macs.iter().filter(|known| ports.is_own_vm(known));
            let job = job(&ports, Audience::Gateways, &ports.gateways(is_in_scope), vms);
            self.queue.push(priority, Job { round: Some(round.id), ..job });
        }
    }

    /// Corrects the entries that led the senders of `strays` to the wrong gateway, as far as this host can vouch for
    /// the MACs. Repairs take at most half of one receiver's rate, so that rounds go on beside them.
    pub fn repair(&mut self, now: Duration, present: Present<'_>, strays: Vec<Stray>) {
        self.repaired.retain(|_, at| now < *at + Timing::REPAIR_AGAIN);
        for stray in strays {
            if !self.repairs.is_free(now) || self.repaired.contains_key(&stray) {
                continue;
            }
            for job in repairs(present, &stray) {
                self.repairs.take(now, self.pace * 2, Timing::STRAY_REPORT);
                self.repaired.insert(stray.clone(), now);
                self.queue.push(Priority::Repair, job);
            }
        }
    }

    /// Takes the frames that are due, at most about `room`. It drops those whose MAC or VLAN has moved meanwhile.
    pub fn take_due(&mut self, now: Duration, room: usize, present: Present<'_>) -> Vec<Rarp> {
        let Present { site, forwarded, port_of } = present;
        let is_valid = |job: &Job| {
            let link = site.topology.vlan_links.get(&job.link);
            link.is_some_and(|link| link.bridge == job.bridge)
                && site.fid_of(&job.bridge) == Some(job.fid)
                && (!job.needs_lease || has(forwarded, &job.link))
        };
        let is_current = |job: &Job, known: &KnownMac| match port_of(job.fid, known.mac) {
            Some(port) => Some(port) == known.port(),
            // The VTEP's frames would be unknown unicast, which only the DF of an MLAG passes on.
            None => job.audience != Audience::Vteps || has(forwarded, &job.link),
        };
        self.queue.take_due(now, room, is_valid, is_current)
    }

    /// Whether a round has been added, and its end has not been reported.
    pub fn has_round(&self, id: RoundId) -> bool {
        self.rounds.contains(&id)
    }

    /// Takes the rounds that have reached the switches, and the VTEPs with guests.
    pub fn take_sent(&mut self) -> Vec<RoundId> {
        let is_sent = |id: &RoundId| self.queue.jobs().all(|job| job.round != Some(*id));
        let sent: Vec<_> = self.rounds.iter().copied().filter(is_sent).collect();
        self.rounds.retain(|id| !sent.contains(id));
        sent
    }

    pub fn is_idle(&self) -> bool {
        self.queue.priority().is_none()
    }

    /// Whether a quick round or a repair waits.
    pub fn is_hurried(&self) -> bool {
        self.queue.priority().is_some_and(|priority| priority < Priority::Repeat)
    }
}

/// Returns the VLAN links of `vids` whose bridges have MACs.
fn links<'a>(
    site: Site<'a>,
    vids: &'a Vids,
    macs: &'a KnownMacs,
) -> impl Iterator<Item = (LinkPorts<'a>, &'a Vec<KnownMac>)> {
    let links = vids.iter().flat_map(move |(gateway, vids)| site.links(gateway, vids));
    links.filter_map(move |(link, fid)| {
        macs.get(&fid).map(|macs| (LinkPorts::new(site, link, fid), macs))
    })
}

fn job<'m>(
    ports: &LinkPorts<'_>,
    audience: Audience,
    to: &[Target],
    macs: impl IntoIterator<Item = &'m KnownMac>,
) -> Job {
    Job {
        link: ports.link.key.clone(),
        bridge: ports.link.bridge.clone(),
        fid: ports.fid,
        audience,
        needs_lease: audience != Audience::Gateways,
        round: None,
        ports: to.iter().map(|(id, _)| *id).collect(),
        receivers: to.iter().map(|(_, receiver)| *receiver).collect(),
        macs: macs.into_iter().filter(|_| !to.is_empty()).copied().collect(),
    }
}

/// Returns the jobs that repair the sender of one stray frame.
fn repairs(Present { site, forwarded, port_of }: Present<'_>, stray: &Stray) -> Vec<Job> {
    let (index, mac) = (site.topology.index(), stray.mac);
    let all = &site.topology.vlan_links;
    let links: Vec<_> = match &stray.sender {
        Sender::Switch { gateway, vid } => {
            let first = LinkKey { gateway_bridge: gateway.clone(), vid: *vid, inner_vid: None };
            let links = all.range(first..).map(|(_, link)| link);
            links
                .take_while(|link| link.key.gateway_bridge == *gateway && link.key.vid == *vid)
                .collect()
        }
        Sender::Vtep { bridge, .. } => {
            index.links_of_bridge(bridge).filter_map(|key| all.get(key)).collect()
        }
    };
    let jobs = links.into_iter().filter_map(|link| {
        let fid = site.fid_of(&link.bridge)?;
        let known = KnownMac { mac, place: Place::Port(port_of(fid, mac)?) };
        let ports = LinkPorts::new(site, link, fid);
        let (audience, to) = match (&stray.sender, has(forwarded, &link.key)) {
            (Sender::Switch { .. }, true) if ports.is_outside(&known) => {
                (Audience::Switch, ports.trunks.clone())
            }
            (Sender::Switch { .. }, false) if ports.is_own_vm(&known) => {
                (Audience::Gateways, ports.gateways(|_| true))
            }
            (Sender::Vtep { tunnel, .. }, true) if ports.is_behind_trunk(&known) => {
                (Audience::Vteps, ports.tunnels([tunnel]))
            }
            _ => return None,
        };
        Some(job(&ports, audience, &to, [&known]))
    });
    jobs.collect()
}
