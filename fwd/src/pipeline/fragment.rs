//! Rule F10: a frame that is too long for its tunnel is wrapped whole, and the outer packet is cut.
//!
//! It begins where the frame would be dropped, so frames that fit pay nothing. Fragments wait in the same
//! transmit bins as other frames, and leave under the same leases or not at all.

use bridge_model::catalog::reason::DropReason;
use bridge_model::topology::Fragmentation;
use bridge_model::types::{Fid, InterfaceId};
use wire::ethernet::{Header, MIN_FRAME_LEN};
use wire::fragment::{self, IPV6_FRAGMENT_HEADER_LEN, MAX_FRAGMENTS, Part};
use wire::inner::InnerIp;
use wire::ip::{IPV4_HEADER_LEN, IPV6_HEADER_LEN};
use wire::tunnel::Mark;

use super::egress::{Egress, Outgoing};
use super::encap::{Flow, Way, encapsulate, padded};
use crate::frame::{BURST, Frame, FrameBurst, Io};
use crate::image::{Image, MemberImage, PeerImage};

/// Packets that one worker fragments in a second, at most, and that it reassembles. Each costs a copy
/// or two, so this leaves the worker most of its time for other frames.
pub(super) const PACKETS_PER_SECOND: u64 = 50_000;

const _: () = assert!(MAX_FRAGMENTS <= BURST, "the fragments of a packet are held in one burst");

/// How one frame is sent in fragments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cut<'i> {
    pub(crate) peer: &'i PeerImage,
    vni: u32,
    pop: usize,
    /// Bytes of the outer packet behind its IP header.
    payload_len: usize,
    /// Bytes of the outer IP header.
    header_len: usize,
    /// Bytes of the header that each fragment gets in addition.
    extension_len: usize,
}

impl<'i> Cut<'i> {
    /// Of a frame that is too long for `to` without its `pop` octets of tags. `None` if it may not be
    /// fragmented.
    #[cold]
    pub(crate) fn of(image: &'i Image, frame: &[u8], pop: usize, to: &MemberImage) -> Option<Self> {
        let (peer, vni) = image.peer(to)?;
        let is_group = frame.first()? & 1 != 0;
        // Seen from here, the tags that come off are the end of the addresses.
        let ip = InnerIp::of(frame.get(pop..)?);
        let is_allowed = match peer.fragmentation {
            Fragmentation::Off => false,
            Fragmentation::Auto => ip.is_some_and(|ip| !ip.dont_fragment),
            Fragmentation::All => is_group || ip.is_none_or(|ip| !ip.dont_fragment),
        };
        let (header_len, extension_len) = if peer.is_ipv4 {
            (IPV4_HEADER_LEN, 0)
        } else {
            (IPV6_HEADER_LEN, IPV6_FRAGMENT_HEADER_LEN)
        };
        let payload_len = padded(frame.len(), pop) + usize::from(peer.overhead) - header_len;
        let cut = Self { peer, vni, pop, payload_len, header_len, extension_len };
        (is_allowed && cut.parts().next().is_some()).then_some(cut)
    }

    /// What each fragment carries, in order.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Part> + use<> {
        let room = usize::from(self.peer.mtu).saturating_sub(self.header_len + self.extension_len);
        fragment::parts(self.payload_len, room).into_iter().flatten()
    }

    /// Wraps the frame as if it fitted, and says which device it leaves by.
    pub(crate) fn wrap<F: Frame>(
        &self,
        image: &Image,
        frame: &mut F,
        (fid, mark): (Fid, Mark),
        to: &MemberImage,
    ) -> Result<InterfaceId, DropReason> {
        frame.pad_to(padded(frame.octets(), self.pop) + self.pop);
        let way = Way::find(self.peer, Flow::of(frame.bytes(), self.pop), 0)?;
        let clamp = to.push.clamps().then(|| image.fid(fid).clamp_mtu);
        let key = self.peer.key(self.vni, mark);
        // A device cannot sum a datagram that it gets in parts.
        let is_wrapped = encapsulate(frame, self.pop, (self.peer, key), &way, clamp, || false);
        is_wrapped.then_some(way.path.interface).ok_or(DropReason::NoBuffer)
    }

    /// Makes one fragment of a [wrapped](Self::wrap) frame. `None` if there is no headroom.
    pub(crate) fn keep<F: Frame>(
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
        cut: &Cut<'_>,
        out: &Outgoing<'_>,
    ) {
        let now = out.ingress.now;
        let mut copies = FrameBurst::new();
        match self.cut_up(io, (&mut frame, &mut copies), cut, out) {
            Ok(interface) => {
                self.counters.copied(copies.len() as u64);
                for fragment in copies.drain(..).chain([frame]) {
                    self.queue_for(io, fragment, out.to, interface, now);
                }
            }
            Err(reason) => {
                io.release(&mut copies);
                self.drop(io, frame, reason, out.ingress.origin(out.shape).at(out.to));
            }
        }
    }

    /// Leaves the last fragment in `frame`, and those before it in `copies`.
    fn cut_up<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        (frame, copies): (&mut F, &mut FrameBurst<F>),
        cut: &Cut<'_>,
        out: &Outgoing<'_>,
    ) -> Result<InterfaceId, DropReason> {
        let now = out.ingress.now;
        if !self.fragmenting.take(now) {
            return Err(DropReason::FragmentLimit);
        }
        let interface = cut.wrap(out.image, frame, (out.class.word.fid(), out.mark()), out.to)?;
        let identification = cut.peer.cell.take_identification();
        for part in cut.parts() {
            let kept = if part.is_last {
                cut.keep(frame, identification, part)
            } else {
                let copy = io.copy(frame).or_else(|| self.copy_after_sending(io, frame, now));
                copy.and_then(|mut copy| {
                    cut.keep(&mut copy, identification, part)?;
                    copies.try_push(copy).ok()
                })
            };
            kept.ok_or(DropReason::NoBuffer)?;
        }
        Ok(interface)
    }
}
