//! The owner and the limits that a credential carries.

use std::collections::BTreeSet;
use std::fmt;

use super::{ApiRole, Object, ObjectChange, Refusal};
use crate::topology::{AllowedVlans, Kind, LinkKey, Topology, VlanSet};
use crate::types::Name;

/// The owner that a client acts as, and the objects that it may change. The default has no owner and no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    pub owner: Option<Name>,
    /// The allowed kinds. Empty means all.
    pub kinds: BTreeSet<Kind>,
    /// The allowed gateway bridges. Empty means all.
    pub gateway_bridges: BTreeSet<Name>,
    /// The allowed outer VIDs. `None` means all.
    pub vids: Option<VlanSet>,
}

impl Scope {
    /// Whether there is neither an owner nor a limit.
    pub fn is_empty(&self) -> bool {
        self.owner.is_none() && !self.is_limited()
    }

    /// Whether kinds, gateway bridges or VIDs are limited.
    pub fn is_limited(&self) -> bool {
        !self.kinds.is_empty() || self.limits_vlans()
    }

    /// Whether a credential of this role can have the scope. A viewer changes nothing, and an administrator could make
    /// a credential without limits.
    pub fn suits(&self, role: ApiRole) -> bool {
        self.is_empty() || role == ApiRole::Provisioner
    }

    pub(super) fn limits_vlans(&self) -> bool {
        !self.gateway_bridges.is_empty() || self.vids.is_some()
    }

    /// The parts that are set, each as `KEY=VALUE`.
    pub fn terms(&self) -> Vec<String> {
        let kinds: Vec<_> = self.kinds.iter().map(|kind| kind.collection()).collect();
        let gateways: Vec<_> = self.gateway_bridges.iter().map(Name::as_str).collect();
        let list = |items: Vec<&str>| (!items.is_empty()).then(|| items.join(","));
        let terms = [
            ("owner", self.owner.as_ref().map(Name::to_string)),
            ("kinds", list(kinds)),
            ("gatewayBridges", list(gateways)),
            ("vids", self.vids.as_ref().map(VlanSet::to_string)),
        ];
        terms.into_iter().filter_map(|(key, value)| Some(format!("{key}={}", value?))).collect()
    }

    /// Parses the output of [`Self::terms`]. Returns `None` for an unknown key, which may be a newer release's limit.
    pub fn from_terms<'a>(terms: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let mut scope = Self::default();
        for term in terms {
            let (key, value) = term.split_once('=')?;
            let items = value.split(',');
            match key {
                "owner" => scope.owner = Some(value.parse().ok()?),
                "kinds" => scope.kinds = items.map(Kind::from_collection).collect::<Option<_>>()?,
                "gatewayBridges" => {
                    scope.gateway_bridges =
                        items.map(|it| it.parse().ok()).collect::<Option<_>>()?;
                }
                "vids" => scope.vids = Some(Self::parse_vids(value)?),
                _ => return None,
            }
        }
        Some(scope)
    }

    /// Parses a non-empty list of VIDs, such as `100-199,300`.
    pub fn parse_vids(text: &str) -> Option<VlanSet> {
        match text.parse() {
            Ok(AllowedVlans::Only(vids)) if !vids.is_empty() => Some(vids),
            _ => None,
        }
    }

    /// Checks that the limits allow `changes`, which turn the site `before` into `after`. This rule of log
    /// version 3 is frozen; [`Self::check_reach`] adds to it.
    pub(super) fn check(
        &self,
        before: &Topology,
        after: &Topology,
        changes: &[ObjectChange],
    ) -> Result<(), Refusal> {
        if !self.is_limited() {
            return Ok(());
        }
        let may_take = |object: &Object| self.may_take(before, object);
        let is_allowed = |change: &ObjectChange| {
            self.covers_kind(change.object.kind)
                && (!self.limits_vlans()
                    || change.before.as_ref().is_none_or(may_take)
                        && change.after.as_ref().is_none_or(|object| self.covers(after, object)))
        };
        changes.iter().find(|change| !is_allowed(change)).map_or(Ok(()), |it| Err(self.refuse(it)))
    }

    pub(super) fn covers_kind(&self, kind: Kind) -> bool {
        self.kinds.is_empty() || self.kinds.contains(&kind)
    }

    /// Whether the limits on VLANs let an object of `site` be replaced or removed.
    pub(super) fn may_take(&self, site: &Topology, object: &Object) -> bool {
        match object.bare() {
            // A link may leave a bridge to which an administrator has added other VLANs.
            Object::VlanLink(link) => self.covers_link(&link.key),
            object => self.covers(site, object),
        }
    }

    pub(super) fn refuse(&self, change: &ObjectChange) -> Refusal {
        Refusal::OutOfScope { object: change.object.clone(), scope: Box::new(self.clone()) }
    }

    /// Whether an object of `site` affects only the allowed VLANs. A bridge affects every VLAN that is linked to it.
    fn covers(&self, site: &Topology, object: &Object) -> bool {
        let index = site.index();
        let bridge = |name: &Name| index.links_of_bridge(name).all(|key| self.covers_link(key));
        let gateway = |name: &Name| self.vids.is_none() && self.gateway_bridges.contains(name);
        match object.bare() {
            Object::VlanLink(link) => self.covers_link(&link.key) && bridge(&link.bridge),
            Object::Bridge(it) => bridge(&it.name),
            Object::AccessPort(port) => bridge(&port.bridge),
            Object::StaticMac(entry) => bridge(&entry.key.bridge),
            Object::GatewayBridge(it) => gateway(&it.name),
            Object::Trunk(trunk) => gateway(&trunk.gateway_bridge),
            _ => false,
        }
    }

    pub(super) fn covers_link(&self, key: &LinkKey) -> bool {
        (self.gateway_bridges.is_empty() || self.gateway_bridges.contains(&key.gateway_bridge))
            && self.vids.as_ref().is_none_or(|vids| vids.contains(key.vid))
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.terms().join(" "))
    }
}
