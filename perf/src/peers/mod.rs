//! The gateway beside its peers: the same generator, frames and cores, in turns.
//!
//! Neighbours and clocks change the speed of a machine within minutes. So the devices take turns, each
//! ratio is between two measurements of one round.

mod case;
mod device;
#[cfg(test)]
mod tests;
mod trial;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use serde::Serialize;

use crate::stats::Summary;

pub use self::case::{Case, Frames, Work};
pub use self::device::{Device, Part};
pub use self::trial::{Found, Load, Trial};

/// How these figures are taken.
pub const METHOD: &str = "Two processes joined by two memif links, no network card: the generator polls on one core, the device \
    on the other, and the devices take turns. Frames of 64 octets go both ways at once, between a trunk and an access port \
    (1 VLAN) or two trunks (100 VLANs), stations in random order. The generator is the memif server, so devices \
    may use zero copy; the Linux bridge is reached by veth. Every frame that comes back is verified. A rate is the median \
    of whole intervals of 100 ms. testpmd in io mode looks at no frame: it is what DPDK's driver costs. Ratios are between \
    measurements of one round.";

/// Why there is no comparison.
#[derive(Debug, thiserror::Error)]
pub enum PeersError {
    /// A program is no device under test.
    #[error("`{} describe`: {reason}; perf/devices/lib.sh says what it has to print", program.display())]
    Describe {
        /// Which.
        program: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// Both would poll on one CPU, or on one that is not there.
    #[error("--generator-cpu {0} and --device-cpu {1}: name two different CPUs that `lscpu` lists")]
    Cpus(u32, u32),
    /// A device could not be measured.
    #[error("{device}, {case}: {reason}\n{log}")]
    Measure {
        /// Which.
        device: String,
        /// At what.
        case: Case,
        /// What the generator said.
        reason: String,
        /// The end of what the device said.
        log: String,
    },
    /// The gateway forwarded nothing, or something wrongly.
    #[error(
        "{}, {}: {} frames came back as they should, {} otherwise; if `./scripts/demo --check` passes on this \
         host, report this as a bug",
        .0.device, .0.case, .0.verified, .0.wrong
    )]
    Wrong(Box<PeerPoint>),
    /// A file or process of the comparison itself.
    #[error("cannot run the comparison: {0}")]
    System(#[from] io::Error),
    /// The generator's result is not what this program knows.
    #[error("the generator's result cannot be read: {0}; build both from one revision")]
    Result(#[from] serde_json::Error),
}

/// A device at one case, over all rounds.
#[derive(Clone, Debug, Serialize)]
pub struct PeerPoint {
    /// Which device.
    pub device: String,
    /// What it is measured for.
    #[serde(skip)]
    pub part: Part,
    /// What it had to do.
    pub case: Case,
    /// Its rate as a part of that of testpmd in the same round.
    pub to_drivers: Summary,
    /// Its rate as a multiple of that of the best peer in the same round.
    pub to_best_peer: Summary,
    /// Which peer that was; several if it changed from round to round.
    pub best_peer: Option<String>,
    /// Frames that it forwarded per second in each round, all passes counted.
    pub rates: Vec<f64>,
    /// Rounds in which the generator was near its own limit: the device is faster than it seems.
    pub generator_limited: usize,
    /// Frames that came back: all of them were verified.
    pub verified: u64,
    /// Those that were changed, came twice, elsewhere or in another VLAN.
    pub wrong: u64,
}

/// One measurement.
#[derive(Clone, Copy, Debug)]
struct Sample<'d> {
    device: &'d Device,
    case: Case,
    round: usize,
    rate: f64,
    generator_limited: bool,
    verified: u64,
    wrong: u64,
}

/// Measures devices in turn, `rounds` times at each case that they can do. `progress` is told what comes next.
pub fn measure(
    trial: &Trial,
    devices: &[Device],
    cases: &[Case],
    rounds: usize,
    mut progress: impl FnMut(&str),
) -> Result<Vec<PeerPoint>, PeersError> {
    for Device { name, missing, .. } in devices {
        if let Some(package) = missing {
            progress(&format!("without {name}: install {package} to have it"));
        }
    }
    let turns = cases.iter().flat_map(|case| devices.iter().map(move |device| (device, *case)));
    let turns = turns.filter(|(device, case)| device.can(*case));
    let mut samples = Vec::new();
    for round in 0..rounds {
        for (device, case) in turns.clone() {
            progress(&format!("round {} of {rounds}: {}, {case}", round + 1, device.name));
            match trial.run(device, case, &[]) {
                Ok(verdict) => samples.push(Sample {
                    device,
                    case,
                    round,
                    rate: verdict.median_rate * f64::from(trial.passes(device, case)),
                    generator_limited: verdict.generator_limited,
                    verified: verdict.total.received,
                    wrong: verdict.wrong(),
                }),
                // A busy machine can keep a device from starting in time: the other rounds count.
                Err(error @ PeersError::Measure { .. }) => progress(&format!("left out: {error}")),
                Err(error) => return Err(error),
            }
        }
    }
    Ok(turns.map(|(device, case)| point(&samples, device, case)).collect())
}

/// A peer may fail, and is then left out. The gateway may not.
pub fn judge(points: &[PeerPoint]) -> Result<(), PeersError> {
    let mut ours = points.iter().filter(|point| point.part == Part::Gateway);
    let failed = ours.find(|point| point.verified == 0 || point.wrong > 0);
    failed.map_or(Ok(()), |point| Err(PeersError::Wrong(Box::new(point.clone()))))
}

/// What the samples of one device say, each compared with its own round.
fn point(samples: &[Sample<'_>], device: &Device, case: Case) -> PeerPoint {
    let all = || samples.iter().filter(|sample| sample.case == case);
    let own = || all().filter(|sample| sample.device == device);
    let best = |part: Part, round: usize| {
        let others = all().filter(|other| other.round == round && other.device.part == part);
        others.filter(|other| other.rate > 0.0).max_by(|one, other| one.rate.total_cmp(&other.rate))
    };
    let to_best = |part: Part| {
        let ratios = own().filter_map(|sample| Some(sample.rate / best(part, sample.round)?.rate));
        Summary::of(ratios.collect())
    };
    let peers = own().filter_map(|sample| best(Part::Peer, sample.round));
    let peers: BTreeSet<&str> = peers.map(|peer| peer.device.name.as_str()).collect();
    PeerPoint {
        device: device.name.clone(),
        part: device.part,
        case,
        to_drivers: to_best(Part::Drivers),
        to_best_peer: to_best(Part::Peer),
        best_peer: (!peers.is_empty()).then(|| Vec::from_iter(peers).join(" or ")),
        rates: own().map(|sample| sample.rate).collect(),
        generator_limited: own().filter(|sample| sample.generator_limited).count(),
        verified: own().map(|sample| sample.verified).sum(),
        wrong: own().map(|sample| sample.wrong).sum(),
    }
}
