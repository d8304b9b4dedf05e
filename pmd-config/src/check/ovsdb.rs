//! Checks the TLS files of the node file's section `[ovsdb]`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use super::{Context, Findings};
use crate::node::OvsdbRemote;

/// Number of bytes at the start of a file that are searched for a PEM block.
const SEARCHED_BYTES: u64 = 1 << 20;

/// Warns of each file that is unreadable or of the wrong kind. The daemon starts without them, and reads them for every
/// connection.
pub(super) fn check(context: &Context<'_>, findings: &mut Findings) {
    let files: BTreeSet<_> = context.node.ovsdb.iter().flat_map(OvsdbRemote::key_files).collect();
    for (key, path) in files {
        let label = if key == "private_key" { "PRIVATE KEY" } else { "CERTIFICATE" };
        let Err(error) = find_pem_block(&context.host.root.path(path), label) else { continue };
        let fix = format!("set ovsdb.{key} to a PEM file that the daemon's user can read");
        let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
        let fix = if is_denied { context.permission_fix(fix) } else { fix };
        findings.warn("OVSDB", format!("cannot use {}: {error}", path.display()), fix);
    }
}

/// Fails unless the file has a block whose label ends in `label`, as `RSA PRIVATE KEY` does.
fn find_pem_block(path: &Path, label: &str) -> io::Result<()> {
    // Opening a FIFO would block.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    File::open(path)?.take(SEARCHED_BYTES).read_to_end(&mut bytes)?;
    if String::from_utf8_lossy(&bytes).contains(&format!(" {label}-----")) {
        return Ok(());
    }
    Err(io::Error::other(format!("it has no PEM block of type {label}")))
}
