//! The two messages of trunk probing. Numbers are big endian, and names are hashed.
//!
//! A probe travels through the physical network, inside a [`wire::probe::Envelope`]:
//!
//! | bytes | field |
//! |---|---|
//! | 4, 1 | `SLTP`; version, 1 |
//! | 8 | the sending trunk |
//! | 8, 8 | the sender's run and round |
//! | 4, 2 | the lap; the VID |
//! | 16 | HMAC-SHA256 over all before it, first half |
//!
//! A report travels like a heartbeat:
//!
//! | bytes | field |
//! |---|---|
//! | 4, 1 | `SLTR`; version, 1 |
//! | 8, 8 | the sending and the receiving trunk |
//! | 8, 8 | the sender's run and round |
//! | 8, 8 | run and round of the receiver's last report |
//! | 1 | [`Hearing`]: 0 unsure, 1 yes, 2 no |
//! | 1 | flags: 1 receives, 2 sees floods, 4 withdrawn, 8 reads both bitmaps, 16 the signals are claims, 32 BPDUs have ceased, 64 unreached, 128 accused |
//! | 0, 512 or 1024 | [`VlanReport`]: a bit for each VID, least significant first, in up to two bitmaps. Set in the first: lacking; in the second: unheard; in both: withdrawn |
//! | 16 | HMAC-SHA256 over all before it, first half |

use bridge_model::compile::NameHash;
use bridge_model::key::{ClusterKey, TAG_LEN};
use bridge_model::topology::VlanSet;
use bridge_model::types::VlanId;
use wire::bytes::array;

use super::Signal;

const PROBE_HEAD: [u8; 5] = *b"SLTP\x01";
const PROBE_LEN: usize = 35;
const REPORT_HEAD: [u8; 5] = *b"SLTR\x01";
const REPORT_LEN: usize = 55;
const BITMAP_LEN: usize = 512;
const _: () = assert!(
    REPORT_LEN + 2 * BITMAP_LEN + TAG_LEN <= crate::heartbeat::MAX_LEN,
    "it is read into the buffer of a heartbeat"
);

const RECEIVES: u8 = 1;
const SEES_FLOODS: u8 = 2;
const WITHDRAWN: u8 = 4;
const BOTH_BITMAPS: u8 = 8;
const BY_CLAIMS: u8 = 16;
const LOST_BPDUS: u8 = 32;
const UNREACHED: u8 = 64;
const ACCUSED: u8 = 128;

/// Identifies the round in which a message was sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// Identifies the run of the sender's process; changes at each restart.
    pub run: u64,
    /// The number of the probing round within that run.
    pub round: u64,
}

/// A probe that a trunk sends into a VLAN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The hashed name of the sending trunk.
    pub trunk: NameHash,
    /// The round in which the probe was sent.
    pub stamp: Stamp,
    /// The sender's count of sweeps, incremented only after it has probed each of its VLANs.
    pub lap: u32,
    /// The VLAN in which the probe was sent.
    pub vid: VlanId,
}

/// Whether one trunk receives the probes of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hearing {
    /// Too few rounds have passed to tell whether the probes arrive.
    Unsure,
    /// The probes arrive.
    Yes,
    /// The probes are sent but do not arrive.
    No,
}

/// One trunk's observations of the path to another trunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the flags of the format")]
pub struct Evidence {
    /// Whether the other trunk's probes arrive.
    pub hearing: Hearing,
    /// The other trunk's probes do not arrive, but those of an end host or a third party do, so this trunk can receive.
    pub receives: bool,
    /// The other trunk may be deaf, and this trunk has received a flooded frame that should have reached both.
    pub sees_floods: bool,
    /// BPDUs have ceased. Some port of a cable always sends them, so this trunk cannot receive.
    pub has_lost_bpdus: bool,
    /// The trunk has heard neither the other nor an end host since it got carrier, and cannot yet tell whether claims should arrive.
    pub is_unreached: bool,
}

impl Evidence {
    /// Whether a flood at the other trunk would show that this one cannot receive.
    pub(super) fn may_be_deaf(self) -> bool {
        self.hearing == Hearing::No || self.is_unreached
    }
}

/// The report that one trunk sends to another in each round. It also proves that the round's probes were sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The sending trunk.
    pub from: NameHash,
    /// The receiving trunk.
    pub to: NameHash,
    /// The round in which the report was sent.
    pub stamp: Stamp,
    /// The stamp of the receiver's last report, so that a late or replayed report is ignored.
    pub echo: Stamp,
    /// The frames that the sender sends and expects in the VLANs.
    pub signal: Signal,
    /// The sender's observations of the path.
    pub evidence: Evidence,
    /// Whether the sending trunk is withdrawn, and so cannot take over any VLAN.
    pub is_withdrawn: bool,
    /// A finding is against the sender or one of its VLANs, so its signals clear no trunk that is accused too. Release
    /// 0.5.0 and earlier neither set nor read this.
    pub is_accused: bool,
    /// False for release 0.3.0 and earlier, which discard a report with unheard or withdrawn VLANs.
    pub reads_both_bitmaps: bool,
    /// The sender's observations of single VLANs.
    pub vlans: VlanReport,
}

/// The VLANs in which a path does not work. The sets are disjoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VlanReport {
    /// The receiver's signals do not arrive, and nothing shows why.
    pub unheard: VlanSet,
    /// Other frames show that the receiver's switch port lacks these.
    pub lacking: VlanSet,
    /// The sender has withdrawn these, and hands them over on request.
    pub withdrawn: VlanSet,
}

impl VlanReport {
    /// The VLANs in which the receiver may be at fault.
    pub(super) fn lost(&self) -> VlanSet {
        self.unheard.union(&self.lacking)
    }

    fn write(&self, bytes: &mut Vec<u8>) {
        let sets = [&self.lacking, &self.unheard].map(|vids| vids.union(&self.withdrawn));
        let count = sets.iter().rposition(|vids| !vids.is_empty()).map_or(0, |last| last + 1);
        for vids in &sets[..count] {
            let mut bitmap = [0; BITMAP_LEN];
            for (byte, bit) in vids.iter().map(bit_position) {
                bitmap[byte] |= bit;
            }
            bytes.extend(bitmap);
        }
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let (bitmaps @ ([] | [_] | [_, _]), []) = bytes.as_chunks::<BITMAP_LEN>() else {
            return None;
        };
        let vids = |bitmap: &[u8; BITMAP_LEN]| -> VlanSet {
            let is_set = |(byte, bit): (usize, u8)| bitmap[byte] & bit != 0;
            VlanId::all().filter(|vid| is_set(bit_position(*vid))).collect()
        };
        let [first, second] = [0, 1].map(|at| bitmaps.get(at).map_or_default(vids));
        Some(Self {
            unheard: second.difference(&first),
            lacking: first.difference(&second),
            withdrawn: first.intersection(&second),
        })
    }
}

impl Probe {
    /// Serializes and authenticates the probe as the body of a frame.
    pub fn seal(&self, key: &ClusterKey) -> Vec<u8> {
        let words = [self.trunk.0, self.stamp.run, self.stamp.round];
        let mut bytes = begin(PROBE_HEAD, &words);
        bytes.extend(self.lap.to_be_bytes());
        bytes.extend(self.vid.get().to_be_bytes());
        bytes.extend(key.tag(&bytes));
        bytes
    }

    /// Parses the body of a frame, which may be padded. Returns `None` unless it is a probe of this cluster.
    pub fn open(bytes: &[u8], key: &ClusterKey) -> Option<Self> {
        let body = verified(bytes.get(..PROBE_LEN + TAG_LEN)?, PROBE_HEAD, key)?;
        Some(Self {
            trunk: NameHash(word(body, 5)?),
            stamp: stamp(body, 13)?,
            lap: u32::from_be_bytes(array(body, 29)?),
            vid: VlanId::new(u16::from_be_bytes(array(body, 33)?)).ok()?,
        })
    }
}

impl Report {
    /// Serializes and authenticates the report as a datagram's payload.
    pub fn seal(&self, key: &ClusterKey) -> Vec<u8> {
        let Self { from, to, stamp, echo, evidence, .. } = self;
        let words = [from.0, to.0, stamp.run, stamp.round, echo.run, echo.round];
        let mut bytes = begin(REPORT_HEAD, &words);
        bytes.push(match evidence.hearing {
            Hearing::Unsure => 0,
            Hearing::Yes => 1,
            Hearing::No => 2,
        });
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        bytes.push(
            flag(evidence.receives, RECEIVES)
                | flag(evidence.sees_floods, SEES_FLOODS)
                | flag(evidence.has_lost_bpdus, LOST_BPDUS)
                | flag(evidence.is_unreached, UNREACHED)
                | flag(self.is_withdrawn, WITHDRAWN)
                | flag(self.is_accused, ACCUSED)
                | flag(self.reads_both_bitmaps, BOTH_BITMAPS)
                | flag(self.signal == Signal::Claims, BY_CLAIMS),
        );
        self.vlans.write(&mut bytes);
        bytes.extend(key.tag(&bytes));
        bytes
    }

    /// Parses a datagram's payload. Returns `None` unless it is a report of this cluster.
    pub fn open(bytes: &[u8], key: &ClusterKey) -> Option<Self> {
        let (body, bitmaps) = verified(bytes, REPORT_HEAD, key)?.split_at_checked(REPORT_LEN)?;
        let [hearing, flags] = array(body, 53)?;
        let evidence = Evidence {
            hearing: *[Hearing::Unsure, Hearing::Yes, Hearing::No].get(usize::from(hearing))?,
            receives: flags & RECEIVES != 0,
            sees_floods: flags & SEES_FLOODS != 0,
            has_lost_bpdus: flags & LOST_BPDUS != 0,
            is_unreached: flags & UNREACHED != 0,
        };
        Some(Self {
            from: NameHash(word(body, 5)?),
            to: NameHash(word(body, 13)?),
            stamp: stamp(body, 21)?,
            echo: stamp(body, 37)?,
            signal: if flags & BY_CLAIMS == 0 { Signal::Probes } else { Signal::Claims },
            evidence,
            is_withdrawn: flags & WITHDRAWN != 0,
            is_accused: flags & ACCUSED != 0,
            reads_both_bitmaps: flags & BOTH_BITMAPS != 0,
            vlans: VlanReport::read(bitmaps)?,
        })
    }
}

fn begin(head: [u8; 5], words: &[u64]) -> Vec<u8> {
    head.into_iter().chain(words.iter().flat_map(|word| word.to_be_bytes())).collect()
}

/// Verifies a message's header and tag, and returns the message without the tag.
fn verified<'a>(bytes: &'a [u8], head: [u8; 5], key: &ClusterKey) -> Option<&'a [u8]> {
    let (body, tag) = bytes.split_at_checked(bytes.len().checked_sub(TAG_LEN)?)?;
    (body.starts_with(&head) && key.verifies(body, tag)).then_some(body)
}

fn word(body: &[u8], at: usize) -> Option<u64> {
    array(body, at).map(u64::from_be_bytes)
}

fn stamp(body: &[u8], at: usize) -> Option<Stamp> {
    Some(Stamp { run: word(body, at)?, round: word(body, at + 8)? })
}

/// Returns the byte index and bit mask of a VID in the bitmap.
fn bit_position(vid: VlanId) -> (usize, u8) {
    (usize::from(vid.get() / 8), 1 << (vid.get() % 8))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that a message round-trips, and that `open` rejects a flipped bit, a truncation and a wrong key.
    fn check<T: std::fmt::Debug + PartialEq>(
        message: T,
        seal: fn(&T, &ClusterKey) -> Vec<u8>,
        open: fn(&[u8], &ClusterKey) -> Option<T>,
    ) {
        let key = ClusterKey::new([1; 32]);
        let sealed = seal(&message, &key);
        assert_eq!(open(&sealed, &key), Some(message));
        assert_eq!(open(&sealed, &ClusterKey::new([2; 32])), None);
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert_eq!(open(&changed, &key), None, "octet {at}");
            assert_eq!(open(&sealed[..at], &key), None, "{at} octets");
        }
    }

    #[test]
    fn probes_and_reports_round_trip_and_reject_tampering() {
        let [first, last] = [1, 4094].map(|vid| VlanId::new(vid).unwrap());
        let (stamp, echo) = (Stamp { run: 3, round: 4 }, Stamp { run: 5, round: 6 });
        check(Probe { trunk: NameHash(1), stamp, lap: 7, vid: last }, Probe::seal, Probe::open);
        for (hearing, receives, sets) in [
            (Hearing::Unsure, false, [vec![], vec![], vec![]]),
            (Hearing::Yes, false, [vec![], vec![first, last], vec![]]),
            (Hearing::No, true, [vec![first], vec![], vec![last]]),
        ] {
            let [unheard, lacking, withdrawn] = sets.map(VlanSet::from_iter);
            let report = Report {
                from: NameHash(1),
                to: NameHash(2),
                stamp,
                echo,
                evidence: Evidence {
                    hearing,
                    receives,
                    sees_floods: !receives,
                    has_lost_bpdus: receives,
                    is_unreached: hearing == Hearing::Unsure,
                },
                is_withdrawn: hearing == Hearing::Unsure,
                is_accused: hearing == Hearing::Yes,
                reads_both_bitmaps: receives,
                signal: if receives { Signal::Claims } else { Signal::Probes },
                vlans: VlanReport { unheard, lacking, withdrawn },
            };
            check(report, Report::seal, Report::open);
        }
    }
}
