//! Lists every object's fields, from which the site file and diffs are written.

use std::fmt;

use super::{Failover, Kind, ObjectRef, Topology};
use crate::site::keys::{Field, Mapping};
use crate::site::{failover, metadata};
use crate::types::SharedMap;

/// An object with its fields.
type Described = (ObjectRef, Vec<Field>);

/// The entries of `objects` that are absent from or different in `others`.
fn differing_objects<'a, K: fmt::Display + Ord, T: Mapping + PartialEq>(
    kind: Kind,
    objects: &'a SharedMap<K, T>,
    others: Option<&'a SharedMap<K, T>>,
) -> impl Iterator<Item = Described> + 'a {
    let all = others.is_none().then_some(objects).into_iter().flatten();
    let differing = others.into_iter().flat_map(|others| objects.diff(others));
    all.chain(differing.filter_map(|(id, object, _)| Some((id, object?))))
        .map(move |(id, object)| (ObjectRef::new(kind, id), object.fields()))
}

impl Topology {
    /// Every object with its fields, kind by kind in the order of [`Kind::ALL`].
    pub(crate) fn described(&self) -> impl Iterator<Item = Described> {
        self.describe(None)
    }

    /// The objects that are absent from or different in `other`, unordered. The cost is proportional to the
    /// differences.
    pub(crate) fn described_differences<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = Described> + 'a {
        let relabelled = self.metadata_differences(other).into_iter();
        let relabelled =
            relabelled.filter(|name| self.bare_object(name) == other.bare_object(name));
        let relabelled = relabelled.filter_map(|name| {
            let mut alone = Self::default();
            alone.put(self.object(name)?);
            alone.described().next()
        });
        self.describe(Some(other)).chain(relabelled)
    }

    /// Lists objects with their fields, skipping those that equal their counterpart in `other` apart from metadata.
    fn describe<'a>(&'a self, other: Option<&'a Self>) -> impl Iterator<Item = Described> + 'a {
        let timers = self.failover.filter(|_| other.is_none_or(|o| o.failover != self.failover));
        let kinds: [Box<dyn Iterator<Item = Described>>; 10] = [
            Box::new(differing_objects(Kind::Host, &self.hosts, other.map(|o| &o.hosts))),
            Box::new(differing_objects(Kind::Bridge, &self.bridges, other.map(|o| &o.bridges))),
            Box::new(differing_objects(
                Kind::GatewayBridge,
                &self.gateway_bridges,
                other.map(|o| &o.gateway_bridges),
            )),
            Box::new(differing_objects(Kind::Lag, &self.lags, other.map(|o| &o.lags))),
            Box::new(differing_objects(Kind::Trunk, &self.trunks, other.map(|o| &o.trunks))),
            Box::new(differing_objects(
                Kind::VlanLink,
                &self.vlan_links,
                other.map(|o| &o.vlan_links),
            )),
            Box::new(differing_objects(
                Kind::AccessPort,
                &self.access_ports,
                other.map(|o| &o.access_ports),
            )),
            Box::new(differing_objects(
                Kind::StaticMac,
                &self.static_macs,
                other.map(|o| &o.static_macs),
            )),
            Box::new(differing_objects(
                Kind::TunnelZone,
                &self.tunnel_zones,
                other.map(|o| &o.tunnel_zones),
            )),
            Box::new(differing_objects(Kind::Tunnel, &self.tunnels, other.map(|o| &o.tunnels))),
        ];
        let timers = timers.map(|timers| (Failover::reference(), failover::fields(timers)));
        kinds.into_iter().flatten().chain(timers).map(|(object, mut fields)| {
            fields.extend(metadata::fields(self.metadata.get(&object)));
            (object, fields)
        })
    }

    /// Every object, kind by kind in the order of [`Kind::ALL`].
    pub fn objects(&self) -> impl Iterator<Item = ObjectRef> + '_ {
        self.described().map(|(object, _)| object)
    }
}
