//! Stage 5 in bulk: encapsulation of known unicast frames.
//!
//! The common tunnel is VXLAN over IPv4, whose headers depend only on a frame's length and flow hash. Vector code
//! computes those fields for the burst, so each frame's headers take a few stores.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each change")]

use bridge_model::types::InterfaceId;
use wire::ethernet::{ADDRESSES_LEN, MIN_FRAME_LEN};
use wire::inner::source_port;
use wire::ip::IPV4_HEADER_LEN;

use super::encap_for_peer;
use super::headers::Flow;
use crate::counters::{PortSlot, TxMeta};
use crate::frame::Frame;
use crate::image::{Format, Image, PathImage, PeerImage};
use crate::pipeline::egress::len_u16;
use crate::pipeline::lanes::{Lanes, all_equal, for_lanes};
use crate::pipeline::parse::load_le64;
use crate::pipeline::rewrite::with_flows;
use crate::pipeline::scratch::Scratch;

const VXLAN_V4: usize = IPV4_HEADER_LEN + 16;
const UNTAGGED: usize = Format::VxlanV4.header_len();
const TAGGED: usize = Format::VxlanV4Tagged.header_len();

/// Encapsulates frames that have the same popped tags and MSS clamping as frame `first`. Returns those that are ready
/// to send.
#[inline(always)]
pub(in crate::pipeline) fn encap_burst<F: Frame>(
    image: &Image,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
    first: usize,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool + Copy,
) -> Lanes {
    let to = scratch.bridge_port(first).image();
    let plain = image.peer(&to).filter(|(peer, _)| peer.max_plain_frame > 0 && !to.push.clamps());
    let done = match (plain, scratch.rx_metas[first].pop()) {
        (Some((peer, _)), 0) => encap_vxlan_v4::<F, 0>(image, peer, frames, scratch, lanes),
        (Some((peer, _)), 4) => encap_vxlan_v4::<F, 4>(image, peer, frames, scratch, lanes),
        _ => Lanes::NONE,
    };
    if done == lanes {
        done
    } else {
        done | encap_each(image, frames, scratch, lanes - done, offloads)
    }
}

#[inline(never)]
fn encap_each<F: Frame>(
    image: &Image,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool + Copy,
) -> Lanes {
    lanes.retain(|index| {
        let Some(frame) = frames.get_mut(index) else { return false };
        let (to, class) = (scratch.bridge_port(index).image(), scratch.class(index).entry());
        let pop = scratch.rx_metas[index].pop();
        let flow = Flow::of(frame.bytes(), pop);
        let fid_mark = (class.word.fid(), class.mark);
        let Ok(egress_if) = encap_for_peer(image, frame, (pop, flow), fid_mark, &to, offloads)
        else {
            return false;
        };
        scratch.egress_ifs[index] = egress_if;
        scratch.tx_metas[index] = TxMeta::new(to.counters(), len_u16(frame));
        true
    })
}

/// The fast path for VXLAN over IPv4. `peer` is the peer of the first frame.
#[inline(always)]
fn encap_vxlan_v4<F: Frame, const POP: usize>(
    image: &Image,
    peer: &PeerImage,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
) -> Lanes {
    hash_flows::<F, POP>(frames, scratch, lanes);
    for_lanes(
        frames.len(),
        #[inline(always)]
        |index| {
            let packet = scratch.lens[index].wrapping_add((VXLAN_V4 - POP) as u64);
            let datagram = packet.wrapping_sub(IPV4_HEADER_LEN as u64);
            let port = source_port((scratch.flows[index] & 0xffff) as u16);
            let key = scratch.bridge_port(index).vxlan_word(scratch.class(index));
            let [lengths, udp, vxlan, ..] = &mut scratch.words;
            lengths[index] = packet.swap_bytes() >> 48;
            udp[index] = (u64::from(port) << 48 | (datagram & 0xffff) << 16).swap_bytes();
            vxlan[index] = key;
        },
    );
    // Until a frame is encapsulated, its egress interface number identifies its peer.
    match &*peer.paths {
        _ if image.underlay.has_lag => {
            encap_multipath::<F, POP, true>(&image.peers, frames, scratch, lanes)
        }
        [path] if all_equal(&scratch.egress_ifs, frames.len(), |egress_if| egress_if.0) => {
            match path.format {
                Format::VxlanV4 => {
                    encap_single_path::<F, POP, UNTAGGED>(peer, path, frames, scratch, lanes)
                }
                _ => encap_single_path::<F, POP, TAGGED>(peer, path, frames, scratch, lanes),
            }
        }
        _ => encap_multipath::<F, POP, false>(&image.peers, frames, scratch, lanes),
    }
}

#[inline(never)]
fn hash_flows<F: Frame, const POP: usize>(frames: &mut [F], scratch: &mut Scratch, lanes: Lanes) {
    with_flows::<F, POP>(frames, lanes, |index, frame, hash| {
        scratch.lens[index] = frame.pkt_len() as u64;
        scratch.flows[index] = hash.into();
        true
    });
}

#[inline(never)]
fn encap_single_path<F: Frame, const POP: usize, const LEN: usize>(
    peer: &PeerImage,
    path: &PathImage,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
) -> Lanes {
    let Some(next_hop) = path.next_hop.address() else { return Lanes::NONE };
    lanes.retain_with(
        frames,
        #[inline(always)]
        |index, frame| put_headers::<F, POP, LEN>(peer, (path, next_hop), frame, scratch, index),
    )
}

/// Selects a path for each frame and, with `HAS_LAG`, a member of the path's LAG.
#[inline(never)]
fn encap_multipath<F: Frame, const POP: usize, const HAS_LAG: bool>(
    peers: &[PeerImage],
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
) -> Lanes {
    lanes.retain_with(
        frames,
        #[inline(always)]
        |index, frame| {
            let Some(peer) = peers.get(scratch.bridge_port(index).image().as_tunnel().0) else {
                return false;
            };
            let hash = (scratch.flows[index] & 0xffff) as u16;
            let Some(path) = peer.path(hash) else { return false };
            let Some(route) = path.next_hop.address().map(|next_hop| (path, next_hop)) else {
                return false;
            };
            let egress_if = if HAS_LAG { path.egress(hash) } else { Some(path.interface) };
            let Some(egress_if) = egress_if else { return false };
            let is_done = match path.format {
                Format::VxlanV4 => {
                    put_headers::<F, POP, UNTAGGED>(peer, route, frame, scratch, index)
                }
                _ => put_headers::<F, POP, TAGGED>(peer, route, frame, scratch, index),
            };
            if HAS_LAG && is_done {
                scratch.egress_ifs[index] = egress_if;
            }
            is_done
        },
    )
}

/// Replaces `POP` bytes of tags with `LEN` bytes of tunnel headers. Returns false if the frame lacks headroom, needs
/// padding or is too long. Also returns false for a peer with another header format, whose `max_plain_frame` is 0.
#[inline(always)]
fn put_headers<F: Frame, const POP: usize, const LEN: usize>(
    peer: &PeerImage,
    (path, next_hop): (&PathImage, u64),
    frame: &mut F,
    scratch: &mut Scratch,
    index: usize,
) -> bool {
    let lengths = (usize::from(peer.max_plain_frame) + 1).saturating_sub(MIN_FRAME_LEN);
    if frame.pkt_len().wrapping_sub(MIN_FRAME_LEN + POP) >= lengths || !frame.prepend(LEN - POP) {
        return false;
    }
    scratch.egress_ifs[index] = path.interface;
    scratch.tx_metas[index] =
        TxMeta::new(scratch.bridge_port(index).image().counters(), len_u16(frame));
    let Some(head) = frame.bytes_mut().get_mut(..LEN + ADDRESSES_LEN) else { return true };
    head.copy_within(LEN - POP..LEN - POP + ADDRESSES_LEN, LEN);

    let (ip, udp, vxlan) = (LEN - VXLAN_V4, LEN - 16, LEN - 8);
    let template = &path.header;
    let mut put = |at: usize, bytes: &[u8]| head[at..at + bytes.len()].copy_from_slice(bytes);
    put(0, &template[..ip + 2]);
    put(0, &(load_le64(template, 0) | (next_hop << 16).swap_bytes()).to_le_bytes());
    put(ip + 4, &template[ip + 4..udp]);
    let length = (scratch.words[0][index] & 0xffff) as u16;
    put(ip + 2, &length.to_le_bytes());
    // Update the IPv4 checksum for the length by RFC 1624 equation 4, which holds in either byte order.
    let (checksum, borrow) = path.ip_checksum.overflowing_sub(length);
    put(ip + 10, &checksum.wrapping_sub(borrow.into()).to_le_bytes());
    put(udp, &(load_le64(template, udp) | scratch.words[1][index]).to_le_bytes());
    put(vxlan, &peer.vxlan_word(scratch.words[2][index]).to_le_bytes());
    true
}
