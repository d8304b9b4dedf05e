//! `sluice-perf`: measures, prints a table, writes a result file.

mod command;

use std::io::{self, Write as _};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;

use ::fwd::mac::Isa;
use clap::{Args, Parser, Subcommand};
use command::all::All;
use command::compare::{self, Compare};
use command::instructions::{self, Counted, Instructions};
use perf::clock;
use perf::fwd::flood::{self, Target};
use perf::fwd::tunnel::{self, Encap};
use perf::fwd::{self, Effort, Order};
use perf::manifest::Manifest;
use perf::peers::{self, Case, Device, Frames, Trial, Variant, Work};
use perf::report::{Points, Report};

#[derive(Debug, Parser)]
#[command(name = "sluice-perf", about = "Benchmarks of the Sluice data plane", version)]
struct Cli {
    #[command(subcommand)]
    bench: Bench,
}

#[derive(Debug, Subcommand)]
enum Bench {
    /// The forwarding pipeline in process: cycles per packet by number of MACs and instruction set.
    Fwd {
        /// Numbers of MACs to measure with.
        #[arg(long, value_delimiter = ',', default_value = "1,1000,100000,1000000")]
        macs: Vec<usize>,
        #[command(flatten)]
        common: Common,
    },
    /// VLANs that lead into tunnels, and back: cycles per packet with many peers, and by number of VLANs and kind of
    /// tunnel with one.
    Tunnel {
        /// Numbers of VLANs to measure with; each has a bridge and a VNI of its own.
        #[arg(long, value_delimiter = ',', default_value = "1,100,1000,4094")]
        vlans: Vec<u16>,
        /// Total number of MACs, or two for each VLAN if that is more.
        #[arg(long, default_value_t = 1000)]
        macs: usize,
        #[command(flatten)]
        common: Common,
    },
    /// Flooding to many ports and to many tunnels: cycles per copy.
    Flood {
        /// Numbers of copies to measure with, at most 200.
        #[arg(long, value_delimiter = ',', default_value = "2,4,8,16,32,50,64")]
        copies: Vec<u16>,
        /// Frame size in bytes, without the frame check sequence, at most 1500.
        #[arg(long, value_delimiter = ',', default_value = "60,1500")]
        octets: Vec<usize>,
        #[command(flatten)]
        common: Common,
    },
    /// The gateway beside testpmd, VPP, Open vSwitch and the Linux bridge: ratios by number of VLANs and MACs.
    Peers(Peers),
    /// The rows P1 to P19, all or some, into one folder: figures as JSON and CSV, and a report to read in a browser.
    All(All),
    /// Check whether one run of `all` is slower than another: exit code 13 if it is.
    Compare(Compare),
    /// Instructions per frame by callgrind, held to the budget of the tree: repeatable on a busy machine.
    Instructions(Instructions),
    /// What `instructions` runs under valgrind: prints how many frames left.
    #[command(hide = true)]
    Count(Counted),
}

#[derive(Debug, Args)]
struct Peers {
    /// Numbers of MACs to measure with.
    #[arg(long, value_delimiter = ',', default_value = "1,1000,100000,1000000")]
    macs: Vec<u32>,
    /// What the devices do.
    #[arg(long, value_delimiter = ',', default_value = "access,trunks")]
    works: Vec<Work>,
    /// How long frames are.
    #[arg(long, value_delimiter = ',', default_value = "64")]
    frames: Vec<Frames>,
    #[command(flatten)]
    variant: Variant,
    /// Only these devices of perf/devices. VPP is the program that the variable VPP names.
    #[arg(long, value_delimiter = ',', value_parser = Device::SCRIPTS)]
    devices: Vec<String>,
    /// A program that runs one more device to compare with: see perf/devices/lib.sh.
    #[arg(long, value_name = "PROGRAM")]
    peer: Vec<PathBuf>,
    /// How many turns each device gets.
    #[arg(long, default_value = "5", value_parser = command::rounds)]
    rounds: NonZeroUsize,
    /// How long each turn sends.
    #[arg(long, default_value_t = 1.5)]
    seconds: f64,
    /// How many times each frame passes the device, over links between its ports.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=8))]
    passes: u32,
    /// Send without a pause instead of timing prefilled rings. The generator may then be the limit.
    #[arg(long)]
    continuous: bool,
    /// The CPU that the generator polls on.
    #[arg(long, default_value_t = 0)]
    generator_cpu: u32,
    /// The CPU that the device under test polls on.
    #[arg(long, default_value_t = 1)]
    device_cpu: u32,
    /// `sluice-loadgen`; ./scripts/bench supplies it.
    #[arg(long, value_name = "FILE")]
    generator: PathBuf,
    /// `sluiced`; ./scripts/bench supplies it.
    #[arg(long, value_name = "FILE")]
    sluiced: PathBuf,
    /// Also write the result with all samples to this file, as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct Common {
    /// Only this instruction set: `scalar`, `avx2` or `avx512`. By default `fwd` measures all that this
    /// processor has, and the other commands use the best.
    #[arg(long)]
    kernel: Option<String>,
    /// Runs of each point.
    #[arg(long, default_value_t = Effort::FULL.runs)]
    runs: usize,
    /// Bursts of 64 frames in a run.
    #[arg(long, default_value_t = Effort::FULL.bursts)]
    bursts: usize,
    /// A few short runs: shows that it works, the figures mean nothing.
    #[arg(long, conflicts_with_all = ["runs", "bursts"])]
    smoke: bool,
    /// Also write the result with all samples to this file, as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

impl Common {
    fn effort(&self) -> Effort {
        if self.smoke {
            return Effort::SMOKE;
        }
        Effort { runs: self.runs.max(1), bursts: self.bursts.max(1) }
    }

    /// Returns the instruction set given with `--kernel`, or the best available one.
    fn isa(&self) -> Result<Isa, Failure> {
        let Some(name) = &self.kernel else { return Ok(Isa::detect()) };
        let found = Isa::available().find(|isa| isa.name() == name);
        found.ok_or_else(|| Failure::Kernel { name: name.clone() })
    }
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Scene(#[from] fwd::SceneError),
    #[error(transparent)]
    Peers(#[from] peers::PeersError),
    #[error(transparent)]
    Compare(#[from] compare::Failure),
    #[error(transparent)]
    Instructions(#[from] instructions::Failure),
    #[error("this processor has no `{name}`: leave out --kernel, or ask for `scalar`")]
    Kernel { name: String },
    #[error("cannot write {}: {error}; name a place that is writable and has room", file.display())]
    Write { file: PathBuf, error: io::Error },
    #[error("cannot update {}: {error}", folder.display())]
    Update { folder: PathBuf, error: perf::suite::UpdateError },
    #[error("cannot turn the result into JSON: {0}")]
    Json(#[from] serde_json::Error),
    #[error("cannot print: {0}")]
    Print(#[from] io::Error),
}

fn main() -> ExitCode {
    let bench = Cli::parse().bench;
    match run(&bench) {
        Ok(code) => code,
        Err(failure) => {
            let _ = writeln!(io::stderr(), "sluice-perf: {failure}");
            ExitCode::FAILURE
        }
    }
}

fn run(bench: &Bench) -> Result<ExitCode, Failure> {
    let sluiced = if let Bench::Peers(given) = bench { Some(&*given.sluiced) } else { None };
    let manifest = Manifest::collect(sluiced);
    let (points, json) = match bench {
        Bench::Fwd { macs, common } => (forwarding(macs, common)?, &common.json),
        Bench::Tunnel { vlans, macs, common } => (tunnels(vlans, *macs, common)?, &common.json),
        Bench::Flood { copies, octets: sizes, common } => {
            (floods(copies, sizes, common)?, &common.json)
        }
        Bench::Peers(given) => (beside_peers(given)?, &given.json),
        Bench::All(given) => return given.run(),
        Bench::Compare(given) => return Ok(given.run()?),
        Bench::Instructions(given) => return Ok(given.run()?),
        Bench::Count(given) => return Ok(given.run()?),
    };
    let ticks_per_second = clock::ticks_per_second();
    let report = Report { manifest, set_up: points.set_up(), ticks_per_second, points };
    io::stdout().write_all(report.markdown().as_bytes())?;
    if let Some(file) = json {
        let text = serde_json::to_string_pretty(&report)?;
        let failed = |error| Failure::Write { file: file.clone(), error };
        atomic_file::save(file, atomic_file::Mode::USUAL, (text + "\n").as_bytes())
            .map_err(failed)?;
    }
    if let Points::Peers(points) = &report.points {
        peers::check_gateway(points)?;
    }
    Ok(ExitCode::SUCCESS)
}

fn forwarding(macs: &[usize], common: &Common) -> Result<Points, Failure> {
    let macs = if common.smoke { &[1, 1000] } else { macs };
    let mut points = Vec::new();
    for macs in macs {
        points.extend(fwd::measure(
            *macs,
            Order::Random,
            common.kernel.as_deref(),
            common.effort(),
        )?);
    }
    Ok(Points::Fwd(points))
}

fn tunnels(vlans: &[u16], macs: usize, common: &Common) -> Result<Points, Failure> {
    let vlans = if common.smoke { &[1, 100] } else { vlans };
    let mut points = tunnel::measure_scenes(common.isa()?, common.effort())?;
    for encap in Encap::ALL {
        for vlans in vlans {
            let scene = (*vlans, macs);
            points.extend(tunnel::measure(encap, scene, common.isa()?, common.effort())?);
        }
    }
    Ok(Points::Tunnel(points))
}

fn floods(copies: &[u16], sizes: &[usize], common: &Common) -> Result<Points, Failure> {
    let copies = if common.smoke { &[2, 8] } else { copies };
    let mut points = Vec::new();
    for target in Target::ALL {
        for sizes in sizes {
            for copies in copies {
                let scene = ((*copies).clamp(1, 200), (*sizes).clamp(60, 1500));
                points.push(flood::measure(target, scene, common.isa()?, common.effort())?);
            }
        }
    }
    Ok(Points::Flood(points))
}

fn beside_peers(given: &Peers) -> Result<Points, Failure> {
    let trial = Trial {
        generator: given.generator.clone(),
        sluiced: given.sluiced.clone(),
        generator_cpu: given.generator_cpu,
        device_cpu: given.device_cpu,
        seconds: given.seconds,
        passes: given.passes,
        is_continuous: given.continuous,
    };
    let devices = Device::all(&given.devices, &given.peer)?;
    let mut cases = Case::all(&given.works, &given.macs, &given.frames);
    for case in &mut cases {
        case.variant = given.variant;
    }
    let runs = peers::runs(&devices, &cases);
    let progress = |line: &str| {
        let _ = writeln!(io::stderr(), "{line}");
    };
    Ok(Points::Peers(peers::measure(&trial, &runs, given.rounds.get(), progress)?))
}
