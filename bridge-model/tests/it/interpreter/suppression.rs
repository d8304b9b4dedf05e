//! ARP and ND suppression in the interpreter: answers requests for known addresses on their ingress port.

use std::collections::BTreeMap;
use std::net::IpAddr;

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{MacAddr, Name};
use oracle::Outcome;
use wire::ethernet::Header;
use wire::ip::{Packet, is_host_address};
use wire::neighbor::{Arp, Discovery, multicast_mac, solicited_node};
use wire::tunnel::Mark;

use super::egress::{Egress, InFlight};
use super::{Ingress, Interpreter};

/// A suppression entry: the MAC that owns an IP address, whether it is a router, and when (in seconds) each requester
/// was last answered.
pub(super) type Known = (MacAddr, bool, BTreeMap<MacAddr, u64>);

impl Interpreter {
    /// Sets or clears the owner of an IP address in a bridge.
    pub(crate) fn set_known(
        &mut self,
        bridge: &Name,
        address: IpAddr,
        known: Option<(MacAddr, bool)>,
    ) {
        let key = (bridge.clone(), address);
        match known {
            Some((mac, is_router)) => self.known.insert(key, (mac, is_router, BTreeMap::new())),
            None => self.known.remove(&key),
        };
    }

    /// The MAC and router flag to answer a request with, or `None` if it must be flooded.
    fn lookup_answer(
        &mut self,
        ingress: Ingress,
        requester: MacAddr,
        address: IpAddr,
    ) -> Option<(MacAddr, bool)> {
        let key = (self.compiled.tables.fids[ingress.fid.index()].owner.clone()?, address);
        let (mac, is_router, _) = *self.known.get(&key)?;
        let bridge_ports = &self.compiled.tables.fids[ingress.fid.index()].bridge_ports;
        let owner = self.lookup(ingress.fid, mac)?;
        let [from, to] =
            [ingress.bridge_port, owner].map(|it| bridge_ports[it.index()].split_horizon);
        if owner == ingress.bridge_port || (from != 0 && from == to) || mac == requester {
            return None;
        }
        let (answered, second) = (&mut self.known.get_mut(&key)?.2, self.now.as_secs());
        answered.retain(|_, then| second < *then + 60);
        if answered.contains_key(&requester) {
            return None;
        }
        answered.insert(requester, second);
        Some((mac, is_router))
    }

    /// The suppression reply to a frame that would otherwise be flooded.
    pub(super) fn answer(&mut self, ingress: Ingress, in_flight: &InFlight<'_>) -> Option<Outcome> {
        let fid = &self.compiled.tables.fids[ingress.fid.index()];
        let is_tagged = in_flight.header.tag_count() > in_flight.popped;
        if !fid.suppress || is_tagged || ingress.is_tunnelled {
            return None;
        }
        let frame = in_flight.tagged(&[]);
        let requester = in_flight.header.source;
        let mut reply = match (&frame[12..14], in_flight.header.destination) {
            (&[0x08, 0x06], MacAddr::BROADCAST) => {
                let arp = Arp::parse(&frame[14..])?;
                let is_plain = arp.sender_mac == requester && is_host_address(arp.sender.into());
                if arp.operation != 1 || arp.target == arp.sender || !is_plain {
                    return None;
                }
                let (mac, _) = self.lookup_answer(ingress, requester, arp.target.into())?;
                let (sender, target) = (arp.target, arp.sender);
                let reply = Arp {
                    operation: 2,
                    sender_mac: mac,
                    sender,
                    target_mac: arp.sender_mac,
                    target,
                };
                reply.frame(requester, mac)
            }
            (&[0x86, 0xdd], destination) if destination.is_group() => {
                let packet = Packet::parse(0x86dd, &frame[14..])?.ok()?;
                let asked = Discovery::parse(&packet).filter(|d| !d.is_advertisement)?;
                let group = solicited_node(asked.target);
                let is_plain = (destination, asked.destination) == (multicast_mac(group), group)
                    && (asked.link_address, packet.payload.len()) == (Some(requester), 32);
                if !is_plain || !is_host_address(packet.source) || asked.source == asked.target {
                    return None;
                }
                let (mac, is_router) =
                    self.lookup_answer(ingress, requester, asked.target.into())?;
                let reply = Discovery {
                    is_advertisement: true,
                    source: asked.target,
                    destination: asked.source,
                    target: asked.target,
                    flags: if is_router { 0xe0 } else { 0x60 },
                    link_address: Some(mac),
                };
                reply.frame(requester, mac)
            }
            _ => return None,
        };
        reply.resize(reply.len().max(60), 0);
        let header = Header::parse(&reply).unwrap();
        let reply = InFlight { frame: &reply, header, popped: 0, priority: in_flight.priority };
        let mut egress = Egress::default();
        let fid = &self.compiled.tables.fids[ingress.fid.index()];
        self.send_to(fid, ingress.bridge_port, (&reply, Mark::NONE), &mut egress);
        Some(Outcome::Answered(match egress.outcome() {
            Outcome::Sent { copies, .. } => Ok(copies[0].clone()),
            Outcome::Dropped(reason) => Err(reason),
            _ => Err(DropReason::Malformed),
        }))
    }
}
