//! Checks that the modules of a crate import only from their own layer and those below it.

use super::{is_rust, per_line};
use crate::tree::File;

/// The top-level modules of a crate, lowest layer first. The modules of one layer may import each other.
type Layers = &'static [&'static [&'static str]];

const BRIDGE_MODEL: Layers = &[
    &["fnv", "nearest", "text"],
    &["types"],
    &["catalog", "key", "lacp", "reach", "suppression", "switchover"],
    // One layer, because each field of an object is declared together with its key in the site file.
    &["site", "topology"],
    &["assignment", "election", "vtep_setup"],
    &["replicated"],
    &["reuse"],
    &["compile"],
    &["preflight"],
];

const DAEMON: Layers =
    &[&["state"], &["status"], &["drivers"], &["control"], &["api"], &["startup"]];

const FWD: Layers = &[
    &["checksum", "isa", "mac", "sync"],
    &["capture", "counters", "duplicates", "events", "frame", "heap", "storm"],
    &[
        "image",
        "lag",
        "live",
        "neighbors",
        "pending",
        "pins",
        "policer",
        "standby_trunk",
        "strays",
        "takeover_monitor",
        "underlay",
    ],
    &["learner", "pause", "publication"],
    &["pipeline"],
    &["trace"],
];

const FAILOVER: Layers = &[
    &["host", "lap", "onsets", "switch_port", "timing", "vids"],
    &["heartbeat", "rounds", "switchover"],
    // One layer, because the lease thread owns all three.
    &["lease", "member", "paths"],
    &["assignment", "claims"],
    &["coordinator", "probing"],
    &["comparison"],
    &["gateway", "spof"],
    &["announce", "coverage"],
    &["readiness", "rebalance", "standby_trunk", "transit"],
    &["trunks"],
];

const CRATES: &[(&str, Layers)] = &[
    ("bridge-model/failover/src/", FAILOVER),
    ("bridge-model/src/", BRIDGE_MODEL),
    ("daemon/src/", DAEMON),
    ("fwd/src/", FWD),
];

/// Finds imports from a higher layer, and modules outside all layers.
pub(super) fn upward_imports(file: &File) -> Vec<String> {
    let found =
        CRATES.iter().find_map(|(src, layers)| Some((file.path.strip_prefix(src)?, *layers)));
    let Some((path, layers)) =
        found.filter(|(path, _)| is_rust(path) && !["lib.rs", "main.rs"].contains(path))
    else {
        return Vec::new();
    };
    let layer_of = |name: &str| layers.iter().position(|layer| layer.contains(&name));
    let module = first_word(path);
    let Some(own) = layer_of(module) else {
        return vec![format!("{}: give `{module}` a layer in {}", file.path, file!())];
    };
    // Number of `super::` steps from this file to the crate root.
    let depth = path.trim_end_matches("/mod.rs").split('/').count();
    let roots = ["crate::".to_owned(), "super::".repeat(depth)];
    per_line(file, |line| {
        let code = if line.trim_start().starts_with("//") { "" } else { line };
        // In an inline module, such as `tests`, the root is one `super::` further away.
        let roots = if line.starts_with("    use super::") { &roots[..1] } else { &roots[..] };
        roots.iter().flat_map(|root| code.split(root.as_str()).skip(1)).find_map(|rest| {
            let name = first_word(rest);
            if rest.starts_with(['{', '*']) || name.starts_with(char::is_uppercase) {
                return Some("import from each module in a `use` of its own".to_owned());
            }
            (layer_of(name)? > own).then(|| {
                format!(
                    "`{module}` must not import `{name}`, a higher layer: move what they share down"
                )
            })
        })
    })
}

fn first_word(text: &str) -> &str {
    text.split(|c: char| !(c.is_alphanumeric() || c == '_')).next().unwrap_or_default()
}
