//! Chooses what a host leaves out of a site that exceeds one of its limits.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::compilation::{compile, has_room_for};
use super::input::{HostView, LeftOut, gateways_of};
use super::numbering::Numbering;
use super::output::{CompileError, Tables};
use super::resolve::Extent;
use crate::topology::Topology;
use crate::types::Name;

/// The limit that a host exceeds.
#[derive(Debug, PartialEq, Eq)]
enum Excess {
    TransparentBridges,
    PlainBridges,
    PortsOf(Name),
    /// The bridge ports of all bridges together, as counted without tables.
    AllPorts,
    /// A limit of the data plane on all bridges together.
    Tables,
    Lags,
    /// Any other limit, for which leaving out bridges or trunks does not help.
    Other,
}

impl LeftOut {
    fn with(&self, excess: &Excess, names: &[Name]) -> Self {
        let mut more = self.clone();
        let kind =
            if *excess == Excess::Lags { &mut more.gateway_bridges } else { &mut more.bridges };
        kind.extend(names.iter().cloned());
        more
    }
}

/// Returns the parts of `site` that the host of `view` must leave out to run the rest, or `None` if no choice helps.
/// `can_encode` reports whether the data plane has room for a set of tables.
///
/// Objects with an ID in `numbering` are already running, and are left out last. Next in priority are bridges with a
/// VLAN link, then those whose interface comes first on the host. The number of compiles is logarithmic in the number
/// of objects left out.
pub fn fit(
    site: &Topology,
    view: &HostView,
    numbering: &Numbering,
    mut can_encode: impl FnMut(&Tables) -> bool,
) -> Option<LeftOut> {
    let mut excess_without = |left_out: LeftOut| {
        let view = HostView { left_out, ..view.clone() };
        Some(match compile(site, &view, &mut numbering.clone()).map(|compiled| compiled.tables) {
            Ok(tables) if tables.lags.len() > HostView::LAGS_MAX => Excess::Lags,
            Ok(tables) if tables.underlay.peers.len() > HostView::PEERS_MAX => Excess::Other,
            Ok(tables) if can_encode(&tables) => return None,
            Ok(_) => Excess::Tables,
            Err(CompileError::TooManyTransparentBridges { .. }) => Excess::TransparentBridges,
            Err(CompileError::FidsExhausted { .. }) => Excess::PlainBridges,
            Err(CompileError::TooManyBridgePorts { owner, .. }) => Excess::PortsOf(owner),
            Err(CompileError::TooManyBridgePortsInAll { .. }) => Excess::AllPorts,
            Err(
                CompileError::BridgePortIdsExhausted { .. } | CompileError::TooManyPorts { .. },
            ) => Excess::Other,
        })
    };
    let mut left_out = LeftOut::default();
    while let Some(excess) = excess_without(left_out.clone()) {
        let mut names = match excess {
            Excess::Lags => gateways_with_lags(site, view, numbering),
            _ => bridges(site, view, numbering, &excess),
        };
        names.retain(|name| excess == Excess::Lags || !left_out.bridges.contains(name));
        let count = smallest_sufficient(names.len(), |count| {
            let left_out = left_out.with(&excess, &names[..count]);
            if excess == Excess::AllPorts {
                return has_room_for(site, &HostView { left_out, ..view.clone() }, numbering);
            }
            excess_without(left_out).as_ref() != Some(&excess)
        })?;
        left_out = left_out.with(&excess, &names[..count]);
    }
    Some(left_out)
}

/// The bridges of this host that count towards the exceeded limit, in the order in which to leave them out.
fn bridges(site: &Topology, view: &HostView, numbering: &Numbering, excess: &Excess) -> Vec<Name> {
    let (index, gateways) = (site.index(), gateways_of(site, &view.host));
    let counts = |name: &Name| match excess {
        Excess::TransparentBridges => site.bridges[name].transparent,
        Excess::PlainBridges => !site.bridges[name].transparent,
        Excess::PortsOf(bridge) => name == bridge,
        Excess::AllPorts | Excess::Tables => true,
        Excess::Lags | Excess::Other => false,
    };
    let ranked =
        Extent::whole(site, &view.host).bridges.into_iter().filter(counts).filter_map(|name| {
            let is_running = numbering.fid_of_bridge(&name, None).is_some();
            let is_linked =
                index.links_of_bridge(&name).any(|link| gateways.contains(&link.gateway_bridge));
            let bindings =
                index.ports_at(&name, &view.host).flat_map(|port| &site.access_ports[port].binding);
            let first = bindings.filter_map(|binding| view.interface_id(&binding.interface)).min();
            // Skip bridges that have no VLAN link and no port with an existing interface: they use no table space.
            (is_linked || first.is_some()).then_some((
                is_running,
                is_linked,
                Reverse((first, name)),
            ))
        });
    ranked.collect::<BTreeSet<_>>().into_iter().map(|(.., Reverse((_, name)))| name).collect()
}

/// The gateway bridges with a LAG on this host, in the order in which to leave them out.
fn gateways_with_lags(site: &Topology, view: &HostView, numbering: &Numbering) -> Vec<Name> {
    let index = site.index();
    let is_lag_here = |trunk: &Name| {
        let mut members =
            site.lag_of_trunk(&site.trunks[trunk]).into_iter().flat_map(|lag| &lag.members);
        members.any(|link| link.host == view.host && view.interface_id(&link.interface).is_some())
    };
    let gateways =
        site.gateway_bridges.keys().filter(|name| index.trunks_of_gateway(name).any(is_lag_here));
    let mut names: Vec<Name> = gateways.cloned().collect();
    names.sort_by_cached_key(|name| {
        let is_running =
            index.trunks_of_gateway(name).any(|trunk| numbering.port_id(trunk).is_some());
        (is_running, Reverse(name.clone()))
    });
    names
}

/// The smallest count in `1..=max` that satisfies `is_enough`, found by exponential search.
fn smallest_sufficient(max: usize, mut is_enough: impl FnMut(usize) -> bool) -> Option<usize> {
    let (mut too_few, mut enough) = (0_usize, max.min(1));
    while too_few < max && !is_enough(enough) {
        (too_few, enough) = (enough, max.min(enough * 2));
    }
    while too_few + 1 < enough {
        let middle = too_few.midpoint(enough);
        if is_enough(middle) {
            enough = middle;
        } else {
            too_few = middle;
        }
    }
    (too_few < max).then_some(enough)
}

#[cfg(test)]
mod tests;
