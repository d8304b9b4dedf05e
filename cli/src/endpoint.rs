//! The local endpoints of a gateway and of a witness, and which of them `sluice` uses by default.

use std::path::Path;

/// Socket of the local daemon.
const DEFAULT_ENDPOINT: &str = "unix:/run/sluice/sluiced.sock";
const WITNESS_ENDPOINT: &str = "unix:/run/sluice-witness/sluice.sock";

/// Looked for in place of the socket, because any user can see it.
const WITNESS_FOLDER: &str = "/run/sluice-witness";
/// Signs that this machine has a daemon, running or not.
const DAEMON_PATHS: [&str; 2] = ["/run/sluice", "/etc/sluice/sluice.toml"];

/// The endpoint to use if none is given. Beside a daemon that is merely stopped, the witness is never chosen: a command
/// such as `cluster join` would reach the wrong member.
pub(crate) fn local() -> &'static str {
    choose(|path| Path::new(path).exists())
}

fn choose(exists: impl Fn(&str) -> bool) -> &'static str {
    if exists(WITNESS_FOLDER) && !DAEMON_PATHS.into_iter().any(exists) {
        WITNESS_ENDPOINT
    } else {
        DEFAULT_ENDPOINT
    }
}

/// Returns the advice for an endpoint at which nothing answers.
pub(crate) fn remedy(endpoint: &str) -> &'static str {
    if endpoint == WITNESS_ENDPOINT {
        "start it with `systemctl start sluice-witness`"
    } else if endpoint.starts_with("unix:") {
        "start it with `systemctl start sluiced`, or `sluiced --config /etc/sluice/sluice.toml`\n  \
         on a new host, run `sluice host setup` first; on a witness, `systemctl start sluice-witness`"
    } else {
        "check on that host that sluiced runs, and that `api.listen` in its node file is this address"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn witness_is_the_default_only_on_a_machine_without_a_daemon() {
        let with = |paths: &[&str]| choose(|path| paths.contains(&path));

        assert_eq!(with(&[WITNESS_FOLDER]), WITNESS_ENDPOINT);
        assert_eq!(with(&[]), DEFAULT_ENDPOINT);
        for sign in DAEMON_PATHS {
            assert_eq!(with(&[WITNESS_FOLDER, sign]), DEFAULT_ENDPOINT);
        }
    }

    #[test]
    fn remedy_names_the_service_behind_the_endpoint() {
        assert!(remedy(DEFAULT_ENDPOINT).contains("start sluiced"));
        assert!(!remedy(WITNESS_ENDPOINT).contains("sluiced"));
        assert!(!remedy("https://gw-a:7443").contains("systemctl"));
    }
}
