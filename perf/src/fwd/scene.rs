//! A trunk, an access port, and stations behind both.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::lacp::Distribution;
use bridge_model::types::InterfaceId;
use fwd::frame::BURST;
use fwd::mac::Isa;

use super::ablation::Batch;
use super::rig::{Control, Hand, Rig, Room, SceneError};
use super::traffic::{Direction, Order, Run, Traffic};

/// Trunk and access port of one bridge. A flush makes every station unknown at once, which is not to be limited here.
pub(super) const SITE: &str = "
hosts: [{name: gw}]
bridges: [{name: bridge}]
gatewayBridges: [{name: g}]
trunks: [{name: trunk, gatewayBridge: g, host: gw, interface: trunk, stormControl: {unknownUnicast: unlimited}}]
vlanLinks: [{gatewayBridge: g, vid: 100, bridge: bridge}]
accessPorts: [{name: access, bridge: bridge, host: gw, interface: access, stormControl: {unknownUnicast: unlimited}}]
";

/// The interfaces of [`SITE`].
pub(super) fn interfaces() -> [String; 2] {
    ["trunk", "access"].map(String::from)
}

/// A forwarder with everything learned, ready to be measured.
#[derive(Debug)]
pub struct Scene {
    rig: Rig,
    traffic: Traffic,
}

impl Scene {
    /// A forwarder that has learned `macs` stations, half on each side (at least one).
    pub fn new(macs: usize, order: Order, isa: Isa) -> Result<Self, SceneError> {
        Self::with_room(macs, order, isa, Room::for_stations(macs))
    }

    pub(super) fn with_room(
        macs: usize,
        order: Order,
        isa: Isa,
        room: Room,
    ) -> Result<Self, SceneError> {
        Self::of(Rig::with_room(SITE, interfaces(), room, isa)?, macs, order)
    }

    /// The same with the trunk on an aggregation of two links, so that flows are hashed. All leave by the first.
    pub fn aggregated(macs: usize, isa: Isa) -> Result<Self, SceneError> {
        let site = SITE.replace("host: gw, interface: trunk", "lag: bond")
            + "lags: [{name: bond, members: [{host: gw, interface: trunk}, {host: gw, interface: spare}]}]";
        let rig = Rig::new(&site, interfaces().into_iter().chain(["spare".to_owned()]), macs, isa)?;
        let (cells, name, first) =
            (rig.control.learner.live().lags(), "bond".parse()?, InterfaceId(0));
        let mut distribution = Distribution::default();
        distribution.set(&[first]);
        cells.lag(&name).distribute(&distribution);
        cells.member(&name, first).collect(true);
        Self::of(rig, macs, Order::Random)
    }

    fn of(mut rig: Rig, macs: usize, order: Order) -> Result<Self, SceneError> {
        let mut traffic = Traffic::new(order.of((macs / 2).max(1)));
        learn(&mut rig.control, &mut rig.hand, &mut traffic)?;
        Ok(Self { rig, traffic })
    }

    /// Stations in the table.
    pub fn macs(&self) -> usize {
        2 * self.traffic.order.len()
    }

    /// The memory of the table.
    pub(super) fn table_octets(&self) -> u64 {
        self.rig.control.image.mac_table().octets()
    }

    /// Makes a batch for somebody else to forward.
    pub(super) fn batch(&mut self, direction: Direction) -> Batch<'_> {
        self.traffic.batch(&mut self.rig.hand, direction)
    }

    /// Forwards `bursts` bursts.
    pub(super) fn run(&mut self, direction: Direction, bursts: usize) -> Result<Run, SceneError> {
        self.traffic.run(&mut self.rig.hand, direction, bursts, Traffic::forward)
    }

    /// The same where `instructions` counts.
    pub(super) fn run_counted(
        &mut self,
        direction: Direction,
        bursts: usize,
    ) -> Result<Run, SceneError> {
        self.traffic.run(&mut self.rig.hand, direction, bursts, Traffic::counted_forwarding)
    }

    /// The same without the forwarder.
    pub(super) fn run_empty(&mut self, direction: Direction, bursts: usize) -> f64 {
        self.traffic.run_empty(direction, bursts)
    }
}

/// Every station sends until all are known; the learner takes its turn often enough for the ring.
pub(super) fn learn(
    control: &mut Control,
    hand: &mut Hand,
    traffic: &mut Traffic,
) -> Result<(), SceneError> {
    let bursts = traffic.order.len().div_ceil(BURST);
    let stations = 2 * traffic.order.len() as u64;
    let before = control.learned();
    let mut now = Duration::ZERO;
    for direction in Direction::ALL {
        traffic.next = 0;
        for _ in 0..bursts.div_ceil(128) {
            traffic.turns(hand, direction, 128);
            now += Duration::from_nanos(1);
            control.learner.turn(now);
        }
        // The filter of recent reports may have kept one back.
        traffic.turns(hand, direction, bursts.min(128));
        control.learner.turn(now);
    }
    let learned = control.learned() - before;
    if learned != stations {
        return Err(SceneError::NotLearned { learned, stations });
    }
    // What follows is a fresh count.
    traffic.sink.forget();
    Ok(())
}

/// A gateway with `workers` workers that share what they know, and traffic for each of them.
pub(super) fn crew(
    macs: usize,
    isa: Isa,
    workers: usize,
) -> Result<(Control, Vec<(Hand, Traffic)>), SceneError> {
    let stations = (macs / 2).max(1);
    let room = Room::for_stations(2 * stations);
    let (mut control, mut hands) = Control::start(SITE, interfaces(), room, isa, workers)?;
    let order = Order::Random.of(stations);
    if let Some(first) = hands.first_mut() {
        learn(&mut control, first, &mut Traffic::new(Arc::clone(&order)))?;
    }
    let each = hands.into_iter().enumerate().map(|(number, hand)| {
        let mut traffic = Traffic::new(Arc::clone(&order));
        // Each somewhere else, so that they do not follow one another through the table.
        traffic.next = number * stations / workers;
        (hand, traffic)
    });
    Ok((control, each.collect()))
}
