//! `sluice fabric frr`: generates the FRR configuration for one host of the site.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr};

use bridge_model::text::Quoted;
use bridge_model::topology::{ControlPlane, Host, TunnelZone};
use bridge_model::{fnv, site};
use proto::v1::{ExportRequest, GetStatusRequest, ListInterfacesRequest};

use super::check::format_errors;
use super::hosts::{self, Body, View};
use crate::args::Frr;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Output, print_note};

/// Maps a tap's name in the node file to its kernel name.
type Taps = BTreeMap<String, String>;

/// Prints the FRR configuration of each selected host.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: &Frr,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    // The configuration is pasted into FRR, where a wrapped line would be two commands.
    out.width = None;
    let view = async |member: &Client| {
        let (host, zone, taps) = read(client, member).await?;
        let text = configuration(&host, zone.as_ref(), &taps, given)?;
        for neighbor in given.neighbors.iter().filter_map(|text| text.parse().ok()) {
            if let Some(doubt) = doubt(&host, neighbor, given.external) {
                print_note(&format!("note: {doubt}"));
            }
        }
        let value = serde_json::json!({ "configuration": text });
        Ok(View {
            value,
            names: vec![host.name.to_string()],
            body: Body::Text(text),
            exit: Exit::Ok,
        })
    };
    hosts::show(client, &given.hosts, out, view).await
}

/// Reads the object, the EVPN zone and the taps of `member`. The site comes from `client`, since an export is not relayed.
async fn read(
    client: &Client,
    member: &Client,
) -> Result<(Host, Option<TunnelZone>, Taps), Failure> {
    let (mut state, mut config) = (member.state(), client.config());
    let name = member.call("read the status", state.get_status(GetStatusRequest {})).await?.host;
    let document = client.call("export the site", config.export(ExportRequest {})).await?.document;
    let site = site::parse_objects("the site", &document)
        .map_err(|errors| Failure::Site(format_errors(&errors)))?;
    let host = site.hosts.values().find(|host| host.name.as_str() == name).ok_or_else(|| {
        Failure::NotFound {
            message: format!("the site has no hosts/{name}; add it, with `vtep` and `underlay`"),
        }
    })?;
    let all = member
        .call("list the interfaces", state.list_interfaces(ListInterfacesRequest::default()))
        .await?;
    let taps = all.interfaces.iter().filter(|interface| interface.kind == "tap");
    let taps = taps
        .map(|tap| (tap.name.clone(), tap.settings.get("interface").unwrap_or(&tap.name).clone()));
    let mut zones = site.tunnel_zones.values();
    let zone = zones
        .find(|zone| zone.control_plane == ControlPlane::Evpn && zone.hosts.contains(&host.name));
    Ok((host.clone(), zone.cloned(), taps.collect()))
}

/// Returns why `host` may not reach a BGP neighbour, if there is a reason.
fn doubt(host: &Host, neighbor: IpAddr, is_external: bool) -> Option<String> {
    let links = host.underlay.iter().filter(|link| link.kernel.is_some());
    let prefixes: Vec<_> = links.flat_map(|link| &link.addresses).collect();
    let name = &host.name;
    if host.vtep.addresses().chain(prefixes.iter().map(|net| net.addr())).any(|ip| ip == neighbor) {
        return Some(format!("--neighbor {neighbor} is an address of hosts/{name} itself"));
    }
    let is_routed = host.routes.iter().any(|route| route.to.contains(&neighbor));
    if prefixes.iter().any(|net| net.contains(&neighbor)) || is_routed && !is_external {
        return None;
    }
    let needs = if is_external { "`ebgp-multihop` and a route" } else { "a route" };
    let prefixes: Vec<_> = prefixes.iter().map(ToString::to_string).collect();
    Some(format!(
        "--neighbor {neighbor} is on no link of hosts/{name} ({}), so its session needs {needs}; \
         check that it is this host's neighbour",
        prefixes.join(", ")
    ))
}

fn configuration(
    host: &Host,
    zone: Option<&TunnelZone>,
    taps: &Taps,
    given: &Frr,
) -> Result<String, Failure> {
    let lacks = |what: &str| Failure::Site(format!("hosts/{} has no {what}", host.name));
    let vtep = zone.map_or_else(|| host.vtep.addresses().next(), |zone| zone.controlled_vtep(host));
    let vtep = vtep.ok_or_else(|| lacks("`vtep` of its zone's IP version; add one"))?;
    let links: Vec<_> = host
        .underlay
        .iter()
        .filter_map(|link| Some((taps.get(link.kernel.as_ref()?.as_str())?, &link.addresses)))
        .collect();
    if links.is_empty() {
        return Err(lacks(
            "tap for FRR; add an interface of kind \"tap\", and name it in the `kernel` key of an underlay link",
        ));
    }
    let is_known = |neighbor: &String| {
        neighbor.parse::<IpAddr>().is_ok() || links.iter().any(|(tap, _)| *tap == neighbor)
    };
    if let Some(unknown) = given.neighbors.iter().find(|neighbor| !is_known(neighbor)) {
        let names: Vec<_> = links.iter().map(|(tap, _)| tap.as_str()).collect();
        return Err(Failure::Usage(format!(
            "--neighbor {}: write an IP address, or one of the taps {}",
            Quoted(unknown),
            names.join(", ")
        )));
    }

    let mut lines =
        vec!["frr defaults datacenter".to_owned(), "log syslog informational".to_owned()];
    for (tap, addresses) in &links {
        let addresses =
            addresses.iter().map(|address| format!("{} address {address}", family(address.addr())));
        lines.extend(section(&format!("interface {tap}"), addresses, "exit"));
    }
    let own =
        links.iter().flat_map(|(_, addresses)| *addresses).find(|address| address.addr() == vtep);
    if own.is_none() {
        let address = format!("{} address {vtep}/{}", family(vtep), host_len(vtep));
        lines.extend(section("interface lo", [address], "exit"));
    }
    for route in &host.routes {
        lines.extend(
            route.via.iter().map(|via| format!("{} route {} {via}", family(*via), route.to)),
        );
    }
    lines.push(format!("{} nht resolve-via-default", family(vtep)));
    // Advertise only local routes, so that the host does not become a transit path between two leaves.
    lines.push("bgp as-path access-list own seq 5 permit ^$".to_owned());
    if !given.no_bfd {
        let timers = ["receive-interval 100", "transmit-interval 100"].map(str::to_owned);
        lines.extend(section("bfd", section("profile fabric", timers, "exit"), "exit"));
    }
    let routed = own.is_none_or(|address| address.prefix_len() == host_len(vtep)).then_some(vtep);
    let anycast = host.anycast_vtep.filter(|anycast| anycast.is_ipv4() == vtep.is_ipv4());
    let id = router_id(host.vtep.v4.map_or(vtep, IpAddr::V4));
    lines.extend(router(given, id, vtep, routed.into_iter().chain(anycast)));
    Ok(lines.join("\n") + "\n")
}

/// Returns an IPv4 VTEP itself. For IPv6 any unique number will do (RFC 6286), so this is an FNV-1a hash, within the
/// unicast range that older routers insist on.
fn router_id(vtep: IpAddr) -> Ipv4Addr {
    match vtep {
        IpAddr::V4(address) => address,
        IpAddr::V6(address) => {
            let hash = fnv::hash32(address.octets());
            Ipv4Addr::from_bits(0x2000_0000 | (hash & 0x1fff_ffff))
        }
    }
}

fn router(
    given: &Frr,
    id: Ipv4Addr,
    vtep: IpAddr,
    networks: impl Iterator<Item = IpAddr>,
) -> Vec<String> {
    let mut lines = vec![
        format!("bgp router-id {id}"),
        // The anycast address is to be advertised only while a tap has it.
        "bgp network import-check".to_owned(),
        "bgp bestpath as-path multipath-relax".to_owned(),
        "neighbor fabric peer-group".to_owned(),
        format!(
            "neighbor fabric remote-as {}",
            if given.external { "external" } else { "internal" }
        ),
    ];
    // FRR 10.3 opens no session while its BFD is down, which it always is with a neighbour that runs none.
    if !given.no_bfd {
        lines.extend(
            ["neighbor fabric bfd", "neighbor fabric bfd profile fabric"].map(str::to_owned),
        );
    }
    lines.extend(given.neighbors.iter().map(|neighbor| match neighbor.parse::<IpAddr>() {
        Ok(address) => format!("neighbor {address} peer-group fabric"),
        Err(_) => format!("neighbor {neighbor} interface v6only peer-group fabric"),
    }));
    let unicast = networks
        .map(|address| format!("network {address}/{}", host_len(address)))
        .chain(vtep.is_ipv6().then(|| "neighbor fabric activate".to_owned()))
        .chain(["neighbor fabric filter-list own out".to_owned()]);
    let head = if vtep.is_ipv4() {
        "address-family ipv4 unicast"
    } else {
        // FRR would otherwise pass IPv4 routes from one leaf to the other, without the filter.
        lines.insert(1, "no bgp default ipv4-unicast".to_owned());
        "address-family ipv6 unicast"
    };
    lines.extend(section(head, unicast, "exit-address-family"));
    let evpn = ["neighbor fabric activate", "advertise-all-vni"].map(str::to_owned);
    lines.extend(section("address-family l2vpn evpn", evpn, "exit-address-family"));
    section(&format!("router bgp {}", given.asn), lines, "exit")
}

fn section(head: &str, body: impl IntoIterator<Item = String>, end: &str) -> Vec<String> {
    let body = body.into_iter().map(|line| format!(" {line}"));
    [head.to_owned()].into_iter().chain(body).chain([end.to_owned()]).collect()
}

const fn family(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "ip" } else { "ipv6" }
}

const fn host_len(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        frr: Frr,
    }

    #[test]
    fn neighbour_off_the_links_gets_a_note_unless_ibgp_has_a_route() {
        let text = "hosts: [{name: a, vtep: 192.0.2.1, routes: [{to: 10.0.0.0/8, via: 192.0.2.9}], \
                    underlay: [{interface: up0, addresses: 192.0.2.1/24, kernel: tap0}]}]";
        let site = site::parse("site.yaml", text).unwrap();
        for (neighbor, is_external, has_note) in [
            ("192.0.2.254", true, false),
            ("10.0.0.1", false, false),
            ("10.0.0.1", true, true),
            ("198.51.100.254", false, true),
            ("192.0.2.1", false, true),
        ] {
            let note = doubt(&site.hosts["a"], neighbor.parse().unwrap(), is_external);
            assert_eq!(note.is_some(), has_note, "{neighbor}");
        }
    }

    #[test]
    fn bfd_is_on_unless_it_is_turned_off() {
        let text = "hosts: [{name: a, vtep: 192.0.2.1, \
                    underlay: [{interface: up0, addresses: 192.0.2.1/24, kernel: tap0}]}]";
        let site = site::parse("site.yaml", text).unwrap();
        let taps = Taps::from([("tap0".to_owned(), "tap0".to_owned())]);
        for (option, has_bfd) in [("--external", true), ("--no-bfd", false)] {
            let given = Command::parse_from(["frr", "--asn=1", "--neighbor=tap0", option]).frr;
            let printed = configuration(&site.hosts["a"], None, &taps, &given).unwrap();
            assert_eq!(printed.contains("bfd"), has_bfd, "{printed}");
        }
    }

    #[test]
    fn ipv6_vtep_is_advertised_in_the_ipv6_family() {
        let text = "hosts: [{name: a, vtep: '2001:db8::1', \
                    underlay: [{interface: up0, addresses: '2001:db8:1::1/64', kernel: tap0}]}]";
        let site = site::parse("site.yaml", text).unwrap();
        let taps = Taps::from([("tap0".to_owned(), "tap0".to_owned())]);
        let given = Command::parse_from(["frr", "--asn=1", "--neighbor=tap0"]).frr;
        let printed = configuration(&site.hosts["a"], None, &taps, &given).unwrap();
        for part in [
            "interface lo\n ipv6 address 2001:db8::1/128\n",
            " no bgp default ipv4-unicast\n",
            "ipv6 unicast\n  network 2001:db8::1/128\n  neighbor fabric activate\n",
        ] {
            assert!(printed.contains(part), "{printed}");
        }
        let id = |vtep: &str| router_id(vtep.parse().unwrap());
        assert_ne!(id("2001:db8:1::1"), id("2001:db8:2::1"));
    }
}
