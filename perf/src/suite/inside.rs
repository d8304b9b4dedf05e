//! Rows that run in this process, without a device.

use ::fwd::mac::Isa;

use super::figure::{Figure, Size, Unit};
use super::{Context, Figures};
use crate::fwd::ablation::{self, Cost};
use crate::fwd::change::{self, Change};
use crate::fwd::flood::{self, Target};
use crate::fwd::hostile;
use crate::fwd::learning;
use crate::fwd::scaling;
use crate::fwd::tunnel::{self, Wrapping};
use crate::fwd::{self, Direction, Order};
use crate::report::{grouped, stations};
use crate::stats::{Summary, as_float};

/// The empty loop, as reports call it.
const EMPTY: &str = "empty loop";

/// The most stations that are tried: a table of 1 GiB.
const MOST: usize = 100_000_000;
/// The stations that budgets are for, and the cycles for a VLAN and for VXLAN.
const BUDGETS: [(usize, f64, f64); 2] = [(1000, 40.0, 60.0), (1_000_000, 80.0, 100.0)];

/// P2.
pub(super) fn mac_counts(context: &Context<'_>) -> Figures {
    let mut figures = Vec::new();
    let all = [1000, 1_000_000, 2, 100_000, 10_000, 10_000_000, MOST];
    let mut counts = context.of(&all, 4).to_vec();
    counts.sort_unstable();
    for macs in counts {
        for order in [Order::Random, Order::Incremental] {
            if order == Order::Incremental && (context.plan.size != Size::Full || macs == MOST) {
                continue;
            }
            (context.progress)(&format!("  {}, {}", stations(macs), order.name()));
            let budget = BUDGETS.iter().find(|budget| budget.0 == macs && order == Order::Random);
            let kernel = budget.is_none().then(|| context.isa.name());
            for point in fwd::measure(macs, order, kernel, context.effort())? {
                let series = format!("{}, {}", point.direction.name(), point.kernel);
                let at = format!("{}, {} order", stations(point.macs), order.name());
                let figure = Figure::new(series, at, Unit::CyclesPerFrame, point.forward)
                    .beside(EMPTY, point.empty);
                let is_main = point.kernel == context.isa.name()
                    && point.direction == Direction::TrunkToAccess;
                figures.push(figure.aim(budget.filter(|_| is_main).map(|budget| budget.1)));
                if is_main && macs == MOST {
                    let octets =
                        Summary::of(vec![as_float(point.table_octets) / as_float(MOST as u64)]);
                    figures.push(
                        Figure::new("memory", stations(macs), Unit::OctetsPerStation, octets)
                            .aim(16.0),
                    );
                }
            }
        }
    }
    Ok(figures)
}

/// P3, in process.
pub(super) fn tunnels(context: &Context<'_>) -> Figures {
    let mut figures = Vec::new();
    let scenes = [(100, 1000), (100, 1_000_000), (1, 1000), (1000, 1000), (4094, 1000)];
    let of_vxlan = context.of(&scenes, 3).iter().map(|scene| (Wrapping::VxlanV4, *scene));
    let others =
        context.of(&Wrapping::ALL, 1).iter().skip(1).map(|wrapping| (*wrapping, scenes[0]));
    for (wrapping, (vlans, macs)) in of_vxlan.chain(others) {
        (context.progress)(&format!("  {}, {vlans} VLANs", wrapping.name()));
        let budget = BUDGETS
            .iter()
            .find(|budget| (wrapping, vlans, macs) == (Wrapping::VxlanV4, 100, budget.0));
        let is_main = |isa: &Isa| isa.name() == context.isa.name();
        for isa in Isa::available().filter(|isa| budget.is_some() || is_main(isa)) {
            for point in tunnel::measure(wrapping, (vlans, macs), isa, context.effort())? {
                let series = format!("{}, {}", point.way.name(), point.kernel);
                let vlans = match vlans {
                    1 => "1 VLAN".to_owned(),
                    vlans => format!("{} VLANs", grouped(usize::from(vlans))),
                };
                let at = format!("{}, {vlans}, {}", wrapping.name(), stations(point.macs));
                let figure = Figure::new(series, at, Unit::CyclesPerFrame, point.forward)
                    .beside(EMPTY, point.empty);
                figures.push(figure.aim(budget.filter(|_| is_main(&isa)).map(|budget| budget.2)));
            }
        }
    }
    Ok(figures)
}

/// Where the cycles go.
pub(super) fn stages(context: &Context<'_>) -> Figures {
    let mut figures = Vec::new();
    for (macs, ..) in context.of(&BUDGETS, 2) {
        for (way, costs) in ablation::stages(*macs, context.isa, context.effort())? {
            figures.extend(of_costs(costs, &format!("{way}, {}", stations(*macs))));
        }
    }
    Ok(figures)
}

/// What each choice is worth.
pub(super) fn variants(context: &Context<'_>) -> Figures {
    let mut figures = Vec::new();
    for (macs, ..) in context.of(&BUDGETS, 2) {
        let costs = ablation::variants(*macs, context.isa, context.effort())?;
        figures.extend(of_costs(costs, &stations(*macs)));
    }
    Ok(figures)
}

fn of_costs(costs: Vec<Cost>, at: &str) -> impl Iterator<Item = Figure> {
    costs.into_iter().map(move |cost| Figure::new(cost.name, at, Unit::CyclesPerFrame, cost.cycles))
}

/// P4.
pub(super) fn floods(context: &Context<'_>) -> Figures {
    let mut figures = Vec::new();
    let mut counts = context.of(&[8_u16, 64, 2, 4, 16, 32], 2).to_vec();
    counts.sort_unstable();
    for target in Target::ALL {
        for octets in context.of(&[60, 1500], 1) {
            for copies in &counts {
                let point =
                    flood::measure(target, (*copies, *octets), context.isa, context.effort())?;
                let series = format!("{}, {octets} octets", target.name());
                let at = format!("{copies} copies");
                figures.push(
                    Figure::new(series, at, Unit::CyclesPerCopy, point.forward)
                        .beside("the same copies without the forwarder", point.empty),
                );
            }
        }
    }
    Ok(figures)
}

/// P5.
pub(super) fn learning(context: &Context<'_>) -> Figures {
    let count = context.size(5000, 500_000, 1_000_000);
    let point = learning::measure(count, context.isa, context.size(1, 1, 5))?;
    let rate = scaled(&point.rate, 1e-3);
    let room = learning::capacity(context.isa)?;
    let entries = Summary::of(vec![as_float(room.entries)]);
    let octets = Summary::of(vec![room.octets_per_entry]);
    let at = format!("{} at once", stations(count));
    Ok(vec![
        Figure::new("learned without a flood", at, Unit::ThousandStationsPerSecond, rate)
            .aim(5000.0),
        Figure::new("capacity", "smallest table, 8 MiB", Unit::Stations, entries),
        Figure::new("memory", "full table", Unit::OctetsPerStation, octets).aim(16.0),
    ])
}

/// P6.
pub(super) fn scaling(context: &Context<'_>) -> Figures {
    if std::thread::available_parallelism().map_or(1, usize::from) < 2 {
        return Err(super::Stop::NotHere("this machine has one core".to_owned()));
    }
    let mut figures = Vec::new();
    for macs in context.of(&[1000, 1_000_000], 2) {
        let (runs, batches) = (context.size(1, 11, 41), context.size(4, 400, 1000));
        let point = scaling::measure(*macs, context.isa, runs, batches)?;
        let at = stations(point.macs);
        figures.push(Figure::new("two workers to one", &at, Unit::Times, point.factor).aim(1.9));
        figures.push(Figure::new("one worker", &at, Unit::CyclesPerFrame, point.alone));
        figures.push(Figure::new("each of two", &at, Unit::CyclesPerFrame, point.together));
    }
    Ok(figures)
}

/// P8.
pub(super) fn changes(context: &Context<'_>) -> Figures {
    let many = u32::try_from(context.size(1000, 1_000_000, 1_000_000)).unwrap_or(u32::MAX);
    let mut figures = Vec::new();
    for change in [Change::AddBridges(1000), Change::FlushPort(many), Change::GrowTable] {
        (context.progress)(&format!("  {}", change.name()));
        let point = change::measure(change, context.isa, context.size(1, 5, 15))?;
        let (name, lost) = (change.name(), point.lost);
        figures.push(Figure::new("frames lost", &name, Unit::BadFrames, lost).aim(0.0));
        let effect = Figure::new("until it works", &name, Unit::Microseconds, point.effect_us);
        let is_flush = matches!(change, Change::FlushPort(_));
        figures.push(effect.aim(is_flush.then_some(1000.0)));
        figures.push(
            Figure::new("longest time for 512 frames", &name, Unit::Microseconds, point.longest_us)
                .note("a neighbour on the core counts too"),
        );
    }
    Ok(figures)
}

/// P11.
pub(super) fn attacks(context: &Context<'_>) -> Figures {
    let points = hostile::measure(context.isa, context.size(1, 21, 101))?;
    let figure = |point: hostile::HostilePoint| {
        Figure::new("rate kept by good traffic", point.neighbor.name(), Unit::Times, point.kept)
    };
    Ok(points.into_iter().map(figure).collect())
}

/// The same samples in another unit.
pub(super) fn scaled(summary: &Summary, factor: f64) -> Summary {
    Summary::of(summary.samples.iter().map(|sample| sample * factor).collect())
}
