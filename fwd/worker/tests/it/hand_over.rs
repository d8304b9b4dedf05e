//! Tests of frames handed over to the worker that owns a device's only TX queue.
//!
//! Worker 0 has the queues of `up0` and `vm2`, and worker 1 those of `vm1`.

use crate::support::{FarEnd, Gateway, HAND_OVER, TestEnv, UP0, VM1, frame};
use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use fwd::counters::{Owner, PortSnapshot};
use fwd_worker::{Attachment, DeviceAssignment, PortPlan, Sharing};
use rte_rs::{Device, DeviceConfig, DeviceSpec, LinkState};

const RING: u64 = HAND_OVER as u64;
/// Capacity of a memif device's ring.
const DEVICE: u64 = 512;
/// Frames that are offered beyond the capacity of a ring.
const EXCESS: u64 = 100;

impl Gateway {
    /// Returns the number of frames in hand-over rings. The workers' counters are not read at one instant.
    fn waiting(&self) -> u64 {
        let sum = self.counters().accounting();
        sum.handed_over.saturating_sub(sum.taken_over)
    }

    /// The counters of an access port, of all workers.
    fn port(&self, name: &str) -> PortSnapshot {
        let slot = self.slots.find(&Owner::Port(name.parse().unwrap())).unwrap();
        self.counters().port(slot)
    }

    /// Like [`wait`](Gateway::wait), without polling link state.
    #[track_caller]
    fn wait_without_polling(&self, done: impl Fn(&Self) -> bool) {
        let deadline = std::time::Instant::now() + crate::support::TIMEOUT;
        while !done(self) {
            assert!(std::time::Instant::now() < deadline, "waited in vain");
            std::thread::yield_now();
        }
    }

    /// Stops the workers, and asserts that every frame is accounted for once.
    #[track_caller]
    fn stop_balanced(&mut self) {
        drop(self.stop());
        let sum = self.counters().accounting();
        assert_eq!(sum.difference(), 0);
        assert_eq!(sum.handed_over, sum.taken_over, "no frame waits");
        let ends = sum.sent + sum.consumed + sum.dropped;
        assert_eq!(sum.received + sum.originated + sum.copied, ends, "{sum:?}");
    }
}

/// Sends `count` copies of a frame and waits until the gateway has received them.
#[track_caller]
fn offer(gateway: &mut Gateway, far: &mut FarEnd, frame: &[u8], count: u64) {
    let before = gateway.counters().accounting().received;
    (0..count).for_each(|_| far.send(frame));
    gateway.wait(|gateway| gateway.counters().accounting().received == before + count);
}

/// Returns a gateway whose worker 1 has not started, with a full ring of frames for `vm1`.
#[track_caller]
fn congested(env: &TestEnv) -> (Gateway, [FarEnd; 3]) {
    let (mut gateway, mut far) = Gateway::with_late_worker(env, 1);
    offer(&mut gateway, &mut far[0], &frame(0xff, 1, Some(10), 0), RING + EXCESS);
    assert_eq!(gateway.waiting(), RING);
    assert_eq!(gateway.port("p1").drops[DropReason::TxFull.index()], EXCESS);
    assert_eq!(gateway.counters().accounting().difference(), 0, "waiting frames are accounted for");
    (gateway, far)
}

#[test]
fn full_device_does_not_hold_up_another_behind_the_same_ring() {
    let env = TestEnv::new();
    let (mut gateway, [mut up0, mut vm1, _vm2]) = Gateway::with_links(&env, 2, Sharing::Shared);

    // The test does not receive on vm2, so its ring fills.
    for round in 0..40 {
        let serials = 32 * round..32 * (round + 1);
        serials.clone().for_each(|serial| vm1.send(&frame(0xff, 2, None, serial)));
        serials.for_each(|serial| up0.expect(&frame(0xff, 2, Some(10), serial)));
    }

    gateway.stop_balanced();
    let p2 = gateway.port("p2");
    assert_eq!((p2.tx.frames, p2.drops[DropReason::TxFull.index()]), (DEVICE, 40 * 32 - DEVICE));
}

#[test]
fn late_owner_sends_the_frames_that_waited() {
    let env = TestEnv::new();
    let (mut gateway, [_up0, mut vm1, _vm2]) = congested(&env);

    gateway.start_late_worker(&env);

    (0..RING).for_each(|_| vm1.expect(&frame(0xff, 1, None, 0)));
    gateway.stop_balanced();
    assert_eq!((gateway.port("p1").tx.frames, gateway.port("p1").tx.bytes), (RING, RING * 96));
}

#[test]
fn handed_over_frames_are_dropped_when_the_link_goes_down() {
    let env = TestEnv::new();
    let (mut gateway, _far) = congested(&env);

    gateway.monitor.record(VM1, LinkState::Down);
    gateway.start_late_worker(&env);
    gateway.wait_without_polling(|gateway| gateway.waiting() == 0);

    gateway.stop_balanced();
    let p1 = gateway.port("p1");
    assert_eq!((p1.tx.frames, p1.drops[DropReason::TxLinkDown.index()]), (0, RING));
}

#[test]
fn frames_left_for_a_worker_that_is_gone_are_counted_at_shutdown() {
    let env = TestEnv::new();
    let (mut gateway, _far) = congested(&env);

    gateway.late = None;

    gateway.stop_balanced();
    assert_eq!(gateway.dropped(DropReason::Shutdown), RING);
}

#[test]
fn l2_frames_handed_over_for_a_trunk_whose_lease_ends_meanwhile_are_dropped() {
    let env = TestEnv::new();
    let (mut gateway, [mut up0, mut vm1, _vm2]) = Gateway::with_late_worker(&env, 0);
    offer(&mut gateway, &mut vm1, &frame(0xff, 2, None, 0), EXCESS);
    assert_eq!(gateway.waiting(), 2 * EXCESS);

    gateway.learner.live().set_lease(UP0, rte_rs::ticks());
    gateway.start_late_worker(&env);
    gateway.wait_without_polling(|gateway| gateway.waiting() == 0);

    gateway.stop_balanced();
    assert_eq!(gateway.dropped(DropReason::TrunkStandby), EXCESS);
    assert_eq!((up0.receive().len(), gateway.port("p2").tx.frames), (0, EXCESS));
}

impl Gateway {
    /// Detaches `vm1` from one worker, and returns that worker's queues of it.
    #[track_caller]
    fn detach_vm1(&mut self, worker: usize) -> Attachment {
        assert!(self.workers[worker].detach(VM1));
        let mut returned = None;
        self.wait(|gateway| {
            returned = gateway.workers[worker].reclaim();
            returned.is_some()
        });
        returned.unwrap()
    }
}

#[test]
fn handed_over_frames_are_dropped_when_the_queue_owner_detaches_first() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 2, Sharing::Shared);

    for worker in [1, 0] {
        drop(gateway.detach_vm1(worker));
        offer(&mut gateway, &mut far[0], &frame(0xff, 1, Some(10), 0), EXCESS);
    }

    gateway.stop_balanced();
    let p1 = gateway.port("p1");
    assert_eq!((p1.tx.frames, p1.drops[DropReason::TxLinkDown.index()]), (0, 2 * EXCESS));
    assert_eq!(gateway.counters().accounting().handed_over, EXCESS);
}

#[test]
fn handed_over_frames_are_sent_when_the_queue_owner_detaches_last() {
    let env = TestEnv::new();
    let (mut gateway, [mut up0, mut vm1, _vm2]) = congested(&env);
    drop(gateway.detach_vm1(0));
    offer(&mut gateway, &mut up0, &frame(0xff, 1, Some(10), 1), EXCESS);

    gateway.start_late_worker(&env);
    (0..RING).for_each(|_| vm1.expect(&frame(0xff, 1, None, 0)));
    drop(gateway.detach_vm1(1));

    gateway.stop_balanced();
    let p1 = gateway.port("p1");
    assert_eq!((p1.tx.frames, p1.drops[DropReason::TxLinkDown.index()]), (RING, EXCESS));
}

#[test]
fn frames_for_a_stopped_owner_are_dropped_by_the_sender() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 2, Sharing::Shared);

    let owner = gateway.workers.remove(1).stop().expect("the worker ended well");
    offer(&mut gateway, &mut far[0], &frame(0xff, 1, Some(10), 0), EXCESS);

    gateway.stop_balanced();
    assert_eq!(gateway.port("p1").drops[DropReason::TxFull.index()], EXCESS);
    drop(owner);
}

#[test]
fn receive_queues_go_only_to_the_pollers() {
    let env = TestEnv::new();
    let mut assignment = DeviceAssignment::new(4, HAND_OVER);
    let mut attach = |name: &str, queues, pollers: &[usize]| {
        let mut device = Device::plug(&env.eal, &DeviceSpec::null(name).unwrap()).unwrap();
        let config = DeviceConfig { queues, ..DeviceConfig::bridge(1500) };
        let queues = device.start(&config, &env.pool).unwrap();
        let interface = InterfaceId(name.parse().unwrap());
        assignment.attach(PortPlan { interface, queues, pollers: pollers.to_vec() })
    };
    assert_eq!(attach("0", 4, &[1, 3]), [1, 3]);
    assert_eq!(attach("1", 1, &[2, 3]), [2], "the poller with the fewest devices");
    assert_eq!(attach("2", 1, &[]), [0]);
}
