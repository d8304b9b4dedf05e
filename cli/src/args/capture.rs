//! The arguments of `sluice capture`.

use std::path::PathBuf;
use std::time::Duration;

use bridge_model::text::{Decimal, is_keyword, parse_number};
use bridge_model::topology::{AllowedVlans, Direction, VlanSet};
use clap::Args;
use proto::limits::CAPTURE_LONGEST;

use super::{drop_reason, parse_duration_up_to};

/// The smallest `--size`: room for the headers of the file and a jumbo frame.
const SIZE_MIN: u64 = 16 << 10;

const EXAMPLES: &str = "Examples:
  sluice capture --port t1 arp
  sluice capture --vlan 100 --for 5m -w vlan100.pcapng
  sluice capture --drops -w - | wireshark -k -i -";

/// Arguments of `capture`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Capture {
    /// Only frames that match this tcpdump expression; it sees VLAN tags only if it has the word `vlan`
    #[arg(value_name = "FILTER")]
    pub(crate) expression: Vec<String>,
    /// The same as FILTER
    #[arg(short, long, conflicts_with = "expression")]
    pub(crate) filter: Option<String>,
    /// Capture on this member; without it, on the host that has the ports of --port, or on this one
    #[arg(long, value_name = "NAME", value_parser = super::hosts::member)]
    pub(crate) host: Option<String>,
    /// Only these ports; `@gw-b` is a tunnel, `%up0` an underlay link
    #[arg(long, value_delimiter = ',')]
    pub(crate) port: Vec<String>,
    /// Only these interfaces: one member of a LAG, or all of the underlay
    #[arg(short, long, value_delimiter = ',')]
    pub(crate) interface: Vec<String>,
    /// Only these VLANs, such as 100 or 10,20-30
    #[arg(long, alias = "vid", value_parser = vlans, value_name = "LIST")]
    pub(crate) vlan: Option<VlanSet>,
    /// Only this bridge, on its ports and in its tunnels
    #[arg(long, conflicts_with_all = ["drops", "drop_reason"])]
    pub(crate) bridge: Option<String>,
    /// Received frames (rx), sent frames (tx) or both; without it both, or only the dropped ones
    #[arg(long, alias = "dir", value_parser = direction)]
    pub(crate) direction: Option<Direction>,
    /// Dropped frames, each with its reason
    #[arg(long, conflicts_with = "drop_reason")]
    pub(crate) drops: bool,
    /// Frames that are dropped for these reasons
    #[arg(long, value_delimiter = ',', value_parser = reason, value_name = "REASON")]
    pub(crate) drop_reason: Vec<String>,
    /// End after so many frames
    #[arg(short, long, value_parser = count)]
    pub(crate) count: Option<u64>,
    /// End after this time, at most 24h
    #[arg(long = "for", alias = "duration", default_value = "60s", value_parser = duration, value_name = "TIME")]
    pub(crate) duration: Duration,
    /// With --write: end before the pcapng grows past this size
    #[arg(long, default_value = "1GiB", value_parser = size)]
    pub(crate) size: u64,
    /// Keep only so many bytes of each frame
    #[arg(short, long, alias = "snap-length", value_name = "BYTES")]
    pub(crate) snaplen: Option<u32>,
    /// Write pcapng to this file, or with `-` to a pipe; without it, print a line for each frame
    #[arg(short, long, value_name = "FILE")]
    pub(crate) write: Option<PathBuf>,
}

fn vlans(text: &str) -> Result<VlanSet, String> {
    match text.parse::<AllowedVlans>().map_err(|error| error.to_string())? {
        AllowedVlans::Only(vids) if !vids.is_empty() => Ok(vids),
        _ => Err("expected VLAN ids such as 100 or 10,20-30; leave --vlan out for all".to_owned()),
    }
}

fn direction(text: &str) -> Result<Direction, String> {
    let words = [
        (Direction::Rx, ["rx", "in", "ingress"]),
        (Direction::Tx, ["tx", "out", "egress"]),
        (Direction::Both, ["both", "inout", "any"]),
    ];
    let found = words.iter().find(|(_, words)| words.iter().any(|word| is_keyword(text, word)));
    found.map(|(direction, _)| *direction).ok_or_else(|| "expected rx, tx or both".to_owned())
}

fn reason(text: &str) -> Result<String, String> {
    let is_any = is_keyword(text, "any") || is_keyword(text, "all");
    if is_any { Ok("any".to_owned()) } else { drop_reason(text) }
}

fn count(text: &str) -> Result<u64, String> {
    let count = parse_number(text).filter(|count| *count > 0);
    count.ok_or_else(|| "expected a number of frames, at least 1".to_owned())
}

fn duration(text: &str) -> Result<Duration, String> {
    parse_duration_up_to(text, CAPTURE_LONGEST)
        .ok_or_else(|| "expected a time such as 10s or 5m, at most 24h".to_owned())
}

/// Parses a size. All units are powers of 1024, as for `memory` in the node file.
fn size(text: &str) -> Result<u64, String> {
    let text = text.trim().to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let prefix = unit.strip_suffix("ib").or_else(|| unit.strip_suffix(['b', 'i'])).unwrap_or(unit);
    let power = ["", "k", "m", "g", "t"].iter().position(|known| *known == prefix);
    let bytes = Decimal::parse(number.trim_end()).zip(power);
    let bytes = bytes.and_then(|(number, power)| number.times(1 << (10 * power)));
    let bytes = bytes.and_then(|bytes| u64::try_from(bytes).ok()).filter(|it| *it >= SIZE_MIN);
    bytes.ok_or_else(|| "expected a size such as 100MiB or 2G, at least 16KiB".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_accepts_common_unit_spellings() {
        for text in ["1.5MiB", "1.5 MB", "1.5m", "1536Ki", "1572864", "1572864B"] {
            assert_eq!(size(text), Ok(3 << 19), "{text}");
        }
        assert_eq!(size("16KiB"), Ok(SIZE_MIN));
        for text in ["16383", "", "MiB", "-1G", "1 parsec", "99999999999T"] {
            assert!(size(text).is_err(), "{text}");
        }
    }
}
