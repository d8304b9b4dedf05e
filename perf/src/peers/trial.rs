//! Runs one measurement of a device with the load generator, and parses the result.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde::Deserialize;

use super::case::{Case, Work};
use super::device::{Device, Link};
use super::rig::{self, Rig};
use super::{PeersError, profile};
use crate::stats::as_float;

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
    /// Whether memif devices too get a continuous stream, one after another, instead of prefilled rings.
    pub is_continuous: bool,
}

/// The fields of the generator's result file that the comparison uses.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct GeneratorResult {
    pub(super) ending: String,
    pub(super) error: Option<String>,
    #[serde(default)]
    pub(super) median_rate: f64,
    pub(super) prefilled_rate: Option<f64>,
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

/// The frames that each stream yields in one fill: what the smallest ring of any device takes, with zero copy and
/// without.
const FILL: (u16, u16) = (960, 448);

const RESULT: &str = "result.json";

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
        let mut rig = self.start(device, case, self.seconds, options)?;
        rig.wait();
        Self::result(rig, device, case)
    }

    /// Measures memif devices from prefilled rings. All are set up first, and then take turns in short slices.
    pub(super) fn alternate(
        &self,
        devices: &[&Device],
        case: Case,
    ) -> Result<Vec<Result<GeneratorResult, PeersError>>, PeersError> {
        let fill = format!("--prefill={}", if case.variant.copy { FILL.1 } else { FILL.0 });
        // A generator's time also runs during the others' slices.
        let seconds = self.seconds * as_float(devices.len() as u64);
        let mut rigs = Vec::new();
        for device in devices {
            let mut rig = self.start(device, case, seconds, &[&fill, "--pause"])?;
            rig.wait();
            // A cluster would lose its leases in the time that the next device takes to start.
            if !device.is_clustered(case) {
                rig.pause();
            }
            rigs.push(rig);
        }
        rig::alternate(&mut rigs);
        Ok(rigs.into_iter().zip(devices).map(|(rig, one)| Self::result(rig, one, case)).collect())
    }

    fn start(
        &self,
        device: &Device,
        case: Case,
        seconds: f64,
        options: &[&str],
    ) -> Result<Rig, PeersError> {
        self.check_cpus()?;
        let folder = tempfile::tempdir()?;
        let streams = folder.path().join("streams.toml");
        fs::write(&streams, profile::build(device, case, self.passes(device, case)))?;
        let mut generator = self.generator(folder.path(), device, case);
        generator.arg(streams).args(options).arg(format!("--seconds={seconds}"));
        generator.arg("--result").arg(folder.path().join(RESULT)).stdout(Stdio::null());
        let program = device.command(self, case, folder.path())?;
        Ok(Rig::start(device.link(case.work), generator, program, folder)?)
    }

    fn result(mut rig: Rig, device: &Device, case: Case) -> Result<GeneratorResult, PeersError> {
        let folder = rig.end();
        let failed = |reason| PeersError::Measure {
            device: device.name.clone(),
            case,
            reason,
            log: log(folder),
        };
        let text = fs::read_to_string(folder.join(RESULT))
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
            let socket = rig::socket(folder, end);
            let kind = match device.link(case.work) {
                Link::Memif => format!("memif,socket={}", socket.display()),
                Link::Vhost => format!("virtio-user,socket={}", socket.display()),
                Link::Veth => "af_packet".to_owned(),
            };
            command.arg(format!("--interface={end}:kind={kind},mtu={}", case.mtu()));
        }
        let is_redundant = device.is_clustered(case);
        if is_redundant {
            command.arg("--lacp");
        }
        // With MLAG, warm up for longer: a new cluster is still busy for about a second after it starts forwarding.
        let least = if is_redundant { 1.0 } else { WARM_UP.0 };
        let warm_up = least + device.warm_up_us * f64::from(case.macs) / 1e6;
        command.args([
            format!("--cpu={}", self.generator_cpu),
            format!("--warm-up={}", warm_up.min(WARM_UP.1)),
            "--wait=30".to_owned(),
            "--wait-for-forwarding".to_owned(),
        ]);
        command
    }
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
