use super::*;

fn file(path: &str, text: &str) -> File {
    File { path: path.to_owned(), text: text.to_owned() }
}

#[test]
fn repository_passes_tidy_checks() {
    assert_eq!(findings().unwrap(), Vec::<String>::new());
}

#[test]
fn unsafe_is_reported_only_outside_allowed_paths() {
    let code = "fn f() { unsafe { g() } }";
    assert_eq!(misplaced_unsafe(&file("fwd/src/burst.rs", code)).len(), 1);
    assert!(misplaced_unsafe(&file("fwd/src/mac/kernel/avx2.rs", code)).is_empty());
    assert!(misplaced_unsafe(&file("pmd-config/rte-rs/src/mbuf.rs", code)).is_empty());
    let talk = "// unsafe\n#![forbid(unsafe_code)]\nlet s = \"unsafe\";";
    assert!(misplaced_unsafe(&file("fwd/src/lib.rs", talk)).is_empty());
}

#[test]
fn planted_bug_is_stale_once_its_lines_or_its_file_are_gone() {
    let patch = file("bug.patch", "--- a/a.rs\n+++ b/a.rs\n@@ -1,2 +1,2 @@\n one\n-two\n+three\n");
    assert_eq!(stale_patch(&patch, &[file("a.rs", "zero\none\ntwo\n")]), None);
    assert!(stale_patch(&patch, &[file("a.rs", "one\nthree\n")]).is_some());
    assert!(stale_patch(&patch, &[file("b.rs", "one\ntwo\n")]).is_some());
}

#[test]
fn source_files_are_limited_to_599_lines() {
    assert_eq!(too_long(&file("a.rs", &"x\n".repeat(600))).len(), 1);
    assert!(too_long(&file("a.rs", &"x\n".repeat(599))).is_empty());
    assert!(too_long(&file("Cargo.lock", &"x\n".repeat(600))).is_empty());
}

#[test]
fn unfinished_work_markers_and_machine_paths_are_reported_by_line() {
    let bad = file("a.rs", &format!("ok\n// {}\n", LEFT_OVERS[0]));
    assert!(left_overs(&bad)[0].starts_with("a.rs:2: "));
    let bad = file("README.md", &format!("cd {}x\n", MACHINE_PATHS[0]));
    assert!(machine_paths(&bad)[0].starts_with("README.md:1: "));
}

#[test]
fn import_from_a_higher_layer_is_reported() {
    let cases = [
        ("daemon/src/control/mod.rs", "use crate::state::Shared;", 0),
        ("daemon/src/control/punts.rs", "use crate::control::errors;", 0),
        ("daemon/src/state/mod.rs", "use crate::control::ControlHandle;", 1),
        ("daemon/src/status/site.rs", "let wire = crate::api::service::duration(gap);", 1),
        ("daemon/src/state/mod.rs", "use super::status::STALLED;", 1),
        ("daemon/src/state/ports.rs", "use super::super::status::STALLED;", 1),
        ("daemon/src/state/ports.rs", "use super::status;", 0),
        ("daemon/src/state/ports.rs", "use crate::{api, control};", 1),
        ("daemon/src/state/ports.rs", "/// See [`crate::api`].", 0),
        ("daemon/src/loose.rs", "", 1),
        ("daemon/src/lib.rs", "pub mod api;", 0),
        ("fwd/src/storm.rs", "use crate::pipeline::Parsed;", 1),
        ("fwd/src/storm.rs", "use super::pipeline::Parsed;", 1),
        ("fwd/src/storm.rs", "use crate::Worker;", 1),
        ("bridge-model/src/topology/filter.rs", "use crate::replicated::Object;", 1),
        ("fwd/src/storm.rs", "    use super::*;", 0),
        ("fwd/src/image/lag.rs", "use crate::live::NO_LEASE;", 0),
        ("fwd/worker/src/run.rs", "use crate::pipeline::Parsed;", 0),
    ];
    for (path, text, count) in cases {
        let found = upward_imports(&file(path, text));
        assert_eq!(found.len(), count, "{path}: {text}: {found:?}");
    }
}

#[test]
fn undocumented_drop_reason_is_reported() {
    let source = "    A = \"one\", Admission, Attack,\n    B = \"two\", Learn, Bug,\n";
    assert_eq!(declared_reasons(source).collect::<Vec<_>>(), ["one", "two"]);
    assert_eq!(undocumented_reasons(source, "### `one`\n").len(), 1);
    assert!(undocumented_reasons("", "").len() == 1, "an empty list means a broken check");
}

#[test]
fn adr_missing_from_the_index_is_reported() {
    let files = [file("docs/adr/0001-x.md", ""), file("docs/adr/README.md", "")];
    assert_eq!(unlinked_decisions(&files, "").len(), 1);
    assert!(unlinked_decisions(&files, "[x](0001-x.md)").is_empty());
}
