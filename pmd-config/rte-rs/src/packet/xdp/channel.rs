//! The XDP socket of one of the kernel's queues, with its memory and its four rings (`linux/if_xdp.h`).

use crate::errno::Errno;
use crate::packet::socket::{Socket, check, length_of};
use libc::{SOL_XDP, c_int, xdp_desc};
use std::marker::PhantomData;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

/// Entries of each ring, and chunks of memory for each direction.
pub(super) const RING: u32 = 1024;
/// The kernel leaves so many bytes free in front of a frame that it receives.
const KERNEL_HEADROOM: u32 = 256;
/// The kernel frees the queue of a closed socket in the background.
const BIND_TRIES: u32 = 200;
const BIND_PAUSE: Duration = Duration::from_millis(10);

/// Memory that this process shares with the kernel.
#[derive(Debug)]
struct Area {
    base: *mut u8,
    len: usize,
}

// SAFETY: it belongs to no thread, and hands out only raw pointers.
unsafe impl Send for Area {}
// SAFETY: as above.
unsafe impl Sync for Area {}

impl Area {
    fn map(len: u64, flags: c_int, file: c_int, offset: i64) -> Result<Self, Errno> {
        let (len, access) = (usize::try_from(len).unwrap_or(0), libc::PROT_READ | libc::PROT_WRITE);
        // SAFETY: a new mapping, at an address of the kernel's choice.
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
        // SAFETY: the mapping is ours, and nothing refers to it any more.
        unsafe { libc::munmap(self.base.cast(), self.len) };
    }
}

/// A ring with the kernel at its other end.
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

    fn entry(&self, index: u32) -> *mut T {
        self.area.at::<T>(self.offsets[3]).wrapping_add((index % RING) as usize)
    }

    pub(super) fn waiting(&self) -> usize {
        let [producer, consumer, _] = self.words();
        let consumed = consumer.load(Ordering::Acquire);
        producer.load(Ordering::Acquire).wrapping_sub(consumed) as usize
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
        let [_, consumer, _] = self.words();
        let mut index = consumer.load(Ordering::Relaxed);
        for _ in 0..self.waiting().min(most) {
            // SAFETY: the kernel has written the entry, and leaves it alone until the store below.
            visit(unsafe { self.entry(index).read() });
            index = index.wrapping_add(1);
        }
        consumer.store(index, Ordering::Release);
    }

    /// Appends entries. There is room, because a ring has an entry for every chunk of its direction.
    ///
    /// # Safety
    /// The caller is the ring's only producer.
    pub(super) unsafe fn produce(&self, entries: impl IntoIterator<Item = T>) {
        let [producer, ..] = self.words();
        let mut index = producer.load(Ordering::Relaxed);
        for entry in entries {
            // SAFETY: it is inside the ring, and the kernel reads it only after the store below.
            unsafe { self.entry(index).write(entry) };
            index = index.wrapping_add(1);
        }
        producer.store(index, Ordering::Release);
    }

    /// Takes back all that waits, none of which the kernel may have seen.
    pub(super) fn retract(&self) {
        let [producer, consumer, _] = self.words();
        producer.store(consumer.load(Ordering::Acquire), Ordering::Release);
    }
}

/// A bound socket. The first [`RING`] chunks of its memory receive, the others send.
#[derive(Debug)]
pub(super) struct Channel {
    pub(super) socket: Socket,
    pub(super) fill: Ring<u64>,
    pub(super) received: Ring<xdp_desc>,
    pub(super) to_send: Ring<xdp_desc>,
    pub(super) completed: Ring<u64>,
    memory: Area,
    pub(super) chunk_len: u32,
    /// The NIC uses the memory itself. Otherwise the kernel sends only during [`kick`](Self::kick).
    pub(super) is_zero_copy: bool,
    /// Frames wait for a kick. The sender, which may not be called again, has left that to the receiver.
    pub(super) has_backlog: AtomicBool,
}

impl Channel {
    pub(super) fn open(index: u32, queue: u32, frame_len_max: u32) -> Result<Self, Errno> {
        let socket = Socket::of_family(libc::AF_XDP)?;
        let chunk_len: u32 = if frame_len_max + KERNEL_HEADROOM <= 2048 { 2048 } else { 4096 };
        let len = u64::from(2 * RING * chunk_len);
        let memory = Area::map(len, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS, -1, 0)?;
        // The first version of `xdp_umem_reg`, which every kernel takes, without headroom.
        let registration = [memory.base.expose_provenance() as u64, len, chunk_len.into()];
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
        // SAFETY: nobody else has the ring yet.
        unsafe { fill.produce((0..RING).map(|chunk| u64::from(chunk * chunk_len))) };
        bind(&socket, index, queue)?;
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
            chunk_len,
            is_zero_copy,
            has_backlog,
        })
    }

    /// Where the address of a descriptor points to.
    pub(super) fn bytes(&self, address: u64) -> *mut u8 {
        self.memory.at(address)
    }

    /// Has the kernel send, or wake its driver. Does not wait.
    pub(super) fn kick(&self) -> Result<(), Errno> {
        // SAFETY: the socket is open, and the message is empty.
        let code =
            unsafe { libc::send(self.socket.as_raw(), std::ptr::null(), 0, libc::MSG_DONTWAIT) };
        if code < 0 { Err(Errno::last_os_error()) } else { Ok(()) }
    }

    /// Tells a driver that ran out of chunks to look again. Does not wait.
    pub(super) fn wake_receiver(&self) {
        let mut asked = libc::pollfd { fd: self.socket.as_raw(), events: libc::POLLIN, revents: 0 };
        // SAFETY: there is one entry, which is ours to change.
        unsafe { libc::poll(&raw mut asked, 1, 0) };
    }

    /// Frames that the kernel could not deliver since the socket was opened.
    pub(super) fn drops(&self) -> u64 {
        let counted = self.socket.get::<libc::xdp_statistics>(SOL_XDP, libc::XDP_STATISTICS);
        counted.map_or(0, |counted| counted.rx_dropped + counted.rx_ring_full)
    }
}

fn bind(socket: &Socket, index: u32, queue: u32) -> Result<(), Errno> {
    #[expect(clippy::cast_possible_truncation, reason = "44")]
    let address = libc::sockaddr_xdp {
        sxdp_family: libc::AF_XDP as u16,
        sxdp_flags: libc::XDP_USE_NEED_WAKEUP,
        sxdp_ifindex: index,
        sxdp_queue_id: queue,
        sxdp_shared_umem_fd: 0,
    };
    let (len, mut tries) = (length_of::<libc::sockaddr_xdp>(), 1..BIND_TRIES);
    loop {
        // SAFETY: the socket is open, and the address is as long as said.
        match check(unsafe { libc::bind(socket.as_raw(), (&raw const address).cast(), len) }) {
            Err(errno) if errno.get() == libc::EBUSY && tries.next().is_some() => {
                std::thread::sleep(BIND_PAUSE);
            }
            done => return done.map(drop),
        }
    }
}
