//! Rates, from two readings of a host's counters.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use proto::v1::{AccountingLine, Counters, Drop, Peer, Port, Status, VlanCounters};
use serde::{Serialize, Serializer};

use crate::output::enum_word;

/// The counters of a host at one moment.
#[derive(Clone, Debug, Default)]
pub(super) struct Reading {
    /// Time of the request, on this program's clock.
    pub(super) at: Duration,
    pub(super) status: Status,
    pub(super) ports: Vec<Port>,
    pub(super) peers: Vec<Peer>,
    pub(super) drops: Vec<Drop>,
    pub(super) workers: Vec<AccountingLine>,
}

/// Frames and bits per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Traffic {
    pub(super) rx_pps: f64,
    pub(super) rx_bps: f64,
    pub(super) tx_pps: f64,
    pub(super) tx_bps: f64,
    pub(super) drop_pps: f64,
}

/// A trunk, an access port or a tunnel.
#[derive(Clone, Debug, Serialize)]
pub(super) struct PortRow {
    pub(super) name: String,
    pub(super) role: String,
    pub(super) state: String,
    /// The port's bridge; empty for a tunnel.
    pub(super) bridge: String,
    #[serde(flatten)]
    pub(super) traffic: Traffic,
}

/// The traffic of one VLAN on one trunk. The drop rate counts only storm control drops.
#[derive(Clone, Debug, Serialize)]
pub(super) struct VlanRow {
    pub(super) vid: u32,
    pub(super) port: String,
    pub(super) forwarding: bool,
    #[serde(flatten)]
    pub(super) traffic: Traffic,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct WorkerRow {
    pub(super) index: u32,
    pub(super) cpu: u32,
    pub(super) busy_ratio: f64,
    pub(super) stalled: bool,
    pub(super) rx_pps: f64,
    pub(super) tx_pps: f64,
    pub(super) poll_gap_max: Option<pbjson_types::Duration>,
    pub(super) interfaces: Vec<String>,
}

/// One drop reason on one port.
#[derive(Clone, Debug, Serialize)]
pub(super) struct DropRow {
    pub(super) reason: String,
    pub(super) severity: String,
    pub(super) port: String,
    pub(super) pps: f64,
    #[serde(serialize_with = "as_text")]
    pub(super) frames: u64,
}

/// A host's rates between two readings.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Sample {
    pub(super) host: String,
    pub(super) seconds: f64,
    /// Sum over all ports and tunnels; the drop rate covers the whole host.
    pub(super) total: Traffic,
    pub(super) ports: Vec<PortRow>,
    pub(super) vlans: Vec<VlanRow>,
    pub(super) workers: Vec<WorkerRow>,
    pub(super) drops: Vec<DropRow>,
    #[serde(skip)]
    pub(super) status: Status,
}

impl Sample {
    /// Computes the rates. Returns `None` if the daemon restarted between the readings.
    pub(super) fn between(before: &Reading, now: &Reading) -> Option<Self> {
        let span = Span(now.at.checked_sub(before.at).filter(|span| !span.is_zero())?);
        if let (Some(earlier), Some(later)) = (uptime(&before.status), uptime(&now.status))
            && (later < earlier || later < span.0)
        {
            return None;
        }
        let ports = [span.ports(before, now), span.tunnels(before, now)].concat();
        let drops = span.drops(before, now);
        let sum = |of: fn(&Traffic) -> f64| total(ports.iter().map(|port| of(&port.traffic)));
        let total = Traffic {
            rx_pps: sum(|traffic| traffic.rx_pps),
            rx_bps: sum(|traffic| traffic.rx_bps),
            tx_pps: sum(|traffic| traffic.tx_pps),
            tx_bps: sum(|traffic| traffic.tx_bps),
            drop_pps: total(drops.iter().map(|drop| drop.pps)),
        };
        Some(Self {
            host: now.status.host.clone(),
            seconds: tenths(span.0.as_secs_f64()),
            total,
            ports,
            vlans: span.vlans(before, now),
            workers: span.workers(before, now),
            drops,
            status: now.status.clone(),
        })
    }
}

/// The counters from which a [`Traffic`] is computed. They count as zero for an object absent from the earlier reading.
#[derive(Clone, Copy, Debug, Default)]
struct Counted {
    counters: Counters,
    dropped: u64,
}

impl Counted {
    fn of_port(port: &Port) -> Self {
        Self { counters: port.counters.unwrap_or_default(), dropped: port.dropped_packets }
    }

    fn of_peer(peer: &Peer) -> Self {
        Self { counters: peer.counters.unwrap_or_default(), dropped: peer.dropped_packets }
    }

    fn of_vlan(vlan: &VlanCounters) -> Self {
        let dropped = vlan.storm_rx_dropped.saturating_add(vlan.storm_tx_dropped);
        Self { counters: vlan.counters.unwrap_or_default(), dropped }
    }
}

/// The time between two readings.
#[derive(Clone, Copy, Debug)]
struct Span(Duration);

impl Span {
    /// Returns the increase per second. A counter that decreased was cleared, so it has counted from zero.
    fn rate(self, before: u64, now: u64) -> f64 {
        #[expect(clippy::cast_precision_loss, reason = "a rate is shown with three digits")]
        let grown = now.checked_sub(before).unwrap_or(now) as f64;
        tenths(grown / self.0.as_secs_f64())
    }

    fn traffic(self, before: Counted, now: Counted) -> Traffic {
        let rate = |of: fn(&Counters) -> u64| self.rate(of(&before.counters), of(&now.counters));
        Traffic {
            rx_pps: rate(|counters| counters.rx_packets),
            rx_bps: rate(|counters| counters.rx_octets) * 8.0,
            tx_pps: rate(|counters| counters.tx_packets),
            tx_bps: rate(|counters| counters.tx_octets) * 8.0,
            drop_pps: self.rate(before.dropped, now.dropped),
        }
    }

    fn ports(self, before: &Reading, now: &Reading) -> Vec<PortRow> {
        let earlier = lookup(before.ports.iter().map(|port| (&port.name, Counted::of_port(port))));
        let row = |port: &Port, before| PortRow {
            name: bare(&port.name),
            role: enum_word(port.role().as_str_name(), "ROLE_"),
            state: crate::commands::ports::state(port),
            bridge: port.bridge.clone(),
            traffic: self.traffic(before, Counted::of_port(port)),
        };
        now.ports.iter().map(|port| row(port, earlier(&port.name))).collect()
    }

    fn tunnels(self, before: &Reading, now: &Reading) -> Vec<PortRow> {
        let earlier = lookup(before.peers.iter().map(|peer| (&peer.port, Counted::of_peer(peer))));
        let row = |peer: &Peer, before| PortRow {
            name: peer.port.clone(),
            role: "tunnel".to_owned(),
            state: enum_word(peer.state().as_str_name(), "STATE_"),
            bridge: String::new(),
            traffic: self.traffic(before, Counted::of_peer(peer)),
        };
        now.peers.iter().map(|peer| row(peer, earlier(&peer.port))).collect()
    }

    fn vlans(self, before: &Reading, now: &Reading) -> Vec<VlanRow> {
        fn all(reading: &Reading) -> impl Iterator<Item = (&String, &VlanCounters)> {
            let ports = reading.ports.iter();
            ports.flat_map(|port| port.vlans.iter().map(move |vlan| (&port.name, vlan)))
        }
        let earlier =
            lookup(all(before).map(|(port, vlan)| ((port, vlan.vid), Counted::of_vlan(vlan))));
        let rows = all(now).map(|(port, vlan)| VlanRow {
            vid: vlan.vid,
            port: bare(port),
            forwarding: vlan.forwarding,
            traffic: self.traffic(earlier((port, vlan.vid)), Counted::of_vlan(vlan)),
        });
        rows.collect()
    }

    fn workers(self, before: &Reading, now: &Reading) -> Vec<WorkerRow> {
        let rows = now.status.workers.iter().enumerate().map(|(at, worker)| {
            let [before, now] =
                [before, now].map(|reading| reading.workers.get(at).copied().unwrap_or_default());
            WorkerRow {
                index: worker.index,
                cpu: worker.cpu,
                busy_ratio: worker.busy_ratio,
                stalled: worker.stalled,
                rx_pps: self.rate(before.received, now.received),
                tx_pps: self.rate(before.sent, now.sent),
                poll_gap_max: worker.poll_gap_max,
                interfaces: worker.interfaces.clone(),
            }
        });
        rows.collect()
    }

    fn drops(self, before: &Reading, now: &Reading) -> Vec<DropRow> {
        let earlier =
            lookup(before.drops.iter().map(|drop| ((&drop.reason, &drop.port), drop.frames)));
        let rows = now.drops.iter().map(|drop| DropRow {
            reason: drop.reason.clone(),
            severity: drop.severity.clone(),
            port: bare(&drop.port),
            pps: self.rate(earlier((&drop.reason, &drop.port)), drop.frames),
            frames: drop.frames,
        });
        rows.collect()
    }
}

/// Returns a function that maps a key to its value, or to the default if absent.
fn lookup<K: Eq + Hash, V: Copy + Default>(pairs: impl Iterator<Item = (K, V)>) -> impl Fn(K) -> V {
    let map: HashMap<K, V> = pairs.collect();
    move |key| map.get(&key).copied().unwrap_or_default()
}

fn uptime(status: &Status) -> Option<Duration> {
    Duration::try_from(status.uptime?).ok()
}

fn total(rates: impl Iterator<Item = f64>) -> f64 {
    // Use `fold`, because `sum` of no floats is -0.
    tenths(rates.fold(0.0, |sum, rate| sum + rate))
}

fn tenths(value: f64) -> f64 {
    (value * 10.0).round() / 10.0
}

/// Strips a port's kind prefix. An interface keeps its prefix, because a port may have the same name.
fn bare(name: &str) -> String {
    let port = ["trunks/", "accessPorts/"].iter().find_map(|kind| name.strip_prefix(kind));
    port.unwrap_or(name).to_owned()
}

/// Serialises a `u64` as a string, as the API's JSON does.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn as_text<S: Serializer>(count: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(count)
}
