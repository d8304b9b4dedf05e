//! Tests of the program over real DPDK devices. Each run is a separate process, as DPDK requires.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "helpers of tests stop the test"
)]

use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::{fs, thread, time::Duration};

use serde_json::Value;

fn generator(folder: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sluice-loadgen"));
    command.arg("--result").arg(folder.join("result.json")).args(arguments);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn result(folder: &Path) -> Value {
    serde_json::from_str(&fs::read_to_string(folder.join("result.json")).unwrap()).unwrap()
}

#[track_caller]
fn succeeds(output: &Output) {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Writes a profile with both ends of a memif link and a stream in each direction, and returns its path.
fn memif_link(folder: &Path) -> String {
    let socket = folder.join("link.sock");
    let socket = socket.display();
    let profile = format!(
        "[interfaces.a]\nkind = \"memif\"\nsocket = \"{socket}\"\n\
         [interfaces.b]\nkind = \"memif\"\nrole = \"client\"\nsocket = \"{socket}\"\n\
         [streams.up]\nfrom = \"a\"\nto = \"b\"\nvlan = \"100-109\"\nstations = 1000\n\
         octets = \"imix\"\norder = \"random\"\nbroadcast = 0.1\nrate = 20000\n\
         [streams.down]\nfrom = \"b\"\nto = \"a\"\nmalformed = 0.5\nrate = 10000\n"
    );
    let path = folder.join("profile.toml");
    fs::write(&path, profile).unwrap();
    path.display().to_string()
}

#[test]
fn every_frame_crosses_a_memif_link_and_is_verified() {
    let folder = tempfile::tempdir().unwrap();
    let profile = memif_link(folder.path());
    let arguments = [&profile, "--seconds", "1.1", "--warm-up", "0", "--ndjson"];
    let output = generator(folder.path(), &arguments).output().unwrap();
    succeeds(&output);

    let result = result(folder.path());
    assert_eq!(result["ending"], "complete", "{result}");
    assert_eq!(result["corrupt"], 0, "{result}");
    assert!(result["steady_rate"].as_f64().unwrap() <= 30_000.0, "{result}");
    let [down, up] = [&result["streams"][0], &result["streams"][1]];
    assert_eq!((&down["name"], &up["name"]), (&"down".into(), &"up".into()));
    for stream in [down, up] {
        for nothing in ["lost", "duplicates", "reordered", "wrong_vlan", "wrong_port"] {
            assert_eq!(stream[nothing], 0, "{nothing}: {result}");
        }
        assert!(stream["latency_us"]["p50"].as_f64().unwrap() > 0.0, "{result}");
    }
    let count = |stream: &Value, key: &str| stream[key].as_u64().unwrap();
    // Exactly one frame is due per interval. On a busy machine the last ones may stay unsent.
    assert_eq!(count(up, "sent") + count(up, "unsent"), 22_000, "{result}");
    let all = count(down, "sent") + count(down, "malformed_sent") + count(down, "unsent");
    assert_eq!(all, 11_000, "{result}");
    // A plain link delivers the malformed frames that a bridge must drop.
    assert_eq!(down["malformed_received"], down["malformed_sent"], "{result}");

    let text = String::from_utf8(output.stdout).unwrap();
    let received = |line| count(&serde_json::from_str(line).unwrap(), "received");
    let received: Vec<u64> = text.lines().map(received).collect();
    assert!(received[0] > 0, "{text}");
    assert_eq!(received.last(), Some(&count(&result["total"], "received")), "{text}");
}

#[test]
fn two_cores_share_each_stream_and_its_rate() {
    let folder = tempfile::tempdir().unwrap();
    let profile = memif_link(folder.path());
    let arguments = [&profile, "--seconds=0.5", "--warm-up=0", "--cpu=0-1", "--cores=2"];
    succeeds(&generator(folder.path(), &arguments).output().unwrap());

    let result = result(folder.path());
    let count = |key: &str| result["streams"][1][key].as_u64().unwrap();
    assert_eq!(count("sent") + count("unsent"), 10_000, "{result}");
    assert_eq!((count("received"), count("duplicates")), (count("sent"), 0), "{result}");
}

#[test]
fn tunnelled_frames_are_decapsulated_and_verified() {
    for kind in ["vxlan", "gre"] {
        let folder = tempfile::tempdir().unwrap();
        let end = |name: &str, role: &str| {
            let socket = folder.path().join("link.sock").display().to_string();
            format!("{name}:kind=memif,role={role},socket={socket}")
        };
        let (a, b) = (end("a", "server"), end("b", "client"));
        let [left, right] = [("a", 1, 2), ("b", 2, 1)].map(|(name, local, remote)| {
            format!("{name}:kind={kind},local=192.0.2.{local},remote=192.0.2.{remote}")
        });
        let arguments = [
            "--interface",
            &a,
            "--interface",
            &b,
            "--tunnel",
            &left,
            "--tunnel",
            &right,
            "--stream",
            "up:from=a,to=b,vlan=5001-5010,stations=100,broadcast=0.1,rate=20000",
            "--stream",
            "down:from=b,to=a,vlan=5001-5010,octets=imix,stations=100,rate=20000",
            "--seconds",
            "0.5",
            "--warm-up",
            "0",
        ];
        succeeds(&generator(folder.path(), &arguments).output().unwrap());
        let result = result(folder.path());
        assert_eq!((&result["lost"], &result["corrupt"]), (&0.into(), &0.into()), "{result}");
        assert!(result["total"]["received"].as_u64().unwrap() > 1000, "{result}");
    }
}

#[test]
fn every_frame_crosses_between_our_virtio_rings_and_the_vhost_library() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("link.sock");
    let [guest, host] = ["guest:kind=virtio-user", "host:kind=vhost-user,role=server"]
        .map(|end| format!("--interface={end},socket={}", socket.display()));
    // With this many MACs, the learning phase wraps around every ring twice.
    let up = "--stream=up:from=guest,to=host,vlan=7,octets=imix,stations=1100";
    let down = "--stream=down:from=host,to=guest,octets=imix,stations=1100";
    let arguments =
        [&guest, &host, up, down, "--seconds=0.2", "--warm-up=0", "--wait-for-forwarding"];
    succeeds(&generator(folder.path(), &arguments).output().unwrap());
    let result = result(folder.path());
    for stream in result["streams"].as_array().unwrap() {
        assert!(stream["received"].as_u64().unwrap() > 0, "{result}");
        for nothing in ["lost", "duplicates", "reordered"] {
            assert_eq!(stream[nothing], 0, "{nothing}: {result}");
        }
    }
}

#[test]
fn rate_search_reports_sustainable_rates_and_latency_per_load() {
    let folder = tempfile::tempdir().unwrap();
    let ring = ["--interface", "r:kind=ring", "--stream", "loop:from=r,to=r", "--search"];
    let arguments = [&ring[..], &["--seconds", "0.1", "--warm-up", "0"]].concat();
    succeeds(&generator(folder.path(), &arguments).output().unwrap());
    let result = result(folder.path());
    assert_eq!(result["ending"], "complete", "{result}");
    let search = &result["search"];
    let [zero_loss, partial_loss] =
        ["zero_loss", "partial_loss"].map(|key| search[key].as_f64().unwrap());
    assert!(partial_loss >= zero_loss, "{result}");
    let loads = search["loads"].as_array().unwrap();
    assert_eq!(loads.len(), if zero_loss > 0.0 { 4 } else { 0 }, "{result}");
}

#[track_caller]
fn wait_for(file: &Path) {
    assert!((0..3000).any(|_| {
        thread::sleep(Duration::from_millis(10));
        file.exists()
    }));
}

/// Waits for the program's first progress line, which shows that it is measuring.
fn first_line(child: &mut Child) {
    use std::io::{BufRead as _, BufReader};
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    assert!(line.starts_with('{'), "{line}");
}

#[test]
fn sigint_ends_run_with_partial_results() {
    let folder = tempfile::tempdir().unwrap();
    let ring = ["--interface", "r:kind=ring", "--stream", "loop:from=r,to=r,rate=1000"];
    let arguments = [&ring[..], &["--seconds", "600", "--warm-up", "0", "--ndjson"]].concat();
    let mut child = generator(folder.path(), &arguments).spawn().unwrap();
    wait_for(&folder.path().join("result.json"));
    assert_eq!(result(folder.path())["ending"], "unfinished");

    first_line(&mut child);
    let kill = Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap();
    assert!(kill.success());
    succeeds(&child.wait_with_output().unwrap());

    let result = result(folder.path());
    assert_eq!(result["ending"], "interrupted");
    assert!(result["total"]["received"].as_u64().unwrap() >= 1000, "{result}");
    assert_eq!(result["lost"], 0, "{result}");
}

#[test]
fn killing_memif_peer_fails_run_but_result_keeps_frame_counts() {
    let [ours, theirs] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let socket = ours.path().join("link.sock");
    let start = |folder: &Path, role: &str, seconds: &str| {
        let interface = format!("--interface=m:kind=memif,role={role},socket={}", socket.display());
        let stream = "--stream=s:from=m,to=m,rate=1";
        let arguments =
            [&interface, stream, "--seconds", seconds, "--warm-up=0", "--wait=60", "--ndjson"];
        generator(folder, &arguments).spawn().unwrap()
    };
    let mut server = start(ours.path(), "server", "5");
    wait_for(&socket);
    let mut peer = start(theirs.path(), "client", "60");
    first_line(&mut server);
    peer.kill().unwrap();
    peer.wait().unwrap();

    assert_eq!(server.wait_with_output().unwrap().status.code(), Some(1));
    let result = result(ours.path());
    assert!(result["error"].as_str().unwrap().contains("m has lost its link"), "{result}");
    assert!(result["total"]["sent"].as_u64().unwrap() > 0, "{result}");
}

#[test]
fn errors_appear_on_stderr_and_in_result_file() {
    let folder = tempfile::tempdir().unwrap();
    let socket = format!("m:kind=memif,socket={}", folder.path().join("nobody.sock").display());
    let cases = [
        (
            ["--interface=r:kind=ring", "--prefill=8", "--stream", "s:from=r,to=r"],
            "use memif servers",
        ),
        (
            ["--interface=r:kind=ring", "--cpu=0", "--cores=2", "--stream=s:from=r,to=r"],
            "name 2 with --cpu",
        ),
        (["--interface=r:kind=ring", "--cpu", "1023", "--stream=s:from=r,to=r"], "set --cpu to"),
        (["--interface=r:kind=ring", "--cpu", "one", "--stream=s:from=r,to=r"], "--cpu: "),
        (["--interface", "r:kind=ring", "--stream", "s:from=r,to=x"], "no interface \"x\"; write"),
        (
            ["--interface", &socket, "--stream", "s:from=m,to=m"],
            "interface m has no link after 0 s",
        ),
        (
            [
                "--interface=r:kind=ring",
                "--wait-for-forwarding",
                "--stream",
                "s:from=r,to=r,arrives=5",
            ],
            "stream s: no frame arrives as it should",
        ),
    ];
    for (arguments, expected) in cases {
        let arguments = [&arguments[..], &["--wait", "0"]].concat();
        let output = generator(folder.path(), &arguments).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && error.contains(expected), "{error}");
        let result = result(folder.path());
        assert_eq!(result["ending"], "failed");
        assert!(result["error"].as_str().unwrap().contains(expected), "{result}");
    }
}

#[test]
fn profile_error_names_file_and_key() {
    let folder = tempfile::tempdir().unwrap();
    let profile = folder.path().join("load.toml");
    fs::write(&profile, "[interfaces.a]\nkind = 'af_xdp'\nmtu = 9000\n").unwrap();
    let output = generator(folder.path(), &[profile.to_str().unwrap()]).output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    let expected = "load.toml: interfaces.a.mtu: 9000 is more than af_xdp carries; write 3000";
    assert!(error.contains(expected), "{error}");
}
