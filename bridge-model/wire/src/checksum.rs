//! The Internet checksum (RFC 1071).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// A sum of 16-bit words that is not folded yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sum(u64);

impl Sum {
    /// Adds bytes. A trailing odd byte is the upper half of a word, so only the last part may have an odd length.
    #[must_use]
    pub fn bytes(self, bytes: &[u8]) -> Self {
        let mut sum = self.0;
        let (words, rest) = bytes.as_chunks();
        let mut last = [0; 4];
        last[..rest.len()].copy_from_slice(rest);
        sum += u64::from(u32::from_be_bytes(last));
        for word in words {
            sum += u64::from(u32::from_be_bytes(*word));
        }
        Self(sum)
    }

    /// Adds one word.
    #[must_use]
    pub const fn word(self, word: u16) -> Self {
        Self(self.0 + word as u64)
    }

    /// Adds the pseudo header of an upper-layer packet of `len` bytes (RFC 9293 section 3.1, RFC 8200 section 8.1).
    /// Both addresses must be of the same family.
    #[must_use]
    pub fn pseudo(self, source: IpAddr, destination: IpAddr, protocol: u8, len: u32) -> Self {
        let address = |sum: Self, address: IpAddr| match address {
            IpAddr::V4(v4) => sum.bytes(&Ipv4Addr::octets(&v4)),
            IpAddr::V6(v6) => sum.bytes(&Ipv6Addr::octets(&v6)),
        };
        address(address(self, source), destination)
            .word(u16::from(protocol))
            .bytes(&len.to_be_bytes())
    }

    /// The value for the checksum field, which must have been zero in the sum.
    pub const fn checksum(self) -> u16 {
        !self.folded()
    }

    /// Whether the sum, including the checksum field, is valid.
    pub const fn is_correct(self) -> bool {
        self.folded() == 0xffff
    }

    const fn folded(self) -> u16 {
        let mut sum = self.0;
        while sum > 0xffff {
            sum = (sum & 0xffff) + (sum >> 16);
        }
        // The folded sum fits into 16 bits.
        (sum & 0xffff) as u16
    }
}

/// The checksum of `bytes`, in which the checksum field is zero.
pub fn internet(bytes: &[u8]) -> u16 {
    Sum::default().bytes(bytes).checksum()
}
