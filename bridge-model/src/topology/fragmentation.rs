//! The fragmentation policy for frames that are too long for their tunnel.

/// Selects the frames that are sent as IP fragments if they are too long for their tunnel (rule F10).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Fragmentation {
    /// No frames are fragmented, and received fragments are not reassembled.
    Off,
    /// Only IPv4 packets without the Don't Fragment bit are fragmented.
    #[default]
    Auto,
    /// Like `Auto`, and also fragments non-IP, multicast and broadcast frames, whose senders would get no ICMP error.
    All,
}

impl Fragmentation {
    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Auto => "auto",
            Self::All => "all",
        }
    }
}
