//! Parses the node file's section `[ovsdb]`.

use std::net::SocketAddr;
use std::path::PathBuf;

use bridge_model::text::Quoted;

use super::reader::{Fields, MAX_SOCKET_PATH};

/// Address of the `hardware_vtep` database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OvsdbRemote {
    /// A Unix socket, written `unix:PATH`.
    Unix(PathBuf),
    /// A TCP socket, written `tcp:ADDRESS:PORT`.
    Tcp(SocketAddr),
}

impl Default for OvsdbRemote {
    fn default() -> Self {
        Self::Unix("/run/vtep/db.sock".into())
    }
}

pub(super) fn read(top: &Fields<'_, '_>) -> Option<OvsdbRemote> {
    const HELP: &str = "write a socket such as \"unix:/run/vtep/db.sock\" or \"tcp:10.0.0.1:6640\"";
    let section = top.table("ovsdb")?;
    let remote = section.parsed("remote", HELP, |text| {
        parse(text).map_err(|fault| format!("{} {fault}", Quoted(text)))
    });
    section.reject_unknown_keys();
    remote.map(|at| at.value)
}

fn parse(text: &str) -> Result<OvsdbRemote, &'static str> {
    match text.split_once(':') {
        Some(("unix", path)) if !path.starts_with('/') => Err("has no absolute path"),
        Some(("unix", path)) if path.len() > MAX_SOCKET_PATH => Err("is too long for a socket"),
        Some(("unix", path)) if path.contains(char::is_control) => Err("has a control character"),
        Some(("unix", path)) => Ok(OvsdbRemote::Unix(path.into())),
        Some(("tcp", address)) => match address.parse::<SocketAddr>() {
            Ok(address) if address.port() != 0 => Ok(OvsdbRemote::Tcp(address)),
            _ => Err("has no IP address and port"),
        },
        _ => Err("is neither unix: nor tcp:"),
    }
}
