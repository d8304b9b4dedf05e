//! Implements the pipeline's frame trait for DPDK mbufs.

use fwd::Frame;
use rte_rs::Mbuf;

/// A frame in a DPDK mbuf. A newtype, because both the trait and `Mbuf` are from other crates.
#[derive(Debug)]
#[repr(transparent)]
pub struct MbufFrame(Mbuf);

impl From<Mbuf> for MbufFrame {
    #[inline]
    fn from(mbuf: Mbuf) -> Self {
        Self(mbuf)
    }
}

impl From<MbufFrame> for Mbuf {
    #[inline]
    fn from(frame: MbufFrame) -> Self {
        frame.0
    }
}

impl AsRef<Mbuf> for MbufFrame {
    #[inline]
    fn as_ref(&self) -> &Mbuf {
        &self.0
    }
}

impl MbufFrame {
    /// Copies the single-segment `frame` into this empty mbuf. Returns false if it does not fit.
    #[inline]
    pub(crate) fn fill_from(&mut self, frame: &Self) -> bool {
        frame.0.segments() == 1 && self.0.append(frame.0.bytes())
    }
}

/// Converts a length to 16 bits. The pipeline asks for at most 96 bytes of tags or tunnel headers, and for fewer than
/// 10,000 for a reassembled packet. Fresh and received mbufs have [`rte_rs::HEADROOM`].
#[inline]
fn narrow(len: usize) -> u16 {
    u16::try_from(len).unwrap_or(u16::MAX)
}

/// The headroom must fit the longest tunnel headers plus a tag that the driver reinserted.
const _: () = assert!(rte_rs::HEADROOM >= 96 + 4);

impl Frame for MbufFrame {
    #[inline]
    fn bytes(&self) -> &[u8] {
        self.0.bytes()
    }

    #[inline]
    fn bytes_mut(&mut self) -> &mut [u8] {
        self.0.bytes_mut()
    }

    #[inline]
    fn pkt_len(&self) -> usize {
        self.0.frame_len() as usize
    }

    #[inline]
    fn is_contiguous(&self) -> bool {
        self.0.segments() == 1
    }

    fn exceeds_buffer(&self) -> bool {
        self.0.exceeds_buffer()
    }

    #[inline]
    fn is_checksum_verified(&self) -> bool {
        self.0.is_checksum_verified()
    }

    #[inline]
    fn offload_checksum(&mut self, ethernet_len: usize, ip_len: usize) {
        self.0.offload_udp_checksum(ethernet_len, ip_len);
    }

    #[inline]
    fn prepend(&mut self, len: usize) -> bool {
        self.0.prepend(narrow(len))
    }

    #[inline]
    fn trim_front(&mut self, len: usize) {
        self.0.trim_front(narrow(len));
    }

    #[inline]
    fn truncate(&mut self, len: usize) {
        self.0.truncate(narrow(len));
    }

    #[inline]
    fn pad_to(&mut self, len: usize) -> bool {
        match len.checked_sub(self.0.bytes().len()) {
            None | Some(0) => true,
            Some(missing) => self.0.append_zeros(narrow(missing)),
        }
    }
}
