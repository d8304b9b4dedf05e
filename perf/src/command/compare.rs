//! `sluice-perf compare`: compares the results of two runs of `all`.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use perf::compare::Comparison;
use perf::suite::figure::{ReadError, RunResult};

use super::REGRESSION;

#[derive(Debug, Args)]
pub(crate) struct Compare {
    /// The folder or `result.json` of the run before.
    old: PathBuf,
    /// The folder or `result.json` of the run after.
    new: PathBuf,
    /// How much worse a figure may be, in per cent.
    #[arg(long, default_value_t = 5.0)]
    tolerance: f64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{0}; name the folder of a run of `all`, or its result.json")]
    Read(#[from] ReadError),
    #[error(
        "no figure has enough samples in both runs: measure the same row in both, with --rounds 5 or more and without --quick or --smoke"
    )]
    Inconclusive,
    #[error("cannot print: {0}")]
    Print(#[from] io::Error),
}

impl Compare {
    /// Prints the comparison; exit code 13 on a regression.
    pub(crate) fn run(&self) -> Result<ExitCode, Failure> {
        let (old, new) = (RunResult::read(&self.old)?, RunResult::read(&self.new)?);
        let comparison = Comparison::new(&old, &new, self.tolerance / 100.0);
        io::stdout().write_all(comparison.markdown().as_bytes())?;
        if comparison.is_regression() {
            return Ok(ExitCode::from(REGRESSION));
        }
        comparison.is_conclusive().then_some(ExitCode::SUCCESS).ok_or(Failure::Inconclusive)
    }
}
