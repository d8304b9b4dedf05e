//! LACP nodes joined by simulated links.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::lacp::GroupConfig;
use protocols::lacp::{Event, Hold};

use super::world::{MS, Node, id};

/// One end of a link: the index of a node, and of its LAG member.
pub(crate) type End = (usize, u16);

/// Whether a frame on a link arrives, and after what delay.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fate {
    Arrives(Duration),
    Lost,
}

/// A callback that decides whether each frame sent from a link end is lost or arrives, and after what delay.
pub(crate) type Fates = Box<dyn FnMut(End) -> Fate>;

pub(crate) struct World {
    pub(crate) now: Duration,
    pub(crate) nodes: Vec<Node>,
    cables: BTreeMap<End, End>,
    pub(crate) fate: Fates,
    /// The frames in flight, by arrival time.
    flights: BTreeMap<(Duration, u64), (End, Vec<u8>)>,
    number: u64,
}

impl World {
    /// Creates unconnected nodes. Frames take a millisecond.
    pub(crate) fn new(configs: impl IntoIterator<Item = GroupConfig>) -> Self {
        Self {
            now: Duration::from_secs(1),
            nodes: configs.into_iter().map(Node::new).collect(),
            cables: BTreeMap::new(),
            fate: Box::new(|_| Fate::Arrives(MS)),
            flights: BTreeMap::new(),
            number: 0,
        }
    }

    /// Creates two nodes with one link, which is up, per LAG member.
    pub(crate) fn pair(left: GroupConfig, right: GroupConfig) -> Self {
        let links = u16::try_from(left.members.len()).unwrap();
        let mut world = Self::new([left, right]);
        for number in 0..links {
            world.connect((0, number), (1, number));
        }
        world
    }

    /// Connects two ends, after unplugging any existing link at either.
    pub(crate) fn connect(&mut self, a: End, b: End) {
        self.unplug(a);
        self.unplug(b);
        self.cables.extend([(a, b), (b, a)]);
        self.link(a, Link::Up);
        self.link(b, Link::Up);
    }

    pub(crate) fn unplug(&mut self, end: End) {
        if let Some(other) = self.cables.remove(&end) {
            self.cables.remove(&other);
            self.link(end, Link::Down);
            self.link(other, Link::Down);
        }
    }

    /// Reconnects `a` to `b` without loss of carrier, as behind a media converter.
    pub(crate) fn repoint(&mut self, a: End, b: End) {
        if let Some(other) = self.cables.remove(&a) {
            self.cables.remove(&other);
        }
        self.cables.extend([(a, b), (b, a)]);
    }

    pub(crate) fn link(&mut self, (node, number): End, link: Link) {
        self.event(node, Event::Link { member: id(number), link });
    }

    pub(crate) fn hold(&mut self, node: usize, hold: Option<Hold>) {
        self.event(node, Event::HoldHost(hold));
    }

    pub(crate) fn event(&mut self, node: usize, event: Event<'_>) {
        for (member, frame) in self.nodes[node].handle(self.now, event) {
            let from = (node, member.0);
            let Some(to) = self.cables.get(&from) else { continue };
            if let Fate::Arrives(delay) = (self.fate)(from) {
                self.number += 1;
                self.flights.insert((self.now + delay, self.number), (*to, frame));
            }
        }
    }

    /// Advances to the next event, up to `end`. Returns false if there is none.
    fn step(&mut self, end: Duration) -> bool {
        let arrival = self.flights.first_key_value().map(|(key, _)| *key);
        let due = self.nodes.iter().enumerate();
        let due = due.filter_map(|(number, node)| Some((node.group.due()?, number))).min();
        match (arrival, due) {
            (Some(key), due)
                if key.0 <= end && due.is_none_or(|(at, _)| key.0 <= at.max(self.now)) =>
            {
                self.now = key.0.max(self.now);
                if let Some(((node, number), bytes)) = self.flights.remove(&key) {
                    self.event(node, Event::Frame { member: id(number), bytes: &bytes });
                }
                true
            }
            (_, Some((at, node))) if at <= end => {
                self.now = at.max(self.now);
                self.event(node, Event::Tick);
                true
            }
            _ => false,
        }
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.step(end) {}
        self.now = end;
    }

    /// Runs until `holds` is true, and returns the time taken.
    pub(crate) fn until(&mut self, limit: Duration, holds: impl Fn(&Self) -> bool) -> Duration {
        let start = self.now;
        while !holds(self) {
            let end = start + limit;
            assert!(self.step(end), "not within {limit:?}");
        }
        self.now.checked_sub(start).unwrap()
    }

    pub(crate) fn open(&self, node: usize) -> Vec<u16> {
        self.nodes[node].open()
    }
}
