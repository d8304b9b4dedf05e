//! The fast path of decapsulation, for every tunnel format and any mix of peers.
//!
//! Each step is a loop over the burst that keeps the frames which pass it. No frame changes before the last step, so
//! the [slow path](super::slow_path) finds the others as they arrived, and decides why to drop them.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use bridge_model::compile::TUNNEL_GROUP;
use bridge_model::types::InterfaceId;
use wire::ethernet::MIN_FRAME_LEN;
use wire::tunnel::Mark;

use super::outer::{INNER, Outer, SENDER, TUNNEL};
use super::pad_and_clamp;
use crate::frame::Frame;
use crate::image::{
    ClassEntry, Image, InterfaceImage, LinkImage, NO_TPID, Sender, UnderlayImage, VniKey,
};
use crate::mac::Kernel;
use crate::pipeline::lanes::Lanes;
use crate::pipeline::parse::{Head, RxMeta, Selector};
use crate::pipeline::scratch::Scratch;

// Further columns of `Scratch::words`, which are free once the packets are recognised.
/// The [`VniKey`] of the frame's bridge.
const BRIDGE: usize = SENDER + 1;
/// The sender's column in the bridge's row.
const COLUMN: usize = SENDER + 2;

/// Decapsulates and classifies the ordinary tunnel packets of a burst, and returns them.
#[inline(always)]
pub(super) fn decap_burst<K: Kernel, F: Frame>(
    kernel: K,
    image: &Image,
    id: InterfaceId,
    interface: &InterfaceImage,
    frames: &mut [F],
    scratch: &mut Scratch,
) -> Lanes {
    let (underlay, count) = (&image.underlay, frames.len());
    let mut rest = Lanes::all(count);
    for link in underlay.links_on(id).filter(|link| is_classified_to(interface, link)) {
        rest = rest - Outer::<false, false>(link).recognise(kernel, image, frames, scratch, rest);
        rest = rest - Outer::<true, false>(link).recognise(kernel, image, frames, scratch, rest);
        rest = rest - Outer::<false, true>(link).recognise(kernel, image, frames, scratch, rest);
        rest = rest - Outer::<true, true>(link).recognise(kernel, image, frames, scratch, rest);
    }
    let lanes = Lanes::all(count) - rest;
    if lanes == Lanes::NONE {
        return lanes;
    }
    let untagged = kernel.outlined(
        #[inline(always)]
        || parse_inner(underlay, scratch, count),
    );
    let (lanes, short) = strip_headers(underlay, frames, scratch, lanes & untagged);
    // A separate loop, because a call in `strip_headers` would cause register spills.
    for index in if underlay.has_mss_clamp { lanes } else { short }.indices() {
        if let Some(frame) = frames.get_mut(index) {
            pad_and_clamp(frame, image.fid(scratch.class(index).entry().word.fid()).clamp_mtu);
        }
    }
    lanes
}

/// Whether the interface classifies the link's VLAN (TPID 0x8100) to the link.
#[inline]
fn is_classified_to(interface: &InterfaceImage, link: &LinkImage) -> bool {
    let class = match link.vlan {
        0 => &interface.untagged,
        vlan if interface.tpid == 0x8100 => &interface.classes[usize::from(vlan & 0xfff)],
        _ => return false,
    };
    class.word.as_underlay() == Some(link.id)
}

/// Stores all that follows from the headers and the sender. Returns the lanes with an ordinary, untagged inner frame.
#[inline(always)]
fn parse_inner(underlay: &UnderlayImage, scratch: &mut Scratch, count: usize) -> Lanes {
    let (columns, vnis) = (underlay.columns, underlay.vni_keys());
    Lanes::select(
        count,
        #[inline(always)]
        |index| {
            let column = |column: usize| scratch.words[column][index];
            let inner = Head::read([column(INNER), column(INNER + 1)], 0, NO_TPID);
            let (sender, tunnel) = (Sender(column(SENDER)), column(TUNNEL));
            let mark = sender.mark(Mark((tunnel >> 56) as u8));
            scratch.source_macs[index] = inner.src;
            scratch.destination_macs[index] = inner.dst;
            scratch.rx_metas[index] =
                RxMeta::from_tag(scratch.lens[index], None).for_port(sender.slot());
            let class =
                ClassEntry { group: TUNNEL_GROUP, mark, flags: sender.flags(), ..ClassEntry::NONE };
            scratch.classes.0[1][index] = class.wide().0[1];
            scratch.words[BRIDGE][index] = vnis(tunnel.swap_bytes() >> 8).0;
            scratch.words[COLUMN][index] = columns.of(sender.peer(), mark);
            inner.selector == Selector::UNTAGGED
        },
    )
}

/// Decapsulates the frames whose sender belongs to their bridge, and completes their classes. Returns those frames,
/// and the ones among them that need padding.
#[inline(never)]
fn strip_headers<F: Frame>(
    underlay: &UnderlayImage,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
) -> (Lanes, Lanes) {
    let mut short = Lanes::NONE;
    let lanes = lanes.retain_with(
        frames,
        #[inline(always)]
        |index, frame| {
            let column = |column: usize| scratch.words[column][index];
            let Some(vni) = underlay.vni_if_up(VniKey(column(BRIDGE))) else { return false };
            let Some(bridge_port) = underlay.bridge_port(vni, column(COLUMN)) else { return false };
            let len = (column(SENDER) >> 56) as usize;
            scratch.classes.0[0][index] = vni.class(bridge_port).wide().0[0];
            frame.trim_front(len);
            if frame.pkt_len() < MIN_FRAME_LEN {
                std::hint::cold_path();
                short.insert(index);
            }
            true
        },
    );
    (lanes, short)
}
