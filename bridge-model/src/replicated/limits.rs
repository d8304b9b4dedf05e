//! Whether a site that kept the limits still does after a few changes, without looking at all of it.
//!
//! A limit that is broken now and was kept before concerns an object that changed. So it suffices to
//! look, for each of them, at every limit that it has part in. That is done here for the objects that
//! are provisioned by the thousand: bridges, VLAN links, access ports and static MACs. Where this is
//! not sure that all is well, [`Topology::check`] decides and says what is wrong; so errors are always
//! its own.

use std::ops::Bound;

use super::{Object, ObjectChange};
use crate::topology::{
    AccessPort, Binding, Bridge, LinkKey, Mirror, StaticMac, Topology, TopologyError, TrunkPort,
    VlanLink,
};
use crate::types::Name;

/// The most changes that are looked at one by one: each takes a walk over its kind.
const FEW: usize = 16;

/// What [`Topology::check`] says of a site that kept the limits before `changes` were made.
pub(super) fn check_after(
    site: &Topology,
    changes: &[ObjectChange],
) -> Result<(), Vec<TopologyError>> {
    if changes.len() <= FEW && changes.iter().all(|change| is_sound(site, change)) {
        Ok(())
    } else {
        site.check()
    }
}

/// Whether an object that changed surely breaks no limit.
fn is_sound(site: &Topology, change: &ObjectChange) -> bool {
    match (change.before.as_ref().map(Object::bare), change.after.as_ref().map(Object::bare)) {
        (None, Some(Object::Bridge(after))) => bridge(site, None, after),
        (Some(Object::Bridge(before)), Some(Object::Bridge(after))) => {
            bridge(site, Some(before), after)
        }
        (Some(Object::Bridge(before)), None) => !is_used(site, &before.name),
        (None, Some(Object::VlanLink(after))) => link(site, after),
        (Some(Object::VlanLink(before)), Some(Object::VlanLink(after))) => {
            has_no_statics_if(site, before.bridge != after.bridge) && link(site, after)
        }
        (None, Some(Object::AccessPort(after))) => port(site, after),
        (Some(Object::AccessPort(before)), Some(Object::AccessPort(after))) => {
            has_no_statics_if(site, before.bridge != after.bridge) && port(site, after)
        }
        (Some(Object::VlanLink(_) | Object::AccessPort(_)), None) => has_no_statics_if(site, true),
        (_, Some(Object::StaticMac(after))) => static_mac(site, after),
        (Some(Object::StaticMac(_)), None) => true,
        _ => false,
    }
}

/// Static MACs follow from links and ports: those of a site with any are left to the full check.
fn has_no_statics_if(site: &Topology, concerned: bool) -> bool {
    !concerned || site.static_macs.is_empty()
}

/// Nobody referred to a new bridge before; whoever does now has changed too.
fn bridge(site: &Topology, before: Option<&Bridge>, after: &Bridge) -> bool {
    let is_alike = before.is_none_or(|before| {
        before.transparent == after.transparent
            && before.dot1q_tunnel == after.dot1q_tunnel
            && before.vni.is_some() == after.vni.is_some()
    });
    let is_vni_free = || {
        let mut holders = site.bridges.values().filter(|other| other.vni == after.vni);
        holders.all(|holder| holder.name == after.name)
    };
    let has_no_new_group = after.flood_group.is_none()
        || before.is_some_and(|before| before.flood_group == after.flood_group);
    is_alike && has_no_new_group && (after.vni.is_none() || is_vni_free())
}

fn is_used(site: &Topology, bridge: &Name) -> bool {
    site.vlan_links.values().any(|link| link.bridge == *bridge)
        || site.access_ports.values().any(|port| port.bridge == *bridge)
        || site.static_macs.keys().any(|key| key.bridge == *bridge)
        || site.tunnels.values().any(|tunnel| tunnel.bridges.contains(bridge))
}

fn link(site: &Topology, link: &VlanLink) -> bool {
    let LinkKey { gateway_bridge, vid, inner_vid } = &link.key;
    let leads_to_plain = site.bridges.get(&link.bridge).is_some_and(|bridge| !bridge.transparent);
    let is_vid_free = || {
        if inner_vid.is_some() {
            let whole = LinkKey { inner_vid: None, ..link.key.clone() };
            return !site.vlan_links.contains_key(&whole);
        }
        // Pairs of a VID follow the whole of it.
        let after = (Bound::Excluded(&link.key), Bound::Unbounded);
        let next = site.vlan_links.range(after).next();
        !next.is_some_and(|(key, _)| key.vid == *vid && key.gateway_bridge == *gateway_bridge)
    };
    let is_alone = || {
        let mut others = site.links_of(gateway_bridge).filter(|other| other.key != link.key);
        !others.any(|other| !other.join && other.bridge == link.bridge)
    };
    // A trunk without a list carries every VID with a link.
    let is_underlay = || {
        let mut links = site.hosts.values().flat_map(|host| &host.underlay);
        links.any(|underlay| underlay.vlan == Some(*vid))
    };
    leads_to_plain
        && site.gateway_bridges.contains_key(gateway_bridge)
        && is_vid_free()
        && (link.join || is_alone())
        && !is_underlay()
}

fn port(site: &Topology, port: &AccessPort) -> bool {
    let is_name_free =
        || !site.trunks.contains_key(&port.name) && !site.tunnels.contains_key(&port.name);
    let shares_tags = |bridge: &Bridge| {
        let is_beside = |trunk: &TrunkPort| trunk.binding() == port.binding.as_ref();
        bridge.dot1q_tunnel && site.trunks.values().any(is_beside)
    };
    site.bridges.get(&port.bridge).is_some_and(|bridge| !shares_tags(bridge))
        && is_name_free()
        && port.mirror.to.is_none()
        && port.binding.as_ref().is_none_or(|binding| is_free(site, &port.name, binding))
}

/// Whether nothing but `port` is on an interface, apart from a trunk without untagged frames.
fn is_free(site: &Topology, port: &Name, binding: &Binding) -> bool {
    let Some(host) = site.hosts.get(&binding.host) else { return false };
    let is_native = |trunk: &TrunkPort| trunk.native.is_some() && trunk.binding() == Some(binding);
    let is_other =
        |other: &AccessPort| other.binding.as_ref() == Some(binding) && other.name != *port;
    let is_underlay = host.underlay.iter().any(|link| {
        link.interface == binding.interface || link.kernel.as_ref() == Some(&binding.interface)
    });
    // On whichever host.
    let is_mirror = |mirror: &Mirror| mirror.to.as_ref() == Some(&binding.interface);
    !is_underlay
        && !site.lags.values().any(|lag| lag.members.contains(binding))
        && !site.trunks.values().any(|trunk| is_native(trunk) || is_mirror(&trunk.mirror))
        && !site.access_ports.values().any(|other| is_other(other) || is_mirror(&other.mirror))
}

fn static_mac(site: &Topology, entry: &StaticMac) -> bool {
    let has_port = site.access_ports.contains_key(&entry.port)
        || site.trunks.contains_key(&entry.port)
        || site.tunnels.contains_key(&entry.port);
    site.bridges.contains_key(&entry.key.bridge)
        && has_port
        && site.static_mac_error(entry).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site;

    const SITE: &str = "
hosts:
  - name: h
bridges:
  - name: web
    vni: 7
  - name: db
gatewayBridges:
  - name: gw
trunks:
  - name: t
    gatewayBridge: gw
    host: h
    interface: eth0
    mirrorTo: mon0
vlanLinks:
  - gatewayBridge: gw
    vid: 10
    bridge: web
accessPorts:
  - name: p
    bridge: db
    host: h
    interface: eth1
    mirrorTo: mon1
";

    /// Whether putting an object into the site, and removing it again, is decided without a walk over
    /// all of it.
    fn is_quick(object: Object) -> (bool, bool) {
        let mut after = site::parse("x", SITE).unwrap();
        let name = object.reference();
        let before = after.put(object.clone());
        let put = ObjectChange { object: name.clone(), before, after: Some(object) };
        let is_put_quick = is_sound(&after, &put);
        let before = after.take(&name);
        (is_put_quick, is_sound(&after, &ObjectChange { object: name, before, after: None }))
    }

    #[test]
    fn what_is_provisioned_by_the_thousand_is_decided_quickly() {
        let name = |text: &str| text.parse::<Name>().unwrap();
        let bridge = |text, vni: u32| {
            let vni = Some(crate::types::Vni::new(vni).unwrap());
            Object::Bridge(Bridge { vni, ..Bridge::new(name(text)) })
        };
        let link = |vid, inner: Option<u16>, to| {
            let vid_of = |raw| crate::types::VlanId::new(raw).unwrap();
            let (vid, inner_vid) = (vid_of(vid), inner.map(vid_of));
            let key = LinkKey { gateway_bridge: name("gw"), vid, inner_vid };
            Object::VlanLink(VlanLink { key, bridge: name(to), join: false })
        };
        let port = |text, interface| {
            let binding = Binding { host: name("h"), interface: name(interface) };
            Object::AccessPort(AccessPort::new(name(text), name("web"), Some(binding)))
        };
        assert_eq!(is_quick(bridge("new", 8)), (true, true));
        // Its VLAN link is in the way of its removal.
        assert_eq!(is_quick(bridge("web", 9)), (true, false));
        assert_eq!(is_quick(bridge("new", 7)), (false, true));
        let flood_group = Some([192, 0, 2, 1].into());
        let grouped = Bridge { flood_group, ..Bridge::new(name("new")) };
        assert_eq!(is_quick(Object::Bridge(grouped)), (false, true));
        assert_eq!(is_quick(link(11, None, "db")), (true, true));
        assert_eq!(is_quick(link(11, Some(5), "db")), (true, true));
        assert_eq!(is_quick(link(10, None, "db")), (true, true));
        assert_eq!(is_quick(link(10, Some(5), "db")), (false, true));
        assert_eq!(is_quick(link(11, None, "web")), (false, true));
        assert_eq!(is_quick(link(11, None, "nowhere")), (false, true));
        assert_eq!(is_quick(port("q", "eth2")), (true, true));
        assert_eq!(is_quick(port("p", "eth2")), (true, true));
        assert_eq!(is_quick(port("q", "eth0")), (true, true));
        assert_eq!(is_quick(port("q", "eth1")), (false, true));
        assert_eq!(is_quick(port("t", "eth2")), (false, true));
        assert_eq!(is_quick(port("q", "mon0")), (false, true));
        assert_eq!(is_quick(port("q", "mon1")), (false, true));
        let mirror = Mirror { to: Some(name("eth0")), direction: None };
        let mirrored = AccessPort { mirror, ..AccessPort::new(name("q"), name("web"), None) };
        assert_eq!(is_quick(Object::AccessPort(mirrored)), (false, true));
    }
}
