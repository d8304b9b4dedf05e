//! Rows that measure the whole daemon, over shared memory.

use std::path::PathBuf;

use super::figure::{Figure, Unit};
use super::inside::{self, scaled};
use super::{Context, Figures, Stop};
use crate::peers::{self, Case, Device, Part, PeerPoint, Trial, Work};
use crate::stats::{Summary, as_float};

/// How many times frames pass the device when rates are compared.
const PASSES: u32 = 4;

/// What is needed to run a device beside the generator.
fn trial(context: &Context<'_>, passes: u32, seconds: f64) -> Result<Trial, Stop> {
    let given = |path: &Option<PathBuf>, option: &str| {
        path.clone().ok_or_else(|| Stop::NotHere(format!("{option} was not given")))
    };
    let sluiced = given(&context.plan.sluiced, "--sluiced")?;
    let generator = given(&context.plan.generator, "--generator")?;
    if std::thread::available_parallelism().map_or(1, usize::from) < 2 {
        return Err(Stop::NotHere("a generator and a device need a core each".to_owned()));
    }
    let [generator_cpu, device_cpu] = context.plan.cpus;
    Ok(Trial { generator, sluiced, generator_cpu, device_cpu, seconds, passes })
}

/// What the gateway should reach of testpmd's rate, and how many times as much as the best peer.
const fn targets(case: Case) -> [Option<f64>; 2] {
    match (case.work, case.macs) {
        (Work::Access, 1) => [Some(0.65), Some(1.35)],
        (Work::Access, 100_000) => [Some(0.50), Some(2.3)],
        (Work::Encap | Work::Decap, 1000) => [None, Some(1.5)],
        _ => [None, None],
    }
}

/// P1.
pub(super) fn beside_peers(context: &Context<'_>) -> Figures {
    let mut macs = context.of(&[1, 100_000, 1000, 1_000_000], 2).to_vec();
    macs.sort_unstable();
    let mut cases = Case::all(&[Work::Access, Work::Trunks], &macs);
    cases.push(Case { work: Work::Vhost, macs: 1000 });
    compare(context, &cases)
}

/// P3: beside peers if that can be done here, and in process.
pub(super) fn tunnels(context: &Context<'_>) -> Figures {
    let mut figures = match compare(context, &Case::all(&[Work::Encap, Work::Decap], &[1000])) {
        Err(Stop::NotHere(why)) => {
            (context.progress)(&format!("  in process only: {why}"));
            Vec::new()
        }
        figures => figures?,
    };
    figures.extend(inside::tunnels(context)?);
    Ok(figures)
}

fn compare(context: &Context<'_>, cases: &[Case]) -> Figures {
    let trial = trial(context, PASSES, as_float(context.size(2, 5, 15) as u64) / 10.0)?;
    let devices = Device::all(&context.plan.peers)?;
    let points = peers::measure(&trial, &devices, cases, context.size(1, 2, 5), context.progress)?;
    peers::judge(&points)?;
    Ok(points.iter().flat_map(|point| figures(point, &points)).collect())
}

/// Those of one of `all`.
fn figures(point: &PeerPoint, all: &[PeerPoint]) -> Vec<Figure> {
    let PeerPoint { device, case, .. } = point;
    let figure = |series: String, unit, summary: &Summary| Figure {
        is_foreign: point.part != Part::Gateway,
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
    if point.part == Part::Gateway {
        let [to_drivers, to_peer] = targets(*case);
        let ratio = figure(format!("{device} to testpmd io"), Unit::Times, &point.to_drivers)
            .aim(to_drivers);
        let flatters = all.iter().any(|other| {
            (other.part, other.case) == (Part::Drivers, *case) && other.generator_limited > 0
        });
        figures.push(if flatters { ratio.note(Figure::FLATTERED) } else { ratio });
        figures.push(
            figure(format!("{device} to the best peer"), Unit::Times, &point.to_best_peer)
                .aim(to_peer),
        );
    }
    figures.retain(|figure| !figure.summary.samples.is_empty());
    figures
}

/// P7.
pub(super) fn latency(context: &Context<'_>) -> Figures {
    let seconds = as_float(context.size(2, 20, 50) as u64) / 10.0;
    let found = trial(context, 1, seconds)?
        .search(&Device::gateway()?, Case { work: Work::Access, macs: 1000 })?;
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
