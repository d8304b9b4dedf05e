//! The test header (probe) that follows a frame's `EtherType` or UDP header, which the sink verifies.

/// Local experimental `EtherType` (IEEE 802, clause 9.2.3), which ordinary traffic does not use.
pub const ETHER_TYPE: u16 = 0x88b5;

/// A time stamp counts units of 64 ticks, so its 32 bits span more than a minute.
const STAMP_SHIFT: u32 = 6;

/// The identity and time stamp of a frame. Encoded in little-endian order, because sender and receiver are one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The run number, so that frames left in a queue by an earlier run are not counted.
    pub run: u8,
    /// The index of the stream.
    pub stream: u8,
    /// The index of the VLAN within the stream, or [`Probe::MALFORMED`].
    pub lane: u16,
    /// Bytes from the start of the probe to the end of the payload, possibly with the flag [`Probe::HOLLOW`].
    pub data_len: u16,
    /// The frame's sequence number in the stream: consecutive from 0, and 48 bits wide.
    pub sequence: u64,
    /// The frame's due time: see [`Probe::to_stamp`].
    pub stamp: u32,
}

impl Probe {
    /// Encoded length in bytes: the UDP payload of a minimum-length frame with IPv4.
    pub const LEN: usize = 18;
    /// Offset of the bytes that change with the sequence number.
    pub const NUMBER: usize = 8;
    /// The `lane` of a malformed frame, which no bridge may forward.
    pub const MALFORMED: u16 = u16::MAX;
    /// Flag in `data_len`: the payload was not written, and only its length is verified.
    pub const HOLLOW: u16 = 1 << 15;

    /// Converts ticks since the start of the run to a time stamp.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "time stamps wrap around")]
    pub const fn to_stamp(ticks: u64) -> u32 {
        (ticks >> STAMP_SHIFT) as u32
    }

    /// Returns the due time in ticks of a frame that arrives at `now`.
    #[inline]
    pub fn due(&self, now: u64) -> u64 {
        now.saturating_sub(u64::from(Self::to_stamp(now).wrapping_sub(self.stamp)) << STAMP_SHIFT)
    }

    /// Whether the payload was not written.
    #[inline]
    pub const fn is_hollow(&self) -> bool {
        self.data_len & Self::HOLLOW != 0
    }

    /// Encodes the probe, with a check value over it, the frame's two MACs and the `digest` of its IP and UDP headers.
    #[inline]
    pub fn encode(&self, addresses: &[u8; 12], digest: u64) -> [u8; Self::LEN] {
        let mut wire = [0; Self::LEN];
        wire[..8].copy_from_slice(&self.head().to_le_bytes());
        self.unnumbered(addresses, digest).number(&mut wire, self.sequence);
        wire
    }

    /// Precomputes the check value without the sequence number, for renumbering an encoded probe.
    #[inline]
    pub fn unnumbered(&self, addresses: &[u8; 12], digest: u64) -> Unnumbered {
        let origin = u16::from_le_bytes([self.run, self.stream]);
        Unnumbered { sum: partial_sum(addresses, digest, self.head()), origin }
    }

    #[inline]
    fn head(&self) -> u64 {
        u64::from(self.lane) | u64::from(self.data_len) << 16 | u64::from(self.stamp) << 32
    }

    /// Returns the fields of an encoded probe without verifying them.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "the fields of a word")]
    pub fn unchecked(wire: &[u8; Self::LEN]) -> Self {
        let [head, tail] = words(wire);
        Self {
            run: tail as u8,
            stream: (tail >> 8) as u8,
            lane: head as u16,
            data_len: (head >> 16) as u16,
            sequence: tail >> 16,
            stamp: (head >> 32) as u32,
        }
    }

    /// Decodes a probe. Returns `None` if it, the MACs or the headers were corrupted.
    #[inline]
    pub fn decode(addresses: &[u8; 12], digest: u64, wire: &[u8; Self::LEN]) -> Option<Self> {
        let [head, tail] = words(wire);
        let is_intact = wire[16..] == check(partial_sum(addresses, digest, head), tail);
        is_intact.then(|| Self::unchecked(wire))
    }
}

#[inline]
fn words(wire: &[u8; Probe::LEN]) -> [u64; 2] {
    let word = |at: usize| wire[at..].first_chunk().map_or(0, |word| u64::from_le_bytes(*word));
    [word(0), word(Probe::NUMBER)]
}

/// Returns the terms of the check value, except that of the probe's second word.
///
/// The check value is the top of a sum of products with odd factors. The products are independent, so the processor
/// computes them in parallel; changing one word always changes the sum.
#[inline]
fn partial_sum(addresses: &[u8; 12], digest: u64, head: u64) -> u64 {
    let front = addresses.first_chunk().map_or(0, |front| u64::from_le_bytes(*front));
    let back = u64::from(addresses.last_chunk().map_or(0, |back| u32::from_le_bytes(*back)));
    front
        .wrapping_mul(0x9e37_79b9_7f4a_7c15)
        .wrapping_add(back.wrapping_mul(0xc2b2_ae3d_27d4_eb4f))
        .wrapping_add(head.wrapping_mul(0x1656_67b1_9e37_79f9))
        .wrapping_add(digest.wrapping_mul(0xc4ce_b9fe_1a85_ec53))
}

#[inline]
const fn check(partial_sum: u64, tail: u64) -> [u8; 2] {
    let sum = partial_sum.wrapping_add(tail.wrapping_mul(0xff51_afd7_ed55_8ccd));
    ((sum >> 48) as u16).to_le_bytes()
}

/// A probe's partial check value, without the sequence number.
#[derive(Clone, Copy, Debug)]
pub struct Unnumbered {
    sum: u64,
    /// The run and the stream, which share a word with the sequence number.
    origin: u16,
}

impl Unnumbered {
    /// Writes the sequence number and the check value into an encoded probe.
    #[inline]
    pub fn number(self, wire: &mut [u8; Probe::LEN], sequence: u64) {
        let tail = u64::from(self.origin) | sequence << 16;
        wire[Probe::NUMBER..16].copy_from_slice(&tail.to_le_bytes());
        wire[16..].copy_from_slice(&check(self.sum, tail));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    prop_compose! {
        fn probes()(
            ids in any::<[u8; 2]>(), lane in any::<u16>(), data_len in any::<u16>(),
            sequence in 0_u64..1 << 48, stamp in any::<u32>()
        ) -> Probe {
            Probe { run: ids[0], stream: ids[1], lane, data_len, sequence, stamp }
        }
    }

    proptest! {
        #[test]
        fn probe_round_trips(probe in probes(), addresses: [u8; 12], digest: u64) {
            let wire = probe.encode(&addresses, digest);
            prop_assert_eq!(Probe::decode(&addresses, digest, &wire), Some(probe));
        }

        #[test]
        fn any_bit_flip_in_macs_or_probe_is_detected(probe in probes(), addresses: [u8; 12], bit in 0_usize..240) {
            let mut frame = [0; 12 + Probe::LEN];
            frame[..12].copy_from_slice(&addresses);
            frame[12..].copy_from_slice(&probe.encode(&addresses, 0));
            frame[bit / 8] ^= 1 << (bit % 8);
            let (addresses, wire) = frame.split_first_chunk::<12>().unwrap();
            prop_assert_eq!(Probe::decode(addresses, 0, wire.try_into().unwrap()), None);
        }

        #[test]
        fn due_time_survives_wrapping_of_the_stamp(probe in probes(), due in 0_u64..1 << 50, wait in 0_u64..1 << 37) {
            let probe = Probe { stamp: Probe::to_stamp(due), ..probe };
            prop_assert!(probe.due(due + wait).abs_diff(due) < 1 << STAMP_SHIFT);
        }
    }
}
