//! `sluice-perf compare`: compares the results of two runs of `all`.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use perf::compare::Comparison;
use perf::suite::figure::RunResult;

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
    #[error("cannot read {}: {error}; name the folder of a run of `all`, or its result.json", file.display())]
    Read { file: PathBuf, error: io::Error },
    #[error("{} is no result of `all`: {error}", file.display())]
    Json { file: PathBuf, error: serde_json::Error },
    #[error(
        "no figure has enough samples in both runs: measure the same row in both, with 5 --rounds or more and without --quick or --smoke"
    )]
    Inconclusive,
    #[error("cannot print: {0}")]
    Print(#[from] io::Error),
}

impl Compare {
    /// Prints the comparison; exit code 13 on a regression.
    pub(crate) fn run(&self) -> Result<ExitCode, Failure> {
        let comparison =
            Comparison::new(&read(&self.old)?, &read(&self.new)?, self.tolerance / 100.0);
        io::stdout().write_all(comparison.markdown().as_bytes())?;
        if comparison.is_regression() {
            return Ok(ExitCode::from(REGRESSION));
        }
        comparison.is_conclusive().then_some(ExitCode::SUCCESS).ok_or(Failure::Inconclusive)
    }
}

fn read(path: &Path) -> Result<RunResult, Failure> {
    let file = if path.is_dir() { path.join("result.json") } else { path.to_owned() };
    let text =
        fs::read_to_string(&file).map_err(|error| Failure::Read { file: file.clone(), error })?;
    serde_json::from_str(&text).map_err(|error| Failure::Json { file, error })
}
