//! Measures one daemon's cost of a change, a site and a listing as the site grows. The other hosts exist only as
//! entries in the site.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use proto::v1;
use proto::v1::resource::Spec;
use serde_json::{Value, json};

use crate::figures::{self, ms, print_ratio};
use crate::load::create_link;
use crate::member::{Member, Program, daemon};
use crate::programmed::{INTERFACES, programmed};
use crate::trio::until;

const PORTS_PER_HOST: u32 = 100;
const HOSTS_PER_BRIDGE: u32 = 10;
/// The number of changes to make, and the time limit for making them.
const CHANGES: (u32, Duration) = (2000, Duration::from_secs(10));
/// The CPU sampling interval, long enough for deferred work, such as writing the site file, to begin.
const WINDOW: Duration = Duration::from_millis(1500);

/// Returns a site document with a gateway `gw` that has `links` VLAN links, and `hosts` other hosts with their ports.
/// Bridge `spare` is only on the gateway, and bridge `unused` is on no host.
fn site(links: u32, hosts: u32) -> String {
    let names: Vec<_> =
        (0..hosts).map(|host| format!("h{host}")).chain(["gw".to_owned()]).collect();
    let host = |(name, number): (&String, u32)| {
        let subnet = Ipv4Addr::new(10, 0, 0, 0).to_bits() + 4 * number;
        let [router, vtep] = [subnet + 1, subnet + 2].map(Ipv4Addr::from_bits);
        json!({
            "name": name, "vtep": vtep, "routes": [{"to": "0.0.0.0/0", "via": [router]}],
            "underlay": [{"interface": "up", "addresses": [format!("{vtep}/30")]}],
        })
    };
    let port = |number: u32| {
        let (host, slot) = (number / PORTS_PER_HOST, number % PORTS_PER_HOST);
        let bridge = host / HOSTS_PER_BRIDGE * PORTS_PER_HOST + slot;
        json!({
            "name": format!("p{number}"), "bridge": format!("b{bridge}"),
            "host": format!("h{host}"), "interface": format!("vm{slot}"),
        })
    };
    let numbered = |count| (0..count).map(|bridge| format!("b{bridge}"));
    let bridges = numbered(links.max(hosts.div_ceil(HOSTS_PER_BRIDGE) * PORTS_PER_HOST));
    let bridges = bridges.chain(["spare", "unused"].map(String::from)).zip(1_u32..);
    let linked = numbered(links - 1).chain(["spare".to_owned()]).zip(1_u32..);
    let link = |(bridge, vid)| json!({"gatewayBridge": "gw", "vid": vid, "bridge": bridge});
    json!({
        "hosts": names.iter().zip(0..).map(host).collect::<Value>(),
        // BFD is off, because it would remove the non-existent hosts from the tables.
        "tunnelZones": [{"name": "dc", "kind": "vxlan", "hosts": names, "bfd": "off"}],
        "gatewayBridges": [{"name": "gw"}],
        "trunks": [{"name": "t", "gatewayBridge": "gw", "host": "gw", "interface": "eth1"}],
        "bridges": bridges.map(|(name, vni)| json!({"name": name, "vni": vni})).collect::<Value>(),
        "vlanLinks": linked.map(link).collect::<Value>(),
        "accessPorts": (0..hosts * PORTS_PER_HOST).map(port).collect::<Value>(),
    })
    .to_string()
}

/// A daemon that runs a site.
struct Loaded {
    member: Member,
    /// Time from the request until the workers ran the site.
    apply: Duration,
    /// The increase in resident memory over an empty site, in bytes.
    memory: u64,
    /// The share of a CPU that the daemon uses when idle.
    idle: f64,
}

impl Loaded {
    async fn with(document: String) -> Self {
        let node = format!("idle_sleep = \"1ms\"\n{INTERFACES}");
        let mut member = Member::new("gw", Program::Daemon { path: daemon(), node });
        member.start().await;
        let is_founded = |status: v1::Cluster| !status.members.is_empty();
        until("a cluster of one", async || member.status().await.is_some_and(is_founded)).await;
        let (empty, begin) = (member.resident_bytes(), Instant::now());
        let request = v1::ApplyRequest { document, ..Default::default() };
        let revision = member.config().apply(request).await.unwrap().into_inner().revision;
        let apply = programmed(&member, revision).await - begin;
        tokio::time::sleep(WINDOW).await;
        let idle = wait_until_idle(&member).await;
        Self { apply, memory: member.resident_bytes().saturating_sub(empty), idle, member }
    }

    /// Returns the daemon's CPU time per repetition, minus its idle use. `work` returns the number of repetitions.
    async fn cpu_each(&self, work: impl Future<Output = u32>) -> Duration {
        let (before, begin) = (self.member.cpu_time(), Instant::now());
        let count = work.await;
        let idle = begin.elapsed().mul_f64(self.idle);
        (self.member.cpu_time() - before).saturating_sub(idle) / count
    }

    /// Returns the CPU time per change when an object is alternately created and deleted, one request at a time.
    async fn change_cost(&self, create: &v1::CreateResourceRequest) -> Duration {
        let name = create.resource.as_ref().unwrap().name.clone();
        let delete = v1::DeleteResourceRequest { name, ..Default::default() };
        let (mut config, begin, mut count) = (self.member.config(), Instant::now(), 0);
        self.cpu_each(async {
            while count < CHANGES.0 && begin.elapsed() < CHANGES.1 {
                config.create_resource(create.clone()).await.unwrap();
                config.delete_resource(delete.clone()).await.unwrap();
                count += 2;
            }
            wait_until_idle(&self.member).await;
            count
        })
        .await
    }

    /// Returns the CPU time to list all access ports, in pages of the default size.
    async fn listing_cost(&self, ports: u32) -> Duration {
        let (mut config, begin, mut count) = (self.member.config(), Instant::now(), 0);
        let kind = v1::ResourceKind::AccessPort.into();
        self.cpu_each(async {
            while begin.elapsed() < 2 * WINDOW {
                let (mut next, mut listed) = (Some(String::new()), 0);
                while let Some(page_token) = next {
                    let request =
                        v1::ListResourcesRequest { kind, page_token, ..Default::default() };
                    let page = config.list_resources(request).await.unwrap().into_inner();
                    listed += page.resources.len();
                    next = Some(page.next_page_token).filter(|token| !token.is_empty());
                }
                assert_eq!(listed, ports as usize);
                count += 1;
            }
            count
        })
        .await
    }
}

/// Waits until the daemon's share of a CPU stops falling, and returns it.
async fn wait_until_idle(member: &Member) -> f64 {
    let mut least = f64::INFINITY;
    loop {
        let (before, begin) = (member.cpu_time(), Instant::now());
        tokio::time::sleep(WINDOW).await;
        let share = (member.cpu_time() - before).div_duration_f64(begin.elapsed());
        if share > 0.8 * least {
            return share.min(least);
        }
        least = share;
    }
}

/// Number of hosts in the largest site.
fn most_hosts() -> u32 {
    std::env::var("SLUICE_HOSTS").map_or(1000, |text| text.parse().unwrap())
}

/// Prints the cost of a change in two sites, each given by its links and hosts, and their ratio.
async fn compare(create: v1::CreateResourceRequest, sites: [(u32, u32); 2], target: f64) {
    println!("{}", figures::machine());
    println!("| VLAN links | other hosts | ports | CPU per change | idle CPU |");
    println!("|---:|---:|---:|---:|---:|");
    let mut costs = Vec::new();
    for (links, hosts) in sites {
        let loaded = Loaded::with(site(links, hosts)).await;
        let cost = loaded.change_cost(&create).await.as_secs_f64() * 1000.0;
        let (ports, idle) = (hosts * PORTS_PER_HOST, loaded.idle * 100.0);
        println!("| {links} | {hosts} | {ports} | {cost:.2} ms | {idle:.1} % |");
        costs.push(cost);
    }
    print_ratio("CPU per change, large site over small", costs[1] / costs[0], target);
}

#[tokio::test]
#[ignore = "a measurement; ./scripts/bench cluster link-change"]
async fn bench_link_change() {
    compare(create_link(4094, "unused", String::new()), [(40, 0), (4000, 0)], 2.0).await;
}

/// Measures the cost of adding an access port that brings another host into one of the gateway's bridges, which changes
/// the gateway's tables.
#[tokio::test]
#[ignore = "a measurement; ./scripts/bench cluster port-change"]
async fn bench_port_change() {
    let [bridge, host, interface] = ["spare", "h0", "extra"].map(String::from);
    let port = v1::AccessPort { bridge, host, interface, ..Default::default() };
    let (name, spec) = ("accessPorts/extra".to_owned(), Some(Spec::AccessPort(port)));
    let resource = Some(v1::Resource { name, spec, ..Default::default() });
    let create = v1::CreateResourceRequest { resource, ..Default::default() };
    compare(create, [10, most_hosts()].map(|hosts| (hosts, hosts)), 3.0).await;
}

#[tokio::test]
#[ignore = "a measurement; ./scripts/bench cluster size"]
async fn bench_size() {
    println!("{}", figures::machine());
    println!("| other hosts | ports | memory of the site | one Apply | CPU per listing |");
    println!("|---:|---:|---:|---:|---:|");
    let mut rows = Vec::new();
    for hosts in [most_hosts() / 10, most_hosts()] {
        let (loaded, ports) = (Loaded::with(site(hosts, hosts)).await, hosts * PORTS_PER_HOST);
        let (apply, listing) = (loaded.apply, loaded.listing_cost(ports).await);
        let memory = loaded.memory as f64 / f64::from(1 << 20);
        println!("| {hosts} | {ports} | {memory:.0} MiB | {} ms | {} ms |", ms(apply), ms(listing));
        rows.push([memory, apply.as_secs_f64(), listing.as_secs_f64()]);
    }
    for (at, what) in ["memory", "one Apply", "listing"].into_iter().enumerate() {
        print_ratio(&format!("{what}, ten times the ports"), rows[1][at] / rows[0][at], 12.0);
    }
}
