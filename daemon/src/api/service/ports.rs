//! Ports and interfaces with their counters.

use bridge_model::topology::Kind;
use bridge_model::types::{InterfaceId, Name, VlanId};
use fwd::counters::{Owner, PortSlot, PortSnapshot, Snapshot, Traffic};
use proto::failure::Failure;
use proto::{resource, v1};

use super::counters::{clear_time, since_clear};
use super::timestamp;
use crate::state::interface::Interface;
use crate::state::ports::{PortState, PortView, without_lease};
use crate::state::{Observed, Reading, Shared, SiteView};

/// Implements `ListPorts`.
pub(super) fn list(
    shared: &Shared,
    wanted: Option<&Name>,
    with_vlans: bool,
) -> Result<v1::ListPortsResponse, Failure> {
    let site = shared.site();
    let total = since_clear(shared);
    let is_wanted = |port: &&PortView| wanted.is_none_or(|wanted| *wanted == port.name);
    let ports: Vec<_> = site
        .ports
        .iter()
        .filter(is_wanted)
        .map(|view| {
            let lapsed = (!shared.has_lease(view)).then(|| without_lease(view));
            port(shared, &site, &total, lapsed.as_ref().unwrap_or(view), with_vlans)
        })
        .collect();
    match (wanted, ports.is_empty()) {
        (Some(name), true) => Err(cluster::api::not_found(&format!("port {name} of this host"))),
        _ => Ok(v1::ListPortsResponse { ports, revision: site.revision.0, ..Default::default() }),
    }
}

pub(super) fn counters(rx: Traffic, tx: Traffic) -> v1::Counters {
    v1::Counters {
        rx_packets: rx.frames,
        rx_octets: rx.bytes,
        tx_packets: tx.frames,
        tx_octets: tx.bytes,
    }
}

/// Frames per second of one port.
pub(super) fn rates(observed: &Observed, slot: Option<PortSlot>) -> v1::Rates {
    let rate = |of: fn(&PortSnapshot) -> u64| {
        let port = |reading: &Reading| slot.map_or(0, |slot| of(&reading.total.port(slot)));
        observed.window.per_second(port)
    };
    v1::Rates {
        received: rate(|port| port.rx.frames),
        sent: rate(|port| port.tx.frames),
        dropped: rate(PortSnapshot::dropped),
    }
}

fn vlans(shared: &Shared, site: &SiteView, port: &PortView) -> Vec<v1::VlanCounters> {
    let Some(block) = site.slots.find_trunk(&port.name) else { return Vec::new() };
    let slot = site.slots.find(&Owner::Port(port.name.clone()));
    let count = |vid: VlanId| {
        let baseline = slot.map(|slot| shared.baselines.lock().vid(slot, vid));
        let sum = shared.vid_counts(block, vid).since(baseline.unwrap_or_default());
        let forwarding = port.forwarding.contains(vid);
        let is_shown = forwarding || sum.rx.frames > 0 || sum.tx.frames > 0;
        is_shown.then(|| v1::VlanCounters {
            vid: vid.get().into(),
            counters: Some(counters(sum.rx, sum.tx)),
            forwarding,
            storm_rx_dropped: sum.storm_rx,
            storm_tx_dropped: sum.storm_tx,
        })
    };
    VlanId::all().filter_map(count).collect()
}

fn port(
    shared: &Shared,
    site: &SiteView,
    total: &Snapshot,
    view: &PortView,
    with_vlans: bool,
) -> v1::Port {
    let state = match view.state {
        PortState::Forwarding => v1::port::State::Forwarding,
        PortState::Standby => v1::port::State::Standby,
        PortState::AdminDown => v1::port::State::AdminDown,
        PortState::LinkDown => v1::port::State::LinkDown,
        PortState::Waiting => v1::port::State::Waiting,
        PortState::Blocked => v1::port::State::Shut,
    };
    let is_trunk = view.kind == Kind::Trunk;
    let role = if is_trunk { v1::port::Role::Trunk } else { v1::port::Role::Access };
    let interfaces = shared.interfaces.all();
    let interface = view.interface_id.and_then(|id| interfaces.get(id));
    let slot = site.slots.find(&Owner::Port(view.name.clone()));
    let counted = slot.map_or_else(PortSnapshot::default, |slot| total.port(slot));
    let mac_entries = slot.map_or(0, |slot| shared.learning.lock().learner.learned_by_port(slot));
    let rates = rates(&shared.observed.lock(), slot);
    let metadata = site.topology.metadata.get(&view.object());
    v1::Port {
        name: view.object().to_string(),
        role: role.into(),
        state: state.into(),
        withdrawn: view.state == PortState::Standby
            && site.view.withdrawn_trunks.contains(&view.name),
        bridge: view.bridge.to_string(),
        interface: view.interface.to_string(),
        admin: resource::admin(view.admin),
        link_up: if view.members.is_empty() {
            interface.is_some_and(Interface::is_up)
        } else {
            site.view.lags_up.contains(&view.interface)
        },
        mtu: interface.map_or(0, |interface| interface.mtu.into()),
        counters: Some(counters(counted.rx, counted.tx)),
        vlans: if with_vlans && is_trunk { vlans(shared, site, view) } else { Vec::new() },
        dropped_packets: counted.dropped(),
        mac_entries,
        forwarding_vids: resource::ranges(&view.forwarding),
        rates: Some(rates),
        clear_time: clear_time(shared, slot),
        description: metadata.map_or_default(|it| it.description.clone()),
    }
}

/// Builds one entry of `ListInterfaces`. If `all` is set, it includes every driver counter.
pub(super) fn interface(
    site: &SiteView,
    (id, interface): (InterfaceId, &Interface),
    all: bool,
) -> v1::Interface {
    let baseline = *interface.baseline.lock();
    let (now, before) = (interface.statistics(), baseline.map_or_default(|it| it.counts));
    let is_bound = |port: &&PortView| {
        port.members.contains(&interface.name)
            || port.members.is_empty() && port.interface == interface.name
    };
    let bound = site.ports.iter().filter(is_bound);
    let bound = bound.map(|port| port.object().to_string());
    // An underlay link uses the interfaces that carry its traffic, and the one that connects it to the kernel.
    let links = site.tables.underlay.links.iter();
    let links = links.filter(|link| {
        link.kernel == Some(id) || site.tables.interfaces_of_link(link).contains(&id)
    });
    let links = links.filter_map(|link| site.tables.link_name(link)).map(ToString::to_string);
    let driver_counters = if all { interface.extended_statistics() } else { Vec::new() };
    v1::Interface {
        name: interface.name.to_string(),
        kind: interface.kind.to_owned(),
        driver: interface.driver.clone(),
        ports: bound.chain(links).collect(),
        present: interface.is_present(),
        absent_reason: interface.presence().absence().map_or_default(|one| one.why),
        link_up: interface.is_up(),
        link_speed_mbps: interface.nic().and_then(|nic| nic.speed_mbps).unwrap_or_default(),
        mtu: interface.current_mtu().into(),
        mac: interface.mac().to_string(),
        counters: Some(v1::DriverCounters {
            rx_packets: now.received_frames.saturating_sub(before.received_frames),
            rx_octets: now.received_bytes.saturating_sub(before.received_bytes),
            tx_packets: now.sent_frames.saturating_sub(before.sent_frames),
            tx_octets: now.sent_bytes.saturating_sub(before.sent_bytes),
            rx_missed: now.missed_frames.saturating_sub(before.missed_frames),
            rx_errors: now.receive_errors.saturating_sub(before.receive_errors),
            tx_errors: now.transmit_errors.saturating_sub(before.transmit_errors),
            rx_no_buffer: now.no_buffer.saturating_sub(before.no_buffer),
        }),
        clear_time: baseline.map(|baseline| timestamp(baseline.time)),
        driver_counters: driver_counters
            .into_iter()
            .map(|counter| v1::DriverCounter { name: counter.name, value: counter.value })
            .collect(),
        ..Default::default()
    }
}
