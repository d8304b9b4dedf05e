//! Every object as a list of fields, from which the site file and the differences between two sites
//! are written.

use std::collections::BTreeSet;
use std::fmt;

use super::{Failover, Kind, ObjectRef, Topology};
use crate::site::keys::{Field, Mapping};
use crate::site::{failover, metadata};
use crate::types::SharedMap;

/// The objects of a site that are not the same in another.
struct Unlike<'a> {
    site: &'a Topology,
    relabelled: BTreeSet<&'a ObjectRef>,
    objects: Vec<(ObjectRef, Vec<Field>)>,
}

impl Unlike<'_> {
    fn is_relabelled(&self, kind: Kind, id: impl fmt::Display) -> bool {
        !self.relabelled.is_empty() && self.relabelled.contains(&ObjectRef::new(kind, id))
    }

    fn add(&mut self, object: ObjectRef, mut fields: Vec<Field>) {
        fields.extend(metadata::fields(self.site.metadata.get(&object)));
        self.objects.push((object, fields));
    }

    fn add_all<K: fmt::Display + Ord, T: Mapping + PartialEq>(
        &mut self,
        kind: Kind,
        objects: &SharedMap<K, T>,
        others: &SharedMap<K, T>,
    ) {
        for (id, object) in objects {
            if others.get(id) != Some(object) || self.is_relabelled(kind, id) {
                self.add(ObjectRef::new(kind, id), object.fields());
            }
        }
    }
}

impl Topology {
    /// Every object with its fields, kind by kind in the order of [`Kind::ALL`].
    pub(crate) fn described(&self) -> Vec<(ObjectRef, Vec<Field>)> {
        self.described_unlike(&Self::default())
    }

    /// The same without the objects that are alike in `other`: of thousands, few differ between two
    /// revisions.
    pub(super) fn described_unlike(&self, other: &Self) -> Vec<(ObjectRef, Vec<Field>)> {
        let relabelled = self.metadata_unlike(other);
        let mut found = Unlike { site: self, relabelled, objects: Vec::new() };
        found.add_all(Kind::Host, &self.hosts, &other.hosts);
        found.add_all(Kind::Bridge, &self.bridges, &other.bridges);
        found.add_all(Kind::GatewayBridge, &self.gateway_bridges, &other.gateway_bridges);
        found.add_all(Kind::Lag, &self.lags, &other.lags);
        found.add_all(Kind::Trunk, &self.trunks, &other.trunks);
        found.add_all(Kind::VlanLink, &self.vlan_links, &other.vlan_links);
        found.add_all(Kind::AccessPort, &self.access_ports, &other.access_ports);
        found.add_all(Kind::StaticMac, &self.static_macs, &other.static_macs);
        found.add_all(Kind::TunnelZone, &self.tunnel_zones, &other.tunnel_zones);
        found.add_all(Kind::Tunnel, &self.tunnels, &other.tunnels);
        if let Some(timers) = self.failover
            && (self.failover != other.failover
                || found.is_relabelled(Kind::Failover, Failover::ID))
        {
            found.add(Failover::reference(), failover::fields(timers));
        }
        found.objects
    }

    /// Every object, kind by kind in the order of [`Kind::ALL`].
    pub fn objects(&self) -> impl Iterator<Item = ObjectRef> + '_ {
        self.described().into_iter().map(|(object, _)| object)
    }
}
