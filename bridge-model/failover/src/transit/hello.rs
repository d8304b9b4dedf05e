//! The message between the two ends of a pseudowire. It travels as a host message, and numbers are big endian.
//!
//! | bytes | field |
//! |---|---|
//! | 4, 1 | `SLPW`; version, 1 |
//! | 1, 1, 1 | the label; the [`State`]; flags: 1 hears claims, 2 has had a BPDU |
//! | 8 | the hash of the sender's trunk |
//! | 8, 8 | the sender's run, and its time in microseconds |
//! | 8, 8 | run and time of the receiver's last hello |
//! | 512 | a bit for each active VID, least significant first |

use std::time::Duration;

use bridge_model::compile::NameHash;
use bridge_model::topology::VlanSet;
use bridge_model::types::VlanId;
use wire::bytes::array;

const MAGIC: [u8; 5] = *b"SLPW\x01";
const BITMAP_AT: usize = 48;
const BITMAP_LEN: usize = 512;

/// The state of one end, in the order in which it comes up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Drained,
    TrunkDown,
    Stalled,
    /// A cable passes frames in one direction only.
    OneWay,
    /// No BPDU comes from the switch.
    NoTree,
    /// The switch port has a new link, and does not forward yet.
    Settling,
    /// The end waits for the other.
    Ready,
    /// Only BPDUs cross, and each end decides which of them reach its switch.
    Listening,
    Forwarding,
}

impl State {
    const ALL: [Self; 9] = [
        Self::Drained,
        Self::TrunkDown,
        Self::Stalled,
        Self::OneWay,
        Self::NoTree,
        Self::Settling,
        Self::Ready,
        Self::Listening,
        Self::Forwarding,
    ];
}

/// An instant on the clock of one process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) run: u64,
    pub(super) time: Duration,
}

/// The periodic report of one end to the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    pub label: u8,
    pub state: State,
    /// The receiver's claims reach the sender through the switches.
    pub(super) hears_claims: bool,
    /// A BPDU has come through the pseudowire to the sender's switch since the last cut.
    pub(super) has_bpdu: bool,
    pub(super) trunk: NameHash,
    pub(super) stamp: Stamp,
    pub(super) echo: Stamp,
    /// The VLANs in which the sender's switch port has lately delivered data.
    pub(super) active: Box<VlanSet>,
}

impl Hello {
    pub fn to_bytes(&self) -> Vec<u8> {
        let flags = u8::from(self.hears_claims) | u8::from(self.has_bpdu) << 1;
        let mut bytes = [&MAGIC[..], &[self.label, self.state as u8, flags]].concat();
        bytes.extend(self.trunk.0.to_be_bytes());
        for Stamp { run, time } in [self.stamp, self.echo] {
            bytes.extend(run.to_be_bytes());
            bytes.extend(u64::try_from(time.as_micros()).unwrap_or(u64::MAX).to_be_bytes());
        }
        bytes.resize(BITMAP_AT + BITMAP_LEN, 0);
        for vid in self.active.iter().map(VlanId::get) {
            bytes[BITMAP_AT + usize::from(vid / 8)] |= 1 << (vid % 8);
        }
        bytes
    }

    /// Returns `None` for any other message. Further bytes and flags are ignored.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let [label, state, flags] = array(bytes.strip_prefix(&MAGIC)?, 0)?;
        let word = |at| array(bytes, at).map(u64::from_be_bytes);
        let stamp = |at| Some(Stamp { run: word(at)?, time: Duration::from_micros(word(at + 8)?) });
        let bitmap: [u8; BITMAP_LEN] = array(bytes, BITMAP_AT)?;
        let is_set = |vid: &VlanId| bitmap[usize::from(vid.get() / 8)] >> (vid.get() % 8) & 1 != 0;
        Some(Self {
            label,
            state: *State::ALL.get(usize::from(state))?,
            hears_claims: flags & 1 != 0,
            has_bpdu: flags & 2 != 0,
            trunk: NameHash(word(8)?),
            stamp: stamp(16)?,
            echo: stamp(32)?,
            active: Box::new(VlanId::all().filter(is_set).collect()),
        })
    }
}
