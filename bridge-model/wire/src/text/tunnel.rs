//! Finds the frame inside a VXLAN or GRE packet, and describes the tunnel header.

use std::fmt::Write as _;

use crate::bytes::u16_at;
use crate::inner::InnerIp;
use crate::ip::{PROTOCOL_GRE, PROTOCOL_UDP};
use crate::tunnel::{self, Inner, Mark};

const UDP_HEADER_LEN: usize = 8;
/// The offset field of an IPv4 header's flags and fragment offset.
const FRAGMENT_OFFSET: u16 = 0x1fff;

/// Returns the tunnel header as text, such as `VNI 5001`, and the inner frame. UDP to one of `vxlan_ports` is VXLAN.
///
/// `frame` may be truncated anywhere, or be the first fragment of an IPv4 packet.
pub fn decapsulate<'f>(frame: &'f [u8], vxlan_ports: &[u16]) -> Option<(String, &'f [u8])> {
    let ip = InnerIp::of(frame)?;
    if ip.is_fragment && u16_at(frame, ip.offset + 6)? & FRAGMENT_OFFSET != 0 {
        return None;
    }
    let payload = frame.get(ip.offset + ip.header_len..)?;
    let (name, Inner { vni, mark, frame }) = match ip.protocol {
        PROTOCOL_UDP if vxlan_ports.contains(&u16_at(payload, 2)?) => {
            ("VNI", tunnel::vxlan(payload.get(UDP_HEADER_LEN..)?).ok()?)
        }
        PROTOCOL_GRE => ("key", tunnel::gre(payload).ok()?),
        _ => return None,
    };
    let mut text = format!("{name} {vni}");
    if mark != Mark::NONE {
        _ = write!(text, " mark 0x{:02x}", mark.0);
    }
    Some((text, frame))
}
