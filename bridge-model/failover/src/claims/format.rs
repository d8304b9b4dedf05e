//! The wire format of a claim. Numbers are big endian.
//!
//! | bytes | field |
//! |---|---|
//! | 4, 1 | `SLCL`, version 1 |
//! | 1, 1 | [`Flags`], [`Standing`] |
//! | 8, 8, 2 | run; time stamp in nanoseconds; hold time in milliseconds |
//! | 4 | digest of the gateway bridge's name |
//! | 2, 4, 4 x 4 | [`Overlay`]: VID, VNI, digests of VTEPs |
//! | 16 | the sender's VTEP, IPv4 as a mapped address; zero without one |
//! | 1, n | the sender's name |
//! | 1, 16 each | echoes: run, time stamp |
//! | 2, n | two bits for each VID from 0, lowest first: 1 requested, 2 entitled, 3 adopted |
//! | 16 | HMAC-SHA256 over all before it, first half; zero without a key |

use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use bridge_model::key::{ClusterKey, TAG_LEN};
use bridge_model::topology::VlanSet;
use bridge_model::types::{Name, VlanId};

const MAGIC: [u8; 5] = *b"SLCL\x01";
/// Maximum number of echoes in one claim. With more peers, successive claims rotate through them.
pub(super) const MAX_ECHOES: usize = 3;
const FIXED_LEN: usize = 71;
const MAX_STATES_LEN: usize = 1024;
const _: () = assert!(
    FIXED_LEN + Name::MAX_LEN + MAX_ECHOES * 16 + MAX_STATES_LEN + TAG_LEN
        <= crate::heartbeat::MAX_LEN
);

/// Identifies one run of a gateway's process. The lower value wins a tie.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Run(pub u64);

impl Run {
    /// Creates a run ID that sorts by the wall-clock start time. A wrong clock only changes which gateway wins a tie.
    pub const fn new(since_epoch: Duration, random: u64) -> Self {
        Self(since_epoch.as_secs() << 30 | random >> 34)
    }
}

/// The source of a host's entitlement to VIDs, in ascending rank.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// The static election.
    #[default]
    Static,
    /// The host has an assignment, but the arbiters have not yet acknowledged this run of its process.
    AwaitingLease,
    /// The host holds a lease from the arbiters.
    Leased,
}

/// The sender's state on the segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "one for each flag of the packet")]
pub struct Flags {
    /// The sender keeps shared VIDs closed while it listens (rule CL2).
    pub is_listening: bool,
    /// The sender's workers already run tables that reflect every claim echoed in this one.
    pub is_settled: bool,
    /// The sender gives up any VID that a member requests.
    pub has_resigned: bool,
    /// The sender's process is about to exit and opens no more VIDs.
    pub is_leaving: bool,
    /// This copy of the claim is addressed to a host that the sender counts as a sibling.
    pub is_for_sibling: bool,
    /// The sender gets answers on its underlay.
    pub has_underlay: bool,
    /// The sender has found its underlay silent while that of a sibling answered.
    pub is_underlay_silent: bool,
    /// The sender's wait for the leases to fill a vacancy is over (rule CL4).
    pub is_overdue: bool,
}

/// Identifies the overlay that one of the sender's VLANs is linked to. Hosts of different sites compare it to detect
/// conflicts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Overlay {
    /// The sender's VLAN whose overlay this describes.
    pub vid: Option<VlanId>,
    /// The VNI of the VLAN's bridge; zero if it has none.
    pub vni: u32,
    /// Digests of some VTEPs of the sender's site.
    pub vteps: [u32; 4],
}

/// A gateway's announcement for one segment. The three sets of VIDs are disjoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The sender's host name.
    pub host: Name,
    /// The sender's VTEP.
    pub vtep: Option<IpAddr>,
    /// Identifies this run of the sender's process.
    pub run: Run,
    /// The send time on the sender's clock, which orders the claims of one run.
    pub stamp: Duration,
    /// How long the sender may be silent before it is considered down.
    pub hold_time: Duration,
    /// A digest of the gateway bridge's name.
    pub segment: u32,
    /// The source of the sender's entitlement.
    pub standing: Standing,
    /// The sender's state on the segment.
    pub flags: Flags,
    /// The overlay that one of the sender's VLANs is linked to.
    pub overlay: Overlay,
    /// The newest time stamps that the sender has received from its peers.
    pub echoes: Vec<(Run, Duration)>,
    /// VIDs that the sender keeps closed and wants to open.
    pub requested: VlanSet,
    /// VIDs that the sender forwards by lease or static election.
    pub entitled: VlanSet,
    /// VIDs that the sender has adopted.
    pub adopted: VlanSet,
}

/// A parsed claim and the result of its authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    pub claim: Claim,
    /// The claim is sealed with this cluster's key.
    pub is_authentic: bool,
}

impl Claim {
    /// Whether a payload starts with the magic number of a claim.
    pub fn has_magic(payload: &[u8]) -> bool {
        payload.starts_with(&MAGIC)
    }

    /// The VIDs that the sender forwards.
    pub fn forwarded(&self) -> VlanSet {
        self.entitled.union(&self.adopted)
    }

    /// Serializes and authenticates the claim, as the payload of a datagram or loop probe.
    pub fn seal(&self, key: Option<&ClusterKey>) -> Vec<u8> {
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let vtep = match self.vtep {
            Some(IpAddr::V4(address)) => address.to_ipv6_mapped(),
            Some(IpAddr::V6(address)) => address,
            None => Ipv6Addr::UNSPECIFIED,
        };
        let (name, states) = (self.host.as_str().as_bytes(), self.states());
        let mut bytes = MAGIC.to_vec();
        bytes.extend([self.flags.to_byte(), self.standing as u8]);
        bytes.extend(self.run.0.to_be_bytes());
        bytes.extend(nanos(self.stamp).to_be_bytes());
        bytes.extend(u16::try_from(self.hold_time.as_millis()).unwrap_or(u16::MAX).to_be_bytes());
        bytes.extend(self.segment.to_be_bytes());
        bytes.extend(self.overlay.vid.map_or(0, VlanId::get).to_be_bytes());
        bytes.extend(self.overlay.vni.to_be_bytes());
        bytes.extend(self.overlay.vteps.into_iter().flat_map(u32::to_be_bytes));
        bytes.extend(vtep.octets());
        bytes.push(u8::try_from(name.len()).unwrap_or(u8::MAX));
        bytes.extend(name);
        bytes.push(u8::try_from(self.echoes.len()).unwrap_or(u8::MAX));
        for (run, stamp) in &self.echoes {
            bytes.extend([run.0, nanos(*stamp)].into_iter().flat_map(u64::to_be_bytes));
        }
        bytes.extend(u16::try_from(states.len()).unwrap_or(u16::MAX).to_be_bytes());
        bytes.extend(states);
        bytes.extend(key.map_or_default(|key| key.tag(&bytes)));
        bytes
    }

    fn states(&self) -> Vec<u8> {
        let mut states = Vec::new();
        for (state, vids) in (1..).zip([&self.requested, &self.entitled, &self.adopted]) {
            for vid in vids.iter().map(|vid| usize::from(vid.get())) {
                states.resize(states.len().max(vid / 4 + 1), 0);
                states[vid / 4] |= state << (vid % 4 * 2);
            }
        }
        states
    }

    /// Parses a payload, even one sealed with another key. Trailing padding is allowed.
    pub fn open(payload: &[u8], key: Option<&ClusterKey>) -> Option<Received> {
        let mut reader = Reader(payload.strip_prefix(&MAGIC)?);
        let claim = Self::read(&mut reader)?;
        let body = payload.get(..payload.len() - reader.0.len())?;
        let tag = reader.slice(TAG_LEN)?;
        Some(Received { claim, is_authentic: key.is_some_and(|key| key.verifies(body, tag)) })
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let [flags, standing] = reader.array()?;
        let standing = *[Standing::Static, Standing::AwaitingLease, Standing::Leased]
            .get(usize::from(standing))?;
        let (run, stamp) = reader.stamp()?;
        let hold_time = Duration::from_millis(reader.u16()?.into());
        let segment = reader.u32()?;
        let overlay = Overlay {
            vid: VlanId::new(reader.u16()?).ok(),
            vni: reader.u32()?,
            vteps: [reader.u32()?, reader.u32()?, reader.u32()?, reader.u32()?],
        };
        let vtep = Ipv6Addr::from(reader.array::<16>()?);
        let [name_len] = reader.array()?;
        let host = str::from_utf8(reader.slice(name_len.into())?).ok()?.parse().ok()?;
        let [echo_count] = reader.array()?;
        let echoes = (0..echo_count).map(|_| reader.stamp()).collect::<Option<_>>()?;
        let states_len = reader.u16()?.into();
        let states = reader.slice(states_len)?.iter();
        let states = states.flat_map(|byte| [0, 2, 4, 6].map(|shift| byte >> shift & 3));
        let mut sets: [VlanSet; 4] = Default::default();
        for (vid, state) in VlanId::all().zip(states.skip(1)) {
            sets[usize::from(state)].insert(vid);
        }
        let [_, requested, entitled, adopted] = sets;
        Some(Self {
            host,
            vtep: (!vtep.is_unspecified()).then(|| vtep.to_canonical()),
            run,
            stamp,
            hold_time,
            segment,
            standing,
            flags: Flags::from_byte(flags),
            overlay,
            echoes,
            requested,
            entitled,
            adopted,
        })
    }
}

impl Flags {
    /// Returns the flags in the order of their bits, lowest first.
    const fn fields(&mut self) -> [&mut bool; 8] {
        [
            &mut self.is_listening,
            &mut self.is_settled,
            &mut self.has_resigned,
            &mut self.is_leaving,
            &mut self.is_for_sibling,
            &mut self.has_underlay,
            &mut self.is_underlay_silent,
            &mut self.is_overdue,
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
        self.fields().into_iter().rfold(0, |byte, field| byte << 1 | u8::from(*field))
    }
}

/// The unread rest of a payload.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn slice(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.slice(N)?.try_into().ok()
    }

    fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_be_bytes)
    }

    fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    fn stamp(&mut self) -> Option<(Run, Duration)> {
        let [run, nanos] = [self.array()?, self.array()?].map(u64::from_be_bytes);
        Some((Run(run), Duration::from_nanos(nanos)))
    }
}
