//! Pseudowires, which join the trunks of a gateway bridge on two hosts (forwarding rules PW1 to PW4).

use std::collections::BTreeSet;

use super::check::{Errors, ref_to};
use super::{
    GatewayBridge, Kind, LinkAttachment, Topology, TopologyError, TrunkPort, UnderlayLink,
};
use crate::types::{InterfaceId, Name};

/// A pseudowire, as one of its two hosts sees it.
#[derive(Clone, Copy, Debug)]
pub struct Pseudowire<'a> {
    pub gateway: &'a GatewayBridge,
    pub local: &'a TrunkPort,
    pub remote: &'a TrunkPort,
    /// The host of the remote trunk.
    pub sibling: &'a Name,
    /// Identifies the pseudowire in tunnel packets: 1 to [`Self::LABELS`].
    pub label: u8,
}

impl Pseudowire<'_> {
    /// Number of labels, and so of pseudowires in a site. Foreign VTEPs send 0, and 255 marks a host message.
    pub const LABELS: u8 = 254;
    /// Virtual interfaces follow all devices, so that adding a device renumbers none of them.
    pub const FIRST_INTERFACE: u16 = 2048;

    /// The virtual interface behind which the remote trunk appears.
    pub const fn interface(&self) -> InterfaceId {
        InterfaceId(Self::FIRST_INTERFACE + self.label as u16)
    }
}

impl Topology {
    /// Returns the pseudowires of `host` whose trunks are both administratively up.
    pub fn pseudowires(&self, host: &Name) -> Vec<Pseudowire<'_>> {
        let found = self.pseudowire_labels().filter_map(|(gateway, label)| {
            let [one, other] = self.bound_trunks(gateway)[..] else { return None };
            let [(local, here), (remote, sibling)] =
                if one.1 == host { [one, other] } else { [other, one] };
            let is_up = gateway.admin.is_up() && local.admin.is_up() && remote.admin.is_up();
            (is_up && here == host).then_some(Pseudowire {
                gateway,
                local,
                remote,
                sibling,
                label: label?,
            })
        });
        found.collect()
    }

    /// Gives each pseudowire the first free label from a hash of its name on, so that a new one rarely moves another.
    fn pseudowire_labels(&self) -> impl Iterator<Item = (&GatewayBridge, Option<u8>)> {
        let mut taken = BTreeSet::new();
        self.gateway_bridges.values().filter(|gateway| gateway.pseudowire).map(move |gateway| {
            let name = gateway.name.as_str().bytes();
            let hash = name.fold(0_u8, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte));
            let labels = (1..=Pseudowire::LABELS).cycle().skip(hash.into());
            (gateway, labels.take(Pseudowire::LABELS.into()).find(|label| taken.insert(*label)))
        })
    }

    /// The cabled trunks of a gateway bridge, each with its host.
    fn bound_trunks(&self, gateway: &GatewayBridge) -> Vec<(&TrunkPort, &Name)> {
        let trunks = self.trunks.values().filter(|trunk| trunk.gateway_bridge == gateway.name);
        trunks
            .filter_map(|trunk| Some((trunk, &self.links_of_trunk(trunk).first()?.host)))
            .collect()
    }

    pub(super) fn check_pseudowires(&self, errors: &mut Errors) {
        for (gateway, label) in self.pseudowire_labels() {
            let need = match label {
                None => Some(format!("a label, but all {} are in use", Pseudowire::LABELS)),
                Some(_) => self.unmet_need(gateway),
            };
            let object = ref_to(Kind::GatewayBridge, &gateway.name);
            errors.extend(need.map(|need| TopologyError::PseudowireUnfit { object, need }));
        }
    }

    fn unmet_need(&self, gateway: &GatewayBridge) -> Option<String> {
        if !gateway.transits() {
            return Some("`mode: stp-transparent` and `transit: true`".to_owned());
        }
        let trunks = self.bound_trunks(gateway);
        if let Some((trunk, _)) = trunks.iter().find(|(trunk, host)| self.has_underlay(trunk, host))
        {
            let name = &trunk.name;
            return Some(format!(
                "an underlay apart from trunks/{name}, which spanning tree may block"
            ));
        }
        match trunks[..] {
            // The trunks may be added one by one.
            [] | [_] => None,
            [(_, one), (_, other)] if one == other => {
                Some(format!("trunks on two hosts, but both are on {one}"))
            }
            [(_, one), (_, other)] => {
                let mut zones = self.tunnel_zones.values();
                let is_shared =
                    zones.any(|zone| zone.hosts.contains(one) && zone.hosts.contains(other));
                (!is_shared).then(|| format!("a tunnel zone with both {one} and {other}"))
            }
            _ => Some(format!("two trunks, not {}", trunks.len())),
        }
    }

    /// Whether the interface or LAG of a trunk on `host` carries an underlay link too.
    pub fn has_underlay(&self, trunk: &TrunkPort, host: &Name) -> bool {
        let is_shared = |link: &UnderlayLink| match &link.attachment {
            LinkAttachment::Interface(name) => {
                trunk.binding().is_some_and(|one| one.interface == *name)
            }
            LinkAttachment::Lag(name) => {
                self.lag_of_trunk(trunk).is_some_and(|lag| lag.name == *name)
            }
        };
        self.hosts.get(host).is_some_and(|host| host.underlay.iter().any(is_shared))
    }
}

#[cfg(test)]
mod tests {
    use crate::site;

    const SITE: &str = "hosts:
- {name: a, vtep: 192.0.2.1, underlay: [{interface: up, vlan: 9, addresses: [192.0.2.1/24]}]}
- {name: b, vtep: 192.0.2.2}
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, b]}]
gatewayBridges: [{name: gw, mode: stp-transparent, transit: true, pseudowire: true}]
trunks:
- {name: west, gatewayBridge: gw, host: a, interface: p0}
- {name: east, gatewayBridge: gw, host: b, interface: p1}
";

    #[test]
    fn unfit_pseudowire_is_refused_with_what_it_needs() {
        assert!(site::parse("site.yaml", SITE).is_ok());
        for (from, to, need) in [
            ("transit: true", "transit: false", "`transit: true`"),
            ("host: b", "host: a", "both are on a"),
            ("[a, b]", "[a]", "a tunnel zone with both b and a"),
            ("interface: p0", "interface: up", "apart from trunks/west"),
            (
                "p1}",
                "p1}\n- {name: t, gatewayBridge: gw, host: b, interface: p2}",
                "two trunks, not 3",
            ),
        ] {
            let errors = site::parse("site.yaml", &SITE.replace(from, to)).unwrap_err().to_string();
            assert!(errors.contains(need), "{errors}");
        }
    }
}
