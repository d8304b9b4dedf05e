//! Compares the gateway with other software switches, using the same generator, frames and cores.
//!
//! Other tenants and clock changes alter a machine's speed within seconds. The devices therefore alternate, and each
//! ratio compares two measurements of the same round.

mod case;
mod device;
mod profile;
mod rig;
#[cfg(test)]
mod tests;
mod trial;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use serde::Serialize;

use self::device::Link;
use self::trial::GeneratorResult;
use crate::stats::Summary;

pub use self::case::{Case, Frames, Inner, Underlay, Variant, Work};
pub use self::device::{Device, Role};
pub use self::trial::{Load, SearchResult, Trial};

/// Description of the method, for reports.
pub const METHOD: &str = "Two processes joined by two memif links, no network card: the generator polls on one core, the device \
    on the other, and the devices take turns. Unless a row names other traffic, frames of 64 octets go both ways at once, \
    between a trunk and an access port (1 VLAN) or two trunks (100 VLANs), stations in random order. The generator is the \
    memif server, so devices may use zero copy; the Linux bridge is reached by veth. Every frame that comes back is \
    verified. Over memif and without --continuous, a rate is the speed at which a device empties rings that were filled \
    beforehand, and turns last 50 ms; otherwise it is the median of whole intervals of 100 ms. testpmd in io mode looks at \
    no frame: it is what DPDK's driver costs. Ratios are between measurements of one round.";

/// Errors of the peer comparison.
#[derive(Debug, thiserror::Error)]
pub enum PeersError {
    /// A program did not describe a valid device.
    #[error("`{} describe`: {reason}; perf/devices/lib.sh says what it has to print", program.display())]
    Describe { program: PathBuf, reason: String },
    /// The generator and device CPUs are the same, or one does not exist.
    #[error("--generator-cpu {0} and --device-cpu {1}: name two different CPUs that `lscpu` lists")]
    Cpus(u32, u32),
    /// A device could not be measured.
    #[error("{device}, {case}: {reason}\n{log}")]
    Measure {
        device: String,
        case: Case,
        /// The generator's error message.
        reason: String,
        /// The end of the device's log.
        log: String,
    },
    /// The gateway forwarded no frames, or forwarded some incorrectly.
    #[error(
        "{}, {}: {} frames came back as they should, {} otherwise; if `./scripts/demo --check` passes on this \
         host, report this as a bug",
        .0.device, .0.case, .0.verified, .0.wrong
    )]
    Wrong(Box<PeerPoint>),
    /// An I/O error in the comparison itself.
    #[error("cannot run the comparison: {0}")]
    System(#[from] io::Error),
    /// The generator's result file cannot be parsed.
    #[error("the generator's result cannot be read: {0}; build both from one revision")]
    Result(#[from] serde_json::Error),
}

/// Results of one device for one case, over all rounds.
#[derive(Clone, Debug, Serialize)]
pub struct PeerPoint {
    /// The device's name.
    pub device: String,
    /// The device's role in the comparison.
    #[serde(skip)]
    pub part: Role,
    pub case: Case,
    /// The device's rate as a fraction of testpmd's in the same round.
    pub to_drivers: Summary,
    /// The device's rate as a multiple of the best peer's in the same round.
    pub to_best_peer: Summary,
    /// The device's rate as a multiple of an older release's in the same round.
    pub to_baseline: Summary,
    /// Name of the best peer; several names if it differed between rounds.
    pub best_peer: Option<String>,
    /// Frames forwarded per second in each round, counting all passes.
    pub rates: Vec<f64>,
    /// Number of rounds in which the generator was near its own limit, so that the device's rate is understated.
    pub generator_limited: usize,
    /// Number of frames received back. In `P15` to `P19`, one batch in eight is verified in full.
    pub verified: u64,
    /// Number of frames that were corrupted, duplicated, or sent to the wrong port, VLAN or peer.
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

/// Pairs each case with every device, in running order.
pub fn runs<'d>(devices: &'d [Device], cases: &[Case]) -> Vec<(&'d Device, Case)> {
    cases.iter().flat_map(|case| devices.iter().map(move |device| (device, *case))).collect()
}

/// Measures the `runs` that their devices support, in turn, `rounds` times. `progress` is called before each
/// measurement.
pub fn measure(
    trial: &Trial,
    runs: &[(&Device, Case)],
    rounds: usize,
    mut progress: impl FnMut(&str),
) -> Result<Vec<PeerPoint>, PeersError> {
    let missing =
        runs.iter().filter_map(|(device, _)| Some((&device.name, device.missing.as_ref()?)));
    for (name, package) in missing.collect::<BTreeSet<_>>() {
        progress(&format!("without {name}: install {package} to have it"));
    }
    let runs: Vec<_> = runs.iter().copied().filter(|(one, case)| one.supports(*case)).collect();
    let mut samples = Vec::new();
    for round in 0..rounds {
        for group in runs.chunk_by(|one, next| one.1 == next.1) {
            let (case, devices) = (group[0].1, group.iter().map(|(device, _)| *device));
            progress(&format!("round {} of {rounds}: {case}", round + 1));
            let mut results = measure_case(trial, devices.clone(), case)?;
            if let Some(error) = results.iter().find_map(|(_, result)| result.as_ref().err()) {
                progress(&format!("trying again: {error}"));
                results = measure_case(trial, devices, case)?;
            }
            for (device, result) in results {
                match result {
                    Ok(verdict) => samples.push(Sample {
                        device,
                        case,
                        round,
                        rate: verdict.prefilled_rate.unwrap_or(verdict.median_rate)
                            * f64::from(trial.passes(device, case)),
                        generator_limited: verdict.generator_limited,
                        verified: verdict.total.received,
                        wrong: verdict.wrong(),
                    }),
                    // On a busy machine a device may not start in time. The other rounds still count.
                    Err(error @ PeersError::Measure { .. }) => {
                        progress(&format!("left out: {error}"));
                    }
                    Err(error) => return Err(error),
                }
            }
        }
    }
    Ok(runs.into_iter().map(|(device, case)| point(&samples, device, case)).collect())
}

type DeviceResult<'d> = (&'d Device, Result<GeneratorResult, PeersError>);

/// Measures one case once. Only memif rings can be prefilled, so devices with other links run one after another.
fn measure_case<'d>(
    trial: &Trial,
    devices: impl Iterator<Item = &'d Device>,
    case: Case,
) -> Result<Vec<DeviceResult<'d>>, PeersError> {
    let (mut memif, others): (Vec<_>, Vec<_>) =
        devices.partition(|device| device.link(case.work) == Link::Memif && !trial.is_continuous);
    // A cluster keeps polling while later devices start.
    memif.sort_by_key(|device| device.is_clustered(case));
    let alternated = trial.alternate(&memif, case)?;
    let alone = others.into_iter().map(|device| (device, trial.run(device, case, &[])));
    Ok(memif.into_iter().zip(alternated).chain(alone).collect())
}

/// Fails if Sluice forwarded nothing or forwarded incorrectly. Failures of the other switches are not errors.
pub fn check_gateway(points: &[PeerPoint]) -> Result<(), PeersError> {
    let mut ours = points.iter().filter(|point| point.part == Role::Gateway);
    let failed = ours.find(|point| point.verified == 0 || point.wrong > 0);
    failed.map_or(Ok(()), |point| Err(PeersError::Wrong(Box::new(point.clone()))))
}

/// Summarises one device's samples, comparing each with the other devices in the same round.
fn point(samples: &[Sample<'_>], device: &Device, case: Case) -> PeerPoint {
    let all = || samples.iter().filter(|sample| sample.case == case);
    let own = || all().filter(|sample| sample.device == device);
    let best = |part: Role, round: usize| {
        let others = all().filter(|other| other.round == round && other.device.part == part);
        others.filter(|other| other.rate > 0.0).max_by(|one, other| one.rate.total_cmp(&other.rate))
    };
    let to_best = |part: Role| {
        let ratios = own().filter_map(|sample| Some(sample.rate / best(part, sample.round)?.rate));
        Summary::of(ratios.collect())
    };
    let peers = own().filter_map(|sample| best(Role::Peer, sample.round));
    let peers: BTreeSet<&str> = peers.map(|peer| peer.device.name.as_str()).collect();
    PeerPoint {
        device: device.name.clone(),
        part: device.part,
        case,
        to_drivers: to_best(Role::Drivers),
        to_best_peer: to_best(Role::Peer),
        to_baseline: to_best(Role::Baseline),
        best_peer: (!peers.is_empty()).then(|| Vec::from_iter(peers).join(" or ")),
        rates: own().map(|sample| sample.rate).collect(),
        generator_limited: own().filter(|sample| sample.generator_limited).count(),
        verified: own().map(|sample| sample.verified).sum(),
        wrong: own().map(|sample| sample.wrong).sum(),
    }
}
