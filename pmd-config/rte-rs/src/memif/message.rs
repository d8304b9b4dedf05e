//! The messages on the socket: 128 bytes each, packed, in the host's byte order.

/// The only protocol version: major 2, minor 0.
pub(super) const VERSION: u16 = 0x0200;
/// The interface mode for Ethernet frames.
pub(super) const ETHERNET: u8 = 0;

/// The name of this end, which peers display.
const NAME: &str = "sluice";
const NAME_LEN: usize = 32;
const SECRET_LEN: usize = 24;
const REASON_LEN: usize = 96;

const ACK: u16 = 1;
const HELLO: u16 = 2;
const INIT: u16 = 3;
const ADD_REGION: u16 = 4;
const ADD_RING: u16 = 5;
const CONNECT: u16 = 6;
const CONNECTED: u16 = 7;
const DISCONNECT: u16 = 8;

/// The direction in which a ring carries frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From server to client.
    ToClient,
    /// From client to server.
    ToServer,
}

/// The limits that a server announces in its `Hello`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The oldest and the newest supported version.
    pub versions: [u16; 2],
    /// The highest index of a region.
    pub last_region: u16,
    /// The highest index of a ring to the client.
    pub last_to_client: u16,
    /// The highest index of a ring to the server.
    pub last_to_server: u16,
    /// Log2 of the maximum number of slots per ring.
    pub log2_slots: u8,
}

/// Identity, location and size of a ring, as sent in `AddRing`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RingInfo {
    pub direction: Direction,
    /// Index among the rings of the same direction.
    pub index: u16,
    /// Index of the region that holds the ring.
    pub region: u16,
    /// Offset in bytes from the start of the region.
    pub offset: u32,
    /// Log2 of the number of slots.
    pub log2_slots: u8,
    /// Length of the private header, an extension that no known peer uses.
    pub private_len: u16,
}

/// A control message. The name and secret fields are omitted, because this implementation ignores them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// The server has accepted the last message.
    Ack,
    /// The server's greeting.
    Hello(Limits),
    /// The client selects a link.
    Init {
        /// The client's protocol version.
        version: u16,
        /// The link's ID on the socket.
        id: u32,
        /// Interface mode; 0 is Ethernet.
        mode: u8,
    },
    /// The client shares a memory region, whose file descriptor accompanies the message.
    AddRegion {
        /// Region index, starting at 0.
        index: u16,
        /// Region length in bytes.
        len: u64,
    },
    /// The client adds a ring. Comes with the `eventfd` that wakes its receiver.
    AddRing(RingInfo),
    /// The client has added all its regions and rings.
    Connect,
    /// The server confirms that the link is up.
    Connected,
    /// Either side ends the link, for this reason. A parsed reason is printable ASCII.
    Disconnect(String),
}

impl Message {
    /// Length of every message in bytes.
    pub const LEN: usize = 128;

    /// Parses a message. Returns `None` if the length or the type is wrong.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let mut fields = Fields((bytes.len() == Self::LEN).then_some(bytes)?);
        Some(match fields.u16()? {
            ACK => Self::Ack,
            HELLO => {
                fields.take::<NAME_LEN>()?;
                Self::Hello(Limits {
                    versions: [fields.u16()?, fields.u16()?],
                    last_region: fields.u16()?,
                    last_to_client: fields.u16()?,
                    last_to_server: fields.u16()?,
                    log2_slots: fields.u8()?,
                })
            }
            INIT => Self::Init { version: fields.u16()?, id: fields.u32()?, mode: fields.u8()? },
            ADD_REGION => {
                Self::AddRegion { index: fields.u16()?, len: u64::from_ne_bytes(fields.take()?) }
            }
            ADD_RING => Self::AddRing(RingInfo {
                direction: match fields.u16()? & 1 {
                    0 => Direction::ToClient,
                    _ => Direction::ToServer,
                },
                index: fields.u16()?,
                region: fields.u16()?,
                offset: fields.u32()?,
                log2_slots: fields.u8()?,
                private_len: fields.u16()?,
            }),
            CONNECT => Self::Connect,
            CONNECTED => Self::Connected,
            DISCONNECT => {
                let _code = fields.u32()?;
                let reason = fields.take::<{ REASON_LEN - 1 }>()?.into_iter();
                let shown = |byte| if matches!(byte, b' '..=b'~') { char::from(byte) } else { '?' };
                Self::Disconnect(reason.take_while(|byte| *byte != 0).map(shown).collect())
            }
            _ => return None,
        })
    }

    /// Serializes the message. A long disconnect reason is truncated.
    pub fn to_bytes(&self) -> [u8; Self::LEN] {
        let name = text::<NAME_LEN>(NAME);
        match self {
            Self::Ack => join(ACK, &[]),
            Self::Hello(limits) => {
                let Limits { versions, last_region, last_to_client, last_to_server, .. } = *limits;
                let words = [versions[0], versions[1], last_region, last_to_client, last_to_server];
                let words = words.map(u16::to_ne_bytes);
                join(HELLO, &[&name, words.as_flattened(), &[limits.log2_slots]])
            }
            Self::Init { version, id, mode } => {
                let (version, id) = (version.to_ne_bytes(), id.to_ne_bytes());
                join(INIT, &[&version, &id, &[*mode], &[0; SECRET_LEN], &name])
            }
            Self::AddRegion { index, len } => {
                join(ADD_REGION, &[&index.to_ne_bytes(), &len.to_ne_bytes()])
            }
            Self::AddRing(ring) => {
                let flags = u16::from(ring.direction == Direction::ToServer);
                let words = [flags, ring.index, ring.region].map(u16::to_ne_bytes);
                let (offset, private) = (ring.offset.to_ne_bytes(), ring.private_len.to_ne_bytes());
                join(ADD_RING, &[words.as_flattened(), &offset, &[ring.log2_slots], &private])
            }
            Self::Connect => join(CONNECT, &[&name]),
            Self::Connected => join(CONNECTED, &[&name]),
            Self::Disconnect(reason) => join(DISCONNECT, &[&[0; 4], &text::<REASON_LEN>(reason)]),
        }
    }
}

/// A reader over the remaining bytes of a message.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*field)
    }

    fn u8(&mut self) -> Option<u8> {
        self.take().map(u8::from_ne_bytes)
    }

    fn u16(&mut self) -> Option<u16> {
        self.take().map(u16::from_ne_bytes)
    }

    fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_ne_bytes)
    }
}

fn join(kind: u16, fields: &[&[u8]]) -> [u8; Message::LEN] {
    padded(kind.to_ne_bytes().into_iter().chain(fields.concat()))
}

/// A C string in a field of `N` bytes.
fn text<const N: usize>(text: &str) -> [u8; N] {
    padded(text.bytes().take(N - 1))
}

fn padded<const N: usize>(mut bytes: impl Iterator<Item = u8>) -> [u8; N] {
    std::array::from_fn(|_| bytes.next().unwrap_or_default())
}
