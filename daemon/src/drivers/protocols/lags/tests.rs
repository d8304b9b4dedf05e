use bridge_model::lacp::{Aggregation, Fallback, GroupConfig, MemberConfig, MinLinks, Mode, Rate};
use bridge_model::types::{MacAddr, PortId};
use protocols::lacp::WhyNot;
use wire::lacpdu::{Port, System};

use super::*;
use crate::drivers::protocols::thread::LAG_DRAIN_LIMIT;

const STEP: Duration = Duration::from_millis(50);

fn config(system: u64, members: u16) -> GroupConfig {
    let member = |number: u16| MemberConfig {
        interface: InterfaceId(number),
        mac: MacAddr::from_u64(system + 1 + u64::from(number)),
        port: Port { priority: 1, number: number + 1 },
        aggregation: Aggregation::Aggregatable,
    };
    GroupConfig {
        system: System { priority: 1, mac: MacAddr::from_u64(system) },
        key: 1,
        mode: Mode::Active,
        rate: Rate::Fast,
        min_links: MinLinks::default(),
        max_links: 8,
        fallback: Fallback::Never,
        members: (0..members).map(member).collect(),
    }
}

/// This host's LAG, with a simulated switch at the other end of both links.
struct World {
    lags: Lags,
    switch: Group,
    atomics: LagRegistry,
    links: Links,
    now: Duration,
}

impl World {
    fn new() -> Self {
        let links = Links::new(2);
        let mut world = Self {
            lags: Lags::default(),
            switch: Group::new(config(0x0200_0000_0200, 2)),
            atomics: LagRegistry::default(),
            links,
            now: Duration::ZERO,
        };
        (0..2).for_each(|link| world.link(link, Link::Up));
        world.configure(2);
        world
    }

    fn configure(&mut self, members: u16) {
        let name: Name = "bond0".parse().unwrap();
        let config = config(0x0200_0000_0100, members);
        let tables: Vec<_> = (members > 0)
            .then(|| {
                (LagTable { name, port: PortId(0), is_shared: false, config }, PortSlot::default())
            })
            .into_iter()
            .collect();
        self.lags.configure(self.now, &tables, &self.atomics, &self.links);
    }

    fn link(&mut self, member: u16, link: Link) {
        self.links.set(InterfaceId(member), link == Link::Up);
        let member = InterfaceId(member);
        let actions = self.switch.handle(self.now, Event::Link { member, link });
        self.deliver(actions);
        self.lags.follow_links(self.now, &self.links);
    }

    fn deliver(&mut self, actions: Vec<Action>) {
        for action in actions {
            if let Action::Send { member, frame } = action
                && self.links.is_up(member)
            {
                self.lags.frame(self.now, member, &frame);
            }
        }
    }

    /// Advances time, and returns the reported LAG link changes in order.
    fn run(&mut self, time: Duration) -> Vec<Link> {
        let end = self.now + time;
        let mut reports = Vec::new();
        while self.now < end {
            self.now += STEP;
            self.lags.tick(self.now);
            let actions = self.switch.handle(self.now, Event::Tick);
            self.deliver(actions);
            for Outgoing { interface: member, frame, .. } in std::mem::take(&mut self.lags.outgoing)
            {
                if self.links.is_up(member) {
                    let event = Event::Frame { member, bytes: &frame };
                    let actions = self.switch.handle(self.now, event);
                    self.deliver(actions);
                }
            }
            reports.extend(self.lags.reports.drain(..).filter_map(|report| match report {
                Report::Lag { link, .. } => Some(link),
                Report::LagMember { .. } => None,
                other => panic!("{other:?}"),
            }));
        }
        reports
    }

    fn why_not(&self) -> Vec<Option<WhyNot>> {
        let view = self.lags.view();
        view.iter().flat_map(|(_, view)| view.members.iter().map(|member| member.why_not)).collect()
    }
}

#[test]
fn lag_is_up_while_any_member_is_up() {
    let mut world = World::new();
    assert_eq!(world.run(Duration::from_secs(4)), [Link::Up]);
    assert_eq!(world.why_not(), [None, None]);
    assert!(world.lags.due().is_some_and(|due| due > world.now));

    world.link(0, Link::Down);
    assert_eq!(world.run(Duration::from_secs(1)), []);
    assert_eq!(world.why_not(), [Some(WhyNot::LinkDown), None]);
    world.link(1, Link::Down);
    assert_eq!(world.run(STEP), [Link::Down]);

    world.link(0, Link::Up);
    world.link(1, Link::Up);
    assert_eq!(world.run(Duration::from_secs(4)), [Link::Up]);
}

#[test]
fn drain_stops_the_lacp_partner_before_closing_members() {
    let mut world = World::new();
    world.run(Duration::from_secs(4));
    world.lags.drain(world.now, &[]);
    assert!(!world.lags.is_drained(&[]), "what is on its way is still taken");
    assert_eq!(world.run(Duration::from_millis(500)), [Link::Down]);
    assert!(world.lags.is_drained(&[]));
    assert!(world.switch.view().members.iter().all(|member| member.data != Data::Open));
}

#[test]
fn drain_right_after_negotiation_reaches_the_partner_within_the_limit_of_a_stop() {
    let time_to_notice = |steps: u32| {
        let mut world = World::new();
        world.run(STEP * steps);
        let begin = world.now;
        world.lags.drain(begin, &[]);
        while world.switch.view().distributing > 0 && world.now < begin + LAG_DRAIN_LIMIT * 4 {
            world.run(STEP);
        }
        world.now.saturating_sub(begin)
    };
    let longest = (0..80).map(time_to_notice).max().unwrap();
    assert!(longest > protocols::lacp::LINGER, "the rate limit never delayed the notice");
    assert!(longest <= LAG_DRAIN_LIMIT, "{longest:?}");
}

#[test]
fn removing_a_lag_or_member_notifies_the_partner() {
    let mut world = World::new();
    world.run(Duration::from_secs(4));
    world.configure(1);
    world.run(Duration::from_secs(1));
    assert_eq!(world.switch.view().distributing, 1);
    world.configure(0);
    assert_eq!(world.run(Duration::from_millis(500)), [Link::Down]);
    assert_eq!(world.switch.view().distributing, 0);
    assert!(world.lags.is_empty());
}

#[test]
fn drain_spares_a_lag_that_carries_the_underlay() {
    let (mut world, underlay) = (World::new(), [InterfaceId(0)]);
    world.run(Duration::from_secs(4));
    world.lags.drain(world.now, &underlay);
    assert!(world.lags.is_drained(&underlay));
    assert_eq!(world.run(Duration::from_secs(1)), []);
    assert_eq!(world.switch.view().distributing, 2);
}

#[test]
fn link_on_a_lag_is_up_while_any_member_distributes() {
    let mut world = World::new();
    let egress = |world: &World| world.lags.egress_if_up(InterfaceId(0), &world.links);
    assert_eq!(egress(&world), None, "carrier is not enough before LACP has converged");
    world.run(Duration::from_secs(4));

    let first = egress(&world).unwrap();
    world.links.set(first, false);
    assert!(egress(&world).is_some(), "the LAG has yet to notice");
    world.link(first.0, Link::Down);
    assert_eq!(egress(&world), Some(InterfaceId(1 - first.0)));
    world.link(1 - first.0, Link::Down);
    assert_eq!(egress(&world), None);
}
