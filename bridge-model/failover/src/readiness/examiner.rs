//! Examines VLAN links in one gateway's running tables.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::compile::{BridgePortRoute, Class, FidTable, PeerTable, Tables, TaggedClasses};
use bridge_model::topology::{Bridge, ControlPlane, Index, LinkKey, RedundancyMode, TrunkPort};
use bridge_model::types::{InterfaceId, Name, Vni};

use super::survey::trunk_hosts;
use super::{Fault, Readiness, Reason};
use crate::coverage::{DataPlane, LegState, TrunkReport};
use crate::gateway::DeadlineSlot;
use crate::host::Host;
use crate::probing::Continuity;

/// The state of one gateway that decides whether its links are ready.
#[derive(Clone, Copy, Debug)]
pub struct Examiner<'a> {
    pub plane: DataPlane<'a>,
    /// The results of the continuity checks, by trunk.
    pub continuity: &'a BTreeMap<Name, Continuity>,
    /// Whether the host has a controller and it is down.
    pub is_controller_down: bool,
}

impl Examiner<'_> {
    /// Returns the state of each of `keys` that the gateway runs. `is_open` says whether a forwarding deadline is still
    /// running, and `is_up` whether a peer may be reached.
    pub fn examine(
        self,
        keys: &[LinkKey],
        is_open: impl Fn(&DeadlineSlot) -> bool,
        is_up: impl Fn(&PeerTable) -> bool,
    ) -> BTreeMap<LinkKey, Readiness> {
        let plane = self.plane;
        let Host { topology, view } = plane.host;
        let has_taken_over = !plane.failed_over.taken.is_empty();
        let changed = has_taken_over.then(|| plane.tables.failed_over(plane.failed_over));
        let tables = changed.as_ref().unwrap_or(plane.tables);
        let index = topology.index();
        let zones = index.zones_of_host(&view.host).filter_map(|it| topology.tunnel_zones.get(it));
        let controller = zones.map(|zone| zone.control_plane).find(|it| *it != ControlPlane::None);
        let peers = tables.underlay.peers.iter();
        let pass = Pass {
            examiner: self,
            tables,
            trunks: local_trunks(self, is_open),
            peers: peers.map(|peer| (&peer.name, is_up(peer))).collect(),
            controller: controller.unwrap_or_default(),
            has_lost_underlay: plane.has_lost_underlay(),
            index,
        };
        // Many links can lead into one bridge, which is examined once.
        let mut faults = BTreeMap::new();
        let states =
            keys.iter().filter_map(|key| Some((key.clone(), pass.link(key, &mut faults)?)));
        states.collect()
    }
}

/// A trunk of this host that is administratively up.
struct LocalTrunk<'a> {
    trunk: &'a TrunkPort,
    /// A working interface. All members of a LAG classify VLANs alike.
    interface: Option<InterfaceId>,
    report: TrunkReport,
    is_open: bool,
    is_mlag: bool,
}

fn local_trunks(
    Examiner { plane, continuity, .. }: Examiner<'_>,
    is_open: impl Fn(&DeadlineSlot) -> bool,
) -> Vec<LocalTrunk<'_>> {
    let topology = plane.host.topology;
    let mut trunks = Vec::new();
    for (name, report) in plane.trunks(continuity, &is_open) {
        let Some(trunk) = topology.trunks.get(&name).filter(|it| it.admin.is_up()) else {
            continue;
        };
        let working = plane.working_interfaces(trunk);
        let gateway = topology.gateway_bridges.get(&trunk.gateway_bridge);
        trunks.push(LocalTrunk {
            trunk,
            report,
            interface: working.first().copied(),
            is_open: working.iter().any(|id| is_open(&plane.deadline_slot(trunk, *id))),
            is_mlag: gateway.is_some_and(|gateway| gateway.mode == RedundancyMode::Mlag),
        });
    }
    trunks
}

/// A VLAN whose frames enter their bridge on this host.
#[derive(Clone, Copy)]
struct Ingress<'a> {
    domain: &'a FidTable,
    /// False on the other hosts of an MLAG.
    is_forwarder: bool,
}

/// The look-ups that the links of one request share.
struct Pass<'a> {
    examiner: Examiner<'a>,
    /// The tables, with the standby entries that are in force.
    tables: &'a Tables,
    index: Arc<Index>,
    trunks: Vec<LocalTrunk<'a>>,
    /// Whether each peer is up.
    peers: BTreeMap<&'a Name, bool>,
    controller: ControlPlane,
    has_lost_underlay: bool,
}

impl<'a> Pass<'a> {
    fn link(&self, key: &LinkKey, faults: &mut BTreeMap<Name, Option<Fault>>) -> Option<Readiness> {
        let Host { topology, view } = self.examiner.plane.host;
        let bridge = topology.bridges.get(&topology.vlan_links.get(key)?.bridge)?;
        let left_out = &view.left_out;
        if left_out.bridges.contains(&bridge.name)
            || left_out.gateway_bridges.contains(&key.gateway_bridge)
        {
            let message = format!("the link exceeds a limit of {}; see its status", view.host);
            return Some(Fault::new(Reason::NotProgrammed, message).into());
        }
        let Some(Ingress { domain, is_forwarder }) = self.ingress(key) else {
            return Some(self.idle_fault(key).into());
        };
        let vni = self.vni(bridge);
        let fault = faults.entry(bridge.name.clone());
        let fault = fault.or_insert_with(|| self.bridge_fault(bridge, vni, domain)).clone();
        Some(if is_forwarder {
            let fault = self.forwarder_fault(key).or(fault);
            Readiness { forwarder: Some(view.host.clone()), vni, fault }
        } else {
            fault.unwrap_or_else(|| self.idle_fault(key)).into()
        })
    }

    fn trunks_of(&self, key: &LinkKey) -> impl Iterator<Item = &LocalTrunk<'a>> {
        self.trunks.iter().filter(move |local| {
            local.trunk.gateway_bridge == key.gateway_bridge && local.trunk.allows(key.vid)
        })
    }

    fn ingress(&self, key: &LinkKey) -> Option<Ingress<'_>> {
        let found = self.trunks_of(key).filter_map(|local| {
            let table = self.tables.interfaces.get(local.interface?.index())?;
            let TaggedClasses::Trunk { classes, .. } = &table.tagged else { return None };
            let class = match (classes.get(key.vid), key.inner_vid) {
                (Class::Stacked(pairs), Some(inner)) => pairs.get(inner),
                (class, _) => class,
            };
            let Class::Forward { fid, bridge_port } = class else { return None };
            let domain = self.tables.fids.get(fid.index()).filter(|domain| !domain.is_transit)?;
            let is_forwarder = local.is_open && domain.takes_floods(*bridge_port);
            (is_forwarder || local.is_mlag).then_some(Ingress { domain, is_forwarder })
        });
        found.max_by_key(|ingress| ingress.is_forwarder)
    }

    /// Says why frames may not pass on the trunks on which this host forwards a link.
    fn forwarder_fault(&self, key: &LinkKey) -> Option<Fault> {
        let forwarding = self.trunks_of(key).filter(|it| it.report.forwarded.contains(key.vid));
        let best = forwarding.max_by_key(|it| it.report.state(key.vid))?;
        (!best.report.state(key.vid).is_usable()).then(|| self.trunk_fault(best, key))
    }

    /// Says why this host is not the forwarder of a link.
    fn idle_fault(&self, key: &LinkKey) -> Fault {
        let faults = self.trunks_of(key).map(|local| self.trunk_fault(local, key));
        let first = faults.min_by_key(|fault| fault.reason);
        first.unwrap_or_else(|| Fault::not_programmed(&self.examiner.plane.host.view.host))
    }

    fn trunk_fault(&self, local: &LocalTrunk<'_>, key: &LinkKey) -> Fault {
        let (state, here) = (local.report.state(key.vid), &self.examiner.plane.host.view.host);
        let is_forwarded = local.report.forwarded.contains(key.vid);
        let reason = match state {
            LegState::Blocked => Reason::Blocked,
            LegState::TreeBlocked if is_forwarded => Reason::Blocked,
            LegState::Converging | LegState::Doubtful if is_forwarded => Reason::Unknown,
            LegState::Missing => Reason::VlanMissing,
            LegState::Down | LegState::Silent | LegState::TreeBlocked => Reason::TrunkDown,
            _ => Reason::NoForwarder,
        };
        let what = state.describe(here, &local.trunk.name, "the VLAN");
        Fault::new(reason, format!("{what}; see `sluice status --all-hosts`"))
    }

    /// The VNI in force. The site wins a conflict with the controller.
    fn vni(&self, bridge: &Bridge) -> Option<Vni> {
        let chosen = self.examiner.plane.host.view.fabric.vnis.get(&bridge.name).copied();
        bridge.vni.or(chosen.filter(|vni| self.index.bridges_with_vni(*vni).next().is_none()))
    }

    /// Says why frames that have entered a bridge do not reach its other ports.
    fn bridge_fault(&self, bridge: &Bridge, vni: Option<Vni>, domain: &FidTable) -> Option<Fault> {
        let (view, name) = (self.examiner.plane.host.view, &bridge.name);
        let (here, fabric) = (&view.host, &view.fabric);
        let has_vteps = self.index.tunnels_of_bridge(name).next().is_some()
            || vni.is_some_and(|vni| fabric.peer_vnis.get(name) == Some(&vni));
        if let Some(message) = self.unbound(name, vni, has_vteps) {
            return Some(Fault::new(Reason::NotBound, message));
        }
        if self.examiner.is_controller_down && vni.is_some() {
            let message = format!("the controller of {here} is down; see its status");
            return Some(Fault::new(Reason::ControllerDown, message));
        }
        let (hosts, has_local_port) = self.other_ports(name);
        let reaches = |route: BridgePortRoute| {
            let BridgePortRoute::Tunnel { peer, .. } = route else { return false };
            self.tables.underlay.peers.get(peer.index()).is_some_and(|peer| {
                (!peer.is_host || hosts.contains(&peer.name))
                    && self.peers.get(&peer.name) == Some(&true)
            })
        };
        let message = if let Some(host) = hosts.first().filter(|_| bridge.vni.is_none()) {
            format!("bridges/{name} has ports on {host}, which {here} cannot reach without `vni`")
        } else if let Some(host) = hosts.iter().find(|host| !self.peers.contains_key(**host)) {
            format!("bridges/{name} has ports on {host}; put it into a tunnel zone with {here}")
        } else if self.has_lost_underlay && vni.is_some() {
            format!("{here} has lost its underlay; see its status")
        } else if (has_vteps || !hosts.is_empty())
            && !has_local_port
            && !domain.bridge_ports.iter().any(|port| reaches(port.route))
        {
            format!("no tunnel of bridges/{name} works on {here}; see `sluice tunnels` there")
        } else {
            return None;
        };
        Some(Fault::new(Reason::NoTunnel, message))
    }

    /// Returns the message for a bridge that waits for the controller.
    fn unbound(&self, bridge: &Name, vni: Option<Vni>, has_vteps: bool) -> Option<String> {
        let view = self.examiner.plane.host.view;
        let (here, fabric) = (&view.host, &view.fabric);
        match self.controller {
            ControlPlane::None => None,
            ControlPlane::Ovsdb => {
                let is_bound = vni.is_some_and(|vni| fabric.bound.get(bridge) == Some(&vni));
                (!is_bound).then(|| {
                    format!(
                        "OVN has not bound bridges/{bridge} on {here}; it needs a port of type vtep \
                         with vtep-physical-switch={here} vtep-logical-switch={bridge}. If it has \
                         one, see the status of {here}"
                    )
                })
            }
            // These controllers confirm no binding, and a bridge need not be theirs. One that has nothing but its link
            // can only be meant for them.
            ControlPlane::Evpn | ControlPlane::Api => {
                let is_empty = self.index.attachment_count(bridge) <= 1;
                (is_empty && !has_vteps && !fabric.vnis.contains_key(bridge)).then(|| {
                    format!(
                        "the controller of {here} names no VTEP for bridges/{bridge}; check its VNI \
                         and `sluice fabric peers` there"
                    )
                })
            }
        }
    }

    /// Returns the other hosts through which a bridge's access ports and VLANs are reached, and whether this host has a
    /// port besides one VLAN.
    fn other_ports(&self, bridge: &Name) -> (BTreeSet<&Name>, bool) {
        let Host { topology, view } = self.examiner.plane.host;
        let is_up =
            |port: &Name| topology.access_ports.get(port).is_some_and(|it| it.admin.is_up());
        let ports = self.index.bound_ports(bridge).filter(|(_, port)| is_up(port));
        let mut hosts: BTreeSet<&Name> = ports.map(|(host, _)| host).collect();
        let mut local_count = usize::from(hosts.contains(&view.host));
        for key in self.index.links_of_bridge(bridge) {
            if self.ingress(key).is_some() {
                local_count += 1;
            } else {
                hosts.extend(trunk_hosts(topology, &self.index, key));
            }
        }
        hosts.remove(&view.host);
        (hosts, local_count > 1)
    }
}
