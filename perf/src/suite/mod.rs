//! Runs the rows of the benchmark suite in sequence, and writes `result.json`, `figures.csv`, `figures.md`,
//! `report.html` and `summary.svg` into one folder.
//!
//! A row that cannot run records the reason, and the others continue. The files are rewritten after each row, so that
//! an interrupted run keeps its results.

pub mod csv;
mod external;
pub mod figure;
mod gateway;
mod in_process;
mod memif;
#[cfg(test)]
mod tests;
mod update;

use std::fs;
use std::io;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use ::fwd::mac::Isa;

use self::figure::{Ending, Figure, Row, RunResult, Size, Status};
pub use self::gateway::cases;
pub use self::update::UpdateError;
use crate::clock::{self, Clock};
use crate::fwd::{Effort, SceneError};
use crate::manifest::Manifest;
use crate::page;
use crate::peers::{self, PeersError};

/// Options of a suite run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// How thorough the run is: smoke, quick or full.
    pub size: Size,
    /// IDs of the benchmarks to run, such as `P1`; empty means all.
    pub rows: Vec<String>,
    /// Names of the cases of P15 to P19 to run; empty means all.
    pub cases: Vec<String>,
    /// Number of paired rounds of the rows with whole daemons, instead of the number that goes with `size`.
    pub rounds: Option<NonZeroUsize>,
    /// Whether memif devices get a continuous stream instead of prefilled rings.
    pub is_continuous: bool,
    /// Whether the folder's earlier figures are kept, except for those that are measured again.
    pub is_update: bool,
    /// The built-in devices to measure; empty means all.
    pub devices: Vec<String>,
    /// Programs that run more devices to compare with.
    pub peers: Vec<PathBuf>,
    /// Path of `sluiced`, for the rows that need the whole daemon.
    pub sluiced: Option<PathBuf>,
    /// Path of `sluice-loadgen`.
    pub generator: Option<PathBuf>,
    /// Path of `scripts/bench`, which runs the rows that need a cluster or a lab.
    pub bench: Option<PathBuf>,
    /// The CPU that the generator polls on, and that of the device under test.
    pub cpus: [u32; 2],
}

impl Plan {
    /// Whether the benchmark with this ID is selected.
    pub fn includes(&self, id: &str) -> bool {
        self.rows.is_empty() || self.rows.iter().any(|row| row == id)
    }

    fn includes_case(&self, name: &str) -> bool {
        self.cases.is_empty() || self.cases.iter().any(|case| case == name)
    }
}

/// The reason why a run did not begin, or could not record its results.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The folder cannot be written to.
    #[error(transparent)]
    Write(#[from] io::Error),
    /// `--update` is refused.
    #[error(transparent)]
    Update(#[from] UpdateError),
}

/// The reason why a benchmark produced no results.
#[derive(Debug, thiserror::Error)]
enum RowError {
    /// Something is missing on this machine.
    #[error("{0}")]
    Unavailable(String),
    #[error(transparent)]
    Scene(#[from] SceneError),
    #[error(transparent)]
    Peers(#[from] PeersError),
    /// An external benchmark program failed.
    #[error("{0}")]
    Program(String),
    /// The benchmark failed, but has figures that are worth keeping.
    #[error("{0}")]
    WithFigures(String, Vec<Figure>),
}

type Figures = Result<Vec<Figure>, RowError>;

/// Definition of one benchmark (row) of the suite.
struct Spec {
    id: &'static str,
    question: &'static str,
    method: &'static str,
    run: fn(&Context<'_>) -> Figures,
}

/// Settings passed to each benchmark.
struct Context<'a> {
    plan: &'a Plan,
    isa: Isa,
    progress: &'a dyn Fn(&str),
}

impl Context<'_> {
    /// Returns `smoke`, `quick` or `full`, according to the kind of run.
    const fn size(&self, smoke: usize, quick: usize, full: usize) -> usize {
        match self.plan.size {
            Size::Smoke => smoke,
            Size::Quick => quick,
            Size::Full => full,
        }
    }

    /// Returns the effort for the in-process benchmarks.
    const fn effort(&self) -> Effort {
        Effort { runs: self.size(2, 11, 41), bursts: self.size(16, 1024, 4096) }
    }

    /// Returns a prefix of `all`: one item in a smoke run, `quick` items in a quick run, or all in a full run.
    fn subset<'t, T>(&self, all: &'t [T], quick: usize) -> &'t [T] {
        let count = self.size(1, quick, all.len()).min(all.len());
        all.get(..count).unwrap_or(all)
    }
}

const SPECS: [Spec; 21] = [
    Spec {
        id: "P1",
        question: "How fast does one core bridge VLANs, beside its peers?",
        method: peers::METHOD,
        run: memif::beside_peers,
    },
    Spec {
        id: "P2",
        question: "What does a larger MAC table cost?",
        method: "In process, one core, no device: a source writes frames of 64 octets, the real burst function forwards \
                 them 64 at a time, a sink takes them back; every frame has to leave where it should. The same loop \
                 without the forwarder is the empty loop, which is never subtracted.",
        run: in_process::mac_counts,
    },
    Spec {
        id: "P3",
        question: "What do VLANs cost that lead into VXLAN tunnels, and back?",
        method: "A bridge and a VNI for each VLAN. Rates and ratios over memif as P1, one way. Cycles in process \
                 as P2, with UDP in the frames and next hops resolved.",
        run: memif::tunnels,
    },
    Spec {
        id: "P4",
        question: "How fast are broadcasts copied to many ports and many tunnels?",
        method: "In process as P2. Exactly one payload copy may be made for every place but the last. The empty loop \
                 makes the same copies without the forwarder.",
        run: in_process::floods,
    },
    Spec {
        id: "P5",
        question: "How many new stations per second are learned before the first flood, and how many have room?",
        method: "RFC 2889, 5.7 and 5.8, in process, two threads: frames of new stations come evenly paced while a learner \
                 runs beside the worker as in the daemon; then each station is sent a frame, and none may be flooded. \
                 The highest such rate is searched by halving. Capacity is that of the smallest table.",
        run: in_process::learning,
    },
    Spec {
        id: "P6",
        question: "Do two workers forward twice as much as one?",
        method: "In process, a thread for each worker, one MAC table for both, learning on. One alone and both at once \
                 in turns; of each the middle batch of 512 frames counts, so that a neighbour on the core does not.",
        run: in_process::scaling,
    },
    Spec {
        id: "P7",
        question: "How long does a frame take, at which load?",
        method: "As P1, VLAN to access port and back. The zero-loss rate is searched by halving; then frames \
                 leave evenly paced at a part of it. Latency counts from when a frame was due, so one that had to wait \
                 in the generator has waited.",
        run: memif::latency,
    },
    Spec {
        id: "P8",
        question: "Is anything lost while the configuration changes under full load?",
        method: "In process: a worker forwards without a pause while another thread compiles and publishes the change, as \
                 the daemon does. Every frame has to leave by the interface that it should leave by. The time counts \
                 from the request until the worker forwards by the new tables.",
        run: in_process::changes,
    },
    Spec {
        id: "P9",
        question: "When can a host use a station that another one has learned?",
        method: "Three daemons on this machine with stores on its disk; frames come by a packet socket.",
        run: external::mac_sync,
    },
    Spec {
        id: "P10",
        question: "For how long is traffic interrupted when something fails?",
        method: "Two gateways and a witness in network namespaces, numbered broadcasts and unicasts both ways; the longest \
                 time without delivery, and frames that came twice.",
        run: external::failures,
    },
    Spec {
        id: "P11",
        question: "What does good traffic keep beside an attacker who never pauses?",
        method: "In process: two ports are polled in turn, and one of them is the attacker's. The rate of the good port, \
                 compared with a neighbour who sends as many ordinary frames. Beside multicast, 4 million unicast and \
                 89,000 multicast frames a second share a simulated receive ring of 1024.",
        run: in_process::attacks,
    },
    Spec {
        id: "P12",
        question: "How soon are new VLANs programmed on every host?",
        method: "Three daemons on this machine with stores on its disk, asked by gRPC as any client asks; until the workers \
                 of all three run the last revision.",
        run: external::links,
    },
    Spec {
        id: "P13",
        question: "How fast are frames of real sizes bridged?",
        method: "As P1 and P3, with IMIX (64, 570 and 1518 bytes, 7 : 4 : 1) and with packets of 1500 bytes. Headers and length \
                 of every frame are verified, and the payload of one long frame in a hundred.",
        run: memif::sizes,
    },
    Spec {
        id: "P14",
        question: "What does redundancy cost?",
        method: "As P1, with the trunk on an MLAG of two gateways that hold leases, beside a witness. The generator is the LACP \
                 partner of one link, and the other gateway's link is down. The other two members share the generator's core.",
        run: memif::redundant,
    },
    Spec {
        id: "P15",
        question: "How fast is one core of a redundant gateway on the traffic of hypervisors?",
        method: "Two processes joined by memif links, no network card: the generator polls on one core, the device on the \
                 other, and the devices take turns. IMIX goes from 20 VLANs of a trunk into VXLAN and back at once, with \
                 IPv4 and IPv6 inside, MACs and peers in random order, and UDP checksums from the peers. Sluice's trunk is \
                 on an MLAG with leases; the other switches have a plain trunk. testpmd in io mode looks at no frame: it \
                 is what DPDK's driver costs. Devices use zero copy, except without hugepages and in the case with \
                 copies, which is Sluice's default. Order and length of every frame are verified, and one batch in eight \
                 in full. A rate is the speed at which a device empties rings that were filled beforehand, both \
                 directions together. Turns last 50 ms. \
                 Ratios are between measurements of one round.",
        run: |context| gateway::rates(context, "P15"),
    },
    Spec {
        id: "P16",
        question: "What do an IPv6 underlay, two uplinks and flooding cost?",
        method: "As P15, on a plain trunk. Over IPv6 the device also computes UDP checksums. With two uplinks it spreads \
                 flows over both, and receives on one. Broadcasts have 64 bytes and go one way; the rate counts their \
                 copies, 50 of each.",
        run: |context| gateway::rates(context, "P16"),
    },
    Spec {
        id: "P17",
        question: "How fast is each kind of traffic alone?",
        method: "As P15, on a plain trunk, with frames of 64 bytes unless stated. Between a VLAN and an access port they go \
                 both ways, into or out of VXLAN one way. Half of the MACs are on each side.",
        run: |context| gateway::rates(context, "P17"),
    },
    Spec {
        id: "P18",
        question: "How long does a frame take, beside the peers?",
        method: "The traffic of P15 with 50 peers, on a plain trunk. A rate counts as without loss if, in one of three trials \
                 of 100 ms, every frame arrives and the generator ends at most 1 ms behind. Each device is then loaded \
                 with a part of its own rate. Latency counts from when a frame was due, and a percentile is the median of \
                 nine runs of 100 ms, so that a stall of the machine spoils only one.",
        run: gateway::latency,
    },
    Spec {
        id: "P19",
        question: "How fast is one core through a driver of DPDK, as the frames of a NIC come?",
        method: "As P15 and P17, and every device uses DPDK's driver net_memif, so that only the switches differ. Its MTU \
                 is 1500, so the longest frames of IMIX have 1468 bytes. testpmd in macswap mode adds one write to each \
                 frame. VPP needs its DPDK plugin, and runs only the case with copies.",
        run: |context| gateway::rates(context, "P19"),
    },
    Spec {
        id: "stages",
        question: "Where do the cycles of a frame go?",
        method: "In process as P2 and P3 (VXLAN over IPv4, 100 VLANs), with the clock read after each stage of each burst. \
                 That costs a cycle or two a frame and stage, and keeps stages from overlapping: their sum is more than \
                 the whole.",
        run: in_process::stages,
    },
    Spec {
        id: "ablation",
        question: "What is each choice of the design worth?",
        method: "In process as P2, from the trunk to the access port. One thing is changed at a time, and all variants take \
                 turns.",
        run: in_process::variants,
    },
];

/// The IDs of all benchmarks of the suite.
pub fn rows() -> impl Iterator<Item = &'static str> {
    SPECS.iter().map(|spec| spec.id)
}

/// Runs the rows of a plan. `progress` is called with a message before each step.
///
/// # Errors
/// The folder cannot be written to, or has no result that this run can update.
pub fn run(plan: &Plan, folder: &Path, progress: &dyn Fn(&str)) -> Result<RunResult, RunError> {
    fs::create_dir_all(folder)?;
    let row = |spec: &Spec| {
        let why =
            if plan.includes(spec.id) { "the run has not got to its end" } else { "not asked for" };
        Row {
            id: spec.id.to_owned(),
            question: spec.question.to_owned(),
            method: spec.method.to_owned(),
            status: Status::NotRun(why.to_owned()),
            seconds: 0.0,
            figures: Vec::new(),
        }
    };
    let mut result = RunResult {
        format: RunResult::FORMAT,
        ending: Ending::Unfinished,
        size: plan.size,
        begun: now(),
        manifest: Manifest::collect(plan.sluiced.as_deref()),
        ticks_per_second: clock::ticks_per_second(),
        rows: SPECS.iter().map(row).collect(),
    };
    if plan.is_update {
        for row in update::earlier_rows(plan, folder, &result.manifest)? {
            if let Some(slot) = result.rows.iter_mut().find(|slot| slot.id == row.id) {
                *slot = row;
            }
        }
    }
    write(&result, folder)?;
    let context = Context { plan, isa: Isa::detect(), progress };
    for (index, spec) in SPECS.iter().enumerate().filter(|(_, spec)| plan.includes(spec.id)) {
        progress(&format!("{}: {}", spec.id, spec.question));
        let clock = Clock::new();
        let (status, figures) = match (spec.run)(&context) {
            Ok(figures) => (Status::Measured, figures),
            Err(RowError::Unavailable(why)) => (Status::NotRun(why), Vec::new()),
            Err(RowError::WithFigures(why, figures)) => (Status::Failed(why), figures),
            Err(error) => (Status::Failed(error.to_string()), Vec::new()),
        };
        progress(&format!("{}: {status}", spec.id));
        if let Some(row) = result.rows.get_mut(index) {
            row.update(status, figures, clock.elapsed().as_secs_f64());
        }
        write(&result, folder)?;
    }
    result.ending = Ending::Complete;
    write(&result, folder)?;
    Ok(result)
}

/// Writes every file of a run's folder.
///
/// # Errors
/// The folder cannot be written to.
pub fn write(result: &RunResult, folder: &Path) -> io::Result<()> {
    result.write(&folder.join("result.json"))?;
    figure::replace(&folder.join("figures.csv"), &csv::table(result))?;
    figure::replace(&folder.join("figures.md"), &page::tables(result))?;
    figure::replace(&folder.join("report.html"), &page::report(result))?;
    figure::replace(&folder.join("summary.svg"), &page::summary(result))
}

/// Returns the current UTC time, to the minute.
#[expect(clippy::disallowed_methods, reason = "a report says when it was made")]
fn now() -> String {
    let now = time::OffsetDateTime::from(std::time::SystemTime::now());
    format!("{} {:02}:{:02} UTC", now.date(), now.hour(), now.minute())
}
