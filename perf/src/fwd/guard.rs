//! The basic scenario with a source guard: UDP from each of the listed addresses in turn.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bridge_model::topology::IpFamily;
use fwd::Frame as _;
use fwd::mac::Isa;
use wire::ip::{Datagram, Header, PROTOCOL_UDP};

use super::COUNTED_MACS;
use super::rig::{Rig, SceneError, shuffled};
use super::scene::{SITE, interfaces, learn};
use super::traffic::{BATCH, Direction, Order, Traffic};

/// Forwards `bursts` bursts through a guard with `count` scattered addresses, while instructions are counted. Returns
/// the number of frames sent.
pub(crate) fn count(
    direction: Direction,
    family: IpFamily,
    count: usize,
    isa: Isa,
    bursts: usize,
) -> Result<u64, SceneError> {
    let address = |number: &u32| match family {
        IpFamily::V4 => IpAddr::from(Ipv4Addr::from_bits(0x0a00_0000 | number)),
        IpFamily::V6 => Ipv6Addr::from_bits(0xfd00 << 112 | u128::from(*number)).into(),
    };
    let sources: Vec<IpAddr> = shuffled(1 << 16).iter().take(count).map(address).collect();
    let packets: Option<Vec<_>> = sources.iter().copied().map(packet).collect();
    let packets = packets.ok_or(SceneError::Frame("a UDP packet"))?;

    let Rig { mut control, mut forwarder } = Rig::new(SITE, interfaces(), COUNTED_MACS, isa)?;
    let mut traffic = Traffic::new(Order::Random.of(COUNTED_MACS / 2));
    learn(&mut control, &mut forwarder, &mut traffic)?;
    let list: Vec<String> = sources.iter().map(ToString::to_string).collect();
    let guarded = format!("bridge: bridge, sourceGuard: '{}'", list.join(","));
    control
        .apply(&SITE.replace("bridge: bridge", &guarded), std::time::Duration::from_micros(1))?;

    let type_at = if direction == Direction::TrunkToAccess { 16 } else { 12 };
    let mut run = |bursts, forward: fn(&mut Traffic, &mut _, Direction)| {
        traffic.run(&mut forwarder, direction, bursts, |traffic, forwarder, direction| {
            for (frame, packet) in traffic.waiting.iter_mut().flatten().zip(packets.iter().cycle())
            {
                frame.fill(&[&frame.bytes()[..type_at], packet].concat());
            }
            forward(traffic, forwarder, direction);
        })
    };
    run(BATCH, Traffic::forward)?;
    Ok(run(bursts, Traffic::counted_forwarding)?.sent)
}

/// Returns a frame from its `EtherType` on.
fn packet(source: IpAddr) -> Option<Vec<u8>> {
    let header = Header::new(source, source, PROTOCOL_UDP, 64);
    let datagram = Datagram::build((source, source), (50_000, 443), &[0; 18], true)?;
    Some([&header.ether_type().to_be_bytes()[..], &header.packet(&datagram)?].concat())
}
