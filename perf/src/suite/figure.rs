//! The result of a suite run: its benchmarks (rows), their measured figures, and the `result.json` format.

use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use serde::{Deserialize, Serialize};

use crate::manifest::Manifest;
use crate::stats::Summary;

/// The unit of a figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    /// TSC ticks per frame.
    CyclesPerFrame,
    /// TSC ticks per copy of a flooded frame.
    CyclesPerCopy,
    /// Millions of frames per second.
    MillionFramesPerSecond,
    /// Thousands of MACs learned per second.
    ThousandStationsPerSecond,
    /// A ratio to another measurement.
    Times,
    /// A number of MACs.
    Stations,
    /// Bytes of table memory per MAC.
    OctetsPerStation,
    /// Frames that did not arrive, or arrived twice.
    BadFrames,
    Microseconds,
    Milliseconds,
}

impl Unit {
    /// Returns the unit as printed after a number.
    pub const fn name(self) -> &'static str {
        match self {
            Self::CyclesPerFrame => "cycles per frame",
            Self::CyclesPerCopy => "cycles per copy",
            Self::MillionFramesPerSecond => "million frames/s",
            Self::ThousandStationsPerSecond => "thousand stations/s",
            Self::Times => "times",
            Self::Stations => "stations",
            Self::OctetsPerStation => "octets per station",
            Self::BadFrames => "frames",
            Self::Microseconds => "µs",
            Self::Milliseconds => "ms",
        }
    }

    /// Whether a greater figure is the better one.
    pub const fn more_is_better(self) -> bool {
        matches!(
            self,
            Self::MillionFramesPerSecond
                | Self::ThousandStationsPerSecond
                | Self::Times
                | Self::Stations
        )
    }
}

/// One measured quantity.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Figure {
    /// The thing measured: a device, an instruction set or a direction.
    pub series: String,
    /// The measurement conditions. Figures of different series with the same conditions are shown side by side.
    pub at: String,
    /// The name by which `--cases` selects these conditions, if they have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub case: Option<String>,
    pub unit: Unit,
    /// The samples and their summary.
    #[serde(flatten)]
    pub summary: Summary,
    /// The target value, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<f64>,
    /// A baseline from the same run, for context.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub beside: Option<Baseline>,
    /// Whether the figure belongs to another device, measured for comparison.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_foreign: bool,
    /// A caveat, such as *generator-limited*.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// For a ratio to the best peer: that peer's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
}

/// A baseline for a figure, from the same run and in the same unit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Baseline {
    /// Name of the baseline, such as the empty loop.
    pub name: String,
    #[serde(flatten)]
    pub summary: Summary,
}

impl Figure {
    /// The note of a figure that would be greater with a faster generator.
    pub const GENERATOR_LIMITED: &str = "generator-limited";
    /// The note of a ratio that is overstated, because the generator limited its baseline.
    pub const BASELINE_LIMITED: &str = "testpmd was generator-limited";

    /// Creates a figure without target, baseline or note.
    pub fn new(
        series: impl Into<String>,
        at: impl Into<String>,
        unit: Unit,
        summary: Summary,
    ) -> Self {
        let (series, at) = (series.into(), at.into());
        Self {
            series,
            at,
            case: None,
            unit,
            summary,
            target: None,
            beside: None,
            is_foreign: false,
            note: None,
            peer: None,
        }
    }

    /// Returns the series name for display, with the peer's name if there is one.
    pub fn label(&self) -> String {
        let series = &self.series;
        self.peer.as_ref().map_or_else(|| series.clone(), |peer| format!("{series} ({peer})"))
    }

    /// Returns the conditions for a table, after the name of their case if they have one.
    pub fn conditions(&self) -> String {
        let at = &self.at;
        self.case.as_ref().map_or_else(|| at.clone(), |case| format!("{case}: {at}"))
    }

    /// Sets the target value.
    #[must_use]
    pub fn with_target(mut self, target: impl Into<Option<f64>>) -> Self {
        self.target = target.into();
        self
    }

    /// Sets the baseline.
    #[must_use]
    pub fn with_baseline(mut self, name: &str, summary: Summary) -> Self {
        self.beside = Some(Baseline { name: name.to_owned(), summary });
        self
    }

    /// Sets the note.
    #[must_use]
    pub fn note(mut self, note: &str) -> Self {
        self.note = Some(note.to_owned());
        self
    }

    /// Whether the median meets the target; `None` without a target.
    pub fn is_reached(&self) -> Option<bool> {
        let median = self.summary.median;
        self.target.map(|target| {
            if self.unit.more_is_better() { median >= target } else { median <= target }
        })
    }
}

/// The outcome of one benchmark of the suite.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "status", content = "why", rename_all = "snake_case")]
pub enum Status {
    /// The benchmark ran and produced results.
    Measured,
    /// The benchmark was not selected, or this machine cannot run it.
    NotRun(String),
    /// The benchmark failed, with this error.
    Failed(String),
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Measured => f.write_str("measured"),
            Self::NotRun(why) => write!(f, "not run: {why}"),
            Self::Failed(why) => write!(f, "failed: {why}"),
        }
    }
}

/// One benchmark of the suite: P1 to P19, `stages` or `ablation`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// The row's identifier, such as `P1`.
    pub id: String,
    /// The question that the benchmark answers, used as its heading.
    pub question: String,
    /// Description of the measurement method.
    pub method: String,
    #[serde(flatten)]
    pub status: Status,
    /// Duration of the benchmark, in seconds.
    pub seconds: f64,
    pub figures: Vec<Figure>,
}

impl Row {
    /// Records a run of the row. New figures take the place of earlier ones with the same conditions; a row that could
    /// not run keeps its earlier figures and status. A row stays failed while it has figures of the run that failed.
    pub(super) fn update(&mut self, status: Status, figures: Vec<Figure>, seconds: f64) {
        if matches!(status, Status::NotRun(_)) && !self.figures.is_empty() {
            return;
        }
        let order: Vec<String> = self.figures.iter().map(|old| old.at.clone()).collect();
        self.figures.retain(|old| figures.iter().all(|new| new.at != old.at));
        if self.figures.is_empty() || !matches!(self.status, Status::Failed(_)) {
            self.status = status;
        }
        self.figures.extend(figures);
        self.figures.sort_by_key(|figure| {
            order.iter().position(|at| *at == figure.at).unwrap_or(usize::MAX)
        });
        self.seconds += seconds;
    }
}

/// Whether a run finished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// The run is in progress or was killed; the file holds the benchmarks measured so far.
    #[default]
    Unfinished,
    /// Every selected benchmark was attempted.
    Complete,
}

/// How thorough a benchmark run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Size {
    /// A minimal run that shows that the benchmarks work; its figures are meaningless.
    Smoke,
    /// A short run for rough figures.
    Quick,
    /// A complete run.
    Full,
}

/// Contents of `result.json`, which is valid at any time during a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunResult {
    /// The version of this format.
    pub format: u32,
    pub ending: Ending,
    /// How thorough the run was: smoke, quick or full.
    pub size: Size,
    /// Start time of the run.
    pub begun: String,
    /// The machine and build.
    pub manifest: Manifest,
    /// Ticks per second of the time stamp counter.
    pub ticks_per_second: f64,
    /// The benchmarks, in running order.
    pub rows: Vec<Row>,
}

impl RunResult {
    /// The version that this program writes.
    pub const FORMAT: u32 = 2;

    /// Reads the result in a run's folder, or the file that `path` names.
    pub fn read(path: &Path) -> Result<Self, ReadError> {
        let file = if path.is_dir() { path.join("result.json") } else { path.to_owned() };
        match fs::read(&file) {
            Ok(bytes) => {
                serde_json::from_slice(&bytes).map_err(|error| ReadError::Json(file, error))
            }
            Err(error) => Err(ReadError::Io(file, error)),
        }
    }

    /// Writes the file atomically: a reader sees either the old or the new contents.
    pub fn write(&self, file: &Path) -> io::Result<()> {
        replace(file, &(serde_json::to_string_pretty(self)? + "\n"))
    }

    /// Iterates over all measured figures, each with its benchmark.
    pub fn figures(&self) -> impl Iterator<Item = (&Row, &Figure)> {
        self.rows.iter().flat_map(|row| row.figures.iter().map(move |figure| (row, figure)))
    }
}

/// The reason why a result cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file is missing or not readable.
    #[error("cannot read {}: {}", .0.display(), .1)]
    Io(PathBuf, io::Error),
    /// The file is damaged, or of another kind.
    #[error("{} is no result of `all`: {}", .0.display(), .1)]
    Json(PathBuf, serde_json::Error),
}

/// Writes a file atomically, through a temporary file.
pub(super) fn replace(path: &Path, text: &str) -> io::Result<()> {
    atomic_file::publish(path, text.as_bytes())
}
