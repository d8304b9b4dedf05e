//! The memif handshake, which turns a connected socket into rings. Both roles block; the socket's owner sets the
//! timeouts.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, FromRawFd as _, RawFd};
use std::sync::Arc;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};

use super::message::{Direction, ETHERNET, Limits, Message, RingInfo, VERSION};
use super::ring::{Descriptor, Ring};
use crate::SharedMemory;

/// The limits that a server announces in its `Hello`. They are the same for all links, because the server sends them
/// before it knows the link ID.
const LIMITS: Limits = Limits {
    versions: [VERSION; 2],
    last_region: 255,
    last_to_client: 255,
    last_to_server: 255,
    log2_slots: Ring::LOG2_SLOTS_MAX,
};

/// Maximum number of file descriptors that Linux passes with one message. With a smaller control buffer, some would
/// leak.
const FILES_MAX: usize = 253;
const CACHE_LINE: u32 = 64;

/// Reasons for a failed handshake.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// A socket or memory operation failed.
    #[error("{0}")]
    System(#[from] io::Error),
    /// The socket timed out.
    #[error("the peer does not answer")]
    Timeout,
    /// The peer closed the socket without a disconnect message.
    #[error("the peer closed the connection")]
    Closed,
    /// The peer refused the link, with this reason.
    #[error("the peer refuses the link: {0}")]
    Disconnected(String),
    /// This side refused the link, with this reason.
    #[error("{0}")]
    Refused(String),
}

impl From<Errno> for HandshakeError {
    fn from(errno: Errno) -> Self {
        match errno {
            Errno::EAGAIN => Self::Timeout,
            Errno::EPIPE | Errno::ECONNRESET => Self::Closed,
            other => Self::System(other.into()),
        }
    }
}

/// The shared memory of a link. Every ring starts at position 0, and the receive rings are marked as polled.
#[derive(Debug)]
pub struct Link {
    /// The link's ID on its socket.
    pub id: u32,
    /// Memory regions by index. For a client, only region 0.
    pub regions: Vec<Arc<SharedMemory>>,
    /// Receive rings; at least one.
    pub receive: Vec<Ring>,
    /// Transmit rings; at least one.
    pub transmit: Vec<Ring>,
}

/// The rings and buffers that a client creates in region 0. The server's limits may reduce the number and size of the
/// rings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// Number of rings in each direction.
    pub pairs: u16,
    /// Log2 of the number of slots per ring.
    pub log2_slots: u8,
    /// Size of each slot's buffer in bytes; 0 for no buffers.
    pub buffer_len: u32,
}

/// Runs the server side of the handshake. `accept` maps the client's ID to the maximum number of rings per direction,
/// or to a reason for refusal. Any failure is reported to the client.
pub fn serve(
    socket: BorrowedFd<'_>,
    accept: impl FnOnce(u32) -> Result<u16, String>,
) -> Result<Link, HandshakeError> {
    let link = negotiate(socket, accept)?;
    confirm(socket).map(|()| link)
}

/// Like [`serve`], but does not send the final `Connected` message. The client waits until the caller calls
/// [`confirm`].
pub fn negotiate(
    socket: BorrowedFd<'_>,
    accept: impl FnOnce(u32) -> Result<u16, String>,
) -> Result<Link, HandshakeError> {
    as_server(socket, accept).inspect_err(|error| disconnect(socket, &error.to_string()))
}

/// Notifies the client that the link is up.
pub fn confirm(socket: BorrowedFd<'_>) -> Result<(), HandshakeError> {
    send(socket, &Message::Connected, None)
}

/// Runs the client side of the handshake. `buffers` is a file and its length, which becomes region 1. Any failure is
/// reported to the server. The server can send once the caller has advanced `head` of the rings in [`Link::receive`].
pub fn connect(
    socket: BorrowedFd<'_>,
    id: u32,
    layout: Layout,
    buffers: Option<(BorrowedFd<'_>, u64)>,
) -> Result<Link, HandshakeError> {
    as_client(socket, id, layout, buffers)
        .inspect_err(|error| disconnect(socket, &error.to_string()))
}

/// Sends the peer a disconnect message with `reason`, ignoring errors.
pub fn disconnect(socket: BorrowedFd<'_>, reason: &str) {
    let _ = send(socket, &Message::Disconnect(reason.to_owned()), None);
}

fn as_server(
    socket: BorrowedFd<'_>,
    accept: impl FnOnce(u32) -> Result<u16, String>,
) -> Result<Link, HandshakeError> {
    send(socket, &Message::Hello(LIMITS), None)?;
    let id = match receive(socket)?.0 {
        Message::Init { version: VERSION, id, mode: ETHERNET } => id,
        Message::Init { version: VERSION, .. } => return Err(refused("the mode must be ethernet")),
        Message::Init { .. } => return Err(wrong_version()),
        _ => return Err(unexpected()),
    };
    let pairs = accept(id).map_err(HandshakeError::Refused)?;
    let mut link = Link { id, regions: Vec::new(), receive: Vec::new(), transmit: Vec::new() };
    loop {
        send(socket, &Message::Ack, None)?;
        match receive(socket)? {
            (Message::AddRegion { index, len }, Some(file)) => {
                link.add_region(index, len, &file)?;
            }
            (Message::AddRing(location), Some(event)) => link.add_ring(location, event, pairs)?,
            (Message::Connect, _) => break,
            _ => return Err(unexpected()),
        }
    }
    if link.receive.is_empty() || link.transmit.is_empty() {
        return Err(refused("a link needs a ring in each direction"));
    }
    if !link.receive.iter().chain(&link.transmit).all(Ring::has_cookie) {
        return Err(refused("a ring has the wrong cookie"));
    }
    link.receive.iter().for_each(Ring::set_polled);
    Ok(link)
}

impl Link {
    fn add_region(&mut self, index: u16, len: u64, file: &File) -> Result<(), HandshakeError> {
        if usize::from(index) != self.regions.len() || index > LIMITS.last_region {
            return Err(unexpected());
        }
        let region = SharedMemory::map(file, len);
        let region = region.map_err(|error| refused(format!("region {index}: {error}")))?;
        self.regions.push(Arc::new(region));
        Ok(())
    }

    fn add_ring(
        &mut self,
        location: RingInfo,
        event: File,
        pairs: u16,
    ) -> Result<(), HandshakeError> {
        let RingInfo { direction, index, region, offset, log2_slots, private_len } = location;
        let rings = match direction {
            Direction::ToServer => &mut self.receive,
            Direction::ToClient => &mut self.transmit,
        };
        if usize::from(index) != rings.len() || private_len != 0 {
            return Err(unexpected());
        }
        if index >= pairs {
            return Err(refused(format!(
                "the client has too many queues; give it at most {pairs}"
            )));
        }
        if direction == Direction::ToClient {
            // Waking the client must never block a sender.
            fcntl(&event, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        }
        let memory = self.regions.get(usize::from(region));
        let ring = memory.and_then(|memory| Ring::new(memory, offset, log2_slots, event));
        rings.push(
            ring.ok_or_else(|| refused(format!("ring {index} does not fit region {region}")))?,
        );
        Ok(())
    }
}

fn as_client(
    socket: BorrowedFd<'_>,
    id: u32,
    layout: Layout,
    buffers: Option<(BorrowedFd<'_>, u64)>,
) -> Result<Link, HandshakeError> {
    let Message::Hello(limits) = receive(socket)?.0 else { return Err(unexpected()) };
    if !(limits.versions[0]..=limits.versions[1]).contains(&VERSION) {
        return Err(wrong_version());
    }
    let ask = |message: Message, file: Option<BorrowedFd<'_>>, answer: Message| {
        send(socket, &message, file)?;
        if receive(socket)?.0 == answer { Ok(()) } else { Err(unexpected()) }
    };
    ask(Message::Init { version: VERSION, id, mode: ETHERNET }, None, Message::Ack)?;

    let pairs = limits.last_to_client.min(limits.last_to_server).saturating_add(1);
    let pairs = layout.pairs.clamp(1, pairs);
    let log2_slots = layout.log2_slots.min(limits.log2_slots).min(Ring::LOG2_SLOTS_MAX);
    // As in DPDK, the rings are contiguous at the start of the region, with the client-to-server rings first.
    let (ring_count, ring_len) = (2 * u32::from(pairs), Ring::len_of(log2_slots));
    let too_large = || refused("rings and buffers exceed 4 GiB; use fewer queues");
    let rings_len = ring_count.checked_mul(ring_len).ok_or_else(too_large)?;
    let mut next_buffer = rings_len.checked_next_multiple_of(CACHE_LINE).ok_or_else(too_large)?;
    let buffers_len = (ring_count << log2_slots).checked_mul(layout.buffer_len);
    let len = buffers_len.and_then(|len| len.checked_add(next_buffer)).ok_or_else(too_large)?;
    let (memory, file) = SharedMemory::create(c"memif", len as usize)?;
    let memory = Arc::new(memory);
    for (index, (file, len)) in (0..).zip([(file.as_fd(), len.into())].into_iter().chain(buffers)) {
        ask(Message::AddRegion { index, len }, Some(file), Message::Ack)?;
    }

    let mut offset = 0;
    let mut add_ring = |direction, index| {
        let ring = Ring::new(&memory, offset, log2_slots, event()?).ok_or_else(too_large)?;
        ring.set_cookie();
        for position in 0..ring.slots() {
            let len = layout.buffer_len;
            ring.set(position, Descriptor { flags: 0, region: 0, len, offset: next_buffer });
            next_buffer += len;
        }
        let location = RingInfo { direction, index, region: 0, offset, log2_slots, private_len: 0 };
        offset += ring_len;
        ask(Message::AddRing(location), Some(ring.event().as_fd()), Message::Ack).map(|()| ring)
    };
    let mut add_rings = |direction| -> Result<Vec<Ring>, HandshakeError> {
        (0..pairs).map(|index| add_ring(direction, index)).collect()
    };
    let (transmit, receive) = (add_rings(Direction::ToServer)?, add_rings(Direction::ToClient)?);
    receive.iter().for_each(Ring::set_polled);
    ask(Message::Connect, None, Message::Connected)?;
    Ok(Link { id, regions: vec![memory], receive, transmit })
}

fn refused(reason: impl Into<String>) -> HandshakeError {
    HandshakeError::Refused(reason.into())
}

fn unexpected() -> HandshakeError {
    refused("a message does not follow the memif protocol")
}

fn wrong_version() -> HandshakeError {
    refused("both ends must speak memif 2.0")
}

pub(super) fn event() -> io::Result<File> {
    // SAFETY: `eventfd` takes only integers, no pointers.
    let fd = Errno::result(unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) })?;
    // SAFETY: `fd` was just opened and has no other owner.
    Ok(unsafe { File::from_raw_fd(fd) })
}

/// Sends a message without blocking: a peer that follows the protocol has at most two unread messages.
pub(super) fn send(
    socket: BorrowedFd<'_>,
    message: &Message,
    file: Option<BorrowedFd<'_>>,
) -> Result<(), HandshakeError> {
    let (bytes, files) = (message.to_bytes(), file.map(|file| [file.as_raw_fd()]));
    let control = files.as_ref().map(|files| ControlMessage::ScmRights(files));
    let flags = MsgFlags::MSG_NOSIGNAL | MsgFlags::MSG_DONTWAIT;
    sendmsg::<()>(socket.as_raw_fd(), &[IoSlice::new(&bytes)], control.as_slice(), flags, None)?;
    Ok(())
}

fn receive(socket: BorrowedFd<'_>) -> Result<(Message, Option<File>), HandshakeError> {
    // One extra byte detects a message that is too long.
    let mut bytes = [0; Message::LEN + 1];
    let mut control = nix::cmsg_space!([RawFd; FILES_MAX], libc::ucred);
    let mut files = Vec::new();
    let len = loop {
        let (mut parts, flags) = ([IoSliceMut::new(&mut bytes)], MsgFlags::MSG_CMSG_CLOEXEC);
        let received =
            match recvmsg::<()>(socket.as_raw_fd(), &mut parts, Some(&mut control), flags) {
                Err(Errno::EINTR) => continue,
                other => other?,
            };
        for part in received.cmsgs()? {
            if let ControlMessageOwned::ScmRights(fds) = part {
                // SAFETY: the kernel created these descriptors for this `recvmsg` call, so they have no other owner.
                files.extend(fds.into_iter().map(|fd| unsafe { File::from_raw_fd(fd) }));
            }
        }
        break received.bytes;
    };
    match bytes.get(..len).and_then(Message::parse) {
        Some(Message::Disconnect(reason)) => Err(HandshakeError::Disconnected(reason)),
        Some(message) => Ok((message, files.pop())),
        None if len == 0 => Err(HandshakeError::Closed),
        None => Err(unexpected()),
    }
}
