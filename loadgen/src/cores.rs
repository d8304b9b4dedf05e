//! Runs an engine on each of the generator's CPUs, and sums their results.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use bridge_model::types::MacAddr;
use rte_rs::{Eal, LcoreError, LcoreThread, pin_to_cpu};

use crate::engine::{Core, Engine, Length, Start, Watch};
use crate::link::Ports;
use crate::outcome::{Outcome, Progress};
use crate::profile::Stream;
use crate::tunnel::Tunnel;

/// Interval at which the control thread passes on progress updates. It is long, because that thread may share a core
/// with the device under test.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which one core waits for ARP or ND replies before the next gets its turn.
const RESOLVE_TURN: Duration = Duration::from_millis(20);

/// Errors of a polling thread.
#[derive(Debug, thiserror::Error)]
pub enum CoreError {
    /// The thread cannot be pinned or registered.
    #[error(transparent)]
    Lcore(#[from] LcoreError),
    /// The latency histogram cannot be created.
    #[error("the processor's clock cannot be used for latencies: {0}")]
    Clock(#[from] hdrhistogram::CreationError),
    /// The polling thread ended early.
    #[error("the polling thread ended early: this is a bug in the generator, please report it")]
    Ended,
}

/// The engines, each with its CPU.
#[derive(Debug)]
pub struct Cores(Vec<(u16, Engine)>);

impl Cores {
    /// Creates an engine for each CPU and its ports.
    pub fn new(cpus: &[u16], ports: Vec<Ports>, ticks_per_second: u64) -> Self {
        let count = u8::try_from(cpus.len()).unwrap_or(u8::MAX);
        let engine = |(index, ports)| Engine::new(ports, Core { index, count }, ticks_per_second);
        Self(cpus.iter().copied().zip((0..count).zip(ports).map(engine)).collect())
    }

    /// Makes every interface an LACP partner.
    pub fn answer_lacp(&mut self) {
        self.0.iter_mut().for_each(|(_, engine)| engine.answer_lacp());
    }

    /// Resolves the MAC of each tunnel's remote end. The cores take turns, because a reply may come on any queue.
    pub fn resolve(
        &mut self,
        eal: Option<&Eal>,
        tunnels: &[(usize, Tunnel)],
        within: Duration,
        stop: &AtomicBool,
    ) -> Result<Vec<Option<MacAddr>>, CoreError> {
        let ask = || {
            let _lcore = on_core(eal, self.0.first().ok_or(CoreError::Ended)?.0)?;
            let mut macs = vec![None; tunnels.len()];
            let turns = 0..=within.as_millis() / RESOLVE_TURN.as_millis();
            for (core, _) in
                (0..self.0.len()).cycle().zip(turns.take_while(|_| !stop.load(Ordering::Relaxed)))
            {
                self.0[core].1.resolve(tunnels, &mut macs, RESOLVE_TURN);
            }
            Ok(macs)
        };
        thread::scope(|scope| scope.spawn(ask).join().unwrap_or(Err(CoreError::Ended)))
    }

    /// Executes one run on all cores, while this thread passes their progress to `watch`.
    pub fn run(
        &mut self,
        eal: Option<&Eal>,
        streams: &[Stream],
        length: Length,
        stop: &AtomicBool,
        mut watch: impl FnMut(&Progress),
    ) -> Result<Outcome, CoreError> {
        let (running, ended) = mpsc::channel::<()>();
        let start = &Start::new(self.0.len());
        let outcomes: Result<Vec<Outcome>, CoreError> = thread::scope(|scope| {
            let (mut threads, mut updates) = (Vec::new(), Vec::new());
            for (cpu, engine) in &mut self.0 {
                let ((progress, seen), running) = (rtrb::RingBuffer::new(4), running.clone());
                updates.push(seen);
                threads.push(scope.spawn(move || {
                    // The other cores wait for this one, even if it fails.
                    let lcore = on_core(eal, *cpu).inspect_err(|_| _ = start.wait());
                    let _until_the_end = (running, lcore?);
                    Ok(engine.run(streams, length, Watch { stop, start, progress })?)
                }));
            }
            drop(running);
            let mut is_running = true;
            while is_running {
                is_running =
                    ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout);
                while let Some(progress) = next_of_all(&mut updates) {
                    watch(&progress);
                }
            }
            threads.into_iter().map(|one| one.join().unwrap_or(Err(CoreError::Ended))).collect()
        });
        let sum = outcomes?.into_iter().reduce(|sum, one| sum.merge(&one)).unwrap_or_default();
        // Paced streams exceed the offered rate briefly when they catch up after a pause.
        let offered: f64 = streams.iter().map(|stream| stream.rate.unwrap_or(f64::INFINITY)).sum();
        Ok(Outcome { steady_rate: sum.steady_rate.min(offered), ..sum })
    }
}

/// Sums the next update of every core, once each has one.
fn next_of_all(updates: &mut [rtrb::Consumer<Progress>]) -> Option<Progress> {
    if updates.iter().any(rtrb::Consumer::is_empty) {
        return None;
    }
    updates.iter_mut().filter_map(|core| core.pop().ok()).reduce(Progress::merge)
}

/// Pins the calling thread to `cpu` and, if DPDK runs, registers it as an lcore for a mempool cache.
fn on_core(eal: Option<&Eal>, cpu: u16) -> Result<Option<LcoreThread>, LcoreError> {
    pin_to_cpu(cpu)?;
    eal.map(LcoreThread::register).transpose()
}
