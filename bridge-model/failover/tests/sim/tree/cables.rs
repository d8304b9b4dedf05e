//! The cables and the pseudowire, and the workers' relay of BPDUs.

use bridge_model::compile::{Link, ReservedAction};
use bridge_model::types::InterfaceId;
use failover::claims::Source;

use super::protocol::BpduFrame;
use super::{DIRECT, Event, Payload};
use crate::faults::Kind;
use crate::process::Task;
use crate::site::{self, Layout, TRUNK, TRUNKS};
use crate::support::MS;
use crate::workers::Ingress;
use crate::world::{SimEvent, World};

/// The delay of a cable. It is constant, so that frames stay in order.
const DELAY: u64 = MS / 10;

impl World {
    /// The interface of `host` that is cabled to `switch`.
    fn interface_to(&self, switch: usize, host: usize) -> Option<InterfaceId> {
        match self.plan.layout {
            Layout::Ring => (host < DIRECT).then_some(TRUNKS[switch]),
            _ => (switch == host).then_some(TRUNK),
        }
    }

    fn switch_behind(&self, host: usize, interface: InterfaceId) -> Option<usize> {
        (0..2).find(|switch| self.interface_to(*switch, host) == Some(interface))
    }

    /// Whether a port has a cable to something that runs.
    pub(super) fn is_plugged(&self, switch: usize, port: usize) -> bool {
        let has_end =
            |at| !self.has(DIRECT, &[Kind::SwitchOff(at)]) && !self.has(port, &[Kind::Cable(at)]);
        has_end(switch)
            && match port {
                DIRECT => has_end(1 - switch),
                host => self.interface_to(switch, host).is_some() && self.has_trunk(host),
            }
    }

    pub(super) fn has_carrier(&self, switch: usize, port: usize) -> bool {
        let end = self.data_plane(port).zip(self.interface_to(switch, port));
        self.is_plugged(switch, port) && end.is_none_or(|(plane, id)| !plane.watch.is_bounced(id))
    }

    /// The carrier on each of a host's [`TRUNKS`], in any layout.
    pub(crate) fn trunk_links(&self, host: usize) -> [Link; 2] {
        TRUNKS.map(|id| {
            let is_up = match self.plan.tree.and_then(|_| self.switch_behind(host, id)) {
                Some(switch) => self.has_carrier(switch, host),
                None => id != TRUNK || !self.has(host, &[Kind::Trunk]),
            };
            if is_up { Link::Up } else { Link::Down }
        })
    }

    fn carry(&mut self, event: Event) {
        self.at(self.now + DELAY, SimEvent::Tree(event));
    }

    pub(super) fn leave_switch(&mut self, switch: usize, port: usize, payload: Payload) {
        if self.has_carrier(switch, port) && !self.has(port, &[Kind::CableFrom(switch)]) {
            self.carry(match self.interface_to(switch, port) {
                Some(interface) => Event::AtHost(port, interface, payload),
                None => Event::AtSwitch(1 - switch, DIRECT, payload),
            });
        }
    }

    fn workers_pass(&self, host: usize, interface: InterfaceId, payload: &Payload) -> bool {
        let own = self.hosts[host].clock.read(self.now);
        !self.has(host, &[Kind::StalledWorkers])
            && self
                .data_plane(host)
                .is_some_and(|plane| plane.watch.passes(own, interface, payload))
    }

    pub(crate) fn leave_host(&mut self, host: usize, interface: InterfaceId, payload: Payload) {
        if !self.workers_pass(host, interface, &payload) {
            return;
        }
        match self.switch_behind(host, interface) {
            Some(switch)
                if self.has_carrier(switch, host) && !self.has(host, &[Kind::CableTo(switch)]) =>
            {
                self.carry(Event::AtSwitch(switch, host, payload));
            }
            None if self.underlay_passes(host, 1 - host) => {
                self.carry(Event::AtHost(1 - host, interface, payload));
            }
            _ => {}
        }
    }

    pub(super) fn reach_host(&mut self, host: usize, interface: InterfaceId, payload: Payload) {
        if !self.workers_pass(host, interface, &payload) {
            return;
        }
        let task = match payload {
            Payload::Data(frame) => Task::Frame(Ingress::Trunk(interface), frame),
            Payload::Probe(probe) => Task::Probe(interface, probe),
            Payload::Claim(vlan, claim) => Task::Claim(
                Source::Trunk(site::trunk_on(host, interface), site::vids()[vlan]),
                claim,
            ),
            Payload::Bpdu(bpdu) => return self.relay(host, interface, bpdu),
        };
        self.run_task(host, None, task);
    }

    fn relay(&mut self, host: usize, interface: InterfaceId, bpdu: BpduFrame) {
        let image = std::rc::Rc::clone(&self.data_plane(host).unwrap().workers.images[0]);
        let Some(table) = image.tables.interfaces.get(interface.index()).map(|one| &one.reserved)
        else {
            return;
        };
        let vid = match bpdu {
            BpduFrame::Single(tree, _) if self.setup().has_two_trees() => Some(site::vids()[tree]),
            BpduFrame::Foreign { .. } => Some(site::vids()[0]),
            _ => None,
        };
        let action = if vid.is_some() { table.pvst } else { table.link_local[0] };
        let own = self.hosts[host].clock.read(self.now);
        let is_relayed = matches!(action, ReservedAction::Relay(_))
            && self.data_plane(host).unwrap().watch.relays(own, interface);
        for to in table.relay.iter().filter(|_| is_relayed) {
            if vid.is_none_or(|vid| to.vids.contains(vid)) {
                self.leave_host(host, to.interface, Payload::Bpdu(bpdu));
            }
        }
        if matches!(action, ReservedAction::Relay(Some(_)) | ReservedAction::Consume(_)) {
            let forms = [bpdu, bpdu.with_topology_change()]
                .map(|it| (it.to_bytes(self.setup().version, vid), it));
            let frame = forms[0].0.clone();
            self.switches.punted.extend(forms);
            self.run_task(host, None, Task::Bpdu { interface, frame, is_relayed });
        }
    }

    /// Sends a BPDU that was punted before.
    pub(crate) fn send_bpdu(&mut self, host: usize, interface: InterfaceId, frame: &[u8]) {
        self.leave_host(host, interface, Payload::Bpdu(self.switches.punted[frame]));
    }
}
