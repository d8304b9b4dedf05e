//! Arguments of `support-bundle`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::parse_duration_up_to;

const SINCE_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Arguments of `support-bundle`.
#[derive(Debug, Args)]
pub(crate) struct SupportBundle {
    /// The archive to create, a directory for it, or `-` for stdout [default: the current directory]
    pub(crate) file: Option<PathBuf>,
    /// The node file [default: the one that the daemon names, or /etc/sluice/sluice.toml]
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// How far back to read the journal
    #[arg(long, default_value = "24h", value_parser = since, value_name = "TIME")]
    pub(crate) since: Duration,
    /// A log file to add, for a daemon that does not log to the journal; may be repeated
    #[arg(long, value_name = "FILE")]
    pub(crate) log: Vec<PathBuf>,
}

fn since(text: &str) -> Result<Duration, String> {
    parse_duration_up_to(text, SINCE_MAX)
        .ok_or_else(|| "expected a time such as 30m, 24h or 7d, at most 365d".to_owned())
}
