//! `sluiced --test-ports`: tests two ports on behalf of `sluice host test`, which does not link DPDK.

use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use nic_test::TestError;
use pmd_config::check::Severity;
use pmd_config::node::NodeFile;
use pmd_config::spare::SpareError;

use crate::startup::exit::{Exit, FatalError};
use crate::startup::node_file;

/// Runs the test, and prints its report.
///
/// # Errors
/// The test could not begin, or was interrupted.
pub fn run(config: &Path, ports: [&str; 2], duration: Duration) -> Result<Exit, FatalError> {
    // Other users cannot see which processes use a NIC.
    if !nix::unistd::geteuid().is_root() {
        return Err(FatalError::new(Exit::Denied, &"only root can test ports: use sudo"));
    }
    let node = match node_file::read(config) {
        Ok(configured) => configured.merged(),
        Err(error)
            if error.exit == Exit::NotFound && config == Path::new(NodeFile::DEFAULT_PATH) =>
        {
            NodeFile::parse(NodeFile::DEFAULT_PATH, "").map_err(|_| error)?
        }
        Err(error) => return Err(error),
    };
    let findings = nic_test::run(&node, &node_file::probe(), ports, duration).map_err(|why| {
        let exit = match why {
            TestError::Spare(SpareError::Unknown(_)) => Exit::NotFound,
            TestError::Spare(SpareError::InUse { .. }) => Exit::Conflict,
            TestError::NotReady(_) => Exit::Problems,
            _ => Exit::Error,
        };
        FatalError::new(exit, &why)
    })?;
    writeln!(io::stdout(), "{}", serde_json::json!({ "findings": findings }))
        .map_err(|why| FatalError::new(Exit::Error, &why))?;
    let has_failed = findings.iter().any(|finding| finding.severity == Severity::Fail);
    Ok(if has_failed { Exit::Problems } else { Exit::Ok })
}
