//! The links of a host and its neighbours on them, through which all other protocols send.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;

use bridge_model::compile::{PathTable, UnderlayLinkTable};
use bridge_model::types::{InterfaceId, MacAddr, Name, UnderlayId, VlanId};
use wire::bfd::Trailer;
use wire::ethernet::{self, MIN_FRAME_LEN};
use wire::ip::{ETHER_TYPE_IPV4, ETHER_TYPE_IPV6};

use super::Action;
use super::discovery::{self, Recipient};
use super::neighbor::{LinkLoad, Neighbor, NeighborInfo};
use super::random::Random;

/// Identifies a link by its interface and VLAN, independent of its index in a table.
pub(super) type LinkKey = (InterfaceId, Option<VlanId>);

/// An IP address on a link: that of a next hop, or one of this host's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LinkAddress {
    pub(super) link: UnderlayId,
    pub(super) ip: IpAddr,
}

impl LinkAddress {
    /// The next hop of a path.
    pub(super) const fn of(path: &PathTable) -> Self {
        Self { link: path.link, ip: path.next_hop }
    }
}

/// The stack that answers for the addresses of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// This state machine.
    Us,
    /// The kernel, which answers ARP, ND and the pings that fit its tap, and announces its addresses. This machine
    /// solicits from the same addresses.
    Kernel,
}

/// An underlay link.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) id: UnderlayId,
    pub(super) key: LinkKey,
    pub(super) mac: MacAddr,
    pub(super) mtu: u16,
    pub(super) addresses: Vec<IpNet>,
    pub(super) owner: Owner,
    /// The largest IP packet that the kernel gets, in bytes; 0 if it gets none.
    pub(super) kernel_mtu: u16,
    pub(super) has_carrier: bool,
}

impl Link {
    pub(super) fn new(id: UnderlayId, table: &UnderlayLinkTable, has_carrier: bool) -> Self {
        Self {
            id,
            key: (table.interface, table.vlan),
            mac: table.mac,
            mtu: table.mtu,
            addresses: table.addresses.clone(),
            owner: if table.kernel.is_some() { Owner::Kernel } else { Owner::Us },
            kernel_mtu: table.kernel_mtu,
            has_carrier,
        }
    }

    /// Whether `ip` is an address of this host on the link.
    pub(super) fn has(&self, ip: IpAddr) -> bool {
        self.addresses.iter().any(|net| net.addr() == ip)
    }

    /// Whether `ours` is an address of the link, and `theirs` is in its prefix.
    pub(super) fn joins(&self, ours: IpAddr, theirs: IpAddr) -> bool {
        self.addresses.iter().any(|net| net.addr() == ours && net.contains(&theirs))
    }

    /// Returns the source address for soliciting `next_hop`: one in its prefix, else any of its family.
    pub(super) fn source_for(&self, next_hop: IpAddr) -> Option<IpAddr> {
        if matches!(next_hop, IpAddr::V6(v6) if v6.is_unicast_link_local()) {
            return Some(self.link_local());
        }
        let mut family =
            self.addresses.iter().filter(|net| net.addr().is_ipv4() == next_hop.is_ipv4());
        let near = family.clone().find(|net| net.contains(&next_hop));
        near.or_else(|| family.next()).map(IpNet::addr)
    }

    /// The link-local address that follows from the MAC (RFC 4291 appendix A).
    fn link_local(&self) -> IpAddr {
        let [a, b, c, d, e, f] = self.mac.octets();
        IpAddr::from([0xfe, 0x80, 0, 0, 0, 0, 0, 0, a ^ 2, b, c, 0xff, 0xfe, d, e, f])
    }
}

/// Links, neighbours, and the queue of actions.
#[derive(Clone, Debug, Default)]
pub(super) struct Net {
    /// The links, indexed by [`UnderlayId`].
    pub(super) links: Vec<Link>,
    /// The neighbour cache. It holds only the next hops of the peers' paths, so that received traffic cannot grow it.
    pub(super) neighbors: BTreeMap<LinkAddress, Neighbor>,
    /// The next hops that are routers: they lead to a peer with another address.
    pub(super) routers: BTreeSet<LinkAddress>,
    pub(super) actions: VecDeque<Action>,
    /// The trailer to append to BFD packets sent to the hosts in `audience`.
    pub(super) trailer: Option<Trailer>,
    pub(super) audience: Arc<BTreeSet<Name>>,
}

impl Net {
    pub(super) fn link(&self, id: UnderlayId) -> Option<&Link> {
        self.links.get(id.index())
    }

    /// Sends a frame, padded to the minimum Ethernet length.
    pub(super) fn send(&mut self, link: UnderlayId, mut frame: Vec<u8>) {
        if frame.len() < MIN_FRAME_LEN {
            frame.resize(MIN_FRAME_LEN, 0);
        }
        self.actions.push_back(Action::Send { link, frame });
    }

    /// Whether the next hop of a path is resolved and its link has carrier.
    pub(super) fn is_resolved(&self, path: &PathTable) -> bool {
        self.address(path).is_some()
    }

    /// Whether the next hop of a path has stopped answering.
    pub(super) fn is_silent(&self, path: &PathTable) -> bool {
        self.neighbors.get(&LinkAddress::of(path)).is_some_and(Neighbor::is_silent)
    }

    /// The MAC that frames for a path are sent to.
    pub(super) fn address(&self, path: &PathTable) -> Option<MacAddr> {
        self.link(path.link).filter(|link| link.has_carrier)?;
        self.neighbors.get(&LinkAddress::of(path))?.mac()
    }

    /// Sends an IP packet on a path. Returns false if its next hop is not resolved.
    pub(super) fn send_packet(&mut self, path: &PathTable, packet: &[u8]) -> bool {
        let Some(mac) = self.address(path) else { return false };
        self.send_packet_to(path.link, mac, packet);
        true
    }

    /// Sends an IP packet to a MAC on a link.
    pub(super) fn send_packet_to(&mut self, link: UnderlayId, mac: MacAddr, packet: &[u8]) {
        let Some(source) = self.link(link).map(|link| link.mac) else { return };
        let is_v4 = packet.first().is_some_and(|first| first >> 4 == 4);
        let ether_type = if is_v4 { ETHER_TYPE_IPV4 } else { ETHER_TYPE_IPV6 };
        self.send(link, ethernet::build(mac, source, &[], ether_type, packet));
    }

    /// Handles the expiry of a neighbour's timer, and returns its next deadline.
    pub(super) fn neighbor_tick(
        &mut self,
        now: Duration,
        key @ LinkAddress { link, ip }: LinkAddress,
        random: &mut Random,
    ) -> Option<Duration> {
        let link_load = self.link_load(key);
        let neighbor = self.neighbors.get_mut(&key)?;
        let tick = neighbor.tick(now, link_load, random);
        let due = neighbor.due();
        if tick.is_lost {
            self.actions.push_back(Action::Unresolved { link, next_hop: ip });
        }
        self.solicit(link, ip, tick.recipient);
        due
    }

    /// Counts the next hops that share the solicitation rate limit with a failed one. Routers are exempt: there are
    /// few, and many tunnels depend on each.
    fn link_load(&self, key: LinkAddress) -> LinkLoad {
        let mut link_load = LinkLoad::default();
        if self.neighbors.get(&key).is_some_and(Neighbor::has_failed)
            && !self.routers.contains(&key)
        {
            for (_, neighbor) in self.neighbors.iter().filter(|(other, _)| other.link == key.link) {
                link_load.next_hops += 1;
                link_load.failed += u32::from(neighbor.has_failed());
            }
        }
        link_load
    }

    pub(super) fn solicit(&mut self, link: UnderlayId, ip: IpAddr, recipient: Recipient) {
        let request = self.link(link).and_then(|link| discovery::solicitation(link, ip, recipient));
        if let Some(frame) = request {
            self.send(link, frame);
        }
    }

    /// Updates a neighbour from an ARP or ND message. Returns true if its MAC is new, so that waiting packets can be
    /// sent.
    pub(super) fn record_neighbor(
        &mut self,
        now: Duration,
        key @ LinkAddress { link, ip }: LinkAddress,
        info: &NeighborInfo,
        random: &mut Random,
    ) -> bool {
        let Some(neighbor) = self.neighbors.get_mut(&key) else { return false };
        let Some(mac) = neighbor.record_message(now, info, random) else { return false };
        self.actions.push_back(Action::Resolved { link, next_hop: ip, mac });
        true
    }
}
