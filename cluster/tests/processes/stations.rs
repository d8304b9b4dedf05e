//! P9: measures the time from one host learning a MAC until another can use it. Three daemons; frames reach the first
//! through a packet socket. Needs root, for its own network namespace.

use std::os::fd::{AsRawFd as _, OwnedFd};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::ifaddrs::getifaddrs;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::Signal;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, bind, send, socket,
};
use proto::v1;

use crate::figures::{self, Spread, ms};
use crate::member::{Member, TIMEOUT};
use crate::programmed::{everywhere, three_daemons};
use crate::trio::Trio;

const SITE: &str = "\
hosts:
  - {name: gw-a, vtep: 192.0.2.1, underlay: [{interface: up, addresses: [192.0.2.1/24]}]}
  - {name: gw-b, vtep: 192.0.2.2, underlay: [{interface: up, addresses: [192.0.2.2/24]}]}
  - {name: gw-c, vtep: 192.0.2.3, underlay: [{interface: up, addresses: [192.0.2.3/24]}]}
bridges: [{name: blue, vni: 5001}]
accessPorts:
  - {name: a, bridge: blue, host: gw-a, interface: vm1}
  - {name: b, bridge: blue, host: gw-b, interface: vm1}
  - {name: c, bridge: blue, host: gw-c, interface: vm1}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b, gw-c]}]
";

/// Number of single-MAC trials, unless `SLUICE_TRIALS` overrides it.
const TRIALS: u64 = 300;

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

/// The test's end of a veth pair to the first host.
struct Wire(OwnedFd);

impl Wire {
    fn new() -> Self {
        ip("link add vm1 type veth peer name us");
        for end in ["vm1", "us"] {
            // Disable IPv6, or the daemon would also learn from the kernel's own frames.
            std::fs::write(format!("/proc/sys/net/ipv6/conf/{end}/disable_ipv6"), "1").unwrap();
            ip(&format!("link set {end} up"));
        }
        let protocol = SockProtocol::EthAll;
        let socket =
            socket(AddressFamily::Packet, SockType::Raw, SockFlag::empty(), protocol).unwrap();
        let mut links = getifaddrs().unwrap().filter(|link| link.interface_name == "us");
        let link = links.find_map(|link| Some(*link.address?.as_link_addr()?)).unwrap();
        bind(socket.as_raw_fd(), &link).unwrap();
        Self(socket)
    }

    /// Sends a frame from the MAC with this number to an unknown destination.
    fn send(&self, mac: u64) {
        let mut frame = [0; 60];
        frame[..6].copy_from_slice(&[2, 0xff, 0, 0, 0, 1]);
        frame[6..12].copy_from_slice(&mac_bytes(mac));
        frame[12..14].copy_from_slice(&[0x88, 0xb5]);
        while let Err(error) = send(self.0.as_raw_fd(), &frame, MsgFlags::empty()) {
            assert_eq!(error, Errno::ENOBUFS);
            std::thread::yield_now();
        }
    }
}

fn mac_bytes(mac: u64) -> [u8; 6] {
    let [_, _, _, b, c, d, e, f] = mac.to_be_bytes();
    [2, b, c, d, e, f]
}

fn ip(words: &str) {
    let output = Command::new("ip").args(words.split_whitespace()).output().unwrap();
    assert!(output.status.success(), "ip {words}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Number of entries in a host's FDB.
async fn entries(member: &Member) -> u64 {
    let status = member.state().get_status(v1::GetStatusRequest {}).await.unwrap().into_inner();
    status.mac_table.unwrap().entries
}

/// Waits until a host's FDB has `count` entries, and returns the sampled times and counts.
async fn wait_for_entries(member: &Member, count: u64, begin: Instant) -> Vec<(Duration, u64)> {
    let mut growth = Vec::new();
    loop {
        let now = entries(member).await;
        growth.push((begin.elapsed(), now));
        if now >= count {
            return growth;
        }
        assert!(begin.elapsed() < TIMEOUT, "{} has {now} of {count} stations", member.name);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Returns the MACs learned per second between 10 % and 90 % of the total.
fn slope(growth: &[(Duration, u64)], from: u64, to: u64) -> f64 {
    let at = |part: u64| growth.iter().find(|(_, count)| *count >= from + (to - from) * part / 10);
    let ((begin, few), (end, many)) = (at(1).unwrap(), at(9).unwrap());
    (many - few) as f64 / (*end - *begin).as_secs_f64().max(0.001)
}

/// Measures the latency and throughput of MAC sync between daemons. Run with `./scripts/bench cluster`.
#[test]
#[ignore = "a measurement, as root; ./scripts/bench cluster"]
fn bench_stations() {
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).expect("this needs root");
    let none: Option<&str> = None;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();
    mount(Some("sysfs"), "/sys", Some("sysfs"), MsFlags::empty(), none).unwrap();
    ip("link set lo up");
    let wire = Arc::new(Wire::new());
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(measure(wire));
}

fn interfaces(name: &str) -> String {
    let vm1 = if name == "gw-a" { "af_packet" } else { "null" };
    format!("[interfaces.up]\nkind = \"null\"\n[interfaces.vm1]\nkind = \"{vm1}\"\n")
}

async fn measure(wire: Arc<Wire>) {
    let count = number("SLUICE_STATIONS", 100_000);
    println!("{}", figures::machine());
    println!("three daemons; frames come to the first through a veth and af_packet (no NIC)");
    let trio = three_daemons(interfaces).await;
    everywhere(&trio, trio.apply(SITE).await.revision).await;
    let (a, b) = (&trio.members[0], &trio.members[1]);

    one_at_a_time(&wire, a, "learned: in the first host's table").await;
    one_at_a_time(&wire, b, "usable: in the second host's table").await;

    let before = entries(b).await;
    let base = entries(a).await;
    let begin = Instant::now();
    let done = Arc::new(AtomicBool::new(false));
    let feeder = feed(Arc::clone(&wire), (1 << 32, count), Arc::clone(&done));
    let (there, here) = tokio::join!(
        wait_for_entries(a, base + count, begin),
        wait_for_entries(b, before + count, begin)
    );
    done.store(true, Ordering::Relaxed);
    let passes = feeder.join().unwrap();
    println!(
        "{count} new stations, as fast as the packet socket goes ({passes} passes): all known on the first \
         host after {} ms ({:.0}/s), on the second after {} ms ({:.0}/s); load {}",
        ms(there.last().unwrap().0),
        slope(&there, base, base + count),
        ms(here.last().unwrap().0),
        slope(&here, before, before + count),
        figures::load()
    );

    // Take the packet socket out of the measurement by pausing the second host while the first learns.
    let (base, before) = (base + count, before + count);
    b.signal(Signal::SIGSTOP);
    let done = Arc::new(AtomicBool::new(false));
    let feeder = feed(Arc::clone(&wire), (2 << 32, count), Arc::clone(&done));
    wait_for_entries(a, base + count, Instant::now()).await;
    done.store(true, Ordering::Relaxed);
    feeder.join().unwrap();
    b.signal(Signal::SIGCONT);
    let begin = Instant::now();
    let here = wait_for_entries(b, before + count, begin).await;
    let rate = slope(&here, before, before + count);
    let at = format!("{count} stations that a host has missed");
    let unit = "thousand_stations_per_second";
    figures::note(["P9", "known on another host", &at], unit, &[rate / 1000.0], Some(500.0));
    println!(
        "{count} stations that the second host missed while it stood still: all known after {} ms, {:.0}/s \
         between the first and the last tenth; load {}",
        ms(here.last().unwrap().0),
        rate,
        figures::load()
    );
    print_table_sizes(&trio).await;
}

/// Repeatedly sends a frame from each MAC until `done` is set. The thread returns the number of passes.
fn feed(
    wire: Arc<Wire>,
    (first, count): (u64, u64),
    done: Arc<AtomicBool>,
) -> std::thread::JoinHandle<u32> {
    std::thread::spawn(move || {
        let mut passes = 0;
        while !done.load(Ordering::Relaxed) {
            passes += 1;
            for mac in first..first + count {
                wire.send(mac);
                if mac % 4096 == 0 && done.load(Ordering::Relaxed) {
                    break;
                }
            }
        }
        passes
    })
}

async fn one_at_a_time(wire: &Wire, member: &Member, what: &str) {
    let (mut took, mut asked) = (Vec::new(), Vec::new());
    let first = rand::random::<u64>() & 0xff_0000_0000 | 0x80_0000_0000;
    for mac in first..first + number("SLUICE_TRIALS", TRIALS) {
        let pause = 2000 + u64::from(rand::random::<u16>()) % 10_000;
        tokio::time::sleep(Duration::from_micros(pause)).await;
        // Poll the entry count, because querying one address would scan the whole table.
        let before = entries(member).await;
        let begin = Instant::now();
        wire.send(mac);
        loop {
            let poll_start = Instant::now();
            let known = entries(member).await > before;
            asked.push(poll_start.elapsed());
            if known {
                break;
            }
            assert!(begin.elapsed() < TIMEOUT, "{} does not know {mac:x}", member.name);
        }
        took.push(begin.elapsed());
    }
    let took = Spread::of(took);
    for (at, per_mille, target) in
        [("p50", 500, None), ("p99", 990, Some(10.0)), ("max", 1000, None)]
    {
        let sample = took.at(per_mille).as_secs_f64() * 1000.0;
        let at = format!("one new station, {at}");
        let target = target.filter(|_| what.starts_with("usable"));
        figures::note(["P9", what, &at], "milliseconds", &[sample], target);
    }
    println!(
        "one station, {what}: {took}; one look takes p50 {} ms, p99 {} ms; load {}",
        ms(Spread::of(asked.iter().copied()).at(500)),
        ms(Spread::of(asked).at(990)),
        figures::load()
    );
}

/// Prints the final FDB size of each host.
async fn print_table_sizes(trio: &Trio) {
    let mut counts = Vec::new();
    for member in &trio.members {
        counts.push(entries(member).await);
    }
    println!("stations in the tables in the end: {counts:?}");
}
