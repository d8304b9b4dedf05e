//! The frames of the test. Their unicast addresses are no NIC's own, so they need promiscuous mode.

use etherparse::{IpHeaders, IpNumber, PacketBuilder, PacketBuilderStep};

const SOURCE: [u8; 6] = [0x02, 0x53, 0x4c, 0x54, 0, 1];
const DESTINATION: [u8; 6] = [0x02, 0x53, 0x4c, 0x54, 0, 2];
/// IEEE 802's second Ethernet type for local experiments.
const EXPERIMENT: [u8; 2] = [0x88, 0xb6];
pub(crate) const HEADER_LEN: usize = 14;
pub(crate) const MIN_PAYLOAD: u16 = 46;
/// An 802.1Q tag with priority 5 and VID 100.
pub(crate) const CUSTOMER_TAG: [u8; 4] = [0x81, 0x00, 0xa0, 100];
/// An 802.1ad tag with priority 3 and VID 200.
pub(crate) const SERVICE_TAG: [u8; 4] = [0x88, 0xa8, 0x60, 200];

pub(crate) fn data(tags: &[[u8; 4]], payload_len: u16) -> Vec<u8> {
    let mut frame = [&DESTINATION, &SOURCE, tags.as_flattened(), &EXPERIMENT].concat();
    frame.extend((0..=u8::MAX).cycle().take(payload_len.into()));
    frame
}

/// Whether `received` is `sent`, which may have been padded to the shortest frame.
pub(crate) fn is_copy(received: &[u8], sent: &[u8]) -> bool {
    let is_padded =
        received.len() == HEADER_LEN + usize::from(MIN_PAYLOAD) && received.starts_with(sent);
    is_padded || received == sent
}

pub(crate) fn addressed_to(destination: [u8; 6]) -> Vec<u8> {
    [&destination, &data(&[], MIN_PAYLOAD)[6..]].concat()
}

/// A frame to one of the reserved addresses of IEEE 802.1Q, padded to `len` bytes.
fn reserved(last: u8, parts: &[&[u8]], len: usize) -> Vec<u8> {
    let mut frame = [&[0x01, 0x80, 0xc2, 0, 0, last], &SOURCE, &parts.concat()[..]].concat();
    frame.resize(len, 0);
    frame
}

/// Frames that a switch neither forwards nor acts on. There are several, because firmware may keep some addresses.
pub(crate) fn link_local() -> [Vec<u8>; 3] {
    [0x02, 0x04, 0x0e].map(|last| reserved(last, &[&EXPERIMENT], 60))
}

pub(crate) fn lacp() -> Vec<u8> {
    let (actor, partner, collector) = ([1, 20], [2, 20], [3, 16]);
    reserved(0x02, &[&[0x88, 0x09, 1, 1], &actor, &[0; 18], &partner, &[0; 18], &collector], 124)
}

pub(crate) fn lldp() -> Vec<u8> {
    let (chassis, port, time_to_live) = ([2, 7, 4], [4, 7, 3], [6, 2, 0, 1]);
    reserved(0x0e, &[&[0x88, 0xcc], &chassis, &SOURCE, &port, &SOURCE, &time_to_live], 60)
}

/// An RSTP BPDU with the worst priority.
pub(crate) fn bpdu() -> Vec<u8> {
    reserved(0x00, &[&[0, 39, 0x42, 0x42, 3], &[0, 0, 2, 2, 0], &[0xf0, 0], &SOURCE], 60)
}

fn ipv4() -> PacketBuilderStep<IpHeaders> {
    PacketBuilder::ethernet2(SOURCE, DESTINATION).ipv4([198, 18, 0, 1], [198, 18, 0, 2], 1)
}

fn udp(flow: u16, port: u16, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    // Only a payload that is too long for IPv4 fails.
    let _ = ipv4().udp(flow, port).write(&mut frame, payload);
    frame
}

/// An end host's UDP packet behind `tags`. Its source port is `flow`.
pub(crate) fn datagram(tags: &[[u8; 4]], flow: u16) -> Vec<u8> {
    let frame = udp(flow, 9, &[7; 32]);
    let (addresses, rest) = frame.split_at(DESTINATION.len() + SOURCE.len());
    [addresses, tags.as_flattened(), rest].concat()
}

/// A GRE packet with key 1. Only its inner source port depends on `flow`, as in one tunnel of one bridge.
pub(crate) fn gre(flow: u16) -> Vec<u8> {
    let payload = [&[0x20, 0, 0x65, 0x58, 0, 0, 0, 1], &datagram(&[], flow)[..]].concat();
    let mut frame = Vec::new();
    // Only a payload that is too long for IPv4 fails.
    let _ = ipv4().write(&mut frame, IpNumber::GRE, &payload);
    frame
}

/// A VXLAN packet with a UDP checksum. Its outer and inner source ports are `flow`.
pub(crate) fn vxlan(flow: u16) -> Vec<u8> {
    udp(flow, 4789, &[&[8, 0, 0, 0, 0, 0, 1, 0], &datagram(&[], flow)[..]].concat())
}

/// A VXLAN packet in which only the outer UDP checksum is wrong.
pub(crate) fn damaged_vxlan(flow: u16) -> Vec<u8> {
    const VNI_AT: usize = 46;
    let mut frame = vxlan(flow);
    frame[VNI_AT] ^= 1;
    frame
}

#[cfg(test)]
mod tests {
    use etherparse::PacketHeaders;

    use super::*;

    /// A malformed frame would go to one queue, and the NIC would get the blame.
    #[test]
    fn flow_can_be_parsed_behind_tags_and_gre() {
        let tunnelled = gre(77);
        let outer = PacketHeaders::from_ethernet_slice(&tunnelled).unwrap();
        let inner = outer.payload.slice()[8..].to_vec();
        for frame in
            [datagram(&[CUSTOMER_TAG], 77), datagram(&[SERVICE_TAG, CUSTOMER_TAG], 77), inner]
        {
            let transport = PacketHeaders::from_ethernet_slice(&frame).unwrap().transport;
            assert_eq!(transport.unwrap().udp().unwrap().source_port, 77);
        }
    }
}
