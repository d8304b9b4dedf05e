//! Conditions that follow from the running site alone: the warnings of `sluice check`, and unmonitored trunks.

use std::collections::HashSet;

use bridge_model::preflight::lint::{Findings, Line};
use bridge_model::text::abridge;
use bridge_model::topology::ObjectRef;
use failover::spof::unmonitored_trunks;

use crate::state::SiteView;
use crate::state::conditions::{Condition, Reason};

/// Adds a condition for each gateway bridge on which a silent trunk of this host would go unnoticed.
pub(super) fn unmonitored(site: &SiteView, list: &mut Vec<Condition>) {
    for (name, trunks) in unmonitored_trunks(&site.topology, &site.view.host) {
        let object = format!("gatewayBridges/{name}");
        let has_pseudowire =
            site.topology.gateway_bridges.get(name).is_some_and(|it| it.pseudowire);
        let (fault, remedy) = if has_pseudowire {
            (
                "the pseudowire has no LACP, so a broken fibre towards the switch",
                "Put the trunk on a LAG with LACP and without `fallback`. One link is enough."
                    .to_owned(),
            )
        } else {
            (
                "a switch port that keeps its link up and passes nothing",
                format!("Turn on trunk probes: `sluice set {object} trunkProbes=true`."),
            )
        };
        let message = format!("{fault} would go unnoticed on trunk {}", abridge(trunks, 3));
        let condition = Condition::new(Reason::TrunkUnmonitored, object, message);
        list.push(Condition { remedy: Some(remedy), ..condition });
    }
}

/// Adds a few warnings of each kind and a count of the rest, skipping those that `list` already reports.
pub(super) fn folded(warnings: &Findings, list: &mut Vec<Condition>) {
    let lines = warnings.fold(warnings, reported(list));
    list.extend(lines.into_iter().map(condition));
}

/// Adds every warning about `objects` that `list` does not report.
pub(super) fn about(warnings: &Findings, objects: &[ObjectRef], list: &mut Vec<Condition>) {
    let reported = reported(list);
    let fresh = objects.iter().flat_map(|object| warnings.about(object)).filter(|warning| {
        !(warning.problem.is_also_compiler_note()
            && reported.contains(warning.object.to_string().as_str()))
    });
    let mut found = fresh.map(Line::from).map(condition).collect();
    list.append(&mut found);
}

fn reported(list: &[Condition]) -> HashSet<&str> {
    list.iter()
        .filter(|found| matches!(found.reason, Reason::BridgeSplit | Reason::UnderlayMissing))
        .map(|found| found.object.as_str())
        .collect()
}

fn condition(Line { object, message, remedy }: Line) -> Condition {
    Condition { remedy: Some(remedy), ..Condition::new(Reason::ConfigWarning, object, message) }
}
