use std::fs::{self, File};

use bridge_model::site;
use proto::v1::ErrorReason;

use super::*;
use crate::state::testing::shared;

/// A long site with one more bridge.
fn long_site(extra: &str) -> Arc<Topology> {
    let bridges: Vec<_> = (0..LONG_SITE).map(|n| format!("{{name: b{n}}}")).collect();
    let text = format!("bridges: [{{name: {extra}}}, {}]", bridges.join(","));
    Arc::new(site::parse("test", &text).unwrap())
}

/// A file that the other thread has made a copy of `long_site("one")`.
fn copied() -> (tempfile::TempDir, SiteFile) {
    let folder = tempfile::tempdir().unwrap();
    let store = SiteStore::new(&folder.path().join("site.yaml"), folder.path());
    let mut file = SiteFile::new(shared("hosts: [{name: gw-a}]", &[]).into(), store, None);
    file.schedule(&long_site("one"), Revision(1), None);
    file.copy_if_due();
    assert!(file.writer.is_some());
    file.join_writer();
    assert!(holds(&file, "one"));
    (folder, file)
}

fn holds(file: &SiteFile, extra: &str) -> bool {
    site::parse("test", &file.store.read().unwrap()).unwrap() == *long_site(extra)
}

fn edit(file: &SiteFile, extra: &str) -> String {
    let text = file.store.read().unwrap().replace("name: one", &format!("name: {extra}"));
    fs::write(file.store.path(), &text).unwrap();
    text
}

#[test]
fn a_request_does_not_read_the_file_and_even_an_edit_that_keeps_its_stamp_is_not_lost() {
    let (_folder, mut file) = copied();
    let written = fs::metadata(file.store.path()).unwrap().modified().unwrap();
    edit(&file, "own");
    File::open(file.store.path()).unwrap().set_modified(written).unwrap();

    file.protect_edit(&long_site("two")).unwrap();
    file.schedule(&long_site("two"), Revision(2), None);
    file.copy_due();

    assert!(holds(&file, "own"));
    let refused = file.protect_edit(&long_site("three")).unwrap_err();
    assert_eq!(refused.reason, ErrorReason::SiteFileChanged);
}

#[test]
fn an_edit_stops_changes_until_it_is_loaded_and_not_until_it_is_copied() {
    let (_folder, mut file) = copied();
    edit(&file, "edited");
    assert!(file.protect_edit(&long_site("two")).is_err());
    file.protect_edit(&long_site("edited")).unwrap();

    file.schedule(&long_site("edited"), Revision(2), None);

    file.protect_edit(&long_site("two")).unwrap();
}

#[test]
fn a_loaded_edit_is_replaced_by_a_revision_that_overtakes_its_copy() {
    let (_folder, mut file) = copied();
    let text = edit(&file, "edited");

    file.schedule(&long_site("edited"), Revision(2), Some(&text));
    file.schedule(&long_site("three"), Revision(3), None);
    file.copy_due();

    assert!(holds(&file, "three"));
}

#[test]
fn the_pause_is_longer_while_changes_keep_coming_and_ends_within_a_minute() {
    let ms = Duration::from_millis;
    for (took, unchanged, pause) in [(100, REST, 900), (100, ms(99), 9900), (1000, ms(0), 60_000)] {
        let last = LastCopy { ended: Duration::ZERO, took: ms(took) };
        let is_over = |now: Duration| last.is_pause_over(now.saturating_sub(unchanged), now);
        assert!(is_over(ms(pause)) && !is_over(ms(pause - 1)), "{pause}");
    }
}
