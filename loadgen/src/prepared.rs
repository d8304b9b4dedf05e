//! Prebuilt frames, one per flow: sending one only copies it and writes a sequence number and a check value.

use std::mem;

use rte_rs::direct::Access;

use crate::flow::Flows;
use crate::inner::Inner;
use crate::probe::{Probe, Unnumbered};
use crate::template::{BLOCK, Shape};

/// Maximum number of prebuilt frames. More would exceed the L2 cache, and building each frame is then faster.
pub const FLOWS_MAX: u32 = 2048;

/// Prebuilt frames of one length, at most two blocks each.
#[derive(Clone, Debug)]
pub struct Prepared {
    /// The frames in flow order, each padded to whole blocks.
    frames: Vec<u8>,
    probes: Vec<Unnumbered>,
    len: usize,
    /// Offset of the probe in each frame.
    probe: usize,
}

impl Prepared {
    /// Stores `frames`, which differ only in their flow. Returns `None` if they are too long.
    pub fn new(frames: impl Iterator<Item = Vec<u8>>, shape: Shape) -> Option<Self> {
        let mut all = Self { frames: Vec::new(), probes: Vec::new(), len: 0, probe: 0 };
        for mut frame in frames {
            all.len = Some(frame.len()).filter(|len| *len <= 2 * BLOCK)?;
            let addresses = frame.get(shape.start()..)?.first_chunk()?;
            let (header, packet) = frame.split_at_checked(shape.network())?;
            let stripped = Inner::strip(u16::from_be_bytes(*header.last_chunk()?), packet)?;
            let decoded = Probe::decode(addresses, stripped.digest, stripped.data.first_chunk()?)?;
            all.probe = shape.network() + stripped.header_len;
            all.probes.push(decoded.unnumbered(addresses, stripped.digest));
            frame.resize(all.len.next_multiple_of(BLOCK), 0);
            all.frames.extend(frame);
        }
        Some(all)
    }

    /// Writes frames with sequence numbers from `first` on, and shortens each buffer to its frame.
    pub fn fill(&self, buffers: &mut [&mut [u8]], flows: &mut Flows, first: u64) {
        if self.len <= BLOCK {
            self.copy::<BLOCK>(buffers, flows, first);
        } else {
            self.copy::<{ 2 * BLOCK }>(buffers, flows, first);
        }
    }

    #[inline(never)]
    fn copy<const LEN: usize>(&self, buffers: &mut [&mut [u8]], flows: &mut Flows, first: u64) {
        let (frames, _) = self.frames.as_chunks::<LEN>();
        // These bounds always hold; stating them lets the compiler remove the checks from the loop.
        let (len, at) = (self.len.min(LEN), self.probe.min(LEN - Probe::LEN));
        let Some(probes) = self.probes.get(..frames.len()) else { return };
        let mut sequence = first;
        for index in 0..buffers.len() {
            Access::Write.look_ahead(buffers, index);
            let buffer = &mut buffers[index];
            let flow = flows.next_index(sequence) as usize;
            if let Some(slot) = mem::take(buffer).first_chunk_mut::<LEN>()
                && let Some(frame) = frames.get(flow)
            {
                *slot = *frame;
                if let Some(wire) = slot[at..].first_chunk_mut() {
                    probes[flow].number(wire, sequence);
                }
                *buffer = &mut slot[..len];
            }
            sequence = sequence.wrapping_add(1);
        }
    }
}
