//! The heartbeat: a small authenticated datagram that members exchange every few milliseconds.
//!
//! | bytes | field |
//! |---|---|
//! | 4 | `SLRF` |
//! | 1 | [`Format`]: 2 or 3 |
//! | 1 | flags |
//! | 8, 8 | sender, receiver: a packet is valid only for its receiver |
//! | 8, 8 | the sender's incarnation, and the sequence number within it |
//! | 8 | the sender's clock, in nanoseconds: a stamp |
//! | 8, 8, 8 | generation committed, generation applied, floor |
//! | 4, 4 | version of the sender's fences, and of the receiver's fences that the sender has seen |
//! | 8, 8, 8 | ack: stamp, lowest and highest generation; zero without one |
//! | 1, 1, 1, 1, 1 | how many fences, missing members, given up and unusable segments, and LAGs follow |
//! | 8, 8, three times | format 3 only: first and last key of the [`Coverage`] |
//! | 16 each | fence: member, generation |
//! | 8 each | missing member |
//! | 2 each | segment |
//! | 4, 4, 1 each | LAG that hosts share: digest of its name and of its partner, usable links |
//! | 16 | HMAC-SHA256 over all before it, first half (RFC 2104 section 5) |
//!
//! Numbers are big endian. Parsing checks only the format and the key. The state machines decide whether a packet is a
//! replay, and whether its sender is authorized.

mod format;

use std::time::Duration;

use bridge_model::assignment::{Generation, Incarnation};
use bridge_model::key::{ClusterKey, TAG_LEN};
use bridge_model::lacp::SharedLag;
use bridge_model::replicated::NodeId;
use wire::bytes::array;

use format::Capacity;
pub use format::{Coverage, Format, Overflow};

/// Maximum length of a heartbeat in bytes, small enough for any path.
pub const MAX_LEN: usize = 1228;
const _: () = assert!(longest(Format::V2) <= MAX_LEN && longest(Format::V3) <= MAX_LEN);
const _: () = assert!(MAX_LEN <= wire::host_message::MAX_LEN);

const MAGIC: [u8; 4] = *b"SLRF";
const FIXED_LEN: usize = 107;
const COVERAGE_LEN: usize = 48;
const LAG_LEN: usize = 9;

/// Returns the offset at which the lists begin.
const fn header_len(format: Format) -> usize {
    match format {
        Format::V2 => FIXED_LEN,
        Format::V3 => FIXED_LEN + COVERAGE_LEN,
    }
}

const fn longest(format: Format) -> usize {
    let Capacity { fences, missing, segments, lags } = format.capacity();
    header_len(format) + fences * 16 + missing * 8 + 2 * segments * 2 + lags * LAG_LEN + TAG_LEN
}

/// Why a datagram was rejected as a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    /// The magic number is wrong, or the lengths are inconsistent.
    #[error("not a heartbeat, or truncated")]
    Malformed,
    /// An unsupported format version.
    #[error("heartbeat of version {0}, expected 2 or 3: finish the upgrade of all members")]
    Version(u8),
    /// Sealed with another key, or altered in transit.
    #[error(
        "heartbeat failed authentication: it is from another cluster, or was altered in transit"
    )]
    Seal,
}

/// An arbiter's acknowledgement of a time stamp. The arbiter has not fenced the receiver in any of these generations,
/// and will not until the receiver has been silent for the dead interval (rule G).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The acknowledged time stamp, on the receiver's own clock.
    pub stamp: Duration,
    /// The first generation that the acknowledgement covers.
    pub low: Generation,
    /// The last generation that the acknowledgement covers.
    pub high: Generation,
}

/// A record that an arbiter has fenced a member in one assignment generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fence {
    /// The fenced member.
    pub member: NodeId,
    /// The generation in which the member is fenced.
    pub generation: Generation,
}

/// The sender's state, as carried in a heartbeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "one for each flag of the packet")]
pub struct Flags {
    /// The sender requests an ack.
    pub asks: bool,
    /// The sender has permanently released its lease of the generation that it claims.
    pub released: bool,
    /// The sender's data plane is forwarding.
    pub ready: bool,
    /// The sender is about to leave, and wants its VIDs moved.
    pub draining: bool,
    /// The sender has recently heard a majority of the arbiters.
    pub hears: bool,
    /// The sender cannot follow the log, so it would not learn of a new assignment. Releases before 0.3.0 ignore this
    /// flag.
    pub detached: bool,
    /// The sender has yet to send the first announcements for VIDs that move to it. Releases before 0.6.0 ignore this
    /// flag.
    pub announcing: bool,
}

impl Flags {
    fn fields(&mut self) -> [&mut bool; 7] {
        [
            &mut self.asks,
            &mut self.released,
            &mut self.ready,
            &mut self.draining,
            &mut self.hears,
            &mut self.detached,
            &mut self.announcing,
        ]
    }

    fn from_byte(byte: u8) -> Self {
        let mut flags = Self::default();
        for (bit, field) in flags.fields().into_iter().enumerate() {
            *field = byte >> bit & 1 == 1;
        }
        flags
    }

    fn to_byte(mut self) -> u8 {
        let bits = self.fields().into_iter().enumerate();
        bits.fold(0, |byte, (bit, field)| byte | u8::from(*field) << bit)
    }
}

/// A decoded heartbeat datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The sending member.
    pub from: NodeId,
    /// The receiving member.
    pub to: NodeId,
    /// Identifies this run of the sender's process.
    pub incarnation: Incarnation,
    /// The sequence number within the sender's incarnation.
    pub sequence: u64,
    /// The send time on the sender's clock.
    pub stamp: Duration,
    /// The newest assignment generation that the sender knows.
    pub committed: Generation,
    /// The newest assignment generation that the sender's data plane runs.
    pub claimed: Generation,
    /// As an arbiter, the sender acknowledges no member that claims an older generation than this.
    pub floor: Generation,
    /// The sender's state.
    pub flags: Flags,
    /// The version of the sender's fence list, incremented at each change.
    pub version: u32,
    /// The newest version of the receiver's fence list that the sender has seen.
    pub seen: u32,
    /// The acknowledgement of a heartbeat that requested one.
    pub ack: Option<Ack>,
    /// The members that the sender has fenced as an arbiter, newest first.
    pub fences: Vec<Fence>,
    /// Members that the sender does not hear now.
    pub missing: Vec<NodeId>,
    /// Segments that the sender has given up in the generation that it claims, by their index in that assignment.
    pub given_up: Vec<u16>,
    /// Segments on which the sender has no working trunk, by their index in the assignment of `committed`.
    pub unusable: Vec<u16>,
    /// The state of the sender's links in shared LAGs.
    pub lags: Vec<SharedLag>,
    /// The key ranges that this heartbeat's lists cover.
    pub coverage: Coverage,
}

impl Heartbeat {
    /// Serializes and authenticates the heartbeat in the oldest format that can carry it. Long lists must be
    /// [paged](Self::paged) first.
    pub fn seal(&self, key: &ClusterKey) -> Vec<u8> {
        let format = self.format();
        let mut bytes = Vec::with_capacity(MAX_LEN);
        bytes.extend(MAGIC);
        bytes.extend([format.number(), self.flags.to_byte()]);
        for number in [self.from.0, self.to.0, self.incarnation.0, self.sequence, nanos(self.stamp)]
        {
            bytes.extend(number.to_be_bytes());
        }
        for generation in [self.committed, self.claimed, self.floor] {
            bytes.extend(generation.0.to_be_bytes());
        }
        bytes.extend(self.version.to_be_bytes());
        bytes.extend(self.seen.to_be_bytes());
        let ack = self.ack.map_or([0; 3], |ack| [nanos(ack.stamp), ack.low.0, ack.high.0]);
        bytes.extend(ack.iter().flat_map(|number| number.to_be_bytes()));
        let Self { fences, missing, given_up, unusable, lags, coverage, .. } = self;
        bytes.extend(self.lengths().map(|count| u8::try_from(count).unwrap_or(u8::MAX)));
        if format == Format::V3 {
            let ranges = [&coverage.missing, &coverage.unusable, &coverage.lags];
            let ends = ranges.into_iter().flat_map(|range| [range.start(), range.end()]);
            bytes.extend(ends.flat_map(|key| key.to_be_bytes()));
        }
        for fence in fences {
            bytes.extend(fence.member.0.to_be_bytes());
            bytes.extend(fence.generation.0.to_be_bytes());
        }
        bytes.extend(missing.iter().flat_map(|member| member.0.to_be_bytes()));
        let segments = given_up.iter().chain(unusable);
        bytes.extend(segments.flat_map(|segment| segment.to_be_bytes()));
        for SharedLag { lag, partner, links } in lags {
            bytes
                .extend(lag.to_be_bytes().into_iter().chain(partner.to_be_bytes()).chain([*links]));
        }
        let tag = key.tag(&bytes);
        bytes.extend(tag);
        bytes
    }

    /// Authenticates and parses a datagram's payload.
    pub fn open(bytes: &[u8], key: &ClusterKey) -> Result<Self, Unreadable> {
        if bytes.len() > MAX_LEN || !Self::has_magic(bytes) {
            return Err(Unreadable::Malformed);
        }
        let version = bytes.get(4).copied().ok_or(Unreadable::Malformed)?;
        let format = [Format::V2, Format::V3].into_iter().find(|format| format.number() == version);
        let format = format.ok_or(Unreadable::Version(version))?;
        let end = bytes.len().checked_sub(TAG_LEN).ok_or(Unreadable::Malformed)?;
        let (body, tag) = bytes.split_at(end);
        if !key.verifies(body, tag) {
            return Err(Unreadable::Seal);
        }
        Self::read(body, format).ok_or(Unreadable::Malformed)
    }

    /// Whether `bytes` begin like a heartbeat.
    pub fn has_magic(bytes: &[u8]) -> bool {
        bytes.starts_with(&MAGIC)
    }

    fn read(body: &[u8], format: Format) -> Option<Self> {
        let word = |at: usize| array(body, at).map(u64::from_be_bytes);
        let half = |at: usize| array(body, at).map(u32::from_be_bytes);
        let counts: [u8; 5] = array(body, FIXED_LEN - 5)?;
        let lengths = counts.map(usize::from);
        if !format.capacity().holds(lengths) {
            return None;
        }
        let [fences, missing, given_up, unusable, lags] = lengths;
        let range = |index: usize| {
            let at = FIXED_LEN + index * 16;
            Some(word(at)?..=word(at + 8)?)
        };
        let coverage = match format {
            Format::V2 => Coverage::ALL,
            Format::V3 => Coverage { missing: range(0)?, unusable: range(1)?, lags: range(2)? },
        };
        let members = header_len(format) + fences * 16;
        let lists = members + missing * 8;
        let shared = lists + (given_up + unusable) * 2;
        if body.len() != shared + lags * LAG_LEN {
            return None;
        }
        let segments = |from: usize, count: usize| {
            let at = move |index| array(body, lists + (from + index) * 2).map(u16::from_be_bytes);
            (0..count).map(at).collect::<Option<Vec<u16>>>()
        };
        let fence = |index: usize| {
            let at = header_len(format) + index * 16;
            Some(Fence { member: NodeId(word(at)?), generation: Generation(word(at + 8)?) })
        };
        let absent = |index: usize| word(members + index * 8).map(NodeId);
        let lag = |index: usize| {
            let at = shared + index * LAG_LEN;
            let links = *body.get(at + 8)?;
            Some(SharedLag { lag: half(at)?, partner: half(at + 4)?, links })
        };
        let ack = Ack {
            stamp: Duration::from_nanos(word(78)?),
            low: Generation(word(86)?),
            high: Generation(word(94)?),
        };
        Some(Self {
            flags: Flags::from_byte(*body.get(5)?),
            from: NodeId(word(6)?),
            to: NodeId(word(14)?),
            incarnation: Incarnation(word(22)?),
            sequence: word(30)?,
            stamp: Duration::from_nanos(word(38)?),
            committed: Generation(word(46)?),
            claimed: Generation(word(54)?),
            floor: Generation(word(62)?),
            version: half(70)?,
            seen: half(74)?,
            // A zero generation means that there is no ack, because no arbiter acknowledges generation 0.
            ack: Some(ack).filter(|ack| ack.high > Generation(0)),
            fences: (0..fences).map(fence).collect::<Option<_>>()?,
            missing: (0..missing).map(absent).collect::<Option<_>>()?,
            given_up: segments(0, given_up)?,
            unusable: segments(given_up, unusable)?,
            lags: (0..lags).map(lag).collect::<Option<_>>()?,
            coverage,
        })
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
