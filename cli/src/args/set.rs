//! Arguments of `set`.

use bridge_model::topology::Selector;
use clap::Args;

use super::ChangeOptions;
use super::objects::{Subject, subject};

/// Arguments of `set`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    sluice set accessPorts/p1 admin=down\n  \
    sluice set trunk trunk0 allowed=10,20-30 native=none\n  \
    sluice set trunk trunk0 allowed+=40 allowed-=25\n  \
    sluice set tunnels/hv-1 bridges+=web\n  \
    sluice set bridges/web description='Web tier' labels.team=netops\n  \
    sluice set vlans 100-199 vni={vid+10000}\n  \
    sluice set accessPorts -l tenant=blue admin=down --confirm 5m")]
pub(crate) struct Set {
    /// The object: `accessPorts/p1`, `accessPort p1`, `p1` or `vlans 10-19`; with --selector, only kinds
    #[arg(value_name = "KIND/NAME", value_parser = subject)]
    pub(crate) object: Subject,
    /// Keys and values as in the site file; `KEY=` or `KEY=null` restores the default
    #[arg(value_name = "KEY=VALUE", required = true)]
    pub(crate) assignments: Vec<String>,
    /// Change every object with these labels, of the kinds that are named or of `all`
    #[arg(short = 'l', long, value_name = "SELECTOR")]
    pub(crate) selector: Option<Selector>,
    #[command(flatten)]
    pub(crate) change: ChangeOptions,
}
