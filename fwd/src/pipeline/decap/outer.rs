//! Recognises ordinary tunnel packets: unfragmented IP without options, trailing bytes or an ECN mark to propagate,
//! carrying VXLAN, or GRE with only a key. Whatever passes here also passes [`super::slow_path`].
//!
//! As in [`crate::pipeline::parse`], the headers of all frames are gathered into columns of little-endian words, and
//! checked without branches.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each format")]

use wire::ethernet::{HEADER_LEN, TAG_LEN};
use wire::ip::{IPV4_HEADER_LEN, IPV6_HEADER_LEN, PROTOCOL_GRE, PROTOCOL_UDP, UDP_HEADER_LEN};
use wire::tunnel::{GRE_ETHERNET, GRE_FLAG_KEY, GRE_HEADER_LEN, VXLAN_FLAG_VNI, VXLAN_HEADER_LEN};

use crate::checksum;
use crate::frame::Frame;
use crate::image::{Image, LinkImage, SourceImage, Sources};
use crate::isa::CacheLines;
use crate::mac::{Kernel, prefetch};
use crate::pipeline::lanes::Lanes;
use crate::pipeline::parse::{HEAD, load_le64};
use crate::pipeline::payloads;
use crate::pipeline::scratch::Scratch;

// The columns of `Scratch::words`. The first four keep the results for a recognised packet.
/// The first two words of the inner frame.
pub(super) const INNER: usize = 0;
/// The VXLAN header, or the GRE header with its key rearranged like VXLAN's last four bytes: VNI, then mark.
pub(super) const TUNNEL: usize = 2;
/// The [`Sender`](crate::image::Sender), with the length of the outer headers in the top byte.
pub(super) const SENDER: usize = 3;
/// The first two words of the frame.
const ETHERNET: usize = 4;
/// Two words from four bytes before the IP header, so that they include the `EtherType`.
const IP: usize = 6;
const UDP: usize = 8;
/// Where to search for the sender.
const SLOT: usize = 9;
/// One word for IPv4, four for IPv6.
const ADDRESSES: usize = 10;

/// Prefetch distance for inner headers, in frames.
const AHEAD: usize = 8;

/// The outer headers of one tunnel format on one underlay link.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outer<'l, const IS_V6: bool, const IS_GRE: bool>(pub(super) &'l LinkImage);

impl<const IS_V6: bool, const IS_GRE: bool> Outer<'_, IS_V6, IS_GRE> {
    const IP_LEN: usize = if IS_V6 { IPV6_HEADER_LEN } else { IPV4_HEADER_LEN };
    const ADDRESS_WORDS: usize = if IS_V6 { 4 } else { 1 };
    const ADDRESSES_AT: usize = Self::IP_LEN - 8 * Self::ADDRESS_WORDS;
    /// Bytes from the IP header to the inner frame.
    const OVERHEAD: usize =
        Self::IP_LEN + if IS_GRE { GRE_HEADER_LEN } else { UDP_HEADER_LEN + VXLAN_HEADER_LEN };
    const PROTOCOL: u64 = if IS_GRE { PROTOCOL_GRE } else { PROTOCOL_UDP } as u64;

    /// Returns the `waiting` frames that are valid packets of this format from a peer that is up, and fills in their
    /// result columns and lengths. Those of other lanes than `waiting` stay as they are.
    #[inline(always)]
    pub(super) fn recognise<K: Kernel, F: Frame>(
        self,
        kernel: K,
        image: &Image,
        frames: &mut [F],
        scratch: &mut Scratch,
        waiting: Lanes,
    ) -> Lanes {
        let sources = &image.underlay.sources;
        if waiting == Lanes::NONE || !sources.has_format(IS_V6, IS_GRE) {
            return Lanes::NONE;
        }
        let (count, start) = (frames.len(), self.ip_start());
        let lanes = if start == HEADER_LEN {
            Self::gather::<F, HEADER_LEN>(frames, scratch, waiting)
        } else {
            Self::gather::<F, { HEADER_LEN + TAG_LEN }>(frames, scratch, waiting)
        };
        let lanes = lanes
            & kernel.outlined(
                #[inline(always)]
                || self.check_headers(sources, scratch, count),
            );
        let lanes = Self::find_senders(image, scratch, count, lanes, start + Self::OVERHEAD);
        if IS_GRE {
            return lanes;
        }
        let summed = lanes & Lanes::select(count, |index| scratch.words[UDP][index] >> 48 != 0);
        if summed == Lanes::NONE {
            return lanes;
        }
        let correct = payloads::retain(
            kernel,
            frames,
            &scratch.lens,
            summed,
            |frame| !frame.is_checksum_verified(),
            #[inline(always)]
            move |frame, later| {
                frame.is_checksum_verified()
                    || Self::is_checksum_correct(kernel, frame, start, later)
            },
        );
        lanes - (summed - correct)
    }

    #[inline(always)]
    const fn ip_start(self) -> usize {
        if self.0.vlan == 0 { HEADER_LEN } else { HEADER_LEN + TAG_LEN }
    }

    /// Copies the headers of the frames that are long enough into columns, and returns those frames.
    #[inline(never)]
    fn gather<F: Frame, const IP_START: usize>(
        frames: &[F],
        scratch: &mut Scratch,
        lanes: Lanes,
    ) -> Lanes {
        let inner = IP_START + Self::OVERHEAD;
        // The inner headers reach into a frame's second cache line, which the driver may not have fetched.
        let prefetch_inner =
            |frame: &F| prefetch(frame.bytes().as_ptr().wrapping_add(inner + HEAD));
        frames.iter().take(AHEAD).for_each(prefetch_inner);
        lanes.retain_among(
            frames.len(),
            #[inline(always)]
            |index| {
                let Some(frame) = frames.get(index) else { return false };
                if let Some(later) = frames.get(index + AHEAD) {
                    prefetch_inner(later);
                }
                let bytes = frame.bytes();
                if bytes.len() < inner + HEAD || !frame.is_contiguous() {
                    return false;
                }
                scratch.lens[index] = bytes.len() as u64;
                let mut copy = |column: usize, at: usize, words: usize| {
                    for word in 0..words {
                        scratch.words[column + word][index] = load_le64(bytes, at + 8 * word);
                    }
                };
                copy(ETHERNET, 0, 2);
                copy(IP, IP_START - 4, 2);
                copy(ADDRESSES, IP_START + Self::ADDRESSES_AT, Self::ADDRESS_WORDS);
                copy(UDP, IP_START + Self::IP_LEN, usize::from(!IS_GRE));
                copy(INNER, inner, 2);
                let word = load_le64(bytes, inner - 8);
                let rearranged = word & LOW_HALF | word >> 40 << 32 | word >> 32 << 56;
                scratch.words[TUNNEL][index] = if IS_GRE { rearranged } else { word };
                true
            },
        )
    }

    /// Returns the lanes whose headers are in order, as far as that does not depend on the peer.
    #[inline(always)]
    fn check_headers(self, sources: &Sources, scratch: &mut Scratch, count: usize) -> Lanes {
        let (start, raw_mac) = (self.ip_start() as u64, self.0.raw_mac);
        // The link's tag with any priority.
        let (tag_bits, tag) = match self.0.vlan {
            0 => (0, 0),
            vlan => {
                (word([0, 0, 0, 0, 0xff, 0xff, 0x0f, 0xff]), 0x81 << 32 | be16(vlan.into()) << 48)
            }
        };
        Lanes::select(
            count,
            #[inline(always)]
            |index| {
                let column = |column: usize| scratch.words[column][index];
                let (first, second) = (column(ETHERNET), column(ETHERNET + 1));
                let has_no_source = (first >> 48 | second << 32 >> 16).wrapping_sub(1) >> 63;
                // The shift leaves the destination MAC and the source's group bit.
                let ethernet = (first << 15 ^ raw_mac) | has_no_source | (second & tag_bits ^ tag);
                let (len, addresses) =
                    (scratch.lens[index].wrapping_sub(start), Self::addresses(scratch, index));
                let payload = len.wrapping_sub(Self::IP_LEN as u64);
                let header = [column(IP), column(IP + 1)];
                let ip = if IS_V6 {
                    Self::ipv6_mismatch(header, payload)
                } else {
                    Self::ipv4_mismatch(header, addresses[0], len)
                };
                let tunnel = Self::tunnel_mismatch(column(UDP), column(TUNNEL), payload);
                scratch.words[SLOT][index] = sources.first_slot(IS_V6, addresses) as u64;
                ethernet | ip | tunnel | len >> 16 == 0
            },
        )
    }

    #[inline(always)]
    fn addresses(scratch: &Scratch, index: usize) -> [u64; 4] {
        let word = |at: usize| {
            if at < Self::ADDRESS_WORDS { scratch.words[ADDRESSES + at][index] } else { 0 }
        };
        [word(0), word(1), word(2), word(3)]
    }

    /// Returns 0 for an ordinary IPv4 header of a packet of `len` bytes. Vector code combines such words faster than
    /// comparisons.
    #[inline(always)]
    const fn ipv4_mismatch([first, second]: [u64; 2], addresses: u64, len: u64) -> u64 {
        // The `EtherType`, version, header length, low ECN bit (set in CE and ECT(1)) and total length.
        const FIRST: u64 = word([0, 0, 0xff, 0xff, 0xff, 1, 0xff, 0xff]);
        // The flag "more fragments", the fragment offset and the protocol.
        const SECOND: u64 = word([0, 0, 0x3f, 0xff, 0, 0xff, 0, 0]);
        let sum = (first >> 32)
            + (second & LOW_HALF)
            + (second >> 32)
            + (addresses & LOW_HALF)
            + (addresses >> 32);
        // The sum has 35 bits. After two folds it is too small to be any multiple of 0xffff but 0xffff itself.
        let sum = (sum & 0xffff) + (sum >> 16);
        let sum = (sum & 0xffff) + (sum >> 16);
        (first & FIRST ^ (word([0, 0, 0x08, 0x00, 0x45, 0, 0, 0]) | be16(len) << 48))
            | (second & SECOND ^ Self::PROTOCOL << 40)
            | (sum ^ 0xffff)
    }

    /// Returns 0 for an ordinary IPv6 header with `payload` bytes behind it.
    #[inline(always)]
    const fn ipv6_mismatch([first, second]: [u64; 2], payload: u64) -> u64 {
        // The `EtherType`, version and low ECN bit.
        const FIRST: u64 = word([0, 0, 0xff, 0xff, 0xf0, 0x10, 0, 0]);
        (first & FIRST ^ word([0, 0, 0x86, 0xdd, 0x60, 0, 0, 0]))
            | (second & 0xff_ffff ^ (be16(payload) | Self::PROTOCOL << 16))
    }

    /// Returns 0 for ordinary UDP and VXLAN headers, or such a GRE header, at the start of `payload` bytes.
    #[inline(always)]
    const fn tunnel_mismatch(udp: u64, tunnel: u64, payload: u64) -> u64 {
        if IS_GRE {
            return tunnel & LOW_HALF
                ^ (be16(GRE_FLAG_KEY as u64) | be16(GRE_ETHERNET as u64) << 16);
        }
        // Port 0 would match the GRE peers.
        let has_no_port = (udp & 0xffff_0000).wrapping_sub(1) >> 63;
        (udp >> 32 & 0xffff ^ be16(payload)) | has_no_port | (!tunnel & VXLAN_FLAG_VNI as u64)
    }

    /// Returns the lanes whose packets are what their sender should send. `len` is the length of the outer headers.
    #[inline(never)]
    fn find_senders(
        image: &Image,
        scratch: &mut Scratch,
        count: usize,
        lanes: Lanes,
        len: usize,
    ) -> Lanes {
        let (sources, are_all_up) =
            (&image.underlay.sources, image.live.underlay.are_all_peers_up());
        lanes.retain_among(
            count,
            #[inline(always)]
            |index| {
                let (udp, addresses) = (scratch.words[UDP][index], Self::addresses(scratch, index));
                let port = if IS_GRE { 0 } else { ((udp >> 16 & 0xffff) as u16).swap_bytes() };
                let is_sender = |source: &SourceImage| {
                    // The compiler does not unroll `all`, even over one word.
                    let differing = (0..Self::ADDRESS_WORDS)
                        .fold(0, |bits, at| bits | source.addresses[at] ^ addresses[at]);
                    differing == 0 && source.vxlan_port == port && source.is_v6 == IS_V6
                };
                let slot = usize::try_from(scratch.words[SLOT][index]).unwrap_or(usize::MAX);
                let Some(source) = sources.find(slot, is_sender) else { return false };
                scratch.words[SENDER][index] = source.sender.0 | (len as u64) << 56;
                let is_allowed = if IS_GRE {
                    // Only a host may set a mark beside the VNI.
                    scratch.words[TUNNEL][index] >> 56 == 0 || source.sender.is_host()
                } else {
                    !IS_V6 || udp >> 48 != 0 || source.accepts_zero_checksum
                };
                is_allowed && (are_all_up || source.state.is_up())
            },
        )
    }

    /// Whether the frame's UDP checksum is correct.
    #[inline(always)]
    fn is_checksum_correct<K: Kernel, F: Frame>(
        kernel: K,
        frame: &F,
        ip_start: usize,
        later: Option<CacheLines>,
    ) -> bool {
        // The addresses of the pseudo header directly precede the datagram, so one sum covers both.
        let Some(bytes) = frame.bytes().get(ip_start + Self::ADDRESSES_AT..) else { return false };
        let datagram_len = bytes.len().wrapping_sub(8 * Self::ADDRESS_WORDS);
        let pseudo = checksum::protocol_and_length(datagram_len);
        checksum::is_correct(checksum::sum_and_prefetch(kernel, bytes, later).wrapping_add(pseudo))
    }
}

const LOW_HALF: u64 = 0xffff_ffff;

const fn word(bytes: [u8; 8]) -> u64 {
    u64::from_le_bytes(bytes)
}

/// Encodes the low 16 bits as a big-endian field in a little-endian word.
#[inline(always)]
const fn be16(value: u64) -> u64 {
    value.swap_bytes() >> 48
}
