//! The switches' trees and MAC tables.

use std::collections::BTreeMap;

use super::faults::Trees;
use super::protocol::{BpduFrame, Habits, Instance, PORTS, State, Version};
use super::{Event, Payload, SERVERS};
use crate::site;
use crate::support::MS;
use crate::world::{SimEvent, World};

/// The edge port of the servers, which always forwards.
pub(super) const EDGE: usize = PORTS;
/// The frames that the switches forward in a tick. It bounds the work of a storm.
const CAPACITY: u32 = 1000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    pub(super) version: Version,
    pub(super) habits: Habits,
    /// The root of the first tree.
    pub(super) root: usize,
    pub(super) trees: Trees,
    pub(super) costs: [u32; PORTS],
}

impl Setup {
    pub(super) fn has_two_trees(self) -> bool {
        self.trees != Trees::Common
    }
}

#[derive(Debug, Default)]
pub(crate) struct Switches {
    /// Each tree, on either switch.
    trees: Vec<[Instance; 2]>,
    /// The port of each switch, VLAN and MAC. Entries never age.
    macs: BTreeMap<(usize, usize, u8), usize>,
    /// The times at which a port has begun to forward.
    pub(super) openings: Vec<u64>,
    /// When a port last changed its state.
    pub(super) changed_at: u64,
    /// The BPDUs that gateways have got as bytes, and may send on.
    pub(super) punted: BTreeMap<Vec<u8>, BpduFrame>,
    /// The times at which the PVST+ frame of a third switch has gone round.
    pub(super) foreign_loops: Vec<u64>,
    load: u32,
    shown: BTreeMap<(usize, usize), [State; PORTS]>,
}

impl Switches {
    pub(crate) fn new(setup @ Setup { version, habits, root, costs, .. }: Setup) -> Self {
        let tree = |tree| {
            [0, 1].map(|at| Instance::new(version, habits, 1 + (at ^ root ^ tree) as u64, costs))
        };
        Self {
            trees: (0..=usize::from(setup.has_two_trees())).map(tree).collect(),
            ..Self::default()
        }
    }

    pub(super) fn state(&self, switch: usize, port: usize, vlan: usize) -> State {
        let ports = &self.trees[vlan % self.trees.len()][switch].ports;
        ports.get(port).map_or(State::Forwarding, |port| port.state)
    }

    /// The locations of the servers among which a switch has a MAC.
    pub(crate) fn edges_with(&self, vlan: usize, mac: u8) -> impl Iterator<Item = usize> {
        let has = move |switch: &usize| self.macs.get(&(*switch, vlan, mac)) == Some(&EDGE);
        (0..2).filter(has).map(|switch| SERVERS[switch])
    }

    pub(crate) fn ports_of(&self, vlan: usize, mac: u8) -> [Option<usize>; 2] {
        [0, 1].map(|switch| self.macs.get(&(switch, vlan, mac)).copied())
    }

    pub(crate) fn leave_edges(&mut self, vlan: usize, mac: u8) {
        self.macs.retain(|&(_, of, known), port| (of, known, *port) != (vlan, mac, EDGE));
    }

    pub(super) fn is_guarded(&self, switch: usize, port: usize, vlan: usize) -> bool {
        self.trees[vlan % self.trees.len()][switch].ports[port].is_guarded
    }
}

impl World {
    pub(super) fn setup(&self) -> Setup {
        self.plan.tree.unwrap()
    }

    pub(super) fn tick_switches(&mut self) {
        self.switches.load = 0;
        for tree in 0..self.switches.trees.len() {
            (0..2).for_each(|switch| self.step(switch, tree));
        }
        if self.setup().trees != Trees::PerVlan && self.random.below(8) == 0 {
            self.reach_switch(0, EDGE, Payload::Bpdu(BpduFrame::Foreign { hops: 0 }));
        }
        self.soon(5 * MS, 25 * MS, SimEvent::Tree(Event::Tick));
    }

    fn step(&mut self, switch: usize, tree: usize) {
        let carrier = std::array::from_fn(|port| self.has_carrier(switch, port));
        let Switches { trees, macs, openings, shown, changed_at, .. } = &mut self.switches;
        let (count, instance) = (trees.len(), &mut trees[tree][switch]);
        let bpdus = instance.step(self.now, carrier);
        for (at, port) in instance.ports.iter_mut().enumerate() {
            if std::mem::take(&mut port.must_flush) {
                macs.retain(|(of, vlan, _), port| (*of, vlan % count, *port) != (switch, tree, at));
            }
        }
        let states = instance.ports.map(|port| port.state);
        let before = shown.insert((switch, tree), states).unwrap_or_default();
        if before != states {
            *changed_at = self.now;
            let opens =
                (0..PORTS).any(|at| states[at] == State::Forwarding && before[at] != states[at]);
            openings.extend(opens.then_some(self.now));
            let ports = instance.ports.map(|port| (port.role, port.state));
            self.note(format!("switch {switch}, tree {tree}: {ports:?}"));
        }
        for (port, bpdu) in bpdus.into_iter().enumerate() {
            if let Some(bpdu) = bpdu {
                let of_tree = |tree: usize| self.switches.trees[tree][switch].bpdu(self.now, port);
                let frame = if self.setup().trees == Trees::Multiple {
                    BpduFrame::Multiple([0, 1].map(of_tree))
                } else {
                    BpduFrame::Single(tree, bpdu)
                };
                self.leave_switch(switch, port, Payload::Bpdu(frame));
            }
        }
    }

    pub(super) fn reach_switch(&mut self, switch: usize, from: usize, mut payload: Payload) {
        let (vlan, frame) = match payload {
            Payload::Bpdu(BpduFrame::Multiple(bpdus)) => {
                for (tree, bpdu) in self.switches.trees.iter_mut().zip(bpdus) {
                    if bpdu.is_enabled() {
                        tree[switch].receive(self.now, from, bpdu);
                    }
                }
                return (0..2).for_each(|tree| self.step(switch, tree));
            }
            Payload::Bpdu(BpduFrame::Single(tree, bpdu)) => {
                self.switches.trees[tree][switch].receive(self.now, from, bpdu);
                return self.step(switch, tree);
            }
            // It may reach a third port that is blocked, or that RSTP opens just then.
            Payload::Bpdu(BpduFrame::Foreign { hops: 4.. }) => {
                return self.switches.foreign_loops.push(self.now);
            }
            Payload::Bpdu(BpduFrame::Foreign { ref mut hops }) => {
                *hops += 1;
                (0, None)
            }
            Payload::Data(frame) => (frame.vlan, Some(frame)),
            Payload::Probe(probe) => (site::vlan(probe.vid), None),
            Payload::Claim(vlan, _) => (vlan, None),
        };
        let state = self.switches.state(switch, from, vlan);
        let Switches { macs, load, .. } = &mut self.switches;
        if let Some(frame) = frame.filter(|_| state != State::Discarding) {
            macs.insert((switch, vlan, frame.source), from);
        }
        *load += 1;
        if state != State::Forwarding
            || frame.is_some_and(|one| *load > CAPACITY || self.ledger.is_looping(one))
        {
            return;
        }
        let known = frame.and_then(|frame| macs.get(&(switch, vlan, frame.destination)).copied());
        for port in
            (0..=EDGE).filter(|port| *port != from && known.is_none_or(|known| known == *port))
        {
            match (port, frame) {
                (EDGE, Some(frame)) => self.ledger.arrive(SERVERS[switch], frame),
                (..EDGE, _) if self.switches.state(switch, port, vlan) == State::Forwarding => {
                    self.leave_switch(switch, port, payload.clone());
                }
                _ => {}
            }
        }
    }
}
