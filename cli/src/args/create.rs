//! Arguments of `create` and `edit`.

use std::path::PathBuf;

use clap::Args;

use super::objects::{Listed, Target, listed, target};
use super::{Ownership, RequestId};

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
    #[arg(value_name = "KIND/NAME", value_parser = listed, required_unless_present = "file")]
    pub(crate) object: Option<Listed>,
    /// Keys and values as in the site file
    #[arg(value_name = "KEY=VALUE")]
    pub(crate) assignments: Vec<String>,
    /// Create all objects of a site document; `-` is stdin
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["object", "assignments"])]
    pub(crate) file: Option<PathBuf>,
    /// Show the plan; change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) request: RequestId,
    #[command(flatten)]
    pub(crate) ownership: Ownership,
}

/// Arguments of `edit`.
#[derive(Debug, Args)]
#[command(after_help = "The editor is $EDITOR, $VISUAL or vi. If the change is refused, \
    the edited file is kept.")]
pub(crate) struct Edit {
    /// The object, such as `trunks/trunk0`, or its kind with the name as the next argument
    #[arg(value_name = "KIND/NAME", value_parser = target)]
    pub(crate) object: Target,
    /// Name within the kind
    pub(crate) name: Option<String>,
    /// Show the plan and keep the edited file; change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) ownership: Ownership,
}
