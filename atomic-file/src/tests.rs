//! Tests of modes, leftovers and failed renames.

use std::os::unix::fs::symlink;

use super::*;

fn mode_of(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}

#[test]
fn replace_sets_the_exact_mode_and_does_not_follow_a_leftover_symlink() {
    let folder = tempfile::tempdir().unwrap();
    let [path, temporary, other] = ["file", "new", "other"].map(|name| folder.path().join(name));
    fs::write(&path, "old").unwrap();
    fs::write(&other, "other").unwrap();
    symlink(&other, &temporary).unwrap();

    replace(&path, &temporary, Mode::Exact(0o666), b"new").unwrap();

    assert_eq!(fs::read_to_string(&path).unwrap(), "new");
    assert_eq!(mode_of(&path), 0o666);
    assert_eq!(fs::read_to_string(&other).unwrap(), "other");
    assert!(!temporary.exists());
}

#[test]
fn failed_rename_removes_the_temporary_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("directory");
    fs::create_dir(&path).unwrap();

    publish(&path, b"new").unwrap_err();

    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}

#[test]
fn rename_new_does_not_replace_an_existing_file() {
    let folder = tempfile::tempdir().unwrap();
    let [path, temporary] = ["file", "new"].map(|name| folder.path().join(name));
    let create =
        |bytes: &[u8]| Draft::write(&temporary, Mode::Masked(0o600), bytes)?.rename_new(&path);

    create(b"first").unwrap();
    let error = create(b"second").unwrap_err();

    assert_eq!(error.kind(), io::ErrorKind::AlreadyExists);
    assert_eq!(fs::read_to_string(&path).unwrap(), "first");
    assert!(!temporary.exists());
}
