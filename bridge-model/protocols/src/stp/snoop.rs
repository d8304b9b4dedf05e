//! Snoops BPDUs for topology changes in the physical network, and decides which MACs to flush (forwarding rules section
//! 5, redundancy rules section 4).

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::Scope;
use bridge_model::topology::{Binding, Topology};
use bridge_model::types::{Name, VlanId};
use wire::bpdu::{Bpdu, Version};
use wire::ethernet::Header;

/// The topology change information in a spanning tree frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signal {
    /// The VLAN of the spanning tree; `None` for all VLANs, or if the VLANs cannot be known.
    pub vid: Option<VlanId>,
    /// Whether the frame signals a topology change.
    pub topology_change: bool,
    /// The time for which switches keep a MAC during a topology change: the forward delay in 802.1D, and none in RSTP.
    pub ageing: Duration,
}

/// Parses the topology change information in `frame`, which arrived on a trunk with native VLAN `native`. Returns
/// `None` if the frame is not a BPDU.
pub fn signal(frame: &[u8], native: Option<VlanId>) -> Option<Signal> {
    let header = Header::parse(frame).ok()?;
    let bpdu = Bpdu::parse(frame, &header).ok()?;
    let classic = bpdu.tree.as_ref().filter(|_| bpdu.version == Version::Stp);
    Some(Signal {
        vid: bpdu.vlan(&header, native),
        topology_change: bpdu.topology_change,
        ageing: classic.map_or(Duration::ZERO, |tree| tree.forward_delay),
    })
}

/// Returns the MACs to flush for `frame`, which arrived on `interface` of `host`: those behind every trunk of the
/// gateway bridge, and for PVST+ in that VLAN only. [`Snooper`] limits the rate of these flushes.
pub fn topology_change(
    topology: &Topology,
    host: &Name,
    interface: &Name,
    frame: &[u8],
) -> Option<Scope> {
    let binding = Binding { host: host.clone(), interface: interface.clone() };
    let trunk = topology.trunk_on(&binding)?;
    let signal = signal(frame, trunk.native)?;
    let name = trunk.gateway_bridge.clone();
    signal.topology_change.then_some(Scope::GatewayBridge { name, vid: signal.vid })
}

/// Turns the topology change flags in received BPDUs into MAC flushes. One raised flag can cover several changes, so
/// the flush is repeated after each [`Signal::ageing`] while the flag stays set.
///
/// A flush within a second of the last one in its gateway bridge and VLAN is deferred; see [`Snooper::due`].
#[derive(Clone, Debug, Default)]
pub struct Snooper {
    /// The spanning trees whose topology change flag is set, by trunk and VLAN, with the time from which the flag
    /// counts again.
    raised: BTreeMap<(Name, Option<VlanId>), Duration>,
    /// When each (gateway bridge, VLAN) was flushed last, and whether another flush is waiting.
    flushed: BTreeMap<(Name, Option<VlanId>), Flushed>,
}

#[derive(Clone, Copy, Debug)]
struct Flushed {
    at: Duration,
    waiting: bool,
}

impl Snooper {
    /// Minimum time between two flushes of one (gateway bridge, VLAN).
    pub const HOLD: Duration = Duration::from_secs(1);

    /// Handles a frame that arrived on `interface` of `host` at `now`. Returns the scope to flush at once.
    pub fn frame(
        &mut self,
        now: Duration,
        topology: &Topology,
        (host, interface): (&Name, &Name),
        frame: &[u8],
    ) -> Option<Scope> {
        let binding = Binding { host: host.clone(), interface: interface.clone() };
        let trunk = topology.trunk_on(&binding)?;
        let signal = signal(frame, trunk.native)?;
        let tree = (trunk.name.clone(), signal.vid);
        if !signal.topology_change {
            self.raised.remove(&tree);
            return None;
        }
        if self.raised.get(&tree).is_some_and(|until| now < *until) {
            return None;
        }
        self.raised.insert(tree, now + signal.ageing);
        self.flush(now, &trunk.gateway_bridge, signal.vid)
    }

    /// Returns the deferred flushes that are due at `now`.
    pub fn due(&mut self, now: Duration) -> Vec<Scope> {
        self.raised.retain(|_, until| now < *until);
        let mut due = Vec::new();
        self.flushed.retain(|(gateway, vid), flushed| {
            let held = now.saturating_sub(flushed.at) < Self::HOLD;
            if flushed.waiting && !held {
                *flushed = Flushed { at: now, waiting: false };
                due.push(Scope::GatewayBridge { name: gateway.clone(), vid: *vid });
                return true;
            }
            held
        });
        due
    }

    fn flush(&mut self, now: Duration, gateway: &Name, vid: Option<VlanId>) -> Option<Scope> {
        let key = (gateway.clone(), vid);
        if let Some(flushed) = self.flushed.get_mut(&key)
            && now.saturating_sub(flushed.at) < Self::HOLD
        {
            flushed.waiting = true;
            return None;
        }
        self.flushed.insert(key, Flushed { at: now, waiting: false });
        Some(Scope::GatewayBridge { name: gateway.clone(), vid })
    }
}
