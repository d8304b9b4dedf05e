//! The runtime state of a host, which is compiled together with the topology.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::claim_verdict::Verdicts;
use super::controller_objects::Learned;
use super::left_out::LeftOut;
use crate::assignment::{Assignment, Assignments, DfPair};
use crate::catalog::reason::DropReason;
use crate::election;
use crate::reuse::Quarantine;
use crate::topology::{LinkAttachment, LinkKey, Pseudowire, Topology, TrunkPort, VlanSet};
use crate::types::{InterfaceId, MacAddr, Name, NodeId, VlanId};

/// Whether a device has carrier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Link {
    /// The device can send and receive.
    #[default]
    Up,
    /// The device has no carrier: its ports are not forwarded to, and their learned MACs are invalid.
    Down,
}

/// An interface of the node file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceView {
    /// The interface's name in the node file.
    pub name: Name,
    /// The largest layer 3 packet that the interface can send, in bytes.
    pub mtu: u16,
    /// The source MAC of frames that this host originates on the interface.
    pub mac: MacAddr,
    /// Whether the interface has carrier.
    pub link: Link,
}

impl InterfaceView {
    /// Fills the slot of a removed interface, so that the others keep their IDs.
    pub const VACANT: Self =
        Self { name: Name::VACANT, mtu: 0, mac: MacAddr::ZERO, link: Link::Down };
}

/// The cluster's DF assignment and this host's lease state, as input to a compile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leases {
    /// The current and previous assignment.
    pub assignments: Arc<Assignments>,
    /// The host names of the cluster members in the assignments.
    pub hosts: BTreeMap<NodeId, Name>,
    /// The VIDs that this host forwards now, by gateway bridge.
    pub open: BTreeMap<Name, VlanSet>,
    /// Fenced hosts, whose backups forward in their place.
    pub fenced: BTreeSet<Name>,
    /// (Gateway bridge, host) pairs where the host has no working trunk. Its MACs are reached through other hosts.
    pub trunk_down: BTreeSet<(Name, Name)>,
    /// The VIDs in a switchover, by gateway bridge. The old DF may still forward them, so their frames go to both hosts
    /// until the new DF starts forwarding.
    pub switchover: BTreeMap<Name, VlanSet>,
}

/// The parts of one port that this host has blocked regardless of the site, each with the drop reason for arriving
/// frames.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Blocked {
    /// The whole port.
    pub port: Option<DropReason>,
    /// VIDs of a trunk.
    pub vids: BTreeMap<VlanId, DropReason>,
}

impl Blocked {
    /// Adds a VID, or the whole port.
    pub fn add(&mut self, vid: Option<VlanId>, reason: DropReason) {
        match vid {
            Some(vid) => drop(self.vids.insert(vid, reason)),
            None => self.port = Some(reason),
        }
    }

    /// The drop reason, if the VID is blocked.
    pub fn reason_for(&self, vid: VlanId) -> Option<DropReason> {
        self.port.or_else(|| self.vids.get(&vid).copied())
    }
}

/// One host as its daemon sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostView {
    /// The host's name, as the topology knows it.
    pub host: Name,
    /// The host's interfaces, indexed by [`InterfaceId`].
    pub interfaces: Vec<InterfaceView>,
    /// The LACP system ID for LAGs that only this host has.
    pub system_id: MacAddr,
    /// Names of hosts and tunnels known to be unreachable. Nothing is sent to them, and their learned MACs are invalid.
    pub peers_down: BTreeSet<Name>,
    /// Hosts that are excluded from some bridges, because they may still map a reused VNI or VID to its old bridge.
    pub quarantine: Quarantine,
    /// The discovered path MTU of each peer, in bytes, where it is below the link MTU.
    pub path_mtus: BTreeMap<Name, u16>,
    /// For each external VTEP, the underlay links, by [port name](Name::of_underlay), on which it has only paths that
    /// its flows avoid.
    pub avoided_links: BTreeMap<Name, BTreeSet<Name>>,
    /// The cluster's DF assignment. With `None`, DFs are elected from the site.
    pub leases: Option<Leases>,
    /// Hosts that are elected only where no other host carries a VLAN: see
    /// [`Assignment::passed_over`](crate::assignment::Assignment::passed_over).
    pub passed_over: BTreeSet<Name>,
    /// The overrides of DF roles that result from gateways' claims. `None` if the compiled tables will not be loaded
    /// into workers.
    pub verdicts: Option<Verdicts>,
    /// The LAGs that can send frames. A trunk or underlay link on any other LAG counts as having no carrier.
    pub lags_up: BTreeSet<Name>,
    /// The MLAGs that this host is about to leave. It still accepts their frames, but sends through the other hosts.
    pub lags_left: BTreeSet<Name>,
    /// Trunks whose switch port passes nothing. In mode `lease` they count as having no carrier, but still accept control
    /// frames. In mode `stp-transparent` they stay a cable, and the host gives up its VLANs.
    pub withdrawn_trunks: BTreeSet<Name>,
    /// The VLANs that the switch port of a trunk lacks. The host's other trunks come first for them.
    pub withdrawn_vids: BTreeMap<Name, VlanSet>,
    /// The parts of the site that exceed a limit of this host.
    pub left_out: LeftOut,
    /// The ports and VIDs blocked by loop detection, BPDU guard or root guard. No other trunk replaces a blocked one,
    /// because it would close the same loop.
    pub blocked: BTreeMap<Name, Blocked>,
    /// The tunnels, VNIs and routes that a controller adds to the site.
    pub fabric: Arc<Learned>,
}

impl Leases {
    /// The state before any assignment is known: this host forwards no VID that needs a lease.
    pub fn none() -> Self {
        let assignments = Arc::new(Assignments::new(Assignment::default(), None));
        Self {
            assignments,
            hosts: BTreeMap::new(),
            open: BTreeMap::new(),
            fenced: BTreeSet::new(),
            trunk_down: BTreeSet::new(),
            switchover: BTreeMap::new(),
        }
    }

    /// The names of the DF and the backup, if the backup is a different host.
    pub fn df_and_backup(&self, pair: DfPair) -> Option<(&Name, &Name)> {
        let backup = pair.backup.filter(|_| !pair.is_alone())?;
        self.hosts.get(&pair.designated).zip(self.hosts.get(&backup))
    }

    /// Whether a host is fenced, or has no working trunk of a gateway bridge.
    pub fn has_failed(&self, gateway: &Name, host: &Name) -> bool {
        self.fenced.contains(host)
            || self.trunk_down.iter().any(|(of, on)| (of, on) == (gateway, host))
    }

    /// The backup forwarder of a VLAN, unless `here` has taken the VLAN over, or is its DF and does not forward it.
    pub(in crate::compile) fn backup(&self, here: &Name, link: &LinkKey) -> Option<&Name> {
        let table = self.assignments.current().segments.get(&link.gateway_bridge)?;
        let (designated, backup) = self.df_and_backup(table.pair(link.vid)?)?;
        let is_open =
            self.open.get(&link.gateway_bridge).is_some_and(|open| open.contains(link.vid));
        ((designated == here) == is_open).then_some(backup)
    }
}

impl HostView {
    /// Maximum number of interfaces on a host.
    pub const INTERFACES_MAX: usize = Pseudowire::FIRST_INTERFACE as usize;
    /// Maximum number of LAGs that carry a trunk or an underlay link of one host.
    pub const LAGS_MAX: usize = 256;
    /// Maximum number of tunnel peers of one host. A peer ID has 15 bits in the data plane.
    pub const PEERS_MAX: usize = 0x7fff;
    /// Maximum number of bridge ports in all learning domains together. Each domain takes one more.
    pub const BRIDGE_PORTS_MAX: usize = 1 << 20;

    /// The LACP system ID for offline compiles. The daemon gives each host its own.
    const DEFAULT_SYSTEM_ID: MacAddr = MacAddr::new([0x02, 0, 0, 0, 0, 1]);

    /// Creates the view of a host with no unreachable peers and no cluster.
    pub fn new(host: Name, interfaces: Vec<InterfaceView>) -> Self {
        Self {
            host,
            interfaces,
            system_id: Self::DEFAULT_SYSTEM_ID,
            peers_down: BTreeSet::new(),
            quarantine: Quarantine::default(),
            path_mtus: BTreeMap::new(),
            avoided_links: BTreeMap::new(),
            leases: None,
            passed_over: BTreeSet::new(),
            verdicts: None,
            lags_up: BTreeSet::new(),
            lags_left: BTreeSet::new(),
            withdrawn_trunks: BTreeSet::new(),
            withdrawn_vids: BTreeMap::new(),
            left_out: LeftOut::default(),
            blocked: BTreeMap::new(),
            fabric: Arc::default(),
        }
    }

    /// Whether the flows to an external VTEP avoid the underlay link with this port name.
    pub fn avoids(&self, tunnel: &Name, link: &Name) -> bool {
        self.avoided_links.get(tunnel).is_some_and(|links| links.contains(link))
    }

    /// Elects the one of this host's usable `trunks` that forwards `vid` in mode `lease`.
    pub fn elect_trunk<'a>(
        &self,
        vid: VlanId,
        trunks: impl Iterator<Item = &'a TrunkPort> + Clone,
    ) -> Option<&'a Name> {
        let passes = |trunk: &&TrunkPort| {
            !self.withdrawn_vids.get(&trunk.name).is_some_and(|vids| vids.contains(vid))
        };
        election::trunk(vid, trunks.clone().filter(passes)).or_else(|| election::trunk(vid, trunks))
    }

    /// The ID of the interface `name`.
    pub fn interface_id(&self, name: &Name) -> Option<InterfaceId> {
        let index = self.interfaces.iter().position(|interface| interface.name == *name)?;
        u16::try_from(index).ok().map(InterfaceId)
    }

    /// Whether the interface of an underlay link exists and has carrier, or its LAG can send.
    pub fn is_up(&self, attachment: &LinkAttachment) -> bool {
        match attachment {
            LinkAttachment::Interface(name) => {
                self.interfaces.iter().any(|one| one.name == *name && one.link == Link::Up)
            }
            LinkAttachment::Lag(name) => self.lags_up.contains(name),
        }
    }

    /// Counts as up each LAG of this host's underlay that `site` starts or changes, if a member has carrier. For a check
    /// of `site` before it runs: such a LAG has had no chance to come up.
    pub fn assume_new_lags_up(&mut self, running: &Topology, site: &Topology) {
        let old_links = running.hosts.get(&self.host).map(|host| host.underlay.as_slice());
        let links = site.hosts.get(&self.host).into_iter().flat_map(|host| &host.underlay);
        for lag in links.filter_map(|link| site.lag_of_link(link)) {
            let mut old_lags = old_links.into_iter().flatten().map(|link| link.attachment.lag());
            let is_in_use = old_lags.any(|name| name == Some(&lag.name))
                || running.trunk_on_lag(&lag.name).is_some();
            let is_running = is_in_use && running.lags.get(&lag.name) == Some(lag);
            let has_carrier = lag.members.iter().any(|member| {
                member.host == self.host
                    && self.is_up(&LinkAttachment::Interface(member.interface.clone()))
            });
            if !is_running && has_carrier {
                self.lags_up.insert(lag.name.clone());
            }
        }
    }

    /// The MAC of the underlay links on a LAG. It is not that of a member, which may be absent at a start, be replaced,
    /// or leave the LAG and appear on another switch port.
    pub fn lag_mac(&self, lag: &Name) -> MacAddr {
        let host = self.host.as_str().bytes().chain(*b"/");
        election::derived_mac(self.system_id.octets().into_iter().chain(host), lag)
    }

    /// The interface with ID `id`.
    pub fn interface(&self, id: InterfaceId) -> Option<&InterfaceView> {
        self.interfaces.get(id.index())
    }
}
