//! Generates the frames of one stream.

use std::mem;

use rte_rs::direct::{Access, BATCH};

use crate::flow::{Flow, Flows, Tagging};
use crate::pace::Pacer;
use crate::prepared::{FLOWS_MAX, Prepared};
use crate::probe::Probe;
use crate::profile::Stream;
use crate::share::Share;
use crate::tally::Tally;
use crate::template::{BLOCK, Patch, Shape, Template};
use crate::tunnel::Kind;

/// The I/G bit of a MAC's first byte: a group address, which is invalid as a source.
const GROUP: u64 = 1 << 40;
const BROADCAST: u64 = 0xffff_ffff_ffff;
/// The VID that IEEE 802.1Q reserves, which no frame may carry.
const RESERVED_VID: u32 = 4095;
/// Distance in frames at which a third block is prefetched.
const THIRD_BLOCK_AHEAD: usize = 12;

/// The sending end of a stream.
#[derive(Debug)]
pub struct Source {
    stream: u8,
    run: u8,
    sends: Tagging,
    templates: Vec<Template>,
    next_template: usize,
    has_third_block: bool,
    flows: Flows,
    broadcast: Share,
    malformed: Share,
    payloads: Share,
    /// Whether the stream has no rate, no broadcasts and no malformed frames.
    is_plain: bool,
    /// Prebuilt frames, for a plain stream with few flows and one short length.
    prepared: Option<Prepared>,
    room: u16,
    pacer: Pacer,
    /// Number of frames still to generate.
    left: u64,
    sequence: u64,
    malformed_made: u64,
}

impl Source {
    /// Creates the source of stream number `index`, which generates at most `frames`.
    pub fn new(stream: &Stream, index: u8, run: u8, frames: u64, ticks_per_second: u64) -> Self {
        // Both lists advance with each frame. Shifting the protocols in each round pairs each with every length.
        let round = |shift| {
            let inners = stream.inners.iter().cycle().skip(shift);
            let pairs = stream.frame_lens.iter().zip(inners);
            pairs.map(|(len, inner)| Template::new(usize::from(*len), stream.sends, *inner))
        };
        let templates: Vec<Template> = (0..stream.inners.len()).flat_map(round).collect();
        let source = Self {
            prepared: None,
            stream: index,
            run,
            sends: stream.sends,
            room: templates.iter().map(Template::room).max().unwrap_or_default(),
            has_third_block: templates.iter().any(Template::has_third_block),
            templates,
            next_template: 0,
            flows: stream.flows(),
            broadcast: Share::new(stream.broadcast),
            malformed: Share::new(stream.malformed),
            payloads: Share::new(stream.payloads),
            is_plain: stream.rate.is_none() && stream.broadcast == 0.0 && stream.malformed == 0.0,
            pacer: Pacer::new(stream.rate, ticks_per_second),
            left: frames,
            sequence: 0,
            malformed_made: 0,
        };
        Self { prepared: source.prepare(), ..source }
    }

    fn prepare(&self) -> Option<Prepared> {
        let ([template], shape) = (&self.templates[..], Shape::of(self.sends)) else { return None };
        if !self.is_plain || self.flows.count() > FLOWS_MAX {
            return None;
        }
        let frame = |flow| template.to_frame(&self.patch(self.flows.get(flow), 0));
        Prepared::new((0..self.flows.count()).map(frame), shape, template.has_checksum())
    }

    /// The send counts, with the frames that were due before `end` and not sent.
    pub fn tally(&self, end: u64) -> Tally {
        Tally {
            sent: self.sequence,
            malformed_sent: self.malformed_made,
            unsent: self.pacer.behind(end).min(self.left),
            ..Tally::default()
        }
    }

    /// Whether all frames have been generated.
    pub const fn is_done(&self) -> bool {
        self.left == 0
    }

    /// Returns the number of frames that are due at `now`, up to a batch.
    #[inline]
    pub fn due(&self, now: u64) -> usize {
        self.pacer.due(now, usize::try_from(self.left).map_or(BATCH, |left| left.min(BATCH)))
    }

    /// The required buffer length in bytes.
    pub const fn room(&self) -> u16 {
        self.room
    }

    /// Writes a frame that is due into each buffer, and shortens the buffer to it.
    #[inline(never)]
    pub fn fill(&mut self, buffers: &mut [&mut [u8]], now: u64) {
        self.left -= buffers.len() as u64;
        if let Some(prepared) = &self.prepared {
            prepared.fill(buffers, &mut self.flows, self.sequence);
            self.sequence += buffers.len() as u64;
            return;
        }
        if self.is_plain {
            self.fill_by_shape(buffers, now, Self::plain);
        } else {
            self.fill_by_shape(buffers, now, Self::next);
        }
    }

    /// Selects the loop that is compiled for the stream's shape.
    #[inline(never)]
    fn fill_by_shape(
        &mut self,
        buffers: &mut [&mut [u8]],
        now: u64,
        next: impl Fn(&mut Self, u64) -> Patch,
    ) {
        const VXLAN: Shape = Shape::Tunnelled(Kind::Vxlan);
        const VXLAN6: Shape = Shape::Tunnelled(Kind::Vxlan6);
        match Shape::of(self.sends) {
            Shape::Untagged => self.fill_with(Shape::Untagged, buffers, now, next),
            Shape::Tagged => self.fill_with(Shape::Tagged, buffers, now, next),
            VXLAN => self.fill_with(VXLAN, buffers, now, next),
            VXLAN6 => self.fill_with(VXLAN6, buffers, now, next),
            shape @ Shape::Tunnelled(Kind::Gre) => self.fill_with(shape, buffers, now, next),
        }
    }

    #[inline(always)]
    fn fill_with(
        &mut self,
        shape: Shape,
        buffers: &mut [&mut [u8]],
        now: u64,
        next: impl Fn(&mut Self, u64) -> Patch,
    ) {
        for index in 0..buffers.len() {
            Access::Write.look_ahead(buffers, index);
            if self.has_third_block
                && let Some(later) = buffers.get(index + THIRD_BLOCK_AHEAD)
                && let Some(block) = later.get(2 * BLOCK..3 * BLOCK)
            {
                Access::Write.fetch(block);
            }
            let buffer = &mut buffers[index];
            let patch = next(self, now);
            if self.next_template >= self.templates.len() {
                self.next_template = 0;
            }
            let Some(template) = self.templates.get(self.next_template) else { return };
            self.next_template += 1;
            let frame = template.write(shape, mem::take(buffer), &patch, || self.payloads.hit());
            *buffer = frame.unwrap_or_default();
        }
    }

    #[inline(always)]
    fn plain(&mut self, stamp: u64) -> Patch {
        let flow = self.flows.take(self.sequence);
        let patch = self.patch(flow, stamp);
        self.sequence += 1;
        patch
    }

    #[inline(always)]
    const fn patch(&self, Flow { source, destination, lane }: Flow, stamp: u64) -> Patch {
        let Self { run, stream, sequence, .. } = *self;
        let probe =
            Probe { run, stream, lane, data_len: 0, sequence, stamp: Probe::to_stamp(stamp) };
        Patch { destination, source, number: self.sends.number(lane), probe }
    }

    #[inline(always)]
    fn next(&mut self, now: u64) -> Patch {
        let stamp = self.pacer.take(now);
        let patch = self.plain(stamp);
        if self.malformed.hit() {
            // A malformed frame does not consume a sequence number.
            self.sequence -= 1;
            self.malformed_made += 1;
            let is_tagged = matches!(self.sends, Tagging::Tagged { .. });
            return make_malformed(patch, is_tagged && self.malformed_made.is_multiple_of(2));
        }
        let destination = if self.broadcast.hit() { BROADCAST } else { patch.destination };
        Patch { destination, ..patch }
    }
}

/// Makes a frame malformed, with the reserved VID or a group source address, so that no bridge may forward it.
fn make_malformed(patch: Patch, by_vid: bool) -> Patch {
    let probe = Probe { lane: Probe::MALFORMED, ..patch.probe };
    if by_vid {
        Patch { number: Some(RESERVED_VID), probe, ..patch }
    } else {
        Patch { source: patch.source | GROUP, probe, ..patch }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::profile::Profile;

    #[test]
    fn prebuilt_frames_equal_individually_built_ones() {
        let tunnel =
            "vlan = '5-9'\n[tunnels.a]\nkind = 'vxlan'\nlocal = '192.0.2.1'\nremote = '192.0.2.2'";
        let checksums = format!("inner = 'ipv4'\n{tunnel}\nudp_checksum = 'computed'");
        for keys in [
            "octets = 60",
            "vlan = '5-9'\norder = 'random'",
            "octets = 128",
            "inner = 'ipv4'",
            tunnel,
            &checksums,
        ] {
            let text = format!(
                "interfaces.a.kind = 'ring'\n[streams.s]\nfrom = 'a'\nto = 'a'\nstations = 9\n{keys}"
            );
            let profile = Profile::parse(&text, Path::new("/run/generator"), "auto").unwrap();
            let [mut quick, mut slow] =
                [(); 2].map(|()| Source::new(&profile.streams[0], 3, 7, 99, 1));
            assert!(slow.prepared.take().is_some());
            let batch = |source: &mut Source| {
                let mut memory = [[0xee; 128]; 7];
                let mut buffers = memory.each_mut().map(|buffer| &mut buffer[..]);
                source.fill(&mut buffers, 0);
                buffers.map(|frame| frame.to_vec())
            };
            for _ in 0..3 {
                assert_eq!(batch(&mut quick), batch(&mut slow), "{keys}");
            }
        }
    }
}
