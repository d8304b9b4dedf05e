//! The basic benchmark scenario: a trunk and an access port, with end hosts behind both.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::types::InterfaceId;
use fwd::frame::BURST;
use fwd::mac::Isa;

use super::ablation::Batch;
use super::rig::{Control, Forwarder, Rig, SceneError, TableSize};
use super::traffic::{Direction, Order, Run, Traffic};

/// A trunk and an access port on one bridge. Storm control is off, because a flush makes every destination unknown at
/// once.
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

/// A benchmark scenario: a forwarder that has learned all MACs, and its traffic source.
#[derive(Debug)]
pub struct Scene {
    rig: Rig,
    traffic: Traffic,
}

impl Scene {
    /// Creates a forwarder that has learned `macs` MACs, half behind the trunk and half behind the access port (at
    /// least one each).
    pub fn new(macs: usize, order: Order, isa: Isa) -> Result<Self, SceneError> {
        Self::with_table_size(macs, order, isa, TableSize::for_macs(macs))
    }

    pub(super) fn with_table_size(
        macs: usize,
        order: Order,
        isa: Isa,
        table_size: TableSize,
    ) -> Result<Self, SceneError> {
        Self::of(Rig::with_table_size(SITE, interfaces(), table_size, isa)?, macs, order)
    }

    /// Like `new`, but with the trunk on a LAG of two links, so that flows are hashed. All frames leave on the first
    /// link.
    pub fn with_lag(macs: usize, isa: Isa) -> Result<Self, SceneError> {
        let site = SITE.replace("host: gw, interface: trunk", "lag: bond")
            + "lags: [{name: bond, members: [{host: gw, interface: trunk}, {host: gw, interface: spare}]}]";
        let rig = Rig::new(&site, interfaces().into_iter().chain(["spare".to_owned()]), macs, isa)?;
        rig.control.activate_lag("bond", &[InterfaceId(0)])?;
        Self::of(rig, macs, Order::Random)
    }

    fn of(mut rig: Rig, macs: usize, order: Order) -> Result<Self, SceneError> {
        let mut traffic = Traffic::new(order.of((macs / 2).max(1)));
        learn(&mut rig.control, &mut rig.forwarder, &mut traffic)?;
        Ok(Self { rig, traffic })
    }

    /// Returns the number of MACs in the table.
    pub fn macs(&self) -> usize {
        2 * self.traffic.order.len()
    }

    /// Returns the size of the MAC table in bytes.
    pub(super) fn table_bytes(&self) -> u64 {
        self.rig.control.image.mac_table().size_bytes()
    }

    /// Generates a batch for the caller to forward.
    pub(super) fn batch(&mut self, direction: Direction) -> Batch<'_> {
        self.traffic.batch(&mut self.rig.forwarder, direction)
    }

    /// Forwards `bursts` bursts.
    pub(super) fn run(&mut self, direction: Direction, bursts: usize) -> Result<Run, SceneError> {
        self.traffic.run(&mut self.rig.forwarder, direction, bursts, Traffic::forward)
    }

    /// Forwards `bursts` bursts inside the function whose instructions callgrind counts.
    pub(super) fn run_counted(
        &mut self,
        direction: Direction,
        bursts: usize,
    ) -> Result<Run, SceneError> {
        self.traffic.run(&mut self.rig.forwarder, direction, bursts, Traffic::counted_forwarding)
    }

    /// Measures the baseline: source and sink without the forwarder.
    pub(super) fn run_empty(&mut self, direction: Direction, bursts: usize) -> f64 {
        self.traffic.run_empty(direction, bursts)
    }
}

/// Sends from every MAC until all are learned. The learner runs often enough that the ring does not overflow.
pub(super) fn learn(
    control: &mut Control,
    forwarder: &mut Forwarder,
    traffic: &mut Traffic,
) -> Result<(), SceneError> {
    let bursts = traffic.order.len().div_ceil(BURST);
    let end_hosts = 2 * traffic.order.len() as u64;
    let before = control.learned();
    let mut now = Duration::ZERO;
    for direction in Direction::ALL {
        traffic.next = 0;
        for _ in 0..bursts.div_ceil(128) {
            traffic.send_bursts(forwarder, direction, 128);
            now += Duration::from_nanos(1);
            control.learner.poll(now);
        }
        // Send again, in case the filter of recent learn events suppressed one.
        traffic.send_bursts(forwarder, direction, bursts.min(128));
        control.learner.poll(now);
    }
    let learned = control.learned() - before;
    if learned != end_hosts {
        return Err(SceneError::NotLearned { learned, stations: end_hosts });
    }
    // Exclude the learning traffic from the counters.
    traffic.sink.reset_counters();
    Ok(())
}

/// Starts a gateway with `workers` workers that share one MAC table, and a traffic source for each.
pub(super) fn start_workers(
    macs: usize,
    isa: Isa,
    workers: usize,
) -> Result<(Control, Vec<(Forwarder, Traffic)>), SceneError> {
    let end_hosts = (macs / 2).max(1);
    let table_size = TableSize::for_macs(2 * end_hosts);
    let (mut control, mut forwarders) =
        Control::start(SITE, interfaces(), table_size, isa, workers)?;
    let order = Order::Random.of(end_hosts);
    if let Some(first) = forwarders.first_mut() {
        learn(&mut control, first, &mut Traffic::new(Arc::clone(&order)))?;
    }
    let each = forwarders.into_iter().enumerate().map(|(number, forwarder)| {
        let mut traffic = Traffic::new(Arc::clone(&order));
        // Start each worker at a different offset, so that they do not follow one another through the table.
        traffic.next = number * end_hosts / workers;
        (forwarder, traffic)
    });
    Ok((control, each.collect()))
}
