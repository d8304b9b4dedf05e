//! `sluice fabric linux`: generates the commands that make a Linux host the VTEP of a tunnel.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::IpAddr;

use bridge_model::text::{Quoted, abridge};
use bridge_model::topology::{
    Bridge, IpFamily, SendsTo, Topology, Tunnel, TunnelKind, TunnelZone, UdpChecksum,
};

use super::get::whole_site;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, Report};

/// The part of the script that is the same for every site. `vtep VNI GROUP PEER...` sets one bridge up.
const FUNCTION: &str = r#"vtep() {
  vni=$1 group=$2
  shift 2
  ip link show "br$vni" >/dev/null 2>&1 || ip link add "br$vni" type bridge
  ! ip link show "vx$vni" >/dev/null 2>&1 || ip link delete "vx$vni"
  ip link add "vx$vni" master "br$vni" type vxlan id "$vni" $options ${group:+group $group dev ${UNDERLAY:?name the underlay device}}
  for peer; do bridge fdb append 00:00:00:00:00:00 dev "vx$vni" dst "$peer"; done
  ip link set "vx$vni" up
  ip link set "br$vni" up
}
"#;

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
    let text = script(&site, tunnel)?;
    let value = serde_json::json!({ "script": text });
    out.report(&Report { value: &value, names: vec![format!("tunnels/{name}")], text })?;
    Ok(Exit::Ok)
}

fn script(site: &Topology, tunnel: &Tunnel) -> Result<String, Failure> {
    let Tunnel { name, remote, .. } = tunnel;
    let zone = site.tunnel_zones.get(&tunnel.zone).filter(|zone| zone.kind == TunnelKind::Vxlan);
    let zone = zone.ok_or_else(|| {
        Failure::Site(format!(
            "tunnels/{name} uses GRE, with which Linux cannot flood to several peers\n  give its zone `kind: vxlan`"
        ))
    })?;
    let mut options = format!("local {remote} dstport {} ttl {}", zone.udp_port, zone.ttl);
    if remote.is_ipv6() && zone.udp_checksum == UdpChecksum::Zero {
        options += " udp6zerocsumtx udp6zerocsumrx";
    }
    let others: Vec<_> =
        site.tunnels.values().filter(|it| it.zone == zone.name && it.name != *name).collect();
    let grouped: BTreeSet<_> = site.flooded_by_group(tunnel).map(|bridge| &bridge.name).collect();
    let mut bridges: Vec<&Bridge> = site.bridges_of_tunnel(tunnel).collect();
    bridges.sort_by_key(|bridge| bridge.vni);
    let index = site.index();
    let lines = bridges.into_iter().filter_map(|bridge| {
        let group = bridge.flood_group.filter(|_| grouped.contains(&bridge.name));
        let carriers: BTreeSet<_> = index.tunnels_of_bridge(&bridge.name).collect();
        // Gateways do not relay between VTEPs, so each floods to the others itself.
        let vteps = others.iter().filter(|it| carriers.contains(&it.name));
        let vteps =
            vteps.filter(|it| group.is_none() || it.ingress_replication).map(|it| it.remote);
        let hosts = if group.is_none() {
            host_addresses(site, zone, tunnel, bridge)
        } else {
            BTreeSet::new()
        };
        let peers = hosts.into_iter().chain(vteps).filter(|it| it.is_ipv4() == remote.is_ipv4());
        let words = [group.map_or_else(|| "''".to_owned(), |it| it.to_string())].into_iter();
        let words: Vec<_> = words.chain(peers.map(|peer| peer.to_string())).collect();
        Some(format!("vtep {} {}  # {}\n", bridge.vni?, words.join(" "), bridge.name))
    });
    let head = format!(
        "#!/bin/sh\n# Makes the host {remote} the VTEP tunnels/{name}. Attach guests to the bridge brVNI.\n\
         # Run it again after a change of the site: it keeps the bridges, and replaces their VXLAN devices.\n\
         set -e\noptions='{options}'\n{FUNCTION}"
    );
    Ok(lines.fold(head, |text, line| text + &line))
}

/// The addresses of the zone's hosts that have a port in the bridge, or a trunk for one of its VLANs.
fn host_addresses(
    site: &Topology,
    zone: &TunnelZone,
    tunnel: &Tunnel,
    bridge: &Bridge,
) -> BTreeSet<IpAddr> {
    let index = site.index();
    let gateways = index.links_of_bridge(&bridge.name).map(|link| &link.gateway_bridge);
    let trunks =
        gateways.flat_map(|it| index.trunks_of_gateway(it)).filter_map(|it| site.trunks.get(it));
    let hosts = trunks.flat_map(|trunk| site.links_of_trunk(trunk)).map(|link| &link.host);
    let hosts =
        hosts.chain(index.port_hosts(&bridge.name)).filter(|host| zone.hosts.contains(host));
    let addresses = hosts.filter_map(|host| site.hosts.get(host)).filter_map(|host| {
        let anycast = host.anycast_vtep.filter(|_| tunnel.sends_to == SendsTo::Anycast);
        anycast.or(host.vtep.get(IpFamily::of(&tunnel.remote)))
    });
    addresses.collect()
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
        let script = script(&site, &site.tunnels["hv-1"]).unwrap();
        script.lines().filter(|line| line.starts_with("vtep ")).map(str::to_owned).collect()
    }

    #[test]
    fn vtep_floods_to_the_gateways_and_to_the_other_vteps_of_each_bridge() {
        let second = "vtep 5020 '' 192.0.2.1 192.0.2.2 192.0.2.12  # vlan20";
        assert_eq!(lines(SITE), ["vtep 5010 '' 192.0.2.1 192.0.2.2  # vlan10", second]);
    }

    #[test]
    fn anycast_address_or_flood_group_replaces_the_gateways() {
        let anycast = SITE.replace("vnis: all", "vnis: all, sendsTo: anycast");
        assert_eq!(lines(&anycast)[0], "vtep 5010 '' 192.0.2.9  # vlan10");
        let grouped = SITE.replace("vni: 5020", "vni: 5020, floodGroup: 239.1.1.1");
        assert_eq!(lines(&grouped)[1], "vtep 5020 239.1.1.1  # vlan20");
    }
}
