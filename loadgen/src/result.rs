//! The result file, which is valid at all times, however the program ends.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::latency::Quantiles;
use crate::outcome::Outcome;
use crate::profile::Stream;
use crate::search::SearchResult;
use crate::tally::Tally;

/// The program's completion status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Ending {
    /// The program is still running, or was killed.
    #[default]
    Unfinished,
    /// Everything was measured.
    Complete,
    /// A signal ended the run early; the results cover the time until then.
    Interrupted,
    /// The program failed with an error.
    Failed,
}

/// A rate above this fraction of the generator's own maximum rate counts as limited by the generator rather than the
/// device.
const NEAR: f64 = 0.9;

/// The result file.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The program's completion status.
    pub ending: Ending,
    /// The error message, if the program failed.
    pub error: Option<String>,
    /// The generator's version.
    pub version: &'static str,
    /// The first CPU that the generator polled on.
    pub cpu: Option<u16>,
    /// The generator's own maximum rate in frames per second, measured on a loopback.
    pub ceiling: f64,
    /// The results of the measurement.
    #[serde(flatten)]
    pub figures: Option<Figures>,
    /// The results of a rate search, if there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub search: Option<SearchResult>,
}

/// The results of a measurement.
#[derive(Clone, Debug, Serialize)]
pub struct Figures {
    /// The sending time.
    pub seconds: f64,
    /// Frames per second received correctly during the sending time.
    pub rate: f64,
    /// The median receive rate over whole intervals of 100 ms.
    pub median_rate: f64,
    /// The receive rate while neither the generator nor the device was preempted: the device's rate on a dedicated
    /// machine.
    pub steady_rate: f64,
    /// The rate at which the device emptied prefilled rings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefilled_rate: Option<f64>,
    /// Whether the device may be faster than measured: the steady rate is within 10 % of the ceiling, or the device
    /// kept up with everything that the generator sent.
    pub generator_limited: bool,
    /// The fraction of bursts that the device accepted only in part. Without a set rate, a value near 0 means that the
    /// device waited for the generator.
    pub device_full: f64,
    /// The fraction of the time in which the device refused frames.
    pub backlog: f64,
    /// Frames that were never received correctly.
    pub lost: u64,
    /// Frames that were corrupted in transit; they also count as lost.
    pub corrupt: u64,
    /// Received frames that did not come from the generator.
    pub foreign: u64,
    /// All streams together.
    pub total: Tally,
    /// The results of each stream.
    pub streams: Vec<StreamFigures>,
}

/// The results of one stream.
#[derive(Clone, Debug, Serialize)]
pub struct StreamFigures {
    /// The stream's name in the profile.
    pub name: String,
    /// Frames that were never received correctly.
    pub lost: u64,
    #[serde(flatten)]
    pub tally: Tally,
    /// Microseconds from a frame's due time to its arrival; only for streams with a rate.
    pub latency_us: Option<Quantiles>,
}

impl Figures {
    /// Summarizes a run; `ceiling` is the generator's own maximum rate.
    pub fn new(streams: &[Stream], outcome: &Outcome, ceiling: f64) -> Self {
        let total = outcome.total();
        let rate = outcome.received_per_second();
        let each = streams.iter().zip(&outcome.streams).map(|(stream, (tally, latency))| {
            let name = stream.name.clone();
            StreamFigures {
                name,
                lost: tally.lost(),
                tally: *tally,
                latency_us: latency.quantiles(),
            }
        });
        // Also count the run as generator-limited if the device kept up with an unpaced stream. Comparing with
        // `ceiling` is not enough: it is measured within one core's caches, and frames from another core cost the
        // generator more.
        let has_kept_up = streams.iter().any(|stream| stream.rate.is_none())
            && outcome.backlog < 0.5
            && total.lost() < total.sent / 10;
        Self {
            seconds: outcome.sent_for.as_secs_f64(),
            rate,
            median_rate: outcome.median_rate.unwrap_or(rate),
            backlog: outcome.backlog,
            steady_rate: outcome.steady_rate,
            prefilled_rate: outcome.prefilled_rate,
            generator_limited: outcome.prefilled_rate.is_none()
                && (has_kept_up || outcome.steady_rate >= NEAR * ceiling),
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
    /// Formats a one-line summary.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { sent, received, duplicates, reordered, wrong_vlan, wrong_port, .. } =
            self.total;
        let best = match self.prefilled_rate {
            Some(rate) => format!("{:.3} from full rings", rate / 1e6),
            None if self.steady_rate == 0.0 && received > 0 => "never undisturbed".to_owned(),
            None => format!("{:.3} undisturbed", self.steady_rate / 1e6),
        };
        write!(
            f,
            "{:.3} million frames/s ({best}) for {:.1} s: {sent} sent, {received} received, {} lost, \
             {duplicates} duplicates, {reordered} reordered, {wrong_vlan} in a wrong VLAN, \
             {wrong_port} at a wrong interface, {} corrupt",
            self.rate / 1e6,
            self.seconds,
            self.lost,
            self.corrupt,
        )?;
        if self.total.replicas > 0 {
            write!(f, "; the rates also count {} copies for further peers", self.total.replicas)?;
        }
        if self.total.wrong_peer > 0 {
            write!(f, "; {} to a wrong peer", self.total.wrong_peer)?;
        }
        if self.total.unsent > 0 {
            write!(f, "; {} not sent in time", self.total.unsent)?;
        }
        if self.generator_limited { f.write_str(" (generator-limited)") } else { Ok(()) }
    }
}

/// The result file cannot be written.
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
    /// Replaces the file atomically: a reader sees the old text or the new one.
    pub fn write(&self, path: &Path) -> Result<(), WriteError> {
        self.replace(path).map_err(|source| WriteError { path: path.to_owned(), source })
    }

    fn replace(&self, path: &Path) -> io::Result<()> {
        let text = serde_json::to_string_pretty(self)? + "\n";
        atomic_file::publish(path, text.as_bytes())
    }
}
