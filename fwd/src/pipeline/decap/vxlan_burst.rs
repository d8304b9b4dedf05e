//! Bulk parsing of the outer headers for the most common tunnel: VXLAN over IPv4 without a UDP checksum.
//!
//! As in [`crate::pipeline::parse`], the header words of all frames are gathered into columns and checked without
//! branches. Only the peer lookup remains, and it runs once if the whole burst has one sender.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use wire::ethernet::{HEADER_LEN, TAG_LEN};
use wire::ip::{IPV4_HEADER_LEN, PROTOCOL_UDP};

use super::fast_path::{DecapInfo, LinkPattern, VXLAN_V4, be16, ipv4_mismatch, mask};
use crate::frame::{BURST, Frame};
use crate::image::{LinkImage, UnderlayImage};
use crate::pipeline::lanes::{all_equal, for_lanes};
use crate::pipeline::parse::{HEAD, gather};
use crate::pipeline::scratch::Scratch;

/// Mask for the UDP length and checksum, and the VXLAN I flag.
const UDP: u64 = mask([0xff, 0xff, 0xff, 0xff, 0x08, 0, 0, 0]);
/// Mask for the destination address and destination port.
const TO: u64 = mask([0xff, 0xff, 0xff, 0xff, 0, 0, 0xff, 0xff]);

/// Identifies the sender of each frame, and stores the first two inner words and the outer length in `scratch`. Returns
/// false if some frames need another path; those stay [`DecapInfo::NONE`].
#[inline(always)]
pub(super) fn parse_burst<F: Frame>(
    underlay: &UnderlayImage,
    link: &LinkImage,
    frames: &[F],
    scratch: &mut Scratch,
    decap_info: &mut [DecapInfo; BURST],
) -> bool {
    if !underlay.has_vxlan_v4 {
        gather(frames, ([], 0), &mut [], &mut scratch.lens);
        return false;
    }
    let (link, start) = (LinkPattern::of(link), link.header_len());
    if start == HEADER_LEN {
        gather_headers::<F, HEADER_LEN>(frames, scratch);
    } else {
        gather_headers::<F, { HEADER_LEN + TAG_LEN }>(frames, scratch);
    }
    let tagged = if start == HEADER_LEN { 0 } else { u64::MAX };
    // Four columns are reused for the mismatch bits and the fields that identify a sender.
    let [_, _, first, second, a, from, to, udp, keys, behind_tag] = &mut scratch.words;
    for_lanes(
        frames.len(),
        #[inline(always)]
        |index| {
            let header = [a[index], from[index], to[index]];
            let ether_type = second[index] & !tagged | behind_tag[index] & tagged;
            let len = scratch.lens[index].wrapping_sub(start as u64);
            let mismatch = link.mismatch([first[index], second[index]])
                | (ether_type & 0xffff << 32 ^ 0x0008 << 32)
                | ipv4_mismatch(header, len)
                | (header[1] & 0xff00 ^ u64::from(PROTOCOL_UDP) << 8)
                | (udp[index] & UDP
                    ^ (0x08 << 32 | be16(len.wrapping_sub(IPV4_HEADER_LEN as u64))));
            // `mark:8 | VNI:24`
            let key = keys[index].swap_bytes() >> 40 | keys[index] & 0xff00_0000;
            // Combine the mark with the source address, so that one comparison covers both.
            from[index] = key >> 24 << 32 | header[1] >> 32;
            to[index] = header[2] & TO;
            a[index] = mismatch;
            keys[index] = key;
        },
    );
    let count = frames.len().min(BURST);
    let sender = |index: usize| {
        let (peer, source) = underlay.peer_v4(low_u32(from[index]))?;
        let is_expected = a[index] == 0 && to[index] == source.local[0] && source.state.is_up();
        let decap_info =
            DecapInfo::new(underlay, (peer, source), low_u32(keys[index]), start + VXLAN_V4);
        (is_expected && decap_info != DecapInfo::NONE).then_some(decap_info)
    };
    if all_equal(a, count, |word| word)
        && all_equal(from, count, |word| word)
        && all_equal(to, count, |word| word)
    {
        let Some(sender) = sender(0) else { return false };
        for (decap_info, key) in decap_info.iter_mut().zip(&*keys) {
            *decap_info = sender.with_vni(low_u32(*key));
        }
        return true;
    }
    let mut is_done = true;
    for (index, decap_info) in decap_info[..count].iter_mut().enumerate() {
        match sender(index) {
            Some(sender) => *decap_info = sender,
            None => is_done = false,
        }
    }
    is_done
}

/// Gathers two words of the inner frame, two of the outer Ethernet header, and everything from the IP header at `START`
/// to the VNI. With a VLAN tag, one more word holds the `EtherType` at the same position as the second word does
/// without.
#[inline(never)]
fn gather_headers<F: Frame, const START: usize>(frames: &[F], scratch: &mut Scratch) {
    let (inner, ip) = (START + VXLAN_V4, START);
    let offsets = [inner, inner + 8, 0, 8, ip, ip + 8, ip + 16, ip + 24, ip + 32, 8 + TAG_LEN];
    let rows = offsets.len() - usize::from(START == HEADER_LEN);
    gather(frames, (offsets, inner + HEAD), &mut scratch.words[..rows], &mut scratch.lens);
}

#[inline(always)]
const fn low_u32(word: u64) -> u32 {
    (word & 0xffff_ffff) as u32
}
