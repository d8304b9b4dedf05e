//! MAC addresses, and a type for unicast ones.

use std::fmt;
use std::str::FromStr;

use user_text::Quoted;

/// An IEEE 802 MAC address, in the order of transmission.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(transparent)]
pub struct MacAddr([u8; 6]);

impl MacAddr {
    /// The broadcast address ff:ff:ff:ff:ff:ff.
    pub const BROADCAST: Self = Self([0xff; 6]);
    /// The all-zero address, which no end host has.
    pub const ZERO: Self = Self([0; 6]);

    /// An address from its six bytes.
    #[inline]
    pub const fn new(bytes: [u8; 6]) -> Self {
        Self(bytes)
    }

    /// The address in the low 48 bits of a word, first byte most significant.
    #[inline]
    pub const fn from_u64(word: u64) -> Self {
        let [_, _, a, b, c, d, e, f] = word.to_be_bytes();
        Self([a, b, c, d, e, f])
    }

    /// The bytes in transmission order.
    #[inline]
    pub const fn octets(self) -> [u8; 6] {
        self.0
    }

    /// The address in the low 48 bits of a word, first byte most significant.
    #[inline]
    pub const fn to_u64(self) -> u64 {
        let [a, b, c, d, e, f] = self.0;
        u64::from_be_bytes([0, 0, a, b, c, d, e, f])
    }

    /// Whether the I/G bit is set: a multicast or the broadcast address.
    #[inline]
    pub const fn is_group(self) -> bool {
        self.0[0] & 1 != 0
    }

    /// Whether this is ff:ff:ff:ff:ff:ff.
    #[inline]
    pub const fn is_broadcast(self) -> bool {
        self.to_u64() == 0xffff_ffff_ffff
    }
}

impl fmt::Display for MacAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}

impl fmt::Debug for MacAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The text is not a MAC address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is not a MAC address: expected six hexadecimal bytes such as 52:54:00:12:34:56", Quoted(.text))]
pub struct ParseMacError {
    /// The input text.
    pub text: String,
}

impl FromStr for MacAddr {
    type Err = ParseMacError;

    /// Reads `52:54:00:0a:bb:cc`, `5254.000a.bbcc` and `525400-0abbcc` with any one of `:`, `-`, `.` or a
    /// space between the groups, `5254000abbcc`, and BSD's `52:54:0:a:bb:cc`, in either letter case.
    fn from_str(text: &str) -> Result<Self, ParseMacError> {
        parse(text.trim()).ok_or_else(|| ParseMacError { text: text.to_owned() })
    }
}

fn parse(text: &str) -> Option<MacAddr> {
    const DIGITS: usize = 12;
    let separator = text.chars().find(|c| matches!(c, ':' | '-' | '.' | ' ')).unwrap_or(':');
    let groups: Vec<&str> = text.splitn(7, separator).collect();
    if !matches!(groups.len(), 1 | 2 | 3 | 6) {
        return None;
    }
    let width = DIGITS / groups.len();
    let is_padded = groups.iter().all(|group| group.len() == width);
    // If only the last group is short, the address may be truncated, so it does not count as BSD notation.
    let is_bsd = separator == ':'
        && width == 2
        && groups.iter().take(5).any(|group| group.len() == 1)
        && groups
            .iter()
            .all(|group| group.len() == 1 || (group.len() == 2 && !group.starts_with('0')));
    let is_hex = groups.iter().all(|group| group.bytes().all(|byte| byte.is_ascii_hexdigit()));
    if !(is_hex && (is_padded || is_bsd)) {
        return None;
    }
    let append =
        |word: u64, group: &&str| Some(word << (4 * width) | u64::from_str_radix(group, 16).ok()?);
    groups.iter().try_fold(0, append).map(MacAddr::from_u64)
}

/// A non-zero unicast MAC address: the only kind that a MAC table may hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(transparent)]
pub struct IndividualMac(MacAddr);

/// The address is a group address or all-zero, so no end host can have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{mac} is not a unicast MAC address: expected an even first byte, and not all zeros")]
pub struct NotIndividual {
    pub mac: MacAddr,
}

impl TryFrom<MacAddr> for IndividualMac {
    type Error = NotIndividual;

    fn try_from(mac: MacAddr) -> Result<Self, NotIndividual> {
        if mac.is_group() || mac == MacAddr::ZERO {
            return Err(NotIndividual { mac });
        }
        Ok(Self(mac))
    }
}

impl IndividualMac {
    /// Returns the plain `MacAddr`.
    #[inline]
    pub const fn get(self) -> MacAddr {
        self.0
    }
}

impl fmt::Display for IndividualMac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mac_round_trips_through_text_and_u64() {
        let mac: MacAddr = "52:54:00:AB:cd:01".parse().unwrap();
        assert_eq!(mac.to_string(), "52:54:00:ab:cd:01");
        assert_eq!(MacAddr::from_u64(mac.to_u64()), mac);
        for text in [
            "52-54-00-ab-cd-01",
            "5254.00ab.cd01",
            "5254-00AB-CD01",
            "525400-abcd01",
            "525400abcd01",
            "52 54 00 AB CD 01 ",
            "52:54:0:ab:cd:1",
        ] {
            assert_eq!(text.parse(), Ok(mac), "{text}");
        }
    }

    #[test]
    fn malformed_mac_text_is_rejected() {
        for text in [
            "",
            "52:54:00:ab:cd",
            "52:54:00:ab:cd:01:02",
            "52:54:00:ab:cd:1",
            "52:54:00:ab:cd:+1",
            "52:54-00:ab:cd:01",
            "5254.0ab.cd01",
            "525400abcd0",
            "192.168.100.200",
            "52:54:0:ab:cd:",
        ] {
            assert_eq!(text.parse::<MacAddr>(), Err(ParseMacError { text: text.to_owned() }));
        }
    }

    #[test]
    fn individual_mac_rejects_group_and_zero_addresses() {
        assert!(IndividualMac::try_from(MacAddr::new([2, 0, 0, 0, 0, 1])).is_ok());
        assert!(IndividualMac::try_from(MacAddr::BROADCAST).is_err());
        assert!(IndividualMac::try_from(MacAddr::ZERO).is_err());
        assert!(IndividualMac::try_from(MacAddr::new([1, 0, 0x5e, 0, 0, 1])).is_err());
    }
}
