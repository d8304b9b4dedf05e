//! `sluice-perf instructions`: counts instructions per frame, checks them against the budget, and optionally lists them
//! by function.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, ValueEnum as _};
use fwd::mac::Isa;
use perf::instructions::{
    self, Budget, BudgetError, Costs, Count, CountError, Event, Scene, Verdict,
};

use perf::stats::as_float;

use super::REGRESSION;

#[derive(Debug, Args)]
pub(crate) struct Instructions {
    /// Only these scenes.
    #[arg(value_enum)]
    scenes: Vec<Scene>,
    /// Only these instruction sets. Valgrind knows nothing above AVX2.
    #[arg(long = "kernel", value_delimiter = ',', default_value = "scalar,avx2")]
    kernels: Vec<String>,
    /// Also say which functions of the source the instructions belong to, inlined ones included.
    #[arg(long)]
    functions: bool,
    /// Count this by function, without a budget.
    #[arg(long, value_name = "EVENT", conflicts_with = "record")]
    profile: Option<Event>,
    /// Make what was counted the budget.
    #[arg(long)]
    record: bool,
    /// The budget.
    #[arg(long, value_name = "FILE", default_value = "perf/instructions.toml")]
    budget: PathBuf,
}

/// Arguments of the hidden `count` command, which `instructions` runs under valgrind.
#[derive(Debug, Args)]
pub(crate) struct Counted {
    #[arg(value_enum)]
    scene: Scene,
    #[arg(long)]
    kernel: String,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Budget(#[from] BudgetError),
    #[error(transparent)]
    Count(#[from] CountError),
    #[error(transparent)]
    Scene(#[from] perf::fwd::SceneError),
    #[error("cannot print: {0}")]
    Print(#[from] io::Error),
}

/// Number of functions listed per benchmark scenario with `--functions`.
const FUNCTIONS_SHOWN: usize = 25;

impl Instructions {
    /// Counts the instructions of each benchmark scenario and prints a table. The last line has the "N passed, M
    /// failed" form that all test suites print.
    pub(crate) fn run(&self) -> Result<ExitCode, Failure> {
        let mut budget = match Budget::read(&self.budget) {
            Err(BudgetError::File { error, .. })
                if self.record && error.kind() == io::ErrorKind::NotFound =>
            {
                Budget::default()
            }
            budget => budget?,
        };
        let program = std::env::current_exe()?;
        let scenes = if self.scenes.is_empty() { Scene::value_variants() } else { &self.scenes };
        let (mut within, mut above) = (0, 0);
        let mut out = io::stdout().lock();
        if let Some(event) = self.profile {
            return self.print_profiles(&mut out, &program, scenes, event);
        }
        writeln!(
            out,
            "| scene | kernel | instructions per frame | budget | |\n|---|---|---:|---:|---|"
        )?;
        for kernel in &self.kernels {
            for scene in scenes {
                let name = scene.name();
                let (costs, frames) =
                    match instructions::count(&program, *scene, kernel, Event::Instructions)? {
                        Count::Counted { costs, frames } => (costs, frames),
                        Count::Skipped(reason) => {
                            writeln!(out, "| {name} | {kernel} | | | skipped: {reason} |")?;
                            continue;
                        }
                    };
                let spent = per_frame(costs.total(), frames);
                if self.record {
                    budget.set(kernel, &name, spent);
                }
                let verdict = budget.judge(kernel, &name, spent);
                let allowed = budget.get(kernel, &name).unwrap_or_default();
                let word = verdict_text(verdict);
                writeln!(out, "| {name} | {kernel} | {spent:.1} | {allowed:.1} | {word} |")?;
                if matches!(verdict, Verdict::Within | Verdict::Below) {
                    within += 1;
                } else {
                    above += 1;
                }
                if self.functions {
                    print_functions(&mut out, &costs, frames)?;
                }
            }
        }
        if self.record {
            budget.write(&self.budget)?;
        }
        writeln!(out, "\n{within} passed, {above} failed")?;
        Ok(if above == 0 { ExitCode::SUCCESS } else { ExitCode::from(REGRESSION) })
    }

    fn print_profiles(
        &self,
        out: &mut impl io::Write,
        program: &Path,
        scenes: &[Scene],
        event: Event,
    ) -> Result<ExitCode, Failure> {
        for kernel in &self.kernels {
            for scene in scenes {
                write!(out, "{}, {kernel}: ", scene.name())?;
                match instructions::count(program, *scene, kernel, event)? {
                    Count::Counted { costs, frames } => {
                        writeln!(out, "{:.2} per frame", per_frame(costs.total(), frames))?;
                        print_functions(out, &costs, frames)?;
                    }
                    Count::Skipped(reason) => writeln!(out, "skipped: {reason}")?,
                }
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

const fn verdict_text(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Within => "ok",
        Verdict::Below => "ok, far below: lower the budget by --record",
        Verdict::Above => "ABOVE the budget: see where by --functions",
        Verdict::Unknown => "NOT in the budget: add it by --record",
    }
}

fn print_functions(out: &mut impl io::Write, costs: &Costs, frames: u64) -> io::Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap_or(Path::new("."));
    for entry in costs.by_function(root).iter().take(FUNCTIONS_SHOWN) {
        let spent = per_frame(entry.cost, frames);
        writeln!(out, "    {spent:7.2}  {} {}", entry.file, entry.function)?;
    }
    Ok(())
}

fn per_frame(instructions: u64, frames: u64) -> f64 {
    as_float(instructions) / as_float(frames.max(1))
}

impl Counted {
    /// Runs the benchmark scenario and prints the number of frames sent.
    pub(crate) fn run(&self) -> Result<ExitCode, Failure> {
        let Some(isa) = Isa::available().find(|isa| isa.name() == self.kernel) else {
            return Ok(ExitCode::from(instructions::NO_SUCH_KERNEL));
        };
        writeln!(io::stdout(), "{}", self.scene.run(isa)?)?;
        Ok(ExitCode::SUCCESS)
    }
}
