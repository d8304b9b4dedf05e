//! Arguments of `top`.

use std::time::Duration;

use clap::{Args, ValueEnum};

use super::hosts::member;
use super::parse_duration_up_to;

const INTERVAL_MIN: Duration = Duration::from_millis(200);
const INTERVAL_MAX: Duration = Duration::from_secs(3600);

/// Arguments of `top`.
#[derive(Debug, Args)]
pub(crate) struct Top {
    /// Show this member of the cluster instead of the host that answers
    #[arg(long, value_name = "NAME", value_parser = member)]
    pub(crate) host: Option<String>,
    /// Time between two updates, over which rates are averaged
    #[arg(short = 'd', long, default_value = "1s", value_parser = interval, value_name = "TIME")]
    pub(crate) interval: Duration,
    /// The order of ports, VLANs and drops
    #[arg(long, value_enum, default_value_t, value_name = "KEY")]
    pub(crate) sort: Sort,
    /// Measure one interval, print it and exit; the default without a terminal
    #[arg(long)]
    pub(crate) once: bool,
}

/// Sort key of the rows of `top`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Sort {
    /// Bits per second, received and sent together
    #[default]
    #[value(alias = "bits", alias = "bit/s")]
    Bps,
    /// Frames per second, received and sent together
    #[value(alias = "packets", alias = "frames")]
    Pps,
    /// Dropped frames per second
    Drops,
    /// The name
    Name,
}

fn interval(text: &str) -> Result<Duration, String> {
    let time = parse_duration_up_to(text, INTERVAL_MAX).filter(|time| *time >= INTERVAL_MIN);
    time.ok_or_else(|| "expected a time from 200ms to 1h, such as 500ms or 5s".to_owned())
}
