//! The arguments of `sluice interface`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// Subcommands of `interface`.
#[derive(Debug, Subcommand)]
pub(crate) enum Interface {
    /// List the interfaces of this host, as `sluice get interfaces` does
    #[command(aliases = ["show", "ls"])]
    List {
        /// Only this interface
        name: Option<String>,
    },
    /// Add an interface to this host; it survives a restart
    Add(InterfaceAdd),
    /// Remove interfaces that were added
    #[command(alias = "del", alias = "delete")]
    Remove(InterfaceRemove),
    /// Read the node file again, and add, change and remove interfaces as it says
    Reload(InterfaceReload),
}

/// Arguments of `interface add`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    sluice interface add vm1 --kind vhost-user --socket /run/sluice-vm/vm1.sock\n  \
    sluice interface add eth2 --kind pci address=0000:3b:00.1 mtu=9000\n  \
    sluice interface add -f vms.toml")]
pub(crate) struct InterfaceAdd {
    /// The name by which the site refers to the interface
    #[arg(required_unless_present = "file")]
    pub(crate) name: Option<String>,
    /// Further keys and values, as in the node file
    #[arg(value_name = "KEY=VALUE", value_parser = setting)]
    pub(crate) settings: Vec<Setting>,
    /// The kind of device, such as vhost-user, pci or tap; the same as kind=KIND
    #[arg(long)]
    pub(crate) kind: Option<String>,
    /// The socket, as an absolute path on the daemon's host; the same as socket=PATH
    #[arg(long, value_name = "PATH")]
    pub(crate) socket: Option<String>,
    /// Add all interfaces of a file with sections as in the node file; `-` is stdin
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["name", "settings", "kind", "socket"])]
    pub(crate) file: Option<PathBuf>,
    /// Replace an added interface that has other settings; its traffic stops meanwhile
    #[arg(long)]
    pub(crate) replace: bool,
    /// Check only; change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// One `KEY=VALUE` setting of an interface.
#[derive(Clone, Debug)]
pub(crate) struct Setting {
    /// The key, spelled as in the node file.
    pub(crate) key: String,
    /// The value, without quotes.
    pub(crate) value: String,
}

fn setting(text: &str) -> Result<Setting, &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, such as mtu=9000")?;
    Ok(Setting { key: key.to_owned(), value: value.to_owned() })
}

/// Arguments of `interface remove`.
#[derive(Debug, Args)]
pub(crate) struct InterfaceRemove {
    /// The interfaces; all of them are removed, or none
    #[arg(value_name = "NAME", required = true)]
    pub(crate) names: Vec<String>,
    /// Also remove an interface that the site uses; its ports then carry no traffic
    #[arg(long)]
    pub(crate) force: bool,
    /// Succeed if there is no such interface
    #[arg(long)]
    pub(crate) allow_missing: bool,
    /// Check only; change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// Arguments of `interface reload`.
#[derive(Debug, Args)]
pub(crate) struct InterfaceReload {
    /// Also remove an interface that the site uses; its ports then carry no traffic
    #[arg(long)]
    pub(crate) force: bool,
    /// Check only; change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}
