//! Arguments of the commands that read objects of the site.

use bridge_model::topology::Selector;
use bridge_model::types::Name;
use clap::Args;

use crate::kind::{self, Kind};

/// Arguments of `get`.
#[derive(Debug, Args)]
pub(crate) struct Get {
    /// bridges, trunks, vlans, interfaces, ... in singular or plural; KIND/NAME; KIND,KIND; or `all`
    #[arg(value_parser = listed)]
    pub(crate) kind: Listed,
    /// Name within the kind, for example `web`, or `gw/100` for a VLAN link; of vlans a list such as 10,20-30
    pub(crate) name: Option<String>,
    /// Only objects with these labels: env=prod, env!=prod, env, '!env', 'env in (a,b)'; commas mean "and"
    #[arg(short = 'l', long, value_name = "SELECTOR")]
    pub(crate) selector: Option<Selector>,
    /// Only objects with these values of bridge, gatewayBridge, host, port, vni or zone: bridge=web,host=gw-a
    #[arg(long, value_name = "KEY=VALUE,...")]
    pub(crate) filter: Option<String>,
    /// Only objects of this owner
    #[arg(long, value_name = "NAME")]
    pub(crate) owner: Option<Name>,
    /// After the listing, print each change until interrupted
    #[arg(short, long)]
    pub(crate) watch: bool,
    /// Print the objects as a site document, without status and defaults
    #[arg(long, conflicts_with = "watch")]
    pub(crate) export: bool,
}

/// Arguments of `describe`.
#[derive(Debug, Args)]
pub(crate) struct Describe {
    /// bridges, trunks, vlans, ... in singular or plural; KIND/NAME; or only the name of an object
    #[arg(value_parser = subject)]
    pub(crate) kind: Subject,
    /// Name within the kind, for example `web`, or `gw/100` for a VLAN link
    pub(crate) name: Option<String>,
}

/// A kind, with or without the name of one object.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) kind: Kind,
    /// The object name after the first `/`.
    pub(crate) name: Option<String>,
}

/// The kind of item that `get` lists or `create` creates, with the optional name after the `/`.
#[derive(Clone, Debug)]
pub(crate) enum Listed {
    /// Objects of the site.
    Objects(Target),
    /// The interfaces of this host, with the name that followed the `/`.
    Interfaces(Option<String>),
    /// VLAN links together with their bridges, with the list that followed the `/`.
    Vlans(Option<String>),
    /// All objects of several kinds.
    Kinds(Vec<Kind>),
}

/// The first argument of a command that also takes an object by its name alone.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    /// The argument as it was typed.
    pub(crate) word: String,
    /// Its meaning as a kind, or the reason why it is none.
    pub(crate) listed: Result<Listed, String>,
}

/// Arguments of `wait`.
#[derive(Debug, Args)]
pub(crate) struct Wait {
    /// What to wait for
    #[arg(long = "for", value_enum, value_name = "CONDITION")]
    pub(crate) condition: Condition,
    /// Resource names such as `vlanLinks/gw/100` [default: the whole site]
    #[arg(value_name = "KIND/NAME", value_parser = target)]
    pub(crate) objects: Vec<Target>,
}

/// Conditions that `wait --for` accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Condition {
    /// Every worker of every host runs tables that contain the objects
    Programmed,
    /// Frames pass on the VLAN links, or on all links of the site
    Ready,
}

pub(super) fn target(text: &str) -> Result<Target, String> {
    let (kind, name) = match text.split_once('/') {
        None => (text, None),
        Some((_, "")) => return Err("the name after `/` is missing".to_owned()),
        Some((kind, name)) => (kind, Some(name.to_owned())),
    };
    Ok(Target { kind: kind::parse(kind)?, name })
}

pub(super) fn listed(text: &str) -> Result<Listed, String> {
    let (kind, name) = text.split_once('/').map_or((text, None), |(kind, name)| (kind, Some(name)));
    if kind::is_interface(kind) {
        return Ok(Listed::Interfaces(name.map(str::to_owned)));
    }
    if kind::is_vlan(kind) {
        return Ok(Listed::Vlans(name.map(str::to_owned)));
    }
    if name.is_none() && (kind.contains(',') || kind.eq_ignore_ascii_case("all")) {
        // Beside other kinds, a VLAN is listed as its link.
        let words = kind.split(',').map(|it| if kind::is_vlan(it) { "vlanLinks" } else { it });
        return kind::parse_list(&words.collect::<Vec<_>>().join(",")).map(Listed::Kinds);
    }
    target(text).map(Listed::Objects)
}

/// Parses a [`Subject`]. Fails only if `text` can be neither a kind nor a name.
pub(crate) fn subject(text: &str) -> Result<Subject, String> {
    match listed(text) {
        Err(why) if text.parse::<Name>().is_err() => Err(why),
        listed => Ok(Subject { word: text.to_owned(), listed }),
    }
}
