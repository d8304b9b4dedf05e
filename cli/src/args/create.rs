//! Arguments of `create` and `edit`.

use std::path::PathBuf;

use bridge_model::site::vlan_table::NamedColumn;
use clap::Args;

use super::ChangeOptions;
use super::objects::{Subject, subject};

/// Arguments of `create`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    sluice create bridge web vni=5001\n  \
    sluice create accessPorts/p1 bridge=web host=gw-a interface=vm1\n  \
    sluice create vlanLinks/gw/10 bridge=web\n  \
    sluice create vlans 100-199 vni={vid+10000} labels.tenant=blue\n  \
    sluice create vlans -f vlans.csv --dry-run\n  \
    sluice create vlans -f netbox.json vni={vid+10000} --owner netbox --prune --max-prune 10\n\n\
    `vlans` creates a VLAN link and a bridge for each VID. The bridge is named vlan{vid} unless\n\
    bridge= says otherwise. With several gateway bridges, write gw/100-199.\n\n\
    `vlans -f` reads CSV with the columns vid, name, vni and description, or NetBox's CSV or JSON.\n\
    It also updates the VLANs that exist. With several gateway bridges, add gatewayBridge=gw.")]
pub(crate) struct Create {
    /// The object, such as `bridges/web`, or its kind with the name as the next argument; or `vlans` and a VLAN list
    #[arg(value_name = "KIND/NAME", value_parser = subject, required_unless_present = "file")]
    pub(crate) object: Option<Subject>,
    /// Keys and values as in the site file
    #[arg(value_name = "KEY=VALUE")]
    pub(crate) assignments: Vec<String>,
    /// A site document, which may be repeated; after `vlans`, a table of VLANs; `-` is stdin
    #[arg(short, long, value_name = "FILE")]
    pub(crate) file: Vec<PathBuf>,
    /// With `vlans -f`: remove your VLANs of that gateway bridge that the table does not list
    #[arg(long, requires = "file", requires = "object")]
    pub(crate) prune: bool,
    /// With --prune: change nothing if more than this many VLANs would be removed
    #[arg(long, value_name = "COUNT", requires = "prune")]
    pub(crate) max_prune: Option<usize>,
    /// With `vlans -f`: let the table change or remove VNIs that VTEPs use
    #[arg(long, requires = "file", requires = "object")]
    pub(crate) renumber: bool,
    /// With `vlans -f`: the column or JSON field that holds a key, as in vid=ID; `vni=` says that none does
    #[arg(long, value_name = "KEY=HEADING", requires = "file", requires = "object")]
    pub(crate) column: Vec<NamedColumn>,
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
