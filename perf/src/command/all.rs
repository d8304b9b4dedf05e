//! `sluice-perf all`: runs the whole benchmark suite and writes the results into one folder.

use std::io::{self, Write as _};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use clap::builder::PossibleValuesParser;
use perf::peers::Device;
use perf::suite::figure::{Size, Status};
use perf::suite::{self, Plan, RunError};

use crate::Failure;

#[derive(Debug, Args)]
#[command(
    args_override_self = true,
    override_usage = "./scripts/bench <all|gateway|ROW> [OPTIONS]"
)]
#[expect(clippy::struct_excessive_bools, reason = "flags of the command line")]
pub(crate) struct All {
    /// Only these rows, such as P1,P7.
    #[arg(long, value_delimiter = ',', value_parser = row)]
    rows: Vec<String>,
    /// Of P15 to P19, only these cases.
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(suite::cases()))]
    cases: Vec<String>,
    /// How many turns each device gets; by default 5, with --quick 2.
    #[arg(long, value_parser = super::rounds)]
    rounds: Option<NonZeroUsize>,
    /// Send without a pause instead of timing prefilled rings. The generator may then be the limit.
    #[arg(long, conflicts_with = "update")]
    continuous: bool,
    /// Keep the figures that the folder has, and replace those that are measured again.
    #[arg(long)]
    update: bool,
    /// Less of everything, for an impression.
    #[arg(long)]
    quick: bool,
    /// Hardly anything: shows that every row works, the figures mean nothing.
    #[arg(long, conflicts_with = "quick")]
    smoke: bool,
    /// Where `result.json`, `figures.csv`, `figures.md`, `report.html` and `summary.svg` go. For `gateway` or a single
    /// row, ./scripts/bench chooses target/bench-gateway or target/bench-ROW instead.
    #[arg(long, value_name = "FOLDER", default_value = "target/bench")]
    folder: PathBuf,
    /// `sluiced`, without which P1, P7, P13 to P19 are left out.
    #[arg(long, value_name = "FILE")]
    sluiced: Option<PathBuf>,
    /// `sluice-loadgen`, without which P1, P7, P13 to P19 are left out.
    #[arg(long, value_name = "FILE")]
    generator: Option<PathBuf>,
    /// `scripts/bench`, without which P9, P10 and P12 are left out.
    #[arg(long, value_name = "FILE")]
    bench: Option<PathBuf>,
    /// Only these devices of perf/devices. VPP is the program that the variable VPP names.
    #[arg(long, value_delimiter = ',', value_parser = Device::SCRIPTS)]
    devices: Vec<String>,
    /// A program that runs one more device to compare with: see perf/devices/lib.sh.
    #[arg(long, value_name = "PROGRAM")]
    peer: Vec<PathBuf>,
    /// The CPU that the generator polls on.
    #[arg(long, default_value_t = 0)]
    generator_cpu: u32,
    /// The CPU that the device under test polls on.
    #[arg(long, default_value_t = 1)]
    device_cpu: u32,
}

fn row(text: &str) -> Result<String, String> {
    let row = suite::rows().find(|row| row.eq_ignore_ascii_case(text));
    row.map(str::to_owned).ok_or_else(|| "write P1 to P19, stages or ablation".to_owned())
}

impl All {
    /// Runs the suite. Fails if a benchmark failed, but not if one cannot run on this machine.
    pub(crate) fn run(&self) -> Result<ExitCode, Failure> {
        let plan = Plan {
            size: match (self.smoke, self.quick) {
                (true, _) => Size::Smoke,
                (_, true) => Size::Quick,
                _ => Size::Full,
            },
            rows: self.rows.clone(),
            cases: self.cases.clone(),
            rounds: self.rounds,
            is_continuous: self.continuous,
            is_update: self.update,
            devices: self.devices.clone(),
            peers: self.peer.clone(),
            sluiced: self.sluiced.clone(),
            generator: self.generator.clone(),
            bench: self.bench.clone(),
            cpus: [self.generator_cpu, self.device_cpu],
        };
        let progress = |line: &str| {
            let _ = writeln!(io::stderr(), "{line}");
        };
        let result = suite::run(&plan, &self.folder, &progress).map_err(|error| match error {
            RunError::Write(error) => Failure::Write { file: self.folder.clone(), error },
            RunError::Update(error) => Failure::Update { folder: self.folder.clone(), error },
        })?;
        let mut out = io::stdout().lock();
        if plan.size != Size::Smoke {
            writeln!(out, "{}", perf::page::tables(&result))?;
        }
        let (mut passed, mut failed) = (0, 0);
        for row in result.rows.iter().filter(|row| plan.includes(&row.id)) {
            writeln!(out, "{:<8} {}", row.id, row.status)?;
            passed += u32::from(row.status == Status::Measured);
            failed += u32::from(matches!(row.status, Status::Failed(_)));
        }
        writeln!(out, "\n{}", self.folder.join("report.html").display())?;
        if plan.size == Size::Smoke {
            writeln!(out, "{passed} passed, {failed} failed")?;
        }
        Ok(if failed > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS })
    }
}
