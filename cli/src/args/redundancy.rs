//! The arguments of `sluice drain`, `undrain`, `rebalance` and `drill`.

use clap::{Args, Subcommand};

/// Parses a host name, with or without the `hosts/` prefix that `sluice status` prints.
#[expect(clippy::unnecessary_wraps, reason = "the form that clap asks for")]
fn host(given: &str) -> Result<String, !> {
    Ok(given.strip_prefix("hosts/").unwrap_or(given).to_owned())
}

/// Parses the name of a gateway bridge, with or without its collection.
#[expect(clippy::unnecessary_wraps, reason = "the form that clap asks for")]
fn gateway_bridge(given: &str) -> Result<String, !> {
    Ok(given.strip_prefix("gatewayBridges/").unwrap_or(given).to_owned())
}

/// Arguments of `drain`.
#[derive(Debug, Args)]
pub(crate) struct Drain {
    /// The host to drain
    #[arg(value_parser = host)]
    pub(crate) host: String,
    /// Drain even if no other host can forward some VLAN; that VLAN stops
    #[arg(long)]
    pub(crate) force: bool,
}

/// Arguments of `undrain`.
#[derive(Debug, Args)]
pub(crate) struct Undrain {
    /// The host [default: the one that answers]
    #[arg(value_parser = host)]
    pub(crate) host: Option<String>,
}

/// Arguments of `rebalance`.
#[derive(Debug, Args)]
pub(crate) struct Rebalance {
    /// Only the VLANs of this gateway bridge [default: those of all]
    #[arg(value_parser = gateway_bridge)]
    pub(crate) gateway_bridge: Option<String>,
    /// Show the plan; move nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// Subcommands of `drill`.
#[derive(Debug, Subcommand)]
pub(crate) enum Drill {
    /// Simulate a brief failure of a host or a trunk; exit code 12 if a VLAN had no forwarder for too long, or a frame was duplicated
    Failover(Failover),
}

/// Arguments of `drill failover`.
#[derive(Debug, Args)]
pub(crate) struct Failover {
    /// A host, or a trunk as `trunks/NAME` [default: the host that answers]
    #[arg(value_name = "HOST|trunks/TRUNK", value_parser = host)]
    pub(crate) target: Option<String>,
    /// Do not ask
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// The longest acceptable gap [default: 2.5 leases, which is 50ms with the default timers]
    #[arg(long, value_parser = super::timeout, value_name = "TIME")]
    pub(crate) aim: Option<std::time::Duration>,
}
