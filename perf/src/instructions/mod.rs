//! Instructions per packet, counted by callgrind: the same on a busy machine as on an idle one, so a test can
//! hold them to a budget. They say nothing about cache misses; cycles are what the other benchmarks are for.
//!
//! Each scene runs in a process of its own under valgrind. That process calls the forwarder by functions named
//! `counted_forwarding`, and callgrind counts only what runs inside.

mod budget;
mod callgrind;
#[cfg(test)]
mod tests;

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::process::{Command, Output};

use ::fwd::mac::Isa;
use clap::ValueEnum;

use crate::fwd::flood::{self, Target};
use crate::fwd::hostile::{self, Neighbor};
use crate::fwd::tunnel::{self, Way, Wrapping};
use crate::fwd::{self, Direction, Order, SceneError};

pub use budget::{Budget, BudgetError, Verdict};
pub use callgrind::{Costs, Place};

/// What is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Scene {
    /// Trunk to access port: the tag comes off.
    VlanPop,
    /// Access port to trunk: the tag goes on.
    VlanPush,
    /// Trunk to access port, all from one station to one other.
    VlanTrain,
    /// Access port to a trunk on an aggregation: the flow is hashed, and the tag goes on.
    VlanLag,
    /// A VLAN into a VXLAN tunnel over IPv4.
    VxlanEncap,
    /// Out of the tunnel into the VLAN.
    VxlanDecap,
    /// A broadcast to eight ports.
    FloodPorts,
    /// A broadcast to eight tunnels.
    FloodTunnels,
    /// A frame between known stations, and a broadcast that storm control refuses.
    StormBroadcasts,
    /// A frame between known stations, and one between unknown ones that storm control refuses.
    StormSources,
}

/// Where a flood goes.
const COPIES: u16 = 8;
/// Bursts that are counted: enough for what happens once to vanish, few enough for valgrind.
const BURSTS: usize = 2048 / ::fwd::BURST;

impl Scene {
    /// As the command line and the budget call it.
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// Runs it; how many frames left while the forwarder was counted.
    pub fn run(self, isa: Isa) -> Result<u64, SceneError> {
        let vlan = |direction, stations| {
            fwd::count(fwd::Scene::new(stations, Order::Random, isa)?, direction, BURSTS)
        };
        let vxlan = |way| tunnel::count(Wrapping::VxlanV4, way, isa, BURSTS);
        let flood = |target| flood::count(target, COPIES, isa, BURSTS / usize::from(COPIES));
        match self {
            Self::VlanPop => vlan(Direction::TrunkToAccess, fwd::COUNTED_MACS),
            Self::VlanPush => vlan(Direction::AccessToTrunk, fwd::COUNTED_MACS),
            Self::VlanTrain => vlan(Direction::TrunkToAccess, 2),
            Self::VlanLag => {
                let scene = fwd::Scene::aggregated(fwd::COUNTED_MACS, isa)?;
                fwd::count(scene, Direction::AccessToTrunk, BURSTS)
            }
            Self::VxlanEncap => vxlan(Way::Encapsulate),
            Self::VxlanDecap => vxlan(Way::Decapsulate),
            Self::FloodPorts => flood(Target::Ports),
            Self::FloodTunnels => flood(Target::Tunnels),
            Self::StormBroadcasts => hostile::count(Neighbor::LimitedBroadcasts, isa, BURSTS),
            Self::StormSources => hostile::count(Neighbor::LimitedRandomSources, isa, BURSTS),
        }
    }
}

/// What a count came to.
#[derive(Clone, Debug)]
pub enum Count {
    /// Instructions, and by how many frames that left they are to be divided.
    Counted {
        /// Where they were spent.
        costs: Costs,
        /// Frames that left.
        frames: u64,
    },
    /// This machine cannot count here, for this reason.
    Skipped(String),
}

/// Why there is no count although there should be.
#[derive(Debug, thiserror::Error)]
pub enum CountError {
    /// Valgrind ran and the scene failed.
    #[error("{scene}, {kernel}: {said}")]
    Scene {
        /// Which.
        scene: String,
        /// The instruction set.
        kernel: String,
        /// What it said.
        said: String,
    },
    /// Files or processes.
    #[error("cannot run valgrind: {0}")]
    System(#[from] io::Error),
}

/// Counts a scene with an instruction set, by `program`, which is this one, under valgrind.
pub fn count(program: &Path, scene: Scene, kernel: &str) -> Result<Count, CountError> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("callgrind.out");
    let mut command = Command::new("valgrind");
    command.args([
        "--tool=callgrind",
        "--collect-atstart=no",
        "--toggle-collect=*counted_forwarding*",
    ]);
    command.args(["--compress-strings=no", "--compress-pos=no", "--dump-instr=yes"]);
    command.arg([OsStr::new("--callgrind-out-file="), file.as_os_str()].join(OsStr::new("")));
    command.arg(program).args(["count", &scene.name(), "--kernel", kernel]);
    let output = match command.output() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(Count::Skipped("valgrind is not installed".to_owned()));
        }
        output => output?,
    };
    if let Some(reason) = skip_reason(&output, kernel) {
        return Ok(Count::Skipped(reason));
    }
    let said = String::from_utf8_lossy(&output.stdout);
    let frames = said.trim().parse().ok().filter(|_| output.status.success());
    let costs = Costs::parse(&std::fs::read_to_string(&file).unwrap_or_default());
    match frames {
        Some(frames) if costs.total() > 0 => Ok(Count::Counted { costs, frames }),
        _ => {
            let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            Err(CountError::Scene { scene: scene.name(), kernel: kernel.to_owned(), said })
        }
    }
}

/// Exit code of a scene whose instruction set is not there.
pub const NO_SUCH_KERNEL: u8 = 3;

/// Valgrind shows a program a processor of its own, which lacks the newest instructions.
fn skip_reason(output: &Output, kernel: &str) -> Option<String> {
    if output.status.code() == Some(NO_SUCH_KERNEL.into()) {
        return Some(format!("valgrind has no {kernel} on this processor"));
    }
    let said = String::from_utf8_lossy(&output.stderr);
    said.contains("unrecognised instruction")
        .then(|| "valgrind does not know an instruction of this build".to_owned())
}
