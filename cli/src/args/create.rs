//! Arguments of `create` and `edit`.

use std::path::PathBuf;

use clap::Args;

use super::ChangeOptions;
use super::objects::{Subject, subject};

/// Arguments of `create`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    sluice create bridge web vni=5001\n  \
    sluice create accessPorts/p1 bridge=web host=gw-a interface=vm1\n  \
    sluice create vlanLinks/gw/10 bridge=web\n  \
    sluice create vlans 100-199 vni={vid+10000} labels.tenant=blue\n\n\
    `vlans` creates a VLAN link and a bridge for each VID. The bridge is named vlan{vid} unless\n\
    bridge= says otherwise. With several gateway bridges, write gw/100-199.")]
pub(crate) struct Create {
    /// The object, such as `bridges/web`, or its kind with the name as the next argument; or `vlans` and a VLAN list
    #[arg(value_name = "KIND/NAME", value_parser = subject, required_unless_present = "file")]
    pub(crate) object: Option<Subject>,
    /// Keys and values as in the site file
    #[arg(value_name = "KEY=VALUE")]
    pub(crate) assignments: Vec<String>,
    /// Create all objects of a site document; `-` is stdin; may be repeated
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["object", "assignments"])]
    pub(crate) file: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) change: ChangeOptions,
}

/// Arguments of `edit`.
#[derive(Debug, Args)]
#[command(after_help = "The editor is $EDITOR, $VISUAL or vi. If the change is refused, \
    or with --dry-run, the edited file is kept.")]
pub(crate) struct Edit {
    /// The object: `trunks/trunk0`, `trunk trunk0`, `trunk0` or `vlan 10`
    #[arg(value_name = "KIND/NAME", value_parser = subject)]
    pub(crate) object: Subject,
    /// Name within the kind
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) change: ChangeOptions,
}
