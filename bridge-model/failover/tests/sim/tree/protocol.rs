//! One spanning tree on one switch: IEEE 802.1D, with or without the rapid transitions of RSTP.
//!
//! A topology change flushes at once in both versions. [`Habits`] has the ways in which real switches differ.

use bridge_model::types::VlanId;

use super::DIRECT;
use crate::support::MS;

/// The ports that lead to other switches.
pub(crate) const PORTS: usize = 3;
pub(crate) const HELLO: u64 = 1000 * MS;
pub(crate) const FORWARD_DELAY: u64 = 2000 * MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    Classic,
    Rapid,
}

impl Version {
    const fn max_age(self) -> u64 {
        match self {
            Self::Classic => 6 * HELLO,
            Self::Rapid => 3 * HELLO,
        }
    }

    /// The longest time that the tree takes to find another path.
    pub(crate) const fn recovery(self) -> u64 {
        self.max_age() + 2 * FORWARD_DELAY
    }
}

/// The guard on the ports that lead to gateways. Any BPDU or a new link ends its block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Guard {
    /// A port sends BPDUs in every role, and blocks when it gets none.
    BridgeAssurance,
    /// A root or alternate port blocks when its BPDUs cease, and proposes for ever.
    Loop,
    /// Like `Loop`, but the port stays silent.
    SilentLoop,
}

/// The behaviour of a rapid switch, where vendors or their defaults differ.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Habits {
    /// With auto-edge, the time without a BPDU after which a proposing port takes itself for an edge port.
    pub(crate) edge_delay: Option<u64>,
    /// An alternate port sends agreements, as the standard asks. Open vSwitch's does not.
    pub(crate) alternate_agrees: bool,
    pub(crate) guard: Option<Guard>,
    /// By how much a BPDU ages out early. The standard's timers tick only twice in a hello time.
    pub(crate) ages_early: u64,
}

/// A priority vector. The lowest is the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Vector {
    root: u64,
    cost: u32,
    bridge: u64,
    port: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Role {
    #[default]
    Disabled,
    Alternate,
    Root,
    Designated,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    #[default]
    Discarding,
    Learning,
    Forwarding,
}

/// In RSTP, the BPDU of a designated port that does not forward is a proposal, and that of another role an agreement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bpdu {
    vector: Vector,
    role: Role,
    state: State,
    has_changed: bool,
}

/// A BPDU on a cable.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BpduFrame {
    /// The BPDU of the tree with this index.
    Single(usize, Bpdu),
    /// MSTP sends the common tree and the instance together, whichever has news.
    Multiple([Bpdu; 2]),
    /// The PVST+ frame of a third switch, which is data to these two, and the switches that it has passed.
    Foreign { hops: u8 },
}

impl BpduFrame {
    pub(crate) fn with_topology_change(self) -> Self {
        let changed = |bpdu| Bpdu { has_changed: true, ..bpdu };
        match self {
            Self::Single(tree, bpdu) => Self::Single(tree, changed(bpdu)),
            Self::Multiple(bpdus) => Self::Multiple(bpdus.map(changed)),
            Self::Foreign { .. } => self,
        }
    }

    /// Encodes the frame, with a `vid` as PVST+.
    pub(crate) fn to_bytes(self, version: Version, vid: Option<VlanId>) -> Vec<u8> {
        let message = match self {
            Self::Single(_, bpdu) => bpdu.message(version),
            Self::Multiple([common, instance]) => {
                let mut message = common.message(version);
                message[2] = 3;
                // The length of the region's 64 bytes and one record. The record has only flags, an ID and a path cost.
                message.extend([0, 80].into_iter().chain([0; 64]));
                message.extend([instance.message(version)[4], 0, 1].into_iter().chain([0; 6]));
                message.extend(instance.vector.cost.to_be_bytes().into_iter().chain([0; 3]));
                message
            }
            Self::Foreign { hops } => {
                let vector = Vector { root: 9, cost: hops.into(), bridge: 9, port: 0 };
                let (role, state) = (Role::Designated, State::Forwarding);
                Bpdu { vector, role, state, has_changed: false }.message(Version::Rapid)
            }
        };
        let source = [2, 0, 0, 0, 1, matches!(self, Self::Foreign { .. }).into()];
        let len = u8::try_from(message.len()).unwrap();
        match vid.map(|vid| vid.get().to_be_bytes()) {
            None => {
                [&[1, 0x80, 0xc2, 0, 0, 0][..], &source, &[0, len + 3, 0x42, 0x42, 3], &message]
                    .concat()
            }
            Some([high, low]) => {
                let snap = [0x81, 0, high, low, 0, len + 8, 0xaa, 0xaa, 3, 0, 0, 0x0c, 1, 0x0b];
                [&[1, 0, 0x0c, 0xcc, 0xcc, 0xcd][..], &source, &snap, &message].concat()
            }
        }
    }
}

impl Bpdu {
    pub(crate) fn is_enabled(self) -> bool {
        self.role != Role::Disabled
    }

    fn message(self, version: Version) -> Vec<u8> {
        let (Vector { root, cost, bridge, port }, change) =
            (self.vector, u8::from(self.has_changed));
        let state = [0, 0x10, 0x30][self.state as usize];
        let head = match (version, self.role) {
            (Version::Classic, Role::Designated) => [0, 0, 0, 0, change],
            // A topology change notification.
            (Version::Classic, _) => return vec![0, 0, 0, 0x80],
            (Version::Rapid, role) => [0, 0, 2, 2, change | (role as u8) << 2 | state],
        };
        let times = [0, version.max_age(), HELLO, FORWARD_DELAY]
            .map(|time| [u8::try_from(time / (1000 * MS)).unwrap(), 0]);
        let port = [0x80, u8::try_from(port + 1).unwrap()];
        [
            &head[..],
            &root.to_be_bytes(),
            &cost.to_be_bytes(),
            &bridge.to_be_bytes(),
            &port,
            times.as_flattened(),
            &[0],
        ]
        .concat()
    }
}

#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Port {
    pub(crate) role: Role,
    pub(crate) state: State,
    /// When the forward delay last started.
    since: u64,
    /// The vector of the designated port at the far end, and when it expires.
    heard: Option<(Vector, u64)>,
    /// When the port got its link or its last BPDU.
    received_at: u64,
    is_edge: bool,
    pub(crate) is_guarded: bool,
    next_hello: u64,
    must_answer: bool,
    /// The port signals a topology change until then.
    changed_until: u64,
    /// The switch has to forget the MACs of this port, and then clears the flag.
    pub(crate) must_flush: bool,
}

#[derive(Debug)]
pub(crate) struct Instance {
    version: Version,
    habits: Habits,
    bridge: u64,
    costs: [u32; PORTS],
    pub(crate) ports: [Port; PORTS],
}

impl Instance {
    pub(crate) fn new(version: Version, habits: Habits, bridge: u64, costs: [u32; PORTS]) -> Self {
        Self { version, habits, bridge, costs, ports: Default::default() }
    }

    /// Returns the best path to a better bridge, and the root port.
    fn root_path(&self) -> Option<(Vector, usize)> {
        let paths = self.ports.iter().enumerate().filter_map(|(at, port)| {
            let (heard, _) = port.heard?;
            Some((Vector { cost: heard.cost + self.costs[at], ..heard }, at))
        });
        paths.filter(|(path, _)| path.root < self.bridge && path.bridge != self.bridge).min()
    }

    fn offer(&self, port: usize) -> Vector {
        let (root, cost) = self.root_path().map_or((self.bridge, 0), |(to, _)| (to.root, to.cost));
        Vector { root, cost, bridge: self.bridge, port }
    }

    /// Call [`Self::step`] afterwards.
    pub(crate) fn receive(&mut self, now: u64, at: usize, bpdu: Bpdu) {
        let (offer, is_rapid) = (self.offer(at), self.version == Version::Rapid);
        let port = &mut self.ports[at];
        (port.received_at, port.is_guarded) = (now, false);
        match (bpdu.role, port.role) {
            (Role::Designated, _) if bpdu.vector < offer => {
                port.heard =
                    Some((bpdu.vector, now + self.version.max_age() - self.habits.ages_early));
                port.must_answer =
                    is_rapid && (bpdu.state != State::Forwarding || port.role == Role::Designated);
            }
            // A dispute: the far end does not hear this port.
            (Role::Designated, Role::Designated) if is_rapid && bpdu.state != State::Discarding => {
                port.must_answer = true;
                self.enter(now, at, State::Discarding);
            }
            (Role::Designated, Role::Designated) => port.must_answer = true,
            (_, Role::Designated) if is_rapid => self.enter(now, at, State::Forwarding),
            _ => {}
        }
        if bpdu.has_changed && self.ports[at].state == State::Forwarding {
            self.spread_change(now, at);
        }
    }

    fn enter(&mut self, now: u64, at: usize, state: State) {
        let port = &mut self.ports[at];
        let before = std::mem::replace(&mut port.state, state);
        port.since = now;
        let was_edge = std::mem::take(&mut port.is_edge);
        if state == State::Discarding {
            (port.must_flush, port.changed_until) = (true, 0);
            if before == State::Forwarding && self.version == Version::Classic {
                self.spread_change(now, at);
            }
        } else if state == State::Forwarding && (before != state || was_edge) {
            (port.changed_until, port.next_hello) = (now + 2 * HELLO, now);
            self.spread_change(now, at);
        }
    }

    fn guard(&self, at: usize) -> Option<Guard> {
        self.habits.guard.filter(|_| at != DIRECT)
    }

    fn spread_change(&mut self, now: u64, from: usize) {
        for (at, port) in self.ports.iter_mut().enumerate() {
            port.must_flush |= at != from;
            if at != from && port.state == State::Forwarding && now >= port.changed_until {
                (port.changed_until, port.next_hello) = (now + 2 * HELLO, now);
            }
        }
    }

    /// Follows carrier and timers. Returns the BPDU that each port sends now.
    pub(crate) fn step(&mut self, now: u64, carrier: [bool; PORTS]) -> [Option<Bpdu>; PORTS] {
        for (at, is_up) in carrier.into_iter().enumerate() {
            let (guard, port) = (self.guard(at), &mut self.ports[at]);
            let has_expired =
                port.heard.take_if(|(_, expires)| !is_up || now >= *expires).is_some();
            port.is_guarded |= match guard {
                Some(Guard::BridgeAssurance) => now >= port.received_at + 3 * HELLO,
                Some(Guard::Loop | Guard::SilentLoop) => has_expired,
                None => false,
            };
            if !is_up {
                (port.received_at, port.is_guarded) = (now, false);
            }
        }
        let root_port = self.root_path().map(|(_, at)| at);
        for (at, is_up) in carrier.into_iter().enumerate() {
            let role = match self.ports[at].heard {
                _ if !is_up => Role::Disabled,
                _ if root_port == Some(at) => Role::Root,
                Some((heard, _)) if heard < self.offer(at) => Role::Alternate,
                _ => Role::Designated,
            };
            self.assume(now, at, role);
        }
        std::array::from_fn(|at| self.transmit(now, at))
    }

    fn assume(&mut self, now: u64, at: usize, role: Role) {
        let is_rapid = self.version == Version::Rapid;
        let is_active = |role| matches!(role, Role::Root | Role::Designated);
        let before = std::mem::replace(&mut self.ports[at].role, role);
        if before != role {
            self.ports[at].next_hello = now;
            if !is_active(before) || !is_active(role) || is_rapid && before == Role::Root {
                self.enter(now, at, State::Discarding);
            }
        }
        let Port { state, since, received_at, is_guarded, .. } = self.ports[at];
        let is_edge = at != DIRECT
            && self.habits.edge_delay.is_some_and(|delay| now >= since.max(received_at) + delay);
        if is_guarded {
            self.enter(now, at, State::Discarding);
        } else if is_rapid && role == Role::Root {
            self.enter(now, at, State::Forwarding);
        } else if role == Role::Designated && is_edge {
            // An edge port signals no topology change until it gets a BPDU.
            self.ports[at].is_edge |= state != State::Forwarding;
            self.ports[at].state = State::Forwarding;
        } else if self.ports[at].is_edge {
            self.enter(now, at, State::Forwarding);
        } else if is_active(role) && now >= since + FORWARD_DELAY {
            let next = if state == State::Discarding { State::Learning } else { State::Forwarding };
            self.enter(now, at, next);
        }
    }

    fn transmit(&mut self, now: u64, at: usize) -> Option<Bpdu> {
        let (bpdu, guard, port) = (self.bpdu(now, at), self.guard(at), &mut self.ports[at]);
        let is_periodic = match guard {
            Some(Guard::BridgeAssurance) => bpdu.is_enabled(),
            Some(Guard::SilentLoop) if port.is_guarded => false,
            _ => port.role == Role::Designated || bpdu.has_changed,
        };
        let may_answer = port.role != Role::Alternate || self.habits.alternate_agrees;
        (std::mem::take(&mut port.must_answer) && may_answer
            || is_periodic && now >= port.next_hello)
            .then(|| {
                port.next_hello = now + HELLO;
                bpdu
            })
    }

    /// The BPDU that a port would send now.
    pub(crate) fn bpdu(&self, now: u64, at: usize) -> Bpdu {
        let Port { role, state, changed_until, .. } = self.ports[at];
        Bpdu { vector: self.offer(at), role, state, has_changed: now < changed_until }
    }
}
