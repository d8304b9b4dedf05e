//! The Internet checksum in little-endian words, which RFC 1071, section 2 (B), shows to give the same bytes. Sums are
//! not folded, so a template's sum is updated by adding the fields of a frame.

use wire::ip::PROTOCOL_UDP;

const MODULUS: u64 = 0xffff;

/// Returns the sum of bytes that start at an even offset.
#[inline(always)]
pub fn sum(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let rest = rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
    words.iter().map(|word| u64::from(u32::from_le_bytes(*word))).sum::<u64>() + rest
}

/// Returns the sum of a UDP datagram of `len` bytes and its pseudo header. `bytes` starts with the IP addresses, which
/// the datagram follows directly.
#[inline]
pub fn udp_sum(bytes: &[u8], len: usize) -> u64 {
    // Multiplying by 256 swaps the bytes of a word, modulo 0xffff.
    sum(bytes) + (u64::from(PROTOCOL_UDP) + len as u64) * 256
}

/// Whether a sum that includes its checksum field is correct.
#[inline]
pub const fn is_correct(sum: u64) -> bool {
    sum.is_multiple_of(MODULUS)
}

/// Returns the checksum field of UDP, which is never 0.
#[inline]
#[expect(clippy::cast_possible_truncation, reason = "at most 0xffff")]
pub const fn udp_field(sum: u64) -> [u8; 2] {
    ((MODULUS - sum % MODULUS) as u16).to_le_bytes()
}

/// Returns the checksum field of an IPv4 header, which is never 0xffff.
#[inline]
pub const fn ipv4_field(sum: u64) -> [u8; 2] {
    match udp_field(sum) {
        [0xff, 0xff] => [0, 0],
        field => field,
    }
}
