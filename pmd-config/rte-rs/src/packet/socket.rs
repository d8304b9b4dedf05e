//! The system calls of a packet socket.

use crate::errno::Errno;
use crate::queue::BURST;
use arrayvec::ArrayVec;
use libc::{SOL_PACKET, SOL_SOCKET, c_int, iovec, mmsghdr, socklen_t};
use std::mem::MaybeUninit;
use std::ops::Range;
use std::os::fd::{AsFd as _, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

/// Socket buffer size in bytes. The kernel doubles it for its own bookkeeping.
const RECEIVE_BUFFER: c_int = 2 << 20;
/// Holds more than the default queue of a slow port, 1000 jumbo frames, so that such a port does not stop the others.
const SEND_BUFFER: c_int = 16 << 20;

/// A raw socket. Every message on a packet socket is a virtio header and a frame.
#[derive(Debug)]
pub(super) struct Socket(OwnedFd);

/// A message that [`Socket::receive`] has put into a buffer.
#[derive(Clone, Debug)]
pub(super) struct Message {
    /// Byte range of the message in the buffer; empty if it was truncated.
    pub(super) bytes: Range<usize>,
    /// The outer VLAN tag, which the kernel strips from every frame.
    pub(super) tag: Option<[u8; 4]>,
}

/// A message for [`Socket::send`].
#[derive(Debug)]
pub(super) struct Outgoing<'m, P> {
    /// The virtio header, and any bytes of the frame that come before `parts`.
    pub(super) header: &'m [u8],
    pub(super) parts: P,
}

/// The `PACKET_AUXDATA` control message, the only one that the socket requests.
#[derive(Clone, Copy)]
#[repr(C)]
struct Control {
    header: libc::cmsghdr,
    data: libc::tpacket_auxdata,
}

impl Control {
    fn tag(&self) -> Option<[u8; 4]> {
        let [a, b] = self.data.tp_vlan_tpid.to_be_bytes();
        let [c, d] = self.data.tp_vlan_tci.to_be_bytes();
        let is_ours = self.header.cmsg_type == libc::PACKET_AUXDATA;
        (is_ours && self.data.tp_status & libc::TP_STATUS_VLAN_VALID != 0).then_some([a, b, c, d])
    }
}

/// A C structure of integers and raw pointers.
///
/// # Safety
/// All-zero bytes, and any bytes that the kernel writes, must be a valid value.
pub(super) unsafe trait Plain: Sized {
    fn zeroed() -> Self {
        // SAFETY: implementors of `Plain` guarantee that all-zero is a valid value.
        unsafe { MaybeUninit::zeroed().assume_init() }
    }
}

// SAFETY: every bit pattern is a valid integer.
unsafe impl Plain for c_int {}
// SAFETY: the structure consists of integers, so every bit pattern is valid.
unsafe impl Plain for Control {}
// SAFETY: the structure consists of integers and raw pointers, so every bit pattern is valid.
unsafe impl Plain for mmsghdr {}
// SAFETY: the structure consists of integers, so every bit pattern is valid.
unsafe impl Plain for libc::sockaddr_ll {}
// SAFETY: the structure consists of integers, so every bit pattern is valid.
unsafe impl Plain for libc::tpacket_stats {}
// SAFETY: the structure consists of integers, so every bit pattern is valid.
unsafe impl Plain for libc::xdp_mmap_offsets {}
// SAFETY: the structure consists of integers, so every bit pattern is valid.
unsafe impl Plain for libc::xdp_statistics {}

pub(super) fn check(code: c_int) -> Result<usize, Errno> {
    usize::try_from(code).map_err(|_| Errno::last_os_error())
}

pub(super) fn length_of<T>() -> socklen_t {
    socklen_t::try_from(size_of::<T>()).unwrap_or(0)
}

impl Socket {
    pub(super) fn with_family(family: c_int) -> Result<Self, Errno> {
        let kind = libc::SOCK_RAW | libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
        // SAFETY: `socket` takes only integers, no pointers.
        let raw = unsafe { libc::socket(family, kind, 0) };
        check(raw)?;
        // SAFETY: the descriptor was just opened and has no other owner.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(raw) }))
    }

    /// Opens a packet socket, which receives nothing until it is [bound](Self::bind).
    pub(super) fn open() -> Result<Self, Errno> {
        let socket = Self::with_family(libc::AF_PACKET)?;
        for option in [
            libc::PACKET_VNET_HDR,
            libc::PACKET_AUXDATA,
            libc::PACKET_QDISC_BYPASS,
            libc::PACKET_IGNORE_OUTGOING,
        ] {
            socket.set(SOL_PACKET, option, &1)?;
        }
        // In a user namespace the system limit cannot be overridden, so fall back to a size capped at it.
        for (forced, limited, size) in [
            (libc::SO_RCVBUFFORCE, libc::SO_RCVBUF, RECEIVE_BUFFER),
            (libc::SO_SNDBUFFORCE, libc::SO_SNDBUF, SEND_BUFFER),
        ] {
            let forced = socket.set(SOL_SOCKET, forced, &size);
            forced.or_else(|_| socket.set(SOL_SOCKET, limited, &size))?;
        }
        Ok(socket)
    }

    pub(super) fn descriptor(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }

    pub(super) fn as_raw(&self) -> RawFd {
        self.0.as_raw_fd()
    }

    pub(super) fn set<T>(&self, level: c_int, option: c_int, value: &T) -> Result<(), Errno> {
        let value = std::ptr::from_ref(value).cast();
        // SAFETY: the socket is open, and the kernel reads no more than one `T`.
        check(unsafe { libc::setsockopt(self.as_raw(), level, option, value, length_of::<T>()) })
            .map(drop)
    }

    pub(super) fn get<T: Plain>(&self, level: c_int, option: c_int) -> Result<T, Errno> {
        let (mut value, mut length) = (T::zeroed(), length_of::<T>());
        let buffer = (&raw mut value).cast();
        // SAFETY: the socket is open, and the kernel writes at most one `T`, for which any bytes are valid.
        check(unsafe { libc::getsockopt(self.as_raw(), level, option, buffer, &raw mut length) })?;
        Ok(value)
    }

    /// Has the socket receive only the frames that a classic BPF program accepts.
    pub(super) fn attach_filter(&self, program: &mut [libc::sock_filter]) -> Result<(), Errno> {
        let len = u16::try_from(program.len()).unwrap_or(0);
        let program = libc::sock_fprog { len, filter: program.as_mut_ptr() };
        self.set(SOL_SOCKET, libc::SO_ATTACH_FILTER, &program)
    }

    /// Binds to the interface with this index, to receive frames of `protocol`; protocol 0 receives none.
    pub(super) fn bind(&self, index: u32, protocol: c_int) -> Result<(), Errno> {
        #[expect(clippy::cast_possible_truncation, reason = "both have 16 bits")]
        let address = libc::sockaddr_ll {
            sll_family: libc::AF_PACKET as u16,
            sll_protocol: (protocol.cast_unsigned() as u16).to_be(),
            sll_ifindex: index.cast_signed(),
            ..Plain::zeroed()
        };
        let length = length_of::<libc::sockaddr_ll>();
        // SAFETY: the socket is open, and `address` is `length` bytes long.
        check(unsafe { libc::bind(self.as_raw(), (&raw const address).cast(), length) }).map(drop)
    }

    /// Whether the socket is still bound. Permanently false once the interface was deleted or left the network
    /// namespace, even if its index is reused. True if `getsockname` fails, which says nothing about the interface.
    pub(super) fn is_bound(&self) -> bool {
        let (mut address, mut length) =
            (libc::sockaddr_ll::zeroed(), length_of::<libc::sockaddr_ll>());
        // SAFETY: the socket is open, and `address` is valid for writes of `length` bytes.
        let code =
            unsafe { libc::getsockname(self.as_raw(), (&raw mut address).cast(), &raw mut length) };
        code != 0 || address.sll_ifindex >= 0
    }

    /// Returns the number of frames dropped on a full ring since the last call.
    pub(super) fn take_drops(&self) -> u32 {
        let counted = self.get::<libc::tpacket_stats>(SOL_PACKET, libc::PACKET_STATISTICS);
        counted.map_or(0, |counted| counted.tp_drops)
    }

    /// The memory that sent frames may hold in the kernel's queues, before every send fails.
    pub(super) fn send_buffer(&self) -> c_int {
        self.get(SOL_SOCKET, libc::SO_SNDBUF).unwrap_or(SEND_BUFFER)
    }

    /// The part of the [send buffer](Self::send_buffer) that is in use.
    pub(super) fn send_backlog(&self) -> c_int {
        let mut bytes: c_int = 0;
        // SAFETY: the socket is open, and the request, also known as SIOCOUTQ, writes one `c_int`.
        unsafe { libc::ioctl(self.as_raw(), libc::TIOCOUTQ, &raw mut bytes) };
        bytes
    }

    /// Returns and clears the socket's pending error (`SO_ERROR`); 0 if there is none.
    pub(super) fn take_error(&self) -> c_int {
        self.get(SOL_SOCKET, libc::SO_ERROR).unwrap_or(0)
    }

    /// Receives one message into each of `buffers`, at most [`BURST`]. The returned ranges are relative to the first
    /// buffer, as if the buffers were contiguous.
    pub(super) fn receive<'b>(
        &self,
        buffers: impl Iterator<Item = &'b mut [u8]>,
    ) -> Result<ArrayVec<Message, BURST>, Errno> {
        let vector = |buffer: &mut [u8]| iovec {
            iov_len: buffer.len(),
            iov_base: buffer.as_mut_ptr().cast(),
        };
        let mut vectors: ArrayVec<iovec, BURST> = buffers.take(BURST).map(vector).collect();
        let mut controls = [Control::zeroed(); BURST];
        let mut headers = ArrayVec::<mmsghdr, BURST>::new();
        for (vector, control) in vectors.iter_mut().zip(&mut controls) {
            let mut header = mmsghdr::zeroed();
            (header.msg_hdr.msg_iov, header.msg_hdr.msg_iovlen) = (std::ptr::from_mut(vector), 1);
            header.msg_hdr.msg_control = std::ptr::from_mut(control).cast();
            header.msg_hdr.msg_controllen = size_of::<Control>();
            headers.push(header);
        }
        let asked = u32::try_from(headers.len()).unwrap_or(0);
        // SAFETY: the socket is open; each of the `asked` headers points to a control block and a buffer that are
        // writable and outlive the call.
        let count = check(unsafe {
            libc::recvmmsg(self.as_raw(), headers.as_mut_ptr(), asked, 0, std::ptr::null_mut())
        })?;
        let mut start = 0;
        let received = headers.iter().zip(&vectors).zip(&controls).take(count);
        let messages = received.map(|((header, vector), control)| {
            let is_whole = header.msg_hdr.msg_flags & libc::MSG_TRUNC == 0;
            let bytes = start..start + if is_whole { header.msg_len as usize } else { 0 };
            start += vector.iov_len;
            Message { bytes, tag: control.tag() }
        });
        Ok(messages.collect())
    }

    /// Sends messages from the front, which have at most [`BURST`] parts together, and returns their number. An error
    /// refers to the first message.
    pub(super) fn send<'m>(
        &self,
        messages: impl Iterator<Item = Outgoing<'m, impl Iterator<Item = &'m [u8]>>>,
    ) -> Result<usize, Errno> {
        let vector = |bytes: &[u8]| iovec {
            iov_base: bytes.as_ptr().cast_mut().cast(),
            iov_len: bytes.len(),
        };
        let mut vectors = ArrayVec::<iovec, { 2 * BURST }>::new();
        let mut headers = ArrayVec::<mmsghdr, BURST>::new();
        for Outgoing { header, parts } in messages {
            let (before, mut message) = (vectors.len(), mmsghdr::zeroed());
            vectors.push(vector(header));
            vectors.extend(parts.map(vector));
            message.msg_hdr.msg_iovlen = vectors.len() - before;
            headers.push(message);
        }
        let mut next = vectors.as_mut_ptr();
        for message in &mut headers {
            message.msg_hdr.msg_iov = next;
            next = next.wrapping_add(message.msg_hdr.msg_iovlen);
        }
        let count = u32::try_from(headers.len()).unwrap_or(0);
        // SAFETY: the socket is open; each of `count` headers points to vectors and bytes that outlive the call
        // and that the kernel only reads.
        check(unsafe { libc::sendmmsg(self.as_raw(), headers.as_mut_ptr(), count, 0) })
    }
}
