//! The arguments of `sluice ping`.

use std::time::Duration;

use clap::{Args, value_parser};
use proto::limits::PING_WAIT_LONGEST;

use super::hosts::member;
use super::parse_duration_up_to;

/// The shortest `--interval`. With eight paths it stays below the daemon's rate limit.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(3600);

const EXAMPLES: &str = "Examples:
  sluice ping gw-b
  sluice ping 192.0.2.9 --mtu 1550 --host gw-b

Every path to the target gets its own ping, and none may be fragmented.";

/// Arguments of `ping`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Ping {
    /// An IP address of the underlay, or the name of a host or tunnel
    #[arg(value_name = "ADDRESS|HOST|TUNNEL")]
    pub(crate) target: String,
    /// Pings on each path
    #[arg(short, long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=10_000))]
    pub(crate) count: u32,
    /// Time between pings, at least 100ms
    #[arg(short, long, default_value = "1s", value_parser = interval, value_name = "TIME")]
    pub(crate) interval: Duration,
    /// How long to wait for each reply, at most 2s
    #[arg(short = 'W', long, default_value = "1s", value_parser = wait, value_name = "TIME")]
    pub(crate) wait: Duration,
    /// Bytes of data, as in ping(8): the packet has 28 more, with IPv6 48 [default: 56]
    #[arg(short, long, value_name = "BYTES")]
    pub(crate) size: Option<u16>,
    /// Bytes of the whole IP packet, to test this MTU
    #[arg(long, conflicts_with = "size", value_name = "BYTES")]
    pub(crate) mtu: Option<u16>,
    /// Ping the host's IPv4 address
    #[arg(short = '4', long)]
    pub(crate) ipv4: bool,
    /// Ping the host's IPv6 address
    #[arg(short = '6', long, conflicts_with = "ipv4")]
    pub(crate) ipv6: bool,
    /// Ping from this member of the cluster instead
    #[arg(long, value_name = "NAME", value_parser = member)]
    pub(crate) host: Option<String>,
    /// Accepted from ping(8), since pings are never fragmented
    #[arg(short = 'M', hide = true, value_parser = ["do"])]
    _fragmentation: Option<String>,
}

fn interval(text: &str) -> Result<Duration, String> {
    let time = parse_duration_up_to(text, INTERVAL_MAX).filter(|time| *time >= INTERVAL_MIN);
    time.ok_or_else(|| "expected a time from 100ms to 1h".to_owned())
}

fn wait(text: &str) -> Result<Duration, String> {
    parse_duration_up_to(text, PING_WAIT_LONGEST)
        .ok_or_else(|| "expected a time such as 500ms, at most 2s".to_owned())
}
