//! The changes to single objects that lead from one site to another.

use super::{Failover, Object, ObjectRef, Topology};
use crate::types::SharedMap;

/// The change to one object. `before` and `after` differ, so at least one is set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectChange {
    pub object: ObjectRef,
    /// The object before the change, or `None` if it was created.
    pub before: Option<Object>,
    /// The object after the change, or `None` if it was removed.
    pub after: Option<Object>,
}

impl Topology {
    /// The object changes that turn this site into `newer`, in the order of [`ObjectRef`].
    pub(crate) fn changes_to(&self, newer: &Self) -> Vec<ObjectChange> {
        let mut found = Vec::new();
        compare(&self.hosts, &newer.hosts, Object::Host, &mut found);
        compare(&self.bridges, &newer.bridges, Object::Bridge, &mut found);
        compare(&self.gateway_bridges, &newer.gateway_bridges, Object::GatewayBridge, &mut found);
        compare(&self.lags, &newer.lags, Object::Lag, &mut found);
        compare(&self.trunks, &newer.trunks, Object::Trunk, &mut found);
        compare(&self.vlan_links, &newer.vlan_links, Object::VlanLink, &mut found);
        compare(&self.access_ports, &newer.access_ports, Object::AccessPort, &mut found);
        compare(&self.static_macs, &newer.static_macs, Object::StaticMac, &mut found);
        compare(&self.tunnel_zones, &newer.tunnel_zones, Object::TunnelZone, &mut found);
        compare(&self.tunnels, &newer.tunnels, Object::Tunnel, &mut found);
        if self.failover != newer.failover {
            found.push(ObjectChange {
                object: Failover::reference(),
                before: self.failover.map(Object::Failover),
                after: newer.failover.map(Object::Failover),
            });
        }
        let mut relabelled = self.metadata_differences(newer);
        for change in &mut found {
            relabelled.remove(&change.object);
            change.before = change.before.take().map(|object| self.annotate(object));
            change.after = change.after.take().map(|object| newer.annotate(object));
        }
        found.extend(relabelled.into_iter().map(|object| ObjectChange {
            object: object.clone(),
            before: self.object(object),
            after: newer.object(object),
        }));
        found.sort_by(|a, b| a.object.cmp(&b.object));
        found
    }

    /// Applies object changes to the site.
    pub(crate) fn apply_changes(&mut self, changes: &[ObjectChange]) {
        for change in changes {
            self.set(&change.object, change.after.as_ref());
        }
    }

    fn set(&mut self, object: &ObjectRef, to: Option<&Object>) {
        match to {
            Some(to) => self.put(to.clone()),
            None => self.take(object),
        };
    }
}

fn compare<K: Ord, T: Clone + PartialEq>(
    old: &SharedMap<K, T>,
    new: &SharedMap<K, T>,
    wrap: fn(T) -> Object,
    found: &mut Vec<ObjectChange>,
) {
    found.extend(old.diff(new).into_iter().filter_map(|(_, before, after)| {
        let (before, after) = (before.cloned().map(wrap), after.cloned().map(wrap));
        Some(ObjectChange {
            object: before.as_ref().or(after.as_ref())?.reference(),
            before,
            after,
        })
    }));
}
