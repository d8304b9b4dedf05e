//! Prebuilt frames, one per flow: sending one only copies it, and writes a sequence number and the values that depend
//! on it.

use std::mem;

use rte_rs::direct::{Access, BATCH};

use crate::checksum::{self, sum};
use crate::flow::Flows;
use crate::inner::Inner;
use crate::probe::{Probe, Unnumbered};
use crate::template::{BLOCK, Shape};
use crate::tunnel::UDP_VXLAN_LEN;

/// Maximum number of prebuilt frames. More would exceed the L2 cache by far, and building each frame is then faster.
pub const FLOWS_MAX: u32 = 5000;
/// Distance in frames at which a prebuilt frame is prefetched.
const AHEAD: usize = 6;

/// Prebuilt frames of one length, at most two blocks each.
#[derive(Clone, Debug)]
pub struct Prepared {
    /// The frames in flow order, each padded to whole blocks.
    frames: Vec<u8>,
    /// For each frame, the partial check value of its probe and the partial sum of its UDP checksum.
    partial: Vec<(Unnumbered, u64)>,
    len: usize,
    /// Offset of the probe in each frame.
    probe: usize,
    /// Offset of the outer UDP checksum, if frames have one.
    checksum: Option<usize>,
}

impl Prepared {
    /// Stores `frames`, which differ only in their flow. Returns `None` if they are too long.
    pub fn new(
        frames: impl Iterator<Item = Vec<u8>>,
        shape: Shape,
        has_checksum: bool,
    ) -> Option<Self> {
        let checksum = has_checksum.then(|| shape.start() - UDP_VXLAN_LEN + 6);
        let mut all = Self { frames: Vec::new(), partial: Vec::new(), len: 0, probe: 0, checksum };
        for mut frame in frames {
            all.len = Some(frame.len()).filter(|len| *len <= 2 * BLOCK)?;
            let addresses = frame.get(shape.start()..)?.first_chunk()?;
            let (header, packet) = frame.split_at_checked(shape.network())?;
            let stripped = Inner::strip(u16::from_be_bytes(*header.last_chunk()?), packet)?;
            let decoded = Probe::decode(addresses, stripped.digest, stripped.data.first_chunk()?)?;
            let unnumbered = decoded.unnumbered(addresses, stripped.digest);
            all.probe = shape.network() + stripped.header_len;
            let mut udp_sum = 0;
            if let (Some(at), Shape::Tunnelled(kind)) = (checksum, shape) {
                frame.get_mut(at..at + 2)?.fill(0);
                frame.get_mut(all.probe + Probe::NUMBER..all.probe + Probe::LEN)?.fill(0);
                let datagram_len = all.len - shape.start() + UDP_VXLAN_LEN;
                udp_sum = checksum::udp_sum(frame.get(kind.source_offset()..)?, datagram_len);
            }
            all.partial.push((unnumbered, udp_sum));
            frame.resize(all.len.next_multiple_of(BLOCK), 0);
            all.frames.extend(frame);
        }
        Some(all)
    }

    /// Writes frames with sequence numbers from `first` on, and shortens each buffer to its frame.
    pub fn fill(&self, buffers: &mut [&mut [u8]], flows: &mut Flows, first: u64) {
        let mut indices = [0; BATCH + AHEAD];
        for (index, sequence) in indices.iter_mut().zip(first..).take(buffers.len()) {
            *index = flows.next_index(sequence);
        }
        if self.len <= BLOCK {
            self.copy::<BLOCK>(buffers, &indices, first);
        } else {
            self.copy::<{ 2 * BLOCK }>(buffers, &indices, first);
        }
    }

    #[inline(never)]
    fn copy<const LEN: usize>(
        &self,
        buffers: &mut [&mut [u8]],
        flows: &[u32; BATCH + AHEAD],
        first: u64,
    ) {
        let (frames, _) = self.frames.as_chunks::<LEN>();
        // These bounds always hold; stating them lets the compiler remove the checks from the loop.
        let (len, at) = (self.len.min(LEN), self.probe.min(LEN - Probe::LEN));
        let checksum = self.checksum.map(|at| at.min(LEN - 2));
        let Some(partial) = self.partial.get(..frames.len()) else { return };
        for index in 0..buffers.len().min(BATCH) {
            Access::Write.look_ahead(buffers, index);
            if let Some(later) = frames.get(flows[index + AHEAD] as usize) {
                Access::Read.fetch(later);
            }
            let (buffer, flow) = (&mut buffers[index], flows[index] as usize);
            if let Some(slot) = mem::take(buffer).first_chunk_mut::<LEN>()
                && let Some(frame) = frames.get(flow)
            {
                *slot = *frame;
                if let Some(wire) = slot[at..].first_chunk_mut() {
                    let (unnumbered, udp_sum) = partial[flow];
                    unnumbered.number(wire, first + index as u64);
                    let field = checksum::udp_field(udp_sum + sum(&wire[Probe::NUMBER..]));
                    if let Some(at) = checksum {
                        slot[at..at + 2].copy_from_slice(&field);
                    }
                }
                *buffer = &mut slot[..len];
            }
        }
    }
}
