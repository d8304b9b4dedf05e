//! `sluiced --reset-cluster`: finds this host's files, and keeps a daemon from running while they are moved.

use std::io::ErrorKind;
use std::path::Path;

use cluster::host::reset::{self, ResetError};
use pmd_config::instance::{InstanceError, InstanceLock};

use crate::drivers::site_store::CLUSTER_FOLDER;
use crate::startup::args::Reset;
use crate::startup::exit::{Exit, FatalError};
use crate::startup::node_file;
use crate::state::clock::Clock;

/// Resets the host of the node file, and returns the report.
pub fn run(node_path: &Path, given: &Reset) -> Result<String, FatalError> {
    let node = node_file::read(node_path)?.merged();
    if matches!(node.state.try_exists(), Ok(false)) {
        return Err(fatal(&ResetError::NoState(node.state)));
    }
    let _lock = InstanceLock::take(&node).map_err(|why| match why {
        InstanceError::Running { path, .. } => fatal(&ResetError::Running(path)),
        InstanceError::Open { path, source } => fatal(&ResetError::Io { path, source }),
    })?;
    if given.keep_site && !node.site.is_file() {
        let why = format!(
            "{}: there is no site file to keep: put the output of `sluice export` there, or leave out --keep-site",
            node.site.display()
        );
        return Err(FatalError::new(Exit::NotFound, &why));
    }
    let site = (!given.keep_site).then_some(node.site.as_path());
    reset::run(&node.state.join(CLUSTER_FOLDER), site, Clock::start().wall())
        .map_err(|why| fatal(&why))
}

fn fatal(why: &ResetError) -> FatalError {
    let exit = match why {
        ResetError::Running(_) => Exit::Conflict,
        ResetError::NoState(_) => Exit::NotFound,
        ResetError::Io { source, .. } if source.kind() == ErrorKind::PermissionDenied => {
            Exit::Denied
        }
        ResetError::Io { .. } => Exit::Error,
    };
    FatalError::new(exit, why)
}
