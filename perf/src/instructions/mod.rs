//! Instructions per packet, counted by callgrind. The count does not depend on machine load, so a test can enforce a
//! budget. Cache misses and mispredictions can be simulated too, and have no budget.
//!
//! Each benchmark scenario runs in a process of its own under valgrind. That process calls the forwarder through
//! functions named `counted_forwarding`, and callgrind counts only what runs inside them. `worker-ethdev` is the
//! program of `perf/worker` instead, in which the worker's loop is counted.

mod budget;
mod callgrind;
#[cfg(test)]
mod tests;

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::process::{Command, Output};

use ::fwd::mac::Isa;
use bridge_model::topology::IpFamily;
use clap::ValueEnum;

use crate::fwd::flood::{self, Target};
use crate::fwd::hostile::{self, Neighbor};
use crate::fwd::tunnel::{self, Operation, Setup};
use crate::fwd::{self, Direction, Order, SceneError};

pub use budget::{Budget, BudgetError, Verdict};
pub use callgrind::{Costs, Event, FunctionCost};

/// The scenes whose instructions are counted.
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
    /// As vlan-push, through a source guard with one IPv4 address.
    #[value(name = "guard-1")]
    Guard1,
    /// The same with 100 addresses, which all send.
    #[value(name = "guard-100")]
    Guard100,
    /// The same over IPv6.
    GuardV6,
    /// As vlan-pop, through a VLAN link's source guard with 100 IPv4 addresses.
    GuardLink,
    /// A VLAN into a VXLAN tunnel over IPv4.
    VxlanEncap,
    /// Out of the tunnel into the VLAN.
    VxlanDecap,
    /// As vxlan-encap, with 50 interleaved peers and UDP checksums.
    PeersEncap,
    /// As vxlan-decap, with 50 interleaved peers and UDP checksums.
    PeersDecap,
    /// A redundant gateway, both directions: 50 peers that send UDP checksums, IMIX, IPv4 and IPv6 inside.
    #[value(name = "gateway-50")]
    Gateway50,
    /// The same with 1000 peers.
    #[value(name = "gateway-1000")]
    Gateway1000,
    /// As gateway-50, as the DF of an MLAG, which filters the copies of flooded unicast.
    GatewayMlag,
    /// Both directions with 50 peers, over IPv6.
    UnderlayV6,
    /// Both directions with 50 peers that send UDP checksums, over a LAG of two links.
    UnderlayLag,
    /// The same over two routed uplinks.
    UnderlayEcmp,
    /// A broadcast to eight ports.
    FloodPorts,
    /// A broadcast to eight tunnels.
    FloodTunnels,
    /// A broadcast to 50 tunnels.
    FloodPeers,
    /// Unicast into 200 tunnels on a saturated worker, with its share of a multicast stream to all of them.
    FloodStream,
    /// A frame between known stations, and a broadcast that storm control refuses.
    StormBroadcasts,
    /// A frame between known stations, and one between unknown ones that storm control refuses.
    StormSources,
    /// As gateway-mlag, through the whole worker on a DPDK driver. Shared libraries, such as the driver, do not count.
    WorkerEthdev,
}

/// Number of destinations in the flooding benchmarks.
const COPIES: u16 = 8;
/// Number of bursts counted: enough to amortise one-time costs, and few enough for valgrind.
const BURSTS: usize = 2048 / ::fwd::BURST;

impl Scene {
    /// Returns the name used on the command line and in the budget.
    pub fn name(self) -> String {
        self.to_possible_value().map_or_default(|value| value.get_name().to_owned())
    }

    /// Runs the benchmark scenario, and returns the number of frames sent while instructions were counted.
    pub fn run(self, isa: Isa) -> Result<u64, SceneError> {
        let vlan = |direction, macs| {
            fwd::count(fwd::Scene::new(macs, Order::Random, isa)?, direction, BURSTS)
        };
        let vxlan = |setup, operation| tunnel::count(setup, operation, isa, BURSTS);
        let flood = |target| flood::count(target, COPIES, isa, BURSTS / usize::from(COPIES));
        let guard =
            |direction, family, count| fwd::guard::count(direction, family, count, isa, BURSTS);
        match self {
            Self::VlanPop => vlan(Direction::TrunkToAccess, fwd::COUNTED_MACS),
            Self::VlanPush => vlan(Direction::AccessToTrunk, fwd::COUNTED_MACS),
            Self::VlanTrain => vlan(Direction::TrunkToAccess, 2),
            Self::VlanLag => {
                let scene = fwd::Scene::with_lag(fwd::COUNTED_MACS, isa)?;
                fwd::count(scene, Direction::AccessToTrunk, BURSTS)
            }
            Self::Guard1 => guard(Direction::AccessToTrunk, IpFamily::V4, 1),
            Self::Guard100 => guard(Direction::AccessToTrunk, IpFamily::V4, 100),
            Self::GuardV6 => guard(Direction::AccessToTrunk, IpFamily::V6, 100),
            Self::GuardLink => guard(Direction::TrunkToAccess, IpFamily::V4, 100),
            Self::VxlanEncap => vxlan(Setup::ONE_PEER, Operation::Encapsulate),
            Self::VxlanDecap => vxlan(Setup::ONE_PEER, Operation::Decapsulate),
            Self::PeersEncap => vxlan(Setup::PEERS, Operation::Encapsulate),
            Self::PeersDecap => vxlan(Setup::PEERS, Operation::Decapsulate),
            Self::Gateway50 => vxlan(Setup::GATEWAY_50, Operation::Both),
            Self::Gateway1000 => vxlan(Setup::GATEWAY_1000, Operation::Both),
            Self::GatewayMlag => vxlan(Setup::GATEWAY_MLAG, Operation::Both),
            Self::UnderlayV6 => vxlan(Setup::UNDERLAY_V6, Operation::Both),
            Self::UnderlayLag => vxlan(Setup::UNDERLAY_LAG, Operation::Both),
            Self::UnderlayEcmp => vxlan(Setup::UNDERLAY_ECMP, Operation::Both),
            Self::FloodPorts => flood(Target::Ports),
            Self::FloodTunnels => flood(Target::Tunnels),
            Self::FloodPeers => flood::count(Target::Tunnels, Setup::PEERS.peers, isa, 1),
            Self::FloodStream => fwd::stream::count(200, isa, 100),
            Self::StormBroadcasts => hostile::count(Neighbor::LimitedBroadcasts, isa, BURSTS),
            Self::StormSources => hostile::count(Neighbor::LimitedRandomSources, isa, BURSTS),
            Self::WorkerEthdev => Err(SceneError::NeedsDpdk),
        }
    }
}

/// Result of counting the instructions of one benchmark scenario.
#[derive(Clone, Debug)]
pub enum Count {
    /// The instructions executed, and the number of frames to divide them by.
    Counted {
        /// Instruction costs by address.
        costs: Costs,
        /// Number of frames sent.
        frames: u64,
    },
    /// The benchmark scenario cannot be counted on this machine, for the given reason.
    Skipped(String),
}

/// Errors in counting the instructions of a benchmark scenario.
#[derive(Debug, thiserror::Error)]
pub enum CountError {
    /// Valgrind ran, but the benchmark scenario failed.
    #[error("{scene}, {kernel}: {said}")]
    Scene {
        /// The benchmark scenario's name.
        scene: String,
        /// The instruction set.
        kernel: String,
        /// The stderr output of valgrind and the benchmark process.
        said: String,
    },
    /// An I/O error in running valgrind.
    #[error("cannot run valgrind: {0}")]
    System(#[from] io::Error),
}

/// Counts a benchmark scenario's events by running `program`, this executable, under valgrind.
pub fn count(
    program: &Path,
    scene: Scene,
    kernel: &str,
    event: Event,
) -> Result<Count, CountError> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("callgrind.out");
    let mut command = Command::new("valgrind");
    command.args(["--tool=callgrind", "--collect-atstart=no"]);
    command.args(["--compress-strings=no", "--compress-pos=no", "--dump-instr=yes"]);
    command.args(event.option());
    command.arg([OsStr::new("--callgrind-out-file="), file.as_os_str()].join(OsStr::new("")));
    if scene == Scene::WorkerEthdev {
        // Without fair turns, the polling worker would keep the thread that stops it from running.
        command.args(["--fair-sched=yes", "--toggle-collect=*fwd_worker::run::Loop*::run"]);
        command.arg(program.with_file_name("sluice-perf-worker")).arg(kernel);
    } else {
        command.arg("--toggle-collect=*counted_forwarding*");
        command.arg(program).args(["count", &scene.name(), "--kernel", kernel]);
    }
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
    let mut costs = Costs::parse(&std::fs::read_to_string(&file).unwrap_or_default(), event);
    if scene == Scene::WorkerEthdev {
        // The driver's instructions depend on the release of DPDK that is installed.
        costs.remove_libraries();
    }
    match frames {
        Some(frames) if costs.total() > 0 => Ok(Count::Counted { costs, frames }),
        _ => {
            let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            Err(CountError::Scene { scene: scene.name(), kernel: kernel.to_owned(), said })
        }
    }
}

/// Exit code of the benchmark process if the requested instruction set is unavailable.
pub const NO_SUCH_KERNEL: u8 = 3;

/// Returns a reason to skip the benchmark scenario if valgrind's emulated CPU lacks its instructions.
fn skip_reason(output: &Output, kernel: &str) -> Option<String> {
    if output.status.code() == Some(NO_SUCH_KERNEL.into()) {
        return Some(format!("valgrind has no {kernel} on this processor"));
    }
    let said = String::from_utf8_lossy(&output.stderr);
    said.contains("unrecognised instruction")
        .then(|| "valgrind does not know an instruction of this build".to_owned())
}
