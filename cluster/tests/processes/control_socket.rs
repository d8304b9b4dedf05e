//! Tests that the witness replaces and removes only sockets at the path of `--socket`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use nix::sys::stat::Mode;
use nix::unistd::mkfifo;

use crate::member::{Member, Program};

const SOCKET: &str = "sluice.sock";

/// Checks that the witness refuses to start, and keeps the file that `create` makes under `name`.
async fn check_refused(name: &str, found: &str, create: impl FnOnce(&Path)) {
    let mut witness = Member::new("w1", Program::Witness);
    let path = witness.path(name);
    create(&path);
    let state = || fs::symlink_metadata(&path).map(|file| (file.file_type(), file.len())).unwrap();
    let before = state();

    witness.spawn();

    assert_eq!(witness.wait_for_exit().await.code(), Some(1));
    let expected = format!(
        "--socket {}: {} is {found}, not a socket: move it away, or choose another path",
        witness.path(SOCKET).display(),
        path.display()
    );
    assert!(witness.log().contains(&expected), "{}", witness.log());
    assert_eq!(state(), before);
}

#[tokio::test]
async fn witness_refuses_a_socket_path_that_holds_another_kind_of_file() {
    for name in [SOCKET, "sluice.sock.new"] {
        check_refused(name, "a regular file", |path| fs::write(path, "notes").unwrap()).await;
    }
    check_refused(SOCKET, "a directory", |path| fs::create_dir(path).unwrap()).await;
    check_refused(SOCKET, "a symbolic link", |path| symlink("missing", path).unwrap()).await;
    check_refused(SOCKET, "a named pipe", |path| mkfifo(path, Mode::S_IRWXU).unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn witness_removes_its_socket_at_exit_but_not_a_file_that_replaced_it() {
    let mut witness = Member::new("w1", Program::Witness);
    let path = witness.path(SOCKET);
    witness.start().await;
    assert!(witness.stop().success());
    assert!(!path.exists());

    witness.start().await;
    fs::remove_file(&path).unwrap();
    fs::write(&path, "notes").unwrap();
    assert!(witness.stop().success());

    assert_eq!(fs::read_to_string(&path).unwrap(), "notes");
    let expected = format!("{} is a regular file", path.display());
    assert!(witness.log().contains(&expected), "{}", witness.log());
}
