//! Arguments of the commands that need no daemon.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

/// Arguments of `explain`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what").required(true).args(["name", "list", "markdown"]))]
pub(crate) struct Explain {
    /// What to explain: `vlan_unknown`, `SITE_INVALID`, `12`, `trunks.native`, `gateway bridge`, ...
    pub(crate) name: Vec<String>,
    /// List everything that can be explained
    #[arg(long)]
    pub(crate) list: bool,
    /// Print a page of the documentation
    #[arg(long, value_enum, value_name = "PAGE")]
    pub(crate) markdown: Option<Page>,
}

/// A generated page of the documentation.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Page {
    /// docs/reference/conditions.md
    Conditions,
    /// docs/reference/drop-reasons.md
    DropReasons,
    /// docs/reference/exit-codes.md
    ExitCodes,
    /// The tables of docs/reference/site-file.md
    SiteKeys,
}

/// Arguments of `check`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("subject").required(true).args(["file", "host"]))]
pub(crate) struct Check {
    /// The site document; `-` is stdin
    #[arg(short, long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// With --file: the site to apply the document on top of, so that it can refer to its objects
    #[arg(long, requires = "file", value_name = "FILE")]
    pub(crate) base: Option<PathBuf>,
    /// Check this host: CPUs, memory, devices, permissions
    #[arg(long)]
    pub(crate) host: bool,
    /// With --host: the node file
    #[arg(long, requires = "host", value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}
