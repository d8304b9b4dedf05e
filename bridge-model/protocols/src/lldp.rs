//! LLDP transmission (IEEE 802.1AB): the advertisement of each link of a trunk, and its schedule.
//!
//! A link sends [`FAST_COUNT`] frames in consecutive ticks when it comes up, when its advertisement changes, and when
//! it has a new neighbour. After that it sends one every [`PERIOD`]. A link that stops sending while it still has
//! carrier withdraws its advertisement.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::{HostView, LagTable, Link, probe_source};
use bridge_model::topology::{LinkKey, Topology, TrunkPort};
use bridge_model::types::{InterfaceId, Name};
use wire::lldp::{Advertisement, NamedVlan};

/// How often [`Advertiser::tick`] is to be called: `msgFastTx`.
pub const TICK: Duration = Duration::from_secs(1);
/// The interval between regular frames: `msgTxInterval`.
pub const PERIOD: Duration = Duration::from_secs(30);
/// The number of frames sent at the fast rate after a change: `txFastInit`.
pub const FAST_COUNT: u8 = 4;

/// The advertised TTL in seconds: four periods (`msgTxHold`).
const TIME_TO_LIVE: u16 = 120;
/// Maximum length of an LLDPDU, regardless of the MTU.
const MAX_LEN: u16 = 1500;
/// Maximum number of advertised VLANs. More never fit, since each takes at least ten bytes.
const MAX_VLANS: usize = 150;

/// The host's current configuration and link state.
#[derive(Clone, Copy, Debug)]
pub struct Host<'a> {
    /// The site configuration.
    pub topology: &'a Topology,
    /// The interfaces and their carrier.
    pub view: &'a HostView,
    /// The LAGs whose trunks are up.
    pub lags: &'a [LagTable],
    /// How many LLDP neighbours each interface has.
    pub neighbors: &'a BTreeMap<InterfaceId, usize>,
}

/// A frame to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outgoing {
    /// The trunk whose counters the frame is added to.
    pub trunk: Name,
    /// The interface to send on, even if it is a LAG member that carries no data.
    pub interface: InterfaceId,
    /// The untagged frame.
    pub frame: Vec<u8>,
}

/// The transmit state of one link.
#[derive(Debug)]
struct Sender {
    trunk: Name,
    advertisement: Advertisement,
    neighbors: usize,
    /// How many frames are still to be sent without waiting for `due`.
    fast: u8,
    due: Duration,
}

/// The LLDP transmitter of one host.
#[derive(Debug, Default)]
pub struct Advertiser {
    senders: BTreeMap<InterfaceId, Sender>,
}

impl Advertiser {
    /// Updates the advertisements from the host's state, and returns the frames that are due.
    pub fn tick(&mut self, now: Duration, host: Host<'_>) -> Vec<Outgoing> {
        let mut senders = senders(host);
        let mut frames = Vec::new();
        for (&interface, sender) in &mut senders {
            if let Some(old) = self.senders.remove(&interface)
                && old.advertisement == sender.advertisement
                && old.neighbors >= sender.neighbors
            {
                (sender.fast, sender.due) = (old.fast, old.due);
            }
            if sender.fast > 0 || sender.due <= now {
                (sender.fast, sender.due) = (sender.fast.saturating_sub(1), now + PERIOD);
                let frame = sender.advertisement.frame(TIME_TO_LIVE);
                frames.push(Outgoing { trunk: sender.trunk.clone(), interface, frame });
            }
        }
        frames.extend(self.withdraw(host.view));
        self.senders = senders;
        frames
    }

    /// Ends all sending, and returns the last frame of each link that still has carrier.
    pub fn withdraw(&mut self, view: &HostView) -> Vec<Outgoing> {
        let senders = std::mem::take(&mut self.senders).into_iter();
        let frames = senders.filter_map(|(interface, Sender { trunk, advertisement, .. })| {
            let has_carrier = view.interface(interface)?.link == Link::Up;
            has_carrier.then(|| Outgoing { trunk, interface, frame: advertisement.withdrawal() })
        });
        frames.collect()
    }
}

/// Returns a fresh transmit state for each link that should send LLDP, as if the link had just come up.
fn senders(host: Host<'_>) -> BTreeMap<InterfaceId, Sender> {
    let Host { topology, view, .. } = host;
    let sends = |trunk: &&TrunkPort| {
        let gateway = topology.gateway_bridges.get(&trunk.gateway_bridge);
        trunk.lldp && trunk.admin.is_up() && gateway.is_some_and(|gateway| gateway.admin.is_up())
    };
    let mut senders = BTreeMap::new();
    for trunk in topology.trunks.values().filter(sends) {
        let links = topology.links_of_trunk(trunk).iter().filter(|link| link.host == view.host);
        for id in links.filter_map(|link| view.interface_id(&link.interface)) {
            let Some(advertisement) = advertisement(host, trunk, id) else { continue };
            let (trunk, due) = (trunk.name.clone(), Duration::ZERO);
            let neighbors = host.neighbors.get(&id).copied().unwrap_or_default();
            senders.insert(id, Sender { trunk, advertisement, neighbors, fast: FAST_COUNT, due });
        }
    }
    senders
}

/// Builds the advertisement of a trunk's link; `None` without carrier.
fn advertisement(host: Host<'_>, trunk: &TrunkPort, id: InterfaceId) -> Option<Advertisement> {
    let interface = host.view.interface(id).filter(|interface| interface.link == Link::Up)?;
    let lag = host.lags.iter().find(|lag| lag.interfaces().any(|member| member == id));
    let on_lag = lag.map_or_default(|lag| format!(" on LAG {}", lag.name));
    Some(Advertisement {
        source: probe_source(interface.mac),
        chassis: host.view.system_id,
        port: interface.name.to_string(),
        port_description: format!("trunk {}{on_lag}", trunk.name),
        system_name: host.view.host.to_string(),
        system_description: concat!("Sluice ", env!("CARGO_PKG_VERSION")).to_owned(),
        native: trunk.native,
        lag: lag.map(|lag| lag.config.key.into()),
        vlans: vlans(host.topology, trunk),
        max_len: interface.mtu.min(MAX_LEN).into(),
    })
}

/// Returns the trunk's VLANs with the lowest VIDs, each named after the bridge that it is linked to.
fn vlans(topology: &Topology, trunk: &TrunkPort) -> Vec<NamedVlan> {
    let carried = topology.carried_vids(trunk);
    let vlans = carried.iter().take(MAX_VLANS).map(|vid| {
        let key = LinkKey { gateway_bridge: trunk.gateway_bridge.clone(), vid, inner_vid: None };
        let link = topology.vlan_links.get(&key);
        let name = link.map_or_else(|| format!("vlan{vid}"), |link| link.bridge.to_string());
        NamedVlan { vid, name }
    });
    vlans.collect()
}
