//! Predicts what a change does to the VLANs that are in service: which stop, lose a peer, move or lose their backup.

mod peers;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use self::peers::Overlay;
use crate::election;
use crate::text::abridge;
use crate::topology::{Binding, Kind, LinkKey, ObjectRef, Topology, TrunkPort, VlanLink, VlanSet};
use crate::types::Name;

/// Maximum number of peers that an effect names in its text.
const NAMED_PEERS: usize = 4;

/// What is known of one gateway. Whatever is unknown is assumed to work.
#[derive(Clone, Debug, Default)]
pub struct Gateway {
    /// The interfaces that can carry a trunk; none on a host that is down.
    pub working: Option<BTreeSet<Name>>,
    /// The VLANs that it forwards, by gateway bridge.
    pub forwarding: BTreeMap<Name, VlanSet>,
    /// The number of learned MACs in each bridge that has any.
    pub macs: Option<BTreeMap<Name, u64>>,
}

/// What happens to a VLAN, the worst first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Stops,
    /// It leads into another bridge.
    ChangesBridge,
    /// Its bridge loses its VNI, or a gateway its last tunnel zone.
    LosesTunnels,
    /// A gateway no longer reaches these hosts, external VTEPs, or VTEPs of a zone's controller.
    LosesPeers(BTreeSet<ObjectRef>),
    /// Another trunk or host takes it over from this one.
    Moves {
        trunk: Name,
        host: Name,
    },
    LosesBackup,
}

/// The VLANs of a gateway bridge that share an outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effect {
    pub outcome: Outcome,
    pub gateway_bridge: Name,
    pub vids: VlanSet,
    /// The learned MACs in their bridges, if a gateway has told them.
    pub macs: Option<u64>,
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = if self.vids.len() == 1 { "VLAN" } else { "VLANs" };
        let vlans = format!("{noun} {} of {}", self.vids, self.gateway_bridge);
        match &self.outcome {
            Outcome::Stops => write!(f, "stops {vlans}"),
            Outcome::ChangesBridge => write!(f, "leads {vlans} into another bridge"),
            Outcome::LosesTunnels => write!(f, "cuts {vlans} off from the tunnels"),
            Outcome::LosesPeers(peers) => {
                let names = peers.iter().map(|peer| match peer.kind {
                    Kind::TunnelZone => format!("the VTEPs of {}", peer.id),
                    _ => peer.id.clone(),
                });
                write!(f, "cuts {vlans} off from {}", abridge(names, NAMED_PEERS))
            }
            Outcome::Moves { trunk, host } => write!(f, "moves {vlans} off {trunk} on {host}"),
            Outcome::LosesBackup => write!(f, "leaves {vlans} without a backup"),
        }?;
        match self.macs {
            None => Ok(()),
            Some(1) => f.write_str(" (1 MAC active)"),
            Some(count) => write!(f, " ({count} MACs active)"),
        }
    }
}

/// Returns the links of `before` that the change can affect. Adding VLANs or changing access ports affects none.
pub fn links_at_risk(before: &Topology, after: &Topology) -> BTreeSet<LinkKey> {
    if before.trunks != after.trunks
        || before.lags != after.lags
        || before.gateway_bridges != after.gateway_bridges
        || before.tunnel_zones != after.tunnel_zones
        || before.hosts.diff(&after.hosts).into_iter().any(|(_, old, _)| old.is_some())
    {
        return before.vlan_links.keys().cloned().collect();
    }
    let index = before.index();
    let links = before.vlan_links.diff(&after.vlan_links).into_iter();
    let links = links.filter_map(|(key, old, _)| old.map(|_| key));
    let tunnels = before.tunnels.diff(&after.tunnels).into_iter().filter_map(|(_, old, _)| old);
    let carried = before.bridges_of_tunnels(tunnels);
    let changed = before.bridges.diff(&after.bridges).into_iter().map(|(name, ..)| name);
    let bridges: BTreeSet<&Name> = changed.chain(carried).collect();
    links.chain(bridges.into_iter().flat_map(|name| index.links_of_bridge(name))).cloned().collect()
}

/// Returns the effects on `links`, the worst first.
pub fn effects(
    (before, after): (&Topology, &Topology),
    links: &BTreeSet<LinkKey>,
    gateways: &BTreeMap<Name, Gateway>,
) -> Vec<Effect> {
    let (old, new) = (Paths::of(before, gateways), Paths::of(after, gateways));
    let mut groups: BTreeMap<(Outcome, &Name), (VlanSet, BTreeSet<&Name>)> = BTreeMap::new();
    for link in links.iter().filter_map(|key| before.vlan_links.get(key)) {
        for outcome in outcomes(link, &old, &new, gateways) {
            let (vids, bridges) = groups.entry((outcome, &link.key.gateway_bridge)).or_default();
            vids.insert(link.key.vid);
            bridges.insert(&link.bridge);
        }
    }
    // Gateways share their MACs, so a sum would count them twice.
    let macs = |bridge: &Name| {
        let tables = gateways.values().filter_map(|gateway| gateway.macs.as_ref());
        tables.map(|macs| macs.get(bridge).copied().unwrap_or(0)).max()
    };
    let effects = groups.into_iter().map(|((outcome, gateway), (vids, bridges))| Effect {
        outcome,
        gateway_bridge: gateway.clone(),
        vids,
        macs: bridges.into_iter().map(macs).sum(),
    });
    effects.collect()
}

fn outcomes(
    link: &VlanLink,
    old: &Paths<'_>,
    new: &Paths<'_>,
    gateways: &BTreeMap<Name, Gateway>,
) -> Vec<Outcome> {
    let key = &link.key;
    let (had, has) = (old.of_link(key), new.of_link(key));
    if had.is_empty() {
        return Vec::new();
    }
    if has.is_empty() {
        return vec![Outcome::Stops];
    }
    if new.site.vlan_links.get(key).is_some_and(|now| now.bridge != link.bridge) {
        return vec![Outcome::ChangesBridge];
    }
    let mut outcomes = Vec::new();
    let has_vni =
        |site: &Topology| site.bridges.get(&link.bridge).is_some_and(|it| it.vni.is_some());
    let loses_vni = has_vni(old.site) && !has_vni(new.site);
    let loses_tunnels =
        |host: &Name| old.zoned.contains(host) && (loses_vni || !new.zoned.contains(host));
    if has.iter().any(|path| loses_tunnels(path.host)) {
        outcomes.push(Outcome::LosesTunnels);
    } else {
        let hosts: BTreeSet<&Name> = has.iter().map(|path| path.host).collect();
        let lost = |host| old.overlay.lost_peers(&new.overlay, host, &link.bridge);
        let peers: BTreeSet<_> = hosts.into_iter().flat_map(lost).collect();
        outcomes.extend((!peers.is_empty()).then_some(Outcome::LosesPeers(peers)));
    }
    let forwards = |host: &&Name| {
        let vids = gateways.get(*host).and_then(|it| it.forwarding.get(&key.gateway_bridge));
        vids.is_some_and(|vids| vids.contains(key.vid))
    };
    if let Some(host) = had.iter().map(|path| path.host).find(forwards) {
        let elected = |paths: &[Path<'_>]| {
            let trunks = paths.iter().filter(|path| path.host == host).map(|path| path.trunk);
            election::trunk(key.vid, trunks).cloned()
        };
        let is_kept =
            |trunk: &Name| has.iter().any(|it| it.host == host && it.trunk.name == *trunk);
        let left = elected(&had).filter(|trunk| !is_kept(trunk));
        outcomes.extend(left.map(|trunk| Outcome::Moves { trunk, host: host.clone() }));
    }
    let spans_hosts = |paths: &[Path<'_>]| paths.windows(2).any(|two| two[0].host != two[1].host);
    if had.len() > 1 && has.len() == 1 || spans_hosts(&had) && !spans_hosts(&has) {
        outcomes.push(Outcome::LosesBackup);
    }
    outcomes
}

/// A trunk that works on a host.
#[derive(Clone, Copy)]
struct Path<'a> {
    trunk: &'a TrunkPort,
    host: &'a Name,
}

/// The working trunks of a site.
struct Paths<'a> {
    site: &'a Topology,
    by_gateway_bridge: BTreeMap<&'a Name, Vec<Path<'a>>>,
    /// The hosts that are in a tunnel zone.
    zoned: BTreeSet<&'a Name>,
    overlay: Overlay<'a>,
}

impl<'a> Paths<'a> {
    fn of(site: &'a Topology, gateways: &BTreeMap<Name, Gateway>) -> Self {
        let works = |link: &&Binding| {
            let working = gateways.get(&link.host).and_then(|gateway| gateway.working.as_ref());
            working.is_none_or(|working| working.contains(&link.interface))
        };
        let mut by_gateway_bridge: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for trunk in site.trunks.values().filter(|trunk| trunk.admin.is_up()) {
            let links: Vec<_> = site.links_of_trunk(trunk).iter().filter(works).collect();
            let needed = site.lag_of_trunk(trunk).map_or(1, |lag| lag.lacp.min_links.get());
            let gateway = site.gateway_bridges.get(&trunk.gateway_bridge);
            if links.len() >= usize::from(needed) && gateway.is_some_and(|it| it.admin.is_up()) {
                let hosts: BTreeSet<_> = links.into_iter().map(|link| &link.host).collect();
                let paths = hosts.into_iter().map(|host| Path { trunk, host });
                by_gateway_bridge.entry(&trunk.gateway_bridge).or_default().extend(paths);
            }
        }
        let zoned = site.tunnel_zones.values().flat_map(|zone| &zone.hosts).collect();
        Self { site, by_gateway_bridge, zoned, overlay: Overlay::of(site) }
    }

    fn of_link(&self, key: &LinkKey) -> Vec<Path<'a>> {
        let bridge = self.site.vlan_links.get(key).and_then(|it| self.site.bridges.get(&it.bridge));
        let is_up = bridge.is_some_and(|bridge| bridge.admin.is_up());
        let paths = self.by_gateway_bridge.get(&key.gateway_bridge).into_iter().flatten();
        paths.filter(|path| is_up && path.trunk.allows(key.vid)).copied().collect()
    }
}

#[cfg(test)]
mod tests;
