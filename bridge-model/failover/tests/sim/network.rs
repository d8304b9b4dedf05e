//! Three separate networks: management, the underlay, and the switch between the trunks.

use std::rc::Rc;

use failover::claims::{Destination, Source};
use failover::heartbeat::Heartbeat;
use failover::probing::Probe;

use crate::disk::Identity;
use crate::faults::{Kind, OF_A_PORT};
use crate::paths::Message;
use crate::process::Task;
use crate::site::{self, Bfd, EXTERNAL, HOSTS, Layout, TRUNK, VOTERS};
use crate::support::{MS, Random};
use crate::traffic::{BROADCAST, FABRIC, Frame};
use crate::tree::Payload;
use crate::workers::{Ingress, Mark};
use crate::world::{Host, SimEvent, World};

/// How long BFD takes to declare a peer down.
const BFD_DETECTION: u64 = 300 * MS;

impl World {
    /// Whether `host` is reachable by IP. A cloned host is not, because it uses the addresses of the original.
    fn has_own_address(&self, host: usize) -> bool {
        self.hosts[host].disk.name == host
    }

    pub(crate) fn is_partitioned(&self, from: usize, to: usize) -> bool {
        self.has(from, &[Kind::Partition, Kind::Mute, Kind::Cut(to)])
            || self.has(to, &[Kind::Partition, Kind::Deaf])
    }

    pub(crate) fn management_passes(&self, from: usize, to: usize) -> bool {
        let is_attached = |host| self.has_own_address(host) && !self.has(host, &[Kind::Management]);
        is_attached(from) && is_attached(to) && !self.is_partitioned(from, to)
    }

    /// Whether the host's underlay works in the direction that the fault `one_way` would cut.
    fn underlay_works(&self, host: usize, one_way: Kind) -> bool {
        self.is_running(host)
            && self.has_own_address(host)
            && !self.has(host, &[Kind::Dark, Kind::Blackhole, Kind::StalledWorkers, one_way])
    }

    fn is_cut_off(&self, from: usize, to: usize) -> bool {
        let is_racked = |at| at < HOSTS && self.has(at, &[Kind::UnderlayRack]);
        from + to == 1 && self.has(from, &[Kind::ToSibling]) || is_racked(from) != is_racked(to)
    }

    pub(crate) fn underlay_passes(&self, from: usize, to: usize) -> bool {
        self.underlay_works(from, Kind::UnderlayMute)
            && self.underlay_works(to, Kind::UnderlayDeaf)
            && !self.is_cut_off(from, to)
    }

    pub(crate) fn has_underlay(&self, host: usize) -> bool {
        self.underlay_passes(host, host) && !self.has(host, &[Kind::UnderlayRack])
    }

    pub(crate) fn share_key(&self, one: usize, other: usize) -> bool {
        let cluster =
            |host: usize| self.hosts[host].disk.identity.map(|Identity { cluster, .. }| cluster);
        cluster(one) == cluster(other)
    }

    /// Whether a claim of either host reaches the other in a way that the receiver can verify.
    pub(crate) fn are_in_contact(&self, one: usize, other: usize) -> bool {
        let by_management =
            self.management_passes(one, other) && self.management_passes(other, one);
        let has_port = |host| self.has_trunk(host) && !self.has(host, &OF_A_PORT);
        let by_trunk = self.plan.layout != Layout::Mlag && has_port(one) && has_port(other);
        self.has_underlay(one) && self.has_underlay(other)
            || self.share_key(one, other) && (by_management || by_trunk)
    }

    /// Delivers a datagram that is sealed with the sender's key.
    fn deliver(&mut self, from: usize, to: usize, task: Task) {
        let is_lost = self.has(from, &[Kind::Loss]) && self.random.below(5) == 0;
        if !self.share_key(from, to) || is_lost {
            return;
        }
        if let Task::Datagram(datagram) = &task
            && let Message::Heartbeat(heartbeat) = &datagram.message
            && self.may_wait(heartbeat)
            && let Some(process) =
                self.hosts[to].process.as_mut().filter(|it| it.sends_heartbeats())
        {
            return process.queue_heartbeat(datagram.path, Heartbeat::clone(heartbeat));
        }
        match self.extra_delay(from, &task) {
            Some(0) => self.transmit(SimEvent::Task(to, None, task)),
            Some(delay) => self.at(self.now + delay, SimEvent::Task(to, None, task)),
            None => {}
        }
    }

    /// Returns the delay that [`Kind::Noise`] causes for a datagram; `None` if the datagram is lost.
    fn extra_delay(&self, from: usize, task: &Task) -> Option<u64> {
        let losses = self.hosts[from].faults.iter().filter_map(|kind| match kind {
            Kind::Noise(percent) => Some(*percent),
            _ => None,
        });
        let (Some(loss), Task::Datagram(datagram)) = (losses.max(), task) else { return Some(0) };
        if !matches!(datagram.message, Message::Heartbeat(_)) {
            return Some(0);
        }
        // Both copies of a heartbeat have the same tag, so they get the same result.
        let mut random = Random::new(datagram.tag);
        let delay = if random.below(100) < 3 { random.between(MS * 3 / 10, 40 * MS) } else { 0 };
        (random.below(100) >= loss).then_some(delay)
    }

    pub(crate) fn send_by_management(&mut self, from: usize, to: usize, task: Task) {
        if self.management_passes(from, to) {
            self.deliver(from, to, task);
        }
    }

    pub(crate) fn send_by_underlay(&mut self, from: usize, to: usize, task: Task) {
        if self.underlay_passes(from, to) && !self.is_partitioned(from, to) {
            self.deliver(from, to, task);
        }
    }

    pub(crate) fn send_claim(&mut self, from: usize, to: &Destination, payload: Rc<[u8]>) {
        match to {
            Destination::Management(host) => {
                let to = site::index_of(host);
                self.send_by_management(from, to, Task::Claim(Source::Management, payload));
            }
            Destination::Underlay(address) => {
                let to = site::index_at(*address);
                if self.underlay_passes(from, to) {
                    let task = Task::Claim(Source::Underlay(site::vtep(from)), payload);
                    self.transmit(SimEvent::Task(to, None, task));
                }
            }
            Destination::Trunk(trunk, vid) if self.plan.tree.is_some() => {
                self.leave_host(
                    from,
                    site::interface_of(trunk),
                    Payload::Claim(site::vlan(*vid), payload),
                );
            }
            Destination::Trunk(_, vid) => {
                let vlan = site::vlan(*vid);
                self.flood_claim(from, vlan, &payload);
                self.trunk_claims.push((vlan, payload));
            }
        }
    }

    pub(crate) fn is_external(&self, location: usize) -> bool {
        self.plan.vteps().contains(&location)
    }

    pub(crate) fn tunnel(&mut self, from: usize, to: usize, mark: Mark, frame: Frame) {
        if !self.is_external(from) && !self.underlay_works(from, Kind::UnderlayMute) {
            return;
        }
        if self.is_cut_off(from, to) {
            return;
        }
        if self.plan.learning_vteps().contains(&to) {
            self.reach_vtep(from, to, frame);
        } else if self.is_external(to) {
            self.ledger.arrive(to, frame);
        } else if self.underlay_works(to, Kind::UnderlayDeaf) {
            self.transmit(SimEvent::Task(
                to,
                None,
                Task::Frame(Ingress::Tunnel(from, mark), frame),
            ));
        }
    }

    /// Sends a frame from the external VTEP to the anycast address, which the underlay routes to a random gateway that
    /// is reachable and not drained.
    pub(crate) fn send_to_anycast(&mut self, frame: Frame) {
        let is_next_hop = |host: &usize| self.has_underlay(*host) && !self.is_drained(*host);
        let next_hops: Vec<usize> = self.plan.layout.gateways().filter(is_next_hop).collect();
        let gateway = (!next_hops.is_empty()).then(|| self.random.pick(&next_hops));
        for to in
            gateway.into_iter().chain((VOTERS..HOSTS).filter(|_| frame.destination == BROADCAST))
        {
            self.tunnel(EXTERNAL, to, Mark::default(), frame);
        }
    }

    pub(crate) fn has_bfd(&self, host: usize, peer: usize) -> bool {
        let are_gateways = self.plan.layout.gateways().contains(&host.max(peer));
        self.plan.bfd == Bfd::All || self.plan.bfd == Bfd::Gateways && are_gateways
    }

    /// Returns whether `host` sees its BFD session to `peer` as up, if they have one. The two ends come up at different
    /// times, further apart on slow timers.
    pub(crate) fn bfd(&mut self, host: usize, peer: usize) -> Option<bool> {
        if !self.has_bfd(host, peer) {
            return None;
        }
        let works = self.underlay_passes(host, peer) && self.underlay_passes(peer, host);
        let Host { bfd, bfd_changed_at, .. } = &mut self.hosts[host];
        let (is_up, follows_at) = &mut bfd[peer];
        if *is_up == works {
            *follows_at = None;
            return Some(works);
        }
        let delay = if works {
            self.plan.scaled(self.random.pick(&[0, 250])) + self.random.below(50 * MS)
        } else {
            BFD_DETECTION
        };
        if self.now >= *follows_at.get_or_insert(self.now + delay) {
            (*is_up, bfd_changed_at[peer]) = (works, self.now);
        }
        Some(*is_up)
    }

    /// Whether the host's trunk has carrier. The link watchdog takes the trunk of a dead process down.
    pub(crate) fn has_trunk(&self, host: usize) -> bool {
        let is_gateway = self.plan.layout.gateways().contains(&host);
        is_gateway && self.is_running(host) && !self.has(host, &[Kind::Trunk])
    }

    pub(crate) fn lose_carrier(&mut self, host: usize) {
        if self.plan.layout != Layout::Mlag {
            self.switch.lose_carrier(host);
        }
    }

    pub(crate) fn flood_probe(&mut self, from: usize, probe: Probe) {
        if self.is_throttled(from) {
            return;
        }
        for host in self.receivers(from, site::vlan(probe.vid), None) {
            self.transmit(SimEvent::Task(host, None, Task::Probe(TRUNK, probe)));
        }
    }

    pub(crate) fn flood_claim(&mut self, from: usize, vlan: usize, payload: &Rc<[u8]>) {
        if from < HOSTS && self.is_throttled(from) {
            return;
        }
        for host in self.receivers(from, vlan, None) {
            let trunk = self.plan.layout.trunk(self.hosts[host].disk.name);
            let task = Task::Claim(Source::Trunk(trunk, site::vids()[vlan]), Rc::clone(payload));
            self.transmit(SimEvent::Task(host, None, task));
        }
    }

    pub(crate) fn switch(&mut self, from: usize, frame: Frame) {
        if self.ledger.is_looping(frame) {
            return;
        }
        // A frame that cannot leave its rack is flooded there.
        let (port, is_taken) = (self.switch_port(from), self.switch_takes(from, frame.vlan));
        let known = is_taken.then(|| self.switch.learn_and_look_up(port, frame)).flatten();
        if from == FABRIC && known.is_none() {
            self.ledger.flood(frame);
        }
        let is_own_copy = from == FABRIC && frame.destination == BROADCAST;
        if is_taken && !is_own_copy && known.is_none_or(|port| port == FABRIC) {
            self.ledger.arrive(FABRIC, frame);
        }
        for host in self.receivers(from, frame.vlan, known) {
            self.transmit(SimEvent::Task(host, None, Task::Frame(Ingress::Trunk(TRUNK), frame)));
        }
    }

    /// Returns the switch port of a location. In mode `mlag` all trunks share port 0.
    fn switch_port(&self, location: usize) -> usize {
        if self.plan.layout == Layout::Mlag && location != FABRIC { 0 } else { location }
    }

    fn switch_takes(&self, from: usize, vlan: usize) -> bool {
        from == FABRIC || self.has_trunk(from) && self.port_takes(from, vlan)
    }

    /// Returns the hosts to which the switch sends a frame: the `known` port, or all ports if it is unknown.
    fn receivers(&mut self, from: usize, vlan: usize, known: Option<usize>) -> Vec<usize> {
        let is_lag = self.plan.layout == Layout::Mlag;
        let is_taken = self.switch_takes(from, vlan);
        let neighbour = self.plan.neighbour(from).filter(|_| self.has_trunk(from));
        let receives = |&host: &usize| {
            let port = self.switch_port(host);
            port != self.switch_port(from)
                && known.is_none_or(|known| known == port)
                && self.has_trunk(host)
                && (neighbour == Some(host) || is_taken && self.port_delivers(from, host, vlan))
                && (!is_lag || self.data_plane(host).is_some_and(|plane| plane.hold.is_none()))
        };
        let hosts: Vec<usize> = (0..HOSTS).filter(receives).collect();
        if is_lag && !hosts.is_empty() { vec![self.random.pick(&hosts)] } else { hosts }
    }
}
