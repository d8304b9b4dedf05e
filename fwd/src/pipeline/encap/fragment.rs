//! Rule F10: a frame that exceeds its tunnel's MTU is encapsulated whole, and the outer packet is fragmented.
//!
//! This runs only where the frame would otherwise be dropped, so frames that fit pay nothing. Fragments share the TX
//! buffers and lease checks of other frames.

use bridge_model::catalog::reason::DropReason;
use bridge_model::topology::Fragmentation;
use bridge_model::types::{Fid, InterfaceId};
use wire::ethernet::{Header, MIN_FRAME_LEN};
use wire::fragment::{self, IPV6_FRAGMENT_HEADER_LEN, MAX_FRAGMENTS, Part};
use wire::inner::InnerIp;
use wire::ip::{IPV4_HEADER_LEN, IPV6_HEADER_LEN};
use wire::tunnel::{Mark, VNI_OF_HOSTS};

use super::headers::{Route, padded_len};
use super::udp_checksum::compute_scalar;
use super::{clamp_mtu, flow_of};
use crate::frame::{BURST, Frame, FrameBurst, Io};
use crate::image::{BridgePortImage, Image, PeerImage};
use crate::pipeline::egress::{Egress, Outgoing};

/// Maximum packets per second that one worker fragments, and likewise reassembles. Each costs a copy or two, so this
/// leaves most of the worker's time for other frames.
pub(in crate::pipeline) const PACKETS_PER_SECOND: u64 = 50_000;

const _: () = assert!(MAX_FRAGMENTS <= BURST, "the fragments of a packet are held in one burst");

/// The fragmentation plan for one frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fragmenter<'i> {
    pub(crate) peer: &'i PeerImage,
    vni: u32,
    pop: usize,
    /// Bytes of the outer packet behind its IP header.
    payload_len: usize,
    /// Bytes of the outer IP header.
    header_len: usize,
    /// Length of the extension header added to each fragment: the IPv6 Fragment header, or 0 for IPv4.
    extension_len: usize,
}

impl<'i> Fragmenter<'i> {
    /// Plans the fragments of a frame that exceeds the MTU of `to` after popping `pop` bytes of tags. Returns `None` if
    /// it may not be fragmented.
    #[cold]
    pub(crate) fn of(
        image: &'i Image,
        frame: &[u8],
        pop: usize,
        to: &BridgePortImage,
    ) -> Option<Self> {
        let (peer, vni) = image.peer(to)?;
        let is_group = frame.first()? & 1 != 0;
        // Skipping `pop` bytes puts the `EtherType` at its untagged offset.
        let ip = InnerIp::of(frame.get(pop..)?);
        let is_allowed = match peer.fragmentation {
            Fragmentation::Off => false,
            // Rule PW4: the switches take a pseudowire for a cable, which carries every frame.
            _ if vni == VNI_OF_HOSTS => true,
            Fragmentation::Auto => ip.is_some_and(|ip| !ip.dont_fragment),
            Fragmentation::All => is_group || ip.is_none_or(|ip| !ip.dont_fragment),
        };
        let (header_len, extension_len) = if peer.is_ipv4 {
            (IPV4_HEADER_LEN, 0)
        } else {
            (IPV6_HEADER_LEN, IPV6_FRAGMENT_HEADER_LEN)
        };
        let payload_len = padded_len(frame.len(), pop) + usize::from(peer.overhead) - header_len;
        let fragmenter = Self { peer, vni, pop, payload_len, header_len, extension_len };
        (is_allowed && fragmenter.parts().next().is_some()).then_some(fragmenter)
    }

    /// Returns the payload range of each fragment, in order.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Part> + use<> {
        let room = usize::from(self.peer.mtu).saturating_sub(self.header_len + self.extension_len);
        fragment::parts(self.payload_len, room).into_iter().flatten()
    }

    /// Encapsulates the frame without an MTU check, and returns the egress interface.
    pub(crate) fn encapsulate<F: Frame>(
        &self,
        image: &Image,
        frame: &mut F,
        fid: Fid,
        mark: Mark,
        to: &BridgePortImage,
    ) -> Result<InterfaceId, DropReason> {
        let route = Route::find(self.peer, flow_of(frame, self.pop), 0)?;
        let clamp = clamp_mtu(image, fid, to);
        // A device cannot offload the checksum of a fragmented datagram.
        let is_done = route.encapsulate(frame, self.pop, self.vni, mark, clamp, compute_scalar);
        is_done.then_some(route.interface).ok_or(DropReason::NoBuffer)
    }

    /// Cuts an [encapsulated](Self::encapsulate) frame down to one fragment. Returns `None` if there is no headroom.
    pub(crate) fn make_fragment<F: Frame>(
        &self,
        frame: &mut F,
        identification: u32,
        part: Part,
    ) -> Option<()> {
        let ip_at = Header::parse(frame.bytes()).ok()?.payload_offset();
        let payload_at = ip_at + self.header_len + self.extension_len;
        frame.prepend(self.extension_len).then_some(())?;
        let bytes = frame.bytes_mut().get_mut(..payload_at + part.end)?;
        bytes.copy_within(self.extension_len..payload_at, 0);
        bytes.copy_within(payload_at + part.start.., payload_at);
        fragment::write_header(bytes.get_mut(ip_at..payload_at)?, identification, part);
        frame.truncate(payload_at + part.end - part.start);
        frame.pad_to(MIN_FRAME_LEN);
        Some(())
    }
}

impl<F: Frame> Egress<F> {
    /// Sends a frame in fragments: all of them, or none.
    #[cold]
    #[inline(never)]
    pub(super) fn fragment<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        mut frame: F,
        fragmenter: &Fragmenter<'_>,
        out: &Outgoing<'_>,
    ) {
        let now = out.ingress.now;
        let mut copies = FrameBurst::new();
        match self.make_fragments(io, &mut frame, &mut copies, fragmenter, out) {
            Ok(interface) => {
                self.counters.count_copies(copies.len() as u64);
                for fragment in copies.drain(..).chain([frame]) {
                    self.queue_for(io, fragment, out.to, interface, now);
                }
            }
            Err(reason) => {
                io.release(&mut copies);
                self.drop(io, frame, reason, out.ingress.origin(out.rx_meta).for_egress(out.to));
            }
        }
    }

    /// Encapsulates and fragments a frame. Leaves the last fragment in `frame` and the earlier ones in `copies`.
    fn make_fragments<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &mut F,
        copies: &mut FrameBurst<F>,
        fragmenter: &Fragmenter<'_>,
        out: &Outgoing<'_>,
    ) -> Result<InterfaceId, DropReason> {
        let now = out.ingress.now;
        if !self.fragment_limit.take(now) {
            return Err(DropReason::FragmentLimit);
        }
        let interface =
            fragmenter.encapsulate(out.image, frame, out.class.word.fid(), out.mark(), out.to)?;
        let identification = fragmenter.peer.state.take_identification();
        for part in fragmenter.parts() {
            let kept = if part.is_last {
                fragmenter.make_fragment(frame, identification, part)
            } else {
                let copy = io.copy(frame).or_else(|| self.flush_and_copy(io, frame, now));
                copy.and_then(|mut copy| {
                    fragmenter.make_fragment(&mut copy, identification, part)?;
                    copies.try_push(copy).ok()
                })
            };
            kept.ok_or(DropReason::NoBuffer)?;
        }
        Ok(interface)
    }
}
