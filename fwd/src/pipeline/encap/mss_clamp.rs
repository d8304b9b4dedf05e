//! TCP MSS clamping, so that segments fit a tunnel.

use wire::ethernet::HEADER_LEN;
use wire::inner::{InnerIp, mss_option};

/// Bytes of IP and TCP headers without options, for IPv4 and IPv6.
const HEADERS: [u16; 2] = [20 + 20, 40 + 20];
/// The offset of the checksum in the TCP header.
const CHECKSUM: usize = 16;

/// Lowers the MSS option (RFC 9293 section 3.7.1) of a TCP SYN to fit packets of `mtu` bytes, and adjusts the checksum
/// (RFC 1624). Other frames are unchanged. `frame` must have its classifying tags popped. Returns true if it was
/// changed.
#[inline]
pub(crate) fn clamp_mss(frame: &mut [u8], mtu: u16) -> bool {
    // Out of line: TCP is uncommon on this path, and SYNs are rarer still.
    lower_mss(frame, mtu).is_some()
}

#[inline(never)]
fn lower_mss(frame: &mut [u8], mtu: u16) -> Option<()> {
    let ip = InnerIp::of(frame)?;
    let (at, announced) = mss_option(frame, &ip)?;
    let [v4, v6] = HEADERS;
    // VLAN tags carried as payload reduce the room left for the packet in the tunnel.
    let tags = u16::try_from(ip.offset.saturating_sub(HEADER_LEN)).ok()?;
    let fits = mtu.saturating_sub(tags).saturating_sub(if ip.version == 4 { v4 } else { v6 });
    if announced <= fits {
        return None;
    }
    let tcp = ip.offset + ip.header_len;
    let checksum_at = tcp + CHECKSUM;
    let checksum: [u8; 2] = *frame.get(checksum_at..)?.first_chunk()?;
    let checksum = if (at - tcp).is_multiple_of(2) {
        adjust_checksum(u16::from_be_bytes(checksum), announced, fits)
    } else {
        // At an odd offset the MSS value straddles two checksum words, so swap its bytes.
        adjust_checksum(u16::from_be_bytes(checksum), announced.swap_bytes(), fits.swap_bytes())
    };
    frame.get_mut(at..at + 2)?.copy_from_slice(&fits.to_be_bytes());
    frame.get_mut(checksum_at..checksum_at + 2)?.copy_from_slice(&checksum.to_be_bytes());
    Some(())
}

/// The checksum after one word has changed (RFC 1624 equation 3).
const fn adjust_checksum(checksum: u16, old: u16, new: u16) -> u16 {
    let sum = !checksum as u32 + !old as u32 + new as u32;
    let sum = (sum & 0xffff) + (sum >> 16);
    let sum = (sum & 0xffff) + (sum >> 16);
    !((sum & 0xffff) as u16)
}

#[cfg(test)]
mod tests;
