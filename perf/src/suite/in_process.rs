//! The suite's benchmarks that run in this process, without a device.

use ::fwd::mac::Isa;

use super::figure::{Figure, Size, Unit};
use super::{Context, Figures};
use crate::fwd::ablation::{self, Cost};
use crate::fwd::change::{self, Change};
use crate::fwd::flood::{self, Target};
use crate::fwd::hostile;
use crate::fwd::learning;
use crate::fwd::scaling;
use crate::fwd::stream;
use crate::fwd::tunnel::{self, Encap};
use crate::fwd::{self, Direction, Order};
use crate::report::{grouped, macs_label};
use crate::stats::{Summary, as_float};

/// Name of the baseline without the forwarder, in reports.
const EMPTY: &str = "empty loop";

/// The largest number of MACs measured, which needs a table of 1 GiB.
const MACS_MAX: usize = 100_000_000;
/// Cycle targets: the number of MACs, then the cycles per frame for VLAN and for VXLAN forwarding.
const BUDGETS: [(usize, f64, f64); 2] = [(1000, 40.0, 60.0), (1_000_000, 80.0, 100.0)];

/// P2: cycles per frame by size of the MAC table.
pub(super) fn mac_counts(context: &Context<'_>) -> Figures {
    let mut figures = Vec::new();
    let all = [1000, 1_000_000, 2, 100_000, 10_000, 10_000_000, MACS_MAX];
    let mut counts = context.subset(&all, 4).to_vec();
    counts.sort_unstable();
    for macs in counts {
        for order in [Order::Random, Order::Incremental] {
            if order == Order::Incremental && (context.plan.size != Size::Full || macs == MACS_MAX)
            {
                continue;
            }
            (context.progress)(&format!("  {}, {}", macs_label(macs), order.name()));
            let budget = BUDGETS.iter().find(|budget| budget.0 == macs && order == Order::Random);
            let kernel = budget.is_none().then(|| context.isa.name());
            for point in fwd::measure(macs, order, kernel, context.effort())? {
                let series = format!("{}, {}", point.direction.name(), point.kernel);
                let at = format!("{}, {} order", macs_label(point.macs), order.name());
                let figure = Figure::new(series, at, Unit::CyclesPerFrame, point.forward)
                    .with_baseline(EMPTY, point.empty);
                let is_main = point.kernel == context.isa.name()
                    && point.direction == Direction::TrunkToAccess;
                figures.push(figure.with_target(budget.filter(|_| is_main).map(|budget| budget.1)));
                if is_main && macs == MACS_MAX {
                    let bytes =
                        Summary::of(vec![as_float(point.table_octets) / as_float(MACS_MAX as u64)]);
                    figures.push(
                        Figure::new("memory", macs_label(macs), Unit::OctetsPerStation, bytes)
                            .with_target(16.0),
                    );
                }
            }
        }
    }
    Ok(figures)
}

/// P3, in process: cycles per frame of encapsulation and decapsulation.
pub(super) fn tunnels(context: &Context<'_>) -> Figures {
    let mut figures = Vec::new();
    let scenes = [(100, 1000), (100, 1_000_000), (1, 1000), (1000, 1000), (4094, 1000)];
    let of_vxlan = context.subset(&scenes, 3).iter().map(|scene| (Encap::VxlanV4, *scene));
    let others = context.subset(&Encap::ALL, 1).iter().skip(1).map(|encap| (*encap, scenes[0]));
    for (encap, (vlans, macs)) in of_vxlan.chain(others) {
        (context.progress)(&format!("  {}, {vlans} VLANs", encap.name()));
        let budget =
            BUDGETS.iter().find(|budget| (encap, vlans, macs) == (Encap::VxlanV4, 100, budget.0));
        let is_main = |isa: &Isa| isa.name() == context.isa.name();
        for isa in Isa::available().filter(|isa| budget.is_some() || is_main(isa)) {
            for point in tunnel::measure(encap, (vlans, macs), isa, context.effort())? {
                let series = format!("{}, {}", point.way.name(), point.kernel);
                let vlans = match vlans {
                    1 => "1 VLAN".to_owned(),
                    vlans => format!("{} VLANs", grouped(usize::from(vlans))),
                };
                let at = format!("{}, {vlans}, {}", encap.name(), macs_label(point.macs));
                let figure = Figure::new(series, at, Unit::CyclesPerFrame, point.forward)
                    .with_baseline(EMPTY, point.empty);
                figures.push(
                    figure.with_target(budget.filter(|_| is_main(&isa)).map(|budget| budget.2)),
                );
            }
        }
    }
    Ok(figures)
}

/// Row `stages`: cycles per pipeline stage.
pub(super) fn stages(context: &Context<'_>) -> Figures {
    let mut figures = Vec::new();
    for (macs, ..) in context.subset(&BUDGETS, 2) {
        for (direction, costs) in ablation::stages(*macs, context.isa, context.effort())? {
            figures.extend(of_costs(costs, &format!("{direction}, {}", macs_label(*macs))));
        }
    }
    Ok(figures)
}

/// Row `ablation`: the effect of each design choice.
pub(super) fn variants(context: &Context<'_>) -> Figures {
    let mut figures = Vec::new();
    for (macs, ..) in context.subset(&BUDGETS, 2) {
        let costs = ablation::variants(*macs, context.isa, context.effort())?;
        figures.extend(of_costs(costs, &macs_label(*macs)));
    }
    Ok(figures)
}

fn of_costs(costs: Vec<Cost>, at: &str) -> impl Iterator<Item = Figure> {
    costs.into_iter().map(move |cost| Figure::new(cost.name, at, Unit::CyclesPerFrame, cost.cycles))
}

/// P4: cycles per flooded copy.
pub(super) fn floods(context: &Context<'_>) -> Figures {
    let mut figures = Vec::new();
    let mut counts = context.subset(&[8_u16, 64, 2, 4, 16, 32], 2).to_vec();
    counts.sort_unstable();
    for target in Target::ALL {
        for bytes in context.subset(&[60, 1500], 1) {
            for copies in &counts {
                let point =
                    flood::measure(target, (*copies, *bytes), context.isa, context.effort())?;
                let series = format!("{}, {bytes} octets", target.name());
                let at = format!("{copies} copies");
                figures.push(
                    Figure::new(series, at, Unit::CyclesPerCopy, point.forward)
                        .with_baseline("the same copies without the forwarder", point.empty),
                );
            }
        }
    }
    Ok(figures)
}

/// P5: MAC learning rate and table capacity.
pub(super) fn learning(context: &Context<'_>) -> Figures {
    let count = context.size(5000, 500_000, 1_000_000);
    let point = learning::measure(count, context.isa, context.size(1, 1, 5))?;
    let rate = scaled(&point.rate, 1e-3);
    let capacity = learning::capacity(context.isa)?;
    let entries = Summary::of(vec![as_float(capacity.entries)]);
    let bytes = Summary::of(vec![capacity.octets_per_entry]);
    let at = format!("{} at once", macs_label(count));
    Ok(vec![
        Figure::new("learned without a flood", at, Unit::ThousandStationsPerSecond, rate)
            .with_target(5000.0),
        Figure::new("capacity", "smallest table, 8 MiB", Unit::Stations, entries),
        Figure::new("memory", "full table", Unit::OctetsPerStation, bytes).with_target(16.0),
    ])
}

/// P6: scaling from one worker to two.
pub(super) fn scaling(context: &Context<'_>) -> Figures {
    if std::thread::available_parallelism().map_or(1, usize::from) < 2 {
        return Err(super::RowError::Unavailable("this machine has one core".to_owned()));
    }
    let mut figures = Vec::new();
    for macs in context.subset(&[1000, 1_000_000], 2) {
        let (runs, batches) = (context.size(1, 11, 41), context.size(4, 400, 1000));
        let point = scaling::measure(*macs, context.isa, runs, batches)?;
        let at = macs_label(point.macs);
        figures.push(
            Figure::new("two workers to one", &at, Unit::Times, point.factor).with_target(1.9),
        );
        figures.push(Figure::new("one worker", &at, Unit::CyclesPerFrame, point.alone));
        figures.push(Figure::new("each of two", &at, Unit::CyclesPerFrame, point.together));
    }
    Ok(figures)
}

/// P8: loss and delay of changes under load.
pub(super) fn changes(context: &Context<'_>) -> Figures {
    let many = u32::try_from(context.size(1000, 1_000_000, 1_000_000)).unwrap_or(u32::MAX);
    let mut figures = Vec::new();
    for change in [Change::AddBridges(1000), Change::FlushPort(many), Change::GrowTable] {
        (context.progress)(&format!("  {}", change.name()));
        let point = change::measure(change, context.isa, context.size(1, 5, 15))?;
        let (name, lost) = (change.name(), point.lost);
        figures.push(Figure::new("frames lost", &name, Unit::BadFrames, lost).with_target(0.0));
        let effect = Figure::new("until it works", &name, Unit::Microseconds, point.effect_us);
        let is_flush = matches!(change, Change::FlushPort(_));
        figures.push(effect.with_target(is_flush.then_some(1000.0)));
        figures.push(
            Figure::new("longest time for 512 frames", &name, Unit::Microseconds, point.longest_us)
                .note("a neighbour on the core counts too"),
        );
    }
    Ok(figures)
}

/// P11: good traffic next to an attacker.
pub(super) fn attacks(context: &Context<'_>) -> Figures {
    let points = hostile::measure(context.isa, context.size(1, 21, 101))?;
    let figure = |point: hostile::HostilePoint| {
        Figure::new("rate kept by good traffic", point.neighbor.name(), Unit::Times, point.kept)
    };
    let mut figures: Vec<_> = points.into_iter().map(figure).collect();
    for peers in context.subset(&[200, 1000], 2) {
        let point = stream::measure(*peers, context.isa, context.size(1, 7, 21))?;
        let at = format!("multicast to {peers} peers");
        figures.extend([
            Figure::new("unicast kept", &at, Unit::Times, point.kept).with_target(0.95),
            Figure::new("flooded copies", &at, Unit::MillionFramesPerSecond, point.copies),
            Figure::new("longest time between polls", &at, Unit::Microseconds, point.longest_us),
        ]);
    }
    Ok(figures)
}

/// Multiplies all samples by `factor`, to change their unit.
pub(super) fn scaled(summary: &Summary, factor: f64) -> Summary {
    Summary::of(summary.samples.iter().map(|sample| sample * factor).collect())
}
