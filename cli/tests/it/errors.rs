//! Tests of error reporting: a message on stderr, nothing on stdout, and the exit code.

use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::Command;
use std::sync::Arc;

use proto::v1::ErrorReason;
use tonic::Code;

use crate::server::{Daemon, Mode};
use crate::sluice::{finish, run};

/// One command of each kind of request.
const COMMANDS: [&[&str]; 14] = [
    &["status"],
    &["get", "bridges"],
    &["get", "bridges", "web"],
    &["describe", "bridges/web"],
    &["fdb", "show"],
    &["fdb", "add", "52:54:00:00:00:01", "--bridge", "web", "--port", "p1"],
    &["fdb", "del", "52:54:00:00:00:01", "--bridge", "web"],
    &["fdb", "flush", "--all"],
    &["ports"],
    &["drops"],
    &["apply", "-f", "/dev/null"],
    &["diff", "-f", "/dev/null"],
    &["export"],
    &["wait", "--for=programmed"],
];

#[test]
fn missing_daemon_error_names_socket_and_remedy() {
    let directory = tempfile::tempdir().unwrap();
    let endpoint = format!("unix:{}/none.sock", directory.path().display());
    for arguments in COMMANDS {
        let outcome = run(&[&["--endpoints", &endpoint], arguments].concat());

        assert_eq!(outcome.code, 6, "{arguments:?}");
        assert_eq!(outcome.stdout, "", "{arguments:?}");
        for part in [endpoint.as_str(), "does not exist", "systemctl start sluiced", "--endpoints"]
        {
            assert!(outcome.stderr.contains(part), "{part} in {}", outcome.stderr);
        }
    }
}

#[test]
fn stale_socket_is_distinguished_from_missing_socket() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("left.sock");
    drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());

    let outcome = run(&["status", "--endpoints", &format!("unix://{}", socket.display())]);

    assert_eq!(outcome.code, 6);
    assert!(outcome.stderr.contains("nothing is listening there"), "{}", outcome.stderr);
}

#[test]
fn first_reachable_endpoint_is_used() {
    let daemon = Daemon::start(Mode::Healthy);
    let endpoints = format!("unix:/nonexistent/a.sock, unix:{}", daemon.socket().display());

    let outcome = run(&["status", "--endpoints", &endpoints]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
}

#[test]
fn malformed_endpoint_is_a_usage_error() {
    for (endpoint, part) in [
        ("", "it is empty"),
        (",,", "it is empty"),
        ("unix:", "the path is missing"),
        ("/run/x.sock", "write unix:/run/x.sock"),
        ("https://gw:1", "https needs --ca"),
        ("http://a b", "expected unix:"),
        ("http://gw:1", "requires TLS"),
        ("gw:1", "https needs --ca"),
    ] {
        for command in ["status", "version"] {
            let outcome = run(&[command, "--endpoints", endpoint]);
            assert_eq!(outcome.code, 2, "{endpoint:?}: {}", outcome.stderr);
            assert!(outcome.stderr.contains(part), "{part} in {}", outcome.stderr);
        }
    }
}

/// Starts a TLS server with a self-signed certificate, for one connection. Returns the certificate and the address.
fn self_signed_server() -> (String, SocketAddr) {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let chain = vec![made.cert.der().clone()];
    let key = made.signing_key.serialize_der().try_into().unwrap();
    #[expect(deprecated, reason = "ring is the only provider that is built")]
    let config =
        rustls::ServerConfig::builder().with_no_client_auth().with_single_cert(chain, key).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut server = rustls::ServerConnection::new(Arc::new(config)).unwrap();
        // The client aborts the handshake, so an error is expected.
        _ = server.complete_io(&mut stream);
    });
    (made.cert.pem(), address)
}

#[test]
fn untrusted_daemon_is_distinguished_from_stopped_daemon() {
    let directory = tempfile::tempdir().unwrap();
    let ca = directory.path().join("ca.crt");
    let ((other, _), (_, address)) = (self_signed_server(), self_signed_server());
    std::fs::write(&ca, other).unwrap();
    // Also test a bare `HOST:PORT`, which implies `https://`.
    for endpoint in [format!("https://{address}"), self_signed_server().1.to_string()] {
        let outcome = run(&["--endpoints", &endpoint, "--ca", ca.to_str().unwrap(), "status"]);

        assert_eq!(outcome.code, 8, "{}", outcome.stderr);
        assert!(outcome.stderr.contains("pass the ca.crt of that cluster"), "{}", outcome.stderr);
        assert!(!outcome.stderr.contains("systemctl"), "{}", outcome.stderr);
    }
}

#[test]
fn socket_permission_error_exits_with_8() {
    let daemon = Daemon::start(Mode::Healthy);
    let socket = daemon.socket();
    std::fs::set_permissions(&socket, std::fs::Permissions::from_mode(0o000)).unwrap();
    // Root bypasses file permissions unless it drops its capabilities.
    let mut command = Command::new("env");
    if is_root() {
        command.args(["setpriv", "--bounding-set", "-all"]);
    }
    command.arg(env!("CARGO_BIN_EXE_sluice"));
    command.args(["status", "--endpoints", &format!("unix:{}", socket.display())]);

    let outcome = finish(command, "");

    assert_eq!(outcome.code, 8, "{}", outcome.stderr);
    assert!(outcome.stderr.contains("group that owns the socket"), "{}", outcome.stderr);
}

fn is_root() -> bool {
    std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}

#[test]
fn unresponsive_daemon_times_out() {
    for arguments in COMMANDS {
        let daemon = Daemon::start(Mode::Silent);

        let outcome = daemon.run(&[arguments, &["--timeout", "50ms"]].concat());

        assert_eq!(outcome.code, 7, "{arguments:?}: {}", outcome.stderr);
        assert!(outcome.stderr.contains("within 50ms"), "{}", outcome.stderr);
        assert!(outcome.stderr.contains("DIRECTORY/sluiced.sock"), "{}", outcome.stderr);
    }
}

#[test]
fn wait_exits_with_7_if_never_programmed() {
    for object in [&["vlanLinks/gw/10"][..], &[]] {
        let daemon = Daemon::start(Mode::Slow { requests: usize::MAX });

        let outcome =
            daemon.run(&[&["wait", "--for=programmed", "--timeout", "1s"], object].concat());

        assert_eq!(outcome.code, 7, "{}", outcome.stderr);
        assert!(outcome.stderr.contains("is programmed"), "{}", outcome.stderr);
        assert!(daemon.requests().len() > 1);
    }
}

#[test]
fn change_not_yet_run_by_all_workers_exits_with_7() {
    let daemon = Daemon::start(Mode::Slow { requests: usize::MAX });

    let outcome = daemon.run_with(&["apply", "-f", "-"], "hosts: []\n");

    assert_eq!(outcome.code, 7);
    assert!(outcome.stdout.contains("revision 57 -> 58"), "{}", outcome.stdout);
    assert!(outcome.stderr.contains("sluice wait --for=programmed"), "{}", outcome.stderr);

    let outcome = daemon.run(&["fdb", "flush", "--all"]);
    assert_eq!(outcome.code, 7);
    assert!(outcome.stderr.contains("sluice status"), "{}", outcome.stderr);
}

#[test]
fn each_api_error_reason_exits_with_code_given_by_explain() {
    let reasons = (1..).map_while(|raw| ErrorReason::try_from(raw).ok());
    for reason in reasons {
        let daemon = Daemon::start(Mode::Refuse(reason));
        let outcome = daemon.run(&["fdb", "flush", "--bridge", "web"]);

        let explained = run(&["explain", reason.word(), "-o", "json"]);
        let topic: serde_json::Value = serde_json::from_str(&explained.stdout).unwrap();
        // A reason that is also a condition has two topics; the error comes first.
        let topic = topic.get(0).unwrap_or(&topic);
        assert_eq!(topic["exitCode"], outcome.code, "{reason:?}");
        assert_ne!(outcome.code, 0);
        for part in ["flush bridge web", "the daemon says why", reason.word()] {
            assert!(outcome.stderr.contains(part), "{part} in {}", outcome.stderr);
        }
    }
}

#[test]
fn grpc_code_without_reason_maps_to_exit_code() {
    for (code, exit) in [
        (Code::NotFound, 3),
        (Code::Aborted, 4),
        (Code::InvalidArgument, 5),
        (Code::Unavailable, 6),
        (Code::DeadlineExceeded, 7),
        (Code::PermissionDenied, 8),
        (Code::Unimplemented, 1),
    ] {
        let daemon = Daemon::start(Mode::Fail(code));
        let outcome = daemon.run(&["export"]);
        assert_eq!(outcome.code, exit, "{code:?}: {}", outcome.stderr);
        let why = match code {
            // The CLI replaces the message of `Unimplemented`, which would only name a gRPC method.
            Code::Unimplemented => "this member does not support the request\n  a witness",
            _ => "as the test wants it",
        };
        assert!(outcome.stderr.contains(&format!("export the site: {why}")), "{}", outcome.stderr);
    }
}

#[test]
fn missing_object_is_named_and_exits_with_3() {
    let daemon = Daemon::start(Mode::Healthy);
    for (arguments, name) in [
        (&["get", "bridge", "nowhere"][..], "bridges/nowhere"),
        (&["describe", "vl/gw/99"], "vlanLinks/gw/99"),
        (&["ports", "nowhere"], "\"nowhere\""),
        (&["wait", "--for=programmed", "vlanLinks/gw/99"], "vlanLinks/gw/99"),
    ] {
        let outcome = daemon.run(arguments);
        assert_eq!(outcome.code, 3, "{arguments:?}: {}", outcome.stderr);
        assert!(outcome.stderr.contains(name), "{}", outcome.stderr);
        assert_eq!(outcome.stdout, "");
    }
}

#[test]
fn utf_16_document_is_accepted() {
    let daemon = Daemon::start(Mode::Healthy);
    let file = daemon.file("utf-16.yaml", "");
    let text = "\u{feff}bridges:\r\n- name: web\r\n";
    let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(&file, bytes).unwrap();

    let outcome = daemon.run(&["check", "-f", &file.display().to_string()]);

    assert!(outcome.stdout.contains("is valid: 1 bridge"), "{}", outcome.stderr);
}

#[test]
fn unreadable_document_error_states_the_cause() {
    let daemon = Daemon::start(Mode::Healthy);
    let binary = daemon.file("binary.yaml", "");
    std::fs::write(&binary, b"hosts: \xff\xfe").unwrap();
    let binary = binary.display().to_string();
    for command in ["apply", "diff", "check"] {
        for (file, code, part) in [
            ("/nonexistent/site.yaml", 3, "check the path"),
            ("/", 1, "name a file in it"),
            (binary.as_str(), 5, "line 1 is not valid UTF-8 (at byte 7)"),
            ("/dev/zero", 5, "is longer than 32.0 MiB"),
        ] {
            let outcome = daemon.run(&[command, "-f", file]);
            assert_eq!(outcome.code, code, "{command} {file}: {}", outcome.stderr);
            assert!(outcome.stderr.contains(part), "{part} in {}", outcome.stderr);
        }
    }
}

#[test]
fn check_of_a_node_file_names_the_command_for_it() {
    let daemon = Daemon::start(Mode::Healthy);

    let outcome = daemon.run_with(&["check", "-f", "-"], "name = \"gw-a\"\n[interfaces.eth1]\n");

    assert_eq!(outcome.code, 5);
    assert!(outcome.stderr.contains("`sluice check --host --config FILE`"), "{}", outcome.stderr);
}
