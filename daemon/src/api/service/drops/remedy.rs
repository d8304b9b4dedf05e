//! Chooses the remedy of a drop whose cause the sample frame and the site reveal.

use std::net::IpAddr;

use bridge_model::catalog::reason::DropReason;
use bridge_model::topology::Topology;
use bridge_model::types::Name;
use fwd::DropSample;

use crate::state::tunnel_packet::Stray;
use crate::status::vteps::{has_controller, unknown_sender_remedy};

/// Returns a remedy that fits `sample` better than that of its reason, as seen by the host `here`.
pub(super) fn of_sample(site: &Topology, here: &Name, sample: &DropSample) -> Option<String> {
    let packet = Stray::of_sample(sample)?;
    match sample.reason {
        DropReason::VtepUnknown => Some(unknown_vtep(site, here, packet.source)),
        DropReason::TunnelUnexpected => Some(format!(
            "{} sends {} to {}. If it is a VTEP of the site, make that agree with `kind` and `udpPort` of its zone and with this host's `vtep`; without `dstport`, Linux uses port 8472.",
            packet.source, packet.shape, packet.destination
        )),
        _ => None,
    }
}

fn unknown_vtep(site: &Topology, here: &Name, source: IpAddr) -> String {
    let mut zones = site.tunnel_zones.values().filter(|zone| zone.hosts.contains(here));
    let host = site
        .hosts
        .values()
        .find(|host| host.name != *here && host.vtep.addresses().any(|address| address == source));
    if let Some(host) = host {
        let name = &host.name;
        return if zones.any(|zone| zone.hosts.contains(name)) {
            format!(
                "Nothing, if the count has stopped: the sender is hosts/{name}, whose frames are refused while either host starts or applies a change. If it rises, compare the revisions in `sluice status --all-hosts`."
            )
        } else {
            format!("The sender is hosts/{name}: put it into a tunnel zone with this host.")
        };
    }
    if let Some(tunnel) = site.tunnels.values().find(|tunnel| tunnel.remote == source) {
        return format!(
            "The sender is tunnels/{}: add the bridge of the sample's VNI to its `bridges` or `vnis`, and check that this host is in its `zone`.",
            tunnel.name
        );
    }
    if has_controller(site, here) {
        format!(
            "Nothing, if the count has stopped and `sluice fabric peers` lists {source}: the controller named it late. {}",
            unknown_sender_remedy(source, true)
        )
    } else {
        unknown_sender_remedy(source, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remedy(zone_keys: &str, source: &str) -> String {
        let text = format!(
            "hosts: [{{name: a, vtep: 192.0.2.1}}, {{name: b, vtep: [192.0.2.2, \"2001:db8::2\"]}}, \
                     {{name: c, vtep: 192.0.2.3}}]\n\
             tunnelZones: [{{name: dc, kind: vxlan, hosts: [a, b]{zone_keys}}}]\n\
             tunnels: [{{name: hv, zone: dc, remote: 192.0.2.9}}]"
        );
        let site = bridge_model::site::parse("site", &text).unwrap();
        unknown_vtep(&site, &"a".parse().unwrap(), source.parse().unwrap())
    }

    #[test]
    fn only_a_stranger_is_to_be_added_as_a_tunnel() {
        for (zone_keys, source, start) in [
            ("", "192.0.2.2", "Nothing, if the count has stopped: the sender is hosts/b"),
            ("", "2001:db8::2", "Nothing, if the count has stopped: the sender is hosts/b"),
            ("", "192.0.2.3", "The sender is hosts/c: put it into a tunnel zone"),
            ("", "192.0.2.9", "The sender is tunnels/hv: add the bridge"),
            ("", "192.0.2.77", "If 192.0.2.77 is another address of a listed VTEP, set `local`"),
            (", controlPlane: evpn", "192.0.2.77", "Nothing, if the count has stopped and"),
        ] {
            let remedy = remedy(zone_keys, source);
            assert!(remedy.starts_with(start), "{source}: {remedy}");
        }
    }
}
