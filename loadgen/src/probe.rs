//! The test header (probe) that follows a frame's `EtherType`, which the sink verifies.

/// Local experimental `EtherType` (IEEE 802, clause 9.2.3), which ordinary traffic does not use.
pub const ETHER_TYPE: u16 = 0x88b5;

/// The identity and time stamp of a frame. Encoded in little-endian order, because sender and receiver are one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The run number, so that frames left in a queue by an earlier run are not counted.
    pub run: u16,
    /// The index of the stream.
    pub stream: u16,
    /// The index of the VLAN within the stream, or [`Probe::MALFORMED`].
    pub lane: u16,
    /// Bytes from the start of the probe to the end of the payload, possibly with the flag [`Probe::HOLLOW`].
    pub data_len: u16,
    /// The frame's sequence number in the stream: consecutive, from 0.
    pub sequence: u64,
    /// The frame's due time, in ticks since the start of the run.
    pub stamp: u64,
}

impl Probe {
    /// Encoded length in bytes.
    pub const LEN: usize = 28;
    /// The `lane` of a malformed frame, which no bridge may forward.
    pub const MALFORMED: u16 = u16::MAX;
    /// Flag in `data_len`: the payload was not written, and only its length is verified.
    pub const HOLLOW: u16 = 1 << 15;

    /// Encodes the probe, with a check value over it and the frame's two MACs.
    #[inline]
    pub fn encode(&self, addresses: &[u8; 12]) -> [u8; Self::LEN] {
        let mut wire = [0; Self::LEN];
        wire[..8].copy_from_slice(&self.head().to_le_bytes());
        wire[16..24].copy_from_slice(&self.stamp.to_le_bytes());
        self.unnumbered(addresses).number(&mut wire, self.sequence);
        wire
    }

    /// Precomputes the check value without the sequence number, for renumbering an encoded probe.
    #[inline]
    pub fn unnumbered(&self, addresses: &[u8; 12]) -> Unnumbered {
        Unnumbered::new(addresses, self.head(), self.stamp)
    }

    #[inline]
    fn head(&self) -> u64 {
        let Self { run, stream, lane, data_len, .. } = *self;
        u64::from(run) | u64::from(stream) << 16 | u64::from(lane) << 32 | u64::from(data_len) << 48
    }

    /// Decodes a probe. Returns `None` if it or the MACs were corrupted.
    #[inline]
    pub fn decode(addresses: &[u8; 12], wire: &[u8; Self::LEN]) -> Option<Self> {
        let (words, found) = wire.split_first_chunk::<24>()?;
        let (&[head, sequence, stamp], _) = words.as_chunks::<8>().0.split_first_chunk::<3>()?;
        let [head, sequence, stamp] = [head, sequence, stamp].map(u64::from_le_bytes);
        if found != Unnumbered::new(addresses, head, stamp).check(sequence).to_le_bytes() {
            return None;
        }
        let [run, stream, lane, data_len] = [0, 16, 32, 48].map(|shift| part(head, shift));
        Some(Self { run, stream, lane, data_len, sequence, stamp })
    }
}

#[inline]
#[expect(clippy::cast_possible_truncation, reason = "one quarter of the word")]
const fn part(word: u64, shift: u32) -> u16 {
    (word >> shift) as u16
}

/// A probe's partial check value, without the sequence number.
///
/// The check value is the upper half of a sum of products with odd factors. The products are independent, so the
/// processor computes them in parallel; changing one word always changes the sum.
#[derive(Clone, Copy, Debug)]
pub struct Unnumbered(u64);

impl Unnumbered {
    #[inline]
    fn new(addresses: &[u8; 12], head: u64, stamp: u64) -> Self {
        let front = addresses.first_chunk().map_or(0, |front| u64::from_le_bytes(*front));
        let back = u64::from(addresses.last_chunk().map_or(0, |back| u32::from_le_bytes(*back)));
        let sum = front
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .wrapping_add(back.wrapping_mul(0xc2b2_ae3d_27d4_eb4f))
            .wrapping_add(head.wrapping_mul(0x1656_67b1_9e37_79f9))
            .wrapping_add(stamp.wrapping_mul(0xc4ce_b9fe_1a85_ec53));
        Self(sum)
    }

    #[inline]
    const fn check(self, sequence: u64) -> u32 {
        (self.0.wrapping_add(sequence.wrapping_mul(0xff51_afd7_ed55_8ccd)) >> 32) as u32
    }

    /// Writes the sequence number and the check value into an encoded probe.
    #[inline]
    pub fn number(self, wire: &mut [u8; Probe::LEN], sequence: u64) {
        wire[8..16].copy_from_slice(&sequence.to_le_bytes());
        wire[24..].copy_from_slice(&self.check(sequence).to_le_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    prop_compose! {
        fn probes()(
            run: u16, stream: u16, lane: u16, data_len: u16, sequence: u64, stamp: u64
        ) -> Probe {
            Probe { run, stream, lane, data_len, sequence, stamp }
        }
    }

    proptest! {
        #[test]
        fn probe_round_trips(probe in probes(), addresses: [u8; 12]) {
            let wire = probe.encode(&addresses);
            prop_assert_eq!(Probe::decode(&addresses, &wire), Some(probe));
        }

        #[test]
        fn any_bit_flip_in_macs_or_probe_is_detected(probe in probes(), addresses: [u8; 12], bit in 0_usize..320) {
            let mut frame = [0; 12 + Probe::LEN];
            frame[..12].copy_from_slice(&addresses);
            frame[12..].copy_from_slice(&probe.encode(&addresses));
            frame[bit / 8] ^= 1 << (bit % 8);
            let (addresses, wire) = frame.split_first_chunk::<12>().unwrap();
            prop_assert_eq!(Probe::decode(addresses, wire.try_into().unwrap()), None);
        }
    }
}
