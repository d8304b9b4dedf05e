//! Tests that the gateway survives shared-memory peers being killed with SIGKILL while a worker polls, and serves the
//! next peer.

use std::env;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use arrayvec::ArrayVec;
use rte_rs::{BURST, Mbuf};

use crate::support::{TIMEOUT, frame, node, receive, start};

/// Environment variable that makes this process act as the peer. Its value is the working directory.
const PEER: &str = "SLUICE_TEST_PEER";

/// Number of times that the peer is killed.
const KILLS: u32 = 5;

/// Runs the peer, which sends as fast as it can until it is killed.
fn run_peer(folder: &Path, section: &str) -> ! {
    let mut started = start(&node(&folder.join("peer"), section));
    let pool = started.running.pool.clone();
    let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
    loop {
        while !burst.is_full() {
            let Some(mbuf) = pool.frame(&frame(1, 60)) else { break };
            burst.push(mbuf);
        }
        started.running.workers[0].queues[0].1.transmit(&mut burst);
        receive(&mut started.running, 0);
    }
}

fn spawn_peer(folder: &Path, test: &str) -> Child {
    Command::new(env::current_exe().unwrap())
        .args(["--exact", test, "--nocapture"])
        .env(PEER, folder)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

/// Polls and sends continuously, like a worker, while peers are started and killed.
#[track_caller]
fn check_survives_peer_kills(test: &str, ours: &str, theirs: &str) {
    if let Some(folder) = env::var_os(PEER) {
        let folder = Path::new(&folder);
        run_peer(folder, &theirs.replace("FOLDER", &folder.display().to_string()));
    }
    let folder = tempfile::tempdir().unwrap();
    let ours = ours.replace("FOLDER", &folder.path().display().to_string());
    let mut started = start(&node(folder.path(), &ours));
    let pool = started.running.pool.clone();
    let mut out: ArrayVec<Mbuf, BURST> = ArrayVec::new();
    for life in 0..KILLS {
        let mut peer = spawn_peer(folder.path(), test);
        let deadline = Instant::now() + TIMEOUT;
        let mut received = 0;
        let mut killed = false;
        // Receive some frames while the peer is alive, and keep polling after it is killed.
        let mut polls_after = 0;
        while polls_after < 200_000 {
            assert!(Instant::now() < deadline, "life {life}: {received} frames");
            while !out.is_full() {
                let Some(mbuf) = pool.frame(&frame(2, 60)) else { break };
                out.push(mbuf);
            }
            started.running.workers[0].queues[0].1.transmit(&mut out);
            received += receive(&mut started.running, 0).len();
            if received > 1000 && !killed {
                peer.kill().unwrap();
                killed = true;
            }
            polls_after += u32::from(killed);
        }
        peer.wait().unwrap();
    }
}

#[test]
fn a_memif_client_that_is_killed_again_and_again_does_no_harm() {
    check_survives_peer_kills(
        "peers::a_memif_client_that_is_killed_again_and_again_does_no_harm",
        "[interfaces.m]\nkind = \"memif\"\nsocket = \"FOLDER/m.sock\"\n",
        "[interfaces.m]\nkind = \"memif\"\nrole = \"client\"\nsocket = \"FOLDER/m.sock\"\n",
    );
}

#[test]
fn a_memif_server_that_is_killed_with_our_buffers_does_no_harm() {
    check_survives_peer_kills(
        "peers::a_memif_server_that_is_killed_with_our_buffers_does_no_harm",
        "[interfaces.m]\nkind = \"memif\"\nrole = \"client\"\nzero_copy = true\nsocket = \"FOLDER/m.sock\"\n",
        "[interfaces.m]\nkind = \"memif\"\nsocket = \"FOLDER/m.sock\"\n",
    );
}

#[test]
fn a_virtual_machine_that_is_killed_again_and_again_does_no_harm() {
    check_survives_peer_kills(
        "peers::a_virtual_machine_that_is_killed_again_and_again_does_no_harm",
        "[interfaces.v]\nkind = \"vhost-user\"\nsocket = \"FOLDER/v.sock\"\n",
        "[interfaces.v]\nkind = \"virtio-user\"\nsocket = \"FOLDER/v.sock\"\n",
    );
}
