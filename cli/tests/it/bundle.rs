//! Tests of the contents and redaction of `support-bundle`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use tempfile::TempDir;

use crate::server::{Daemon, Mode};
use crate::sluice::{Outcome, command, finish};

/// Padding that makes a fake secret as long as a real token.
const PADDING: &str = "0123456789abcdefghijklmnopqrstuvwxy";

/// A host's files, with a secret planted wherever one is stored or may have been pasted.
struct Host {
    folder: TempDir,
    key: String,
}

impl Host {
    fn new() -> Self {
        let key = rcgen::KeyPair::generate().unwrap().serialize_pem();
        let host = Self { folder: tempfile::tempdir().unwrap(), key };
        let (root, key) = (host.folder.path().display(), &host.key);
        let node = format!(
            "site = '{root}/site.yaml'\nstate = '{root}/state'\n# sluice1.PLANTED1{PADDING}\n"
        );
        let utf_16 = node.encode_utf16().flat_map(u16::to_le_bytes);
        fs::write(
            host.path("sluice.toml"),
            [0xff, 0xfe].into_iter().chain(utf_16).collect::<Vec<_>>(),
        )
        .unwrap();
        for (name, text) in [
            ("site.yaml", "bridges: [{name: web, description: 'password: PLANTED2'}]\n"),
            ("state/cluster/tls/member.key", key),
            ("state/cluster/tls/other.key", "PLANTED3"),
            ("state/cluster/store/cluster.redb", "PLANTED4"),
            (
                "state/cluster/audit.log",
                &format!("{{\"who\":\"sluice-api1.PLANTED5{PADDING}\"}}\n"),
            ),
            ("sluiced.log", &format!("started\n{key}authorization: Bearer PLANTED6\nstopped\n")),
            ("token", "PLANTED7"),
        ] {
            fs::create_dir_all(host.path(name).parent().unwrap()).unwrap();
            fs::write(host.path(name), text).unwrap();
        }
        host
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Runs the command in the folder, with no other program in `PATH`.
    fn bundle(&self, socket: &Path, arguments: &[&str]) -> Outcome {
        let mut command = command();
        command.current_dir(self.folder.path()).env("PATH", "/nonexistent");
        command.env("SLUICE_ENDPOINTS", format!("unix:{}", socket.display()));
        command.env("SLUICE_TOKEN_FILE", "token").env("ANYTHING", "PLANTED8");
        command.args(["support-bundle", "--config", "sluice.toml", "--log", "sluiced.log"]);
        command.args(arguments);
        finish(command, "")
    }

    /// Unpacks an archive into file contents, keyed by path relative to the archive's top folder.
    fn unpack(&self, name: &str) -> BTreeMap<String, String> {
        let mut archive = tar::Archive::new(GzDecoder::new(File::open(self.path(name)).unwrap()));
        let mut files = BTreeMap::new();
        for entry in archive.entries().unwrap() {
            let (mut entry, mut text) = (entry.unwrap(), String::new());
            entry.read_to_string(&mut text).unwrap();
            let path = entry.path().unwrap().display().to_string();
            files.insert(path.split_once('/').unwrap().1.to_owned(), text);
        }
        files
    }
}

#[test]
fn bundle_has_state_files_and_logs_but_no_secrets() {
    let (host, daemon) = (Host::new(), Daemon::start(Mode::Degraded));

    let outcome = host.bundle(&daemon.socket(), &["b.tar.gz"]);

    assert_eq!((outcome.code, outcome.stderr.as_str()), (0, ""));
    let files = host.unpack("b.tar.gz");
    for (name, expected) in [
        ("daemon/status.json", "\"conditions\""),
        ("daemon/drops.txt", "REASON"),
        ("files/sluice.toml", "# sluice1.[redacted]"),
        ("files/site.yaml", "name: web"),
        ("logs/audit.log", "\"who\""),
        ("logs/file-1.log", "started\n[redacted]\nauthorization: Bearer [redacted]\nstopped\n"),
        ("contents.txt", "journalctl is not installed"),
    ] {
        assert!(files[name].contains(expected), "{name}: {}", files[name]);
    }
    for (name, text) in &files {
        let mut secrets = host.key.lines().chain(["PLANTED"]);
        assert!(!secrets.any(|secret| text.contains(secret)), "{name}: {text}");
    }
    assert_eq!(fs::metadata(host.path("b.tar.gz")).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn bundle_without_daemon_has_files_and_lists_missing_parts() {
    let host = Host::new();

    let outcome = host.bundle(&host.path("nobody.sock"), &["-o", "name"]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    assert!(outcome.stdout.starts_with("sluice-support-"), "{}", outcome.stdout);
    let files = host.unpack(outcome.stdout.trim());
    assert!(files.contains_key("files/site.yaml") && !files.contains_key("daemon/status.txt"));
    let line = files["contents.txt"].lines().find(|line| line.starts_with("daemon/status.txt"));
    assert!(line.unwrap().ends_with("the socket does not exist"), "{line:?}");
}

#[test]
fn bundle_stops_querying_a_hung_daemon() {
    let (host, daemon) = (Host::new(), Daemon::start(Mode::Silent));

    let outcome = host.bundle(&daemon.socket(), &["b.tar.gz", "--timeout", "100ms"]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    assert!(daemon.requests().len() <= 3, "{:?}", daemon.requests());
    assert!(host.unpack("b.tar.gz").contains_key("files/sluice.toml"));
}

#[test]
fn bundle_rejects_existing_output_and_missing_log_file() {
    let host = Host::new();
    let socket = host.path("nobody.sock");

    assert_eq!(host.bundle(&socket, &["token"]).code, 4);
    assert_eq!(fs::read_to_string(host.path("token")).unwrap(), "PLANTED7");
    let mistyped = host.bundle(&socket, &["--log", "lgo"]);
    assert!(mistyped.code == 3 && mistyped.stderr.contains("lgo does not exist"), "{mistyped:?}");
}
