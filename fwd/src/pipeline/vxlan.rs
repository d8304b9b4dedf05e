//! The outer headers of a burst in VXLAN over IPv4 without a UDP checksum, which is what most tunnels carry.
//!
//! As in [`super::parse`], the words of all frames are put side by side and checked without a branch. What remains
//! of each is its sender, who is looked up once if the burst has only one.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use wire::ethernet::{HEADER_LEN, TAG_LEN};
use wire::ip::{IPV4_HEADER_LEN, PROTOCOL_UDP};

use super::lanes::{are_alike, for_lanes};
use super::parse::{HEAD, gather};
use super::quick::{Found, LinkPattern, VXLAN_V4, be16, ipv4_faults, mask};
use super::scratch::Scratch;
use crate::frame::{BURST, Frame};
use crate::image::{LinkImage, UnderlayImage};

/// Length and checksum of UDP, flag I of VXLAN.
const UDP: u64 = mask([0xff, 0xff, 0xff, 0xff, 0x08, 0, 0, 0]);
/// Destination address and destination port.
const TO: u64 = mask([0xff, 0xff, 0xff, 0xff, 0, 0, 0xff, 0xff]);

/// Notes whom frames came from, and leaves the first two words of the inner frames and the lengths of the outer
/// ones in `scratch`. False if somebody else has to look at some: these stay [`Found::NONE`].
#[inline(always)]
pub(super) fn senders<F: Frame>(
    underlay: &UnderlayImage,
    link: &LinkImage,
    frames: &[F],
    scratch: &mut Scratch,
    found: &mut [Found; BURST],
) -> bool {
    if !underlay.has_vxlan_v4 {
        gather(frames, ([], 0), &mut [], &mut scratch.octets);
        return false;
    }
    let (link, start) = (LinkPattern::of(link), link.header_octets());
    if start == HEADER_LEN {
        gather_headers::<F, HEADER_LEN>(frames, scratch);
    } else {
        gather_headers::<F, { HEADER_LEN + TAG_LEN }>(frames, scratch);
    }
    let tagged = if start == HEADER_LEN { 0 } else { u64::MAX };
    // Four rows are used again, for faults and for what tells senders apart.
    let [_, _, first, second, a, from, to, udp, keys, behind_tag] = &mut scratch.words;
    for_lanes(
        frames.len(),
        #[inline(always)]
        |index| {
            let header = [a[index], from[index], to[index]];
            let ether_type = second[index] & !tagged | behind_tag[index] & tagged;
            let octets = scratch.octets[index].wrapping_sub(start as u64);
            let faults = link.faults([first[index], second[index]])
                | (ether_type & 0xffff << 32 ^ 0x0008 << 32)
                | ipv4_faults(header, octets)
                | (header[1] & 0xff00 ^ u64::from(PROTOCOL_UDP) << 8)
                | (udp[index] & UDP
                    ^ (0x08 << 32 | be16(octets.wrapping_sub(IPV4_HEADER_LEN as u64))));
            // `mark:8 | VNI:24`
            let key = keys[index].swap_bytes() >> 40 | keys[index] & 0xff00_0000;
            // The mark beside the address.
            from[index] = key >> 24 << 32 | header[1] >> 32;
            to[index] = header[2] & TO;
            a[index] = faults;
            keys[index] = key;
        },
    );
    let count = frames.len().min(BURST);
    let sender = |index: usize| {
        let (peer, source) = underlay.peer_v4(lower(from[index]))?;
        let is_expected = a[index] == 0 && to[index] == source.local[0] && source.cell.is_up();
        let found = Found::new(underlay, (peer, source), lower(keys[index]), start + VXLAN_V4);
        (is_expected && found != Found::NONE).then_some(found)
    };
    if are_alike(a, count, |word| word)
        && are_alike(from, count, |word| word)
        && are_alike(to, count, |word| word)
    {
        let Some(sender) = sender(0) else { return false };
        for (found, key) in found.iter_mut().zip(&*keys) {
            *found = sender.with_vni(lower(*key));
        }
        return true;
    }
    let mut is_done = true;
    for (index, found) in found[..count].iter_mut().enumerate() {
        match sender(index) {
            Some(sender) => *found = sender,
            None => is_done = false,
        }
    }
    is_done
}

/// Two words of the inner frame, two of the outer one, and all from its IP header, which is at `START`, to the VNI.
/// Behind a tag, one more has the `EtherType` where the second has it without.
#[inline(never)]
fn gather_headers<F: Frame, const START: usize>(frames: &[F], scratch: &mut Scratch) {
    let (inner, ip) = (START + VXLAN_V4, START);
    let offsets = [inner, inner + 8, 0, 8, ip, ip + 8, ip + 16, ip + 24, ip + 32, 8 + TAG_LEN];
    let rows = offsets.len() - usize::from(START == HEADER_LEN);
    gather(frames, (offsets, inner + HEAD), &mut scratch.words[..rows], &mut scratch.octets);
}

#[inline(always)]
const fn lower(word: u64) -> u32 {
    (word & 0xffff_ffff) as u32
}
