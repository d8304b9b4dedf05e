//! The suite's benchmarks that measure the whole daemon, over shared-memory (memif) links.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use super::figure::{Figure, Unit};
use super::in_process::{self, scaled};
use super::{Context, Figures, RowError, gateway};
use crate::peers::{self, Case, Device, Frames, PeerPoint, Role, Trial, Work};
use crate::stats::{Summary, as_float};

/// Builds the measurement settings, or says why this machine cannot run a generator and a device.
pub(super) fn trial(context: &Context<'_>, seconds: f64) -> Result<Trial, RowError> {
    let given = |path: &Option<PathBuf>, option: &str| {
        path.clone().ok_or_else(|| RowError::Unavailable(format!("{option} was not given")))
    };
    let sluiced = given(&context.plan.sluiced, "--sluiced")?;
    let generator = given(&context.plan.generator, "--generator")?;
    if std::thread::available_parallelism().map_or(1, usize::from) < 2 {
        return Err(RowError::Unavailable("a generator and a device need a core each".to_owned()));
    }
    let [generator_cpu, device_cpu] = context.plan.cpus;
    Ok(Trial {
        generator,
        sluiced,
        generator_cpu,
        device_cpu,
        seconds,
        passes: 1,
        is_continuous: context.plan.is_continuous,
    })
}

/// P1: VLAN bridging rate compared with the peers.
pub(super) fn beside_peers(context: &Context<'_>) -> Figures {
    let mut macs = context.subset(&[1, 100_000, 1000, 1_000_000], 2).to_vec();
    macs.sort_unstable();
    let mut cases = Case::all(&[Work::Access, Work::Trunks], &macs, &[Frames::Short]);
    cases.push(Case::new(Work::Vhost, 1000));
    compare(context, &cases)
}

/// P3: tunnel performance in process, and compared with the peers if this machine can run them.
pub(super) fn tunnels(context: &Context<'_>) -> Figures {
    let mut figures =
        match compare(context, &[Work::Encap, Work::Decap].map(|work| Case::new(work, 1000))) {
            Err(RowError::Unavailable(why)) => {
                (context.progress)(&format!("  in process only: {why}"));
                Vec::new()
            }
            figures => figures?,
        };
    figures.extend(in_process::tunnels(context)?);
    Ok(figures)
}

/// P13: rates with IMIX and with 1500-byte packets.
pub(super) fn sizes(context: &Context<'_>) -> Figures {
    let works = context.subset(&[Work::Access, Work::Encap, Work::Vhost], 3);
    compare(context, &Case::all(works, &[1000], &[Frames::Imix, Frames::Long]))
}

/// P14: the cost of an MLAG with leases.
pub(super) fn redundant(context: &Context<'_>) -> Figures {
    let cases = [Work::Access, Work::Mlag].map(|work| Case::new(work, 1000));
    let points = measure(context, &peers::runs(&[Device::gateway()?], &cases))?;
    peers::check_gateway(&points)?;
    let mut all: Vec<Figure> = points.iter().flat_map(|point| figures(point, &points)).collect();
    // The two cases' rates can be compared round by round only if no round was skipped.
    if let [plain, redundant] = &points[..]
        && points.iter().all(|point| point.rates.len() == rounds(context))
    {
        let ratios = redundant.rates.iter().zip(&plain.rates).map(|(with, without)| with / without);
        let ratios = Summary::of(ratios.filter(|ratio| ratio.is_finite()).collect());
        all.push(Figure::new("to a plain trunk", redundant.case.to_string(), Unit::Times, ratios));
    }
    Ok(all)
}

pub(super) fn rounds(context: &Context<'_>) -> usize {
    context.plan.rounds.map_or(context.size(1, 2, 5), NonZeroUsize::get)
}

fn measure(context: &Context<'_>, runs: &[(&Device, Case)]) -> Result<Vec<PeerPoint>, RowError> {
    // Run for slightly more than a whole number of the generator's 100 ms intervals.
    let trial = trial(context, as_float(context.size(11, 51, 91) as u64) / 100.0)?;
    Ok(peers::measure(&trial, runs, rounds(context), context.progress)?)
}

fn compare(context: &Context<'_>, cases: &[Case]) -> Figures {
    let devices = Device::all(&context.plan.devices, &context.plan.peers)?;
    compare_runs(context, &peers::runs(&devices, cases))
}

/// Measures `runs` in paired rounds. If the gateway fails in one case, the error keeps the figures of all.
pub(super) fn compare_runs(context: &Context<'_>, runs: &[(&Device, Case)]) -> Figures {
    let points = measure(context, runs)?;
    let all = points.iter().flat_map(|point| figures(point, &points)).collect();
    match peers::check_gateway(&points) {
        Ok(()) => Ok(all),
        Err(error) => Err(RowError::WithFigures(error.to_string(), all)),
    }
}

/// Converts one device's result, `point`, into report figures. `all` holds the results of all devices.
fn figures(point: &PeerPoint, all: &[PeerPoint]) -> Vec<Figure> {
    let PeerPoint { device, case, .. } = point;
    let figure = |series: String, unit, summary: &Summary| Figure {
        case: gateway::name_of(*case).map(str::to_owned),
        is_foreign: point.part != Role::Gateway,
        note: (point.generator_limited > 0).then(|| Figure::GENERATOR_LIMITED.to_owned()),
        ..Figure::new(series, case.to_string(), unit, summary.clone())
    };
    let rates = scaled(&Summary::of(point.rates.clone()), 1e-6);
    let mut figures = vec![figure(device.clone(), Unit::MillionFramesPerSecond, &rates)];
    if point.wrong > 0 {
        let wrong = Summary::of(vec![as_float(point.wrong)]);
        figures.push(figure(
            format!("{device}: changed, doubled or misled"),
            Unit::BadFrames,
            &wrong,
        ));
    }
    if point.part == Role::Gateway {
        let ratio = figure(format!("{device} to testpmd io"), Unit::Times, &point.to_drivers);
        let is_baseline_limited = all.iter().any(|other| {
            (other.part, other.case) == (Role::Drivers, *case) && other.generator_limited > 0
        });
        figures.push(if is_baseline_limited {
            ratio.note(Figure::BASELINE_LIMITED)
        } else {
            ratio
        });
        let ratio = figure(format!("{device} to the best peer"), Unit::Times, &point.to_best_peer);
        figures.push(Figure { peer: point.best_peer.clone(), ..ratio });
        figures.push(figure(
            format!("{device} to the old release"),
            Unit::Times,
            &point.to_baseline,
        ));
    }
    figures.retain(|figure| !figure.summary.samples.is_empty());
    figures
}

/// P7: zero-loss rate, and latency by load.
pub(super) fn latency(context: &Context<'_>) -> Figures {
    let seconds = as_float(context.size(2, 20, 50) as u64) / 10.0;
    let found =
        trial(context, seconds)?.search(&Device::gateway()?, Case::new(Work::Access, 1000), &[])?;
    let rate = |rate: f64| Summary::of(vec![rate / 1e6]);
    let unit = Unit::MillionFramesPerSecond;
    let mut figures = vec![
        Figure::new("without loss", "1 000 stations", unit, rate(found.zero_loss)),
        Figure::new("with at most 0.5 % loss", "1 000 stations", unit, rate(found.partial_loss)),
    ];
    figures.extend(found.poll_gap.map(|gap| {
        let gap = Summary::of(vec![gap.as_secs_f64() * 1e6]);
        Figure::new("longest time without a poll", "the whole search", Unit::Microseconds, gap)
    }));
    for load in found.loads {
        let Some(curve) = load.latency_us else { continue };
        let series = format!("{:.0} % load", load.of_zero_loss * 100.0);
        for (percentile, microseconds) in curve {
            let at = if percentile >= 100.0 { "max".to_owned() } else { format!("p{percentile}") };
            let summary = Summary::of(vec![microseconds]);
            let figure = Figure::new(&series, at, Unit::Microseconds, summary);
            let lost = format!("{} lost", load.lost);
            figures.push(if load.lost > 0 { figure.note(&lost) } else { figure });
        }
    }
    Ok(figures)
}
