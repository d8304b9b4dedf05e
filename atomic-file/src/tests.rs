//! Tests of modes, leftovers, failed renames and the names that users give.

use std::io::Read as _;
use std::os::fd::AsRawFd as _;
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

    replace(&path, &folder.path().join("new"), Mode::USUAL, b"new").unwrap_err();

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

#[test]
fn save_follows_a_link_and_keeps_the_mode() {
    let folder = tempfile::tempdir().unwrap();
    let [link, path] = ["latest", "monday"].map(|name| folder.path().join(name));
    symlink("monday", &link).unwrap();

    save(&link, Mode::Exact(0o640), b"first").unwrap();
    save(&link, Mode::USUAL, b"second").unwrap();

    assert!(link.is_symlink());
    assert_eq!((fs::read_to_string(&path).unwrap().as_str(), mode_of(&path)), ("second", 0o640));
}

#[test]
fn unfinished_replacement_leaves_only_the_old_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("file");
    fs::write(&path, "old").unwrap();

    Replacement::begin(&path, Mode::USUAL).unwrap().file().write_all(b"new").unwrap();

    assert_eq!(fs::read_to_string(&path).unwrap(), "old");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}

#[test]
fn pipe_is_written_and_not_replaced() {
    let (mut reader, writer) = io::pipe().unwrap();

    publish(Path::new(&format!("/dev/fd/{}", writer.as_raw_fd())), b"new").unwrap();

    drop(writer);
    let mut text = String::new();
    reader.read_to_string(&mut text).unwrap();
    assert_eq!(text, "new");
}

#[test]
fn overwritten_file_grows_and_shrinks() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for text in ["old", "longer", "new"] {
        named::overwrite(file.path(), text.as_bytes()).unwrap();
        assert_eq!(fs::read_to_string(file.path()).unwrap(), text);
    }
}
