//! An in-memory port that receives the frames that it sends.

use arrayvec::ArrayVec;
use rte_rs::direct::{BATCH, Port, Reader, Writer};

use crate::template::Template;

/// Distance between buffers: an odd number of cache lines, which spreads them over the cache sets.
const STRIDE: usize = (Template::ROOM_MAX.div_ceil(64) | 1) * 64;

/// A loopback port that holds one batch of frames.
#[derive(Debug)]
pub struct LoopBack {
    memory: Box<[u8]>,
    lens: ArrayVec<usize, BATCH>,
}

impl Default for LoopBack {
    fn default() -> Self {
        Self { memory: vec![0; BATCH * STRIDE].into(), lens: ArrayVec::new() }
    }
}

impl Port for LoopBack {
    fn send(&mut self, most: usize, room: u16, write: Writer<'_>) -> usize {
        let free =
            self.memory.as_chunks_mut::<STRIDE>().0.iter_mut().skip(self.lens.len()).take(most);
        let mut buffers: ArrayVec<&mut [u8], BATCH> =
            free.filter_map(|buffer| buffer.get_mut(..room.into())).collect();
        write(&mut buffers);
        self.lens.extend(buffers.iter().map(|frame| frame.len()));
        buffers.len()
    }

    fn receive(&mut self, read: Reader<'_>) -> usize {
        let frames = self.memory.as_chunks::<STRIDE>().0.iter().zip(self.lens.drain(..));
        let frames: ArrayVec<&[u8], BATCH> =
            frames.filter_map(|(buffer, len)| buffer.get(..len)).collect();
        read(&frames);
        frames.len()
    }
}
