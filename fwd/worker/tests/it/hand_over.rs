//! Tests of frames handed over to the worker that owns a device's only TX queue.

use crate::support::{FarEnd, Gateway, TestEnv, UP0, VM1, frame};
use bridge_model::catalog::reason::DropReason;
use fwd::counters::{Owner, PortSnapshot};
use fwd_worker::Sharing;
use rte_rs::LinkState;

/// Capacity of a hand-over ring.
const RING: u64 = 512;
/// Capacity of a memif device's ring.
const DEVICE: u64 = 512;

impl Gateway {
    /// Returns the number of frames in hand-over rings. The workers' counters are not read at one instant.
    fn waiting(&self) -> u64 {
        let sum = self.counters().accounting();
        sum.handed_over.saturating_sub(sum.taken_over)
    }

    /// The counters of the access port on VM1, of all workers.
    fn p1(&self) -> PortSnapshot {
        let slot = self.slots.find(&Owner::Port("p1".parse().unwrap())).unwrap();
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

    /// Asserts that every frame is accounted for once, and that the sent frames are `arrived` on VM1 plus `others`
    /// elsewhere.
    #[track_caller]
    fn assert_balanced(&self, arrived: u64, others: u64) {
        let sum = self.counters().accounting();
        assert_eq!(sum.difference(), 0);
        assert_eq!(sum.handed_over, sum.taken_over, "no frame waits");
        let ends = sum.sent + sum.consumed + sum.dropped;
        assert_eq!(sum.received + sum.originated + sum.copied, ends, "{sum:?}");
        assert_eq!((self.p1().tx.frames, self.p1().tx.bytes), (arrived, arrived * 96));
        assert_eq!(sum.sent, arrived + others);
    }
}

/// Returns a two-worker gateway whose link to VM1 is full. Frames for VM1 arrive at the worker that does not own its TX
/// queue, and so are handed over.
#[track_caller]
fn congested(env: &TestEnv) -> (Gateway, [FarEnd; 3]) {
    let (mut gateway, mut far) = Gateway::with_links(env, 2, Sharing::Shared);
    let [up0, vm1, _] = &mut far;
    vm1.send(&frame(0xff, 2, None, 0));
    up0.expect(&frame(0xff, 2, Some(10), 0));
    gateway.wait(|gateway| gateway.learner.statistics().entries >= 1);
    // The test does not receive on vm1, so its ring fills.
    let mut offered = 1;
    gateway.wait(|gateway| {
        offered += 1;
        up0.send(&frame(2, 1, Some(10), 0));
        gateway.waiting() >= RING && gateway.p1().tx.frames == DEVICE
    });
    gateway.wait(|gateway| gateway.counters().accounting().received == offered);
    assert_eq!(gateway.counters().accounting().difference(), 0, "what waits is accounted for");
    (gateway, far)
}

/// Sends `frames` more frames and waits until the gateway has received them.
#[track_caller]
fn offer(gateway: &mut Gateway, up0: &mut FarEnd, frames: u64) {
    let before = gateway.counters().accounting().received;
    for _ in 0..frames {
        up0.send(&frame(2, 1, Some(10), 0));
    }
    gateway.wait(|gateway| gateway.counters().accounting().received == before + frames);
}

/// Receives until the link is empty, and returns the frame count.
fn collect(far: &mut FarEnd) -> u64 {
    let mut arrived = 0;
    loop {
        match far.receive().len() as u64 {
            0 => return arrived,
            more => arrived += more,
        }
    }
}

#[test]
fn handed_over_frames_are_dropped_when_the_link_goes_down() {
    let env = TestEnv::new();
    let (mut gateway, [_up0, mut vm1, _vm2]) = congested(&env);
    let (waiting, sent) = (gateway.waiting(), gateway.p1().tx.frames);

    gateway.monitor.record(VM1, LinkState::Down);
    gateway.wait_without_polling(|gateway| gateway.waiting() == 0);

    assert_eq!(gateway.dropped(DropReason::TxLinkDown), waiting);
    assert_eq!(gateway.p1().drops[DropReason::TxLinkDown.index()], waiting, "of the egress port");
    assert_eq!(gateway.p1().tx.frames, sent);
    gateway.assert_balanced(collect(&mut vm1), 2);
}

#[test]
fn handed_over_frames_are_dropped_when_workers_stop() {
    let env = TestEnv::new();
    let (mut gateway, [_up0, mut vm1, _vm2]) = congested(&env);
    let before = env.pool.available();
    let waiting = gateway.waiting();

    let stopped = gateway.stop();

    assert_eq!(gateway.p1().drops[DropReason::Shutdown.index()], waiting);
    let lost: u64 = stopped.iter().map(|worker| worker.observation.hand_over_lost).sum();
    assert_eq!(lost, waiting);
    gateway.assert_balanced(collect(&mut vm1), 2);
    assert!(env.pool.available() >= before + u32::try_from(waiting).unwrap());
}

#[test]
fn l2_frames_handed_over_for_a_trunk_whose_lease_ends_meanwhile_are_dropped() {
    let env = TestEnv::new();
    let (mut gateway, [mut up0, mut vm1, _vm2]) = Gateway::with_links(&env, 2, Sharing::Shared);
    up0.send(&frame(0xff, 2, Some(10), 0));
    vm1.expect(&frame(0xff, 2, None, 0));
    gateway.wait(|gateway| gateway.learner.statistics().entries >= 1);
    // The test does not receive on up0, so its ring fills.
    gateway.wait(|gateway| {
        vm1.send(&frame(2, 1, None, 0));
        gateway.waiting() >= RING
    });
    assert_eq!(gateway.dropped(DropReason::TrunkStandby), 0);

    gateway.learner.live().set_lease(UP0, rte_rs::ticks());

    gateway.wait_without_polling(|gateway| gateway.waiting() == 0);
    assert!(gateway.dropped(DropReason::TrunkStandby) >= RING);
    gateway.wait(|gateway| gateway.counters().accounting().difference() == 0);
}

/// Detaches VM1 from the workers in this order. The second worker owns its TX queue.
#[track_caller]
fn check_detach(order: [usize; 2]) {
    let env = TestEnv::new();
    let (mut gateway, [mut up0, mut vm1, _vm2]) = congested(&env);

    for worker in order {
        assert!(gateway.workers[worker].detach(VM1));
        gateway.wait(|gateway| gateway.workers[worker].reclaim().is_some());
        offer(&mut gateway, &mut up0, 100);
    }
    gateway.wait(|gateway| gateway.waiting() == 0);

    assert!(gateway.dropped(DropReason::TxLinkDown) >= RING);
    gateway.assert_balanced(collect(&mut vm1), 2);
    assert_eq!(gateway.monitor.state(UP0), LinkState::Up);
}

#[test]
fn handed_over_frames_are_dropped_when_the_queue_owner_detaches_first() {
    check_detach([1, 0]);
}

#[test]
fn handed_over_frames_are_dropped_when_the_queue_owner_detaches_last() {
    check_detach([0, 1]);
}

#[test]
fn handed_over_frames_are_dropped_when_only_the_queue_owner_stops() {
    let env = TestEnv::new();
    let (mut gateway, [mut up0, mut vm1, _vm2]) = congested(&env);

    let alone = gateway.workers.remove(1).stop().expect("the worker ended well");
    offer(&mut gateway, &mut up0, 100);
    let stopped = gateway.stop();

    assert!(gateway.dropped(DropReason::Shutdown) >= RING);
    gateway.assert_balanced(collect(&mut vm1), 2);
    drop((alone, stopped));
}
