//! The slow protocols (IEEE 802.3 annex 57A) of link aggregation: LACP and the marker protocol (IEEE 802.1AX clauses
//! 6.4 and 6.5).
//!
//! ```text
//! LACPDU, bytes of the payload          marker PDU
//!   0 subtype 1 | 1 version                0 subtype 2 | 1 version
//!   2 TLV 1, 20: the sender (actor)        2 TLV 1 (request) or 2 (response), 16
//!  22 TLV 2, 20: whom it hears (partner)   4 port | 6 system | 12 transaction | 16 pad
//!  42 TLV 3, 16: collector                18 TLV 0, 0: end
//!  58 TLV 0, 0: end
//! ```
//!
//! Both PDUs are 110 bytes long and never tagged. Sent PDUs have version 1. On receipt, the version and the types of
//! the first two TLVs are ignored, and further TLVs are skipped, because other versions only append. Lengths are
//! checked, because nothing after a wrong one can be located.

use super::bytes::{array, u16_at, u32_at};
use super::ethernet::{self, Header};
use super::reserved;
use crate::types::MacAddr;

/// The `EtherType` of slow protocols.
pub const ETHER_TYPE: u16 = 0x8809;
/// Payload length in bytes of both kinds of PDU.
pub const PAYLOAD_LEN: usize = 110;
/// The version that is sent.
pub const VERSION: u8 = 1;
/// The version of PDUs that carry [`RetryCounts`].
pub const VERSION_RETRY: u8 = 0xf1;

const SUBTYPE_LACP: u8 = 1;
const SUBTYPE_MARKER: u8 = 2;
const SUBTYPE_OAM: u8 = 3;
const TLV_END: u8 = 0;
const TLV_ACTOR: u8 = 1;
const TLV_PARTNER: u8 = 2;
const TLV_COLLECTOR: u8 = 3;
const TLV_ACTOR_RETRY: u8 = 0x80;
const TLV_PARTNER_RETRY: u8 = 0x81;
const PARTICIPANT_LEN: u8 = 20;
const COLLECTOR_LEN: u8 = 16;
const RETRY_LEN: u8 = 4;
const MARKER_LEN: u8 = 16;
/// An incorrect marker TLV length that some stacks send: 0x16 (22) instead of decimal 16. The TLV's fields are
/// unchanged.
const MARKER_LEN_MISREAD: u8 = 22;
/// Offset of the TLVs after the actor and partner TLVs.
const EXTRA_TLVS_OFFSET: usize = 42;

/// An LACP system ID. The system with the lower ID decides which ports are on standby.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct System {
    /// System priority; lower is better.
    pub priority: u16,
    /// The system's MAC address.
    pub mac: MacAddr,
}

/// An LACP port ID. The port with the lower ID is preferred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Port {
    /// Port priority; lower is better.
    pub priority: u16,
    /// Port number; never 0 for an existing port.
    pub number: u16,
}

/// The actor or partner state byte.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct State(pub u8);

impl State {
    /// Active mode: the port sends LACPDUs on its own initiative.
    pub const ACTIVITY: Self = Self(0x01);
    /// Short timeout: the port expects an LACPDU every second, and times out after three.
    pub const TIMEOUT: Self = Self(0x02);
    /// The port can be aggregated; otherwise it is an individual link.
    pub const AGGREGATION: Self = Self(0x04);
    /// The port is in sync: attached to the right LAG, and usable.
    pub const SYNC: Self = Self(0x08);
    /// The port receives frames.
    pub const COLLECTING: Self = Self(0x10);
    /// The port sends frames.
    pub const DISTRIBUTING: Self = Self(0x20);
    /// The port has no partner information and uses defaults.
    pub const DEFAULTED: Self = Self(0x40);
    /// The port's partner information has timed out.
    pub const EXPIRED: Self = Self(0x80);

    /// Whether all of these bits are set.
    pub const fn has(self, bits: Self) -> bool {
        self.0 & bits.0 == bits.0
    }

    /// Returns the state with `bits` set.
    #[must_use]
    pub const fn with(self, bits: Self) -> Self {
        Self(self.0 | bits.0)
    }

    /// Returns the state with `bits` cleared.
    #[must_use]
    pub const fn without(self, bits: Self) -> Self {
        Self(self.0 & !bits.0)
    }

    /// Returns the state masked to `bits`.
    #[must_use]
    pub const fn only(self, bits: Self) -> Self {
        Self(self.0 & bits.0)
    }
}

/// The actor or partner information of an LACPDU.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Participant {
    pub system: System,
    /// The aggregation key. Ports of one system with the same key may be aggregated.
    pub key: u16,
    pub port: Port,
    pub state: State,
}

impl Participant {
    /// Whether both are the same port with the same key, whatever their state.
    pub fn is_same_port(&self, other: &Self) -> bool {
        (self.system, self.key, self.port) == (other.system, other.key, other.port)
    }

    fn read(payload: &[u8], offset: usize) -> Option<Self> {
        Some(Self {
            system: System {
                priority: u16_at(payload, offset + 2)?,
                mac: MacAddr::new(array(payload, offset + 4)?),
            },
            key: u16_at(payload, offset + 10)?,
            port: Port {
                priority: u16_at(payload, offset + 12)?,
                number: u16_at(payload, offset + 14)?,
            },
            state: State(*payload.get(offset + 16)?),
        })
    }

    fn write(&self, kind: u8, out: &mut Vec<u8>) {
        out.extend([kind, PARTICIPANT_LEN]);
        out.extend(self.system.priority.to_be_bytes());
        out.extend(self.system.mac.octets());
        for field in [self.key, self.port.priority, self.port.number] {
            out.extend(field.to_be_bytes());
        }
        out.extend([self.state.0, 0, 0, 0]);
    }
}

/// Number of consecutive PDUs that may be missed from a sender that is about to restart: an extension of `SONiC`, with
/// version [`VERSION_RETRY`]. The default is 3, as in IEEE 802.1AX clause 6.4.4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryCounts {
    /// The count for the actor's PDUs.
    pub actor: u8,
    /// The count for the partner's PDUs.
    pub partner: u8,
}

/// A link aggregation control PDU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lacpdu {
    /// The PDU's version, as received.
    pub version: u8,
    /// The sender's information about itself.
    pub actor: Participant,
    /// The sender's information about its partner.
    pub partner: Participant,
    /// Maximum time for which the sender holds a frame before delivery, in tens of microseconds; 0 if not given.
    pub collector_max_delay: u16,
    /// The retry counts, if the PDU has them.
    pub retry: Option<RetryCounts>,
}

impl Lacpdu {
    /// A PDU of version 1.
    pub const fn new(actor: Participant, partner: Participant) -> Self {
        Self { version: VERSION, actor, partner, collector_max_delay: 0, retry: None }
    }

    fn parse(payload: &[u8]) -> Result<Self, SlowError> {
        let participant = |offset: usize| {
            expect_len(payload, offset, PARTICIPANT_LEN)?;
            Participant::read(payload, offset).ok_or(too_short(payload))
        };
        let mut pdu = Self::new(participant(2)?, participant(22)?);
        pdu.version = payload.get(1).copied().unwrap_or_default();
        pdu.read_extra_tlvs(payload)?;
        Ok(pdu)
    }

    /// Parses the TLVs after the actor and partner, up to a terminator or the end.
    fn read_extra_tlvs(&mut self, payload: &[u8]) -> Result<(), SlowError> {
        let mut offset = EXTRA_TLVS_OFFSET;
        let (mut actor, mut partner) = (None, None);
        while let Some([kind, len]) = array::<2>(payload, offset) {
            let retries = self.version == VERSION_RETRY;
            match kind {
                TLV_END => {
                    expect_len(payload, offset, 0)?;
                    break;
                }
                TLV_COLLECTOR => {
                    expect_len(payload, offset, COLLECTOR_LEN)?;
                    self.collector_max_delay = u16_at(payload, offset + 2).unwrap_or_default();
                }
                TLV_ACTOR_RETRY | TLV_PARTNER_RETRY if retries => {
                    expect_len(payload, offset, RETRY_LEN)?;
                    let count = payload.get(offset + 2).copied();
                    *if kind == TLV_ACTOR_RETRY { &mut actor } else { &mut partner } = count;
                }
                _ => {}
            }
            // A TLV's length includes its type and length fields, and must end within the PDU.
            if len < 2 || offset + usize::from(len) > payload.len() {
                return Err(SlowError::TlvLength { kind, len });
            }
            offset += usize::from(len);
        }
        self.retry = actor.zip(partner).map(|(actor, partner)| RetryCounts { actor, partner });
        Ok(())
    }

    /// Builds the frame. `source` must be the port's own MAC, never the system's, so that a looped-back link can be
    /// recognized.
    pub fn frame(&self, source: MacAddr) -> Vec<u8> {
        let mut payload = Vec::with_capacity(PAYLOAD_LEN);
        payload.extend([SUBTYPE_LACP, self.version]);
        self.actor.write(TLV_ACTOR, &mut payload);
        self.partner.write(TLV_PARTNER, &mut payload);
        payload.extend([TLV_COLLECTOR, COLLECTOR_LEN]);
        payload.extend(self.collector_max_delay.to_be_bytes());
        payload.extend([0; 12]);
        if let Some(retry) = self.retry {
            payload.extend([TLV_ACTOR_RETRY, RETRY_LEN, retry.actor, 0]);
            payload.extend([TLV_PARTNER_RETRY, RETRY_LEN, retry.partner, 0]);
        }
        finish(source, payload)
    }
}

/// The type of a marker PDU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkerKind {
    /// Requests a response after all previously sent frames have been delivered.
    Request,
    /// The response to a marker request.
    Response,
}

/// A marker PDU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// Request or response.
    pub kind: MarkerKind,
    /// The requester's port number.
    pub port: u16,
    /// The requester's system MAC.
    pub system: MacAddr,
    /// The requester's transaction ID, which matches a response to its request.
    pub transaction: u32,
}

impl Marker {
    fn parse(payload: &[u8]) -> Result<Self, SlowError> {
        if payload.get(3) != Some(&MARKER_LEN_MISREAD) {
            expect_len(payload, 2, MARKER_LEN)?;
        }
        let kind = match payload.get(2) {
            Some(1) => MarkerKind::Request,
            Some(2) => MarkerKind::Response,
            other => return Err(SlowError::Marker { kind: other.copied().unwrap_or_default() }),
        };
        let read = || {
            Some(Self {
                kind,
                port: u16_at(payload, 4)?,
                system: MacAddr::new(array(payload, 6)?),
                transaction: u32_at(payload, 12)?,
            })
        };
        read().ok_or(too_short(payload))
    }

    /// Returns the response to a request; `None` if this is already a response.
    pub fn response(self) -> Option<Self> {
        (self.kind == MarkerKind::Request).then_some(Self { kind: MarkerKind::Response, ..self })
    }

    /// Builds the frame from a port with the MAC `source`.
    pub fn frame(&self, source: MacAddr) -> Vec<u8> {
        let kind = match self.kind {
            MarkerKind::Request => 1,
            MarkerKind::Response => 2,
        };
        let mut payload = Vec::with_capacity(PAYLOAD_LEN);
        payload.extend([SUBTYPE_MARKER, VERSION, kind, MARKER_LEN]);
        payload.extend(self.port.to_be_bytes());
        payload.extend(self.system.octets());
        payload.extend(self.transaction.to_be_bytes());
        finish(source, payload)
    }
}

/// A slow-protocol PDU that link aggregation handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowPdu {
    /// An LACPDU (subtype 1).
    Lacp(Lacpdu),
    /// A marker PDU (subtype 2).
    Marker(Marker),
}

/// Errors from parsing a slow-protocol frame. Except for [`Self::Unaddressed`], the frame is a malformed PDU or another
/// slow protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SlowError {
    /// The frame has another destination or `EtherType`, or a tag with a VID.
    #[error("not a slow protocol: wrong destination, wrong EtherType, or VLAN-tagged")]
    Unaddressed,
    /// Ethernet OAM, which is not supported.
    #[error("Ethernet OAM, which is not in use")]
    Oam,
    /// Any other unsupported subtype.
    #[error("slow protocol with subtype {subtype}, which is not in use")]
    Subtype { subtype: u8 },
    /// The payload is shorter than [`PAYLOAD_LEN`] bytes.
    #[error("{len} bytes, expected at least {PAYLOAD_LEN}")]
    TooShort {
        /// Payload length in bytes.
        len: usize,
    },
    /// A TLV has the wrong length for its type, or extends past the PDU.
    #[error("TLV {kind} has the length {len}")]
    TlvLength {
        /// The TLV's type.
        kind: u8,
        /// The TLV's length field.
        len: u8,
    },
    /// A marker PDU that is neither a request nor a response.
    #[error("marker TLV {kind} is neither a request nor a response")]
    Marker {
        /// The TLV's type.
        kind: u8,
    },
}

/// Parses a slow-protocol frame. A tag with VID 0 counts as untagged (forwarding rule 2.5).
pub fn parse(frame: &[u8], header: &Header) -> Result<SlowPdu, SlowError> {
    let tagged = header.outer_vid_raw().is_some_and(|vid| vid != 0) || header.inner.is_some();
    if header.destination != reserved::SLOW_PROTOCOLS
        || header.type_or_length != ETHER_TYPE
        || tagged
    {
        return Err(SlowError::Unaddressed);
    }
    let payload = frame.get(header.payload_offset()..).unwrap_or_default();
    match payload.first().copied() {
        Some(SUBTYPE_OAM) => return Err(SlowError::Oam),
        Some(SUBTYPE_LACP | SUBTYPE_MARKER) | None => {}
        Some(subtype) => return Err(SlowError::Subtype { subtype }),
    }
    if payload.len() < PAYLOAD_LEN {
        return Err(too_short(payload));
    }
    if payload.first() == Some(&SUBTYPE_MARKER) {
        return Marker::parse(payload).map(SlowPdu::Marker);
    }
    Lacpdu::parse(payload).map(SlowPdu::Lacp)
}

const fn too_short(payload: &[u8]) -> SlowError {
    SlowError::TooShort { len: payload.len() }
}

/// Checks that the TLV at `offset` has the length `expected`.
fn expect_len(payload: &[u8], offset: usize, expected: u8) -> Result<(), SlowError> {
    let [kind, len] = array(payload, offset).ok_or(too_short(payload))?;
    if len == expected { Ok(()) } else { Err(SlowError::TlvLength { kind, len }) }
}

/// Pads the payload with zeros, which include the terminator, and builds the frame.
fn finish(source: MacAddr, mut payload: Vec<u8>) -> Vec<u8> {
    payload.resize(PAYLOAD_LEN, 0);
    ethernet::build(reserved::SLOW_PROTOCOLS, source, &[], ETHER_TYPE, &payload)
}
