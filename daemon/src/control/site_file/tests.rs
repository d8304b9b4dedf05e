use std::fs::{self, File};

use bridge_model::site;
use proto::v1::ErrorReason;

use super::*;
use crate::state::testing::shared;

/// Returns a large site with one extra bridge named `extra`.
fn large_site(extra: &str) -> Arc<Topology> {
    let bridges: Vec<_> = (0..LARGE_SITE).map(|n| format!("{{name: b{n}}}")).collect();
    let text = format!("bridges: [{{name: {extra}}}, {}]", bridges.join(","));
    Arc::new(site::parse("test", &text).unwrap())
}

/// Returns a site file to which the writer thread has copied `large_site("one")`.
fn copied() -> (tempfile::TempDir, SiteFile) {
    let folder = tempfile::tempdir().unwrap();
    let store = SiteStore::new(&folder.path().join("site.yaml"), folder.path());
    let mut file = SiteFile::new(shared("hosts: [{name: gw-a}]", &[]).into(), store, None);
    file.schedule(&large_site("one"), Revision(1), None);
    file.copy_if_due();
    assert!(file.writer.is_some());
    file.join_writer();
    assert!(holds(&file, "one"));
    (folder, file)
}

fn holds(file: &SiteFile, extra: &str) -> bool {
    site::parse("test", &file.store.read().unwrap()).unwrap() == *large_site(extra)
}

fn edit(file: &SiteFile, extra: &str) -> String {
    let text = file.store.read().unwrap().replace("name: one", &format!("name: {extra}"));
    fs::write(file.store.path(), &text).unwrap();
    text
}

#[test]
fn site_file_edit_with_unchanged_mtime_is_not_overwritten() {
    let (_folder, mut file) = copied();
    let written = fs::metadata(file.store.path()).unwrap().modified().unwrap();
    edit(&file, "own");
    File::open(file.store.path()).unwrap().set_modified(written).unwrap();

    file.protect_edit(&large_site("two")).unwrap();
    file.schedule(&large_site("two"), Revision(2), None);
    file.copy_due();

    assert!(holds(&file, "own"));
    let refused = file.protect_edit(&large_site("three")).unwrap_err();
    assert_eq!(refused.reason, ErrorReason::SiteFileChanged);
}

#[test]
fn site_file_edit_blocks_changes_only_until_it_is_loaded() {
    let (_folder, mut file) = copied();
    edit(&file, "edited");
    assert!(file.protect_edit(&large_site("two")).is_err());
    file.protect_edit(&large_site("edited")).unwrap();

    file.schedule(&large_site("edited"), Revision(2), None);

    file.protect_edit(&large_site("two")).unwrap();
}

#[test]
fn newer_revision_overwrites_a_loaded_edit_whose_copy_is_pending() {
    let (_folder, mut file) = copied();
    let text = edit(&file, "edited");

    file.schedule(&large_site("edited"), Revision(2), Some(SiteSource::File(text.into())));
    file.schedule(&large_site("three"), Revision(3), None);
    file.copy_due();

    assert!(holds(&file, "three"));
}

#[test]
fn file_edited_back_during_a_reload_is_an_edit() {
    let (_folder, mut file) = copied();
    let previous = file.store.read().unwrap();
    let loaded = SiteSource::File(edit(&file, "edited").into());
    fs::write(file.store.path(), &previous).unwrap();

    file.schedule(&large_site("edited"), Revision(2), Some(loaded));
    file.copy_due();

    assert_eq!(file.store.read().unwrap(), previous);
    assert_eq!(file.shared.observed.lock().file, FileState::Edited);
    assert_eq!(file.store.base_of(&previous), Some(Revision(2)), "it can be loaded in turn");
}

#[test]
fn site_with_owners_is_exported_in_place_of_its_source() {
    let text = "bridges: [{name: mine}]\n";
    let site = "bridges: [{name: mine}, {name: net, owner: neutron}]";
    let site = Arc::new(site::parse("test", site).unwrap());
    for source in [SiteSource::File(text.into()), SiteSource::Applied(text.into())] {
        let (_folder, mut file) = copied();
        if matches!(source, SiteSource::File(_)) {
            fs::write(file.store.path(), text).unwrap();
        }

        file.schedule(&site, Revision(2), Some(source));
        file.copy_due();

        assert_eq!(site::parse("test", &file.store.read().unwrap()).unwrap(), *site);
        assert_eq!(file.shared.observed.lock().file, FileState::InForce);
    }
}

#[test]
fn site_file_write_interval_backs_off_to_one_minute_under_changes() {
    let ms = Duration::from_millis;
    for (took, unchanged, pause) in
        [(100, IDLE_AFTER, 900), (100, ms(99), 9900), (1000, ms(0), 60_000)]
    {
        let last = LastCopy { ended: Duration::ZERO, took: ms(took) };
        let is_over = |now: Duration| last.is_pause_over(now.saturating_sub(unchanged), now);
        assert!(is_over(ms(pause)) && !is_over(ms(pause - 1)), "{pause}");
    }
}
