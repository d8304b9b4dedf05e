//! UDP fragmentation offload (UFO): cuts one datagram into IP fragments (RFC 791; RFC 8200, section 4.5).

use super::headers::{Headers, Transport};
use super::{Malformed, put};
use wire::checksum;

const IPV4_MORE_FRAGMENTS: u16 = 0x2000;
const IPV6_HEADER_LEN: usize = 40;
const IPV6_FRAGMENT: u8 = 44;
const IPV6_FRAGMENT_LEN: usize = 8;

/// The fragments of a UDP datagram whose checksum is complete.
#[derive(Clone, Copy, Debug)]
pub struct Fragments {
    ip_start: usize,
    /// For IPv6, the offset of the Next Header field that announces the fragment header.
    next_header_at: Option<usize>,
    head_len: usize,
    /// Payload bytes in every fragment but the last.
    payload_len: usize,
    count: usize,
}

impl Fragments {
    /// Describes the fragments of a frame of `len` bytes that begins with `first`. Each gets at most `size` bytes of
    /// payload, the UDP header included.
    pub fn of(first: &[u8], len: usize, size: usize) -> Result<Self, Malformed> {
        let headers = Headers::find(first, len, Transport::Udp, None).ok_or(Malformed)?;
        let (ip_start, head_len, next_header_at) = headers.unfragmentable();
        let payload_len = size & !7;
        if payload_len == 0 {
            return Err(Malformed);
        }
        let count = len.saturating_sub(head_len).div_ceil(payload_len);
        Ok(Self { ip_start, next_header_at, head_len, payload_len, count })
    }

    pub const fn count(&self) -> usize {
        self.count
    }

    /// Length of the frame's headers that every fragment repeats.
    pub const fn head_len(&self) -> usize {
        self.head_len
    }

    /// Number of bytes that a fragment has between those headers and its payload.
    pub const fn gap(&self) -> usize {
        if self.next_header_at.is_some() { IPV6_FRAGMENT_LEN } else { 0 }
    }

    /// Length of every fragment's frame but the last.
    pub const fn full_len(&self) -> usize {
        self.head_len + self.gap() + self.payload_len
    }

    /// Fixes the headers of fragment `number`, counted from 0. `id` identifies an IPv6 datagram; IPv4 has its own.
    pub fn finish(&self, fragment: &mut [u8], number: usize, id: u32) -> Result<(), Malformed> {
        let narrow = |value: usize| u16::try_from(value).map_err(|_| Malformed);
        let offset = narrow(number.saturating_mul(self.payload_len))?;
        let (has_more, len) =
            (number + 1 < self.count, fragment.len().saturating_sub(self.ip_start));
        let Some(next_header_at) = self.next_header_at else {
            let header = fragment.get_mut(self.ip_start..self.head_len).ok_or(Malformed)?;
            let flags = if has_more { IPV4_MORE_FRAGMENTS } else { 0 };
            put(header, 2, narrow(len)?.to_be_bytes())?;
            put(header, 6, (flags | (offset / 8)).to_be_bytes())?;
            put(header, 10, [0; 2])?;
            return put(header, 10, checksum::internet(header).to_be_bytes());
        };
        let field = fragment.get_mut(next_header_at).ok_or(Malformed)?;
        let next_header = std::mem::replace(field, IPV6_FRAGMENT);
        let payload_len = narrow(len.saturating_sub(IPV6_HEADER_LEN))?;
        put(fragment, self.ip_start + 4, payload_len.to_be_bytes())?;
        put(fragment, self.head_len, [next_header, 0])?;
        put(fragment, self.head_len + 2, (offset | u16::from(has_more)).to_be_bytes())?;
        put(fragment, self.head_len + 4, id.to_be_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A frame with these IP headers, whose length field is at `len_at` and leaves out `uncounted` bytes, and 100 more.
    fn datagram(ether_type: u16, headers: &[u8], len_at: usize, uncounted: usize) -> Vec<u8> {
        let mut frame = [&[2; 12][..], &ether_type.to_be_bytes(), headers].concat();
        frame.extend(0..100_u8);
        let len = u16::try_from(frame.len() - 14 - uncounted).unwrap();
        put(&mut frame, 14 + len_at, len.to_be_bytes()).unwrap();
        frame
    }

    fn cut(frame: &[u8], size: usize) -> Vec<Vec<u8>> {
        let fragments = Fragments::of(frame, frame.len(), size).unwrap();
        let (head, payload) = frame.split_at(fragments.head_len());
        let parts = payload.chunks(fragments.payload_len).enumerate();
        assert_eq!(parts.len(), fragments.count());
        let build = |(number, part): (usize, &[u8])| {
            let mut fragment = [head, &[0; 8][..fragments.gap()], part].concat();
            fragments.finish(&mut fragment, number, 0x0102_0304).unwrap();
            fragment
        };
        parts.map(build).collect()
    }

    fn ipv4(protocol: u8) -> Vec<u8> {
        let header = [0x45, 0, 0, 0, 7, 7, 0x40, 0, 64, protocol, 0, 0, 10, 0, 0, 1, 10, 0, 0, 2];
        datagram(0x0800, &header, 2, 0)
    }

    #[test]
    fn ipv4_fragments_share_the_id_and_have_offsets_in_eights() {
        let fragments = cut(&ipv4(17), 47);
        let fields: Vec<_> = fragments.iter().map(|one| &one[16..22]).collect();
        assert_eq!(fields, [[0, 60, 7, 7, 0x20, 0], [0, 60, 7, 7, 0x20, 5], [0, 40, 7, 7, 0, 10]]);
        assert!(fragments.iter().all(|one| checksum::internet(&one[14..34]) == 0));
    }

    #[test]
    fn ipv6_fragment_header_follows_hop_by_hop_and_precedes_destination_options() {
        let options = |next: u8| [next, 0, 1, 4, 0, 0, 0, 0];
        let headers = [&[0x60, 0, 0, 0, 0, 0, 0, 64][..], &[1; 32], &options(60), &options(17)];
        let [first, last] =
            cut(&datagram(0x86dd, &headers.concat(), 4, 40), 64).try_into().unwrap();
        assert_eq!(([first[19], last[19]], [first[54], last[54]]), ([80, 60], [44, 44]));
        assert_eq!(first[62..71], [60, 0, 0, 1, 1, 2, 3, 4, 17]);
        assert_eq!(last[62..71], [60, 0, 0, 64, 1, 2, 3, 4, 56]);
    }

    #[test]
    fn other_protocols_wrong_lengths_and_tiny_sizes_are_malformed() {
        let (udp, tcp) = (ipv4(17), ipv4(6));
        for (frame, len, size) in [(&tcp, 134, 40), (&udp, 135, 40), (&udp, 134, 7)] {
            assert_eq!(Fragments::of(frame, len, size).err(), Some(Malformed));
        }
    }
}
