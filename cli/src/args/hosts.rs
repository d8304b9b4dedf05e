//! The `--host` and `--all-hosts` options.

use bridge_model::types::Name;
use clap::Args;

/// Selects the hosts that a command queries. The default is the host it connects to.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Hosts {
    /// Ask this member of the cluster instead
    #[arg(long, value_name = "NAME", value_parser = member)]
    pub(crate) host: Option<String>,
    /// Ask every member that forwards
    #[arg(long, conflicts_with = "host")]
    pub(crate) all_hosts: bool,
}

/// Parses a member name, also in the forms that output uses: `hosts/gw-b`, `members/gw-b` or `@gw-b`.
pub(super) fn member(given: &str) -> Result<String, String> {
    let bare = ["hosts/", "members/", "@"].iter().find_map(|prefix| given.strip_prefix(prefix));
    let name = bare.unwrap_or(given).parse::<Name>().map_err(|error| error.to_string())?;
    Ok(name.to_string())
}
