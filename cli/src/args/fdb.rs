//! Arguments of `fdb`.

use std::net::IpAddr;

use bridge_model::types::{MacAddr, VlanId};
use clap::builder::BoolishValueParser;
use clap::{ArgGroup, Args, Subcommand};

use super::{Hosts, RequestId, vid};

/// Subcommands of `fdb`.
#[derive(Debug, Subcommand)]
pub(crate) enum Fdb {
    /// List the entries that match every filter
    #[command(visible_alias = "list", alias = "ls")]
    Show(FdbShow),
    /// Show where a MAC was, when, and why it moved
    History(FdbHistory),
    /// Add a static entry, or replace it whole; it survives a restart
    Add(FdbAdd),
    /// Remove an entry, static or learned
    Del(FdbDel),
    /// Flush learned entries; static ones stay
    Flush(FdbFlush),
}

/// Filters of `fdb show`.
#[derive(Debug, Args)]
pub(crate) struct FdbShow {
    /// Only this MAC address; the same as --mac
    #[arg(value_name = "MAC", conflicts_with = "mac")]
    pub(crate) address: Option<MacAddr>,
    /// Only this bridge
    #[arg(long)]
    pub(crate) bridge: Option<String>,
    /// Only entries on this port; `@gw-b` is the tunnel to that host or external VTEP
    #[arg(long)]
    pub(crate) port: Option<String>,
    /// Only this MAC address
    #[arg(long)]
    pub(crate) mac: Option<MacAddr>,
    /// Only this VID
    #[arg(long, visible_alias = "vlan", value_parser = vid)]
    pub(crate) vid: Option<VlanId>,
    /// Only static entries
    #[arg(long = "static", conflicts_with = "learned")]
    pub(crate) only_static: bool,
    /// Only learned entries
    #[arg(long)]
    pub(crate) learned: bool,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
}

/// Arguments of `fdb history`.
#[derive(Debug, Args)]
pub(crate) struct FdbHistory {
    /// The MAC address
    pub(crate) mac: MacAddr,
    /// Only in this bridge
    #[arg(long)]
    pub(crate) bridge: Option<String>,
    /// Show the newest N events
    #[arg(short = 'n', long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    pub(crate) limit: u16,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
}

/// Arguments of `fdb add`.
#[derive(Debug, Args)]
pub(crate) struct FdbAdd {
    /// The MAC address
    pub(crate) mac: MacAddr,
    /// The bridge of the entry
    #[arg(long)]
    pub(crate) bridge: String,
    /// The trunk, access port or tunnel that leads to the MAC address
    #[arg(long)]
    pub(crate) port: String,
    /// If the port is a trunk: the VID of the VLAN link that leads there
    #[arg(long, visible_alias = "vlan", value_parser = vid)]
    pub(crate) vid: Option<VlanId>,
    /// If that link maps a pair of tags: the inner VID
    #[arg(long, value_parser = vid, requires = "vid")]
    pub(crate) inner_vid: Option<VlanId>,
    /// If the bridge is transparent: the VID of the payload's outer tag
    #[arg(long, value_parser = vid)]
    pub(crate) payload_vid: Option<VlanId>,
    /// An IP address of the MAC, for ARP and ND suppression; may be repeated
    #[arg(long, alias = "ip", value_delimiter = ',', value_name = "IP")]
    pub(crate) address: Vec<IpAddr>,
    /// Whether it is an IPv6 router [default: learned from its advertisements]
    #[arg(long, value_parser = BoolishValueParser::new(), hide_possible_values = true, value_name = "yes|no")]
    pub(crate) router: Option<bool>,
    /// Check only; change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) request: RequestId,
}

/// Arguments of `fdb del`.
#[derive(Debug, Args)]
pub(crate) struct FdbDel {
    /// The MAC address
    pub(crate) mac: MacAddr,
    /// The bridge of the entry
    #[arg(long)]
    pub(crate) bridge: String,
    /// The VID, if the address is known in several VLANs
    #[arg(long, visible_alias = "vlan", value_parser = vid)]
    pub(crate) vid: Option<VlanId>,
    /// Succeed if there is no such entry
    #[arg(long)]
    pub(crate) allow_missing: bool,
    #[command(flatten)]
    pub(crate) request: RequestId,
}

/// Arguments of `fdb flush`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("scope").args(["bridge", "port", "gateway_bridge", "all"]))]
#[command(group = ArgGroup::new("filter").required(true).multiple(true).args(["bridge", "port", "gateway_bridge", "all", "vid"]))]
pub(crate) struct FdbFlush {
    /// Everything learned in this bridge
    #[arg(long)]
    pub(crate) bridge: Option<String>,
    /// Everything learned on this trunk, access port or tunnel (`@gw-b`)
    #[arg(long)]
    pub(crate) port: Option<String>,
    /// Everything learned on the trunks of this gateway bridge
    #[arg(long)]
    pub(crate) gateway_bridge: Option<String>,
    /// Everything
    #[arg(long)]
    pub(crate) all: bool,
    /// Only this VID; needs --gateway-bridge if the site has several
    #[arg(long, visible_alias = "vlan", value_parser = vid, conflicts_with_all = ["bridge", "port", "all"])]
    pub(crate) vid: Option<VlanId>,
}
