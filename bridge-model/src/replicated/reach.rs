//! Follows the frames of a changed object through the site, to keep them within the limits of a credential.
//!
//! ```text
//!   VLAN link, static MAC --> bridge <--> access port <--> interface <--> trunk <--> gateway bridge
//!                               ^------------------------- its VLAN links ----------------'
//! ```
//!
//! A VLAN link does not lead to its gateway bridge, because the trunks keep VLANs apart. These rules belong to log
//! version 4, and that for a tunnel's `vnis` to version 5, which the key needs.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Object, ObjectChange, Refusal, Scope};
use crate::topology::{Binding, Index, Kind, LinkKey, ObjectRef, Topology};
use crate::types::Name;

impl Scope {
    /// Checks that `changes`, which turn the site `before` into `after`, affect no frame beyond the limits.
    pub(super) fn check_reach(
        &self,
        before: &Topology,
        after: &Topology,
        changes: &[ObjectChange],
    ) -> Result<(), Refusal> {
        if !self.is_limited() {
            return Ok(());
        }
        // Blame an object that is itself beyond the limits, rather than a neighbour that it drags along.
        let is_excluded =
            |it: &&ObjectChange| it.before.iter().chain(&it.after).any(|side| self.excludes(side));
        if let Some(change) = changes.iter().find(is_excluded) {
            return Err(self.refuse(change));
        }
        let refuse = |change: &ObjectChange, beyond| Refusal::ReachesBeyondScope {
            object: change.object.clone(),
            beyond,
            scope: Box::new(self.clone()),
        };
        for change in changes {
            self.check_vnis(after, change).map_err(|beyond| refuse(change, beyond))?;
        }
        if !self.limits_vlans() {
            return Ok(());
        }
        let (mut was, mut is) = (Search::new(self, before), Search::new(self, after));
        // For the same reason, look one step away from each object before following any further.
        for change in changes {
            is.check_attachments(before, change).map_err(|beyond| refuse(change, beyond))?;
        }
        for change in changes {
            // A link may leave a bridge that an administrator has joined to something else.
            let old = change.before.as_ref().filter(|_| change.object.kind != Kind::VlanLink);
            let found = was.follow(old).and_then(|()| is.follow(change.after.as_ref()));
            found.map_err(|beyond| refuse(change, beyond))?;
        }
        Ok(())
    }

    /// The objects of this owner that the limits do not let it remove. A prune spares them. The state machine does not
    /// call this: the member that receives the prune adds them to its document.
    pub fn out_of_reach(&self, site: &Topology) -> Vec<Object> {
        if !self.is_limited() {
            return Vec::new();
        }
        let own = site.split(self.owner.as_ref()).0.all_objects();
        let (mut search, mut barred) = (Search::new(self, site), Vec::new());
        for object in &own {
            let kind = object.reference().kind;
            let mut is_contained = || {
                // A search that fails leaves networks marked that it has not finished.
                kind == Kind::VlanLink
                    || search.follow(Some(object)).inspect_err(|_| search.seen.clear()).is_ok()
            };
            let may_go = self.covers_kind(kind)
                && (!self.limits_vlans() || self.may_take(site, object) && is_contained());
            barred.extend((!may_go).then(|| object.clone()));
        }
        barred
    }

    /// Checks that a bridge does not enter a tunnel by taking one of its `vnis`, unless the credential owns the tunnel.
    /// The VTEP may use that VNI for a network that the site does not know.
    fn check_vnis(&self, site: &Topology, change: &ObjectChange) -> Result<(), ObjectRef> {
        let [old, new] = [&change.before, &change.after].map(|side| match side.as_ref()?.bare() {
            Object::Bridge(bridge) => bridge.vni,
            _ => None,
        });
        let Some(vni) = new.filter(|_| old != new) else { return Ok(()) };
        let index = site.index();
        let mut tunnels = index.tunnels_of_vni(vni).map(|name| ObjectRef::new(Kind::Tunnel, name));
        let is_own =
            |it: &ObjectRef| self.owner.is_some() && site.owner_of(it) == self.owner.as_ref();
        tunnels.find(|tunnel| !is_own(tunnel)).map_or(Ok(()), Err)
    }

    /// Whether the object is beyond the limits in any site.
    fn excludes(&self, object: &Object) -> bool {
        self.is_foreign(object.owner())
            || match object.bare() {
                Object::VlanLink(link) => !self.covers_link(&link.key),
                Object::GatewayBridge(gateway) => !self.covers_gateway(&gateway.name),
                Object::Trunk(trunk) => !self.covers_gateway(&trunk.gateway_bridge),
                _ => false,
            }
    }

    fn is_foreign(&self, owner: Option<&Name>) -> bool {
        owner.is_some() && owner != self.owner.as_ref()
    }

    fn covers_gateway(&self, name: &Name) -> bool {
        !self.limits_vlans() || self.vids.is_none() && self.gateway_bridges.contains(name)
    }
}

/// A bridge or gateway bridge: whoever controls one of its ports can reach all of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Network<'a> {
    Bridge(&'a Name),
    Gateway(&'a Name),
}

impl<'a> Network<'a> {
    fn of(object: &'a Object) -> Option<Self> {
        Some(match object.bare() {
            Object::Bridge(bridge) => Self::Bridge(&bridge.name),
            Object::VlanLink(link) => Self::Bridge(&link.bridge),
            Object::AccessPort(port) => Self::Bridge(&port.bridge),
            Object::StaticMac(entry) => Self::Bridge(&entry.key.bridge),
            Object::GatewayBridge(gateway) => Self::Gateway(&gateway.name),
            Object::Trunk(trunk) => Self::Gateway(&trunk.gateway_bridge),
            _ => return None,
        })
    }
}

/// A search in one site, which need not be valid. Each error is an object beyond the limits.
struct Search<'a> {
    scope: &'a Scope,
    site: &'a Topology,
    index: Arc<Index>,
    /// The networks that were followed already, so that a batch visits each once.
    seen: BTreeSet<Network<'a>>,
}

impl<'a> Search<'a> {
    fn new(scope: &'a Scope, site: &'a Topology) -> Self {
        Self { scope, site, index: site.index(), seen: BTreeSet::new() }
    }

    /// Checks every network that an object leads to.
    fn follow(&mut self, object: Option<&'a Object>) -> Result<(), ObjectRef> {
        self.follow_networks(object.and_then(Network::of).into_iter().collect())
    }

    fn follow_networks(&mut self, mut open: Vec<Network<'a>>) -> Result<(), ObjectRef> {
        let site = self.site;
        while let Some(network) = open.pop() {
            if !self.seen.insert(network) {
                continue;
            }
            self.check_network(network)?;
            let interfaces: Vec<_> = match network {
                Network::Bridge(name) => {
                    let ports = self.index.ports_of_bridge(name);
                    ports.filter_map(|port| site.access_ports[port].binding.as_ref()).collect()
                }
                Network::Gateway(name) => {
                    open.extend(site.links_of(name).map(|link| Network::Bridge(&link.bridge)));
                    let trunks = self.index.trunks_of_gateway(name);
                    trunks.flat_map(|trunk| site.links_of_trunk(&site.trunks[trunk])).collect()
                }
            };
            for interface in interfaces {
                open.extend(self.networks_on(interface)?);
            }
        }
        Ok(())
    }

    fn check_network(&self, network: Network<'_>) -> Result<(), ObjectRef> {
        match network {
            Network::Bridge(name) => {
                self.check_owner(Kind::Bridge, name)?;
                let link =
                    self.index.links_of_bridge(name).find(|key| !self.scope.covers_link(key));
                link.map_or(Ok(()), |key| Err(ObjectRef::new(Kind::VlanLink, key)))
            }
            Network::Gateway(name) if self.scope.covers_gateway(name) => {
                self.check_owner(Kind::GatewayBridge, name)
            }
            Network::Gateway(name) => Err(ObjectRef::new(Kind::GatewayBridge, name)),
        }
    }

    fn check_owner(&self, kind: Kind, name: &Name) -> Result<(), ObjectRef> {
        let object = ObjectRef::new(kind, name);
        if self.scope.is_foreign(self.site.owner_of(&object)) { Err(object) } else { Ok(()) }
    }

    /// The networks that have a port on an interface. The underlay carries every bridge, so it is beyond all limits.
    fn networks_on(&self, on: &Binding) -> Result<Vec<Network<'a>>, ObjectRef> {
        let site = self.site;
        let mut underlay = site.hosts.get(&on.host).into_iter().flat_map(|host| &host.underlay);
        if underlay.any(|link| {
            link.attachment.interface() == Some(&on.interface)
                || site.lag_of_link(link).is_some_and(|lag| lag.members.contains(on))
        }) {
            return Err(ObjectRef::new(Kind::Host, &on.host));
        }
        let ports =
            self.index.ports_on(on).map(|it| Network::Bridge(&site.access_ports[it].bridge));
        let trunks = self.index.trunks_on(on).map(|it| &site.trunks[it].gateway_bridge);
        Ok(ports.chain(trunks.map(Network::Gateway)).collect())
    }

    /// Checks the interfaces, the LAG, the mirror and the tags that a changed object uses.
    fn check_attachments(
        &mut self,
        before: &Topology,
        change: &ObjectChange,
    ) -> Result<(), ObjectRef> {
        let Some(object) = change.after.as_ref().map(Object::bare) else { return Ok(()) };
        match object {
            Object::VlanLink(link) => self.check_tags(&link.key, &link.bridge)?,
            Object::Bridge(bridge) if bridge.dot1q_tunnel => {
                let mut links = self.index.links_of_bridge(&bridge.name);
                links.try_for_each(|key| self.check_tags(key, &bridge.name))?;
            }
            Object::Trunk(trunk) => {
                let lag = self.site.lag_of_trunk(trunk);
                lag.map_or(Ok(()), |lag| self.check_owner(Kind::Lag, &lag.name))?;
            }
            _ => {}
        }
        let (interfaces, mut mirrors) = interfaces_of(self.site, object);
        for interface in interfaces {
            self.networks_on(interface)?.into_iter().try_for_each(|it| self.check_network(it))?;
        }
        // A port may keep a mirror that an administrator has given it.
        if let Some(old) = &change.before {
            mirrors = &mirrors - &interfaces_of(before, old).1;
        }
        self.check_mirrors(&mirrors)
    }

    /// Checks that no port beyond the limits is mirrored to these interfaces too.
    fn check_mirrors(&mut self, mirrors: &BTreeSet<Binding>) -> Result<(), ObjectRef> {
        if mirrors.is_empty() {
            return Ok(());
        }
        let site = self.site;
        let sharing = site.mirrors().into_iter().filter(|(_, to)| mirrors.contains(to));
        let networks = sharing.filter_map(|(port, _)| {
            Some(match port.kind {
                Kind::Trunk => Network::Gateway(&site.trunks.get(port.id.as_str())?.gateway_bridge),
                _ => Network::Bridge(&site.access_ports.get(port.id.as_str())?.bridge),
            })
        });
        self.follow_networks(networks.collect())
    }

    /// Refuses a second tag in a native VLAN: a switch strips the first, and the next switch reads the second as the VLAN.
    fn check_tags(&self, link: &LinkKey, bridge: &Name) -> Result<(), ObjectRef> {
        let has_two_tags = link.inner_vid.is_some()
            || self.site.bridges.get(bridge).is_some_and(|bridge| bridge.dot1q_tunnel);
        if !has_two_tags || self.scope.vids.is_none() {
            return Ok(());
        }
        let mut trunks = self.index.trunks_of_gateway(&link.gateway_bridge);
        let native = trunks.find(|trunk| self.site.trunks[*trunk].native == Some(link.vid));
        native.map_or(Ok(()), |trunk| Err(ObjectRef::new(Kind::Trunk, trunk)))
    }
}

/// The interfaces that carry a port, and those that it is mirrored to.
fn interfaces_of<'a>(site: &'a Topology, object: &'a Object) -> (&'a [Binding], BTreeSet<Binding>) {
    let (interfaces, mirror) = match object.bare() {
        Object::AccessPort(port) => (port.binding.as_slice(), &port.mirror),
        Object::Trunk(trunk) => (site.links_of_trunk(trunk), &trunk.mirror),
        _ => return (&[], BTreeSet::new()),
    };
    let target =
        |on: &Binding| Some(Binding { host: on.host.clone(), interface: mirror.to.clone()? });
    (interfaces, interfaces.iter().filter_map(target).collect())
}
