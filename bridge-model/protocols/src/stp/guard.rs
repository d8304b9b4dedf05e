//! BPDU guard and root guard: a port is blocked when it receives a BPDU that it should not
//! (redundancy rule 4).
//!
//! * `bpduGuard`: no bridge may be behind the port. One could close a loop that no spanning tree
//!   sees, since the overlay's bridges take part in none.
//! * `rootGuard`: bridges may be behind the trunk, but not the root. A BPDU is a violation if it
//!   names a better root than the other trunks of the gateway bridge hear.
//!
//! A blocked port recovers when no such BPDU has arrived for [`QUIET`], but not before a time that
//! doubles with each violation. It recovers at once when the guard is removed or the port is set to
//! `admin: down`.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::topology::{Topology, TrunkPort};
use bridge_model::types::{MacAddr, Name, VlanId};
use wire::bpdu::{Bpdu, BridgeIdentifier, TreeVector};
use wire::ethernet::Header;

use crate::backoff::Backoff;

/// A port may recover after this long without a violation: three times the longest hello time (10
/// s, IEEE 802.1D-1998 table 8-3).
pub const QUIET: Duration = Duration::from_secs(30);
/// How long a root is remembered: the default maximum age (IEEE 802.1D-2004 table 17-1).
const MAX_AGE: Duration = Duration::from_secs(20);

/// The guard feature that blocks a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guard {
    /// BPDU guard (`bpduGuard`).
    Bpdu,
    /// Root guard (`rootGuard`).
    Root,
}

/// Why a port is blocked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The blocked port.
    pub port: Name,
    /// The one blocked VLAN of a trunk; `None` if the whole port is blocked.
    pub vid: Option<VlanId>,
    /// The guard that blocked the port.
    pub guard: Guard,
    /// The source MAC of the latest BPDU.
    pub source: MacAddr,
    /// The priority vector in that BPDU; `None` for a topology change notification.
    pub tree: Option<TreeVector>,
    /// When the block began.
    pub since: Duration,
    /// When the latest BPDU arrived.
    pub last: Duration,
    /// The earliest end of the block.
    pub until: Duration,
}

impl Violation {
    /// When the block ends if no more BPDUs arrive.
    pub fn ends(&self) -> Duration {
        self.until.max(self.last + QUIET)
    }
}

/// Identifies what is blocked: a port, and a VID if only that VLAN of the port is blocked.
type PortVlan = (Name, Option<VlanId>);

/// The root bridge last announced on a trunk for one spanning tree.
#[derive(Clone, Copy, Debug)]
struct SeenRoot {
    root: BridgeIdentifier,
    at: Duration,
}

/// The guards of all ports of a host.
#[derive(Debug, Default)]
pub struct Guards {
    blocked: BTreeMap<PortVlan, Violation>,
    backoff: Backoff<PortVlan>,
    /// The last root seen, by trunk and spanning tree.
    roots: BTreeMap<(Name, Option<VlanId>), SeenRoot>,
}

impl Guards {
    /// Handles a BPDU, possibly truncated, that arrived on `port` at `now`.
    pub fn frame(&mut self, now: Duration, topology: &Topology, port: &Name, frame: &[u8]) {
        let Ok(header) = Header::parse(frame) else { return };
        let Ok(bpdu) = Bpdu::parse(frame, &header) else { return };
        let (vid, guard) = if let Some(trunk) = topology.trunks.get(port) {
            let vid = bpdu.vlan(&header, trunk.native);
            let is_superior_root = self.is_superior_root(now, topology, trunk, vid, &bpdu);
            let guard = match (trunk.bpdu_guard, trunk.root_guard && is_superior_root) {
                (true, _) => Guard::Bpdu,
                (false, true) => Guard::Root,
                (false, false) => return,
            };
            (vid, guard)
        } else if topology.access_ports.get(port).is_some_and(|port| port.bpdu_guard) {
            (None, Guard::Bpdu)
        } else {
            return;
        };
        let (source, tree) = (header.source, bpdu.tree);
        let key = (port.clone(), vid);
        if let Some(violation) = self.blocked.get_mut(&key) {
            (violation.last, violation.source, violation.tree) = (now, source, tree);
            return;
        }
        let until = self.backoff.block(now, key.clone());
        let (port, since, last) = (port.clone(), now, now);
        self.blocked.insert(key, Violation { port, vid, guard, source, tree, since, last, until });
    }

    /// Records the root announced on a trunk, and returns whether it is better than any seen on the other trunks of its
    /// gateway bridge.
    fn is_superior_root(
        &mut self,
        now: Duration,
        topology: &Topology,
        trunk: &TrunkPort,
        tree: Option<VlanId>,
        bpdu: &Bpdu,
    ) -> bool {
        let Some(vector) = &bpdu.tree else { return false };
        let is_other = |name: &Name| {
            let other = topology.trunks.get(name);
            other.is_some_and(|other| {
                other.gateway_bridge == trunk.gateway_bridge
                    && other.name != trunk.name
                    && !other.root_guard
            })
        };
        let others = self.roots.iter().filter(|((name, of), heard)| {
            *of == tree && now.saturating_sub(heard.at) < MAX_AGE && is_other(name)
        });
        let best = others.map(|(_, heard)| heard.root).min();
        let heard = SeenRoot { root: vector.root, at: now };
        self.roots.insert((trunk.name.clone(), tree), heard);
        // The lower bridge identifier is the better root (IEEE 802.1D-2004 clause 17.6).
        best.is_some_and(|best| vector.root < best)
    }

    /// Ends the blocks whose time is over, or whose guard is gone.
    pub fn tick(&mut self, now: Duration, topology: &Topology) {
        let is_guarded = |port: &Name, guard| {
            let trunk = topology.trunks.get(port).filter(|trunk| trunk.admin.is_up());
            let access = topology.access_ports.get(port).filter(|port| port.admin.is_up());
            match guard {
                Guard::Bpdu => {
                    trunk.is_some_and(|trunk| trunk.bpdu_guard)
                        || access.is_some_and(|port| port.bpdu_guard)
                }
                Guard::Root => trunk.is_some_and(|trunk| trunk.root_guard),
            }
        };
        let Self { blocked, backoff, roots } = self;
        blocked.retain(|key, violation| {
            let is_over = now >= violation.ends();
            if is_over {
                backoff.open(now, key);
            }
            !is_over && is_guarded(&violation.port, violation.guard)
        });
        roots.retain(|_, heard| now.saturating_sub(heard.at) < MAX_AGE);
        backoff.retain(|(port, _)| {
            topology.trunks.contains_key(port) || topology.access_ports.contains_key(port)
        });
    }

    /// The violations that block a port now.
    pub fn violations(&self) -> impl Iterator<Item = &Violation> {
        self.blocked.values()
    }
}
