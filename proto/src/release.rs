//! The releases of Sluice, as far as they differ in the API.

/// A release, without its patch level. A development build counts as the release that it leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    major: u32,
    minor: u32,
}

impl Release {
    /// Release 0.3.0.
    pub const V0_3: Self = Self { major: 0, minor: 3 };
    /// Release 0.4.0.
    pub const V0_4: Self = Self { major: 0, minor: 4 };
    /// Release 0.5.0.
    pub const V0_5: Self = Self { major: 0, minor: 5 };
    /// Release 0.6.0.
    pub const V0_6: Self = Self { major: 0, minor: 6 };

    /// Reads a version such as `0.5.0-dev`.
    pub fn parse(version: &str) -> Option<Self> {
        let mut numbers = version.split('.').map(|number| number.parse().ok());
        Some(Self { major: numbers.next()??, minor: numbers.next()?? })
    }

    /// The newest release whose keys a client is sure to pass on when it reads an object and writes it back.
    ///
    /// A client says so with `sluice/VERSION` in its user agent. Otherwise this is the last release in which any client
    /// could clear a key by leaving it out, or the one before that for prost, which drops the fields that it does not
    /// know and is what `sluice` 0.3.0 names.
    pub fn of_client(user_agent: &str) -> Self {
        let version = |product| user_agent.split(' ').find_map(|word| word.strip_prefix(product));
        let assumed = if version("tonic/").is_some() { Self::V0_3 } else { Self::V0_4 };
        version("sluice/").and_then(Self::parse).unwrap_or(assumed)
    }
}
