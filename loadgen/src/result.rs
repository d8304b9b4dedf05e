//! The result as a file: valid at any time, whatever ended the program.

use std::fmt;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::Serialize;
use tempfile::NamedTempFile;

use crate::engine::Outcome;
use crate::latency::Quantiles;
use crate::profile::Stream;
use crate::search::Found;
use crate::tally::Tally;

/// How the program ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Ending {
    /// Not yet, or it was killed.
    #[default]
    Unfinished,
    /// Everything was measured.
    Complete,
    /// A signal cut it short; what was measured until then is here.
    Interrupted,
    /// An error.
    Failed,
}

/// A result within this part of the ceiling says more about the generator than about the device.
const NEAR: f64 = 0.9;

/// The result file.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// How the program ended.
    pub ending: Ending,
    /// What went wrong.
    pub error: Option<String>,
    /// The generator's version.
    pub version: &'static str,
    /// The CPU that it polled on.
    pub cpu: Option<u16>,
    /// Frames per second that the generator manages when they come straight back.
    pub ceiling: f64,
    /// What was measured.
    #[serde(flatten)]
    pub figures: Option<Figures>,
    /// What a search found, if there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub search: Option<Found>,
}

/// What was measured.
#[derive(Clone, Debug, Serialize)]
pub struct Figures {
    /// How long frames were sent.
    pub seconds: f64,
    /// Frames per second that arrived as they should meanwhile.
    pub rate: f64,
    /// The median of that rate over whole intervals of 100 ms.
    pub median_rate: f64,
    /// The same while neither side had to wait for its core: what the device does on a machine of its
    /// own.
    pub steady_rate: f64,
    /// The steady rate is within 10 % of the ceiling, or the device has kept up with all that could be made: it may be faster.
    pub generator_limited: bool,
    /// The share of bursts that the device took only in part. Near 0 without a set rate, the device
    /// waited for the generator.
    pub device_full: f64,
    /// The share of the time in which the device had more frames than it could take.
    pub backlog: f64,
    /// Frames that never arrived as they should.
    pub lost: u64,
    /// Frames that were changed on the way; they count as lost too.
    pub corrupt: u64,
    /// Frames that the generator did not send.
    pub foreign: u64,
    /// All streams together.
    pub total: Tally,
    /// Each stream.
    pub streams: Vec<StreamFigures>,
}

/// What became of a stream.
#[derive(Clone, Debug, Serialize)]
pub struct StreamFigures {
    /// Its name in the profile.
    pub name: String,
    /// Frames that never arrived as they should.
    pub lost: u64,
    /// The counts.
    #[serde(flatten)]
    pub tally: Tally,
    /// Microseconds from when a frame was due until it arrived; of streams with a rate.
    pub latency_us: Option<Quantiles>,
}

impl Figures {
    /// The figures of a run; `ceiling` is what the generator manages alone.
    pub fn new(streams: &[Stream], outcome: &Outcome, ceiling: f64) -> Self {
        let mut total = Tally::default();
        for (tally, _) in &outcome.streams {
            total += *tally;
        }
        let rate = outcome.received_per_second();
        let each = streams.iter().zip(&outcome.streams).map(|(stream, (tally, latency_us))| {
            let name = stream.name.clone();
            StreamFigures { name, lost: tally.lost(), tally: *tally, latency_us: *latency_us }
        });
        // The ceiling is that of one core's caches: frames that come from another core cost the generator more.
        let has_kept_up = streams.iter().any(|stream| stream.rate.is_none())
            && outcome.backlog < 0.5
            && total.lost() < total.sent / 10;
        Self {
            seconds: outcome.sent_for.as_secs_f64(),
            rate,
            median_rate: outcome.median_rate.unwrap_or(rate),
            backlog: outcome.backlog,
            steady_rate: outcome.steady_rate,
            generator_limited: has_kept_up || outcome.steady_rate >= NEAR * ceiling,
            device_full: outcome.device_full,
            lost: total.lost(),
            corrupt: outcome.corrupt,
            foreign: outcome.foreign,
            total,
            streams: each.collect(),
        }
    }
}

impl fmt::Display for Figures {
    /// One line for people.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { sent, received, duplicates, reordered, wrong_vlan, wrong_port, .. } =
            self.total;
        let steady = if self.steady_rate == 0.0 && received > 0 {
            "never".to_owned()
        } else {
            format!("{:.3}", self.steady_rate / 1e6)
        };
        write!(
            f,
            "{:.3} million frames/s ({steady} undisturbed) for {:.1} s: {sent} sent, {received} received, {} lost, \
             {duplicates} duplicates, {reordered} reordered, {wrong_vlan} in a wrong VLAN, \
             {wrong_port} at a wrong interface, {} corrupt",
            self.rate / 1e6,
            self.seconds,
            self.lost,
            self.corrupt,
        )?;
        if self.total.unsent > 0 {
            write!(f, "; {} not sent in time", self.total.unsent)?;
        }
        if self.generator_limited { f.write_str(" (generator-limited)") } else { Ok(()) }
    }
}

/// The file cannot be written.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot write the result to {}: {source}; make its folder writable, or choose another file with \
     --result",
    path.display()
)]
pub struct WriteError {
    path: PathBuf,
    source: io::Error,
}

impl Report {
    /// Replaces the file as a whole: a reader finds the old text or the new one.
    pub fn write(&self, path: &Path) -> Result<(), WriteError> {
        self.replace(path).map_err(|source| WriteError { path: path.to_owned(), source })
    }

    fn replace(&self, path: &Path) -> io::Result<()> {
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        let mut file = NamedTempFile::new_in(folder.unwrap_or(Path::new(".")))?;
        serde_json::to_writer_pretty(&mut file, self)?;
        file.write_all(b"\n")?;
        let file = file.persist(path)?;
        // Temporary files are for their owner only; a result is for everybody.
        file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))?;
        drop(file);
        Ok(())
    }
}
