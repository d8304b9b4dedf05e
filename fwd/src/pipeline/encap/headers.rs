//! VXLAN and GRE headers. Bursts, flooded copies, fragments and traces all get theirs from [`Route::push_headers`].
//!
//! The image holds a header template for every path to a peer. Only the per-frame fields are filled in: next hop MAC,
//! lengths, flow entropy (UDP source port or flow label, and the path), VNI and mark, copied DSCP and ECN, and
//! checksums. The `wire` crate defines the format, and tests compare the two.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each format")]

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, MAX_TAGS, MIN_FRAME_LEN, TAG_LEN};
use wire::inner::source_port;
use wire::ip::{IPV4_HEADER_LEN, IPV6_HEADER_LEN};
use wire::tunnel::{Mark, VXLAN_FLAG_VNI};

use super::flow::Flow;
use super::mss_clamp::clamp_mss;
use crate::checksum::{fold, sum};
use crate::frame::Frame;
use crate::image::{Format, PathImage, PeerImage};
use crate::mac::Scalar;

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

/// Sums a payload for [`Route::push_headers`] where speed does not matter and no device may help.
#[expect(clippy::unnecessary_wraps, reason = "the signature that the caller needs")]
pub(super) fn sum_in_software(payload: &[u8]) -> Option<u64> {
    Some(sum(Scalar, payload))
}

/// The way of one frame to a peer, resolved without modifying the frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Route<'p> {
    pub(super) peer: &'p PeerImage,
    pub(super) path: &'p PathImage,
    /// The path's interface, or the member of its LAG.
    pub(super) interface: InterfaceId,
    /// The next hop's address in the low 48 bits.
    next_hop: u64,
    flow: Flow,
}

impl<'p> Route<'p> {
    /// Selects the path and interface for `flow`. `len` is the frame's length after popping tags.
    #[inline(always)]
    pub(super) fn find(peer: &'p PeerImage, flow: Flow, len: usize) -> Result<Self, DropReason> {
        let first = peer.path_index(flow.hash);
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
        let interface = path.egress(flow.hash).ok_or(DropReason::TxLinkDown)?;
        Ok(Self { peer, path, interface, next_hop, flow })
    }

    /// Pads and encapsulates one frame, and clamps its TCP MSS to an MTU of `clamp`. The other arguments and the result
    /// are those of [`push_headers`](Self::push_headers).
    #[inline(always)]
    pub(super) fn encapsulate<F: Frame>(
        &self,
        frame: &mut F,
        pop: usize,
        key: (u32, Mark),
        clamp: Option<u16>,
        sum_payload: impl FnOnce(&[u8]) -> Option<u64>,
    ) -> bool {
        pad(frame, pop);
        let is_done = self.path.format.specialise(
            #[inline(always)]
            |format| self.push_headers(format, frame, pop, key, sum_payload),
        );
        if let Some(mtu) = clamp.filter(|_| is_done) {
            clamp_inner_mss(frame, self.path.format, mtu);
        }
        is_done
    }

    /// Replaces `pop` bytes of tags with the outer headers. `format` is the path's, as a
    /// [constant](Format::specialise). Returns false and changes nothing if there is no headroom.
    ///
    /// If the packet needs a UDP checksum, `sum_payload` gets the frame from its `EtherType` on. It returns the [`sum`]
    /// of those bytes, or `None` to leave the checksum to the device.
    #[inline(always)]
    pub(super) fn push_headers<F: Frame>(
        &self,
        format: Format,
        frame: &mut F,
        pop: usize,
        (vni, mark): (u32, Mark),
        sum_payload: impl FnOnce(&[u8]) -> Option<u64>,
    ) -> bool {
        let (peer, end) = (self.peer, format.header_len());
        #[expect(clippy::cast_possible_truncation, reason = "no buffer holds 64 KiB")]
        let inner_len = (frame.pkt_len() - pop) as u16;
        if !frame.prepend(end - pop) {
            return false;
        }
        let Some((head, payload)) = frame.bytes_mut().split_at_mut_checked(end + ADDRESSES_LEN)
        else {
            return true;
        };
        // Move the MAC addresses over the popped tags.
        let Some(&addresses) = head.get(end - pop..).and_then(<[u8]>::first_chunk) else {
            return true;
        };
        put::<ADDRESSES_LEN>(head, end, addresses);
        self.put_ethernet_and_ip(format, head, inner_len);
        let mark = u32::from(peer.mark(mark).0);
        if !format.is_vxlan() {
            put(head, end - 4, (mark << 24 | vni).to_be_bytes());
            return true;
        }
        let (port, len, key) =
            (source_port(self.flow.hash), inner_len.wrapping_add(UDP_AND_VXLAN), vni << 8 | mark);
        put(head, end - 16, port.to_be_bytes());
        put(head, end - 12, len.to_be_bytes());
        put(head, end - 10, [0, 0, VXLAN_FLAG_VNI, 0]);
        put(head, end - 6, [0, 0]);
        put(head, end - 4, key.to_be_bytes());
        if !peer.udp_checksum {
            return true;
        }
        if let Some(payload) = sum_payload(payload) {
            // The length is in the pseudo header too.
            let headers = u64::from(peer.udp_sum) + u64::from(key) + u64::from(port);
            let headers = headers + 2 * u64::from(len);
            put(head, end - 10, udp_checksum(headers, addresses, payload));
        } else {
            put(head, end - 10, fold(u64::from(peer.pseudo_sum) + u64::from(len)).to_be_bytes());
            let ip_len = if format.is_ipv4() { IPV4_HEADER_LEN } else { IPV6_HEADER_LEN };
            frame.offload_checksum(format.ip_offset(), ip_len);
        }
        true
    }

    /// Writes the template, the next hop's MAC and the per-frame fields of the IP header.
    #[inline(always)]
    fn put_ethernet_and_ip(&self, format: Format, head: &mut [u8], inner_len: u16) {
        let (ip, range) = (format.ip_offset(), format.template_range());
        put(head, 0, (self.next_hop << 16).to_be_bytes());
        if let (Some(template), Some(target)) =
            (self.path.template.get(..range.len()), head.get_mut(range))
        {
            target.copy_from_slice(template);
        }
        let payload_len = inner_len.wrapping_add(if format.is_vxlan() { UDP_AND_VXLAN } else { 8 });
        let copied = self.peer.copied_class;
        if format.is_ipv4() {
            let len = payload_len.wrapping_add(20);
            let mut checksum = add_to_checksum(self.path.ip_checksum, len);
            if copied != 0
                && let Some(byte) = head.get_mut(ip + 1)
            {
                *byte |= self.flow.class & copied;
                checksum = add_to_checksum(checksum, (self.flow.class & copied).into());
            }
            put(head, ip + 2, len.to_be_bytes());
            put(head, ip + 10, checksum.to_be_bytes());
        } else {
            if copied != 0
                && let Some([first, second]) = head.get_mut(ip..ip + 2)
            {
                *first |= (self.flow.class & copied) >> 4;
                *second |= (self.flow.class & copied) << 4;
            }
            // The upper 4 bits of the flow label are 0.
            put(head, ip + 2, self.flow.hash.to_be_bytes());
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

/// Clamps the TCP MSS of an encapsulated frame. The outer UDP checksum stays correct, because the TCP checksum changes
/// by the opposite amount.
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

/// Returns the UDP checksum field. `headers` sums big-endian words, and `payload` little-endian ones.
#[inline(always)]
fn udp_checksum(headers: u64, addresses: [u8; ADDRESSES_LEN], payload: u64) -> [u8; 2] {
    let (words, _) = addresses.as_chunks();
    let addresses: u64 = words.iter().map(|word| u64::from(u32::from_le_bytes(*word))).sum();
    // In one's complement arithmetic, multiplying by 256 swaps the bytes (RFC 1071 section 2(B)). Inverting before the
    // fold yields 0xffff instead of 0, which would mean "no checksum".
    fold(!((headers << 8) + addresses + payload)).to_le_bytes()
}

/// Completes the UDP checksum of headers that were [written](Route::push_headers) with a payload sum of 0.
#[inline(always)]
pub(super) fn add_payload_sum(head: &mut [u8], format: Format, payload: u64) {
    if let Some(field) = head.get_mut(format.header_len() - 10..).and_then(<[u8]>::first_chunk_mut)
    {
        *field = fold(!(u64::from(!u16::from_le_bytes(*field)) + payload)).to_le_bytes();
    }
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
