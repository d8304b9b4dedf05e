//! Tests of `sluice-witness --reset-cluster`, and of the lock on its state folder.

use std::fs;
use std::process::Command;

use bridge_model::replicated::WallTime;
use cluster::host::{has_store, reset};

use crate::member::{Member, Program};

#[track_caller]
fn check(witness: &Member, code: i32, words: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sluice-witness"));
    command.args(["--reset-cluster", "--state"]).arg(witness.path("state"));
    let output = command.output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && said.contains(words), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_stopped_witness_is_reset() {
    let mut witness = Member::new("w1", Program::Witness);
    check(&witness, 1, "no such state folder");
    witness.start().await;
    let old = witness.status().await.unwrap().cluster_id;
    check(&witness, 1, "lock: a running member");
    // Earlier releases have no lock file.
    fs::remove_file(witness.path("state/lock")).unwrap();
    check(&witness, 1, "cluster.redb: a running member");

    witness.kill();
    check(&witness, 0, "store.old-");

    witness.start().await;
    assert_ne!(witness.status().await.unwrap().cluster_id, old);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn witness_refuses_the_state_folder_of_a_running_member() {
    let mut witness = Member::new("w1", Program::Witness);
    fs::create_dir(witness.path("state")).unwrap();
    let held = fs::File::create(witness.path("state/lock")).unwrap();
    held.lock().unwrap();

    witness.spawn();

    assert_eq!(witness.wait_for_exit().await.code(), Some(1));
    assert!(witness.log().contains("a running member holds this folder"), "{}", witness.log());
    assert!(!has_store(&witness.path("state")));
}

#[test]
fn resets_at_one_time_keep_every_copy_and_leave_no_join_to_finish() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    for text in ["first", "second"] {
        for name in ["site", "store/cluster.redb", "tls/key", "joined/aside", "joining/key"] {
            fs::create_dir_all(at(name).parent().unwrap()).unwrap();
            fs::write(at(name), text).unwrap();
        }

        let report = reset::run(folder.path(), Some(&at("site")), WallTime(7)).unwrap();

        assert_eq!(report.matches("moved ").count(), 5, "{report}");
        assert!(!has_store(folder.path()));
    }
    assert_eq!(fs::read_to_string(at("site.old-7")).unwrap(), "first");
    assert_eq!(fs::read_to_string(at("tls.old-7.old-7/key")).unwrap(), "second");
}
