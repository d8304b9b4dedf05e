//! VXLAN and GRE headers. Bursts, flooded copies, fragments and traces all get theirs from [`Route::push_headers`].
//!
//! The image holds a header template for every path to a peer. Only the per-frame fields are filled in: next hop MAC,
//! lengths, flow entropy (UDP source port or flow label, and the path), VNI and mark, copied DSCP and ECN, and the
//! IPv4 checksum. The `wire` crate defines the format, and tests compare the two.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each format")]

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, MAX_TAGS, MIN_FRAME_LEN, TAG_LEN};
use wire::inner::source_port;
use wire::tunnel::{Mark, VXLAN_FLAG_VNI};

use super::flow::Flow;
use super::mss_clamp::clamp_mss;
use crate::frame::Frame;
use crate::image::{Format, PathImage, PeerImage};

/// Length of the UDP and VXLAN headers.
const UDP_AND_VXLAN: u16 = 8 + 8;

/// Returns the length of a frame of `len` bytes after popping `pop` bytes of tags and padding.
#[inline]
pub(super) const fn padded_len(len: usize, pop: usize) -> usize {
    let rest = len.saturating_sub(pop);
    if pop > 0 && rest < MIN_FRAME_LEN { MIN_FRAME_LEN } else { rest }
}

/// Pads a frame that would be too short after popping `pop` bytes of tags. As elsewhere, a frame without tailroom is
/// sent short.
#[inline(always)]
pub(super) fn pad<F: Frame>(frame: &mut F, pop: usize) {
    if pop > 0 && frame.pkt_len() < pop + MIN_FRAME_LEN {
        frame.pad_to(pop + MIN_FRAME_LEN);
    }
}

/// The way of one frame to a peer, resolved without modifying the frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Route<'p> {
    pub(super) path: &'p PathImage,
    /// The path's interface, or the member of its LAG.
    pub(super) interface: InterfaceId,
    /// A little-endian word that begins with the next hop's MAC.
    pub(super) next_hop: u64,
    pub(super) flow: Flow,
}

impl<'p> Route<'p> {
    /// Selects the path and interface for `flow`. `len` is the frame's length after popping tags.
    #[inline(always)]
    pub(super) fn find(peer: &'p PeerImage, flow: Flow, len: usize) -> Result<Self, DropReason> {
        let first = peer.path_index(flow.hash());
        let Some(path) = peer.paths.get(first) else { return Err(DropReason::TunnelNoRoute) };
        if len > usize::from(peer.max_frame) {
            return Err(DropReason::MtuExceeded);
        }
        let (path, next_hop) = if let Some(next_hop) = path.next_hop.address() {
            (path, next_hop)
        } else {
            std::hint::cold_path();
            next_usable(&peer.paths, first).ok_or(DropReason::NeighborUnresolved)?
        };
        let interface = path.egress(flow.hash()).ok_or(DropReason::TxLinkDown)?;
        Ok(Self { path, interface, next_hop, flow })
    }

    /// Pads and encapsulates one frame, and clamps its TCP MSS to an MTU of `clamp`. Calls `put_checksum` if the packet
    /// needs a UDP checksum. Returns false if there is no headroom.
    #[inline(always)]
    pub(super) fn encapsulate<F: Frame>(
        &self,
        frame: &mut F,
        pop: usize,
        vni: u32,
        mark: Mark,
        clamp: Option<u16>,
        put_checksum: impl FnOnce(&mut F, Format),
    ) -> bool {
        pad(frame, pop);
        let (format, len) = (self.path.format, frame.pkt_len() - pop);
        let is_done = format.specialise(
            #[inline(always)]
            |format| self.push_headers(format, frame, pop, len, || (vni, mark)),
        );
        if !is_done {
            return false;
        }
        if let Some(mtu) = clamp {
            clamp_inner_mss(frame, format, mtu);
        }
        if self.path.udp_checksum {
            put_checksum(frame, format);
        }
        true
    }

    /// Replaces `pop` bytes of tags with the outer headers, for a frame that has `len` bytes without those tags. The
    /// UDP checksum is left 0. Returns false and changes nothing if there is no headroom.
    ///
    /// `format` is the path's, as a [constant](Format::specialise). `key` returns the VNI and mark; it is called last,
    /// so that they occupy no registers until then.
    #[inline(always)]
    pub(super) fn push_headers<F: Frame>(
        &self,
        format: Format,
        frame: &mut F,
        pop: usize,
        len: usize,
        key: impl FnOnce() -> (u32, Mark),
    ) -> bool {
        let end = format.header_len();
        if !frame.prepend(end - pop) {
            return false;
        }
        let Some(head) = frame.bytes_mut().get_mut(..end + ADDRESSES_LEN) else { return true };
        // Move the MAC addresses over the popped tags.
        if let Some(&addresses) = head.get(end - pop..).and_then(<[u8]>::first_chunk) {
            put::<ADDRESSES_LEN>(head, end, addresses);
        }
        #[expect(clippy::cast_possible_truncation, reason = "no buffer holds 64 KiB")]
        let len = len as u16;
        self.put_ethernet_and_ip(format, head, len);
        if format.is_vxlan() {
            put(head, end - 16, source_port(self.flow.hash()).to_be_bytes());
            put(head, end - 12, len.wrapping_add(UDP_AND_VXLAN).to_be_bytes());
            put(head, end - 10, (u64::from(VXLAN_FLAG_VNI) << 16).to_le_bytes());
        }
        let (vni, mark) = key();
        let mark = u32::from(mark.0 & self.path.mark_mask);
        let key = if format.is_vxlan() { vni << 8 | mark } else { mark << 24 | vni };
        put(head, end - 4, key.to_be_bytes());
        true
    }

    /// Writes the template, the next hop's MAC and the per-frame fields of the IP header.
    #[inline(always)]
    fn put_ethernet_and_ip(&self, format: Format, head: &mut [u8], inner_len: u16) {
        let (ip, range) = (format.ip_offset(), format.template_range());
        put(head, 0, self.next_hop.to_le_bytes());
        if let (Some(template), Some(target)) =
            (self.path.template.get(..range.len()), head.get_mut(range))
        {
            target.copy_from_slice(template);
        }
        let payload_len = inner_len.wrapping_add(if format.is_vxlan() { UDP_AND_VXLAN } else { 8 });
        let copied = self.path.copied_class;
        if format.is_ipv4() {
            let len = payload_len.wrapping_add(20);
            let mut checksum = add_to_checksum(self.path.ip_checksum, len);
            if copied != 0
                && let Some(byte) = head.get_mut(ip + 1)
            {
                *byte |= self.flow.class() & copied;
                checksum = add_to_checksum(checksum, (self.flow.class() & copied).into());
            }
            put(head, ip + 2, len.to_be_bytes());
            put(head, ip + 10, checksum.to_be_bytes());
        } else {
            if copied != 0
                && let Some([first, second]) = head.get_mut(ip..ip + 2)
            {
                *first |= (self.flow.class() & copied) >> 4;
                *second |= (self.flow.class() & copied) << 4;
            }
            // The upper 4 bits of the flow label are 0.
            put(head, ip + 2, self.flow.hash().to_be_bytes());
            put(head, ip + 4, payload_len.to_be_bytes());
        }
    }
}

/// Returns the next path after `first` that can be used, and its next hop. Inlined, because a call would cost the
/// burst loop its registers.
#[inline(always)]
fn next_usable(paths: &[PathImage], first: usize) -> Option<(&PathImage, u64)> {
    let mut index = first;
    loop {
        index = if index + 1 < paths.len() { index + 1 } else { 0 };
        let path = paths.get(index).filter(|_| index != first)?;
        if let Some(next_hop) = path.next_hop.address() {
            return Some((path, next_hop));
        }
    }
}

/// Clamps the TCP MSS of an encapsulated frame.
#[inline(always)]
pub(super) fn clamp_inner_mss<F: Frame>(frame: &mut F, format: Format, mtu: u16) {
    if let Some(inner) = frame.bytes_mut().get_mut(format.header_len()..) {
        clamp_mss(inner, mtu);
    }
}

/// Writes bytes at a constant offset, so the bounds check is optimised away.
#[inline(always)]
fn put<const N: usize>(head: &mut [u8], at: usize, bytes: [u8; N]) {
    if let Some(slot) = head.get_mut(at..at + N) {
        slot.copy_from_slice(&bytes);
    }
}

/// Updates a checksum for a word that was 0 (RFC 1624 equation 4).
#[inline(always)]
fn add_to_checksum(checksum: u16, word: u16) -> u16 {
    let (checksum, borrow) = checksum.overflowing_sub(word);
    checksum.wrapping_sub(borrow.into())
}

/// Returns the layer 3 MTU, in bytes, to report to the sender of a frame for a peer. Tags that the frame keeps reduce
/// it.
pub(super) fn layer3_mtu(frame: &[u8], pop: usize, max_frame: u16) -> u16 {
    let tags = (ADDRESSES_LEN + pop..)
        .step_by(TAG_LEN)
        .take(MAX_TAGS)
        .take_while(|at| matches!(frame.get(*at..at + 2), Some([0x81, 0x00] | [0x88, 0xa8])))
        .count();
    let headers = HEADER_LEN + tags * TAG_LEN;
    max_frame.saturating_sub(u16::try_from(headers).unwrap_or(0))
}

#[cfg(test)]
mod tests;
