//! `sluice fabric linux`: generates the script that makes a Linux host the VTEP of a tunnel.
//!
//! The script is the site as data, `plan.awk`, which compares that with the host, and `apply.sh`, which runs the plan.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::Write;
use std::time::Duration;

use bridge_model::text::{Quoted, abridge};
use bridge_model::topology::{IpFamily, Topology, Tunnel};
use bridge_model::types::Name;
use bridge_model::vtep_setup::{Device, segments};
use futures_util::future::join_all;
use proto::v1::ListUnderlayRequest;

use super::get::whole_site;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Report, print_note};

const PLAN: &str = include_str!("linux_vtep/plan.awk");
const APPLY: &str = include_str!("linux_vtep/apply.sh");

/// The least MTU of a VXLAN device. A bridge drops longer frames in silence, while a tunnel fragments or reports them.
const ETHERNET_MTU: u32 = 1500;
/// How many hosts are asked for their MTU.
const HOSTS_ASKED: usize = 8;
/// How long a host that is down delays the script.
const PATIENCE: Duration = Duration::from_secs(5);

pub(super) async fn run<W: Write>(
    client: &Client,
    name: &str,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    // A shell would take a wrapped line for two commands.
    out.width = None;
    let site = whole_site(client).await?.topology;
    let name = name.strip_prefix("tunnels/").unwrap_or(name);
    let tunnel = site.tunnels.get(name).ok_or_else(|| {
        let known = abridge(site.tunnels.keys(), 8);
        let hint = if known.is_empty() { "add one under `tunnels`" } else { "name one of " };
        Failure::NotFound {
            message: format!("no tunnel is named {}\n  {hint}{known}", Quoted(name)),
        }
    })?;
    let device = Device::of(&site, tunnel).ok_or_else(|| {
        Failure::Site(format!(
            "tunnels/{name} uses GRE, with which Linux cannot flood to several peers\n  give its zone `kind: vxlan`"
        ))
    })?;
    let cluster = client.known_cluster("read the cluster").await?.cluster_id;
    let text = script(&site, &cluster, tunnel, device, mtu(client, &site, tunnel).await);
    let value = serde_json::json!({ "script": text });
    out.report(&Report { value: &value, names: vec![format!("tunnels/{name}")], text })?;
    Ok(Exit::Ok)
}

/// The largest packet that a host of the tunnel's zone can carry. It follows from the node files, so the hosts are asked.
async fn mtu(client: &Client, site: &Topology, tunnel: &Tunnel) -> u32 {
    let mut hosts: Vec<&Name> = zone_hosts(site, tunnel).collect();
    let links = || site.trunks.values().flat_map(|trunk| site.links_of_trunk(trunk));
    hosts.sort_by_cached_key(|host| !links().any(|link| link.host == **host));
    hosts.truncate(HOSTS_ASKED);
    let client = &client.with_timeout(client.timeout().min(PATIENCE));
    let answers = join_all(hosts.iter().map(|name| async move {
        let host = client.for_host(name.as_str()).ok()?;
        let mut state = host.state();
        let answer = host.call("read the underlay", state.list_underlay(ListUnderlayRequest {}));
        answer.await.ok()?.links.iter().map(|link| link.mtu).max()
    }));
    let Some(widest) = answers.await.into_iter().flatten().max() else {
        print_note(&format!(
            "note: no host of tunnelZones/{} tells its MTU, so the script has {ETHERNET_MTU}; see `sluice underlay --all-hosts`",
            tunnel.zone
        ));
        return ETHERNET_MTU;
    };
    widest.saturating_sub(if tunnel.remote.is_ipv4() { 50 } else { 70 }).max(ETHERNET_MTU)
}

fn zone_hosts<'a>(site: &'a Topology, tunnel: &Tunnel) -> impl Iterator<Item = &'a Name> + use<'a> {
    site.tunnel_zones.get(&tunnel.zone).into_iter().flat_map(|zone| &zone.hosts)
}

fn script(site: &Topology, cluster: &str, tunnel: &Tunnel, device: Device, mtu: u32) -> String {
    let Tunnel { name, remote, .. } = tunnel;
    let data = data(site, cluster, tunnel, device, mtu);
    // Nothing runs before the last line, so a copy that was cut short does no harm.
    format!(
        "#!/bin/sh\n# Makes the host {remote} the VTEP tunnels/{name}. Attach guests to the bridge brVNI.\n\
         # Run it as root, at every boot and after a change of the site. It changes only what differs.\n\
         # UNDERLAY=DEVICE names the device that joins flood groups. ADOPT='VNI...' hands it devices that it did not make.\n\n\
         site() {{\n    cat <<'END_OF_SITE'\n{data}END_OF_SITE\n}}\n\n\
         planner() {{\n    cat <<'END_OF_PLANNER'\n{PLAN}END_OF_PLANNER\n}}\n\n{APPLY}\nmain\n"
    )
}

/// The input of `plan.awk`. VNIs that flood to the same peers share a numbered list.
fn data(site: &Topology, cluster: &str, tunnel: &Tunnel, device: Device, mtu: u32) -> String {
    let hosts = zone_hosts(site, tunnel).filter_map(|host| site.hosts.get(host));
    let gateways: BTreeSet<_> =
        hosts.filter_map(|host| host.vtep.get(IpFamily::of(&device.local))).collect();
    // The devices' alias, by which `is_ours` of the planner tells them from those of another site.
    let first = gateways.first().unwrap_or(&device.local);
    let owner = format!("sluice tunnels/{} {first} {cluster}", tunnel.name);
    let gateways = gateways.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    let Device { local, udp_port, ttl, has_zero_checksum } = device;
    let checksum = if has_zero_checksum { " udp6zerocsumtx udp6zerocsumrx" } else { "" };
    let mut text = format!(
        "owner {owner}\ngateways {gateways}\noptions local {local} dstport {udp_port} ttl {ttl}{checksum}\nmtu {mtu}\n"
    );
    let mut lists = BTreeMap::new();
    for (bridge, segment) in segments(site, tunnel) {
        let next = lists.len() + 1;
        let list = *lists.entry(segment.peers).or_insert_with_key(|peers| {
            _ = write!(text, "peers {next}");
            for peer in peers.iter().filter(|peer| **peer != local) {
                _ = write!(text, " {peer}");
            }
            text.push('\n');
            next
        });
        let group = segment.group.map_or_default(|group| format!(" group {group}"));
        _ = writeln!(text, "vni {} peers {list}{group}  #{bridge}", segment.vni);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const SITE: &str = "
hosts: [{name: a, vtep: 192.0.2.1, anycastVtep: 192.0.2.9}, {name: b, vtep: 192.0.2.2, anycastVtep: 192.0.2.9}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, b]}]
gatewayBridges: [{name: gw}]
trunks: [{name: ta, gatewayBridge: gw, host: a, interface: e}, {name: tb, gatewayBridge: gw, host: b, interface: e}]
vlans: [{vid: 10, vni: 5010}, {vid: 20, vni: 5020}]
tunnels:
- {name: hv-1, zone: dc, remote: 192.0.2.11, vnis: all}
- {name: hv-2, zone: dc, remote: 192.0.2.12, bridges: [vlan20]}";

    fn lines(site: &str) -> Vec<String> {
        let site = bridge_model::site::parse_objects("test", site).unwrap();
        let tunnel = &site.tunnels["hv-1"];
        let data = data(&site, "c1", tunnel, Device::of(&site, tunnel).unwrap(), 1500);
        data.lines().skip(4).map(str::to_owned).collect()
    }

    #[test]
    fn vtep_floods_to_the_gateways_and_to_the_other_vteps_of_each_bridge() {
        let expected = [
            "peers 1 192.0.2.1 192.0.2.2",
            "vni 5010 peers 1  #vlan10",
            "peers 2 192.0.2.1 192.0.2.2 192.0.2.12",
            "vni 5020 peers 2  #vlan20",
        ];
        assert_eq!(lines(SITE), expected);
    }

    #[test]
    fn vnis_with_the_same_peers_share_a_list() {
        let lines = lines(&SITE.replace("bridges: [vlan20]", "vnis: all"));
        assert_eq!(lines[1..], ["vni 5010 peers 1  #vlan10", "vni 5020 peers 1  #vlan20"]);
    }

    #[test]
    fn anycast_address_or_flood_group_replaces_the_gateways() {
        let anycast = SITE.replace("vnis: all", "vnis: all, sendsTo: anycast");
        assert_eq!(lines(&anycast)[0], "peers 1 192.0.2.9");
        let grouped = SITE.replace("vni: 5020", "vni: 5020, floodGroup: 239.1.1.1");
        assert_eq!(lines(&grouped)[2..], ["peers 2", "vni 5020 peers 2 group 239.1.1.1  #vlan20"]);
    }
}
