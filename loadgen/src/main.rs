//! The `sluice-loadgen` program: parses the command line, runs the measurement and writes the result.

use std::fmt;
use std::fs;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Parser;
use loadgen::engine::Length;
use loadgen::outcome::Progress;
use loadgen::profile::{Profile, ProfileError, section};
use loadgen::result::{Ending, Figures, Report, WriteError};
use loadgen::search::Sweep;
use loadgen::session::{Session, SessionError, Times};
use signal_hook::consts::{SIGINT, SIGSTOP, SIGTERM};

const INTERFACE: &str = "trunk:kind=memif,socket=/run/trunk.sock";
const TUNNEL: &str = "up:kind=vxlan,local=192.0.2.2,remote=192.0.2.1";
const STREAM: &str = "up:from=trunk,to=access,vlan=100,arrives=untagged,stations=1000";

/// Sends frames, receives and verifies them.
#[derive(Debug, Parser)]
#[command(name = "sluice-loadgen", version)]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
struct Cli {
    /// Interfaces and streams as a TOML file.
    profile: Option<PathBuf>,
    /// An interface, with the keys of a node file: `trunk:kind=memif,socket=/run/trunk.sock`.
    #[arg(long, value_name = "NAME:KEY=VALUE,..")]
    interface: Vec<String>,
    /// A tunnel that ends here, with the keys of a profile: `up:kind=vxlan,local=192.0.2.2,remote=192.0.2.1`.
    #[arg(long, value_name = "INTERFACE:KEY=VALUE,..")]
    tunnel: Vec<String>,
    /// A stream, with the keys of a profile: `up:from=trunk,to=access,vlan=100,rate=1000000`.
    #[arg(long, value_name = "NAME:KEY=VALUE,..")]
    stream: Vec<String>,
    /// How long to measure, in seconds.
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = seconds)]
    seconds: Duration,
    /// Search for the highest rates with no loss and with 0.5 % loss, and measure latency at `--loads`
    /// of the first rate. Each measurement lasts `--seconds`, and each search trial a tenth of that.
    #[arg(long, conflicts_with = "ndjson")]
    search: bool,
    /// With `--search`: the loads at which latency is measured, in percent of the rate without loss.
    #[arg(long, value_name = "PERCENT", value_delimiter = ',', default_value = "10,50,90,100", value_parser = clap::value_parser!(u8).range(1..=100))]
    loads: Vec<u8>,
    /// With `--search`: split each latency measurement into this many runs, and report the median of each percentile.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    windows: u32,
    /// Time how fast the device empties rings that were filled beforehand, so that the generator cannot be the
    /// limit. Each fill makes the device send up to this many frames of each stream.
    #[arg(long, value_name = "FRAMES", conflicts_with_all = ["search", "ndjson", "cores"], value_parser = clap::value_parser!(u16).range(1..))]
    prefill: Option<u16>,
    /// Stop with SIGSTOP after the warm-up, and measure after SIGCONT.
    #[arg(long)]
    pause: bool,
    /// How long to send before measuring, once every MAC has been seen.
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = seconds)]
    warm_up: Duration,
    /// How long to wait for the links to come up.
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = seconds)]
    wait: Duration,
    /// Also wait, as long again, until the device forwards every stream in both directions.
    #[arg(long)]
    wait_for_forwarding: bool,
    /// Answer LACP, as a switch with all interfaces in one LAG would.
    #[arg(long)]
    lacp: bool,
    /// The CPU to poll on; `auto` picks one without knowing which CPU the device under test uses.
    #[arg(long, default_value = "auto")]
    cpu: String,
    /// Poll on this many of the CPUs that `--cpu` lists, each with its own queue of every interface.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=64))]
    cores: u8,
    /// Has no effect: a memif server takes as many queues as its client brings.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=16))]
    queues: u16,
    /// Print a line of JSON every second.
    #[arg(long)]
    ndjson: bool,
    /// The file to write the result to.
    #[arg(long, value_name = "FILE", default_value = "result.json")]
    result: PathBuf,
}

fn seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.ok_or_else(|| "write seconds, such as 2 or 0.5".to_owned())
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("cannot read the profile {}: {source}; name a file that exists", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Profile(#[from] ProfileError),
    #[error("{origin}: {source}")]
    InFile { origin: String, source: Box<ProfileError> },
    #[error(transparent)]
    Session(#[from] SessionError),
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error("cannot catch signals or make a temporary folder: {0}; set TMPDIR to a writable one")]
    System(#[from] io::Error),
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let mut report = Report { version: env!("CARGO_PKG_VERSION"), ..Report::default() };
    // Write the result file first, so that an unwritable path fails before the measurement.
    let result = report.write(&cli.result).map_err(Failure::from);
    let result = result.and_then(|()| run(&cli, &mut report));
    if let Err(failure) = &result {
        report.ending = Ending::Failed;
        report.error = Some(failure.to_string());
    }
    let written = report.write(&cli.result).map_err(Failure::from);
    match result.and(written) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let _ = writeln!(io::stderr(), "sluice-loadgen: {failure}");
            ExitCode::FAILURE
        }
    }
}

/// Adds the profile's path, if a profile was given, to an error. Flags add sections to the profile, so the message also
/// names them as a possible cause.
fn with_file(cli: &Cli, error: ProfileError) -> Failure {
    let Some(path) = &cli.profile else { return error.into() };
    let is_alone = cli.interface.is_empty() && cli.tunnel.is_empty() && cli.stream.is_empty();
    let flags = if is_alone { "" } else { " or the flags" };
    Failure::InFile { origin: format!("{}{flags}", path.display()), source: error.into() }
}

fn run(cli: &Cli, report: &mut Report) -> Result<(), Failure> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&stop))?;
    }
    let folder = tempfile::tempdir()?;
    let profile = Profile::parse(&text(cli)?, folder.path(), &cli.cpu)
        .map_err(|error| with_file(cli, error))?;
    let streams = profile.streams.clone();
    let mut session = Session::open(profile, cli.cores)?;
    if cli.prefill.is_some() {
        session.check_prefill()?;
    }
    if cli.lacp {
        session.answer_lacp();
    }
    report.cpu = session.cpus().first().copied();
    report.ceiling = session.ceiling(&stop)?;
    let times = Times {
        wait: cli.wait,
        forwarding: cli.wait_for_forwarding.then_some(cli.wait),
        warm_up: cli.warm_up,
        measure: cli.seconds,
    };
    session.prepare(times, &stop)?;
    if cli.pause && !stop.load(Ordering::Relaxed) {
        signal_hook::low_level::raise(SIGSTOP)?;
    }
    if cli.search {
        let loads = cli.loads.iter().map(|percent| f64::from(*percent) / 100.0).collect();
        let sweep = Sweep { loads, windows: cli.windows };
        let found = session.search(times, &sweep, report.ceiling, &stop, print)?;
        print(&found);
        report.search = Some(found);
    } else {
        let length = cli
            .prefill
            .map_or(Length::For(cli.seconds), |depth| Length::Prefilled(cli.seconds, depth));
        let outcome = session.measure(length, &stop, |progress| {
            if cli.ndjson {
                print_line(progress);
            }
        })?;
        let figures = Figures::new(&streams, &outcome, report.ceiling);
        if cli.ndjson {
            let Figures { seconds, total, corrupt, .. } = figures;
            print_line(&Progress { seconds, total, corrupt });
        } else {
            print(&figures);
        }
        report.figures = Some(figures);
    }
    report.ending = if stop.load(Ordering::Relaxed) {
        Ending::Interrupted
    } else {
        session.check_links()?;
        Ending::Complete
    };
    Ok(())
}

fn print(text: &impl fmt::Display) {
    // Ignore a closed stdout: the result file still has everything.
    let _ = writeln!(io::stdout(), "{text}");
}

/// Returns the profile's text with the sections that the flags add.
fn text(cli: &Cli) -> Result<String, Failure> {
    let mut text = match &cli.profile {
        None => String::new(),
        Some(path) => fs::read_to_string(path)
            .map_err(|source| Failure::Read { path: path.clone(), source })?,
    };
    for interface in &cli.interface {
        text = text + "\n" + &section("interface", INTERFACE, interface)?;
    }
    for tunnel in &cli.tunnel {
        text = text + "\n" + &section("tunnel", TUNNEL, tunnel)?;
    }
    for stream in &cli.stream {
        text = text + "\n" + &section("stream", STREAM, stream)?;
    }
    Ok(text)
}

fn print_line(progress: &Progress) {
    if let Ok(line) = serde_json::to_string(progress) {
        print(&line);
    }
}
