//! Parses the node file's section `[ovsdb]`.

use std::net::SocketAddr;
use std::path::PathBuf;

use bridge_model::text::Quoted;

use super::reader::{At, Fields, MAX_SOCKET_PATH};

const SCHEMES: [&str; 3] = ["unix:", "tcp:", "ssl:"];
const KEY_FILES: [&str; 3] = ["private_key", "certificate", "ca_cert"];

/// Address of a server of the `hardware_vtep` database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OvsdbRemote {
    /// A Unix socket, written `unix:PATH`.
    Unix(PathBuf),
    /// A TCP socket, written `tcp:ADDRESS:PORT`.
    Tcp(SocketAddr),
    /// TLS, written `ssl:ADDRESS:PORT`, with the files of the private key, the certificate and the CA's certificate.
    Ssl(SocketAddr, [PathBuf; 3]),
}

impl OvsdbRemote {
    /// Returns the TLS files, each with its key in the node file.
    pub(crate) fn key_files(&self) -> Vec<(&'static str, &PathBuf)> {
        match self {
            Self::Ssl(_, files) => KEY_FILES.into_iter().zip(files).collect(),
            Self::Unix(_) | Self::Tcp(_) => Vec::new(),
        }
    }
}

impl Default for OvsdbRemote {
    fn default() -> Self {
        Self::Unix("/run/vtep/db.sock".into())
    }
}

/// Returns the servers, at least one.
pub(super) fn read(top: &Fields<'_, '_>) -> Option<Vec<OvsdbRemote>> {
    const HELP: &str =
        r#"write "unix:/run/vtep/db.sock", "tcp:10.0.0.1:6640" or "ssl:10.0.0.1:6640""#;
    let section = top.table("ovsdb")?;
    let files = KEY_FILES.map(|key| section.absolute_path(key, &format!("/etc/sluice/{key}.pem")));
    // A file that is missing or invalid has an error of its own, so its empty path is never used.
    let files = files.map(|file| file.map_or_default(|at| at.value));
    let remotes = section.parsed("remote", HELP, |text| {
        let parse_one =
            |one| parse(one, &files).map_err(|fault| format!("{} {fault}", Quoted(one)));
        split(text).into_iter().map(parse_one).collect::<Result<Vec<_>, _>>()
    });
    section.reject_unknown_keys();
    let At { value: remotes, span } = remotes?;
    let missing: Vec<_> = KEY_FILES.into_iter().filter(|key| !section.has(key)).collect();
    if !missing.is_empty() && remotes.iter().any(|one| matches!(one, OvsdbRemote::Ssl(..))) {
        let message = format!("ovsdb.remote: ssl: needs {}", missing.join(", "));
        section.error(span, message, "add each to [ovsdb], with the absolute path of a PEM file");
    }
    Some(remotes)
}

/// Splits a list at each comma that a scheme follows. A path may contain other commas.
fn split(mut text: &str) -> Vec<&str> {
    let has_scheme = |rest: &str| SCHEMES.iter().any(|one| rest.trim_start().starts_with(one));
    let mut parts = Vec::new();
    while let Some((at, _)) = text.match_indices(',').find(|(at, _)| has_scheme(&text[at + 1..])) {
        parts.push(&text[..at]);
        text = text[at + 1..].trim_start();
    }
    parts.push(text);
    parts
}

fn parse(text: &str, files: &[PathBuf; 3]) -> Result<OvsdbRemote, &'static str> {
    let socket = |text: &str| {
        let address = text.parse::<SocketAddr>().ok().filter(|address| address.port() != 0);
        address.ok_or("needs a numeric IP address and a port")
    };
    match text.split_once(':') {
        Some(("unix", path)) if !path.starts_with('/') => Err("has no absolute path"),
        Some(("unix", path)) if path.len() > MAX_SOCKET_PATH => Err("is too long for a socket"),
        Some(("unix", path)) if path.contains(char::is_control) => Err("has a control character"),
        Some(("unix", path)) => Ok(OvsdbRemote::Unix(path.into())),
        Some(("tcp", address)) => socket(address).map(OvsdbRemote::Tcp),
        Some(("ssl", address)) => Ok(OvsdbRemote::Ssl(socket(address)?, files.clone())),
        _ => Err("is not unix:, tcp: or ssl:"),
    }
}
