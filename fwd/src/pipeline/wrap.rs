//! Stage 5 for frames that go into one tunnel each.
//!
//! The common tunnel is VXLAN over IPv4, of which nothing depends on the frame but lengths and the flow. Vector code
//! works those fields out for the burst, so that a frame's headers take a few stores.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each change")]

use bridge_model::types::InterfaceId;
use wire::ethernet::{ADDRESSES_LEN, MIN_FRAME_LEN};
use wire::inner::source_port;
use wire::ip::IPV4_HEADER_LEN;

use super::egress::octets;
use super::encap::Flow;
use super::lanes::{Lanes, are_alike, for_lanes};
use super::parse::word;
use super::quick::{VXLAN_V4, be16};
use super::ready::with_flows;
use super::scratch::Scratch;
use super::tunnel::enter;
use crate::counters::{Note, PortSlot};
use crate::frame::Frame;
use crate::image::{Format, Image, PathImage, PeerImage};

const UNTAGGED: usize = Format::VxlanV4.octets();
const TAGGED: usize = Format::VxlanV4Tagged.octets();

/// Wraps frames that lose the same tags as frame `first`, and are clamped if that is. Returns those that are ready.
#[inline(always)]
pub(super) fn wrap_all<F: Frame>(
    image: &Image,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
    first: usize,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool + Copy,
) -> Lanes {
    let to = scratch.member(first).image();
    let plain = image.peer(&to).filter(|(peer, _)| peer.max_plain_frame > 0 && !to.push.clamps());
    let done = match (plain, scratch.shapes[first].pop()) {
        (Some((peer, _)), 0) => wrap_plain::<F, 0>(image, peer, frames, scratch, lanes),
        (Some((peer, _)), 4) => wrap_plain::<F, 4>(image, peer, frames, scratch, lanes),
        _ => Lanes::NONE,
    };
    if done == lanes {
        done
    } else {
        done | wrap_any(image, frames, scratch, lanes - done, offloads)
    }
}

#[inline(never)]
fn wrap_any<F: Frame>(
    image: &Image,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool + Copy,
) -> Lanes {
    lanes.retain(|index| {
        let Some(frame) = frames.get_mut(index) else { return false };
        let (to, class) = (scratch.member(index).image(), scratch.class(index).entry());
        let pop = scratch.shapes[index].pop();
        let flow = Flow::of(frame.bytes(), pop);
        let about = (class.word.fid(), class.mark);
        let Ok(exit) = enter(image, frame, (pop, flow), about, &to, offloads) else {
            return false;
        };
        scratch.exits[index] = exit;
        scratch.notes[index] = Note::new(to.counters(), octets(frame));
        true
    })
}

/// The common tunnel. `peer` is that of the first frame.
#[inline(always)]
fn wrap_plain<F: Frame, const POP: usize>(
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
            let packet = scratch.octets[index].wrapping_add((VXLAN_V4 - POP) as u64);
            let datagram = packet.wrapping_sub(IPV4_HEADER_LEN as u64);
            let port = source_port((scratch.flows[index] & 0xffff) as u16);
            let key = scratch.member(index).vxlan_word(scratch.class(index));
            let [lengths, udp, vxlan, ..] = &mut scratch.words;
            lengths[index] = be16(packet);
            udp[index] = (u64::from(port) << 48 | (datagram & 0xffff) << 16).swap_bytes();
            vxlan[index] = key;
        },
    );
    // Until a frame is wrapped, its exit names its peer.
    match &*peer.paths {
        [path] if are_alike(&scratch.exits, frames.len(), |exit| exit.0) => match path.format {
            Format::VxlanV4 => by_one_path::<F, POP, UNTAGGED>(peer, path, frames, scratch, lanes),
            _ => by_one_path::<F, POP, TAGGED>(peer, path, frames, scratch, lanes),
        },
        _ => by_any_path::<F, POP>(&image.peers, frames, scratch, lanes),
    }
}

#[inline(never)]
fn hash_flows<F: Frame, const POP: usize>(frames: &mut [F], scratch: &mut Scratch, lanes: Lanes) {
    with_flows::<F, POP>(frames, lanes, |index, frame, hash| {
        scratch.octets[index] = frame.octets() as u64;
        scratch.flows[index] = hash.into();
        true
    });
}

#[inline(never)]
fn by_one_path<F: Frame, const POP: usize, const LEN: usize>(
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

#[inline(never)]
fn by_any_path<F: Frame, const POP: usize>(
    peers: &[PeerImage],
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
) -> Lanes {
    lanes.retain_with(
        frames,
        #[inline(always)]
        |index, frame| {
            let Some(peer) = peers.get(scratch.member(index).image().as_tunnel().0) else {
                return false;
            };
            let Some(path) = peer.path((scratch.flows[index] & 0xffff) as u16) else {
                return false;
            };
            let Some(way) = path.next_hop.address().map(|next_hop| (path, next_hop)) else {
                return false;
            };
            match path.format {
                Format::VxlanV4 => {
                    put_headers::<F, POP, UNTAGGED>(peer, way, frame, scratch, index)
                }
                _ => put_headers::<F, POP, TAGGED>(peer, way, frame, scratch, index),
            }
        },
    )
}

/// Puts `LEN` octets of headers in place of `POP` octets of tags. False for a frame that has no headroom, has to be
/// padded, or is too long, as every frame is for a peer with other headers.
#[inline(always)]
fn put_headers<F: Frame, const POP: usize, const LEN: usize>(
    peer: &PeerImage,
    (path, next_hop): (&PathImage, u64),
    frame: &mut F,
    scratch: &mut Scratch,
    index: usize,
) -> bool {
    let lengths = (usize::from(peer.max_plain_frame) + 1).saturating_sub(MIN_FRAME_LEN);
    if frame.octets().wrapping_sub(MIN_FRAME_LEN + POP) >= lengths || !frame.prepend(LEN - POP) {
        return false;
    }
    scratch.exits[index] = path.interface;
    scratch.notes[index] = Note::new(scratch.member(index).image().counters(), octets(frame));
    let Some(head) = frame.bytes_mut().get_mut(..LEN + ADDRESSES_LEN) else { return true };
    head.copy_within(LEN - POP..LEN - POP + ADDRESSES_LEN, LEN);

    let (ip, udp, vxlan) = (LEN - VXLAN_V4, LEN - 16, LEN - 8);
    let template = &path.header;
    let mut put = |at: usize, octets: &[u8]| head[at..at + octets.len()].copy_from_slice(octets);
    put(0, &template[..ip + 2]);
    put(0, &(word(template, 0) | (next_hop << 16).swap_bytes()).to_le_bytes());
    put(ip + 4, &template[ip + 4..udp]);
    let length = (scratch.words[0][index] & 0xffff) as u16;
    put(ip + 2, &length.to_le_bytes());
    // RFC 1624 equation 4, which holds in either order of octets.
    let (checksum, borrow) = path.ip_checksum.overflowing_sub(length);
    put(ip + 10, &checksum.wrapping_sub(borrow.into()).to_le_bytes());
    put(udp, &(word(template, udp) | scratch.words[1][index]).to_le_bytes());
    put(vxlan, &peer.vxlan_word(scratch.words[2][index]).to_le_bytes());
    true
}
