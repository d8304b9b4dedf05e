//! Arguments of the commands that show counters.

use clap::Args;

use super::{Hosts, drop_reason};

/// Arguments of `ports`.
#[derive(Debug, Args)]
pub(crate) struct Ports {
    /// Only this port, on whichever host has it
    pub(crate) port: Option<String>,
    /// Show the counters of each VID of the trunks
    #[arg(long)]
    pub(crate) vlans: bool,
    /// Show the interfaces and their driver counters instead
    #[arg(long, conflicts_with_all = ["vlans", "port", "neighbors"])]
    pub(crate) interfaces: bool,
    /// Show the LLDP neighbours of the trunks instead
    #[arg(long, conflicts_with_all = ["vlans", "port"])]
    pub(crate) neighbors: bool,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
}

/// Arguments of `tunnels`.
#[derive(Debug, Args)]
pub(crate) struct Tunnels {
    /// Only this host or tunnel
    pub(crate) peer: Option<String>,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
}

/// Arguments of `drops`.
#[derive(Debug, Args)]
pub(crate) struct Drops {
    /// Only this reason
    #[arg(value_parser = drop_reason)]
    pub(crate) reason: Option<String>,
    /// Only this port or interface; `@gw-b` is a tunnel, `%up0` an underlay link
    #[arg(long)]
    pub(crate) port: Option<String>,
    /// Also list the reasons for which nothing was dropped
    #[arg(long)]
    pub(crate) all: bool,
    /// Show only the frame accounting of each worker; exit code 12 if the difference is not 0
    #[arg(long, conflicts_with_all = ["reason", "port", "all"])]
    pub(crate) accounting: bool,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
}
