//! Checks the TLS files of the node file's section `[ovsdb]`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::Path;

use super::{Context, Findings};
use crate::node::OvsdbRemote;

/// Warns of each file that cannot be opened. The daemon starts without them, and reads them for every connection.
pub(super) fn check(context: &Context<'_>, findings: &mut Findings) {
    let files: BTreeSet<_> = context.node.ovsdb.iter().flat_map(OvsdbRemote::key_files).collect();
    for (key, path) in files {
        let Err(error) = open(&context.host.root.path(path)) else { continue };
        let fix = format!("set ovsdb.{key} to a PEM file that the daemon's user can read");
        let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
        let fix = if is_denied { context.permission_fix(fix) } else { fix };
        findings.warn("OVSDB", format!("cannot read {}: {error}", path.display()), fix);
    }
}

fn open(path: &Path) -> io::Result<File> {
    // Opening a FIFO would block.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    File::open(path)
}
