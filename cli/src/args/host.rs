//! The arguments of `sluice host`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

/// Subcommands of `host`.
#[derive(Debug, Subcommand)]
pub(crate) enum Host {
    /// Prepare this host to forward, now and after every boot: hugepages, NIC drivers, a first node file, the service
    Setup(HostSetup),
    /// Try what Sluice relies on, and measure the rate, on two unused ports that are cabled to each other
    Test(HostTest),
}

/// Arguments of `host setup`.
#[derive(Debug, Args)]
pub(crate) struct HostSetup {
    /// Take this NIC, even if it has an address; may be repeated [default: the NICs of the node file, or without one all free NICs]
    #[arg(long, value_name = "NAME|ADDRESS", conflicts_with = "undo")]
    pub(crate) nic: Vec<String>,
    /// Take back what the setup did
    #[arg(long)]
    pub(crate) undo: bool,
    /// Show the plan; change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// The node file [default: /etc/sluice/sluice.toml]
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}

/// Arguments of `host test`.
#[derive(Debug, Args)]
pub(crate) struct HostTest {
    /// One end of the cable: an interface of the node file, a kernel name or a PCI address
    pub(crate) first: String,
    /// The other end
    pub(crate) second: String,
    /// How long to measure each rate
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = super::timeout)]
    pub(crate) duration: Duration,
    /// The node file [default: /etc/sluice/sluice.toml]
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}
