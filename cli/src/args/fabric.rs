//! Arguments of `fabric`.

use clap::{Args, Subcommand};

use super::Hosts;

/// Arguments of `fabric`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Fabric {
    /// Without a subcommand, `fabric` shows the summary.
    #[command(subcommand)]
    pub(crate) command: Option<FabricCommand>,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
}

/// Subcommands of `fabric`.
#[derive(Debug, Subcommand)]
pub(crate) enum FabricCommand {
    /// List the external VTEPs of each VNI
    Peers {
        /// Only this VNI
        #[arg(long)]
        vni: Option<u32>,
        #[command(flatten)]
        hosts: Hosts,
    },
    /// List the MACs behind external VTEPs
    Macs {
        /// Only this VNI
        #[arg(long)]
        vni: Option<u32>,
        /// List the MACs that this host advertises instead
        #[arg(long)]
        local: bool,
        #[command(flatten)]
        hosts: Hosts,
    },
    /// List the underlay routes
    Routes(Hosts),
    /// Print the FRR configuration that joins a host to an EVPN fabric
    Frr(Frr),
    /// Print the commands that set up a Linux host as the VTEP of a tunnel
    Linux {
        /// The tunnel
        tunnel: String,
    },
}

/// Arguments of `fabric frr`.
#[derive(Debug, Args)]
pub(crate) struct Frr {
    /// The host's AS number
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) asn: u32,
    /// The address of a BGP neighbour, or a tap for unnumbered BGP; may be repeated
    #[arg(
        long = "neighbor",
        alias = "neighbour",
        value_name = "IP|TAP",
        required = true,
        value_delimiter = ','
    )]
    pub(crate) neighbors: Vec<String>,
    /// The neighbours are in other ASes (eBGP)
    #[arg(long)]
    pub(crate) external: bool,
    /// Leave out BFD, for neighbours that do not run it
    #[arg(long)]
    pub(crate) no_bfd: bool,
    #[command(flatten)]
    pub(crate) hosts: Hosts,
}
