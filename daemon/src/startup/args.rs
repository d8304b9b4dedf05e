//! The command line of `sluiced`.

use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use pmd_config::node::NodeFile;

/// The Sluice gateway daemon: bridges VLANs of a physical network to bridges of an overlay.
///
/// It reads the node file, brings up the devices named there, and serves the API on a local socket.
/// SIGHUP reloads the site file and the interfaces of the node file.
/// SIGTERM stops the daemon without losing a frame that it has accepted.
#[derive(Debug, Parser)]
#[command(name = "sluiced", version, after_help = AFTER)]
pub struct Args {
    /// The node file.
    #[arg(long, value_name = "FILE", default_value = NodeFile::DEFAULT_PATH)]
    pub config: PathBuf,
    /// Check whether this host can run the node file, print the findings, and exit: 0 if it can, 12
    /// if there are problems.
    #[arg(long)]
    pub check_host: bool,
    /// Run as the link watchdog, which takes trunks down if the process at the other end of standard
    /// input dies. `sluiced` starts this itself.
    #[arg(long, hide = true, exclusive = true)]
    pub guard_carrier: bool,
    /// How to print the findings.
    #[arg(short, long, value_enum, default_value_t = Format::Table, requires = "check_host")]
    pub output: Format,
    /// Test these two ports for `sluice host test`, and print the report as JSON.
    #[arg(long, hide = true, num_args = 2, action = clap::ArgAction::Set, conflicts_with_all = ["check_host", "setup_host"])]
    pub test_ports: Vec<String>,
    /// How long the test measures each rate.
    #[arg(long, hide = true, default_value_t = 0, requires = "test_ports")]
    pub test_milliseconds: u64,
    /// The request of `sluice host setup`.
    #[command(flatten)]
    pub setup: Setup,
    /// The request to forget the cluster.
    #[command(flatten)]
    pub reset: Reset,
}

/// The options of a reset.
#[derive(Debug, clap::Args)]
pub struct Reset {
    /// Make this host forget its cluster, and exit. The daemon must be stopped. Its store, keys and
    /// site file are renamed, not deleted.
    #[arg(long, conflicts_with_all = ["check_host", "setup_host", "test_ports"])]
    pub reset_cluster: bool,
    /// Leave the site file in place, so that the next start founds a new cluster with that site.
    #[arg(long, requires = "reset_cluster")]
    pub keep_site: bool,
}

/// The work behind `sluice host setup`, which shows the plan and asks.
#[derive(Debug, clap::Args)]
pub struct Setup {
    /// Print the plan of the setup as JSON.
    #[arg(long, hide = true, conflicts_with = "check_host")]
    pub setup_host: bool,
    /// Plan to take the setup back.
    #[arg(long, hide = true, requires = "setup_host")]
    pub undo: bool,
    /// A NIC to take.
    #[arg(long, hide = true, requires = "setup_host")]
    pub nic: Vec<String>,
    /// Carry out the plan, if it has this fingerprint.
    #[arg(long, hide = true, requires = "setup_host")]
    pub apply: Option<String>,
}

/// How to print results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Lines for people.
    Table,
    /// One JSON document.
    Json,
}

const AFTER: &str = "\
Environment: RUST_LOG sets the log filter (default: info); NOTIFY_SOCKET and WATCHDOG_USEC as set by
systemd.
Exit status: 0 stopped as asked, 1 error, 2 usage, 3 no such node file, 4 another sluiced holds the
socket, state folder or an interface, 5 invalid node or site file, 8 not permitted, 12 the host does
not fit the node file.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clap_definition_is_valid() {
        <Args as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn output_flag_without_check_host_is_a_usage_error() {
        let error = Args::try_parse_from(["sluiced", "-o", "json"]).unwrap_err();

        assert_eq!(error.exit_code(), 2);
    }
}
