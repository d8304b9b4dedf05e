//! BFD control packets (RFC 5880 section 4.1).

use super::bytes::{array, u32_at};

/// UDP destination port of single-hop BFD (RFC 5881).
pub const PORT_SINGLE_HOP: u16 = 3784;
/// UDP destination port of multihop BFD (RFC 5883).
pub const PORT_MULTIHOP: u16 = 4784;
/// Length in bytes of a control packet without authentication.
pub const PACKET_LEN: usize = 24;

/// Appended to control packets between cluster members, to announce the site revision that the sender runs. Other
/// receivers ignore it, because it lies beyond the packet's length field (RFC 5880 section 6.8.6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trailer {
    /// ID of the cluster that the revision belongs to.
    pub cluster: [u8; 16],
    /// The revision that all workers of the sender run.
    pub revision: u64,
}

impl Trailer {
    const MAGIC: [u8; 4] = *b"SLrv";
    /// Length in bytes, with the magic.
    const LEN: usize = 28;

    /// Reads the trailer from a UDP payload that begins with a control packet.
    pub fn parse(payload: &[u8]) -> Option<Self> {
        let bytes = payload.get(PACKET_LEN..)?.strip_prefix(&Self::MAGIC)?;
        Some(Self { cluster: array(bytes, 0)?, revision: u64::from_be_bytes(array(bytes, 16)?) })
    }

    /// The bytes to append to a control packet.
    pub fn build(self) -> impl Iterator<Item = u8> {
        Self::MAGIC.into_iter().chain(self.cluster).chain(self.revision.to_be_bytes())
    }
}

/// Marks a control packet as a probe of one of the sender's paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathProbe {
    /// The index of the path by which the packet left, below [`PathTrailer::MAX_PATHS`].
    pub path: u8,
    /// The sender's round of probes.
    pub round: u32,
}

/// Appended to control packets between hosts if either has several paths to the other. It follows the [`Trailer`], if
/// there is one, and other receivers ignore it likewise.
///
/// ```text
/// "SLpa" | path (0xff: no probe) | count | round:32 | count * heard:32
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PathTrailer {
    /// The probe, if the sender has several paths.
    pub probe: Option<PathProbe>,
    /// For each of the receiver's paths, the round of the last probe that reached the sender; 0 if none has.
    pub heard: Vec<u32>,
}

impl PathTrailer {
    /// Maximum number of paths to one peer.
    pub const MAX_PATHS: usize = 8;
    const MAGIC: [u8; 4] = *b"SLpa";
    const NO_PROBE: u8 = 0xff;

    /// Reads the trailer from a UDP payload that begins with a control packet.
    pub fn parse(payload: &[u8]) -> Option<Self> {
        let start = PACKET_LEN + Trailer::parse(payload).map_or(0, |_| Trailer::LEN);
        let bytes = payload.get(start..)?.strip_prefix(&Self::MAGIC)?;
        let [path, count] = array(bytes, 0)?;
        let round = u32_at(bytes, 2)?;
        let probe = (path != Self::NO_PROBE).then_some(PathProbe { path, round });
        let count = usize::from(count);
        if count > Self::MAX_PATHS || probe.is_some() && usize::from(path) >= Self::MAX_PATHS {
            return None;
        }
        let heard = (0..count).map(|index| u32_at(bytes, 6 + 4 * index)).collect::<Option<_>>()?;
        Some(Self { probe, heard })
    }

    /// The bytes to append to a control packet and its [`Trailer`].
    pub fn build(&self) -> Vec<u8> {
        let PathProbe { path, round } =
            self.probe.unwrap_or(PathProbe { path: Self::NO_PROBE, round: 0 });
        let mut bytes = Self::MAGIC.to_vec();
        bytes.extend([path, u8::try_from(self.heard.len()).unwrap_or(u8::MAX)]);
        bytes.extend(round.to_be_bytes());
        bytes.extend(self.heard.iter().flat_map(|round| round.to_be_bytes()));
        bytes
    }
}

/// The state of a session (RFC 5880 section 6.2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    /// The session is administratively down.
    AdminDown,
    /// The session is down or just created.
    #[default]
    Down,
    /// Packets from the peer arrive, but the peer has not confirmed ours yet.
    Init,
    /// The session is established in both directions.
    Up,
}

impl State {
    /// The name shown to users.
    pub const fn name(self) -> &'static str {
        match self {
            Self::AdminDown => "admin-down",
            Self::Down => "down",
            Self::Init => "init",
            Self::Up => "up",
        }
    }
}

/// Diagnostic code: the reason why a session is not up (RFC 5880 section 4.1). Codes above 8 are preserved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Diagnostic(pub u8);

impl Diagnostic {
    /// No diagnostic.
    pub const NONE: Self = Self(0);
    /// No packet arrived within the detection time.
    pub const TIME_EXPIRED: Self = Self(1);
    /// The peer signalled that the session is down.
    pub const NEIGHBOR_DOWN: Self = Self(3);
    /// The session is administratively down.
    pub const ADMIN_DOWN: Self = Self(7);
}

/// A control packet without authentication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "one for each flag of the packet")]
pub struct Control {
    /// The reason why the sender's session is not up.
    pub diagnostic: Diagnostic,
    /// The sender's state.
    pub state: State,
    /// Flag P (poll): requests a reply with flag F.
    pub poll: bool,
    /// Flag F (final): replies to flag P.
    pub is_final: bool,
    /// Flag C: the sender's BFD does not share the fate of its control plane.
    pub control_plane_independent: bool,
    /// Flag D: the sender is in demand mode.
    pub demand: bool,
    /// Number of consecutive lost packets after which the session goes down; at least 1.
    pub detect_multiplier: u8,
    /// The sender's discriminator, not 0.
    pub my_discriminator: u32,
    /// The receiver's discriminator, or 0 if the sender has not learned it.
    pub your_discriminator: u32,
    /// The sender's desired minimum transmit interval, in microseconds.
    pub desired_min_tx_us: u32,
    /// The sender's minimum receive interval, in microseconds.
    pub required_min_rx_us: u32,
    /// The sender's minimum receive interval for echo packets, in microseconds; 0 if it supports none.
    pub required_min_echo_rx_us: u32,
}

impl Control {
    /// Parses a UDP payload. Returns `None` for packets that RFC 5880 section 6.8.6 discards before the session lookup:
    /// wrong version or length, multiplier 0, flag M, a missing discriminator, or authentication, which is not
    /// supported.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let head: [u8; 4] = array(bytes, 0)?;
        let length = usize::from(head[3]);
        let flags = head[1];
        let (authenticated, multipoint) = (flags & 0x04 != 0, flags & 0x01 != 0);
        if head[0] >> 5 != 1 || length < PACKET_LEN || length > bytes.len() {
            return None;
        }
        if head[2] == 0 || authenticated || multipoint {
            return None;
        }
        let state = match flags >> 6 {
            0 => State::AdminDown,
            1 => State::Down,
            2 => State::Init,
            _ => State::Up,
        };
        let packet = Self {
            diagnostic: Diagnostic(head[0] & 0x1f),
            state,
            poll: flags & 0x20 != 0,
            is_final: flags & 0x10 != 0,
            control_plane_independent: flags & 0x08 != 0,
            demand: flags & 0x02 != 0,
            detect_multiplier: head[2],
            my_discriminator: u32_at(bytes, 4)?,
            your_discriminator: u32_at(bytes, 8)?,
            desired_min_tx_us: u32_at(bytes, 12)?,
            required_min_rx_us: u32_at(bytes, 16)?,
            required_min_echo_rx_us: u32_at(bytes, 20)?,
        };
        let lost = packet.your_discriminator == 0 && matches!(state, State::Init | State::Up);
        (packet.my_discriminator != 0 && !lost).then_some(packet)
    }

    /// Serializes the packet as a 24-byte UDP payload.
    pub fn build(&self) -> Vec<u8> {
        let state = match self.state {
            State::AdminDown => 0,
            State::Down => 1,
            State::Init => 2,
            State::Up => 3,
        };
        let flag = |set: bool, bit: u8| if set { bit } else { 0 };
        let flags = state << 6
            | flag(self.poll, 0x20)
            | flag(self.is_final, 0x10)
            | flag(self.control_plane_independent, 0x08)
            | flag(self.demand, 0x02);
        let mut bytes = vec![1 << 5 | self.diagnostic.0 & 0x1f, flags, self.detect_multiplier];
        bytes.push(24);
        for field in [
            self.my_discriminator,
            self.your_discriminator,
            self.desired_min_tx_us,
            self.required_min_rx_us,
            self.required_min_echo_rx_us,
        ] {
            bytes.extend(field.to_be_bytes());
        }
        bytes
    }
}
