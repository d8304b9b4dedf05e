//! The instruction budget of the pipeline, which is checked into the repository.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Allowed instructions per sent frame, keyed by instruction set and then by benchmark scenario.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Budget(BTreeMap<String, BTreeMap<String, f64>>);

/// Errors in reading or writing the budget.
#[derive(Debug, thiserror::Error)]
pub enum BudgetError {
    /// The file cannot be read or written.
    #[error("{}: {error}", file.display())]
    File { file: PathBuf, error: io::Error },
    /// The file is not a valid budget.
    #[error("{}: {error}", file.display())]
    Text { file: PathBuf, error: toml::de::Error },
    /// The budget cannot be serialised as TOML.
    #[error("cannot write the budget: {0}")]
    Write(#[from] toml::ser::Error),
}

/// Result of comparing a count with the budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Within the tolerance of the budget.
    Within,
    /// So far below the budget that it should be lowered, or it would miss regressions.
    Below,
    /// Above the budget by more than the tolerance.
    Above,
    /// The budget has no entry for this benchmark scenario.
    Unknown,
}

impl Budget {
    /// Fraction by which a count may exceed the budget, since function layout changes a few instructions.
    pub const TOLERANCE: f64 = 0.05;
    /// Fraction below the budget from which a count is reported as too low.
    const SLACK: f64 = 0.05;

    const HEADER: &'static str = "\
# Instructions per frame that leaves, counted by callgrind: ./scripts/bench instructions
# It writes this file with --record. A change that raises a figure says in its message what for.

";

    /// Reads the budget from a TOML file.
    pub fn read(file: &Path) -> Result<Self, BudgetError> {
        let text = fs::read_to_string(file)
            .map_err(|error| BudgetError::File { file: file.to_owned(), error })?;
        let budget = toml::from_str(&text)
            .map_err(|error| BudgetError::Text { file: file.to_owned(), error })?;
        Ok(Self(budget))
    }

    /// Writes the budget to a TOML file.
    pub fn write(&self, file: &Path) -> Result<(), BudgetError> {
        let text = format!("{}{}", Self::HEADER, toml::to_string(&self.0)?);
        atomic_file::save(file, atomic_file::Mode::USUAL, text.as_bytes())
            .map_err(|error| BudgetError::File { file: file.to_owned(), error })
    }

    /// Returns the allowed instructions per frame for an instruction set and a benchmark scenario.
    pub fn get(&self, kernel: &str, scene: &str) -> Option<f64> {
        self.0.get(kernel)?.get(scene).copied()
    }

    /// Sets a benchmark scenario's budget to `instructions`, rounded to one decimal.
    pub fn set(&mut self, kernel: &str, scene: &str, instructions: f64) {
        let scenes = self.0.entry(kernel.to_owned()).or_default();
        scenes.insert(scene.to_owned(), (instructions * 10.0).round() / 10.0);
    }

    /// Compares a count of instructions per frame with the budget.
    pub fn judge(&self, kernel: &str, scene: &str, instructions: f64) -> Verdict {
        match self.get(kernel, scene) {
            None => Verdict::Unknown,
            Some(budget) if instructions > budget * (1.0 + Self::TOLERANCE) => Verdict::Above,
            Some(budget) if instructions < budget * (1.0 - Self::SLACK) => Verdict::Below,
            Some(_) => Verdict::Within,
        }
    }
}
