//! Results as Markdown tables and as JSON.

use std::fmt::Write as _;

use serde::Serialize;

use crate::fwd::Point;
use crate::fwd::flood::FloodPoint;
use crate::fwd::tunnel::TunnelPoint;
use crate::manifest::Manifest;
use crate::peers::{self, PeerPoint};
use crate::stats::Summary;

/// One result file.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The machine and build.
    pub manifest: Manifest,
    /// Description of the measurement set-up.
    pub set_up: &'static str,
    /// Ticks per second of the time stamp counter.
    pub ticks_per_second: f64,
    pub points: Points,
}

/// The results of one benchmark, by kind.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Points {
    /// Forwarding between a trunk and an access port.
    Fwd(Vec<Point>),
    /// Encapsulation and decapsulation.
    Tunnel(Vec<TunnelPoint>),
    /// Flooding.
    Flood(Vec<FloodPoint>),
    /// Comparison of the gateway with its peers.
    Peers(Vec<PeerPoint>),
}

impl Points {
    /// Describes how these results are measured.
    pub const fn set_up(&self) -> &'static str {
        match self {
            Self::Fwd(_) => {
                "in process, one core, no device: a source writes 64-octet frames into 512 buffers \
                 of 2 KiB, bursts of 64, learning on, stations in random order; TSC cycles per \
                 packet, median (least, most) of the runs"
            }
            Self::Tunnel(_) => {
                "in process, one core, no device: a source writes UDP packets in tagged frames of \
                 64 octets (gateway scenes: IMIX), or the same in a tunnel's packets, into 512 buffers of 2 KiB, bursts \
                 of 64, learning on, stations in random order, one bridge and one VNI for each \
                 VLAN; TSC cycles per packet, median (least, most) of the runs"
            }
            Self::Flood(_) => {
                "in process, one core, no device: broadcasts of one known station, bursts of 64, \
                 copied by the device set into buffers that were sent last; TSC cycles per copy \
                 that leaves, median (least, most) of the runs"
            }
            Self::Peers(_) => peers::METHOD,
        }
    }
}

impl Report {
    /// Formats the report as a Markdown table.
    pub fn markdown(&self) -> String {
        let mut text =
            format!("{}\n{}\n\n", self.manifest.line(self.ticks_per_second), self.set_up);
        match &self.points {
            Points::Fwd(points) => forwarding(&mut text, points),
            Points::Tunnel(points) => self.tunnels(&mut text, points),
            Points::Flood(points) => self.floods(&mut text, points),
            Points::Peers(points) => peers(&mut text, points),
        }
        text
    }

    /// Converts cycles per packet into millions of packets per second on one core.
    fn millions(&self, cycles: &Summary) -> f64 {
        self.ticks_per_second / cycles.median.max(1.0) / 1e6
    }

    fn tunnels(&self, text: &mut String, points: &[TunnelPoint]) {
        text.push_str(
            "| scene | peers | VLANs | MACs | tunnel | direction | kernel | forwarder | Mpps | whole loop | empty loop |\n",
        );
        text.push_str("|---|---:|---:|---:|---|---|---|---:|---:|---:|---:|\n");
        for point in points {
            let _ = writeln!(
                text,
                "| {} | {} | {} | {} | {} | {} | {} | **{:.1}**{} | {:.1} | {:.1}{} | {:.1}{} |",
                point.scene.unwrap_or_default(),
                point.peers,
                point.vlans,
                point.macs,
                point.wrapping.name(),
                point.way.name(),
                point.kernel,
                point.forward.median,
                spread(&point.forward),
                self.millions(&point.forward),
                point.whole.median,
                spread(&point.whole),
                point.empty.median,
                spread(&point.empty),
            );
        }
    }

    fn floods(&self, text: &mut String, points: &[FloodPoint]) {
        text.push_str(
            "| copies | to | octets | kernel | cycles per copy | million copies/s | empty loop |\n",
        );
        text.push_str("|---:|---|---:|---|---:|---:|---:|\n");
        for point in points {
            let _ = writeln!(
                text,
                "| {} | {} | {} | {} | **{:.1}**{} | {:.1} | {:.1}{} |",
                point.copies,
                point.target.name(),
                point.octets,
                point.kernel,
                point.forward.median,
                spread(&point.forward),
                self.millions(&point.forward),
                point.empty.median,
                spread(&point.empty),
            );
        }
    }
}

fn forwarding(text: &mut String, points: &[Point]) {
    text.push_str("| MACs | direction | kernel | forwarder | whole loop | empty loop |\n");
    text.push_str("|---:|---|---|---:|---:|---:|\n");
    for point in points {
        let _ = writeln!(
            text,
            "| {} | {} | {} | **{:.1}**{} | {:.1}{} | {:.1}{} |",
            point.macs,
            point.direction.name(),
            point.kernel,
            point.forward.median,
            spread(&point.forward),
            point.whole.median,
            spread(&point.whole),
            point.empty.median,
            spread(&point.empty),
        );
    }
}

fn peers(text: &mut String, points: &[PeerPoint]) {
    text.push_str(
        "| with | device | rounds | million frames/s | to testpmd io | to the best peer | which is | verified | wrong | |\n",
    );
    text.push_str("|---|---|---:|---:|---:|---:|---|---:|---:|---|\n");
    let ratio = |summary: &Summary| {
        if summary.samples.is_empty() {
            return "-".to_owned();
        }
        format!("**{:.2}** ({:.2}, {:.2})", summary.median, summary.min, summary.max)
    };
    for point in points {
        let _ = writeln!(
            text,
            "| {} | {} | {} | {} | {} | {} | {} | {} | {} | {} |",
            point.case,
            point.device,
            point.rates.len(),
            ratio(&Summary::of(point.rates.iter().map(|rate| rate / 1e6).collect())),
            ratio(&point.to_drivers),
            ratio(&point.to_best_peer),
            point.best_peer.as_deref().unwrap_or("-"),
            point.verified,
            point.wrong,
            match point.generator_limited {
                0 => String::new(),
                rounds => format!("generator-limited in {rounds}"),
            },
        );
    }
}

/// Formats a number of MACs as a report label.
pub fn macs_label(macs: usize) -> String {
    if macs == 1 { "1 station".to_owned() } else { format!("{} stations", grouped(macs)) }
}

/// A number with its digits in groups of three.
pub fn grouped(number: usize) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(' ');
        }
        text.push(digit);
    }
    text
}

/// Formats the minimum and maximum.
fn spread(summary: &Summary) -> String {
    format!(" ({:.1}, {:.1})", summary.min, summary.max)
}
