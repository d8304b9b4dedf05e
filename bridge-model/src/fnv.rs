//! FNV-1a, for hashes that are stored or compared between hosts. The standard library's hash may change between
//! releases.

/// Returns the 32-bit FNV-1a hash of `bytes`.
pub fn hash32(bytes: impl IntoIterator<Item = u8>) -> u32 {
    let mix = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    bytes.into_iter().fold(0x811c_9dc5, mix)
}

/// Returns the 64-bit FNV-1a hash of `bytes`.
pub fn hash64(bytes: impl IntoIterator<Item = u8>) -> u64 {
    let mix = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.into_iter().fold(0xcbf2_9ce4_8422_2325, mix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_match_the_published_test_vectors() {
        let both = |text: &str| (hash32(text.bytes()), hash64(text.bytes()));
        assert_eq!(both(""), (0x811c_9dc5, 0xcbf2_9ce4_8422_2325));
        assert_eq!(both("a"), (0xe40c_292c, 0xaf63_dc4c_8601_ec8c));
        assert_eq!(both("foobar"), (0xbf9c_f968, 0x8594_4171_f739_67e8));
    }
}
