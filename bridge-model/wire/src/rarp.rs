//! Reverse ARP (RFC 903), used only as an announcement: switches learn a MAC's location from it, and end hosts ignore
//! it.

use crate::ethernet::Header;
use crate::types::MacAddr;

/// Length of the frame without FCS: the Ethernet minimum.
pub const LEN: usize = 60;

/// The fixed fields: `EtherType`, hardware (Ethernet) and protocol (IPv4) types with their address lengths, and
/// operation 3, "request reverse" (RFC 903).
const FIXED: [u8; 10] = [0x80, 0x35, 0x00, 0x01, 0x08, 0x00, 6, 4, 0x00, 0x03];

/// Padding that tells a gateway's announcement from that of a hypervisor, which is otherwise the same frame.
const SIGNATURE: &[u8] = b"Sluice";

/// Whether a frame, with or without tags, is an [`announcement`].
pub fn is_announcement(frame: &[u8], header: &Header) -> bool {
    let tags = 4 * header.outer.iter().chain(&header.inner).count();
    let has = |at: usize, bytes| frame.get(tags + at..).is_some_and(|rest| rest.starts_with(bytes));
    has(12, FIXED.as_slice()) && has(42, SIGNATURE)
}

/// Builds a broadcast RARP request in which `mac` asks for its own IP address.
pub fn announcement(mac: MacAddr) -> [u8; LEN] {
    let mut frame = [0; LEN];
    let parts: [(usize, &[u8]); 6] = [
        (0, &[0xff; 6]),
        (6, &mac.octets()),
        (12, &FIXED),
        (22, &mac.octets()),
        (32, &mac.octets()),
        (42, SIGNATURE),
    ];
    for (at, bytes) in parts {
        if let Some(field) = frame.get_mut(at..at + bytes.len()) {
            field.copy_from_slice(bytes);
        }
    }
    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announcement_is_rarp_request_for_senders_own_mac() {
        let mac = MacAddr::new([2, 0, 0, 0, 0, 7]);
        let frame = announcement(mac);

        assert_eq!(frame[..6], [0xff; 6]);
        assert_eq!(
            (frame[6..12].to_vec(), frame[22..28].to_vec()),
            (vec![2, 0, 0, 0, 0, 7], vec![2, 0, 0, 0, 0, 7])
        );
        assert_eq!(frame[12..22], [0x80, 0x35, 0, 1, 8, 0, 6, 4, 0, 3]);
        assert_eq!(frame[28..32], [0; 4], "it does not know its IP address");
        assert_eq!(frame[32..38], mac.octets());
    }

    #[test]
    fn announcement_is_told_from_a_hypervisors_by_its_padding() {
        let is_ours = |frame: &[u8]| is_announcement(frame, &Header::parse(frame).unwrap());
        let ours = announcement(MacAddr::new([2, 0, 0, 0, 0, 7]));
        let tagged = [&ours[..12], &[0x81, 0, 0, 10], &ours[12..]].concat();
        let unsigned = [&ours[..42], &[0; 18]].concat();

        assert_eq!(
            [&ours[..], &tagged, &unsigned, &ours[..44]].map(is_ours),
            [true, true, false, false]
        );
    }
}
