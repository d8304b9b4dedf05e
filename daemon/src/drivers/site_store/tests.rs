use std::os::unix::fs::{PermissionsExt as _, symlink};

use bridge_model::preflight::truncation;
use bridge_model::topology::Topology;
use proptest::prelude::*;

use super::*;

struct Fixture {
    directory: tempfile::TempDir,
    store: SiteStore,
}

fn fixture() -> Fixture {
    let directory = tempfile::tempdir().unwrap();
    let store = SiteStore::new(&directory.path().join("site.yaml"), directory.path());
    Fixture { directory, store }
}

fn names(fixture: &Fixture) -> Vec<String> {
    let mut names: Vec<_> = fs::read_dir(fixture.directory.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

#[test]
fn empty_site_of_a_new_cluster_replaces_a_site_only_after_a_backup() {
    let fixture = fixture();
    fixture.store.write(Revision(7), "bridges: [{name: web}]\n").unwrap();

    fixture.store.write(Revision(0), "{}\n").unwrap();

    let backup = fixture.directory.path().join("site.yaml.bak.1");
    assert_eq!(fs::read_to_string(backup).unwrap(), "bridges: [{name: web}]\n");
}

#[test]
fn written_site_reads_back_with_its_revision_and_leaves_no_temp_files() {
    let fixture = fixture();

    let fingerprint = fixture.store.write(Revision(7), "hosts: []\n").unwrap();

    assert_eq!(fixture.store.read().unwrap(), "hosts: []\n");
    assert_eq!(fixture.store.revision_of(fingerprint), Some(Revision(7)));
    assert_eq!(names(&fixture), ["last-document", "revision", "site.yaml"]);
}

#[test]
fn manually_edited_site_file_has_no_revision() {
    let fixture = fixture();
    fixture.store.write(Revision(7), "old").unwrap();

    assert_eq!(fixture.store.revision_of(Fingerprint::of("edited")), None);
}

#[test]
fn old_and_new_site_file_content_keep_their_revisions_after_a_crash() {
    let fixture = fixture();
    fixture.store.write(Revision(7), "old").unwrap();
    let site = fixture.store.path().to_owned();
    fixture.store.write(Revision(8), "new").unwrap();
    fs::write(&site, "old").unwrap();

    assert_eq!(fixture.store.revision_of(Fingerprint::of("old")), Some(Revision(7)));
    assert_eq!(fixture.store.revision_of(Fingerprint::of("new")), Some(Revision(8)));
    assert_eq!(fixture.store.last_revision(), Some(Revision(8)));
}

#[test]
fn site_file_edit_is_based_on_its_heading_revision_or_the_last_loaded_edit() {
    let Fixture { store, directory: _directory } = &fixture();
    assert_eq!(store.base_of("anything"), None);
    let edited = |revision, what: &str| heading(Revision(revision)) + what;
    store.write(Revision(7), &edited(7, "old")).unwrap();
    assert_eq!(store.base_of(&edited(7, "edit")), Some(Revision(7)));
    // The edit is loaded unchanged, while the editor stays open.
    store.record(Revision(9), &edited(7, "edit")).unwrap();
    assert_eq!(store.base_of(&edited(7, "another edit")), Some(Revision(9)));
    // Another client changes the site in the meantime.
    store.write(Revision(12), &edited(12, "new")).unwrap();
    assert_eq!(store.base_of(&edited(7, "late")), Some(Revision(7)));
    assert_eq!(store.base_of(&edited(12, "edit")), Some(Revision(12)));
    assert_eq!(store.base_of("a file of one's own"), Some(Revision(12)));
}

#[test]
fn missing_or_corrupt_revision_file_gives_no_revision() {
    let fixture = fixture();
    assert_eq!(fixture.store.revision_of(Fingerprint::of("x")), None);

    fs::write(fixture.directory.path().join("revision"), "garbage").unwrap();
    assert_eq!(fixture.store.revision_of(Fingerprint::of("x")), None);
}

#[test]
fn write_preserves_symlink_and_permission_bits() {
    let fixture = fixture();
    let real = fixture.directory.path().join("real.yaml");
    fs::write(&real, "old").unwrap();
    fs::set_permissions(&real, fs::Permissions::from_mode(0o600)).unwrap();
    symlink(&real, fixture.store.path()).unwrap();

    fixture.store.write(Revision(1), "new").unwrap();

    assert!(fs::symlink_metadata(fixture.store.path()).unwrap().is_symlink());
    assert_eq!(fs::read_to_string(&real).unwrap(), "new");
    assert_eq!(fs::metadata(&real).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn write_overwrites_a_leftover_temp_file() {
    let fixture = fixture();
    fs::write(fixture.directory.path().join(".site.yaml.new"), "half a docum").unwrap();

    fixture.store.write(Revision(1), "whole").unwrap();

    assert_eq!(fixture.store.read().unwrap(), "whole");
    assert_eq!(names(&fixture), ["last-document", "revision", "site.yaml"]);
}

#[test]
fn each_site_file_read_error_has_its_own_message() {
    let fixture = fixture();
    let message = || fixture.store.read().unwrap_err().to_string();
    assert!(message().contains("no such site file"), "{}", message());

    fs::write(fixture.store.path(), [0xff, 0xff]).unwrap();
    assert!(message().contains("not UTF-8"), "{}", message());

    let file = fs::File::create(fixture.store.path()).unwrap();
    file.set_len(DOCUMENT_BYTES as u64 + 1).unwrap();
    assert!(message().contains("too many"), "{}", message());

    fs::remove_file(fixture.store.path()).unwrap();
    fs::create_dir(fixture.store.path()).unwrap();
    assert!(message().contains("cannot read"), "{}", message());
}

#[test]
fn failed_write_keeps_the_old_file_and_removes_the_temp_file() {
    let fixture = fixture();
    fixture.store.write(Revision(1), "old").unwrap();
    // Renaming a file over a non-empty directory fails even for root.
    let store = SiteStore::new(&fixture.directory.path().join("blocked"), fixture.directory.path());
    fs::create_dir_all(store.path().join("child")).unwrap();

    let error = store.write(Revision(2), "new").unwrap_err();

    assert_eq!(error.step, "rename");
    assert_eq!(fixture.store.read().unwrap(), "old");
    assert_eq!(names(&fixture), ["blocked", "last-document", "revision", "site.yaml"]);
}

#[test]
fn edit_after_a_failed_write_is_based_on_the_revision_in_the_file() {
    let fixture = fixture();
    fixture.store.write(Revision(1), "old").unwrap();
    fs::create_dir(fixture.directory.path().join(".site.yaml.new")).unwrap();

    fixture.store.write(Revision(2), "new").unwrap_err();

    assert_eq!(fixture.store.base_of("old, edited"), Some(Revision(1)));
}

const COMMENTED: &str = "bridges: [{name: web}]  # ticket 4711\n";

fn generated(revision: u64) -> String {
    heading(Revision(revision)) + &truncation::export(&Topology::default())
}

fn backups(fixture: &Fixture) -> Vec<String> {
    let names = names(fixture).into_iter().filter(|name| name.starts_with("site.yaml."));
    names.map(|name| fs::read_to_string(fixture.directory.path().join(name)).unwrap()).collect()
}

#[test]
fn commented_site_file_is_backed_up_once_without_overwriting_backups() {
    let fixture = fixture();
    let second = COMMENTED.replace("4711", "4712");
    for (revision, text) in [(1, COMMENTED), (11, &second), (21, COMMENTED)] {
        fs::write(fixture.store.path(), text).unwrap();
        fs::set_permissions(fixture.store.path(), fs::Permissions::from_mode(0o600)).unwrap();
        fixture.store.record(Revision(revision), text).unwrap();
        let announced = fixture.store.planned_backup("").unwrap();

        fixture.store.write(Revision(revision + 1), &generated(revision + 1)).unwrap();

        assert_eq!(fs::read_to_string(&announced).unwrap(), text);
        assert_eq!(fs::metadata(announced).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fixture.store.planned_backup(""), None);
        fixture.store.write(Revision(revision + 2), &generated(revision + 2)).unwrap();
    }
    assert_eq!(backups(&fixture), [COMMENTED, &second]);
}

#[test]
fn successive_applied_documents_create_no_backups() {
    let fixture = fixture();
    for revision in 1..4 {
        let text = format!("# generated, run {revision}\nbridges: []\n");
        fixture.store.write(Revision(revision), &text).unwrap();
        fixture.store.record(Revision(revision), &text).unwrap();
    }
    assert_eq!(backups(&fixture), [""; 0]);

    fixture.store.write(Revision(4), &generated(4)).unwrap();
    assert_eq!(backups(&fixture), ["# generated, run 3\nbridges: []\n"]);
}

#[test]
fn unloaded_edit_is_backed_up_but_an_empty_file_is_not() {
    let fixture = fixture();
    for text in ["", "birdges: []\n"] {
        fs::write(fixture.store.path(), text).unwrap();
        fixture.store.write(Revision(1), "bridges: []\n").unwrap();
    }
    assert_eq!(backups(&fixture), ["birdges: []\n"]);
}

#[test]
fn non_unicode_site_file_is_backed_up_byte_for_byte() {
    let fixture = fixture();
    let latin1 = b"# Z\xfcrich\nbridges: [{name: web}]\n";
    fs::write(fixture.store.path(), latin1).unwrap();
    let announced = fixture.store.planned_backup("").unwrap();

    fixture.store.write(Revision(1), "bridges: []\n").unwrap();

    assert_eq!(fs::read(announced).unwrap(), latin1);
}

#[test]
fn truncation_check_skips_previously_applied_documents() {
    let Fixture { store, directory: _directory } = &fixture();
    store.write(Revision(1), "a\n").unwrap();
    store.write(Revision(2), "a\nb\nc\n").unwrap();
    store.write(Revision(3), &generated(3)).unwrap();

    assert_eq!(store.document_before("a\nb\n").as_deref(), Some("a\nb\nc\n"));
    assert_eq!(store.document_before("a\n"), None);
}

#[test]
fn byte_order_mark_and_utf_16_do_not_change_the_text_read() {
    let Fixture { store, directory: _directory } = &fixture();
    let written = store.write(Revision(1), "\u{feff}hosts: []\n").unwrap();
    assert_eq!(Fingerprint::of(&store.read().unwrap()), written);

    let utf16 = "\u{feff}hosts: []\n".encode_utf16().flat_map(u16::to_le_bytes);
    fs::write(store.path(), utf16.collect::<Vec<u8>>()).unwrap();
    assert_eq!(store.read().unwrap(), "hosts: []\n");
}

#[test]
fn oversized_site_is_refused_on_write() {
    let Fixture { store, directory: _directory } = &fixture();
    store.write(Revision(1), "old").unwrap();

    let error = store.write(Revision(2), &" ".repeat(DOCUMENT_BYTES + 1)).unwrap_err();

    assert!(error.to_string().contains(&DOCUMENT_BYTES.to_string()), "{error}");
    assert_eq!(store.read().unwrap(), "old");
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn any_parsed_revision_record_round_trips(
        line in prop_oneof![".{0,40}", "[0-9]{1,21} [0-9a-f]{0,17}( [0-9]{0,21})?( sluiced| .)?"],
    ) {
        if let Some(written) = CopyRecord::parse(&line).as_ref().map(CopyRecord::line) {
            let again = CopyRecord::parse(written.trim_end()).as_ref().map(CopyRecord::line);
            prop_assert_eq!(again, Some(written));
        }
    }

    #[test]
    fn truncated_heading_never_yields_a_wrong_revision(
        number in any::<u64>(),
        rest in ".{0,40}",
    ) {
        let revision = Revision(number);
        let file = heading(revision) + &rest;

        prop_assert_eq!(heading_of(&file), Some(revision));
        for (end, _) in file.char_indices() {
            prop_assert!(heading_of(&file[..end]).is_none_or(|found| found == revision));
        }
        let damaged = format!("{HEADING}x{rest}");
        prop_assert_eq!(heading_of(&damaged), None);
    }
}
