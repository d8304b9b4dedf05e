//! Converts fabric state and controller events to API messages.

use bridge_model::types::Vni;
use fabric::{Event, Fabric, Health, MacKey, Site};
use proto::v1;
use proto::v1::controller_health::State;

pub(super) fn mac((vni, mac): MacKey) -> v1::FabricMac {
    v1::FabricMac { vni: vni.get(), mac: mac.to_string(), ..Default::default() }
}

fn site(site: &Site) -> v1::FabricSite {
    let bridges = site.bridges.iter().map(|(name, bridge)| v1::FabricBridge {
        bridge: name.to_string(),
        vni: bridge.vni.map(Vni::get),
        vlans: bridge.vlans.iter().map(|(gateway, vid)| format!("{gateway}/{vid}")).collect(),
    });
    v1::FabricSite {
        vtep: site.vtep.to_string(),
        own_vtep: site.own_vtep.to_string(),
        attracts: site.attracts,
        udp_port: site.udp_port.into(),
        links: site.links.iter().map(|link| link.label.clone()).collect(),
        bridges: bridges.collect(),
    }
}

pub(super) fn status(fabric: &Fabric) -> v1::FabricStatus {
    let (state, message) = match fabric.health() {
        Health::Up => (State::Up, String::new()),
        Health::Stale(why) => (State::Stale, why),
        Health::Down(why) => (State::Down, why),
    };
    let (counts, count) = (fabric.counts(), |count| u32::try_from(count).unwrap_or(u32::MAX));
    v1::FabricStatus {
        zone: fabric.site().zone.to_string(),
        source: fabric.zone().source.name().to_owned(),
        health: Some(v1::ControllerHealth { state: state.into(), message }),
        synced: fabric.is_synced(),
        site: Some(site(fabric.site())),
        vtep_count: count(counts.vteps),
        remote_mac_count: count(counts.remote_macs),
        local_mac_count: count(counts.local_macs),
        route_count: count(counts.routes),
        active_mac_count: count(counts.active_macs),
        established_session_count: fabric.sessions().map(|sessions| count(sessions.established)),
        down_session_count: fabric.sessions().map(|sessions| count(sessions.down)),
        problems: fabric.problems().unwrap_or_default(),
    }
}

pub(super) fn events(session: &str, events: Vec<Event>) -> v1::AttachControllerResponse {
    let mut response =
        v1::AttachControllerResponse { session: session.to_owned(), ..Default::default() };
    for event in events {
        match event {
            Event::Site(new) => response.site = Some(site(&new)),
            Event::Mac(vni, address) => response.macs.push(mac((vni, address.get()))),
            Event::MacGone(vni, address) => response.removed_macs.push(mac((vni, address.get()))),
            Event::Synced => response.synced = true,
            // Only EVPN gets addresses.
            Event::Address(..) => {}
        }
    }
    response
}
