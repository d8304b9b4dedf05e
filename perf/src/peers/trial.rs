//! Runs one measurement of a device with the load generator, and parses the result.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::Deserialize;

use super::PeersError;
use super::case::{Case, Work};
use super::device::{Device, Link, Role, Running};
use super::profile::{self, ENDS};

/// Settings for measuring a device.
#[derive(Clone, Debug)]
pub struct Trial {
    /// Path of `sluice-loadgen`.
    pub generator: PathBuf,
    /// Path of `sluiced`.
    pub sluiced: PathBuf,
    /// The CPU that the generator polls on.
    pub generator_cpu: u32,
    /// The CPU that the device polls on.
    pub device_cpu: u32,
    /// Duration of each measurement, in seconds.
    pub seconds: f64,
    /// Number of times a frame passes through the device, over loopback links between its ports.
    pub passes: u32,
}

/// The fields of the generator's result file that the comparison uses.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct GeneratorResult {
    pub(super) ending: String,
    pub(super) error: Option<String>,
    #[serde(default)]
    pub(super) median_rate: f64,
    #[serde(default)]
    pub(super) generator_limited: bool,
    #[serde(default)]
    pub(super) corrupt: u64,
    #[serde(default)]
    pub(super) total: Counts,
    pub(super) search: Option<SearchResult>,
}

/// Result of the generator's search for the highest rates.
#[derive(Clone, Debug, Deserialize)]
pub struct SearchResult {
    /// Frames per second without loss.
    pub zero_loss: f64,
    /// Frames per second with at most 0.5 % loss.
    pub partial_loss: f64,
    /// Latencies at fractions of the zero-loss rate.
    pub loads: Vec<Load>,
    /// The longest gap between two polls, as reported by the gateway.
    #[serde(skip)]
    pub poll_gap: Option<Duration>,
}

/// The latencies measured at one offered load.
#[derive(Clone, Debug, Deserialize)]
pub struct Load {
    /// The load, as a fraction of the zero-loss rate.
    pub of_zero_loss: f64,
    /// Frames that did not arrive.
    pub lost: u64,
    /// Pairs of percentile and latency in microseconds.
    pub latency_us: Option<Vec<(f64, f64)>>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(super) struct Counts {
    pub(super) received: u64,
    pub(super) duplicates: u64,
    pub(super) wrong_vlan: u64,
    pub(super) wrong_port: u64,
    #[serde(default)]
    pub(super) wrong_peer: u64,
}

impl GeneratorResult {
    /// Returns the number of frames that were corrupted, duplicated, or sent to the wrong port, VLAN or peer.
    pub(super) const fn wrong(&self) -> u64 {
        let Counts { duplicates, wrong_vlan, wrong_port, wrong_peer, .. } = self.total;
        self.corrupt + duplicates + wrong_vlan + wrong_port + wrong_peer
    }
}

/// Interval and maximum number of checks for the sockets.
const SOCKET_POLL_INTERVAL: Duration = Duration::from_millis(10);
const SOCKET_POLLS_MAX: u32 = 2000;

/// Interval for checking that the device still runs. It is long because each check takes CPU time from the measurement.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(50);

/// Minimum and maximum warm-up time of a device, in seconds.
const WARM_UP: (f64, f64) = (0.2, 6.0);

impl Trial {
    /// Returns how many times each frame passes through the device. Always 1 without memif, which the loopback links
    /// need, and for tunnels and MLAG, which a host cannot loop back to itself.
    pub(super) fn passes(&self, device: &Device, case: Case) -> u32 {
        if case.work.has_tunnel()
            || case.work == Work::Mlag
            || device.link(case.work) != Link::Memif
        {
            1
        } else {
            self.passes
        }
    }

    /// Searches for the device's highest rates, and measures latencies below them, with more options for the generator.
    pub fn search(
        &self,
        device: &Device,
        case: Case,
        options: &[&str],
    ) -> Result<SearchResult, PeersError> {
        let options = [&["--search"], options].concat();
        self.run(device, case, &options)?.search.ok_or_else(|| PeersError::Measure {
            device: device.name.clone(),
            case,
            reason: "the generator searched nothing".to_owned(),
            log: String::new(),
        })
    }

    /// Measures a device, with more options for the generator.
    pub(super) fn run(
        &self,
        device: &Device,
        case: Case,
        options: &[&str],
    ) -> Result<GeneratorResult, PeersError> {
        self.check_cpus()?;
        let folder = tempfile::tempdir()?;
        let folder = folder.path();
        let result = folder.join("result.json");
        let mut generator = self.generator(folder, device, case);
        let streams = folder.join("streams.toml");
        fs::write(&streams, profile::build(device, case, self.passes(device, case)))?;
        generator.arg(streams).args(options).arg("--result").arg(&result).stdout(Stdio::null());
        let mut program = device.command(self, case, folder)?;
        match device.link(case.work) {
            Link::Memif => over_memif(generator, program, folder)?,
            Link::Vhost => {
                let mut running = Running::start(program)?;
                wait_for_sockets(running.process(), folder)?;
                generator.status()?;
            }
            Link::Veth => {
                program.arg(generator.get_program()).args(generator.get_args()).status()?;
            }
        }
        let failed = |reason| PeersError::Measure {
            device: device.name.clone(),
            case,
            reason,
            log: log(folder),
        };
        let text = fs::read_to_string(&result)
            .map_err(|_| failed("the generator did not start".to_owned()))?;
        let mut verdict: GeneratorResult = serde_json::from_str(&text)?;
        if let Some(found) = &mut verdict.search {
            found.poll_gap = poll_gap(folder);
        }
        let found = verdict.search.as_ref().is_some_and(|found| found.zero_loss > 0.0);
        if verdict.ending == "complete" && (found || verdict.total.received > 0) {
            return Ok(verdict);
        }
        let reason =
            if verdict.ending == "complete" { "no frame came back" } else { "it ended early" };
        Err(failed(verdict.error.unwrap_or_else(|| reason.to_owned())))
    }

    fn check_cpus(&self) -> Result<(), PeersError> {
        let (generator, device) = (self.generator_cpu, self.device_cpu);
        let exists = |cpu| Path::new(&format!("/sys/devices/system/cpu/cpu{cpu}")).exists();
        let fits = generator != device && exists(generator) && exists(device);
        fits.then_some(()).ok_or(PeersError::Cpus(generator, device))
    }

    fn generator(&self, folder: &Path, device: &Device, case: Case) -> Command {
        let mut command = Command::new(&self.generator);
        for end in profile::ends(case) {
            let socket = socket(folder, end);
            let kind = match device.link(case.work) {
                Link::Memif => format!("memif,socket={}", socket.display()),
                Link::Vhost => format!("virtio-user,socket={}", socket.display()),
                Link::Veth => "af_packet".to_owned(),
            };
            command.arg(format!("--interface={end}:kind={kind},mtu={}", case.mtu()));
        }
        let is_redundant = case.is_redundant() && device.part == Role::Gateway;
        if is_redundant {
            command.arg("--lacp");
        }
        // With MLAG, warm up for longer: a new cluster is still busy for about a second after it starts forwarding.
        let least = if is_redundant { 1.0 } else { WARM_UP.0 };
        let warm_up = least + device.warm_up_us * f64::from(case.macs) / 1e6;
        command.args([
            format!("--cpu={}", self.generator_cpu),
            format!("--warm-up={}", warm_up.min(WARM_UP.1)),
            format!("--seconds={}", self.seconds),
            "--wait=30".to_owned(),
            "--wait-for-forwarding".to_owned(),
        ]);
        command
    }
}

fn socket(folder: &Path, end: &str) -> PathBuf {
    folder.join(format!("{end}.sock"))
}

/// Waits until the server has created its sockets, because a client exits if it finds none. If they never appear, the
/// client reports the error. The generator creates its sockets in the order of their names, so `near` is the last.
fn wait_for_sockets(server: &mut Child, folder: &Path) -> io::Result<()> {
    for _ in 0..SOCKET_POLLS_MAX {
        if ENDS[..2].iter().all(|end| socket(folder, end).exists()) || server.try_wait()?.is_some()
        {
            break;
        }
        thread::sleep(SOCKET_POLL_INTERVAL);
    }
    Ok(())
}

/// Runs the generator until it finishes or the device exits.
fn over_memif(mut generator: Command, device: Command, folder: &Path) -> io::Result<()> {
    let mut generator = generator.spawn()?;
    wait_for_sockets(&mut generator, folder)?;
    let mut running = Running::start(device);
    while generator.try_wait()?.is_none() {
        if !running.as_mut().is_ok_and(|device| matches!(device.process().try_wait(), Ok(None))) {
            kill(Pid::from_raw(generator.id().cast_signed()), Signal::SIGTERM)?;
            break;
        }
        thread::sleep(LIVENESS_INTERVAL);
    }
    generator.wait()?;
    running.map(drop)
}

/// Reads the longest poll gap from the `status.json` that the gateway left in `folder`.
fn poll_gap(folder: &Path) -> Option<Duration> {
    let status: serde_json::Value =
        serde_json::from_slice(&fs::read(folder.join("status.json")).ok()?).ok()?;
    let seconds = status.pointer("/workers/0/pollGapMax")?.as_str()?.strip_suffix('s')?;
    Duration::try_from_secs_f64(seconds.parse().ok()?).ok()
}

/// The last lines of every log in the folder.
fn log(folder: &Path) -> String {
    const LINES: usize = 10;
    let files = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let logs = files.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    let ends = logs.map(|path| {
        let text = fs::read(&path).unwrap_or_default();
        let text = String::from_utf8_lossy(&text).into_owned();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(LINES)..].join("\n")
    });
    ends.filter(|end| !end.is_empty()).collect::<Vec<_>>().join("\n")
}
