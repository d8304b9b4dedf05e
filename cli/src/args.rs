//! Definition and parsing of the command line.

mod bundle;
mod capture;
mod changes;
mod clear;
mod cluster;
mod counters;
mod create;
mod events;
mod fabric;
mod fdb;
pub(crate) mod habits;
mod help;
mod host;
mod hosts;
mod interface;
mod links;
mod objects;
mod offline;
mod ping;
mod redundancy;
mod set;
mod suppression;
mod top;
mod trace;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use bridge_model::text::{BareNumber, Shortened, is_keyword, parse_duration, parse_number};
use bridge_model::types::VlanId;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

pub(crate) use self::bundle::SupportBundle;
pub(crate) use self::capture::Capture;
pub(crate) use self::changes::{
    Apply, ChangeOptions, Confirm, Delete, Diff, Export, History, Ownership, RequestId, Rollback,
    Undo,
};
pub(crate) use self::clear::Clear;
pub(crate) use self::cluster::{
    Cluster, ClusterCertificate, ClusterJoin, ClusterRestore, ClusterToken, CredentialScope,
};
pub(crate) use self::counters::{Drops, Ports, Tunnels};
pub(crate) use self::create::{Create, Edit};
pub(crate) use self::events::{Events, Severity};
pub(crate) use self::fabric::{Fabric, FabricCommand, Frr};
pub(crate) use self::fdb::{Fdb, FdbAdd, FdbDel, FdbFlush, FdbHistory, FdbShow};
pub(crate) use self::host::{Host, HostSetup, HostTest};
pub(crate) use self::hosts::Hosts;
pub(crate) use self::interface::{
    Interface, InterfaceAdd, InterfaceReload, InterfaceRemove, Setting,
};
pub(crate) use self::links::{Lags, Lldp};
pub(crate) use self::objects::{Condition, Describe, Get, Listed, Subject, Target, Wait, subject};
pub(crate) use self::offline::{Check, Explain, Page};
pub(crate) use self::ping::Ping;
pub(crate) use self::redundancy::{Drain, Drill, Failover, Rebalance, Undrain};
pub(crate) use self::set::Set;
pub(crate) use self::suppression::{Suppression, SuppressionFlush, SuppressionShow};
pub(crate) use self::top::{Sort, Top};
pub(crate) use self::trace::{Captured, FrameFields, Protocol, Trace};

use crate::output::Format;

/// Operates a Sluice gateway, which bridges the VLANs of a physical network to virtual bridges.
#[derive(Debug, Parser)]
#[command(
    name = "sluice",
    version,
    disable_help_subcommand = false,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = crate::exit::help_section(),
    max_term_width = 100
)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Options of every command.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Format of the result on stdout
    #[arg(short, long, global = true, value_enum, default_value_t, value_name = "FORMAT")]
    pub(crate) output: Format,
    /// Print tables without their headings
    #[arg(long, global = true)]
    pub(crate) no_headers: bool,
    #[command(flatten)]
    pub(crate) access: Access,
    /// How long to wait for an answer, for example 500ms, 10s or 2m
    #[arg(long, global = true, default_value = "10s", value_parser = timeout, value_name = "TIME")]
    pub(crate) timeout: Duration,
    /// Colour in the text on a terminal; `NO_COLOR` turns `auto` off
    #[arg(long, global = true, value_enum, default_value_t = clap::ColorChoice::Auto, value_name = "WHEN")]
    pub(crate) color: clap::ColorChoice,
}

/// Daemon endpoints and client credentials.
#[derive(Clone, Debug, Args)]
pub(crate) struct Access {
    /// Where the daemon listens: unix:PATH or https://HOST:PORT; of several, the first that answers is used
    #[arg(
        long,
        global = true,
        env = "SLUICE_ENDPOINTS",
        default_value = crate::endpoint::local(),
        value_name = "LIST"
    )]
    pub(crate) endpoints: String,
    /// With https: the CA certificate used to verify the daemon (PEM)
    #[arg(long, global = true, env = "SLUICE_CA", value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
    /// With https: the client certificate (PEM), as written by `sluice cluster certificate`
    #[arg(long, global = true, env = "SLUICE_CERT", value_name = "FILE")]
    pub(crate) cert: Option<PathBuf>,
    /// With https: the private key of --cert (PEM)
    #[arg(long, global = true, env = "SLUICE_KEY", value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,
    /// With https: a file with a token, instead of a certificate
    #[arg(long, global = true, env = "SLUICE_TOKEN_FILE", value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
}

/// Subcommands of `sluice`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the health of the gateway, worst condition first; exit code 12 if something is wrong
    Status(Hosts),
    /// List the objects of a kind, or show one
    Get(Get),
    /// Show one object with everything that refers to it
    Describe(Describe),
    /// Take a switch's command, such as `show vlan` or `show mac address-table`, to the right table
    Show {
        /// The rest of the command; the usual abbreviations work
        words: Vec<String>,
    },
    /// Show and change the MAC tables
    #[command(subcommand)]
    Fdb(Fdb),
    /// Show and flush the addresses of ARP and ND suppression
    #[command(subcommand)]
    Suppression(Suppression),
    /// List, add and remove the interfaces of this host
    #[command(subcommand, alias = "interfaces")]
    Interface(Interface),
    /// Show ports with their counters
    Ports(Ports),
    /// Watch the rates of ports and VLANs, the workers and the drops; `?` lists the keys
    Top(Top),
    /// Show the zone's control plane, and the peers, MACs and routes that come from it
    Fabric(Fabric),
    /// Show the LAGs of this host, their links and their LACP partners
    #[command(aliases = ["lag", "lacp"])]
    Lags(Lags),
    /// Show the LLDP neighbours of the trunks
    Lldp(Lldp),
    /// Restart counters from zero
    #[command(subcommand)]
    Clear(Clear),
    /// Show tunnel peers and the paths to them
    Tunnels(Tunnels),
    /// Show the underlay links and their neighbours
    Underlay(Hosts),
    /// Ping from the VTEP on each underlay path; exit code 12 if a path gets no reply
    Ping(Ping),
    /// Show which frames were dropped, why, and what to do about it
    Drops(Drops),
    /// Show where a frame would go and why, without sending it; exit code 11 if it would be dropped
    Trace(Box<Trace>),
    /// Show what has happened: links, LAGs, tunnels, takeovers, conditions and MACs
    Events(Events),
    /// Capture the frames of a port, VLAN or bridge, or the dropped ones, as text or for Wireshark
    Capture(Box<Capture>),
    /// Explain a drop reason, an error, an exit code, a field or a term; needs no daemon
    Explain(Explain),
    /// Check a site file (offline) or this host, before anything is changed
    Check(Check),
    /// Prepare this host for the daemon
    #[command(subcommand)]
    Host(Host),
    /// Apply a site document
    Apply(Apply),
    /// Create objects, a range of VLANs, or the VLANs of a CSV file or of NetBox
    Create(Create),
    /// Change single fields of an object, and leave the others as they are
    Set(Set),
    /// Change an object in your editor
    Edit(Edit),
    /// Show what `apply` would change; exit code 10 if anything
    Diff(Diff),
    /// Print the site as a document that `apply` accepts
    Export(Export),
    /// Remove objects in one atomic change
    Delete(Delete),
    /// Show who changed what and when, newest first
    History(History),
    /// Undo your last change, or the change of one revision
    Undo(Undo),
    /// Return the site to an earlier revision, or undo the change that awaits confirmation
    Rollback(Rollback),
    /// Confirm a change that was applied with --confirm
    Confirm(Confirm),
    /// Show the cluster and manage its members
    #[command(subcommand)]
    Cluster(Cluster),
    /// Move the VLANs of a host to other hosts, and keep it from forwarding until `undrain`
    Drain(Drain),
    /// Let a drained host forward again
    Undrain(Undrain),
    /// Move VLANs to their preferred trunks, and spread the others evenly over the gateways
    Rebalance(Rebalance),
    /// Simulate a failure and measure the fail-over
    #[command(subcommand)]
    Drill(Drill),
    /// Wait until the workers run the current configuration, or until VLAN links pass frames
    Wait(Wait),
    /// Collect state, configuration and logs for a bug report, without secrets; needs no daemon
    SupportBundle(SupportBundle),
    /// Show the versions of this program and of the daemon
    Version,
    /// Print a completion script for a shell
    Completion {
        /// Which shell
        shell: clap_complete::Shell,
    },
    /// Write the manual pages into a directory
    Man {
        /// Created if it does not exist
        directory: PathBuf,
    },
}

/// Parses the command line. On error, clap suggests similar names.
pub(crate) fn parse(
    arguments: impl IntoIterator<Item = OsString>,
) -> Result<Arguments, clap::Error> {
    let arguments: Vec<_> = arguments.into_iter().collect();
    let mut command = ignoring_case(Arguments::command());
    let matches = command
        .try_get_matches_from_mut(&arguments)
        .or_else(|error| match error.kind() {
            // Grouping takes time, so only a request for help does it.
            ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
                help::grouped(ignoring_case(Arguments::command())).try_get_matches_from(&arguments)
            }
            _ => Err(error),
        })
        .map_err(with_synonym)
        .map_err(truncate_input)?;
    Arguments::from_arg_matches(&matches).map_err(|error| error.format(&mut command))
}

/// Makes keyword arguments case-insensitive, in all subcommands.
fn ignoring_case(command: clap::Command) -> clap::Command {
    let command = command.mut_args(|argument| {
        let takes_value = argument.get_action().takes_values();
        argument.ignore_case(takes_value)
    });
    command.mut_subcommands(ignoring_case)
}

/// Suggests `undo` for `revert`, which clap's similarity search would not find.
fn with_synonym(mut error: clap::Error) -> clap::Error {
    let synonym = match error.get(ContextKind::InvalidSubcommand) {
        Some(ContextValue::String(given)) if given == "revert" => "undo",
        _ => return error,
    };
    let suggested = ContextValue::Strings(vec![synonym.to_owned()]);
    error.insert(ContextKind::SuggestedSubcommand, suggested);
    error
}

/// Truncates and escapes the user input that an error message quotes.
fn truncate_input(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::InvalidValue, ContextKind::InvalidArg, ContextKind::InvalidSubcommand]
    {
        let Some(ContextValue::String(given)) = error.get(kind) else { continue };
        let shown = Shortened(given).to_string();
        if shown != *given {
            error.insert(kind, ContextValue::String(shown));
            // Clap's suggestion may quote the long input too.
            error.remove(ContextKind::Suggested);
        }
    }
    error
}

fn drop_reason(text: &str) -> Result<String, String> {
    use bridge_model::catalog::reason::DropReason;
    use bridge_model::nearest::nearest;

    let names = DropReason::ALL.iter().map(|reason| reason.name());
    if let Some(name) = names.clone().find(|name| is_keyword(text, name)) {
        return Ok(name.to_owned());
    }
    let hint = nearest(text, names).map_or_else(
        || "see `sluice explain --list`".to_owned(),
        |name| format!("did you mean `{name}`?"),
    );
    Err(format!("no such drop reason; {hint}"))
}

fn vid(text: &str) -> Result<VlanId, String> {
    let raw = parse_number(text).and_then(|raw| u16::try_from(raw).ok());
    let raw = raw.ok_or("expected a VLAN id from 1 to 4094")?;
    VlanId::new(raw).map_err(|error| error.to_string())
}

/// Maximum `--timeout`: one day. A longer value is taken to be a typo.
const TIMEOUT_MAX: Duration = Duration::from_secs(86_400);

fn timeout(text: &str) -> Result<Duration, String> {
    parse_duration_up_to(text, TIMEOUT_MAX)
        .ok_or_else(|| "expected a time such as 500ms, 10s or 2m, at most 24h".to_owned())
}

/// Parses a nonzero duration of at most `max`. A bare number means seconds.
fn parse_duration_up_to(text: &str, max: Duration) -> Option<Duration> {
    parse_duration(text, BareNumber::Seconds).ok().filter(|time| !time.is_zero() && *time <= max)
}

#[cfg(test)]
mod tests;
