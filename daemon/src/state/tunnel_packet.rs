//! Reads the tunnel packets that workers hand over whole or as drop samples.

use std::net::IpAddr;

use bridge_model::types::Vni;
use fwd::DropSample;
use wire::ethernet::Header;
use wire::ip::{Datagram, PROTOCOL_GRE, PROTOCOL_UDP, Packet};
use wire::tunnel;

/// The outer headers of a VXLAN or GRE packet.
#[derive(Clone, Copy, Debug)]
pub struct Outer {
    pub source: IpAddr,
    pub destination: IpAddr,
    pub vni: Vni,
}

impl Outer {
    /// Parses a frame of the underlay. Also returns the inner frame.
    pub fn parse(frame: &[u8]) -> Option<(Self, &[u8])> {
        let header = Header::parse(frame).ok()?;
        let payload = frame.get(header.payload_offset()..)?;
        let packet = Packet::parse(header.type_or_length, payload)?.ok()?;
        let inner = match packet.protocol {
            PROTOCOL_UDP => tunnel::vxlan(Datagram::parse(packet.payload)?.payload).ok()?,
            PROTOCOL_GRE => tunnel::gre(packet.payload).ok()?,
            _ => return None,
        };
        let outer =
            Self { source: packet.source, destination: packet.destination, vni: inner.vni()? };
        Some((outer, inner.frame))
    }

    pub fn of_sample(sample: &DropSample) -> Option<Self> {
        // Pad the sample to its full length, because the parsers expect whole packets.
        let mut frame = sample.head.to_vec();
        frame.resize(usize::try_from(sample.len).ok()?, 0);
        Self::parse(&frame).map(|(outer, _)| outer)
    }
}
