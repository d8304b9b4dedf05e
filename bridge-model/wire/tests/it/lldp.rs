//! Tests of LLDP parsing.

use std::time::Duration;

use wire::ethernet::Header;
use wire::lldp::Neighbor;

use crate::support::hex;

#[test]
fn an_lldp_neighbour_is_read_and_unknown_tlvs_are_skipped() {
    let text = |kind: u8, text: &str| {
        let mut tlv = vec![kind << 1, u8::try_from(text.len()).unwrap()];
        tlv.extend(text.bytes());
        tlv
    };
    let mut bytes =
        hex("0180c200000e 020000000001 88cc 0207 04 525400123456 0404 05 657468 0602 0078");
    bytes.extend(text(4, "uplink\u{7}"));
    bytes.extend(hex("fe04 00120f 01"));
    bytes.extend(text(5, "leaf-1"));
    bytes.extend(text(6, "A switch"));
    bytes.extend(hex("0000 ffff"));
    let header = Header::parse(&bytes).unwrap();
    let neighbor = Neighbor::parse(&bytes, &header).unwrap();
    assert_eq!(neighbor.chassis.text, "52:54:00:12:34:56");
    assert_eq!(neighbor.port.text, "eth");
    assert_eq!(neighbor.time_to_live, Duration::from_secs(120));
    assert_eq!(neighbor.system_name.as_deref(), Some("leaf-1"));
    assert_eq!(neighbor.port_description.as_deref(), Some("uplink\u{fffd}"));
    for end in 14..bytes.len() {
        let cut = &bytes[..end];
        // Any truncation yields an error, or the same neighbour with fewer fields.
        if let Ok(shorter) = Neighbor::parse(cut, &Header::parse(cut).unwrap()) {
            assert_eq!(shorter.chassis, neighbor.chassis, "{end}");
        }
    }
}
