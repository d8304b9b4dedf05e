//! One measurement: a generator, a device, and what the generator says in the end.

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
use super::device::{Device, Link, Running};

/// How a device is measured.
#[derive(Clone, Debug)]
pub struct Trial {
    /// `sluice-loadgen`.
    pub generator: PathBuf,
    /// `sluiced`.
    pub sluiced: PathBuf,
    /// The CPU that the generator polls on.
    pub generator_cpu: u32,
    /// The CPU that the device polls on.
    pub device_cpu: u32,
    /// How long each measurement sends.
    pub seconds: f64,
    /// How many times a frame passes the device, by cables between ports of it.
    pub passes: u32,
}

/// The part of the generator's result that is looked at here.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Verdict {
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
    pub(super) search: Option<Found>,
}

/// What the generator found when it searched for the highest rates.
#[derive(Clone, Debug, Deserialize)]
pub struct Found {
    /// Frames per second without loss.
    pub zero_loss: f64,
    /// Frames per second with at most 0.5 % loss.
    pub partial_loss: f64,
    /// Latencies at parts of the first.
    pub loads: Vec<Load>,
    /// The longest time in which the gateway did not poll, as it says itself.
    #[serde(skip)]
    pub poll_gap: Option<Duration>,
}

/// Latencies at a load.
#[derive(Clone, Debug, Deserialize)]
pub struct Load {
    /// The part of the zero-loss rate.
    pub of_zero_loss: f64,
    /// Frames that did not arrive.
    pub lost: u64,
    /// Percentiles and microseconds.
    pub latency_us: Option<Vec<(f64, f64)>>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(super) struct Counts {
    pub(super) received: u64,
    pub(super) duplicates: u64,
    pub(super) wrong_vlan: u64,
    pub(super) wrong_port: u64,
}

impl Verdict {
    /// Frames that came back otherwise than they should.
    pub(super) const fn wrong(&self) -> u64 {
        let Counts { duplicates, wrong_vlan, wrong_port, .. } = self.total;
        self.corrupt + duplicates + wrong_vlan + wrong_port
    }
}

/// How often a file is looked for, and how many times.
const LOOK: Duration = Duration::from_millis(10);
const LOOKS: u32 = 2000;

/// How often it is looked whether a device still runs. Seldom: that takes the core of what is measured.
const WATCH: Duration = Duration::from_millis(50);

/// The generator's two interfaces.
const ENDS: [&str; 2] = ["near", "far"];

/// How long every device warms up, and one that asks for more at most, in seconds.
const WARM_UP: (f64, f64) = (0.2, 6.0);

/// The share of long frames whose payload is written and verified. With all of them, the generator would
/// touch 24 cache lines where a device with zero copy touches one.
const PAYLOADS: f64 = 0.01;

impl Trial {
    /// How many times a frame passes. A host has no tunnel or LAG to itself, and cables are memif.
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

    /// Has the generator search the highest rates of the device, and measure latencies below them.
    pub fn search(&self, device: &Device, case: Case) -> Result<Found, PeersError> {
        self.run(device, case, &["--search"])?.search.ok_or_else(|| PeersError::Measure {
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
    ) -> Result<Verdict, PeersError> {
        self.check_cpus()?;
        let folder = tempfile::tempdir()?;
        let folder = folder.path();
        let result = folder.join("result.json");
        let mut generator = self.generator(folder, device, case);
        let profile = folder.join("streams.toml");
        fs::write(&profile, self.streams(device, case))?;
        generator.arg(profile).args(options).arg("--result").arg(&result).stdout(Stdio::null());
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
        let mut verdict: Verdict = serde_json::from_str(&text)?;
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
        for end in ENDS {
            let socket = socket(folder, end);
            let kind = match device.link(case.work) {
                Link::Memif => format!("memif,socket={}", socket.display()),
                Link::Vhost => format!("virtio-user,socket={}", socket.display()),
                Link::Veth => "af_packet".to_owned(),
            };
            command.arg(format!("--interface={end}:kind={kind},mtu={}", case.mtu()));
        }
        if case.work == Work::Mlag {
            command.arg("--lacp");
        }
        if case.work.has_tunnel() {
            command.arg("--tunnel=far:kind=vxlan,local=192.0.2.2,remote=192.0.2.1");
        }
        // A new cluster has a second of work left when it begins to forward.
        let least = if case.work == Work::Mlag { 1.0 } else { WARM_UP.0 };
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

    /// The generator's profile.
    fn streams(&self, device: &Device, case: Case) -> String {
        let passes = self.passes(device, case);
        // How frames are tagged at an end, and how many bytes that adds.
        let vids = format!("{}-{}", Work::FIRST_VID, Work::FIRST_VID + case.work.vlans() - 1);
        let near = (ENDS[0], vids.as_str(), 4);
        let far = match case.work {
            Work::Encap | Work::Decap => (ENDS[1], vids.as_str(), 0),
            Work::Access | Work::Vhost | Work::Mlag if passes % 2 == 1 && !device.keeps_tags => {
                (ENDS[1], "untagged", 0)
            }
            _ => (ENDS[1], vids.as_str(), 4),
        };
        let ways = match case.work {
            Work::Encap => &[(near, far)][..],
            Work::Decap => &[(far, near)],
            _ => &[(near, far), (far, near)],
        };
        let stations = (case.macs / passes / 2).max(1);
        let sections = ways.iter().map(|((from, vlan, tag), (to, arrives, _))| {
            let octets: Vec<u32> = case.frames.lengths().iter().map(|len| u32::from(len + tag)).collect();
            format!(
                "[streams.{from}]\nfrom = '{from}'\nto = '{to}'\nvlan = '{vlan}'\narrives = '{arrives}'\n\
                 octets = {}\npayloads = {PAYLOADS}\nstations = {stations}\norder = 'random'",
                toml::Value::from(octets)
            )
        });
        sections.collect::<Vec<_>>().join("\n")
    }
}

fn socket(folder: &Path, end: &str) -> PathBuf {
    folder.join(format!("{end}.sock"))
}

/// A client that finds no socket gives up. If the server makes none, that is what the client will say.
fn wait_for_sockets(server: &mut Child, folder: &Path) -> io::Result<()> {
    for _ in 0..LOOKS {
        if ENDS.iter().all(|end| socket(folder, end).exists()) || server.try_wait()?.is_some() {
            break;
        }
        thread::sleep(LOOK);
    }
    Ok(())
}

/// Runs the generator to its end or that of the device.
fn over_memif(mut generator: Command, device: Command, folder: &Path) -> io::Result<()> {
    let mut generator = generator.spawn()?;
    wait_for_sockets(&mut generator, folder)?;
    let mut running = Running::start(device);
    while generator.try_wait()?.is_none() {
        if !running.as_mut().is_ok_and(|device| matches!(device.process().try_wait(), Ok(None))) {
            kill(Pid::from_raw(generator.id().cast_signed()), Signal::SIGTERM)?;
            break;
        }
        thread::sleep(WATCH);
    }
    generator.wait()?;
    running.map(drop)
}

/// What the status says that the gateway has left in the folder.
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
