//! Amounts of memory, read and written with a binary unit.

use std::fmt;
use std::str::FromStr;

use bridge_model::text::{Decimal, Quoted};

/// An amount of memory in bytes; text form `512MiB`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
#[serde(transparent)]
pub struct ByteSize(pub u64);

/// The text is not an amount of memory.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseByteSizeError {
    /// The number has no unit.
    #[error("\"{text}\" has no unit: write \"{text}MiB\" or \"{text}GiB\"")]
    NoUnit {
        /// The input text.
        text: String,
    },
    /// The unit is unknown.
    #[error("{} is not a unit of memory: expected KiB, MiB, GiB or TiB", Quoted(.unit))]
    Unit {
        /// The text after the number.
        unit: String,
    },
    /// The number is missing, malformed or does not fit into 64 bits.
    #[error(
        "{} is not an amount of memory: expected a number and a unit, such as \"512MiB\" or \"1.5GiB\"", Quoted(.text)
    )]
    Number {
        /// The input text.
        text: String,
    },
}

impl ByteSize {
    /// An amount of `mib` mebibytes.
    pub const fn mib(mib: u64) -> Self {
        Self(mib * 1024 * 1024)
    }

    /// The amount in mebibytes, rounded up.
    pub const fn to_mib_ceil(self) -> u64 {
        self.0.div_ceil(1024 * 1024)
    }
}

impl FromStr for ByteSize {
    type Err = ParseByteSizeError;

    /// Reads `512MiB`, `1.5 GiB`, `2G`, `2GB` or `2Gi`, in any letter case. All units are powers of 1024, as
    /// for the kernel's huge pages.
    fn from_str(text: &str) -> Result<Self, ParseByteSizeError> {
        let text = text.trim();
        let wrong = || ParseByteSizeError::Number { text: text.to_owned() };
        let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
        let number = Decimal::parse(number.trim_end()).ok_or_else(wrong)?;
        let shift = match unit.to_ascii_lowercase().as_str() {
            "" => return Err(ParseByteSizeError::NoUnit { text: text.to_owned() }),
            "b" | "bytes" => 0,
            "k" | "ki" | "kb" | "kib" => 10,
            "m" | "mi" | "mb" | "mib" => 20,
            "g" | "gi" | "gb" | "gib" => 30,
            "t" | "ti" | "tb" | "tib" => 40,
            _ => return Err(ParseByteSizeError::Unit { unit: unit.to_owned() }),
        };
        number.times(1 << shift).and_then(|bytes| bytes.try_into().ok()).map(Self).ok_or_else(wrong)
    }
}

impl fmt::Display for ByteSize {
    /// Formats as GiB if exact, otherwise as MiB rounded up; below one MiB as KiB rounded up.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            bytes if bytes < 1 << 20 => write!(f, "{}KiB", bytes.div_ceil(1 << 10)),
            bytes if bytes % (1 << 30) == 0 => write!(f, "{}GiB", bytes >> 30),
            _ => write!(f, "{}MiB", self.to_mib_ceil()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[track_caller]
    fn refused(text: &str, message: &str) {
        assert_eq!(text.parse::<ByteSize>().unwrap_err().to_string(), message);
    }

    #[test]
    fn byte_size_parses_binary_units_and_rejects_bad_input() {
        assert_eq!("512MiB".parse(), Ok(ByteSize::mib(512)));
        assert_eq!("2 GiB".parse(), Ok(ByteSize::mib(2048)));
        assert_eq!("512KiB".parse(), Ok(ByteSize(512 << 10)));
        refused("512", "\"512\" has no unit: write \"512MiB\" or \"512GiB\"");
        for text in ["1.5GiB", "1.5g", "1.5 GB", "1536M", "1536Mi", "1_536mb", "1610612736B"] {
            assert_eq!(text.parse(), Ok(ByteSize::mib(1536)), "{text}");
        }
        refused("512MHz", "\"MHz\" is not a unit of memory: expected KiB, MiB, GiB or TiB");
        let expected = "is not an amount of memory: expected a number and a unit, such as \"512MiB\" or \"1.5GiB\"";
        refused("1,5GiB", &format!("\"1,5GiB\" {expected}"));
        refused("lots", &format!("\"lots\" {expected}"));
        refused("-1MiB", &format!("\"-1MiB\" {expected}"));
        refused("99999999999GiB", &format!("\"99999999999GiB\" {expected}"));
    }

    proptest! {
        #[test]
        fn byte_size_in_whole_mebibytes_round_trips_through_text(mib in 1u64..1 << 40) {
            prop_assert_eq!(ByteSize::mib(mib).to_string().parse(), Ok(ByteSize::mib(mib)));
        }
    }
}
