use super::*;

fn check(from: &str, to: &str, inside: bool, expected: Option<&str>) {
    let members = BTreeSet::from([from.to_owned()]);
    let edges = BTreeSet::from([Edge { from: from.to_owned(), to: to.to_owned(), inside }]);
    let found = violations(&members, &edges);
    match expected {
        None => assert_eq!(found, Vec::<String>::new()),
        Some(part) => assert!(found.iter().any(|text| text.contains(part)), "{found:?}"),
    }
}

#[test]
fn workspace_follows_the_dependency_rule() {
    assert_eq!(findings().unwrap(), Vec::<String>::new());
}

#[test]
fn allowed_dependency_passes_and_its_reverse_is_reported() {
    check("fwd", "bridge-model", true, None);
    check("bridge-model", "fwd", true, Some("bridge-model -> fwd: forbidden"));
    check("daemon", ORACLE, true, Some("forbidden"));
    check("cli", "fwd", true, Some("may depend on bridge-model, proto"));
}

#[test]
fn only_rte_rs_and_daemon_may_depend_on_dpdk_sys() {
    check("rte-rs", "dpdk-sys", true, None);
    check("daemon", "dpdk-sys", true, None);
    check("fwd-worker", "dpdk-sys", true, Some("forbidden"));
}

#[test]
fn tokio_is_forbidden_on_the_packet_path() {
    check("fwd", "tokio", false, Some("packet path"));
    check("daemon", "tokio", false, None);
}

#[test]
fn crate_missing_from_the_dependency_rule_is_reported() {
    check("newcomer", "serde", false, Some("give it a row"));
}

#[test]
fn allowed_dependencies_are_acyclic() {
    // Repeatedly remove the crates that depend on nothing that is left.
    let mut left: Vec<_> = ALLOWED.to_vec();
    loop {
        let names: Vec<_> = left.iter().map(|(name, _)| *name).collect();
        let before = left.len();
        left.retain(|(_, to)| to.iter().any(|name| names.contains(name)));
        if left.len() == before {
            break;
        }
    }
    assert!(left.is_empty(), "a cycle among {left:?}");
}
