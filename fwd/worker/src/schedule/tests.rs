use super::*;

/// The idle polling interval in ticks. In these tests a tick is one microsecond.
const INTERVAL: u64 = 32;
const LINGERS: u64 = 1000;
const NIC: usize = 9999;

/// Returns a schedule with one NIC and `vms` idle VMs.
fn host(vms: usize) -> Schedule<usize> {
    let mut schedule = Schedule::new(0);
    schedule.add(NIC, Polling::Always);
    (0..vms).for_each(|vm| schedule.add(vm, Polling::Paced));
    schedule
}

/// Returns the queues polled in one iteration, when those in `full` have frames.
#[track_caller]
fn polled(schedule: &mut Schedule<usize>, now: u64, sweep: Sweep, full: &[usize]) -> Vec<usize> {
    let mut polled = Vec::new();
    let iteration = Iteration { now, pace: Pace::new(1_000_000), sweep };
    let busy = schedule.poll(&iteration, |queue| {
        polled.push(*queue);
        full.contains(queue)
    });
    assert_eq!(busy, polled.iter().any(|queue| full.contains(queue)));
    polled
}

#[test]
fn idle_nic_is_polled_first_in_every_iteration() {
    let mut schedule = host(100);
    for now in [0, 1, 2, 10 * LINGERS, 10 * LINGERS] {
        assert_eq!(polled(&mut schedule, now, Sweep::Due, &[])[0], NIC);
    }
}

#[test]
fn busy_worker_spends_as_many_polls_on_1000_idle_vms_as_on_one() {
    for vms in [1, 1000] {
        let mut schedule = host(vms);
        let iterations = (1..=10_000).map(|now| polled(&mut schedule, now, Sweep::Due, &[NIC]));
        let idle_polls: usize = iterations.map(|polled| polled.len() - 1).sum();
        assert_eq!(idle_polls as u64, 10_000 / INTERVAL, "{vms}");
    }
}

#[test]
fn vm_poll_delay_is_at_most_one_interval_per_vm_plus_one_iteration() {
    const VMS: usize = 1000;
    let busy = [1, 3, 7, BATCH as u64 * INTERVAL].map(|duration| (Sweep::Due, duration));
    let sleeping = [160, 2000, 50_000].map(|duration| (Sweep::Spare, duration));
    for (sweep, duration) in busy.into_iter().chain(sleeping) {
        let mut schedule = host(VMS);
        let mut last_polled = vec![0; VMS];
        let bound = VMS as u64 * INTERVAL + duration;
        let mut now = 0;
        while now < 4 * bound {
            now += duration;
            // Other VMs keep becoming active and idle.
            let full = [NIC, usize::try_from(now / 50 * 37).unwrap() % VMS];
            for vm in polled(&mut schedule, now, sweep, &full).into_iter().skip(1) {
                assert!(now - last_polled[vm] <= bound, "{vm} at {now}, turns of {duration}");
                assert_ne!(last_polled[vm], now, "{vm} twice in a turn");
                last_polled[vm] = now;
            }
        }
        assert!(last_polled.iter().all(|last| now - last <= bound));
    }
}

#[test]
fn descheduled_busy_worker_polls_one_batch_and_does_not_catch_up() {
    let mut schedule = host(1000);
    assert_eq!(polled(&mut schedule, 50_000, Sweep::Due, &[NIC]).len(), 1 + BATCH);
    assert_eq!(polled(&mut schedule, 50_000 + INTERVAL, Sweep::Due, &[NIC]), [NIC, BATCH]);
}

#[test]
fn active_vm_is_polled_every_iteration_for_the_linger_time() {
    let mut schedule = host(1000);
    polled(&mut schedule, 0, Sweep::All, &[7]);
    for now in 1..=LINGERS + 1 {
        assert!(polled(&mut schedule, now, Sweep::Due, &[]).contains(&7), "{now}");
    }
    assert!(!polled(&mut schedule, LINGERS + 2, Sweep::Due, &[]).contains(&7));
}

#[test]
fn idle_worker_polls_a_batch_and_a_full_sweep_polls_all() {
    let mut schedule = host(40);
    assert_eq!(polled(&mut schedule, 0, Sweep::Due, &[]), [NIC]);
    assert_eq!(polled(&mut schedule, 0, Sweep::Spare, &[3])[1..], (0..BATCH).collect::<Vec<_>>());
    let mut all = polled(&mut schedule, 0, Sweep::All, &[]);
    all.sort_unstable();
    assert_eq!(all, (0..40).chain([NIC]).collect::<Vec<_>>());
}

#[test]
fn active_and_idle_queues_can_be_removed() {
    let mut schedule = host(3);
    polled(&mut schedule, 0, Sweep::All, &[1]);
    for gone in [NIC, 1, 2] {
        assert_eq!(schedule.take(|queue| *queue == gone), Some(gone));
        assert_eq!(schedule.take(|queue| *queue == gone), None);
    }
    assert_eq!(polled(&mut schedule, 0, Sweep::All, &[]), [0]);
    assert_eq!(schedule.iter().collect::<Vec<_>>(), [&0]);
}

#[test]
fn polling_allocates_nothing_when_all_vms_wake_and_fall_silent() {
    let mut schedule = host(100);
    let room = |schedule: &Schedule<usize>| (schedule.active.capacity(), schedule.idle.capacity());
    let before = room(&schedule);
    polled(&mut schedule, 0, Sweep::All, &(0..100).collect::<Vec<_>>());
    assert_eq!(schedule.active.len(), 100);
    polled(&mut schedule, LINGERS + 1, Sweep::Due, &[]);
    assert_eq!((schedule.idle.len(), room(&schedule)), (100, before));
}
