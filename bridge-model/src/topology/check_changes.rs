//! Incremental validation of a valid site after a few changes.
//!
//! A newly violated constraint must involve a changed object, so it suffices to check the constraints of each changed
//! object. This module does so for the objects that are provisioned by the thousand: bridges, VLAN links, access ports
//! and static MACs. If it cannot prove validity, [`Topology::check`] runs on an excerpt, so all errors come from there.

use std::ops::Bound;

use super::{
    AccessPort, Binding, Bridge, Index, LinkKey, Object, ObjectChange, StaticMac, Topology,
    TopologyError, VlanLink, excerpt,
};
use crate::site::object_counts::object_count;
use crate::types::Name;

/// Maximum number of changes that are checked one by one. Checking one change may scan all objects of its bridge.
const MAX_FAST_CHANGES: usize = 64;

impl Topology {
    /// Same result as [`Topology::check`] for a site derived from `valid`, but checks only the differences.
    pub(crate) fn check_since(&self, valid: &Self) -> Result<(), Vec<TopologyError>> {
        check_after(self, &valid.changes_to(self))
    }
}

/// Same result as [`Topology::check`] for a site that was valid before `changes`.
pub(crate) fn check_after(
    site: &Topology,
    changes: &[ObjectChange],
) -> Result<(), Vec<TopologyError>> {
    if changes.len() <= MAX_FAST_CHANGES
        && changes.iter().all(|change| is_known_valid(site, change))
    {
        Ok(())
    } else if changes.len() <= MAX_FAST_CHANGES.max(object_count(site) / 8) {
        excerpt::around(site, changes).check()
    } else {
        site.check()
    }
}

/// Whether a changed object is certain to violate no constraint.
fn is_known_valid(site: &Topology, change: &ObjectChange) -> bool {
    let index = &*site.index();
    let link_may_go =
        |link: &VlanLink| site.statics_of(&link.bridge).all(|entry| entry.vid.is_none());
    let port_may_go = |port: &AccessPort| index.statics_of_port(&port.name).next().is_none();
    match (change.before.as_ref().map(Object::bare), change.after.as_ref().map(Object::bare)) {
        // Only its metadata changed.
        (before, after) if before == after => true,
        (None, Some(Object::Bridge(after))) => bridge(index, None, after),
        (Some(Object::Bridge(before)), Some(Object::Bridge(after))) => {
            bridge(index, Some(before), after)
        }
        (Some(Object::Bridge(Bridge { name, .. })), None) => {
            index.attachment_count(name) == 0 && site.statics_of(name).next().is_none()
        }
        (None, Some(Object::VlanLink(after))) => link(site, index, after),
        (Some(Object::VlanLink(before)), Some(Object::VlanLink(after))) => {
            (before.bridge == after.bridge || link_may_go(before)) && link(site, index, after)
        }
        (Some(Object::VlanLink(before)), None) => link_may_go(before),
        (None, Some(Object::AccessPort(after))) => port(site, index, after),
        (Some(Object::AccessPort(before)), Some(Object::AccessPort(after))) => {
            (before.bridge == after.bridge || port_may_go(before)) && port(site, index, after)
        }
        (Some(Object::AccessPort(before)), None) => port_may_go(before),
        (_, Some(Object::StaticMac(after))) => static_mac(site, after),
        (Some(Object::StaticMac(_)), None) => true,
        _ => false,
    }
}

/// Whether a new or changed bridge is certain to be valid. Any object that refers to a new bridge has changed too, and
/// is checked separately.
fn bridge(index: &Index, before: Option<&Bridge>, after: &Bridge) -> bool {
    let is_alike = before.is_none_or(|before| {
        before.transparent == after.transparent
            && before.dot1q_tunnel == after.dot1q_tunnel
            && before.vni.is_some() == after.vni.is_some()
            // Another VNI can move the bridge to other tunnels.
            && (before.vni == after.vni || !index.has_vni_ranges())
    });
    let is_free = |vni| index.bridges_with_vni(vni).all(|holder| *holder == after.name);
    let has_no_new_group = after.flood_group.is_none()
        || before.is_some_and(|before| before.flood_group == after.flood_group);
    is_alike && has_no_new_group && after.vni.is_none_or(is_free)
}

fn link(site: &Topology, index: &Index, link: &VlanLink) -> bool {
    let LinkKey { gateway_bridge, vid, inner_vid } = &link.key;
    let leads_to_plain = site.bridges.get(&link.bridge).is_some_and(|bridge| !bridge.transparent);
    let is_vid_free = || {
        if inner_vid.is_some() {
            let whole = LinkKey { inner_vid: None, ..link.key.clone() };
            return !site.vlan_links.contains_key(&whole);
        }
        // QinQ pairs sort directly after the plain link of their outer VID.
        let after = (Bound::Excluded(&link.key), Bound::Unbounded);
        let next = site.vlan_links.range(after).next();
        !next.is_some_and(|(key, _)| key.vid == *vid && key.gateway_bridge == *gateway_bridge)
    };
    let is_alone = || {
        let others = index.links_of_bridge(&link.bridge).filter(|other| **other != link.key);
        let mut others = others.filter(|other| other.gateway_bridge == *gateway_bridge);
        others.all(|other| site.vlan_links[other].join)
    };
    leads_to_plain
        && site.gateway_bridges.contains_key(gateway_bridge)
        && is_vid_free()
        && (link.join || is_alone())
        // An underlay VLAN needs the full check, because a trunk without an `allowed` list carries every linked VID.
        && !index.is_underlay_vlan(*vid)
}

fn port(site: &Topology, index: &Index, port: &AccessPort) -> bool {
    let Some(bridge) = site.bridges.get(&port.bridge) else { return false };
    let fits_trunk = |trunk: &Name| site.trunks[trunk].native.is_none() && !bridge.dot1q_tunnel;
    let is_free = |binding: &Binding| {
        is_for_ports(site, index, binding)
            && index.trunks_on(binding).all(fits_trunk)
            && index.ports_on(binding).all(|other| *other == port.name)
    };
    !site.trunks.contains_key(&port.name)
        && !site.tunnels.contains_key(&port.name)
        && port.mirror.to.is_none()
        && port.binding.as_ref().is_none_or(is_free)
}

/// Whether a binding's host exists, and no underlay link, LAG or mirror uses its interface.
fn is_for_ports(site: &Topology, index: &Index, binding: &Binding) -> bool {
    let Some(host) = site.hosts.get(&binding.host) else { return false };
    let is_underlay = host.underlay.iter().any(|link| {
        [link.attachment.interface(), link.kernel.as_ref()].contains(&Some(&binding.interface))
    });
    !is_underlay && !index.is_lag_member(binding) && !index.is_mirror_target(&binding.interface)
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
    use crate::topology::Mirror;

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

    /// Whether putting an object into the site, and removing it again, are each validated by the fast path.
    fn takes_fast_path(object: Object) -> (bool, bool) {
        let mut after = site::parse("x", SITE).unwrap();
        let name = object.reference();
        let before = after.put(object.clone());
        let put = ObjectChange { object: name.clone(), before, after: Some(object) };
        let is_put_quick = is_known_valid(&after, &put);
        let before = after.take(&name);
        (is_put_quick, is_known_valid(&after, &ObjectChange { object: name, before, after: None }))
    }

    #[test]
    fn valid_bridges_links_and_ports_skip_full_validation() {
        let name = |text: &str| text.parse::<Name>().unwrap();
        let bridge = |text, vni: u32| {
            let vni = Some(crate::types::Vni::new(vni).unwrap());
            Object::Bridge(Bridge { vni, ..Bridge::new(name(text)) })
        };
        let link = |vid, inner: Option<u16>, to| {
            let vid_of = |raw| crate::types::VlanId::new(raw).unwrap();
            let (vid, inner_vid) = (vid_of(vid), inner.map(vid_of));
            let key = LinkKey { gateway_bridge: name("gw"), vid, inner_vid };
            Object::VlanLink(VlanLink::new(key, name(to)))
        };
        let port = |text, interface| {
            let binding = Binding { host: name("h"), interface: name(interface) };
            Object::AccessPort(AccessPort::new(name(text), name("web"), Some(binding)))
        };
        assert_eq!(takes_fast_path(bridge("new", 8)), (true, true));
        // The bridge's VLAN link prevents its removal.
        assert_eq!(takes_fast_path(bridge("web", 9)), (true, false));
        assert_eq!(takes_fast_path(bridge("new", 7)), (false, true));
        let flood_group = Some([192, 0, 2, 1].into());
        let grouped = Bridge { flood_group, ..Bridge::new(name("new")) };
        assert_eq!(takes_fast_path(Object::Bridge(grouped)), (false, true));
        assert_eq!(takes_fast_path(link(11, None, "db")), (true, true));
        assert_eq!(takes_fast_path(link(11, Some(5), "db")), (true, true));
        assert_eq!(takes_fast_path(link(10, None, "db")), (true, true));
        assert_eq!(takes_fast_path(link(10, Some(5), "db")), (false, true));
        assert_eq!(takes_fast_path(link(11, None, "web")), (false, true));
        assert_eq!(takes_fast_path(link(11, None, "nowhere")), (false, true));
        assert_eq!(takes_fast_path(port("q", "eth2")), (true, true));
        assert_eq!(takes_fast_path(port("p", "eth2")), (true, true));
        assert_eq!(takes_fast_path(port("q", "eth0")), (true, true));
        assert_eq!(takes_fast_path(port("q", "eth1")), (false, true));
        assert_eq!(takes_fast_path(port("t", "eth2")), (false, true));
        assert_eq!(takes_fast_path(port("q", "mon0")), (false, true));
        assert_eq!(takes_fast_path(port("q", "mon1")), (false, true));
        let mirror = Mirror { to: Some(name("eth0")), direction: None };
        let mirrored = AccessPort { mirror, ..AccessPort::new(name("q"), name("web"), None) };
        assert_eq!(takes_fast_path(Object::AccessPort(mirrored)), (false, true));
    }
}
