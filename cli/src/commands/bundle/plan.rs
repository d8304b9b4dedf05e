//! With `control_plane`, the complete list of what a support bundle contains. Nothing else is read.

use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};

use proto::v1::Status;

use super::{control_plane, fetch};
use crate::args::SupportBundle;

const NODE_FILE: &str = "/etc/sluice/sluice.toml";
const SITE_FILE: &str = "/etc/sluice/site.yaml";
const STATE: &str = "/var/lib/sluice";
const WITNESS_OPTIONS: &str = "/etc/default/sluice-witness";
const WITNESS_STATE: &str = "/var/lib/sluice-witness";

const LISTING: &str = "ls -lR --full-time --";

/// Largest MAC table that is included. A larger one would take the daemon many seconds to list.
const MACS_MAX: u64 = 100_000;
/// The end of the names of the parts that list MACs.
const MACS: &str = "macs.txt";

/// Files under `daemon/`, and the `sluice` commands that produce them.
const QUERIES: &[(&str, &str)] = &[
    ("status.txt", "status -o wide"),
    ("status.json", "status -o json"),
    ("all-hosts.txt", "status --all-hosts"),
    ("cluster.txt", "cluster status -o wide"),
    ("cluster.json", "cluster status -o json"),
    ("certificates.txt", "cluster credentials"),
    ("site.yaml", "export"),
    ("history.json", "history --limit 200 -o json"),
    ("events.json", "events --limit 5000 -o json"),
    ("ports.json", "ports --vlans -o json"),
    ("interfaces.json", "ports --interfaces -o json"),
    ("lags.json", "lags -o json"),
    ("lldp.json", "ports --neighbors -o json"),
    ("tunnels.json", "tunnels -o json"),
    ("underlay.json", "underlay -o json"),
    // Text only: the JSON form contains the bytes of dropped frames.
    ("drops.txt", "drops -o wide"),
    ("accounting.json", "drops --accounting -o json"),
    ("rates.txt", "top --once --interval 500ms"),
    (MACS, "fdb show -o wide"),
    ("suppression.txt", "suppression show"),
    ("fabric.json", "fabric -o json"),
    ("fabric-peers.txt", "fabric peers"),
    ("fabric-routes.txt", "fabric routes"),
    ("fabric-remote-macs.txt", "fabric macs"),
    ("fabric-local-macs.txt", "fabric macs --local"),
];

/// Prefixes of the queries that a witness can answer.
const WITNESS_QUERIES: [&str; 4] = ["cluster", "export", "history", "status --all-hosts"];

/// Files under `host/`, and the programs that print them.
const PROGRAMS: &[(&str, &str)] = &[
    ("uname.txt", "uname -a"),
    ("uptime.txt", "uptime"),
    ("cpus.txt", "lscpu"),
    ("pci.txt", "lspci -nnk"),
    ("links.txt", "ip -details -statistics link"),
    ("addresses.txt", "ip address"),
    ("routes.txt", "ip route show table all"),
    ("services.txt", "systemctl status --no-pager --full --lines=0 sluiced sluice-witness"),
];

/// Files under `host/`, and the paths that they are copied from.
const HOST_FILES: &[(&str, &str)] = &[
    ("os-release.txt", "/etc/os-release"),
    ("cmdline.txt", "/proc/cmdline"),
    ("meminfo.txt", "/proc/meminfo"),
    ("interrupts.txt", "/proc/interrupts"),
    ("stat.txt", "/proc/stat"),
];

/// Result of probing the daemon before collection starts.
#[derive(Debug, Default)]
pub(super) struct Daemon {
    /// The endpoint that answered, or else the endpoints that were tried.
    pub(super) endpoint: String,
    /// The connection error, if the daemon is unreachable.
    pub(super) connect_error: Option<String>,
    /// `None` for a witness, or for a daemon that does not respond.
    pub(super) status: Option<Status>,
    pub(super) is_witness: bool,
}

/// One file of the bundle.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) name: String,
    pub(super) source: Source,
}

#[derive(Debug)]
pub(super) enum Source {
    /// A `sluice` command that queries the daemon, given by its arguments.
    Query(&'static str),
    /// `sluice check --host` with this node file.
    HostCheck(PathBuf),
    /// Another program, and its arguments.
    Program(Vec<OsString>),
    /// FRR's `vtysh` and its arguments. The output may have passwords in FRR's syntax.
    Frr(Vec<OsString>),
    /// A text file.
    File(PathBuf),
    /// The end of a log file.
    Log(PathBuf),
    /// A skipped part, with the reason.
    Skipped(String),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Query(arguments) => write!(f, "sluice {arguments}"),
            Self::HostCheck(node) => write!(f, "sluice check --host --config {}", node.display()),
            Self::Program(words) | Self::Frr(words) => {
                words.join(&OsString::from(" ")).display().fmt(f)
            }
            Self::File(path) | Self::Log(path) => path.display().fmt(f),
            Self::Skipped(_) => Ok(()),
        }
    }
}

fn part(name: impl Into<String>, source: Source) -> Part {
    Part { name: name.into(), source }
}

fn program(line: &str, last: Option<&Path>) -> Source {
    Source::Program(line.split(' ').map(OsString::from).chain(last.map(OsString::from)).collect())
}

pub(super) fn parts(daemon: &Daemon, given: &SupportBundle) -> Vec<Part> {
    let mut parts = queries(daemon);
    if daemon.endpoint.contains("unix:") || given.config.is_some() {
        if !daemon.is_witness {
            parts.extend(files(daemon.status.as_ref(), given.config.as_deref()));
        }
        if daemon.is_witness || Path::new(WITNESS_STATE).exists() {
            parts.extend(witness_files());
        }
        parts.extend(host());
        parts.extend(journal(given));
    } else {
        let why = "the daemon is on another machine: run the command there for its files and logs";
        parts.push(part("host/", Source::Skipped(why.to_owned())));
    }
    for (log, number) in given.log.iter().zip(1..) {
        parts.push(part(format!("logs/file-{number}.log"), Source::Log(log.clone())));
    }
    parts
}

fn queries(daemon: &Daemon) -> Vec<Part> {
    let table = daemon.status.as_ref().and_then(|status| status.mac_table);
    let macs = table.map_or(0, |table| table.entries);
    let query = |&(name, arguments): &(&str, &'static str)| {
        let source = if name.ends_with(MACS) && macs > MACS_MAX {
            Source::Skipped(format!("there are {macs} MACs, and the limit is {MACS_MAX}"))
        } else {
            Source::Query(arguments)
        };
        part(format!("daemon/{name}"), source)
    };
    let applies = |arguments: &str| {
        !daemon.is_witness || WITNESS_QUERIES.iter().any(|start| arguments.starts_with(start))
    };
    QUERIES.iter().filter(|(_, arguments)| applies(arguments)).map(query).collect()
}

/// Lists the node file and the files that it points to. Only two files are read from the state directory, which holds
/// the keys and the store.
fn files(status: Option<&Status>, config: Option<&Path>) -> Vec<Part> {
    let reported = status.map(|status| Path::new(&status.node_file)).filter(|path| path.is_file());
    let node = config.or(reported).unwrap_or(Path::new(NODE_FILE));
    // A broken node file may be why the daemon is down. The defaults are then the best guess.
    let keys: toml::Table =
        fetch::file(node).text.and_then(|text| text.parse().ok()).unwrap_or_default();
    let path = |key: &str, default: &'static str| {
        PathBuf::from(keys.get(key).and_then(toml::Value::as_str).unwrap_or(default))
    };
    let (state, site) = (path("state", STATE), path("site", SITE_FILE));
    let mut parts = vec![
        part("files/sluice.toml", Source::File(node.to_owned())),
        part("files/site.yaml", Source::File(site.clone())),
        part("files/state-listing.txt", program(LISTING, Some(&state))),
        part("logs/audit.log", Source::Log(state.join("cluster/audit.log"))),
        part("host/disk.txt", program("df -h --", Some(&state))),
        part("host/check.txt", Source::HostCheck(node.to_owned())),
    ];
    parts.extend(control_plane::parts(&site, &keys));
    let added = state.join("interfaces.toml");
    if added.exists() {
        parts.push(part("files/interfaces.toml", Source::File(added)));
    }
    parts
}

fn witness_files() -> [Part; 3] {
    let state = Path::new(WITNESS_STATE);
    [
        part("files/sluice-witness.default", Source::File(WITNESS_OPTIONS.into())),
        part("files/witness-state-listing.txt", program(LISTING, Some(state))),
        part("logs/witness-audit.log", Source::Log(state.join("audit.log"))),
    ]
}

fn host() -> impl Iterator<Item = Part> {
    let programs = PROGRAMS.iter().map(|(name, line)| (name, program(line, None)));
    let files = HOST_FILES.iter().map(|(name, path)| (name, Source::File(path.into())));
    programs.chain(files).map(|(name, source)| part(format!("host/{name}"), source))
}

fn journal(given: &SupportBundle) -> [Part; 2] {
    let seconds = given.since.as_secs().max(1);
    // Newest first, so that truncation drops the oldest lines.
    let line =
        format!("journalctl --no-pager --utc -o short-iso-precise --reverse --since=-{seconds}s");
    [
        part("logs/journal.log", program(&format!("{line} -u sluiced -u sluice-witness"), None)),
        part("logs/kernel.log", program(&format!("{line} -n 5000 _TRANSPORT=kernel"), None)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bundle_query_is_a_valid_command() {
        for (_, arguments) in QUERIES {
            let words = ["sluice"].into_iter().chain(arguments.split(' ')).map(OsString::from);

            assert!(crate::args::parse(words).is_ok(), "{arguments}");
        }
    }

    #[test]
    fn support_bundle_skips_a_large_mac_table() {
        let is_asked = |entries| {
            let mac_table = Some(proto::v1::MacTableStatus { entries, ..Default::default() });
            let status = Some(Status { mac_table, ..Status::default() });
            let parts = queries(&Daemon { status, ..Daemon::default() });
            parts.iter().any(|part| part.source.to_string().contains("fdb show"))
        };

        assert!(is_asked(MACS_MAX) && !is_asked(MACS_MAX + 1));
    }
}
