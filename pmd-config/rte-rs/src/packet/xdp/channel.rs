//! The XDP socket of one of the kernel's queues, with its memory and its four rings (`linux/if_xdp.h`).

use super::XdpMode;
use super::cursor::Cursor;
use crate::errno::Errno;
use crate::packet::Counters;
use crate::packet::socket::{Socket, check, length_of};
use libc::{SOL_XDP, c_int, xdp_desc};
use std::marker::PhantomData;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

/// Number of entries per ring, and of UMEM chunks per direction.
pub(super) const RING: u32 = 1024;
/// Bytes per UMEM chunk. Half would hold an ordinary frame, but in zero-copy mode an 82599 takes off the kernel's
/// headroom of 256 bytes and rounds down to whole KiB (Linux's `ixgbe_configure_srrctl`), and discards longer frames.
pub(super) const CHUNK_LEN: u32 = 4096;
/// Number of bind attempts. The kernel releases the queue of a closed socket asynchronously.
const BIND_TRIES: u32 = 200;
const BIND_PAUSE: Duration = Duration::from_millis(10);

/// Memory that this process shares with the kernel.
#[derive(Debug)]
struct Area {
    base: *mut u8,
    len: usize,
}

// SAFETY: the mapping is not tied to a thread, and `Area` hands out only raw pointers.
unsafe impl Send for Area {}
// SAFETY: a shared `Area` hands out only raw pointers and never accesses the memory itself.
unsafe impl Sync for Area {}

impl Area {
    fn map(len: u64, flags: c_int, file: c_int, offset: i64) -> Result<Self, Errno> {
        let (len, access) = (usize::try_from(len).unwrap_or(0), libc::PROT_READ | libc::PROT_WRITE);
        // SAFETY: creates a new mapping at an address chosen by the kernel, so no existing memory is affected.
        let base = unsafe { libc::mmap(std::ptr::null_mut(), len, access, flags, file, offset) };
        if base == libc::MAP_FAILED {
            Err(Errno::last_os_error())
        } else {
            Ok(Self { base: base.cast(), len })
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "addresses have 64 bits")]
    fn at<T>(&self, offset: u64) -> *mut T {
        self.base.wrapping_add(offset as usize).cast()
    }
}

impl Drop for Area {
    fn drop(&mut self) {
        // SAFETY: this value owns the mapping, and nothing refers to it any more.
        unsafe { libc::munmap(self.base.cast(), self.len) };
    }
}

/// A ring shared with the kernel.
#[derive(Debug)]
pub(super) struct Ring<T> {
    area: Area,
    offsets: [u64; 4],
    entries: PhantomData<T>,
}

impl<T> Ring<T> {
    fn map(socket: &Socket, at: libc::xdp_ring_offset, page: i64) -> Result<Self, Errno> {
        let len = at.desc + u64::from(RING) * size_of::<T>() as u64;
        let area = Area::map(len, libc::MAP_SHARED | libc::MAP_POPULATE, socket.as_raw(), page)?;
        Ok(Self {
            area,
            offsets: [at.producer, at.consumer, at.flags, at.desc],
            entries: PhantomData,
        })
    }

    /// The producer's index, the consumer's, and the flags.
    fn words(&self) -> [&AtomicU32; 3] {
        // SAFETY: the kernel has aligned words at these offsets, which it treats as atomic.
        std::array::from_fn(|at| unsafe { AtomicU32::from_ptr(self.area.at(self.offsets[at])) })
    }

    fn cursor(&self) -> Cursor<'_, AtomicU32> {
        let [producer, consumer, _] = self.words();
        Cursor { producer, consumer }
    }

    fn entry(&self, index: u32) -> *mut T {
        self.area.at::<T>(self.offsets[3]).wrapping_add((index % RING) as usize)
    }

    pub(super) fn waiting(&self) -> usize {
        self.cursor().waiting()
    }

    pub(super) fn needs_wakeup(&self) -> bool {
        let [.., flags] = self.words();
        flags.load(Ordering::Relaxed) & libc::XDP_RING_NEED_WAKEUP != 0
    }

    /// Takes at most `most` entries.
    ///
    /// # Safety
    /// The caller is the ring's only consumer.
    pub(super) unsafe fn consume(&self, most: usize, mut visit: impl FnMut(T)) {
        self.cursor().consume(most, |index| {
            // SAFETY: the kernel has written the entry, and does not touch it until the cursor stores the consumer
            // index.
            visit(unsafe { self.entry(index).read() });
        });
    }

    /// Appends entries. There is room, because a ring has an entry for every chunk of its direction.
    ///
    /// # Safety
    /// The caller is the ring's only producer.
    pub(super) unsafe fn produce(&self, entries: impl IntoIterator<Item = T>) {
        self.cursor().produce(entries, |index, entry| {
            // SAFETY: the entry is inside the ring, and the kernel reads it only after the cursor stores the producer
            // index.
            unsafe { self.entry(index).write(entry) };
        });
    }

    /// Removes all pending entries. The kernel must not have seen any of them.
    pub(super) fn retract(&self) {
        self.cursor().retract();
    }
}

/// A bound XDP socket. The first [`RING`] chunks of its memory are for receiving, the others for sending.
#[derive(Debug)]
pub(super) struct Channel {
    pub(super) socket: Socket,
    pub(super) fill: Ring<u64>,
    pub(super) received: Ring<xdp_desc>,
    pub(super) to_send: Ring<xdp_desc>,
    pub(super) completed: Ring<u64>,
    memory: Area,
    /// Whether the NIC accesses the memory directly. Otherwise the kernel sends only during [`kick`](Self::kick).
    pub(super) is_zero_copy: bool,
    /// Whether frames in the transmit ring still need a `kick` system call. The receive queue makes that call, because
    /// the transmit queue may not be called again.
    pub(super) has_backlog: AtomicBool,
    pub(super) counters: Counters,
}

impl Channel {
    pub(super) fn open(index: u32, queue: u32, mode: XdpMode) -> Result<Self, Errno> {
        let socket = Socket::with_family(libc::AF_XDP)?;
        let len = u64::from(2 * RING * CHUNK_LEN);
        let memory = Area::map(len, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS, -1, 0)?;
        // The first version of `xdp_umem_reg`, which every kernel accepts, with no headroom.
        let registration = [memory.base.expose_provenance() as u64, len, CHUNK_LEN.into()];
        socket.set(SOL_XDP, libc::XDP_UMEM_REG, &registration)?;
        for ring in [
            libc::XDP_UMEM_FILL_RING,
            libc::XDP_RX_RING,
            libc::XDP_TX_RING,
            libc::XDP_UMEM_COMPLETION_RING,
        ] {
            socket.set(SOL_XDP, ring, &RING)?;
        }
        let at: libc::xdp_mmap_offsets = socket.get(SOL_XDP, libc::XDP_MMAP_OFFSETS)?;
        let fill = Ring::map(&socket, at.fr, libc::XDP_UMEM_PGOFF_FILL_RING.cast_signed())?;
        let received = Ring::map(&socket, at.rx, libc::XDP_PGOFF_RX_RING)?;
        let to_send = Ring::map(&socket, at.tx, libc::XDP_PGOFF_TX_RING)?;
        let completed =
            Ring::map(&socket, at.cr, libc::XDP_UMEM_PGOFF_COMPLETION_RING.cast_signed())?;
        // SAFETY: the ring was just created, so there is no other producer.
        unsafe { fill.produce((0..RING).map(|chunk| u64::from(chunk * CHUNK_LEN))) };
        bind(&socket, index, queue, mode)?;
        let options: c_int = socket.get(SOL_XDP, libc::XDP_OPTIONS)?;
        let is_zero_copy = options.cast_unsigned() & libc::XDP_OPTIONS_ZEROCOPY != 0;
        let has_backlog = AtomicBool::new(false);
        Ok(Self {
            socket,
            fill,
            received,
            to_send,
            completed,
            memory,
            is_zero_copy,
            has_backlog,
            counters: Counters::default(),
        })
    }

    /// Converts a descriptor's address to a pointer into the socket's memory.
    pub(super) fn bytes(&self, address: u64) -> *mut u8 {
        self.memory.at(address)
    }

    /// Makes the kernel send, or wakes its driver. Does not block.
    pub(super) fn kick(&self) -> Result<(), Errno> {
        // SAFETY: the socket is open, and the message is empty.
        let code =
            unsafe { libc::send(self.socket.as_raw(), std::ptr::null(), 0, libc::MSG_DONTWAIT) };
        if code < 0 { Err(Errno::last_os_error()) } else { Ok(()) }
    }

    /// Wakes a driver that ran out of chunks, so that it rechecks the fill ring. Does not block.
    pub(super) fn wake_receiver(&self) {
        let mut asked = libc::pollfd { fd: self.socket.as_raw(), events: libc::POLLIN, revents: 0 };
        // SAFETY: `asked` is one valid, writable `pollfd`.
        unsafe { libc::poll(&raw mut asked, 1, 0) };
    }

    /// Number of frames that the kernel could not deliver since the socket was opened.
    pub(super) fn drops(&self) -> u64 {
        let counted = self.socket.get::<libc::xdp_statistics>(SOL_XDP, libc::XDP_STATISTICS);
        counted.map_or(0, |counted| counted.rx_dropped + counted.rx_ring_full)
    }
}

fn bind(socket: &Socket, index: u32, queue: u32, mode: XdpMode) -> Result<(), Errno> {
    let copy = if mode == XdpMode::Copy { libc::XDP_COPY } else { 0 };
    #[expect(clippy::cast_possible_truncation, reason = "44")]
    let address = libc::sockaddr_xdp {
        sxdp_family: libc::AF_XDP as u16,
        sxdp_flags: libc::XDP_USE_NEED_WAKEUP | copy,
        sxdp_ifindex: index,
        sxdp_queue_id: queue,
        sxdp_shared_umem_fd: 0,
    };
    let (len, mut tries) = (length_of::<libc::sockaddr_xdp>(), 1..BIND_TRIES);
    loop {
        // SAFETY: the socket is open, and `address` is `len` bytes long.
        match check(unsafe { libc::bind(socket.as_raw(), (&raw const address).cast(), len) }) {
            Err(errno) if errno.get() == libc::EBUSY && tries.next().is_some() => {
                std::thread::sleep(BIND_PAUSE);
            }
            done => return done.map(drop),
        }
    }
}
