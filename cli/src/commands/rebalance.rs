//! `sluice rebalance`: shows the plan, asks, and has the cluster carry it out.

use std::fmt::Write as _;
use std::io::Write;

use bridge_model::text::abridge;
use proto::limits::WAIT_LONGEST;
use proto::v1::{RebalanceRequest, RebalanceResponse, VlanMove};

use super::confirm::confirm;
use crate::args::Rebalance;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Report, Table, print_note, vid_ranges};

/// Maximum number of VID ranges listed for a move, except with `-o wide`.
const LISTED_MAX: usize = 4;

/// Spreads the VLANs over the gateways; exit code 7 if some have not moved.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Rebalance,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut service = client.rebalancing();
    let gateway_bridge = given.gateway_bridge.unwrap_or_default();
    let request = RebalanceRequest { gateway_bridge, validate_only: true, etag: String::new() };
    let plan = client.call("plan the rebalance", service.rebalance(request.clone())).await?;
    let shown = plan_text(&plan, if out.format == Format::Wide { usize::MAX } else { LISTED_MAX });
    let moved = vlans(plan.unmoved_vlans);
    if given.dry_run || plan.moves.is_empty() {
        print_warnings(&plan);
        let result = if plan.moves.is_empty() {
            "nothing to move: the spread cannot be improved now\n".to_owned()
        } else {
            format!("{moved} would move; nothing was changed (dry run)\n")
        };
        out.report(&report(&plan, shown + &result))?;
        return Ok(Exit::Ok);
    }
    if out.format.is_text() {
        out.raw(&shown)?;
    } else if !given.yes {
        print_note(shown.trim_end());
    }
    print_warnings(&plan);
    if !given.yes {
        confirm(&format!("Move {moved}?"))?;
    }
    let request = RebalanceRequest { validate_only: false, etag: plan.etag, ..request };
    let patient = client.with_timeout(client.timeout() + WAIT_LONGEST);
    let answer = patient.call(&format!("move {moved}"), service.rebalance(request)).await?;
    let (text, exit) = match answer.unmoved_vlans {
        0 => (format!("moved {moved}: the gateways forward as planned\n"), Exit::Ok),
        left => (format!("{left} of {moved} did not move\n{}", notes(&answer)), Exit::Timeout),
    };
    out.report(&report(&answer, text))?;
    Ok(exit)
}

/// Builds a report whose names are the gateway bridges with a move.
fn report(answer: &RebalanceResponse, text: String) -> Report<'_, RebalanceResponse> {
    let mut names: Vec<String> =
        answer.moves.iter().map(|one| one.gateway_bridge.clone()).collect();
    names.dedup();
    Report { value: answer, names, text }
}

fn plan_text(plan: &RebalanceResponse, listed: usize) -> String {
    let mut text = String::new();
    if !plan.shares.is_empty() {
        let mut table = Table::new(&["GATEWAY BRIDGE", "HOST", "VLANS", "PLANNED"]).right(&[2, 3]);
        for share in &plan.shares {
            let (before, after) = (share.before.to_string(), share.after.to_string());
            table.row([share.gateway_bridge.clone(), share.host.clone(), before, after]);
        }
        text = table.text() + "\n";
    }
    for VlanMove { gateway_bridge, vids, from, to } in &plan.moves {
        let count =
            vlans(vids.iter().map(|range| range.last.saturating_sub(range.first) + 1).sum());
        let ranges = abridge(vids.chunks(1).map(vid_ranges), listed);
        _ = writeln!(text, "{count} of {gateway_bridge} from {from} to {to}: {ranges}");
    }
    text + &notes(plan)
}

fn notes(answer: &RebalanceResponse) -> String {
    answer.notes.iter().fold(String::new(), |text, note| text + "note: " + note + "\n")
}

fn print_warnings(plan: &RebalanceResponse) {
    for warning in &plan.warnings {
        print_note(&format!("warning: {warning}"));
    }
}

fn vlans(count: u32) -> String {
    if count == 1 { "1 VLAN".to_owned() } else { format!("{count} VLANs") }
}
