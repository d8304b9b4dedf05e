//! Arguments of the commands that change the site or show its changes.

use std::path::PathBuf;
use std::time::Duration;

use bridge_model::topology::Selector;
use bridge_model::types::Name;
use clap::builder::{PathBufValueParser, TypedValueParser as _};
use clap::{Args, ValueEnum as _};

use super::objects::{Listed, Target, listed, target};
use super::timeout;
use crate::kind::{self, Kind, resource_name};
use crate::output::Format;

/// The `--request-id` option, which makes a change idempotent.
#[derive(Clone, Debug, Args)]
pub(crate) struct RequestId {
    /// Repeating a request with the same id makes the change only once [default: a new id each time]
    #[arg(long, value_name = "ID")]
    pub(crate) request_id: Option<String>,
}

/// The options that say whose objects a change may touch.
#[derive(Clone, Debug, Args)]
pub(crate) struct Ownership {
    /// Act as this owner: new objects are its own, and only those are pruned or rolled back [default: the credential's]
    #[arg(long, value_name = "NAME")]
    pub(crate) owner: Option<Name>,
    /// Also change objects of other owners, and take over those that name no owner
    #[arg(long)]
    pub(crate) force: bool,
}

/// The options that every change of objects takes.
#[derive(Debug, Args)]
pub(crate) struct ChangeOptions {
    /// Show the plan, with its effect on traffic; change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Commit-confirmed: roll the change back after this time, for example 5m, unless `sluice confirm` is run
    #[arg(long, value_parser = timeout, value_name = "TIME")]
    pub(crate) confirm: Option<Duration>,
    /// Do not ask on a terminal before a change that stops a VLAN or removes many objects
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) request: RequestId,
    #[command(flatten)]
    pub(crate) ownership: Ownership,
}

/// Arguments of `apply`.
#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// The site document; `-` is stdin; several count as one
    #[arg(short, long, value_name = "FILE", required = true)]
    pub(crate) file: Vec<PathBuf>,
    /// Remove your objects that the document does not name
    #[arg(long)]
    pub(crate) prune: bool,
    /// With --prune: change nothing if more than this many objects would be removed
    #[arg(long, value_name = "COUNT", requires = "prune")]
    pub(crate) max_prune: Option<usize>,
    /// With --prune: let an empty document remove every object
    #[arg(long, requires = "prune")]
    pub(crate) allow_empty: bool,
    /// Refuse if the site is not at this revision
    #[arg(long, value_name = "REVISION")]
    pub(crate) expected_revision: Option<u64>,
    #[command(flatten)]
    pub(crate) change: ChangeOptions,
}

/// Arguments of `delete`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    sluice delete accessPorts/p1 bridges/web\n  \
    sluice delete -f tenant.yaml\n  \
    sluice delete vlanLinks,bridges -l tenant=blue\n  \
    sluice delete vlans 100-199\n\n\
    `vlans` removes the VLAN links, and those of their bridges that nothing else refers to.\n\
    vlanLinks/gw/100-199 removes only the links.")]
pub(crate) struct Delete {
    /// Resource names such as `vlanLinks/gw/100`, or a kind and names within it: `bridge web db`
    #[arg(value_name = "KIND/NAME", required_unless_present = "file")]
    pub(crate) objects: Vec<String>,
    /// Remove the objects of a site document; `-` is stdin; may be repeated
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["objects", "selector"])]
    pub(crate) file: Vec<PathBuf>,
    /// Remove the objects with these labels, of the kinds that are named or of `all`
    #[arg(short = 'l', long, value_name = "SELECTOR")]
    pub(crate) selector: Option<Selector>,
    /// Succeed if an object does not exist
    #[arg(long, alias = "ignore-not-found")]
    pub(crate) allow_missing: bool,
    #[command(flatten)]
    pub(crate) change: ChangeOptions,
}

impl Delete {
    /// The kinds that a selector applies to.
    pub(crate) fn kinds(&self) -> Result<Vec<Kind>, String> {
        let wrong = |why| format!("with --selector, name only kinds; {why}");
        kind::parse_list(&self.objects.join(",")).map_err(wrong)
    }

    /// The VLAN lists that follow the word `vlans`, such as `100-199`; `None` if the arguments name other objects.
    pub(crate) fn vlan_lists(&self) -> Option<Vec<&str>> {
        let (first, rest) = self.objects.split_first()?;
        matches!(listed(first), Ok(Listed::Vlans(_))).then(|| {
            let attached = first.split_once('/').map(|(_, list)| list);
            attached.into_iter().chain(rest.iter().map(String::as_str)).collect()
        })
    }

    /// The resource names of the objects.
    pub(crate) fn names(&self) -> Result<Vec<String>, String> {
        let Some((first, rest)) = self.objects.split_first() else { return Ok(Vec::new()) };
        let kind = target(first)?;
        if kind.name.is_none() && !rest.is_empty() {
            return Ok(rest.iter().map(|name| resource_name(kind.kind, name)).collect());
        }
        let named = |text: &String| {
            let Target { kind, name } = target(text).map_err(|why| format!("{text}: {why}"))?;
            let missing = || format!("the name is missing: write {}/NAME", kind.collection());
            Ok(resource_name(kind, &name.ok_or_else(missing)?))
        };
        self.objects.iter().map(named).collect()
    }
}

/// Arguments of `history`.
#[derive(Debug, Args)]
pub(crate) struct History {
    /// Show one revision in full; or only changes of an object, for example `vlanLinks/gw/100`
    #[arg(value_name = "REVISION|KIND/NAME")]
    pub(crate) object: Option<String>,
    /// Name within the kind
    pub(crate) name: Option<String>,
    /// Show at most this many changes
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u8).range(1..))]
    pub(crate) limit: u8,
}

/// Arguments of `export`.
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Save it in this file, which stays as it is if the export fails [default: stdout]
    #[arg(value_parser = PathBufValueParser::new().try_map(export_file))]
    pub(crate) file: Option<PathBuf>,
    /// Let an empty site replace a file that holds more
    #[arg(long)]
    pub(crate) allow_empty: bool,
    /// The site as it was at this revision of `sluice history`
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) revision: Option<u64>,
}

/// Refuses a name that is more likely meant as a revision, an output format or a kind of object. A file that exists was
/// named on purpose, and a number of six digits or more is a date.
fn export_file(path: PathBuf) -> Result<PathBuf, String> {
    let Some(word) = path.to_str().filter(|word| !word.contains('/') && !path.exists()) else {
        return Ok(path);
    };
    let meant = if word.len() < 6 && word.parse::<u64>().is_ok() {
        format!("for that revision, use `sluice export --revision {word}`")
    } else if Format::from_str(word, true).is_ok() {
        format!("for that format, use `sluice export -o {}`", word.to_lowercase())
    } else if listed(word).is_ok() {
        format!("for those objects, use `sluice get {word} --export`")
    } else {
        return Ok(path);
    };
    Err(format!("{meant}; for a file of that name, write ./{word}"))
}

/// Arguments of `rollback`.
#[derive(Debug, Args)]
pub(crate) struct Rollback {
    /// The revision to go back to [default: undo the change that awaits confirmation]
    pub(crate) revision: Option<u64>,
    #[command(flatten)]
    pub(crate) change: ChangeOptions,
}

/// Arguments of `undo`.
#[derive(Debug, Args)]
pub(crate) struct Undo {
    /// The revision whose change is undone; later changes stay [default: your last change, or that of --owner]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) revision: Option<u64>,
    #[command(flatten)]
    pub(crate) change: ChangeOptions,
}

/// Arguments of `confirm`.
#[derive(Debug, Args)]
pub(crate) struct Confirm {
    /// The revision to confirm [default: the one that awaits confirmation]
    pub(crate) revision: Option<u64>,
}

/// Arguments of `diff`.
#[derive(Debug, Args)]
pub(crate) struct Diff {
    /// The site document; `-` is stdin; several count as one
    #[arg(short, long, value_name = "FILE", required = true)]
    pub(crate) file: Vec<PathBuf>,
    /// Count objects that the document does not name as removed
    #[arg(long)]
    pub(crate) prune: bool,
    #[command(flatten)]
    pub(crate) ownership: Ownership,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn export_takes_no_revision_format_or_kind_for_a_file() {
        for (word, advice) in [("2", "--revision 2"), ("json", "-o json"), ("vlans", "get vlans")] {
            let refusal = export_file(word.into()).unwrap_err();
            assert!(refusal.contains(advice) && refusal.contains("./"), "{refusal}");
        }
        for name in ["./vlans", "hosts/gw-a", "vlans.yaml", "backup", "site", "20270104", "-"] {
            assert_eq!(export_file(name.into()), Ok(name.into()));
        }
    }
}
