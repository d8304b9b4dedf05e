//! Fixtures for LACP tests: LAGs and a scripted partner, in simulated time.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::lacp::{Aggregation, Fallback, GroupConfig, MemberConfig, MinLinks, Mode, Rate};
use bridge_model::types::{InterfaceId, MacAddr};
use protocols::lacp::{Action, Data, Event, Group, GroupView, MemberView, WhyNot};
use wire::ethernet::Header;
use wire::lacpdu::{self, Lacpdu, Participant, Port, SlowPdu, System};

pub(crate) const MS: Duration = Duration::from_millis(1);
pub(crate) const S: Duration = Duration::from_secs(1);

pub(crate) fn id(number: u16) -> InterfaceId {
    InterfaceId(number)
}

pub(crate) fn mac(host: u8, port: u16) -> MacAddr {
    let [high, low] = port.to_be_bytes();
    MacAddr::new([2, 0, 0, host, high, low])
}

pub(crate) fn system(number: u8) -> System {
    System { priority: 100, mac: MacAddr::new([2, 0x67, 0, 0, 0, number]) }
}

pub(crate) fn member(host: u8, number: u16) -> MemberConfig {
    MemberConfig {
        interface: id(number),
        mac: mac(host, number),
        port: Port { priority: 0x8000, number: number + 1 },
        aggregation: Aggregation::Aggregatable,
    }
}

/// Returns an active, fast-rate LAG configuration for system `host`, with members numbered 0 to `members` - 1.
pub(crate) fn config(host: u8, members: u16) -> GroupConfig {
    GroupConfig {
        system: system(host),
        key: 1000 + u16::from(host),
        mode: Mode::Active,
        rate: Rate::Fast,
        min_links: MinLinks::default(),
        max_links: 16,
        fallback: Fallback::Never,
        members: (0..members).map(|number| member(host, number)).collect(),
    }
}

/// The LACPDU in a frame.
pub(crate) fn pdu(frame: &[u8]) -> Option<Lacpdu> {
    match lacpdu::parse(frame, &Header::parse(frame).ok()?) {
        Ok(SlowPdu::Lacp(pdu)) => Some(pdu),
        _ => None,
    }
}

/// A LAG together with the record of its actions.
pub(crate) struct Node {
    pub(crate) group: Group,
    /// The last reported data state of each member.
    pub(crate) data: BTreeMap<InterfaceId, Data>,
    pub(crate) sent: Vec<(Duration, InterfaceId, Vec<u8>)>,
    /// The number of changes of the flow distribution.
    pub(crate) distributions: usize,
}

impl Node {
    pub(crate) fn new(config: GroupConfig) -> Self {
        let group = Group::new(config);
        Self { group, data: BTreeMap::new(), sent: Vec::new(), distributions: 0 }
    }

    /// Passes an event to the LAG and records its actions. Returns the frames that it sends.
    pub(crate) fn handle(
        &mut self,
        now: Duration,
        event: Event<'_>,
    ) -> Vec<(InterfaceId, Vec<u8>)> {
        let is_tick = event == Event::Tick;
        let mut frames = Vec::new();
        for action in self.group.handle(now, event) {
            match action {
                Action::Send { member, frame } => {
                    self.sent.push((now, member, frame.clone()));
                    frames.push((member, frame));
                }
                Action::Data { member, data } => {
                    assert_ne!(self.data.insert(member, data), Some(data), "told twice");
                }
                Action::Distribute => self.distributions += 1,
            }
        }
        assert!(!is_tick || self.group.due().is_none_or(|due| due > now), "due at once");
        self.check();
        frames
    }

    /// Checks that the LAG's actions match its view, and that only open members distribute.
    fn check(&self) {
        let view = self.group.view();
        let mut used: Vec<_> = self.group.distribution().buckets().iter().flatten().collect();
        used.sort_unstable();
        used.dedup();
        for member in &view.members {
            let reported = self.data.get(&member.interface).copied().unwrap_or_default();
            assert_eq!(reported, member.data);
            assert_eq!(used.contains(&&member.interface), reported == Data::Open);
            assert_eq!(reported == Data::Open, member.why_not.is_none(), "{member:?}");
        }
        assert_eq!(used.len(), view.distributing);
    }

    pub(crate) fn view(&self) -> GroupView {
        self.group.view()
    }

    pub(crate) fn member(&self, number: u16) -> MemberView {
        let members = self.view().members;
        members.into_iter().find(|member| member.interface == id(number)).unwrap()
    }

    pub(crate) fn why_not(&self, number: u16) -> Option<WhyNot> {
        self.member(number).why_not
    }

    pub(crate) fn data(&self, number: u16) -> Data {
        self.member(number).data
    }

    /// Returns the members that are open.
    pub(crate) fn open(&self) -> Vec<u16> {
        let members = self.view().members.into_iter();
        members
            .filter(|member| member.data == Data::Open)
            .map(|member| member.interface.0)
            .collect()
    }

    /// Returns the PDUs sent on a member, with their times.
    pub(crate) fn pdus(&self, number: u16) -> Vec<(Duration, Lacpdu)> {
        let sent = self.sent.iter().filter(|(_, by, _)| *by == id(number));
        sent.filter_map(|(at, _, frame)| Some((*at, pdu(frame)?))).collect()
    }

    pub(crate) fn last_actor(&self, number: u16) -> Participant {
        self.pdus(number).last().unwrap().1.actor
    }
}

/// One LAG whose partner is scripted PDU by PDU.
pub(crate) struct Bench {
    pub(crate) now: Duration,
    pub(crate) node: Node,
}

impl Bench {
    /// Creates the LAG with all links down.
    pub(crate) fn new(config: GroupConfig) -> Self {
        Self { now: S, node: Node::new(config) }
    }

    /// Creates the LAG with all links up.
    pub(crate) fn up(config: GroupConfig) -> Self {
        let members: Vec<_> = config.members.iter().map(|member| member.interface.0).collect();
        let mut bench = Self::new(config);
        for number in members {
            bench.link(number, Link::Up);
        }
        bench
    }

    pub(crate) fn event(&mut self, event: Event<'_>) -> Vec<(InterfaceId, Vec<u8>)> {
        self.node.handle(self.now, event)
    }

    pub(crate) fn link(&mut self, number: u16, link: Link) {
        self.event(Event::Link { member: id(number), link });
    }

    /// Advances the time, ticking whenever a timer is due.
    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(due) = self.node.group.due().filter(|due| *due <= end) {
            self.now = due.max(self.now);
            self.event(Event::Tick);
        }
        self.now = end;
    }

    /// Delivers a PDU from a partner in `state`. It echoes our last actor information, unless `partner.about` overrides
    /// the state.
    pub(crate) fn receive(&mut self, number: u16, partner: Partner, state: u8) {
        let mut actor = self.node.member(number).actor;
        if let Some(about) = partner.about {
            actor.state = lacpdu::State(about);
        }
        let pdu = Lacpdu::new(partner.participant(number, state), actor);
        let frame = pdu.frame(mac(99, number));
        self.event(Event::Frame { member: id(number), bytes: &frame });
    }

    /// Delivers a PDU from the partner every second on all these members.
    pub(crate) fn receive_for(
        &mut self,
        seconds: u32,
        numbers: &[u16],
        partner: Partner,
        state: u8,
    ) {
        for _ in 0..seconds {
            for number in numbers {
                self.receive(*number, partner, state);
            }
            self.run(S);
        }
    }
}

/// A scripted LACP partner.
#[derive(Clone, Copy)]
pub(crate) struct Partner {
    pub(crate) system: System,
    pub(crate) key: u16,
    /// The state that the partner believes us to have; `None` for the true state.
    pub(crate) about: Option<u8>,
}

impl Partner {
    pub(crate) fn new(number: u8) -> Self {
        Self { system: system(number), key: 7, about: None }
    }

    fn participant(self, number: u16, state: u8) -> Participant {
        Participant {
            system: self.system,
            key: self.key,
            port: Port { priority: 255, number: 500 + number },
            state: lacpdu::State(state),
        }
    }
}
