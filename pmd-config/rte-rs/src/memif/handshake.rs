//! From a connected socket to rings. Both roles block; the socket's owner sets its time-outs.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, FromRawFd as _, RawFd};
use std::sync::Arc;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};

use super::message::{Direction, ETHERNET, Limits, Message, RingPlace, VERSION};
use super::ring::{Descriptor, Ring};
use crate::SharedMemory;

/// A server greets before it knows which link is meant, so these are the same for all.
const LIMITS: Limits = Limits {
    versions: [VERSION; 2],
    last_region: 255,
    last_to_client: 255,
    last_to_server: 255,
    log2_slots: Ring::LOG2_SLOTS_MAX,
};

/// The most files that Linux passes with a message. With room for fewer, some would stay open unseen.
const FILES_MAX: usize = 253;
const CACHE_LINE: u32 = 64;

/// Why there is no link.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The socket or the memory.
    #[error("{0}")]
    System(#[from] io::Error),
    /// The socket's time-out has passed.
    #[error("the peer does not answer")]
    Silent,
    /// The peer went without a word.
    #[error("the peer closed the connection")]
    Closed,
    /// The peer refuses, for this reason.
    #[error("the peer refuses the link: {0}")]
    Disconnected(String),
    /// This side refuses, for this reason.
    #[error("{0}")]
    Refused(String),
}

impl From<Errno> for HandshakeError {
    fn from(errno: Errno) -> Self {
        match errno {
            Errno::EAGAIN => Self::Silent,
            Errno::EPIPE | Errno::ECONNRESET => Self::Closed,
            other => Self::System(other.into()),
        }
    }
}

/// The memory of a link. Every ring starts at position 0, and this side is known to poll.
#[derive(Debug)]
pub struct Link {
    /// Which link of its socket it is.
    pub id: u32,
    /// By index. A client has only region 0 here.
    pub regions: Vec<Arc<SharedMemory>>,
    /// The rings to this side; at least one.
    pub receive: Vec<Ring>,
    /// The rings to the peer; at least one.
    pub transmit: Vec<Ring>,
}

/// What a client puts into region 0. It makes fewer or smaller rings if the server's greeting says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// Rings in each direction.
    pub pairs: u16,
    /// Slots of each, as a power of two.
    pub log2_slots: u8,
    /// Bytes of the buffer that each slot gets; 0 for none.
    pub buffer_len: u32,
}

/// The server's part. `accept` is given the client's id, and returns how many rings it may have in
/// each direction, or why it is refused. The client is told of any failure.
pub fn serve(
    socket: BorrowedFd<'_>,
    accept: impl FnOnce(u32) -> Result<u16, String>,
) -> Result<Link, HandshakeError> {
    let link = negotiate(socket, accept)?;
    confirm(socket).map(|()| link)
}

/// [`serve`] without its last message: the client waits for [`confirm`].
pub fn negotiate(
    socket: BorrowedFd<'_>,
    accept: impl FnOnce(u32) -> Result<u16, String>,
) -> Result<Link, HandshakeError> {
    as_server(socket, accept).inspect_err(|error| disconnect(socket, &error.to_string()))
}

/// Tells the client that the link is up.
pub fn confirm(socket: BorrowedFd<'_>) -> Result<(), HandshakeError> {
    send(socket, &Message::Connected, None)
}

/// The client's part. `buffers` is a file and its length, which becomes region 1. The server is told of any
/// failure. It can send once the caller has moved `head` of the rings in [`Link::receive`].
pub fn connect(
    socket: BorrowedFd<'_>,
    id: u32,
    layout: Layout,
    buffers: Option<(BorrowedFd<'_>, u64)>,
) -> Result<Link, HandshakeError> {
    as_client(socket, id, layout, buffers)
        .inspect_err(|error| disconnect(socket, &error.to_string()))
}

/// Tells the peer why the link ends, if it still listens.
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
            (Message::AddRing(place), Some(event)) => link.add_ring(place, event, pairs)?,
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
        place: RingPlace,
        event: File,
        pairs: u16,
    ) -> Result<(), HandshakeError> {
        let RingPlace { direction, index, region, offset, log2_slots, private_len } = place;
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
            // Waking the client must never hold up a sender.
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
    // All rings come first and follow each other, those to the server in front, as in DPDK.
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
        let place = RingPlace { direction, index, region: 0, offset, log2_slots, private_len: 0 };
        offset += ring_len;
        ask(Message::AddRing(place), Some(ring.event().as_fd()), Message::Ack).map(|()| ring)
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
    // SAFETY: takes no pointer.
    let fd = Errno::result(unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) })?;
    // SAFETY: just opened, so nobody else owns it.
    Ok(unsafe { File::from_raw_fd(fd) })
}

/// Never waits: a peer that follows the protocol has at most two messages to read.
pub(super) fn send(
    socket: BorrowedFd<'_>,
    message: &Message,
    file: Option<BorrowedFd<'_>>,
) -> Result<(), HandshakeError> {
    let (bytes, files) = (message.to_bytes(), file.map(|file| [file.as_raw_fd()]));
    let rights = files.as_ref().map(|files| ControlMessage::ScmRights(files));
    let flags = MsgFlags::MSG_NOSIGNAL | MsgFlags::MSG_DONTWAIT;
    sendmsg::<()>(socket.as_raw_fd(), &[IoSlice::new(&bytes)], rights.as_slice(), flags, None)?;
    Ok(())
}

fn receive(socket: BorrowedFd<'_>) -> Result<(Message, Option<File>), HandshakeError> {
    // One byte more shows a message that is too long.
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
                // SAFETY: the kernel has just opened them for this call.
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
