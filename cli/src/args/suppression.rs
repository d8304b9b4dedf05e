//! The arguments of `sluice suppression`.

use std::net::IpAddr;

use bridge_model::types::MacAddr;
use clap::{ArgGroup, Args, Subcommand};

use super::Hosts;

/// Subcommands of `suppression`.
#[derive(Debug, Subcommand)]
pub(crate) enum Suppression {
    /// List the entries that match every filter
    #[command(visible_alias = "list", alias = "ls")]
    Show(SuppressionShow),
    /// Flush learned entries; those seeded with `sluice fdb add --address` stay
    Flush(SuppressionFlush),
}

/// Filters of `suppression show`.
#[derive(Debug, Args)]
pub(crate) struct SuppressionShow {
    /// Only this bridge
    #[arg(long)]
    pub(crate) bridge: Option<String>,
    /// Only this IP address
    #[arg(long, alias = "ip", value_name = "IP")]
    pub(crate) address: Option<IpAddr>,
    /// Only the addresses of this MAC
    #[arg(long)]
    pub(crate) mac: Option<MacAddr>,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
}

/// Arguments of `suppression flush`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("scope").required(true).multiple(true).args(["bridge", "address", "all"]))]
pub(crate) struct SuppressionFlush {
    /// Only in this bridge
    #[arg(long)]
    pub(crate) bridge: Option<String>,
    /// Only this IP address
    #[arg(long, alias = "ip", value_name = "IP")]
    pub(crate) address: Option<IpAddr>,
    /// Everything
    #[arg(long, conflicts_with_all = ["bridge", "address"])]
    pub(crate) all: bool,
}
