//! What a run leaves behind: rows, figures, and the file that holds them.

use std::fmt;
use std::io::{self, Write as _};
use std::path::Path;

use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use crate::manifest::Manifest;
use crate::stats::Summary;

/// What a figure counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    /// Ticks of the time stamp counter for each frame.
    CyclesPerFrame,
    /// The same for each copy of a flooded frame.
    CyclesPerCopy,
    /// Millions of frames per second.
    MillionFramesPerSecond,
    /// Thousands of stations per second.
    ThousandStationsPerSecond,
    /// How many times as much as something else.
    Times,
    /// Stations.
    Stations,
    /// Memory for each station.
    OctetsPerStation,
    /// Frames that did not arrive, or arrived twice.
    BadFrames,
    /// Time.
    Microseconds,
    /// Time.
    Milliseconds,
}

impl Unit {
    /// Behind a number.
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
    /// Whose figure it is: a device, an instruction set, a way.
    pub series: String,
    /// Under which conditions: figures of different series with the same ones stand side by side.
    pub at: String,
    /// What it counts.
    pub unit: Unit,
    /// The samples and what they come down to.
    #[serde(flatten)]
    pub summary: Summary,
    /// What it should reach.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<f64>,
    /// A figure of the same run that helps to judge this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub beside: Option<Beside>,
    /// It is that of another device, measured to compare with.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_foreign: bool,
    /// What to know about it, such as *generator-limited*.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// Of a ratio to the best peer: which one that was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
}

/// A figure of the same run and in the same unit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Beside {
    /// What was measured, such as the empty loop.
    pub name: String,
    /// Its samples.
    #[serde(flatten)]
    pub summary: Summary,
}

impl Figure {
    /// The note of a figure that would be greater with a faster generator.
    pub const GENERATOR_LIMITED: &str = "generator-limited";
    /// That of a ratio that would be less.
    pub const FLATTERED: &str = "testpmd was generator-limited";

    /// A figure without anything else.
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
            unit,
            summary,
            target: None,
            beside: None,
            is_foreign: false,
            note: None,
            peer: None,
        }
    }

    /// Its series as people read it.
    pub fn label(&self) -> String {
        let series = &self.series;
        self.peer.as_ref().map_or_else(|| series.clone(), |peer| format!("{series} ({peer})"))
    }

    /// With what it should reach.
    #[must_use]
    pub fn aim(mut self, target: impl Into<Option<f64>>) -> Self {
        self.target = target.into();
        self
    }

    /// With a figure of the same run.
    #[must_use]
    pub fn beside(mut self, name: &str, summary: Summary) -> Self {
        self.beside = Some(Beside { name: name.to_owned(), summary });
        self
    }

    /// With something to know about it.
    #[must_use]
    pub fn note(mut self, note: &str) -> Self {
        self.note = Some(note.to_owned());
        self
    }

    /// Whether its median is as good as it should be; `None` without a target.
    pub fn is_reached(&self) -> Option<bool> {
        let median = self.summary.median;
        self.target.map(|target| {
            if self.unit.more_is_better() { median >= target } else { median <= target }
        })
    }
}

/// What became of a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "status", content = "why", rename_all = "snake_case")]
pub enum Status {
    /// It has figures.
    Measured,
    /// It was left out, or this machine cannot run it.
    NotRun(String),
    /// It should have run.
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

/// One of P1 to P14, or one that explains them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// By which the targets call it.
    pub id: String,
    /// The question that it answers.
    pub question: String,
    /// How its figures are taken.
    pub method: String,
    /// What became of it.
    #[serde(flatten)]
    pub status: Status,
    /// How long it took.
    pub seconds: f64,
    /// What came out.
    pub figures: Vec<Figure>,
}

/// How a run ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// Not yet, or it was killed: the rows so far are here.
    #[default]
    Unfinished,
    /// Every row had its turn.
    Complete,
}

/// How much was measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Size {
    /// Enough to see that it works; the figures mean nothing.
    Smoke,
    /// Enough for an impression.
    Quick,
    /// Everything.
    Full,
}

/// The file `result.json`: valid at any time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunResult {
    /// The version of this format.
    pub format: u32,
    /// How the run ended.
    pub ending: Ending,
    /// How much was measured.
    pub size: Size,
    /// When it began.
    pub begun: String,
    /// The machine and the program.
    pub manifest: Manifest,
    /// Ticks per second of the time stamp counter.
    pub ticks_per_second: f64,
    /// In order.
    pub rows: Vec<Row>,
}

impl RunResult {
    /// The version that this program writes.
    pub const FORMAT: u32 = 2;

    /// Replaces the file as a whole: a reader finds the old text or the new one.
    pub fn write(&self, file: &Path) -> io::Result<()> {
        replace(file, &(serde_json::to_string_pretty(self)? + "\n"))
    }

    /// All figures with their rows.
    pub fn figures(&self) -> impl Iterator<Item = (&Row, &Figure)> {
        self.rows.iter().flat_map(|row| row.figures.iter().map(move |figure| (row, figure)))
    }
}

/// Writes a file so that it is never there in part.
pub(super) fn replace(path: &Path, text: &str) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let mut file = NamedTempFile::new_in(folder.unwrap_or(Path::new(".")))?;
    file.write_all(text.as_bytes())?;
    let file = file.persist(path)?;
    // Temporary files are for their owner only; a result is for everybody.
    file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))
}
