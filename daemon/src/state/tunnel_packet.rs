//! Reads the tunnel packets that workers hand over whole or as drop samples.

use std::net::IpAddr;

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{IndividualMac, Vni};
use fwd::DropSample;
use wire::ethernet::Header;
use wire::ip::{Datagram, PROTOCOL_GRE, PROTOCOL_UDP, Packet};
use wire::tunnel::{self, Shape};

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
}

/// A tunnel packet that no tunnel has taken.
#[derive(Clone, Copy, Debug)]
pub struct Stray {
    pub source: IpAddr,
    pub destination: IpAddr,
    pub shape: Shape,
    /// The VNI or GRE key, if the packet has one.
    pub vni: Option<u32>,
    /// The source of the inner frame.
    pub station: Option<IndividualMac>,
}

impl Stray {
    /// Returns `None` unless the sample is a tunnel packet, and a slip in its sender's set-up can cause its drop.
    pub fn of_sample(sample: &DropSample) -> Option<Self> {
        use DropReason::{
            GroupUnknown, NotForUs, TunnelTagged, TunnelUnexpected, VniUnknown, VtepUnknown,
        };
        let reasons =
            [GroupUnknown, NotForUs, TunnelTagged, TunnelUnexpected, VniUnknown, VtepUnknown];
        if !reasons.contains(&sample.reason) {
            return None;
        }
        // Pad the sample to its full length, because the parsers expect whole packets.
        let mut frame = sample.head.to_vec();
        frame.resize(usize::try_from(sample.len).ok()?, 0);
        let header = Header::parse(&frame).ok()?;
        let packet =
            Packet::parse(header.type_or_length, frame.get(header.payload_offset()..)?)?.ok()?;
        // Switches flood the unicast of other hosts.
        if sample.reason == NotForUs && !packet.destination.is_multicast() {
            return None;
        }
        let (shape, inner) = tunnel::recognize(&packet)?;
        let station = inner.and_then(|it| Header::parse(it.frame).ok()?.source.try_into().ok());
        let Packet { source, destination, .. } = packet;
        Some(Self { source, destination, shape, vni: inner.map(|it| it.vni), station })
    }

    /// The outer headers, if they have a valid VNI.
    pub fn outer(&self) -> Option<Outer> {
        let vni = Vni::new(self.vni?).ok()?;
        Some(Outer { source: self.source, destination: self.destination, vni })
    }
}
