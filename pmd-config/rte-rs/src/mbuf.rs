//! A packet buffer.

use arrayvec::ArrayVec;
use dpdk_sys::{SLUICE_TX_IPV4, SLUICE_TX_IPV6, SLUICE_TX_UDP, rte_mbuf};
use std::mem::MaybeUninit;
use std::ptr::NonNull;
use wire::ip::IPV4_HEADER_LEN;

/// Octets before the frame in a fresh buffer: room for tags and tunnel headers.
#[expect(clippy::cast_possible_truncation, reason = "128")]
pub const HEADROOM: u16 = dpdk_sys::RTE_PKTMBUF_HEADROOM as u16;

/// A buffer that holds one frame and has one owner. Dropping it gives it back to its pool; for more
/// than one use [`free_bulk`].
///
/// Pools live as long as the process, so a buffer never outlives its own.
#[derive(Debug)]
#[repr(transparent)]
pub struct Mbuf(NonNull<rte_mbuf>);

// SAFETY: a buffer belongs to no thread: pools take buffers back from any of them, and nothing else
// points to it (drivers and pools hand out each buffer once).
unsafe impl Send for Mbuf {}

impl Mbuf {
    /// Takes ownership of a buffer.
    ///
    /// # Safety
    /// `raw` was allocated from a pool of this process with a reference count of one, and nobody
    /// else uses it from now on.
    #[inline]
    pub(crate) const unsafe fn from_raw(raw: NonNull<rte_mbuf>) -> Self {
        Self(raw)
    }

    /// Gives up ownership of the buffer: whoever gets the pointer has to free it.
    #[inline]
    pub(crate) const fn into_raw(self) -> *mut rte_mbuf {
        let raw = self.as_raw();
        std::mem::forget(self);
        raw
    }

    /// The buffer, still owned.
    #[inline]
    pub(crate) const fn as_raw(&self) -> *mut rte_mbuf {
        self.0.as_ptr()
    }

    #[inline]
    pub(crate) const fn head(&self) -> &rte_mbuf {
        // SAFETY: this buffer is ours alone and stays allocated while we live.
        unsafe { self.0.as_ref() }
    }

    #[inline]
    pub(crate) const fn head_mut(&mut self) -> &mut rte_mbuf {
        // SAFETY: this buffer is ours alone and stays allocated while we live.
        unsafe { self.0.as_mut() }
    }

    /// The frame, or its first part if [`segments`](Self::segments) is more than 1.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        let head = self.head();
        // SAFETY: drivers and this type keep `data_off` inside the buffer.
        let data = unsafe { head.buf_addr.cast::<u8>().add(usize::from(head.data_off)) };
        // SAFETY: drivers and this type keep `data_off + data_len` within `buf_len`; the memory is
        // mapped for good and ours alone.
        unsafe { std::slice::from_raw_parts(data, usize::from(head.data_len)) }
    }

    /// As [`bytes`](Self::bytes), to change them.
    #[inline]
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        let head = self.head();
        // SAFETY: drivers and this type keep `data_off` inside the buffer.
        let data = unsafe { head.buf_addr.cast::<u8>().add(usize::from(head.data_off)) };
        // SAFETY: drivers and this type keep `data_off + data_len` within `buf_len`; the memory is
        // mapped for good and ours alone.
        unsafe { std::slice::from_raw_parts_mut(data, usize::from(head.data_len)) }
    }

    /// Octets of the whole frame, without FCS.
    #[inline]
    pub const fn frame_len(&self) -> u32 {
        self.head().pkt_len
    }

    /// Parts that the frame is spread over: 1 unless a driver got a frame larger than a buffer.
    #[inline]
    pub const fn segments(&self) -> u16 {
        self.head().nb_segs
    }

    /// Whether the frame is longer than a fresh buffer of its pool holds.
    pub const fn exceeds_buffer(&self) -> bool {
        self.frame_len() > self.head().buf_len.saturating_sub(HEADROOM) as u32
    }

    /// Whether a NIC with `rx_checksum` has found the outermost UDP checksum correct.
    #[inline]
    pub const fn is_checksum_verified(&self) -> bool {
        self.head().ol_flags & dpdk_sys::SLUICE_CHECKSUM_VERIFIED != 0
    }

    /// Leaves the UDP checksum, whose field holds the sum of the pseudo header, to a queue that
    /// [computes it](crate::TxQueue::computes_checksums). The IP header has no options, so its length
    /// tells its version. To the NIC the packet is plain UDP, whatever tunnel it belongs to.
    #[inline]
    pub const fn leave_udp_checksum(&mut self, ethernet_len: usize, ip_len: usize) {
        const UDP_HEADER_LEN: usize = 8;
        let version = if ip_len == IPV4_HEADER_LEN { SLUICE_TX_IPV4 } else { SLUICE_TX_IPV6 };
        let head = self.head_mut();
        head.ol_flags |= SLUICE_TX_UDP | version;
        // `l4_len:8 | l3_len:9 | l2_len:7`, as vhost.c asserts.
        head.tx_offload = (UDP_HEADER_LEN << 16 | ip_len << 7 | ethernet_len) as u64;
    }

    /// Free octets before the frame.
    #[inline]
    pub const fn headroom(&self) -> u16 {
        self.head().data_off
    }

    /// Free octets after the first part.
    #[inline]
    pub const fn tailroom(&self) -> u16 {
        let head = self.head();
        head.buf_len.saturating_sub(head.data_off).saturating_sub(head.data_len)
    }

    /// Grows the frame by `octets` at the front; their content is undefined. Refused, and nothing
    /// changed, if the headroom is smaller.
    #[inline]
    #[must_use = "refused when there is no room"]
    pub const fn prepend(&mut self, octets: u16) -> bool {
        let head = self.head_mut();
        let (Some(offset), Some(length)) =
            (head.data_off.checked_sub(octets), head.data_len.checked_add(octets))
        else {
            return false;
        };
        head.data_off = offset;
        head.data_len = length;
        head.pkt_len += octets as u32;
        true
    }

    /// Removes octets at the front, at most the first part's.
    #[inline]
    pub fn trim_front(&mut self, octets: u16) {
        let head = self.head_mut();
        let octets = octets.min(head.data_len);
        head.data_off += octets;
        head.data_len -= octets;
        head.pkt_len -= u32::from(octets);
    }

    /// Cuts off what is behind the first `octets`. Nothing changes if the frame is shorter or has
    /// several parts.
    #[inline]
    pub const fn truncate(&mut self, octets: u16) {
        if self.segments() == 1 && octets < self.head().data_len {
            let head = self.head_mut();
            head.data_len = octets;
            head.pkt_len = octets as u32;
        }
    }

    /// Grows the frame by `octets` zeros at the end. Refused, and nothing changed, if the tailroom
    /// is smaller or the frame has several parts.
    #[inline]
    #[must_use = "refused when there is no room"]
    pub fn append_zeros(&mut self, octets: u16) -> bool {
        if self.segments() != 1 || self.tailroom() < octets {
            return false;
        }
        let head = self.head_mut();
        let old = usize::from(head.data_len);
        head.data_len += octets;
        head.pkt_len += u32::from(octets);
        self.bytes_mut()[old..].fill(0);
        true
    }

    /// Appends octets. Refused, and nothing changed, if the tailroom is smaller or the frame has
    /// several parts.
    #[inline]
    #[must_use = "refused when there is no room"]
    pub fn append(&mut self, octets: &[u8]) -> bool {
        let Ok(length) = u16::try_from(octets.len()) else { return false };
        if self.segments() != 1 || self.tailroom() < length {
            return false;
        }
        let head = self.head_mut();
        let old = usize::from(head.data_len);
        head.data_len += length;
        head.pkt_len += u32::from(length);
        self.bytes_mut()[old..].copy_from_slice(octets);
        true
    }

    /// The parts of the frame in order.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &[u8]> {
        // SAFETY: a chained part belongs to its head, which is ours. The last one has no next.
        let parts = std::iter::successors(Some(self.head()), |part| unsafe { part.next.as_ref() });
        parts.take(self.segments().into()).map(|part| {
            let data = part.buf_addr.cast::<u8>().wrapping_add(usize::from(part.data_off));
            // SAFETY: as in `bytes`.
            unsafe { std::slice::from_raw_parts(data, usize::from(part.data_len)) }
        })
    }
}

impl Drop for Mbuf {
    fn drop(&mut self) {
        let mut raw = self.as_raw();
        // SAFETY: `raw` is one buffer, ours alone, and not used after this.
        unsafe { dpdk_sys::rte_pktmbuf_free_bulk(&raw mut raw, 1) };
    }
}

/// Gives a burst back to the pools its buffers came from, with one call.
///
/// `F` is [`Mbuf`] or a type around one that can be taken apart: a reference cannot, so no buffer is
/// given back twice.
#[inline]
pub fn free_bulk<F: Into<Mbuf>, const N: usize>(burst: &mut ArrayVec<F, N>) {
    if burst.is_empty() {
        return;
    }
    let mut places = [MaybeUninit::uninit(); N];
    let raw = give_up(burst, &mut places);
    #[expect(clippy::cast_possible_truncation, reason = "N is a burst, far below 2^32")]
    let count = raw.len() as u32;
    // SAFETY: `raw` holds `count` buffers, each ours alone until it was given up.
    unsafe { dpdk_sys::rte_pktmbuf_free_bulk(raw.as_mut_ptr(), count) };
}

/// Appends buffers to a burst, as far as it has room. Without a test for each, so that it is one copy of pointers.
///
/// # Safety
/// None of `raw` is null, and each is as [`Mbuf::from_raw`] wants it.
#[inline]
pub(crate) unsafe fn adopt<F: From<Mbuf>, const N: usize>(
    burst: &mut ArrayVec<F, N>,
    raw: &[*mut rte_mbuf],
) {
    let (old, count) = (burst.len(), raw.len().min(burst.remaining_capacity()));
    let free = burst.as_mut_ptr().wrapping_add(old);
    for (index, raw) in raw[..count].iter().enumerate() {
        // SAFETY: not null, as the caller says.
        let mbuf = Mbuf(unsafe { NonNull::new_unchecked(*raw) });
        // SAFETY: `count` places are free from there on.
        unsafe { free.wrapping_add(index).write(F::from(mbuf)) };
    }
    // SAFETY: they were just written.
    unsafe { burst.set_len(old + count) };
}

/// Empties a burst into `places`, likewise. Whoever gets the pointers has to free them.
#[inline]
pub(crate) fn give_up<'p, F: Into<Mbuf>, const N: usize>(
    burst: &mut ArrayVec<F, N>,
    places: &'p mut [MaybeUninit<*mut rte_mbuf>; N],
) -> &'p mut [*mut rte_mbuf] {
    let count = burst.len().min(N);
    // SAFETY: an empty burst is valid; its elements are moved out below.
    unsafe { burst.set_len(0) };
    for (index, place) in places[..count].iter_mut().enumerate() {
        // SAFETY: the burst had `count` elements, owns none of them any more, and each is read once.
        let frame = unsafe { burst.as_ptr().wrapping_add(index).read() };
        place.write(frame.into().into_raw());
    }
    // SAFETY: so many places were just written.
    unsafe { std::slice::from_raw_parts_mut(places.as_mut_ptr().cast(), count) }
}
