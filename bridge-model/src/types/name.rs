//! Names of objects.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use compact_str::{CompactString, ToCompactString as _, format_compact};

use super::VlanId;
use crate::text::Quoted;

/// The name of an object: 1 to 63 characters of `a-z A-Z 0-9 - _ .`, starting with a letter or digit.
///
/// Users see names everywhere; numeric IDs stay internal. Names of up to 24 characters are stored inline, so look-ups
/// in a site's maps follow no pointer per comparison.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Name(CompactString);

// Every look-up compares names, and `CompactString`'s own comparison cannot be inlined.
impl Ord for Name {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.as_bytes().cmp(other.0.as_bytes())
    }
}

impl PartialOrd for Name {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The text cannot name an object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} is not a name: expected 1 to 63 letters, digits, '-', '_' or '.', starting with a letter or digit",
    Quoted(.text)
)]
pub struct InvalidName {
    /// The rejected text.
    pub text: String,
}

impl InvalidName {
    /// A valid name made by replacing other punctuation with dashes: `Ethernet1-1` for `Ethernet1/1`.
    pub fn suggestion(&self) -> Option<Name> {
        let is_printable = self.text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        if self.text.len() > Name::MAX_LEN || !is_printable {
            return None;
        }
        let words =
            self.text.split(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '_' | '.'));
        words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-").parse().ok()
    }
}

impl Name {
    /// The longest name, in characters.
    pub const MAX_LEN: usize = 63;

    /// The name of an unused interface slot. It is empty, so nothing can refer to it.
    pub const VACANT: Self = Self(CompactString::const_new(""));

    /// The port name of a host or a tunnel to an external VTEP: `@` and the object's name. No object's own name can
    /// begin with `@`.
    pub fn of_peer(object: &Self) -> Self {
        Self(format_compact!("@{object}"))
    }

    /// The port name of an underlay link: `%` and its interface or LAG, followed by `:VLAN` if it is tagged.
    pub fn of_underlay(interface: &Self, vlan: Option<VlanId>) -> Self {
        match vlan {
            None => Self(format_compact!("%{interface}")),
            Some(vlan) => Self(format_compact!("%{interface}:{vlan}")),
        }
    }

    /// The peer name of a flood group: `*` and its address. Bridges that share a group share this name, and so share
    /// one sequence of IP fragment IDs.
    pub fn of_group(address: IpAddr) -> Self {
        Self(format_compact!("*{address}"))
    }

    /// The name of a tunnel that a controller has added: its address, with dashes for colons.
    pub fn of_vtep(address: IpAddr) -> Self {
        let text = address.to_string().replace(':', "-");
        Self(if text.starts_with('-') { format_compact!("0{text}") } else { text.into() })
    }

    /// The host or tunnel behind this port name, or `None` if it is not a peer's port.
    pub fn peer(&self) -> Option<&str> {
        self.0.strip_prefix('@')
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Name {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let starts = text.bytes().next().is_some_and(|b| b.is_ascii_alphanumeric());
        let rest =
            text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'));
        if starts && rest && text.len() <= Self::MAX_LEN {
            Ok(Self(text.to_compact_string()))
        } else {
            Err(InvalidName { text: text.to_owned() })
        }
    }
}

impl Borrow<str> for Name {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_accepts_only_valid_length_and_characters() {
        for good in ["a", "gw-a", "eth1.100", "0000_3b", &"x".repeat(63)] {
            assert!(good.parse::<Name>().is_ok(), "{good}");
        }
        for bad in ["", "-a", ".", "a b", "a/b", "grün", &"x".repeat(64)] {
            assert!(bad.parse::<Name>().is_err(), "{bad}");
        }
    }
}
