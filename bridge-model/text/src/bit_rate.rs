//! Parses and formats bit rates.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use super::{Decimal, Quoted, parse_number};

const MEGA: u64 = 1_000_000;

/// The decimal prefixes with their factors, largest first.
const PREFIXES: [(char, u64); 4] =
    [('T', 1_000_000_000_000), ('G', 1_000_000_000), ('M', MEGA), ('k', 1000)];

/// The endings that mean "per second".
const PER_SECOND: [&str; 5] = ["", "ps", "/s", "/sec", "/second"];

/// A rate from 1 kbit/s to 1 Tbit/s.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BitRate(NonZeroU64);

/// The text or number is not a [`BitRate`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBitRate {
    /// A small number alone. Other products read it as kbit/s or Mbit/s.
    #[error("{0} has no unit: write {0}Mbit/s, {0}kbit/s or {0}bit/s")]
    NoUnit(u64),
    /// A unit such as `MB` or `MB/s`.
    #[error("{} reads as bytes: write the rate in bits, such as 800Mbit/s for 100MB/s", Quoted(.0))]
    Bytes(String),
    /// A rate that is too low or too high, in bit/s.
    #[error("{0} bit/s is out of range: expected 1kbit/s to 1Tbit/s")]
    OutOfRange(u128),
    /// Any other invalid text.
    #[error("{} is not a bit rate such as 500kbit/s, 100M or 2.5Gbps", Quoted(.0))]
    Malformed(String),
}

impl BitRate {
    /// The lowest rate, in bit/s.
    pub const MIN: u64 = 1000;
    /// The highest rate, in bit/s.
    pub const MAX: u64 = 1_000_000_000_000;

    /// Creates a rate, checking its range.
    pub fn new(bits_per_second: u64) -> Result<Self, InvalidBitRate> {
        match NonZeroU64::new(bits_per_second) {
            Some(bits) if (Self::MIN..=Self::MAX).contains(&bits_per_second) => Ok(Self(bits)),
            _ => Err(InvalidBitRate::OutOfRange(bits_per_second.into())),
        }
    }

    pub const fn bits_per_second(self) -> u64 {
        self.0.get()
    }
}

/// Reads `100M`, `1Gbit/s`, `500 Mbps` or `2.5G`. Prefixes are powers of 1000, in either letter case. A number without
/// a unit is in bit/s, and is accepted from one million.
impl FromStr for BitRate {
    type Err = InvalidBitRate;

    fn from_str(text: &str) -> Result<Self, InvalidBitRate> {
        match parse_number(text) {
            Some(bare @ 1..MEGA) => return Err(InvalidBitRate::NoUnit(bare)),
            Some(bare) => return Self::new(bare),
            None => {}
        }
        let malformed = || InvalidBitRate::Malformed(text.to_owned());
        let (number, unit) = text.split_at(text.find(char::is_alphabetic).ok_or_else(malformed)?);
        let number = Decimal::parse(number.trim()).ok_or_else(malformed)?;
        let prefixed = PREFIXES.iter().find_map(|(prefix, factor)| {
            Some((*factor, unit.strip_prefix(|c: char| c.eq_ignore_ascii_case(prefix))?))
        });
        let (factor, unit) = prefixed.unwrap_or((1, unit));
        let lower = unit.trim().to_lowercase();
        let is_one_of = |names: &[&str]| {
            let mut endings = names.iter().filter_map(|name| lower.strip_prefix(name));
            endings.any(|ending| PER_SECOND.contains(&ending))
        };
        if is_one_of(&["byte", "bytes", "ib"]) || is_one_of(&["b"]) && unit.contains('B') {
            return Err(InvalidBitRate::Bytes(text.to_owned()));
        }
        if !lower.is_empty() && !is_one_of(&["b", "bit", "bits"]) {
            return Err(malformed());
        }
        let bits = number.times(factor).ok_or_else(malformed)?;
        Self::new(bits.try_into().map_err(|_| InvalidBitRate::OutOfRange(bits))?)
    }
}

/// Writes the exact rate with the largest prefix that fits: `100Mbit/s`, `2.5Gbit/s`.
impl fmt::Display for BitRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (bits, [.., smallest]) = (self.0.get(), PREFIXES);
        let (prefix, factor) =
            PREFIXES.into_iter().find(|(_, factor)| *factor <= bits).unwrap_or(smallest);
        let digits = factor.ilog10() as usize;
        let number = format!("{}.{:0digits$}", bits / factor, bits % factor);
        write!(f, "{}{prefix}bit/s", number.trim_end_matches('0').trim_end_matches('.'))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn parse(text: &str) -> Result<u64, InvalidBitRate> {
        text.parse().map(BitRate::bits_per_second)
    }

    #[test]
    fn every_usual_spelling_gives_the_same_bit_rate() {
        for text in [
            "2.5G",
            "2.5g",
            "2500M",
            "2500m",
            "2.5Gbit/s",
            " 2.5 Gbit/s ",
            "2.5 GBit/s",
            "2500 Mbps",
            "2500mbit",
            "2.5Gb/s",
            "2.5 Gbits/sec",
            "2_500_000K",
            "2500000kbps",
            ".0025T",
            "2500000000",
            "2500000000 bps",
            "2.5e9",
        ] {
            assert_eq!(parse(text), Ok(2_500_000_000), "{text}");
        }
    }

    #[test]
    fn byte_units_and_small_bare_numbers_are_refused_as_ambiguous() {
        for text in ["100MB", "100 MB/s", "100MBps", "100MBPS", "1GiB", "5 Mbytes/sec", "9000B"] {
            assert_eq!(parse(text), Err(InvalidBitRate::Bytes(text.to_owned())));
        }
        assert_eq!(parse("999999"), Err(InvalidBitRate::NoUnit(999_999)));
        assert_eq!(parse("1000000"), Ok(MEGA));
        let message = parse("100").unwrap_err().to_string();
        assert_eq!(message, "100 has no unit: write 100Mbit/s, 100kbit/s or 100bit/s");
    }

    #[test]
    fn malformed_and_out_of_range_bit_rates_are_refused() {
        for text in ["", "M", "-1M", "1,5G", "1.5", "10%", "1Mibit", "1Mpps", "1M/s", "1G1M", "1é"]
        {
            assert_eq!(parse(text), Err(InvalidBitRate::Malformed(text.to_owned())));
        }
        assert_eq!((parse("1k"), parse("1T")), (Ok(BitRate::MIN), Ok(BitRate::MAX)));
        for text in ["0", "0M", "999bit/s", "1000000000001", "99999999999T"] {
            assert_matches!(parse(text), Err(InvalidBitRate::OutOfRange(_)), "{text}");
        }
    }

    #[test]
    fn bit_rate_is_shown_exactly_and_parses_back() {
        for (bits, shown) in [
            (1000, "1kbit/s"),
            (100_000_000, "100Mbit/s"),
            (1_000_001, "1.000001Mbit/s"),
            (2_500_000_000, "2.5Gbit/s"),
            (BitRate::MAX, "1Tbit/s"),
        ] {
            assert_eq!(BitRate::new(bits).unwrap().to_string(), shown);
            assert_eq!(parse(shown), Ok(bits));
        }
    }
}
