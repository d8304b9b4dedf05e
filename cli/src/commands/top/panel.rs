//! The four tables of `top`: their columns, their cells and their order.

use super::sample::{DropRow, PortRow, Sample, Traffic, VlanRow, WorkerRow};
use crate::args::Sort;
use crate::output::{Tone, grouped, span, yes_no};

/// One of the four tables of `top`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Panel {
    Ports,
    Vlans,
    Workers,
    Drops,
}

/// A column of a table.
#[derive(Debug)]
pub(super) struct Column {
    pub(super) heading: &'static str,
    pub(super) is_number: bool,
    /// Priority on a narrow screen: the highest rank is hidden first, and rank 0 never.
    pub(super) rank: u8,
    /// The sort orders under which this column is marked as the sort column.
    pub(super) sorts: &'static [Sort],
}

const fn text(heading: &'static str, rank: u8, sorts: &'static [Sort]) -> Column {
    Column { heading, is_number: false, rank, sorts }
}

const fn number(heading: &'static str, rank: u8, sorts: &'static [Sort]) -> Column {
    Column { heading, is_number: true, rank, sorts }
}

const PORT_COLUMNS: &[Column] = &[
    text("PORT", 0, &[Sort::Name]),
    text("ROLE", 6, &[]),
    text("BRIDGE", 5, &[]),
    text("STATE", 4, &[]),
    number("RX pps", 3, &[Sort::Pps]),
    number("RX bit/s", 1, &[Sort::Bps]),
    number("TX pps", 3, &[Sort::Pps]),
    number("TX bit/s", 1, &[Sort::Bps]),
    number("DROP pps", 2, &[Sort::Drops]),
];

const VLAN_COLUMNS: &[Column] = &[
    text("VLAN", 0, &[Sort::Name]),
    text("TRUNK", 0, &[]),
    text("FORWARDS", 4, &[]),
    number("RX pps", 2, &[Sort::Pps]),
    number("RX bit/s", 1, &[Sort::Bps]),
    number("TX pps", 2, &[Sort::Pps]),
    number("TX bit/s", 1, &[Sort::Bps]),
    number("STORM pps", 3, &[Sort::Drops]),
];

const WORKER_COLUMNS: &[Column] = &[
    text("WORKER", 0, &[]),
    text("CPU", 2, &[]),
    text("INTERFACES", 4, &[]),
    number("BUSY", 0, &[]),
    number("RX pps", 0, &[]),
    number("TX pps", 1, &[]),
    number("POLL GAP MAX", 3, &[]),
];

const DROP_COLUMNS: &[Column] = &[
    text("REASON", 0, &[Sort::Name]),
    text("PORT", 1, &[]),
    text("SEVERITY", 3, &[]),
    number("FRAMES", 2, &[]),
    number("DROP pps", 0, &[Sort::Bps, Sort::Pps, Sort::Drops]),
];

impl Panel {
    pub(super) const ALL: [Self; 4] = [Self::Ports, Self::Vlans, Self::Workers, Self::Drops];

    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Ports => "Ports",
            Self::Vlans => "VLANs",
            Self::Workers => "Workers",
            Self::Drops => "Drops",
        }
    }

    pub(super) const fn columns(self) -> &'static [Column] {
        match self {
            Self::Ports => PORT_COLUMNS,
            Self::Vlans => VLAN_COLUMNS,
            Self::Workers => WORKER_COLUMNS,
            Self::Drops => DROP_COLUMNS,
        }
    }

    /// Returns the panel's rows whose names contain `filter`, ignoring case.
    pub(super) fn rows<'a>(self, sample: &'a Sample, filter: &str) -> Vec<&'a dyn Row> {
        fn matching<'a, R: Row>(rows: &'a [R], filter: &str) -> Vec<&'a dyn Row> {
            let matches =
                |row: &&R| filter.is_empty() || row.names().to_lowercase().contains(filter);
            rows.iter().filter(matches).map(|row| row as &dyn Row).collect()
        }
        let filter = filter.trim().to_lowercase();
        match self {
            Self::Ports => matching(&sample.ports, &filter),
            Self::Vlans => matching(&sample.vlans, &filter),
            Self::Workers => matching(&sample.workers, &filter),
            Self::Drops => matching(&sample.drops, &filter),
        }
    }
}

/// A row of a panel.
pub(super) trait Row {
    /// Returns one cell per column.
    fn cells(&self) -> Vec<String>;
    /// The text that a filter searches.
    fn names(&self) -> String;
    /// Returns the highlight colour if the row needs attention.
    fn tone(&self) -> Option<Tone>;
}

fn with_traffic<const N: usize>(first: [String; N], traffic: &Traffic) -> Vec<String> {
    let rates = [traffic.rx_pps, traffic.rx_bps, traffic.tx_pps, traffic.tx_bps, traffic.drop_pps];
    first.into_iter().chain(rates.map(scaled)).collect()
}

impl Row for PortRow {
    fn cells(&self) -> Vec<String> {
        let first = [&self.name, &self.role, &self.bridge, &self.state];
        with_traffic(first.map(String::clone), &self.traffic)
    }

    fn names(&self) -> String {
        format!("{} {} {} {}", self.name, self.role, self.bridge, self.state)
    }

    fn tone(&self) -> Option<Tone> {
        let is_normal =
            ["forwarding", "standby", "admin-down", "up"].contains(&self.state.as_str());
        (!is_normal).then_some(Tone::Bad)
    }
}

impl Row for VlanRow {
    fn cells(&self) -> Vec<String> {
        let first = [self.vid.to_string(), self.port.clone(), yes_no(self.forwarding).to_owned()];
        with_traffic(first, &self.traffic)
    }

    fn names(&self) -> String {
        format!("{} {}", self.vid, self.port)
    }

    fn tone(&self) -> Option<Tone> {
        (self.traffic.drop_pps > 0.0).then_some(Tone::Warning)
    }
}

impl Row for WorkerRow {
    fn cells(&self) -> Vec<String> {
        let busy = format!("{:.0}%", self.busy_ratio * 100.0);
        vec![
            self.index.to_string(),
            self.cpu.to_string(),
            self.interfaces.join(","),
            if self.stalled { "STALLED".to_owned() } else { busy },
            scaled(self.rx_pps),
            scaled(self.tx_pps),
            span(self.poll_gap_max.as_ref()),
        ]
    }

    fn names(&self) -> String {
        self.interfaces.join(" ")
    }

    fn tone(&self) -> Option<Tone> {
        const SATURATED: f64 = 0.9;
        if self.stalled {
            return Some(Tone::Bad);
        }
        (self.busy_ratio >= SATURATED).then_some(Tone::Warning)
    }
}

impl Row for DropRow {
    fn cells(&self) -> Vec<String> {
        let names = [&self.reason, &self.port, &self.severity].map(String::clone);
        names.into_iter().chain([grouped(self.frames), scaled(self.pps)]).collect()
    }

    fn names(&self) -> String {
        format!("{} {} {}", self.reason, self.port, self.severity)
    }

    fn tone(&self) -> Option<Tone> {
        let tone = match self.severity.as_str() {
            "expected" => return None,
            "bug" | "attack" => Tone::Bad,
            _ => Tone::Warning,
        };
        (self.pps > 0.0).then_some(tone)
    }
}

/// Sort order of ports, VLANs and drops: highest rate first, ties by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Order {
    pub(super) key: Sort,
    pub(super) reversed: bool,
}

impl Order {
    pub(super) fn apply(self, sample: &mut Sample) {
        let weight = |traffic: &Traffic| match self.key {
            Sort::Bps => traffic.rx_bps + traffic.tx_bps,
            Sort::Pps => traffic.rx_pps + traffic.tx_pps,
            Sort::Drops => traffic.drop_pps,
            Sort::Name => 0.0,
        };
        sample.ports.sort_by(|a, b| a.name.cmp(&b.name));
        self.by_weight(&mut sample.ports, |port| weight(&port.traffic));
        sample.vlans.sort_by(|a, b| (a.vid, &a.port).cmp(&(b.vid, &b.port)));
        self.by_weight(&mut sample.vlans, |vlan| weight(&vlan.traffic));
        sample.drops.sort_by(|a, b| (&a.reason, &a.port).cmp(&(&b.reason, &b.port)));
        let is_by_name = self.key == Sort::Name;
        self.by_weight(&mut sample.drops, |drop| if is_by_name { 0.0 } else { drop.pps });
    }

    fn by_weight<R>(self, rows: &mut [R], weight: impl Fn(&R) -> f64) {
        rows.sort_by(|a, b| weight(b).total_cmp(&weight(a)));
        if self.reversed {
            rows.reverse();
        }
    }
}

/// Formats the total RX, TX and drop rates.
pub(super) fn totals(total: &Traffic) -> [String; 3] {
    let both = |pps, bps| format!("{} pps {} bit/s", scaled(pps), scaled(bps));
    [
        format!("RX {}", both(total.rx_pps, total.rx_bps)),
        format!("TX {}", both(total.tx_pps, total.tx_bps)),
        format!("DROP {} pps", scaled(total.drop_pps)),
    ]
}

/// A rate in three digits at most: `0`, `0.5`, `12`, `1.25k`, `14.9M`, `100G`.
pub(super) fn scaled(rate: f64) -> String {
    let mut value = rate;
    for prefix in ["", "k", "M", "G", "T"] {
        let decimals = match value {
            _ if value >= 999.5 => {
                value /= 1000.0;
                continue;
            }
            _ if prefix.is_empty() => usize::from(value > 0.0 && value < 0.95),
            _ if value < 9.995 => 2,
            _ => usize::from(value < 99.95),
        };
        return format!("{value:.decimals$}{prefix}");
    }
    "-".to_owned()
}
