//! Arguments of `set`.

use clap::Args;

use super::objects::{Target, target};
use super::{Ownership, RequestId};

/// Arguments of `set`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    sluice set accessPorts/p1 admin=down\n  \
    sluice set trunk trunk0 allowed=10,20-30 native=none\n  \
    sluice set trunk trunk0 allowed+=40 allowed-=25\n  \
    sluice set bridges/web description='Web tier' labels.team=netops")]
pub(crate) struct Set {
    /// The object, such as `accessPorts/p1`, or its kind with the name as the next argument
    #[arg(value_name = "KIND/NAME", value_parser = target)]
    pub(crate) object: Target,
    /// Keys and values as in the site file; `KEY=` or `KEY=null` restores the default
    #[arg(value_name = "KEY=VALUE", required = true)]
    pub(crate) assignments: Vec<String>,
    /// Show the plan; change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) request: RequestId,
    #[command(flatten)]
    pub(crate) ownership: Ownership,
}
