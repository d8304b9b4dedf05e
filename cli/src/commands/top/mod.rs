//! `sluice top`: rates by port and VLAN, workers and drops, live.
//!
//! `source` reads counters, `sample` turns two readings into rates, and `panel` turns rates into rows. On a terminal,
//! `state` handles key presses and `screen` draws; only `source` and `terminal` do I/O.

mod panel;
mod sample;
mod screen;
mod source;
mod state;
mod terminal;

use std::fmt::Write as _;
use std::io::{self, IsTerminal as _, Write};
use std::time::Duration;

use self::panel::{Order, Panel, totals};
use self::sample::Sample;
use self::source::Source;
use self::state::State;
use crate::args::Top;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Progress, Report, Table};

/// Maximum interval of the first sample, so that the screen appears quickly.
const FIRST_INTERVAL: Duration = Duration::from_millis(300);

/// Runs the full-screen view until the user quits, or prints one sample.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Top,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let client = match &given.host {
        Some(host) => client.for_host(host)?,
        None => client.clone(),
    };
    let mut source = Source::new(client);
    let order = Order { key: given.sort, reversed: false };
    if given.once || !out.format.is_text() || !has_screen() {
        let progress = Progress::start("measure the rates");
        let mut sample = source.next(given.interval).await?;
        drop(progress);
        order.apply(&mut sample);
        let names = sample.ports.iter().map(|port| port.name.clone()).collect();
        out.report(&Report { value: &sample, names, text: text(&sample) })?;
    } else {
        // Take the first sample before entering full-screen mode, so that a wrong host or role is an ordinary error.
        // Later failures are shown on the screen.
        let first = source.next(given.interval.min(FIRST_INTERVAL)).await?;
        terminal::run(source, State::new(first, order, given.interval), out.colour).await?;
    }
    Ok(Exit::Ok)
}

fn has_screen() -> bool {
    let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    io::stdout().is_terminal() && io::stdin().is_terminal() && !is_dumb
}

/// Formats every panel that has rows as a plain text table.
fn text(sample: &Sample) -> String {
    let totals = totals(&sample.total).join("   ");
    let mut text = format!("host {}   over {:.1}s   {totals}\n", sample.host, sample.seconds);
    for panel in Panel::ALL {
        let (columns, rows) = (panel.columns(), panel.rows(sample, ""));
        if rows.is_empty() {
            continue;
        }
        let headings: Vec<_> = columns.iter().map(|column| column.heading).collect();
        let numbers: Vec<_> = (0..columns.len()).filter(|at| columns[*at].is_number).collect();
        let mut table = Table::new(&headings).right(&numbers);
        for row in rows {
            table.row(row.cells());
        }
        _ = write!(text, "\n{}", table.text());
    }
    text
}

#[cfg(test)]
mod tests;
