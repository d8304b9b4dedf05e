//! Suggests the intended object for a reference to a missing one.

use std::collections::BTreeMap;

use crate::nearest::nearest;
use crate::topology::{Kind, ObjectRef, Topology};
use crate::types::Name;

/// Budget of name comparisons, after which no further search starts. Without a bound, the work would be the number of
/// mistakes times the number of objects.
const COMPARISONS_MAX: usize = 100_000;

/// Searches the names of one site.
pub(super) struct Suggestions<'s> {
    site: &'s Topology,
    comparisons: usize,
    found: BTreeMap<&'s ObjectRef, Option<&'s str>>,
}

impl<'s> Suggestions<'s> {
    pub(super) const fn new(site: &'s Topology) -> Self {
        Self { site, comparisons: 0, found: BTreeMap::new() }
    }

    /// The existing name that is closest to `missing`.
    pub(super) fn get(&mut self, missing: &'s ObjectRef) -> Option<&'s str> {
        if !self.found.contains_key(missing) && self.comparisons < COMPARISONS_MAX {
            let names = names(self.site, missing.kind);
            self.comparisons += names.len();
            self.found.insert(missing, nearest(&missing.id, names.into_iter().map(Name::as_str)));
        }
        *self.found.get(missing)?
    }
}

fn names(site: &Topology, kind: Kind) -> Vec<&Name> {
    match kind {
        Kind::Host => site.hosts.keys().collect(),
        Kind::Bridge => site.bridges.keys().collect(),
        Kind::GatewayBridge => site.gateway_bridges.keys().collect(),
        Kind::Lag => site.lags.keys().collect(),
        Kind::TunnelZone => site.tunnel_zones.keys().collect(),
        // The `port` of a static MAC may be an access port, a trunk or a tunnel.
        Kind::AccessPort | Kind::Trunk | Kind::Tunnel => {
            site.access_ports.keys().chain(site.trunks.keys()).chain(site.tunnels.keys()).collect()
        }
        Kind::VlanLink | Kind::StaticMac | Kind::Failover => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::COMPARISONS_MAX;
    use crate::site::{parse, parse_over};

    const SITE: &str = "
hosts: [{name: alpha}]
bridges: [{name: web}]
gatewayBridges: [{name: fabric}]
lags: [{name: bond0, members: []}]
trunks: [{name: uplink, gatewayBridge: fabric}]
tunnelZones: [{name: north, kind: gre}]
";

    #[test]
    fn misspelt_reference_suggests_nearest_name_of_its_kind() {
        let site = parse("site", SITE).unwrap();
        for (document, start) in [
            (
                "accessPorts: [{name: p, bridge: wbe}]",
                "did you mean `web`? If not, add bridges/wbe",
            ),
            ("lags: [{name: l, members: [{host: alhpa, interface: e}]}]", "did you mean `alpha`?"),
            ("trunks: [{name: t, gatewayBridge: Fabric}]", "did you mean `fabric`?"),
            ("trunks: [{name: t, gatewayBridge: fabric, lag: bnod0}]", "did you mean `bond0`?"),
            ("tunnels: [{name: t, zone: nort, remote: 192.0.2.9}]", "did you mean `north`?"),
            (
                "staticMacs: [{bridge: web, mac: 020000000001, port: uplnk}]",
                "did you mean `uplink`?",
            ),
            ("accessPorts: [{name: p, bridge: fabric}]", "add bridges/fabric"),
        ] {
            let errors = parse_over("document", document, &site).unwrap_err();
            assert!(errors.iter().all(|error| error.help.starts_with(start)), "{errors}");
        }
    }

    #[test]
    fn name_suggestions_stop_when_comparison_budget_is_used_up() {
        const BRIDGES: usize = 4000;
        let (mut bridges, mut ports) = ("bridges:\n".to_owned(), "accessPorts:\n".to_owned());
        for index in (0..BRIDGES).rev() {
            writeln!(bridges, "- {{name: web{index}}}").unwrap();
            writeln!(ports, "- {{name: p{index}, bridge: wbe{index}}}").unwrap();
        }
        let errors = parse("site", &(bridges + &ports)).unwrap_err();

        let suggests = errors.iter().map(|error| error.help.starts_with("did you mean"));
        assert!(suggests.eq((0..BRIDGES).map(|index| index < COMPARISONS_MAX / BRIDGES)));
    }
}
