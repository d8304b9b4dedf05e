//! `sluice host test`: tries what Sluice relies on, on two ports that are cabled to each other.
//!
//! The ports are opened by the daemon's own code, so a result holds for the daemon too. The test binds no driver and
//! reserves no hugepage, and closing a port restores the settings of its kernel interface.

mod checks;
mod frames;
mod link_remedy;
mod load;
mod port;
mod suite;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pmd_config::bring_up::{BringUpError, Runtime};
use pmd_config::check::{Finding, NotReady, check};
use pmd_config::instance::{InstanceError, InstanceLock};
use pmd_config::node::{Interface, Kind, NodeFile};
use pmd_config::probe::Host;
use pmd_config::spare::{self, SpareError};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

const STANDARD_MTU: u16 = 1500;
const JUMBO_MTU: u16 = 9000;

/// Why the test has no report.
#[derive(Debug, thiserror::Error)]
pub enum TestError {
    #[error(transparent)]
    Spare(#[from] SpareError),
    #[error("both names mean the same port; name the two ends of the cable")]
    SamePort,
    #[error(transparent)]
    NotReady(#[from] NotReady),
    #[error(transparent)]
    Instance(#[from] InstanceError),
    #[error(transparent)]
    BringUp(#[from] BringUpError),
    #[error("cannot prepare the test: {0}")]
    Prepare(#[from] std::io::Error),
    #[error("the test was interrupted")]
    Interrupted,
}

/// Tests the two ports with these names, measuring each rate for `duration`. Starts DPDK, so it runs once per process.
pub fn run(
    node: &NodeFile,
    host: &Host,
    names: [&str; 2],
    duration: Duration,
) -> Result<Vec<Finding>, TestError> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGHUP, SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&stop))?;
    }
    let folder = tempfile::tempdir()?;
    let node = test_node(node, host, names, folder.path())?;
    let lock = InstanceLock::take(&node)?;
    let runtime = Runtime::start(check(&node, host).into_plan()?, &lock)?;
    if let Some(cpu) = runtime.plan.workers.first().and_then(|worker| worker.cpu.try_into().ok()) {
        // The test works on any CPU, but that of a worker is on the NIC's NUMA node.
        let _ = rte_rs::set_affinity(&[cpu]);
    }
    let findings =
        suite::run(&port::Bench { runtime: &runtime, names, stop: &stop }, host, duration);
    // An empty runtime folder of DPDK's that stays behind is no reason to lose the report.
    drop(lock.clean_up(&node, &runtime.plan.file_prefix, &host.environment));
    if stop.load(Ordering::Relaxed) { Err(TestError::Interrupted) } else { Ok(findings) }
}

/// Returns a node file with only the two ports, and with all its files in `folder`.
fn test_node(
    node: &NodeFile,
    host: &Host,
    names: [&str; 2],
    folder: &Path,
) -> Result<NodeFile, TestError> {
    const TEXT: &str = "name = 'test'\nworkers = 1\ninterfaces.first.kind = 'null'\ninterfaces.second.kind = 'null'";
    let mut test = NodeFile::parse(&node.source, TEXT)
        .map_err(|why| std::io::Error::other(why.to_string()))?;
    (test.state, test.control_socket) = (folder.to_owned(), folder.join("socket"));
    for (interface, name) in test.interfaces.iter_mut().zip(names) {
        let (kind, nic) = spare::find(node, host, name)?;
        // The MTU sizes the buffers. XDP has no jumbo frames.
        let mtu = if matches!(kind, Kind::AfXdp { .. }) { STANDARD_MTU } else { JUMBO_MTU };
        let name = name.parse().unwrap_or_else(|_| interface.name.clone());
        *interface = Interface { name, mtu, takes_link_mtu: false, kind, nic };
    }
    if test.interfaces[0].kind == test.interfaces[1].kind {
        Err(TestError::SamePort)
    } else {
        Ok(test)
    }
}
