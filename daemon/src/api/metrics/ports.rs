//! Metrics of port state, traffic and drops. Tunnels and underlay links count as ports, as in `sluice drops`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::topology::Kind;
use bridge_model::types::Name;
use cluster::metrics::Series;
use fwd::counters::{Owner, PortSlot, PortSnapshot, Snapshot};
use parking_lot::MutexGuard;

use crate::state::ports::{PortState, PortView, without_lease};
use crate::state::{Shared, SiteView};
use crate::status::HOST;

type Family = cluster::metrics::Family<Sample>;

#[derive(Debug)]
pub(super) struct Sample {
    /// Trunks and access ports by label, adjusted for expired leases.
    pub(super) bound: BTreeMap<String, PortView>,
    counted: Vec<Counted>,
    total: Snapshot,
}

/// A port, tunnel or interface that has a counter slot.
#[derive(Debug)]
struct Counted {
    label: String,
    slot: PortSlot,
    learned_macs: u64,
}

impl Sample {
    pub(super) fn take(shared: &Shared, site: &SiteView) -> Self {
        let mut counted = owners(site);
        let mut learning = shared.learning.lock();
        let live = Arc::clone(learning.learner.live());
        for one in &mut counted {
            one.learned_macs = learning.learner.learned_by_port(one.slot);
            MutexGuard::bump(&mut learning);
        }
        drop(learning);
        let as_leased = |port: &PortView| {
            let has_lease = port.interface_id.is_none_or(|id| live.lease(id) > rte_rs::ticks());
            (port.object().to_string(), if has_lease { port.clone() } else { without_lease(port) })
        };
        let bound = site.ports.iter().map(as_leased).collect();
        Self { bound, counted, total: shared.reading().total }
    }

    /// Returns the label and counters of each counter owner.
    fn counters(&self) -> impl Iterator<Item = (&str, PortSnapshot)> {
        self.counted.iter().map(|one| (one.label.as_str(), self.total.port(one.slot)))
    }

    /// Whether to export this drop series before its first drop. Prometheus sees no increase in a series' first value,
    /// so alerts need an initial zero; doing so for every reason and port would create too many series.
    fn begins_at_zero(&self, label: &str, reason: DropReason) -> bool {
        let is_trunk = || self.bound.get(label).is_some_and(|port| port.kind == Kind::Trunk);
        matches!(reason, DropReason::MtuExceeded | DropReason::RxTooLong)
            || reason == DropReason::VlanUnknown && is_trunk()
    }

    fn each(&self, out: &mut Series<'_>, counter: fn(&PortSnapshot) -> u64) -> fmt::Result {
        self.counters().try_for_each(|(label, port)| out.put(&[label], counter(&port)))
    }
}

/// Returns the ports, tunnels and interfaces of the running site that have a counter slot. Removed ports, which keep
/// their slots for a while, are omitted.
fn owners(site: &SiteView) -> Vec<Counted> {
    let bound: BTreeMap<&Name, &PortView> =
        site.ports.iter().map(|port| (&port.name, port)).collect();
    let interfaces: BTreeSet<&Name> = site.view.interfaces.iter().map(|one| &one.name).collect();
    let underlay = &site.tables.underlay;
    let links = underlay.links.iter().map(|link| link.port);
    let overlay = underlay.peers.iter().map(|peer| peer.port).chain(links);
    let overlay: BTreeSet<&Name> =
        overlay.filter_map(|id| Some(&site.tables.ports.get(id.index())?.name)).collect();
    let counted = |(index, owner): (usize, &Owner)| {
        let slot = PortSlot::from_index(index)?;
        let label = match owner {
            Owner::Unattributed if slot == PortSlot::UNATTRIBUTED => HOST.to_owned(),
            Owner::Interface(name) if interfaces.contains(name) => format!("interfaces/{name}"),
            Owner::Port(name) if overlay.contains(name) => name.to_string(),
            Owner::Port(name) => bound.get(name)?.object().to_string(),
            Owner::Unattributed | Owner::Interface(_) => return None,
        };
        Some(Counted { label, slot, learned_macs: 0 })
    };
    site.slots.owners().iter().enumerate().filter_map(counted).collect()
}

const fn state_word(state: PortState) -> &'static str {
    match state {
        PortState::Forwarding => "forwarding",
        PortState::Standby => "standby",
        PortState::AdminDown => "admin_down",
        PortState::LinkDown => "link_down",
        PortState::Waiting => "waiting",
        PortState::Blocked => "shut",
    }
}

pub(super) const FAMILIES: &[Family] = &[
    Family::gauge(
        "sluice_port_info",
        &["port", "bridge", "interface"],
        "Always 1. Names the bridge or gateway bridge, and the interface or LAG, of a trunk or access port.",
        |sample, out| {
            sample.bound.iter().try_for_each(|(label, port)| {
                out.flag(&[label.as_str(), port.bridge.as_str(), port.interface.as_str()], true)
            })
        },
    ),
    Family::gauge(
        "sluice_port_up",
        &["port"],
        "1 if the trunk or access port forwards or stands by.",
        |sample, out| {
            sample.bound.iter().try_for_each(|(label, port)| {
                let is_up = matches!(port.state, PortState::Forwarding | PortState::Standby);
                out.flag(&[label.as_str()], is_up)
            })
        },
    ),
    Family::gauge(
        "sluice_port_state",
        &["port", "state"],
        "1 for the port's current state: `forwarding`, `standby`, `admin_down`, `link_down`, `waiting` or `shut`.",
        |sample, out| {
            sample.bound.iter().try_for_each(|(label, port)| {
                out.flag(&[label.as_str(), state_word(port.state)], true)
            })
        },
    ),
    Family::gauge(
        "sluice_vlans_forwarded",
        &["port", "gateway_bridge"],
        "VLANs that the trunk forwards now.",
        |sample, out| {
            let mut trunks = sample.bound.iter().filter(|(_, port)| port.kind == Kind::Trunk);
            trunks.try_for_each(|(label, trunk)| {
                out.put(&[label.as_str(), trunk.bridge.as_str()], trunk.forwarding.len())
            })
        },
    ),
    Family::counter(
        "sluice_port_receive_packets_total",
        &["port"],
        "Frames received.",
        |sample, out| sample.each(out, |port| port.rx.frames),
    ),
    Family::counter(
        "sluice_port_receive_bytes_total",
        &["port"],
        "Bytes received, without the FCS.",
        |sample, out| sample.each(out, |port| port.rx.bytes),
    ),
    Family::counter(
        "sluice_port_transmit_packets_total",
        &["port"],
        "Frames sent.",
        |sample, out| sample.each(out, |port| port.tx.frames),
    ),
    Family::counter(
        "sluice_port_transmit_bytes_total",
        &["port"],
        "Bytes sent, without the FCS.",
        |sample, out| sample.each(out, |port| port.tx.bytes),
    ),
    Family::gauge("sluice_port_macs", &["port"], "Learned MACs behind the port.", |sample, out| {
        sample.counted.iter().try_for_each(|one| out.put(&[one.label.as_str()], one.learned_macs))
    }),
    Family::counter(
        "sluice_port_dropped_packets_total",
        &["port"],
        "Frames dropped for any reason, expected ones included.",
        |sample, out| sample.each(out, PortSnapshot::dropped),
    ),
    Family::counter(
        "sluice_drops_total",
        &["port", "reason", "severity"],
        "Frames dropped, by reason. A series begins with its first drop, but those of `mtu_exceeded`, `rx_too_long` and a trunk's `vlan_unknown` begin at 0.",
        |sample, out| {
            for (label, port) in sample.counters() {
                for (reason, frames) in DropReason::ALL.iter().zip(port.drops) {
                    if frames > 0 || sample.begins_at_zero(label, *reason) {
                        out.put(&[label, reason.name(), reason.severity().name()], frames)?;
                    }
                }
            }
            Ok(())
        },
    ),
    Family::counter(
        "sluice_consumed_packets_total",
        &["protocol"],
        "Control frames that ended at this host.",
        |sample, out| {
            PuntReason::ALL.iter().try_for_each(|protocol| {
                let ports = sample.total.ports.iter();
                let frames: u64 = ports.map(|port| port.consumed[protocol.index()]).sum();
                out.put(&[protocol.name()], frames)
            })
        },
    ),
];
