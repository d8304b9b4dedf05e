//! Opens the two ports, and moves frames between them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use arrayvec::ArrayVec;
use pmd_config::bring_up::{RunningDevice, Runtime};
use pmd_config::plan::PlannedInterface;
use rte_rs::{BURST, LinkState, Mbuf, Mempool, Queues};

use crate::{STANDARD_MTU, frames};

/// Autonegotiation on 10GBASE-T takes several seconds.
const LINK_TIMEOUT: Duration = Duration::from_secs(15);
/// By then LACP would have noticed.
const CARRIER_LOSS_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a frame is repeated until it counts as lost.
const FRAME_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) type Burst = ArrayVec<Mbuf, BURST>;

#[expect(clippy::disallowed_methods, reason = "the test times real hardware")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// What is needed to open the ports, which happens once for each set of settings.
pub(crate) struct Bench<'a> {
    pub runtime: &'a Runtime,
    pub names: [&'a str; 2],
    /// Set by a signal. Every wait then ends.
    pub stop: &'a AtomicBool,
}

impl Bench<'_> {
    /// Opens both ports with the standard MTU and their keys of the node file, as changed by `change`.
    pub(crate) fn open(&self, change: fn(&mut PlannedInterface)) -> Result<[Port<'_>; 2], String> {
        let open = |number: usize| {
            let mut planned = self.runtime.plan.interfaces[number].clone();
            planned.mtu = STANDARD_MTU;
            change(&mut planned);
            let (device, queues) =
                self.runtime.open(number, &planned).map_err(|why| why.to_string())?;
            let (name, pool) = (self.names[number], self.runtime.pool_on(planned.numa));
            Ok::<_, String>(Port { name, queues, device, pool, stop: self.stop })
        };
        Ok([open(0)?, open(1)?])
    }
}

pub(crate) struct Port<'a> {
    pub name: &'a str,
    /// Dropped before the device, which then restores its kernel interface.
    queues: Queues,
    pub device: RunningDevice,
    pub pool: &'a Mempool,
    stop: &'a AtomicBool,
}

/// How a frame was received.
#[derive(Clone, Copy)]
pub(crate) struct Arrival {
    pub queue: u16,
    pub is_verified: bool,
}

/// Calls `probe` until it has a value, for `timeout` at most.
fn wait_for<T>(
    stop: &AtomicBool,
    timeout: Duration,
    mut probe: impl FnMut() -> Option<T>,
) -> Option<T> {
    // Polls are counted instead of time, so that a stall of the host fails no check.
    let polls = 0..timeout.as_millis() / POLL_INTERVAL.as_millis();
    polls.take_while(|_| !stop.load(Ordering::Relaxed)).find_map(|_| {
        let found = probe();
        if found.is_none() {
            std::thread::sleep(POLL_INTERVAL);
        }
        found
    })
}

impl Port<'_> {
    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Sends frames from the front of `burst`, and returns their number.
    pub(crate) fn send(&mut self, burst: &mut Burst) -> usize {
        self.queues.transmit.first_mut().map_or(0, |queue| queue.transmit(burst))
    }

    /// Takes one burst from each queue.
    pub(crate) fn receive(&mut self, mut visit: impl FnMut(u16, &Mbuf)) {
        let mut burst = Burst::new();
        for queue in &mut self.queues.receive {
            queue.receive(&mut burst);
            for frame in &burst {
                visit(queue.index(), frame);
            }
            rte_rs::free_bulk(&mut burst);
        }
    }

    /// Receives until the queues stay empty.
    pub(crate) fn drain(&mut self, mut visit: impl FnMut(&Mbuf)) {
        let (began, mut empty_polls) = (now(), 0);
        while empty_polls < 3 && began.elapsed() < FRAME_TIMEOUT {
            empty_polls += 1;
            self.receive(|_, frame| {
                empty_polls = 0;
                visit(frame);
            });
            std::thread::sleep(POLL_INTERVAL * empty_polls);
        }
    }

    /// Repeats `frames` until one of them reaches `to` unchanged, apart from padding.
    pub(crate) fn deliver(&mut self, to: &mut Port<'_>, frames: &[Vec<u8>]) -> Option<Arrival> {
        wait_for(self.stop, FRAME_TIMEOUT, || {
            let mut burst = frames.iter().filter_map(|frame| self.pool.frame(frame)).collect();
            self.send(&mut burst);
            let mut arrival = None;
            to.receive(|queue, frame| {
                if frames.iter().any(|sent| frames::is_copy(frame.bytes(), sent)) {
                    arrival = Some(Arrival { queue, is_verified: frame.is_checksum_verified() });
                }
            });
            arrival
        })
    }

    pub(crate) fn link_becomes(&self, state: LinkState) -> bool {
        let timeout = if state == LinkState::Up { LINK_TIMEOUT } else { CARRIER_LOSS_TIMEOUT };
        wait_for(self.stop, timeout, || (self.device.link() == state).then_some(())).is_some()
    }

    /// Waits for the link, and makes sure that no switch is between the ports: the other checks would disturb it.
    pub(crate) fn connect(&mut self, to: &mut Port<'_>) -> Result<(), String> {
        if !self.link_becomes(LinkState::Up) || !to.link_becomes(LinkState::Up) {
            return Err(format!("no carrier after {} s", LINK_TIMEOUT.as_secs()));
        }
        let arrival = self.deliver(to, &frames::link_local());
        arrival
            .map(drop)
            .ok_or_else(|| "there is a carrier, but no link-local frame arrives".to_owned())
    }
}
