//! Arguments of `clear`.

use clap::Subcommand;

/// Subcommands of `clear`.
#[derive(Debug, Subcommand)]
pub(crate) enum Clear {
    /// Restart the counters of this host from zero; the metrics and the frame accounting go on
    Counters {
        /// Ports, interfaces, tunnels (`@gw-b`) or underlay links (`%up0`) [default: all]
        #[arg(value_name = "PORT")]
        names: Vec<String>,
    },
}
