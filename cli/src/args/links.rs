//! Arguments of `lags` and `lldp`.

use clap::Args;

use super::Hosts;

/// Arguments of `lags`.
#[derive(Debug, Args)]
pub(crate) struct Lags {
    /// Only this LAG
    pub(crate) lag: Option<String>,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
}

/// Arguments of `lldp`.
#[derive(Debug, Args)]
pub(crate) struct Lldp {
    /// Only the neighbours of this trunk or interface
    pub(crate) port: Option<String>,
    /// Show each neighbour in full
    #[arg(long)]
    pub(crate) detail: bool,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
}
