//! Text output of a trace: the stages on each host, then the verdict.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use bridge_model::text::{Escaped, abridge};
use proto::v1::trace_copy::Kind;
use proto::v1::{FrameTrace, TraceCopy, TraceDrop};

use super::hops::{Hop, TraceOutput, Verdict};
use crate::output::{Colour, Tone, grouped, rate, span};

/// Limits that apply without `-o wide`: the frame copies shown per host, and the drops, notes or list items shown in
/// the verdict.
const COPIES_SHOWN: usize = 20;
const LINES_SHOWN: usize = 4;

/// Options for the text output.
#[derive(Clone, Copy, Debug)]
pub(super) struct Style {
    pub(super) colour: Colour,
    /// Whether to show every copy of the frame, with its bytes (`-o wide`).
    pub(super) is_wide: bool,
}

impl Style {
    const fn shown(self, count: usize) -> usize {
        if self.is_wide { usize::MAX } else { count }
    }
}

/// Formats the complete trace.
pub(super) fn render(output: &TraceOutput, style: Style) -> String {
    let mut text = String::new();
    if let Some(first) = output.traces().next() {
        label(&mut text, "FRAME", &format!("{} ({} bytes)", first.summary, first.frame_length));
    }
    for hop in &output.hops {
        stages(&mut text, hop, style);
    }
    let (tone, verdict) = verdict(output, style);
    _ = writeln!(text, "\nVERDICT {}", style.colour.paint(tone, &verdict));
    // For a forwarded frame, hide the copies that a bridge is expected to drop.
    let is_relevant = |(_, drop): &(&str, &TraceDrop)| {
        output.verdict != Verdict::Forwarded || drop.severity != "expected"
    };
    let mut drops: Vec<_> = output.drops().filter(is_relevant).collect();
    drops.sort_by_key(|(_, drop)| drop.severity == "expected");
    let is_one = output.verdict == Verdict::Dropped && drops.len() == 1;
    for (host, drop) in drops.into_iter().take(style.shown(LINES_SHOWN)) {
        if !is_one {
            label(&mut text, "DROP", &format!("{} on {host}, {}", drop.reason, drop.port));
        }
        label(&mut text, "WHY", &drop.why);
        label(&mut text, "SEEN", &seen(drop));
        label(&mut text, "FIX", &drop.fix);
    }
    let warnings: BTreeSet<&String> = output.traces().flat_map(|trace| &trace.warnings).collect();
    for warning in warnings.into_iter().take(style.shown(LINES_SHOWN)) {
        label(&mut text, "WARNING", warning);
    }
    for note in notes(output).take(style.shown(LINES_SHOWN)) {
        label(&mut text, "NOTE", &note);
    }
    text
}

fn label(text: &mut String, label: &str, line: &str) {
    _ = writeln!(text, "{label:<7} {}", Escaped(line));
}

fn stages(text: &mut String, hop: &Hop, style: Style) {
    let Some(trace) = &hop.trace else { return };
    let from = hop.from.as_ref().map_or_default(|from| format!(", from {from}"));
    _ = writeln!(
        text,
        "\n{}",
        Escaped(&format!("{} (revision {}){from}", hop.host, trace.revision))
    );
    let mut lines = Lines { text, style, number: 0 };
    for step in &trace.steps {
        lines.stage(&step.stage, &step.text, &step.drop_reason);
    }
    lines.copies(trace);
}

/// Writes the numbered stage lines of one host's trace.
struct Lines<'t> {
    text: &'t mut String,
    style: Style,
    number: usize,
}

impl Lines<'_> {
    fn stage(&mut self, stage: &str, line: &str, drop_reason: &str) {
        self.number += 1;
        _ = write!(self.text, "{:>2} {stage:<9} {}", self.number, Escaped(line));
        if !drop_reason.is_empty() {
            let drop = self.style.colour.paint(Tone::Bad, &format!("DROP {drop_reason}"));
            _ = write!(self.text, "   {drop}");
        }
        self.text.push('\n');
    }

    fn more(&mut self, line: &str) {
        _ = writeln!(self.text, "{:13}{line}", "");
    }

    fn copies(&mut self, trace: &FrameTrace) {
        let shown = self.style.shown(COPIES_SHOWN);
        for copy in trace.copies.iter().take(shown) {
            let mut line = copy.path.clone();
            match (copy.rewrite.as_str(), trace.copies.len()) {
                ("", _) => {}
                (rewrite, 1) => self.stage("rewrite", rewrite, ""),
                (rewrite, _) => _ = write!(line, ": {rewrite}"),
            }
            self.stage("tx", &line, &copy.drop_reason);
            if self.style.is_wide {
                copy.frames.iter().for_each(|frame| self.more(&hex(frame)));
            }
        }
        if let Some(left) = trace.copies.len().checked_sub(shown).filter(|left| *left > 0) {
            self.more(&format!("and {left} more; -o wide shows all"));
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        _ = write!(text, "{byte:02x}");
        text
    })
}

fn verdict(output: &TraceOutput, style: Style) -> (Tone, String) {
    match output.verdict {
        Verdict::Forwarded => {
            let exits: Vec<String> = output.exits().map(|(host, copy)| exit(host, copy)).collect();
            let copies = if exits.len() == 1 { "copy" } else { "copies" };
            (Tone::Good, format!("forwarded: {} {copies}, to {}", exits.len(), list(&exits, style)))
        }
        Verdict::Answered => (Tone::Good, "answered by ARP and ND suppression".to_owned()),
        Verdict::Consumed => {
            let protocol = output.traces().map(|it| &*it.consumed_as).find(|it| !it.is_empty());
            (Tone::Good, format!("consumed: {}", protocol.unwrap_or_default()))
        }
        Verdict::Dropped => {
            let drops = output.drops().map(|(host, drop)| format!("{} on {host}", drop.reason));
            let mut drops: Vec<String> = drops.collect();
            drops.dedup();
            (Tone::Bad, format!("dropped: {}", list(&drops, style)))
        }
        Verdict::Incomplete => {
            (Tone::Warning, "incomplete: the frame goes to a host that was not asked".to_owned())
        }
    }
}

fn exit(host: &str, copy: &TraceCopy) -> String {
    match copy.kind() {
        Kind::Host => format!("host {}", copy.peer),
        Kind::ExternalVtep => format!("external VTEP {}", copy.peer),
        Kind::FloodGroup => format!("flood group {}", copy.peer),
        Kind::Port | Kind::Unspecified => format!("{} on {host}", copy.port),
    }
}

fn list(items: &[String], style: Style) -> String {
    abridge(items, style.shown(LINES_SHOWN))
}

fn seen(drop: &TraceDrop) -> String {
    let TraceDrop { reason, port, .. } = drop;
    if drop.frames == 0 {
        return format!("{port} has dropped no real frame as {reason}");
    }
    let frames = if drop.frames == 1 { "frame" } else { "frames" };
    let (count, now) = (grouped(drop.frames), rate(drop.frames_per_second));
    let vlan = drop.vlan.map(|vlan| format!(" ({} in VLAN {})", grouped(vlan.frames), vlan.vid));
    let vlan = vlan.unwrap_or_default();
    let mut text = format!("{count} {frames} dropped as {reason} on {port}{vlan}, {now} now");
    if !drop.last_summary.is_empty() {
        _ = write!(text, "; {} ago: {}", span(drop.last_age.as_ref()), drop.last_summary);
    }
    text
}

/// Returns a note for each copy that the trace could not follow to its destination.
fn notes(output: &TraceOutput) -> impl Iterator<Item = String> {
    let unfollowed = output.hops.iter().filter_map(|hop| {
        Some(format!("The copy for {} was not followed: {}", hop.host, hop.error.as_ref()?))
    });
    let external = output.exits().filter_map(|(host, copy)| {
        let reason = match copy.kind() {
            Kind::ExternalVtep => "It does not run Sluice",
            Kind::FloodGroup => "Its listeners do not run Sluice",
            Kind::Host | Kind::Port | Kind::Unspecified => return None,
        };
        Some(format!("The trace ends at {}. {reason}: look there for the rest.", exit(host, copy)))
    });
    unfollowed.chain(external)
}
