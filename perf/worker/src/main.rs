//! `sluice-perf-worker KERNEL`: runs the daemon's worker on the main job, and prints how many frames it has sent.
//! `sluice-perf instructions` runs it under valgrind. It is a crate of its own so that `perf` needs no DPDK.
//!
//! `net_pcap` replays its frames without end, so every poll returns a full burst. The instructions per frame then
//! depend neither on the machine's load nor on when the worker is stopped.

use std::error::Error;
use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use bridge_model::types::InterfaceId;
use fwd::mac::Isa;
use fwd_worker::{DeviceAssignment, Links, PortPlan, Sharing, WorkerPlan};
use pcap_file::pcap::{PcapPacket, PcapWriter};
use perf::fwd::SceneError;
use perf::fwd::tunnel::{Scene, Setup};
use perf::instructions::NO_SUCH_KERNEL;
use rte_rs::{Device, DeviceConfig, DeviceSpec, Eal, EalOptions, Mempool, PoolOptions};

/// The least number of iterations: enough for the worker's start and end to vanish in the rounding.
const ITERATIONS: u64 = 1000;
/// The trunk and the uplink.
const INTERFACES: [InterfaceId; 2] = [InterfaceId(0), InterfaceId(1)];
const MTU: u16 = 1550;

type Failure = Box<dyn Error>;

fn main() -> ExitCode {
    let kernel = std::env::args().nth(1).unwrap_or_default();
    let Some(isa) = Isa::available().find(|isa| isa.name() == kernel) else {
        return ExitCode::from(NO_SUCH_KERNEL);
    };
    match forward(isa).and_then(|sent| Ok(writeln!(io::stdout(), "{sent}")?)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "sluice-perf-worker: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the number of frames sent. Fails if one was dropped or flooded.
fn forward(isa: Isa) -> Result<u64, Failure> {
    let mut scene = Scene::new(Setup::GATEWAY_MLAG, isa)?;
    let eal = Eal::start(&EalOptions::ordinary(32))?;
    let (name, data_room) = ("frames".to_owned(), rte_rs::data_room_for_mtu(MTU));
    let options = PoolOptions { name, mbufs: 4095, data_room, cache: 256, numa_node: None };
    let (pool, folder) = (Mempool::new(&eal, &options)?, tempfile::tempdir()?);
    let (links, mut assignment) = (Links::new(INTERFACES.len()), DeviceAssignment::new(1, 1));
    for interface in INTERFACES {
        let name = interface.index().to_string();
        let file = folder.path().join(&name);
        write_capture(&file, scene.arrivals(interface))?;
        let arguments = format!("rx_pcap={},infinite_rx=1", file.display());
        let mut device = Device::plug(&eal, &DeviceSpec::any_vdev("net_pcap", &name, &arguments)?)?;
        let queues = device.start(&DeviceConfig::bridge(MTU), &pool)?;
        assignment.attach(PortPlan { interface, queues, pollers: Vec::new() });
        links.set(interface, true);
    }

    let (parts, counters) = scene.sole_worker(isa);
    let ports = assignment.initial_ports().pop().unwrap_or_default();
    let (name, sharing) = ("worker-0".to_owned(), Sharing::Dedicated);
    let plan = WorkerPlan { name, cpu: None, sharing, ports, links, pool, parts };
    let worker = fwd_worker::spawn(&eal, plan)?;
    while worker.observe().iterations < ITERATIONS && !worker.is_finished() {
        std::thread::sleep(Duration::from_millis(20));
    }
    drop(worker);

    let counted = counters.snapshot().accounting();
    SceneError::check_all_sent(counted.received, counted.sent, counted.copied)?;
    Ok(counted.sent)
}

fn write_capture<'f>(file: &Path, frames: impl Iterator<Item = &'f [u8]>) -> Result<(), Failure> {
    let mut writer = PcapWriter::new(Vec::new())?;
    for frame in frames {
        writer.write_packet(&PcapPacket::new(Duration::ZERO, frame.len().try_into()?, frame)?)?;
    }
    Ok(std::fs::write(file, writer.into_inner())?)
}
