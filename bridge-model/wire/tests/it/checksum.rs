//! Tests of the Internet checksum (RFC 1071).

use proptest::prelude::*;
use wire::checksum::{Sum, internet};

use crate::support::hex;
use crate::support::{addr, ones_sum, upper_sum};

#[test]
fn checksum_matches_rfc_1071_example() {
    let bytes = hex("0001 f203 f4f5 f6f7");
    assert_eq!(internet(&bytes), !0xddf2);
    assert_eq!(ones_sum(&bytes), 0xddf2, "our own arithmetic");
    // An odd byte counts as the upper half of a word.
    assert_eq!(internet(&hex("01")), !0x0100);
    assert_eq!(internet(&hex("0102 03")), !0x0402);
    assert_eq!(internet(&[]), 0xffff);
}

#[test]
fn checksum_verifies_only_if_the_folded_sum_is_all_ones() {
    assert!(Sum::default().bytes(&hex("0001 f203 f4f5 f6f7 220d")).is_correct());
    assert!(!Sum::default().bytes(&hex("0001 f203 f4f5 f6f7 220c")).is_correct());
    assert!(!Sum::default().bytes(&[0; 20]).is_correct(), "nothing sums up to nothing");
    assert!(Sum::default().bytes(&vec![0xff; 65_536]).is_correct());
}

proptest! {
    #[test]
    fn incremental_sum_matches_reference_for_any_split(
        words in prop::collection::vec(any::<[u8; 2]>(), 0..200),
        cut in 0..200_usize,
        last in prop::option::of(any::<u8>()),
        word in any::<u16>(),
    ) {
        let mut bytes = words.concat();
        let cut = (cut * 2).min(bytes.len());
        bytes.extend(last);
        let sum = Sum::default().bytes(&bytes[..cut]).word(word).bytes(&bytes[cut..]);
        let mut all = word.to_be_bytes().to_vec();
        all.extend(&bytes);
        prop_assert_eq!(sum.checksum(), !ones_sum(&all));
    }

    #[test]
    fn pseudo_header_sum_matches_reference(
        packet in prop::collection::vec(any::<u8>(), 0..100),
        protocol in any::<u8>(),
    ) {
        for (from, to) in [("192.0.2.1", "203.0.113.255"), ("2001:db8::1", "fe80::ffff")] {
            let (from, to) = (addr(from), addr(to));
            let len = u32::try_from(packet.len()).unwrap();
            let sum = Sum::default().pseudo(from, to, protocol, len).bytes(&packet);
            prop_assert_eq!(sum.checksum(), !upper_sum(from, to, protocol, &packet));
        }
    }
}
