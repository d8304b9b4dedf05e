//! Dispatches received underlay frames to their protocols.

use std::borrow::Cow;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::topology::IpFamily;
use bridge_model::types::{IndividualMac, MacAddr, UnderlayId};
use wire::bfd::{Control, PORT_MULTIHOP, PORT_SINGLE_HOP, PathTrailer, Trailer};
use wire::ethernet::{HEADER_LEN, Header};
use wire::icmp::Message;
use wire::ip::{
    Datagram, ETHER_TYPE_IPV4, ETHER_TYPE_IPV6, IPV4_HEADER_LEN, IPV6_HEADER_LEN, PROTOCOL_ICMP,
    PROTOCOL_ICMPV6, PROTOCOL_UDP, Packet,
};
use wire::membership::Query;
use wire::neighbor::{
    Arp, Discovery, ETHER_TYPE_ARP, NEIGHBOR_ADVERTISEMENT, NEIGHBOR_SOLICITATION,
};

use super::discovery::NeighborMessage;
use super::net::{LinkAddress, Owner};
use super::quote::{Quote, Quoted};
use super::{Action, Machine, PingOutcome, Timer, discovery};

/// Minimum length in bytes of a packet that may have been truncated before it reached this machine. A shorter packet
/// that falls short of its length field is malformed.
const WHOLE: usize = 1500;

impl Machine {
    /// Handles a frame that arrived on `link`, without the tag that selected the link. Pass in all received frames
    /// before calling [`Self::tick`]; otherwise a stall of the caller is mistaken for the silence of a peer.
    ///
    /// The first 1500 bytes of a longer packet are enough if the rest is zero, as in our own pings.
    pub fn frame(&mut self, now: Duration, link: UnderlayId, frame: &[u8]) {
        let Ok(header) = Header::parse(frame) else { return };
        let Some(us) = self.net.link(link).filter(|link| link.has_carrier) else { return };
        let is_for_us = header.destination == us.mac || header.destination.is_group();
        let is_from_neighbor =
            header.source != us.mac && IndividualMac::try_from(header.source).is_ok();
        if header.outer.is_some() || !is_for_us || !is_from_neighbor {
            return;
        }
        let bytes = frame.get(HEADER_LEN..).unwrap_or_default();
        if header.type_or_length == ETHER_TYPE_ARP {
            let parsed = Arp::parse(bytes).and_then(|arp| NeighborMessage::arp(us, &arp));
            self.handle_neighbor_message(now, link, header.source, parsed);
            return;
        }
        let bytes = restore_truncated(header.type_or_length, bytes, us.mtu.into());
        let Some(Ok(packet)) = Packet::parse(header.type_or_length, &bytes) else { return };
        let kind = packet.payload.first().copied();
        let is_discovery = packet.protocol == PROTOCOL_ICMPV6
            && matches!(kind, Some(NEIGHBOR_SOLICITATION | NEIGHBOR_ADVERTISEMENT));
        if is_discovery {
            let parsed = Discovery::parse(&packet)
                .and_then(|message| NeighborMessage::discovery(us, header.source, &message));
            self.handle_neighbor_message(now, link, header.source, parsed);
        } else if let Some(query) = Query::parse(&packet) {
            if packet.destination.is_multicast() || us.has(packet.destination) {
                self.handle_query(now, (link, IpFamily::of(&packet.source)), &query);
            }
        } else if self.local.contains(&packet.destination) {
            self.retry(now, link, packet.source);
            self.receive_message(&packet);
            match packet.protocol {
                PROTOCOL_ICMP | PROTOCOL_ICMPV6 => self.icmp(now, link, header.source, &packet),
                PROTOCOL_UDP => self.datagram(now, &packet),
                _ => {}
            }
        }
    }

    /// Handles an ARP or neighbour discovery message from the MAC `from`.
    fn handle_neighbor_message(
        &mut self,
        now: Duration,
        link: UnderlayId,
        from: MacAddr,
        parsed: Option<NeighborMessage>,
    ) {
        let (Some(parsed), Some(us)) = (parsed, self.net.link(link)) else { return };
        let owns = us.owner == Owner::Us;
        let request = parsed.request.filter(|(ip, _)| owns && us.has(*ip));
        if let Some((ip, info)) = parsed.about {
            if us.has(ip) {
                let mac = info.mac.unwrap_or(from);
                if mac != us.mac {
                    self.conflict(now, link, ip, mac);
                }
                // Send no ARP or ND reply to a sender that uses one of our addresses; it gets only the announcement
                // that defends the address.
                return;
            }
            let key = LinkAddress { link, ip };
            if let Some(mac) = info.mac {
                self.message_hop_resolved(now, key, mac);
                self.pings.hop_resolved(now, key, mac, &mut self.net);
            }
            let is_new = self.change_next_hop(now, key, |machine| {
                machine.net.record_neighbor(now, key, &info, &mut machine.random)
            });
            let due = self.net.neighbors.get(&key).and_then(super::neighbor::Neighbor::due);
            self.schedule.set(Timer::Neighbor(key), due);
            if is_new {
                self.wake(now, link, ip);
            }
            if info.solicited && self.net.neighbors.contains_key(&key) {
                self.reach.record_reply(now, key);
            }
            if is_new && info.solicited {
                self.retry_all(now, link);
            }
        }
        if let Some((_, answer)) = request {
            self.net.send(link, answer);
        }
    }

    /// Handles another host's use of one of our addresses (RFC 5227 section 2.4). We keep the address, as a server
    /// must, and defend it at most every ten seconds.
    fn conflict(&mut self, now: Duration, link: UnderlayId, address: IpAddr, mac: MacAddr) {
        if !self.announcer.conflict(now, LinkAddress { link, ip: address }) {
            return;
        }
        self.net.actions.push_back(Action::Conflict { link, address, mac });
        if let Some(us) = self.net.link(link).filter(|link| link.owner == Owner::Us) {
            let defence = discovery::announcement(us, address);
            self.net.send(link, defence);
        }
    }

    /// Solicits a failed next hop early after a packet on `link` from `ip`, which is that next hop or a peer behind it.
    fn retry(&mut self, now: Duration, link: UnderlayId, ip: IpAddr) {
        let peer = self.by_address.get(&ip).and_then(|&index| self.peers.get(index));
        let paths = peer.into_iter().flat_map(|peer| &peer.paths).map(|path| &path.table);
        let next_hops = paths.filter(|path| path.link == link).map(|path| path.next_hop);
        for next_hop in std::iter::once(ip).chain(next_hops) {
            let key = LinkAddress { link, ip: next_hop };
            let Some(neighbor) = self.net.neighbors.get_mut(&key) else { continue };
            neighbor.retry(now);
            self.schedule.set(Timer::Neighbor(key), neighbor.due());
        }
    }

    /// Solicits all failed next hops of a link early. Called when one has recovered without announcing itself, which
    /// suggests that the fault was in the network and the others are back too.
    fn retry_all(&mut self, now: Duration, link: UnderlayId) {
        for (key, neighbor) in &mut self.net.neighbors {
            if key.link == link && neighbor.has_failed() {
                neighbor.retry(now);
                self.schedule.set(Timer::Neighbor(*key), neighbor.due());
            }
        }
    }

    /// Resumes the BFD sessions that could not send until this next hop was resolved.
    fn wake(&mut self, now: Duration, link: UnderlayId, next_hop: IpAddr) {
        for (index, peer) in self.peers.iter_mut().enumerate() {
            let is_via = |path: &super::peer::Path| {
                path.table.link == link && path.table.next_hop == next_hop
            };
            if peer.paths.iter().any(is_via)
                && let Some(watch) = &mut peer.watch
                && watch.wake(now)
            {
                self.schedule.set(Timer::Watch(index), watch.due());
            }
        }
    }

    fn icmp(&mut self, now: Duration, link: UnderlayId, from: MacAddr, packet: &Packet<'_>) {
        match Message::parse(packet) {
            Some(Message::EchoRequest { id, data }) => {
                let len = packet.payload.len() + header_len(packet.source);
                let fits = |mtu: u16| len <= usize::from(mtu);
                // The kernel answers only the pings that fit its tap.
                let us = self.net.link(link);
                let owns = us.is_some_and(|link| !fits(link.kernel_mtu) && fits(link.mtu));
                let is_peer = self.by_address.contains_key(&packet.source);
                let responder = self.responders.of(is_peer);
                let answer = owns.then(|| responder.answer(now, packet, id, data)).flatten();
                if let Some(answer) = answer {
                    self.net.send_packet_to(link, from, &answer);
                }
            }
            Some(Message::EchoReply { id, .. }) => {
                self.pings.reply(now, packet, id, &mut self.net);
                self.handle_echo_reply(now, packet, id);
            }
            Some(Message::TooBig { mtu, .. }) => {
                let outcome = PingOutcome::TooBig { from: packet.source, mtu };
                self.pings.error(packet, outcome, &mut self.net);
                self.too_big(now, packet, mtu);
            }
            Some(Message::Unreachable { code }) => {
                let outcome = PingOutcome::Unreachable { from: packet.source, code };
                self.pings.error(packet, outcome, &mut self.net);
                self.unreachable(now, packet, code);
            }
            Some(Message::TimeExceeded) => {
                let outcome = PingOutcome::TimeExceeded { from: packet.source };
                self.pings.error(packet, outcome, &mut self.net);
            }
            None => {}
        }
    }

    fn handle_echo_reply(&mut self, now: Duration, packet: &Packet<'_>, id: u32) {
        let Some(&index) = self.by_address.get(&packet.source) else { return };
        let Some(peer) = self.peers.get_mut(index) else { return };
        if packet.destination != peer.ping_source {
            return;
        }
        peer.record_ping_reply(id);
        let len = packet.payload.len() + header_len(packet.source);
        for (number, path) in peer.paths.iter_mut().enumerate() {
            path.mtu.record_reply(now, id, len, &mut self.random);
            self.schedule.set(Timer::Path(index, number), Some(path.mtu.due()));
        }
        self.report_mtu(index);
    }

    /// Handles a report that one of our packets could not be delivered. Only a router's lack of a route or neighbour counts
    /// (RFC 792, RFC 4443 section 3.1): a filter that rejects pings may pass tunnel packets.
    fn unreachable(&mut self, now: Duration, packet: &Packet<'_>, code: u8) {
        let lacks_way =
            if packet.source.is_ipv4() { matches!(code, 0 | 1) } else { matches!(code, 0 | 3) };
        let quote = packet.payload.get(8..).and_then(Quote::parse);
        let Some(quote) = quote.filter(|it| lacks_way && it.destination != packet.source) else {
            return;
        };
        let Some(&index) = self.by_address.get(&quote.destination) else { return };
        let Some(peer) = self.peers.get_mut(index) else { return };
        let Some(quoted) = quote.of(peer) else { return };
        let answers_pings = !peer.paths.iter().all(|path| path.mtu.is_silent());
        for path in &mut peer.paths {
            // Routers limit their errors, and tunnel packets can use up all of them.
            let counts = match quoted {
                Quoted::Ping(id) => path.mtu.is_recent(id),
                Quoted::Traffic => !answers_pings,
            };
            if counts {
                path.mtu.record_unreachable(now);
            }
        }
    }

    /// Handles a router's report that one of our packets was too big (RFC 1191, RFC 8201).
    fn too_big(&mut self, now: Duration, packet: &Packet<'_>, mtu: u32) {
        let quote = packet.payload.get(8..).and_then(Quote::parse);
        let Some(quote) = quote else { return };
        let Some(&index) = self.by_address.get(&quote.destination) else { return };
        let Some(peer) = self.peers.get_mut(index) else { return };
        let Some(quoted) = quote.of(peer) else { return };
        let passes = usize::try_from(mtu).is_ok_and(|mtu| mtu >= quote.len);
        let answers_pings = !peer.paths.iter().all(|path| path.mtu.is_silent());
        for (number, path) in peer.paths.iter_mut().enumerate() {
            if passes || quote.len > usize::from(path.mtu.link_mtu()) {
                continue;
            }
            match quoted {
                Quoted::Ping(id) => {
                    if path.mtu.pending_size(id).is_some_and(|size| usize::from(size) == quote.len)
                    {
                        path.mtu.too_big(now, id, mtu, &mut self.random);
                    }
                }
                Quoted::Traffic if answers_pings => path.mtu.hint(now),
                Quoted::Traffic => path.mtu.accept(now, mtu),
            }
            self.schedule.set(Timer::Path(index, number), Some(path.mtu.due()));
        }
        self.report_mtu(index);
    }

    fn datagram(&mut self, now: Duration, packet: &Packet<'_>) {
        let Some(datagram) = Datagram::parse(packet.payload) else { return };
        let port = datagram.destination;
        let has_none = datagram.checksum == 0 && packet.source.is_ipv4();
        if !matches!(port, PORT_SINGLE_HOP | PORT_MULTIHOP)
            || !(has_none || datagram.checksum != 0 && Datagram::checksum_is_correct(packet))
        {
            return;
        }
        let Some(control) = Control::parse(datagram.payload) else { return };
        // A session is identified by its two addresses. RFC 5880 section 6.8.6 selects it by discriminator if there is
        // one; here both must match, so that no other host can impersonate a peer.
        let Some(&index) = self.by_address.get(&packet.source) else { return };
        let Some(peer) = self.peers.get_mut(index) else { return };
        if packet.destination != peer.local {
            return;
        }
        let Some(watch) = &mut peer.watch else { return };
        let (ours, _) = watch.session().discriminators();
        let is_ours = control.your_discriminator == 0 || control.your_discriminator == ours;
        if !is_ours || !watch.admits(port, packet.hop_limit) {
            return;
        }
        // Report the trailer before the peer-up event, so that the caller knows the peer's site revision when the
        // tunnel comes up.
        let trailer = Trailer::parse(datagram.payload).filter(|_| peer.is_host);
        if std::mem::replace(&mut watch.trailer, trailer) != trailer {
            self.net.actions.push_back(Action::Trailer { name: peer.name.clone(), trailer });
        }
        let (send, verdict) = watch.receive(now, &control, &mut self.random);
        peer.record_path_trailer(PathTrailer::parse(datagram.payload));
        if peer.is_multipath() {
            self.update_paths(now, index);
        }
        self.apply_bfd_result(now, index, send.as_ref(), verdict);
        let watch = self.peers.get(index).and_then(|peer| peer.watch.as_ref());
        self.schedule.set(Timer::Watch(index), watch.and_then(super::liveness::Watch::due));
    }
}

const fn header_len(ip: IpAddr) -> usize {
    if ip.is_ipv4() { IPV4_HEADER_LEN } else { IPV6_HEADER_LEN }
}

/// Restores a truncated packet to its full length. The missing part is assumed to be zeros, which the checksum
/// verifies.
fn restore_truncated(ether_type: u16, bytes: &[u8], mtu: usize) -> Cow<'_, [u8]> {
    let field = |at: usize| match bytes.get(at..at + 2) {
        Some(&[high, low]) => usize::from(u16::from_be_bytes([high, low])),
        _ => 0,
    };
    let len = match ether_type {
        ETHER_TYPE_IPV4 => field(2),
        ETHER_TYPE_IPV6 => field(4) + IPV6_HEADER_LEN,
        _ => 0,
    };
    if bytes.len() < WHOLE || len <= bytes.len() || len > mtu {
        return Cow::Borrowed(bytes);
    }
    let mut whole = bytes.to_vec();
    whole.resize(len, 0);
    Cow::Owned(whole)
}
