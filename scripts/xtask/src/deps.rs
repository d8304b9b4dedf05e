//! Checks the dependency rule, which lists the dependencies that each workspace crate may have.
//!
//! The rule enforces the architecture: a crate that cannot depend on tokio or DPDK cannot block in one or crash in the
//! other. Test and build dependencies count too, so a test that needs a forbidden crate belongs in another crate.

use std::collections::BTreeSet;

use cargo_metadata::{Dependency, DependencyKind, MetadataCommand};

use crate::tree::{self, TreeError};

/// Each workspace crate, with the workspace crates that it may depend on directly.
///
/// A crate missing from this table fails the check: add it here first, with its reasons.
const ALLOWED: &[(&str, &[&str])] = &[
    ("atomic-file", &[]),
    ("shared-features", &[]),
    ("user-text", &[]),
    // `wire` parses addresses with the same text helpers as every other value.
    ("wire", &["user-text"]),
    ("bridge-model", &["user-text", "wire"]),
    ("protocols", &["bridge-model", "wire"]),
    // The fail-over simulation also covers the snooping of topology changes.
    ("failover", &["bridge-model", "protocols", "wire"]),
    (ORACLE, &["bridge-model", "wire"]),
    ("proto", &["bridge-model"]),
    ("cluster-mac-sync", &["bridge-model", "proto"]),
    // The Raft simulation also covers MAC sync.
    ("cluster-raft", &["bridge-model", "cluster-mac-sync", "failover", "proto"]),
    ("cluster-security", &["bridge-model", "proto", "atomic-file"]),
    (
        "cluster",
        &[
            "bridge-model",
            "cluster-mac-sync",
            "cluster-raft",
            "cluster-security",
            "failover",
            "proto",
            "shared-features",
        ],
    ),
    ("fabric", &["bridge-model"]),
    ("fabric-evpn", &["bridge-model", "fabric"]),
    ("fabric-ovsdb", &["bridge-model", "fabric"]),
    ("fwd", &["bridge-model", "wire"]),
    ("dpdk-sys", &[]),
    // `rte-rs` uses `wire` to complete checksums that senders offload to their NICs.
    ("rte-rs", &["dpdk-sys", "wire"]),
    // `pmd-config` parses values in the same way as the site file.
    ("pmd-config", &["bridge-model", "rte-rs", "atomic-file"]),
    ("nic-test", &["pmd-config", "rte-rs"]),
    ("fwd-worker", &["bridge-model", "fwd", "rte-rs", "wire"]),
    // `loadgen` opens devices as a gateway does and uses addresses and tags, but none of the code that it measures.
    ("loadgen", &["bridge-model", "pmd-config", "rte-rs", "wire", "atomic-file"]),
    ("cli", &["bridge-model", "proto", "atomic-file", "shared-features"]),
    ("daemon", &DAEMON_DEPENDENCIES),
    ("perf", &["bridge-model", "fwd", "loadgen", "wire", "atomic-file"]),
    ("perf-worker", &["bridge-model", "fwd", "fwd-worker", "perf", "rte-rs"]),
    // `fuzz` uses every crate with a parser. It links DPDK for the node file, but never starts it.
    (
        "fuzz",
        &[
            "bridge-model",
            "cluster",
            "cluster-mac-sync",
            "cluster-raft",
            "cluster-security",
            "fabric",
            "fabric-ovsdb",
            "fabric-evpn",
            "failover",
            "fwd",
            "loadgen",
            "pmd-config",
            "proto",
            "protocols",
            "rte-rs",
            "wire",
        ],
    ),
    ("xtask", &[]),
];

/// The crates that the daemon, as the composition root, may depend on.
const DAEMON_DEPENDENCIES: [&str; 17] = [
    "atomic-file",
    "bridge-model",
    "fabric",
    "fabric-evpn",
    "fabric-ovsdb",
    "failover",
    "protocols",
    "wire",
    "proto",
    "cluster",
    "fwd",
    "fwd-worker",
    "pmd-config",
    "nic-test",
    "rte-rs",
    "dpdk-sys",
    "loadgen",
];

/// A crate that is allowed as a dev-dependency of any crate, and never as a normal one.
const ORACLE: &str = "oracle";

/// External crates forbidden in crates without side effects, and the reason.
const IMPURE: &[&str] = &["tokio", "libc", "nix", "rand", "parking_lot", "tracing"];
const PURE: &str = "it decides, and does nothing else: no I/O, clock, thread or randomness";

/// Each entry is a crate, the external crates that it must not depend on, and the reason.
const NEVER: &[(&str, &[&str], &str)] = &[
    ("user-text", IMPURE, PURE),
    ("wire", IMPURE, PURE),
    ("bridge-model", IMPURE, PURE),
    ("protocols", IMPURE, PURE),
    ("failover", IMPURE, PURE),
    (ORACLE, IMPURE, PURE),
    ("proto", &["libc", "nix", "rand"], "it is a contract and its conversions"),
    ("cluster-mac-sync", &["tokio", "nix", "rand"], "it is a state machine without I/O"),
    ("cluster-raft", &["rustls", "nix"], "the simulation replaces its network and its disk"),
    (
        "fwd",
        &["tokio", "tonic", "tracing", "nix"],
        "no executor, log line or system interface belongs on the packet path",
    ),
    ("fwd", &["etherparse"], "the packet path has its own parser (ADR 33)"),
    ("fwd-worker", &["tokio", "tonic"], "a worker polls; an executor belongs to the control plane"),
];

/// A dependency between two crates, by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Edge {
    from: String,
    to: String,
    /// Whether `to` is a crate of the workspace.
    inside: bool,
}

/// Returns the workspace's violations of the dependency rule.
pub(crate) fn findings() -> Result<Vec<String>, TreeError> {
    let metadata =
        MetadataCommand::new().manifest_path(tree::root().join("Cargo.toml")).no_deps().exec()?;
    let members: BTreeSet<String> =
        metadata.packages.iter().map(|package| package.name.to_string()).collect();
    let edges: BTreeSet<Edge> = metadata
        .packages
        .iter()
        .flat_map(|package| {
            package.dependencies.iter().filter(|dependency| !is_oracle_in_tests(dependency)).map(
                |dependency| Edge {
                    from: package.name.to_string(),
                    to: dependency.name.clone(),
                    inside: dependency.path.is_some(),
                },
            )
        })
        .collect();
    Ok(violations(&members, &edges))
}

fn is_oracle_in_tests(dependency: &Dependency) -> bool {
    dependency.name == ORACLE && dependency.kind == DependencyKind::Development
}

fn violations(members: &BTreeSet<String>, edges: &BTreeSet<Edge>) -> Vec<String> {
    let unknown = members.iter().filter(|name| allowed(name).is_none()).map(|name| {
        format!("{name} is not in the dependency rule: give it a row in scripts/xtask/src/deps.rs")
    });
    let broken = edges
        .iter()
        .filter_map(|edge| if edge.inside { check_internal(edge) } else { check_external(edge) });
    unknown.chain(broken).collect()
}

fn allowed(name: &str) -> Option<&'static [&'static str]> {
    ALLOWED.iter().find(|(from, _)| *from == name).map(|(_, to)| *to)
}

fn check_internal(edge: &Edge) -> Option<String> {
    // A crate whose tests need a feature of its own depends on itself.
    if edge.from == edge.to {
        return None;
    }
    let may = allowed(&edge.from)?;
    if may.contains(&edge.to.as_str()) {
        return None;
    }
    let list = if may.is_empty() { "no crate of the workspace".to_owned() } else { may.join(", ") };
    Some(format!(
        "{} -> {}: forbidden; {} may depend on {list} (ARCHITECTURE.md, dependency rule)",
        edge.from, edge.to, edge.from
    ))
}

fn check_external(edge: &Edge) -> Option<String> {
    let (_, _, reason) = NEVER
        .iter()
        .find(|(from, never, _)| *from == edge.from && never.contains(&edge.to.as_str()))?;
    Some(format!("{} -> {}: forbidden; {reason}", edge.from, edge.to))
}

#[cfg(test)]
mod tests;
