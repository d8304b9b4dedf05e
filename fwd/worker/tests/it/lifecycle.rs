//! Starting, watching, changing and stopping workers.

use crate::support::{Gateway, TestEnv, UP0, VM1, frame};
use fwd_worker::{PortPlan, Sharing};
use rte_rs::LinkState;
use std::time::{Duration, Instant};

#[track_caller]
fn check_sleep(sharing: Sharing, sleeps: bool) {
    let env = TestEnv::new();
    let (mut gateway, _far) = Gateway::with_links(&env, 1, sharing);

    gateway.wait(|gateway| gateway.workers[0].observe().iterations > 5000);

    let seen = gateway.workers[0].observe();
    assert_eq!((seen.sleeps > 0, seen.slept_ticks > 0), (sleeps, sleeps), "{seen:?}");
    assert!(seen.idle_ticks > 0);
}

#[test]
fn a_dedicated_worker_never_sleeps() {
    check_sleep(Sharing::Dedicated, false);
}

#[test]
fn worker_on_a_shared_core_sleeps_when_idle() {
    check_sleep(Sharing::Shared, true);
}

#[test]
fn worker_reports_liveness_and_busy_time() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 1, Sharing::Dedicated);
    let first = gateway.workers[0].observe();

    far[0].send(&frame(0xff, 1, Some(10), 1));
    far[1].expect(&frame(0xff, 1, None, 1));
    gateway.wait(|gateway| gateway.workers[0].observe().busy_ticks > first.busy_ticks);

    let later = gateway.workers[0].observe();
    assert!(later.alive_at > first.alive_at && later.iterations > first.iterations);
    assert!(!gateway.workers[0].interrupt_if_stuck(rte_rs::ticks_per_second(&env.eal)));
    assert!(!gateway.workers[0].is_finished());
}

#[test]
fn workers_stop_under_load_with_every_frame_accounted_for() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 2, Sharing::Shared);
    for serial in 0..2000 {
        far[0].send(&frame(0xff, 1, Some(10), serial));
        if serial % 16 == 0 {
            for one in &mut far {
                drop(one.receive());
            }
        }
    }

    let stopped = gateway.stop();

    assert_eq!(gateway.counters().accounting().difference(), 0);
    drop(stopped);
    for device in gateway.devices.iter_mut().flatten() {
        device.stop().unwrap();
    }
}

#[test]
fn device_can_be_detached_and_attached_while_workers_run() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 2, Sharing::Shared);
    far[0].send(&frame(0xff, 1, Some(10), 1));
    far[1].expect(&frame(0xff, 1, None, 1));

    // Detach vm1 from every worker. Its device can stop once all queues are back.
    gateway.assignment.detach(VM1);
    gateway.wait(|gateway| gateway.assignment.poll(&mut gateway.workers) == [VM1]);
    gateway.devices[1].take().unwrap().stop().unwrap();
    let [mut up0, old, _vm2] = far;
    drop(old);
    gateway.monitor.record(VM1, LinkState::Removed);

    // Plug the device in again and redistribute it.
    let (device, queues) = env.near("vm1");
    let mut vm1 = env.far("vm1");
    gateway.devices[1] = Some(device);
    gateway.assignment.attach(PortPlan { interface: VM1, queues, pollers: Vec::new() });
    gateway.wait(|gateway| {
        gateway.assignment.poll(&mut gateway.workers);
        !gateway.assignment.is_busy()
    });
    gateway.wait_for_link(VM1, LinkState::Up);
    gateway.wait(|_| vm1.is_ready());
    up0.send(&frame(0xff, 1, Some(10), 2));
    vm1.expect(&frame(0xff, 1, None, 2));
    vm1.send(&frame(0xff, 2, None, 3));
    up0.expect(&frame(0xff, 2, Some(10), 3));
    assert_eq!(gateway.monitor.state(UP0), LinkState::Up);
}

/// Measures wake-up latency. Run it with `cargo nextest run --release -p fwd-worker --run-ignored only --no-capture`.
#[test]
#[ignore = "needs a quiet machine: cargo nextest run --release -p fwd-worker --run-ignored only"]
fn a_frame_that_wakes_a_sleeping_worker_waits_less_than_100_us() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 1, Sharing::Shared);
    let [up0, vm1, _] = &mut far;
    let mut took: Vec<Duration> = (0..2000)
        .map(|serial| {
            // Long enough for the worker to fall asleep.
            std::thread::sleep(Duration::from_micros(700));
            let sent = Instant::now();
            up0.send(&frame(0xff, 1, Some(10), serial));
            vm1.expect(&frame(0xff, 1, None, serial));
            sent.elapsed()
        })
        .collect();
    took.sort();

    let percentile = |share: usize| took[took.len() * share / 100];
    println!("median {:?}, 90 % {:?}, 99 % {:?}", percentile(50), percentile(90), percentile(99));
    assert!(gateway.workers[0].observe().sleeps > 1000);
    assert!(percentile(50) < Duration::from_micros(100), "median {:?}", percentile(50));
    gateway.stop();
}
