//! P12: measures the time from a request until every host runs the change. Uses three daemons with null devices.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use nix::unistd::Pid;
use prost::Message as _;
use proto::v1;

use crate::etcd::Etcd;
use crate::figures::{self, Spread, ms};
use crate::load::create_link;
use crate::member::{Member, Program, daemon};
use crate::trio::{Trio, repeated};

/// Number of concurrent clients that create links one at a time.
const CLIENTS: usize = 16;
/// Interval at which a host is polled for its revision. Not shorter, because polling uses the CPUs being measured.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) const INTERFACES: &str = "\
[interfaces.up]
kind = \"null\"
[interfaces.eth1]
kind = \"null\"
[interfaces.vm1]
kind = \"null\"
";

/// Three daemons in one cluster.
pub(crate) async fn three_daemons(interfaces: impl Fn(&str) -> String) -> Trio {
    let member =
        |name: &str| Member::new(name, Program::Daemon { path: daemon(), node: interfaces(name) });
    Trio::joined(["gw-a", "gw-b", "gw-c"].map(member).into()).await
}

/// Returns a site document with hosts, trunks and `bridges` bridges with VNIs, but no VLAN links.
fn base(bridges: u16) -> String {
    let hosts: Vec<_> = ["a", "b", "c"]
        .iter()
        .zip(1..)
        .map(|(host, number)| {
            format!(
                "  - {{name: gw-{host}, vtep: 192.0.2.{number}, underlay: [{{interface: up, addresses: \
                 [192.0.2.{number}/24]}}]}}\n"
            )
        })
        .collect();
    let trunks: Vec<_> = ["a", "b", "c"]
        .map(|host| {
            format!("  - {{name: t-{host}, gatewayBridge: gw, host: gw-{host}, interface: eth1}}\n")
        })
        .into();
    let made: Vec<_> = (1..=bridges)
        .map(|at| format!("  - {{name: b{at}, vni: {}}}\n", 10_000 + u32::from(at)))
        .collect();
    format!(
        "hosts:\n{}gatewayBridges: [{{name: gw}}]\ntrunks:\n{}tunnelZones: [{{name: dc, kind: vxlan, hosts: \
         [gw-a, gw-b, gw-c]}}]\nbridges:\n{}",
        hosts.concat(),
        trunks.concat(),
        made.concat()
    )
}

/// Links for the first `count` VLANs.
fn links(count: u16) -> String {
    let each: Vec<_> = (1..=count)
        .map(|vid| format!("  - {{gatewayBridge: gw, vid: {vid}, bridge: b{vid}}}\n"))
        .collect();
    format!("vlanLinks:\n{}", each.concat())
}

/// Waits until a host reports that its workers run `revision`, and returns that time.
pub(crate) async fn programmed(member: &Member, revision: u64) -> Instant {
    loop {
        let status = member.state().get_status(v1::GetStatusRequest {}).await.unwrap().into_inner();
        if status.applied_revision >= revision {
            return Instant::now();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until all hosts run `revision`, and returns the time at which the last one did.
pub(crate) async fn everywhere(trio: &Trio, revision: u64) -> Instant {
    let [a, b, c] = [0, 1, 2].map(|at| programmed(&trio.members[at], revision));
    let (a, b, c) = tokio::join!(a, b, c);
    a.max(b).max(c)
}

async fn apply(trio: &Trio, document: String) -> (Duration, Duration) {
    let begin = Instant::now();
    let request = v1::ApplyRequest { document, prune: true, ..Default::default() };
    let done = trio.apply_request(request).await;
    let answered = begin.elapsed();
    (answered, everywhere(trio, done.revision).await - begin)
}

/// Measures the time until new VLAN links are in effect on all three hosts. Run with `./scripts/bench cluster`.
#[tokio::test]
#[ignore = "a measurement; ./scripts/bench cluster"]
async fn bench_programmed() {
    println!("{}", figures::machine());
    let most = std::env::var("SLUICE_LINKS").map_or(4094, |text| text.parse().unwrap());
    let trio = three_daemons(|_| INTERFACES.to_owned()).await;
    println!(
        "three daemons with null devices, each link to a bridge with a VNI and tunnels to two hosts"
    );
    println!("{CLIENTS} clients, each with one request under way, through all three in turn");
    println!("| links | how | answered | programmed on all three | links/s | each | load |");
    println!("|---:|---|---:|---:|---:|---|---|");
    let (mut count, mut at_once, mut singly) = (0, Duration::ZERO, Duration::ZERO);
    for wanted in [1, 100, 4094_u16] {
        count = wanted.min(most);
        apply(&trio, base(count)).await;
        let (answered, all) = apply(&trio, base(count) + &links(count)).await;
        row(count, "one Apply", Some(answered), all, "");
        apply(&trio, base(count)).await;
        (at_once, singly) = (all, one_by_one(&trio, count).await);
    }
    if figures::is_quick() {
        return;
    }
    drop(trio);
    let etcd = into_etcd(count).await;
    figures::print_ratio("one by one over one Apply", singly.div_duration_f64(at_once), 10.0);
    println!("one by one over etcd: {:.2}", singly.div_duration_f64(etcd));
}

fn row(count: u16, how: &str, answered: Option<Duration>, all: Duration, each: &str) {
    let rate = f64::from(count) / all.as_secs_f64();
    let at = format!("{count} links");
    let target = (how == "one Apply" && count == 4094).then_some(1000.0);
    figures::note(["P12", how, &at], "milliseconds", &[all.as_secs_f64() * 1000.0], target);
    let answered = answered.map_or_default(ms);
    println!(
        "| {count} | {how} | {answered} ms | **{} ms** | {rate:.0} | {each} | {} |",
        ms(all),
        figures::load()
    );
}

/// Runs [`CLIENTS`] clients that call `write` with a member index and a request, for `count` links. Returns a
/// description of the latencies and of the clients' own CPU use.
async fn with_clients(count: u16, write: impl AsyncFn(usize, v1::CreateResourceRequest)) -> String {
    let (last, run) = (Cell::new(0), rand::random::<u32>());
    let client = async |number: usize| {
        let mut took = Vec::new();
        while last.get() < count {
            last.set(last.get() + 1);
            let (vid, begin) = (last.get(), Instant::now());
            write(number % 3, create_link(vid, &format!("b{vid}"), format!("{run}-{vid}"))).await;
            took.push(begin.elapsed());
        }
        took
    };
    let (before, begin) = (figures::cpu_time(Pid::this()), Instant::now());
    let took = join_all((0..CLIENTS).map(client)).await;
    let busy = (figures::cpu_time(Pid::this()) - before).div_duration_f64(begin.elapsed());
    format!("{}; clients use {:.0} % of a CPU", Spread::of(took.concat()), busy * 100.0)
}

/// Creates links with concurrent clients, and returns the time until all are programmed.
async fn one_by_one(trio: &Trio, count: u16) -> Duration {
    let (newest, begin) = (Cell::new(0), Instant::now());
    let each = with_clients(count, async |member, request| {
        let send =
            || async { trio.members[member].config().create_resource(request.clone()).await };
        let revision = repeated(send).await.revision;
        newest.set(newest.get().max(revision));
    })
    .await;
    let all = everywhere(trio, newest.get()).await - begin;
    row(count, "one by one", None, all, &each);
    all
}

/// Stores the same requests in etcd, and returns the time until the last is acknowledged.
async fn into_etcd(count: u16) -> Duration {
    let etcd = Etcd::start().await;
    let begin = Instant::now();
    let each = with_clients(count, async |member, request| {
        let value = request.encode_to_vec();
        etcd.put(member, request.resource.unwrap().name, value).await.unwrap();
    })
    .await;
    let all = begin.elapsed();
    row(count, "as keys of etcd", Some(all), all, &each);
    all
}
