//! A packet buffer.

use arrayvec::ArrayVec;
use dpdk_sys::{SLUICE_TX_IPV4, SLUICE_TX_IPV6, SLUICE_TX_UDP, rte_mbuf};
use std::mem::MaybeUninit;
use std::ptr::NonNull;
use wire::ip::IPV4_HEADER_LEN;

/// Bytes before the frame in a new buffer: room for tags and tunnel headers.
#[expect(clippy::cast_possible_truncation, reason = "128")]
pub const HEADROOM: u16 = dpdk_sys::RTE_PKTMBUF_HEADROOM as u16;

/// An owned buffer that holds one frame. Dropping it returns it to its pool; use [`free_bulk`] to free several.
///
/// Pools live as long as the process, so a buffer never outlives its pool.
#[derive(Debug)]
#[repr(transparent)]
pub struct Mbuf(NonNull<rte_mbuf>);

// SAFETY: a buffer is not tied to a thread: any thread may return it to its pool, and no other pointer to it exists
// (drivers and pools hand out each buffer once).
unsafe impl Send for Mbuf {}

impl Mbuf {
    /// Takes ownership of a buffer.
    ///
    /// # Safety
    /// `raw` was allocated from a pool of this process, has a reference count of one, and is not used elsewhere
    /// afterwards.
    #[inline]
    pub(crate) const unsafe fn from_raw(raw: NonNull<rte_mbuf>) -> Self {
        Self(raw)
    }

    /// Releases ownership of the buffer. The caller has to free it.
    #[inline]
    pub(crate) const fn into_raw(self) -> *mut rte_mbuf {
        let raw = self.as_raw();
        std::mem::forget(self);
        raw
    }

    /// Returns the raw pointer without releasing ownership.
    #[inline]
    pub(crate) const fn as_raw(&self) -> *mut rte_mbuf {
        self.0.as_ptr()
    }

    #[inline]
    pub(crate) const fn head(&self) -> &rte_mbuf {
        // SAFETY: `self` owns the buffer exclusively, and it stays allocated until `self` is dropped.
        unsafe { self.0.as_ref() }
    }

    #[inline]
    pub(crate) const fn head_mut(&mut self) -> &mut rte_mbuf {
        // SAFETY: `self` owns the buffer exclusively, and it stays allocated until `self` is dropped.
        unsafe { self.0.as_mut() }
    }

    /// The frame, or its first segment if [`segments`](Self::segments) is more than 1.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        let head = self.head();
        // SAFETY: drivers and this type keep `data_off` inside the buffer.
        let data = unsafe { head.buf_addr.cast::<u8>().add(usize::from(head.data_off)) };
        // SAFETY: drivers and this type keep `data_off + data_len` within `buf_len`; the memory is never unmapped, and
        // `self` owns it exclusively.
        unsafe { std::slice::from_raw_parts(data, usize::from(head.data_len)) }
    }

    /// Mutable version of [`bytes`](Self::bytes).
    #[inline]
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        let head = self.head();
        // SAFETY: drivers and this type keep `data_off` inside the buffer.
        let data = unsafe { head.buf_addr.cast::<u8>().add(usize::from(head.data_off)) };
        // SAFETY: drivers and this type keep `data_off + data_len` within `buf_len`; the memory is never unmapped, and
        // `self` owns it exclusively.
        unsafe { std::slice::from_raw_parts_mut(data, usize::from(head.data_len)) }
    }

    /// Length of the whole frame in bytes, without FCS.
    #[inline]
    pub const fn frame_len(&self) -> u32 {
        self.head().pkt_len
    }

    /// Number of chained segments: 1 unless a driver received a frame larger than a buffer.
    #[inline]
    pub const fn segments(&self) -> u16 {
        self.head().nb_segs
    }

    /// Whether the frame is too long for a single buffer of its pool.
    pub const fn exceeds_buffer(&self) -> bool {
        self.frame_len() > self.head().buf_len.saturating_sub(HEADROOM) as u32
    }

    /// Whether a NIC with `rx_checksum` has found the outermost UDP checksum correct.
    #[inline]
    pub const fn is_checksum_verified(&self) -> bool {
        self.head().ol_flags & dpdk_sys::SLUICE_CHECKSUM_VERIFIED != 0
    }

    /// Requests UDP checksum offload from a queue that [supports it](crate::TxQueue::computes_checksums). The checksum
    /// field must hold the pseudo-header sum. The IP header has no options, so `ip_len` determines the IP version. The
    /// NIC treats the packet as plain UDP, whatever tunnel it belongs to.
    #[inline]
    pub const fn offload_udp_checksum(&mut self, ethernet_len: usize, ip_len: usize) {
        const UDP_HEADER_LEN: usize = 8;
        let version = if ip_len == IPV4_HEADER_LEN { SLUICE_TX_IPV4 } else { SLUICE_TX_IPV6 };
        let head = self.head_mut();
        head.ol_flags |= SLUICE_TX_UDP | version;
        // Bit-field layout of `tx_offload`: `l4_len:8 | l3_len:9 | l2_len:7`, as asserted in vhost.c.
        head.tx_offload = (UDP_HEADER_LEN << 16 | ip_len << 7 | ethernet_len) as u64;
    }

    /// Free bytes before the frame.
    #[inline]
    pub const fn headroom(&self) -> u16 {
        self.head().data_off
    }

    /// Free bytes after the first segment.
    #[inline]
    pub const fn tailroom(&self) -> u16 {
        let head = self.head();
        head.buf_len.saturating_sub(head.data_off).saturating_sub(head.data_len)
    }

    /// Grows the frame by `len` bytes of undefined content at the front. Returns `false` and changes nothing if the
    /// headroom is too small.
    #[inline]
    #[must_use = "refused when there is no room"]
    pub const fn prepend(&mut self, len: u16) -> bool {
        let head = self.head_mut();
        let (Some(offset), Some(length)) =
            (head.data_off.checked_sub(len), head.data_len.checked_add(len))
        else {
            return false;
        };
        head.data_off = offset;
        head.data_len = length;
        head.pkt_len += len as u32;
        true
    }

    /// Removes `len` bytes from the front, at most the whole first segment.
    #[inline]
    pub fn trim_front(&mut self, len: u16) {
        let head = self.head_mut();
        let len = len.min(head.data_len);
        head.data_off += len;
        head.data_len -= len;
        head.pkt_len -= u32::from(len);
    }

    /// Truncates the frame to `len` bytes. Does nothing if the frame is shorter or has several segments.
    #[inline]
    pub const fn truncate(&mut self, len: u16) {
        if self.segments() == 1 && len < self.head().data_len {
            let head = self.head_mut();
            head.data_len = len;
            head.pkt_len = len as u32;
        }
    }

    /// Appends `len` zero bytes. Returns `false` and changes nothing if the tailroom is too small or the frame has
    /// several segments.
    #[inline]
    #[must_use = "refused when there is no room"]
    pub fn append_zeros(&mut self, len: u16) -> bool {
        if self.segments() != 1 || self.tailroom() < len {
            return false;
        }
        let head = self.head_mut();
        let old = usize::from(head.data_len);
        head.data_len += len;
        head.pkt_len += u32::from(len);
        self.bytes_mut()[old..].fill(0);
        true
    }

    /// Appends `bytes`. Returns `false` and changes nothing if the tailroom is too small or the frame has several
    /// segments.
    #[inline]
    #[must_use = "refused when there is no room"]
    pub fn append(&mut self, bytes: &[u8]) -> bool {
        let Ok(length) = u16::try_from(bytes.len()) else { return false };
        if self.segments() != 1 || self.tailroom() < length {
            return false;
        }
        let head = self.head_mut();
        let old = usize::from(head.data_len);
        head.data_len += length;
        head.pkt_len += u32::from(length);
        self.bytes_mut()[old..].copy_from_slice(bytes);
        true
    }

    /// Iterates over the data of each segment in order.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &[u8]> {
        // SAFETY: `self` owns the head and thereby all chained segments. The last segment's `next` is null.
        let parts = std::iter::successors(Some(self.head()), |part| unsafe { part.next.as_ref() });
        parts.take(self.segments().into()).map(|part| {
            let data = part.buf_addr.cast::<u8>().wrapping_add(usize::from(part.data_off));
            // SAFETY: drivers keep each segment's `data_off + data_len` within `buf_len`; the memory is never unmapped,
            // and `self` owns it.
            unsafe { std::slice::from_raw_parts(data, usize::from(part.data_len)) }
        })
    }
}

impl Drop for Mbuf {
    fn drop(&mut self) {
        let mut raw = self.as_raw();
        // SAFETY: `raw` is one buffer that `self` owns exclusively, and is not used afterwards.
        unsafe { dpdk_sys::rte_pktmbuf_free_bulk(&raw mut raw, 1) };
    }
}

/// Returns a burst of buffers to their pools with one call.
///
/// `F` is [`Mbuf`] or an owning wrapper. A reference does not convert into an `Mbuf`, so no buffer is freed twice.
#[inline]
pub fn free_bulk<F: Into<Mbuf>, const N: usize>(burst: &mut ArrayVec<F, N>) {
    if burst.is_empty() {
        return;
    }
    let mut slots = [MaybeUninit::uninit(); N];
    let raw = drain_raw(burst, &mut slots);
    #[expect(clippy::cast_possible_truncation, reason = "N is a burst, far below 2^32")]
    let count = raw.len() as u32;
    // SAFETY: `raw` holds `count` buffers that the burst owned exclusively and has released.
    unsafe { dpdk_sys::rte_pktmbuf_free_bulk(raw.as_mut_ptr(), count) };
}

/// Appends raw buffers to a burst, as many as fit. There is no per-buffer check, so this compiles to one copy of
/// pointers.
///
/// # Safety
/// Every pointer in `raw` is non-null and meets the requirements of [`Mbuf::from_raw`].
#[inline]
pub(crate) unsafe fn extend_from_raw<F: From<Mbuf>, const N: usize>(
    burst: &mut ArrayVec<F, N>,
    raw: &[*mut rte_mbuf],
) {
    let (old, count) = (burst.len(), raw.len().min(burst.remaining_capacity()));
    let free = burst.as_mut_ptr().wrapping_add(old);
    for (index, raw) in raw[..count].iter().enumerate() {
        // SAFETY: the caller guarantees that the pointer is not null.
        let mbuf = Mbuf(unsafe { NonNull::new_unchecked(*raw) });
        // SAFETY: the burst has spare capacity for `count` elements starting at `free`.
        unsafe { free.wrapping_add(index).write(F::from(mbuf)) };
    }
    // SAFETY: the loop above initialized `count` elements after the first `old`.
    unsafe { burst.set_len(old + count) };
}

/// Moves all buffers of a burst into `slots` as raw pointers, without per-buffer checks. The caller has to free them.
#[inline]
pub(crate) fn drain_raw<'p, F: Into<Mbuf>, const N: usize>(
    burst: &mut ArrayVec<F, N>,
    slots: &'p mut [MaybeUninit<*mut rte_mbuf>; N],
) -> &'p mut [*mut rte_mbuf] {
    let count = burst.len().min(N);
    // SAFETY: an empty burst is valid; its elements are moved out below.
    unsafe { burst.set_len(0) };
    for (index, slot) in slots[..count].iter_mut().enumerate() {
        // SAFETY: the burst had `count` elements, owns none of them any more, and each is read once.
        let frame = unsafe { burst.as_ptr().wrapping_add(index).read() };
        slot.write(frame.into().into_raw());
    }
    // SAFETY: the loop above initialized the first `count` slots.
    unsafe { std::slice::from_raw_parts_mut(slots.as_mut_ptr().cast(), count) }
}
