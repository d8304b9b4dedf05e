//! A generator session: opens the devices, calibrates the generator, lets the device under test learn all MACs, and
//! measures.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use pmd_config::check::{NotReady, check};
use pmd_config::instance::{InstanceError, InstanceLock};
use pmd_config::probe::{Environment, Host, Root};
use rte_rs::ticks;

use crate::clock::ticks_per_second;
use crate::cores::{CoreError, Cores};
use crate::engine::Length;
use crate::latency::Curve;
use crate::link::{LinkError, Links, LoopBack};
use crate::outcome::{Outcome, Progress};
use crate::profile::{Profile, Stream};
use crate::search::{Load, SearchResult, Sweep, Trial};
use crate::tally::Tally;

/// Interval for polling a link's state.
const LINK_POLL: Duration = Duration::from_millis(10);
/// New MACs per second in the learning phase. Each may take a slow path in the device under test.
const LEARNING_RATE: f64 = 500_000.0;
/// Maximum duration of the learning phase. A slow device learns the rest during the measurement.
const LEARNING_MAX: Duration = Duration::from_secs(5);
/// Maximum number of learning phases with several peers, where each MAC that is still unknown shows as a flood.
const LEARNING_PASSES_MAX: usize = 20;
/// Duration of the generator's self-calibration: long enough to be accurate, short enough to go unnoticed.
const CALIBRATION: Duration = Duration::from_millis(100);

/// Minimum duration of a trial. A shorter one is meaningless, because it is comparable to a scheduler time slice.
const TRIAL_MIN: Duration = Duration::from_millis(100);

/// Rate in frames per second, and duration, of each test of whether the device forwards yet.
const FORWARDING_TEST: (f64, Duration) = (1000.0, Duration::from_millis(20));

/// Streams times cores. A stream number has one byte, and the learning phase doubles the streams.
const COPIES_MAX: usize = 128;

/// Errors that keep the generator from running.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    /// Another generator holds the lock files.
    #[error(transparent)]
    Lock(#[from] InstanceError),
    /// The host does not meet the profile's requirements. The host check names the key that `--cpu` sets.
    #[error("{}", .0.to_string().replace("cores =", "--cpu"))]
    NotReady(NotReady),
    /// The devices cannot be opened.
    #[error(transparent)]
    Open(#[from] LinkError),
    /// A polling thread failed.
    #[error(transparent)]
    Core(#[from] CoreError),
    /// There are fewer CPUs to poll on than cores were asked for.
    #[error("too few CPUs are left to poll on: name {0} with --cpu")]
    NoCpu(u8),
    /// A frame has too few bits to name each core's copy of each stream.
    #[error(
        "{0} streams on {1} cores are more than {COPIES_MAX} in all: merge streams, or lower --cores"
    )]
    Copies(usize, u8),
    /// The frames that a stream yields cannot be counted without reading them.
    #[error(
        "stream {0} cannot be measured with --prefill: use memif servers, and remove `rate`, \
         `malformed` and any `broadcast` other than 1"
    )]
    Prefill(String),
    /// A link did not come up in time.
    #[error(
        "interface {interface} has no link after {} s: start the device under test, or allow more \
         time with --wait",
        waited.as_secs()
    )]
    Link {
        interface: String,
        /// The time waited.
        waited: Duration,
    },
    /// The device does not forward a stream.
    #[error(
        "stream {0}: no frame arrives as it should, there or back: compare the stream with the \
         device's configuration, or allow more time with --wait"
    )]
    NotForwarding(String),
    /// A link went down during the measurement.
    #[error(
        "interface {0} has lost its link, so the figures are not valid: check that the device \
         under test is still running"
    )]
    LinkLost(String),
    /// The remote end of a tunnel does not answer ARP or ND.
    #[error(
        "nothing on interface {interface} answers for {address}: compare \
         tunnels.{interface}.remote with the address of the device under test"
    )]
    Neighbor {
        interface: String,
        /// The remote end's address.
        address: IpAddr,
    },
}

/// The durations of the phases of a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Times {
    /// Maximum time to wait for the links to come up.
    pub wait: Duration,
    /// Maximum time to wait after that for the device to forward; `None` skips this wait.
    pub forwarding: Option<Duration>,
    /// Duration of unmeasured sending after the learning phase.
    pub warm_up: Duration,
    /// Duration of the measurement.
    pub measure: Duration,
}

/// A generator with its open devices.
#[derive(Debug)]
pub struct Session {
    links: Links,
    _lock: InstanceLock,
    cores: Cores,
    cpus: Vec<u16>,
    streams: Vec<Stream>,
    ticks_per_second: u64,
}

impl Session {
    /// Opens the interfaces of a profile. Works only once per process, because DPDK starts only once.
    pub fn open(profile: Profile, cores: u8) -> Result<Self, SessionError> {
        let Profile { node, streams } = profile;
        if streams.len() * usize::from(cores) > COPIES_MAX {
            return Err(SessionError::Copies(streams.len(), cores));
        }
        let lock = InstanceLock::take(&node)?;
        let host = Host::probe(&Root::default(), &Environment::default());
        let mut plan = check(&node, &host).into_plan().map_err(SessionError::NotReady)?;
        plan.workers.truncate(cores.into());
        let cpus: Vec<u16> =
            plan.workers.iter().filter_map(|one| one.cpu.try_into().ok()).collect();
        if cpus.len() < cores.into() {
            return Err(SessionError::NoCpu(cores));
        }
        let (links, ports) = Links::open(plan, &lock)?;
        let ticks_per_second = ticks_per_second();
        let cores = Cores::new(&cpus, ports, ticks_per_second);
        Ok(Self { links, _lock: lock, cores, cpus, streams, ticks_per_second })
    }

    /// Makes every interface an LACP partner.
    pub fn answer_lacp(&mut self) {
        self.cores.answer_lacp();
    }

    /// The CPUs that the generator polls on.
    pub fn cpus(&self) -> &[u16] {
        &self.cpus
    }

    /// Checks that [`Length::Prefilled`] can measure every stream.
    pub fn check_prefill(&self) -> Result<(), SessionError> {
        let is_unfit = |stream: &&Stream| {
            stream.rate.is_some()
                || stream.copies().is_none()
                || !ends(stream).all(|end| self.links.is_memif_server(end))
        };
        let unfit = self.streams.iter().find(is_unfit);
        unfit.map_or(Ok(()), |stream| Err(SessionError::Prefill(stream.name.clone())))
    }

    /// Measures the generator's own maximum rate in frames per second, on a loopback.
    pub fn ceiling(&self, stop: &AtomicBool) -> Result<f64, SessionError> {
        let back = |(port, stream): (usize, &Stream)| Stream {
            from: port,
            to: port,
            also_to: None,
            arrives: stream.sends.reversed(),
            rate: None,
            ..stream.clone()
        };
        let streams: Vec<Stream> = self.streams.iter().enumerate().map(back).collect();
        let ports = |_| streams.iter().map(|_| Box::new(LoopBack::default()) as _).collect();
        let ports = self.cpus.iter().map(ports).collect();
        let mut alone = Cores::new(&self.cpus, ports, self.ticks_per_second);
        let outcome = alone.run(None, &streams, Length::Roughly(CALIBRATION), stop, |_| ())?;
        Ok(outcome.steady_rate.max(outcome.received_per_second()))
    }

    /// Measures a [prepared](Self::prepare) device. Calls `watch` with the progress once a second.
    pub fn measure(
        &mut self,
        length: Length,
        stop: &AtomicBool,
        watch: impl FnMut(&Progress),
    ) -> Result<Outcome, SessionError> {
        Ok(self.cores.run(self.links.eal(), &self.streams, length, stop, watch)?)
    }

    /// Checks that the links of all streams are still up.
    pub fn check_links(&self) -> Result<(), SessionError> {
        let down = self.streams.iter().flat_map(ends).find(|end| !self.links.is_up(*end));
        down.map_or(Ok(()), |end| Err(SessionError::LinkLost(self.links.name(end))))
    }

    /// Waits for the links, lets the device learn all MACs, and warms up.
    pub fn prepare(&mut self, times: Times, stop: &AtomicBool) -> Result<(), SessionError> {
        self.wait_for_links(times.wait, stop)?;
        self.resolve(times.wait, stop)?;
        // Send in both directions, or the destination MACs would stay unknown to the device.
        let learning = self.streams.iter().flat_map(|stream| {
            let forward = stream.for_learning(LEARNING_RATE);
            [forward.reversed(), forward]
        });
        let learning: Vec<Stream> = learning.collect();
        if let Some(wait) = times.forwarding {
            self.wait_for_forwarding(&learning, wait, stop)?;
        }
        let has_peers =
            |stream: &Stream| stream.sends.tunnel().is_some_and(|by| by.our_vteps.count > 1);
        for _ in 0..if learning.iter().any(has_peers) { LEARNING_PASSES_MAX } else { 1 } {
            let total = self.run(&learning, Length::Once(LEARNING_MAX), stop)?.total();
            if total.wrong_peer + total.lost() == 0 {
                break;
            }
        }
        let streams = self.streams.clone();
        if !times.warm_up.is_zero() {
            self.run(&streams, Length::Roughly(times.warm_up), stop)?;
        }
        Ok(())
    }

    /// Searches for the rates that the device sustains, up to the generator's ceiling, with trials of a tenth of
    /// `times.measure`. Then measures latency at fractions of the zero-loss rate. Streams with a rate keep their
    /// proportions.
    pub fn search(
        &mut self,
        times: Times,
        sweep: &Sweep,
        ceiling: f64,
        stop: &AtomicBool,
        mut watch: impl FnMut(&Trial),
    ) -> Result<SearchResult, SessionError> {
        // Measure the throughput under overload first. It is an upper bound for the search: close to the result, and
        // never below it.
        let streams: Vec<Stream> =
            self.streams.iter().map(|stream| Stream { rate: None, ..stream.clone() }).collect();
        let length = (times.measure / 10).max(TRIAL_MIN);
        let flood = self.run(&streams, Length::For(length), stop)?;
        let carried = flood.steady_rate.max(flood.received_per_second());
        let most = (carried * 1.1).clamp(1.0, ceiling.max(1.0));
        let mut found = SearchResult::search(most, |rate| {
            let (trial, _) = self.trial(rate, length, stop)?;
            watch(&trial);
            Ok::<_, SessionError>(trial)
        })?;
        for &of_zero_loss in sweep.loads.iter().filter(|_| found.zero_loss > 0.0) {
            let rate = found.zero_loss * of_zero_loss;
            let (mut trial, mut curves) = (Trial { rate, sent: 0, lost: 0, unsent: 0 }, Vec::new());
            for _ in 0..sweep.windows {
                let (window, outcome) = self.trial(rate, times.measure / sweep.windows, stop)?;
                trial.sent += window.sent;
                trial.lost += window.lost;
                trial.unsent += window.unsent;
                curves.extend(outcome.latency());
            }
            found.loads.push(Load { of_zero_loss, trial, latency_us: Curve::median(&curves) });
        }
        Ok(found)
    }

    /// Sends all streams at the combined `rate`. A trial that is stopped early does not pass.
    fn trial(
        &mut self,
        rate: f64,
        length: Duration,
        stop: &AtomicBool,
    ) -> Result<(Trial, Outcome), SessionError> {
        let shares: f64 = self.streams.iter().map(|stream| stream.rate.unwrap_or(1.0)).sum();
        let paced = |stream: &Stream| Stream {
            rate: Some(rate * stream.rate.unwrap_or(1.0) / shares),
            ..stream.clone()
        };
        let streams: Vec<Stream> = self.streams.iter().map(paced).collect();
        let outcome = self.run(&streams, Length::For(length), stop)?;
        let total = outcome.total();
        let Tally { sent, unsent, .. } = total;
        Ok((Trial { rate, sent, lost: total.lost(), unsent }, outcome))
    }

    /// Resolves the MACs of the remote ends of all tunnels.
    fn resolve(&mut self, within: Duration, stop: &AtomicBool) -> Result<(), SessionError> {
        let ends = self.streams.iter().flat_map(|stream| {
            [(stream.from, stream.sends.tunnel()), (stream.to, stream.arrives.tunnel())]
        });
        let mut tunnels: Vec<_> = ends.filter_map(|(port, tunnel)| Some((port, tunnel?))).collect();
        tunnels.sort_by_key(|(port, _)| *port);
        tunnels.dedup_by_key(|(port, _)| *port);
        if tunnels.is_empty() {
            return Ok(());
        }
        let macs = self.cores.resolve(self.links.eal(), &tunnels, within, stop)?;
        for ((port, tunnel), peer) in tunnels.iter().zip(macs) {
            let peer = peer.ok_or_else(|| SessionError::Neighbor {
                interface: self.links.name(*port),
                address: tunnel.theirs,
            })?;
            for stream in &mut self.streams {
                stream.sends = stream.sends.resolved(tunnel.theirs, peer);
                stream.arrives = stream.arrives.resolved(tunnel.theirs, peer);
            }
        }
        Ok(())
    }

    fn wait_for_links(&self, wait: Duration, stop: &AtomicBool) -> Result<(), SessionError> {
        let mut polls = wait.as_millis() / LINK_POLL.as_millis();
        for end in self.streams.iter().flat_map(ends) {
            while !self.links.is_up(end) && !stop.load(Ordering::Relaxed) {
                polls = polls.checked_sub(1).ok_or_else(|| SessionError::Link {
                    interface: self.links.name(end),
                    waited: wait,
                })?;
                thread::sleep(LINK_POLL);
            }
            self.links.check_client(end, self.cpus.len())?;
        }
        Ok(())
    }

    /// Sends a few frames of each stream until some of each arrive.
    fn wait_for_forwarding(
        &mut self,
        streams: &[Stream],
        wait: Duration,
        stop: &AtomicBool,
    ) -> Result<(), SessionError> {
        let (rate, length) = FORWARDING_TEST;
        let tests: Vec<Stream> = streams.iter().map(|stream| stream.for_learning(rate)).collect();
        let begin = ticks();
        while !stop.load(Ordering::Relaxed) {
            let outcome = self.run(&tests, Length::Roughly(length), stop)?;
            let mut all = tests.iter().zip(outcome.streams);
            let Some((silent, _)) = all.find(|(_, (tally, _))| tally.received == 0) else { break };
            if Duration::from_millis((ticks() - begin) / (self.ticks_per_second / 1000)) >= wait {
                return Err(SessionError::NotForwarding(silent.name.clone()));
            }
        }
        Ok(())
    }

    fn run(
        &mut self,
        streams: &[Stream],
        length: Length,
        stop: &AtomicBool,
    ) -> Result<Outcome, SessionError> {
        Ok(self.cores.run(self.links.eal(), streams, length, stop, |_| ())?)
    }
}

/// The interfaces that a stream uses.
fn ends(stream: &Stream) -> impl Iterator<Item = usize> {
    [stream.from, stream.to].into_iter().chain(stream.also_to.map(|(port, _)| port))
}
