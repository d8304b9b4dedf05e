//! The socket pair between the daemon and the watchdog process. It carries lines of text and the descriptors of
//! connections.

use std::collections::BTreeSet;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd, RawFd};
use std::path::PathBuf;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{
    AddressFamily, ControlMessage, ControlMessageOwned, MsgFlags, Shutdown, SockFlag, SockType,
    UnixAddr, getpeername, getsockname, recvmsg, sendmsg, shutdown, socketpair,
};

/// The line that accompanies a set of connection descriptors. Each set replaces the previous one.
const CONNECTIONS: &str = "connections";
/// Maximum number of descriptors that the kernel passes in one message (`SCM_MAX_FD`).
const MAX_FDS: usize = 253;
/// Maximum line length. An interface is in at most three lists, each time with ten digits and a comma.
const LINE_BYTES: usize = 3 * 11 * pmd_config::node::MAX_INTERFACES + 64;

/// The daemon's end of the socket pair.
#[derive(Debug)]
pub(super) struct Channel(OwnedFd);

impl Channel {
    /// Creates the socket pair. The second end becomes the watchdog's standard input.
    pub(super) fn new() -> io::Result<(Self, OwnedFd)> {
        let (near, far) =
            socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC)?;
        Ok((Self(near), far))
    }

    pub(super) fn send_line(&self, line: &str) -> io::Result<()> {
        self.send(line, &[]).map_err(explain)
    }

    /// Sends the watchdog duplicates of this process's Unix socket connections at `paths`. DPDK does not expose their
    /// descriptors, so every open descriptor is examined.
    pub(super) fn send_connections(&self, paths: &BTreeSet<PathBuf>) -> io::Result<()> {
        // If no descriptor is free, retry at the next rescan.
        let Ok(open) = std::fs::read_dir("/proc/self/fd") else { return Ok(()) };
        let open = open.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        let is_there = |end: UnixAddr| end.path().is_some_and(|path| paths.contains(path));
        let is_connection = |socket: &RawFd| {
            getpeername(*socket)
                .is_ok_and(|peer| is_there(peer) || getsockname(*socket).is_ok_and(is_there))
        };
        let connections: Vec<RawFd> = open.filter(is_connection).take(MAX_FDS).collect();
        match self.send(CONNECTIONS, &[ControlMessage::ScmRights(&connections)]) {
            // A connection was closed meanwhile. Its link goes down, which triggers another rescan.
            Err(Errno::EBADF) => Ok(()),
            sent => sent.map_err(explain),
        }
    }

    fn send(&self, line: &str, control: &[ControlMessage<'_>]) -> nix::Result<()> {
        let (socket, line) = (self.0.as_raw_fd(), [IoSlice::new(line.as_bytes())]);
        let flags = MsgFlags::MSG_NOSIGNAL | MsgFlags::MSG_DONTWAIT;
        loop {
            match sendmsg::<()>(socket, &line, control, flags, None) {
                Err(Errno::EINTR) => {}
                sent => return sent.map(drop),
            }
        }
    }
}

fn explain(error: Errno) -> io::Error {
    match error {
        Errno::EAGAIN => io::Error::other("it is stuck, and reads no message"),
        error => error.into(),
    }
}

/// The result of waiting for a line.
pub(super) enum Received {
    Line(String),
    Timeout,
    Closed,
}

/// The watchdog's end of the socket pair: its standard input.
pub(super) struct FarEnd {
    connections: Vec<RawFd>,
    buffer: Vec<u8>,
}

impl FarEnd {
    pub(super) fn new() -> Self {
        Self { connections: Vec::new(), buffer: vec![0; LINE_BYTES] }
    }

    /// Waits up to `timeout` for the next line.
    pub(super) fn receive_line(&mut self, timeout: Duration) -> Received {
        let input = io::stdin();
        let timeout = PollTimeout::try_from(timeout).unwrap_or(PollTimeout::MAX);
        loop {
            let mut fds = [PollFd::new(input.as_fd(), PollFlags::POLLIN)];
            if !matches!(poll(&mut fds, timeout), Ok(1)) {
                return Received::Timeout;
            }
            match receive(input.as_raw_fd(), &mut self.buffer) {
                Ok((line, connections)) if line == CONNECTIONS => {
                    for old in std::mem::replace(&mut self.connections, connections) {
                        // The descriptor is released even if `close` fails.
                        let _ = nix::unistd::close(old);
                    }
                }
                Ok((line, _)) if !line.is_empty() => return Received::Line(line),
                _ => return Received::Closed,
            }
        }
    }

    /// Shuts down the connections, so that their peers see them close even while another process holds them. Returns
    /// false if there are none.
    pub(super) fn shut_connections(&self) -> bool {
        for connection in &self.connections {
            // The peer may have closed the connection first.
            let _ = shutdown(*connection, Shutdown::Both);
        }
        !self.connections.is_empty()
    }
}

/// Receives a line and its descriptors. An empty line means that the socket is closed.
fn receive(socket: RawFd, buffer: &mut [u8]) -> nix::Result<(String, Vec<RawFd>)> {
    let mut control = nix::cmsg_space!([RawFd; MAX_FDS]);
    let mut parts = [IoSliceMut::new(buffer)];
    let message = recvmsg::<()>(socket, &mut parts, Some(&mut control), MsgFlags::empty())?;
    let descriptors = message.cmsgs().into_iter().flatten().flat_map(|part| match part {
        ControlMessageOwned::ScmRights(descriptors) => descriptors,
        _ => Vec::new(),
    });
    let (len, descriptors) = (message.bytes, descriptors.collect());
    let line = buffer.get(..len).unwrap_or_default();
    Ok((String::from_utf8_lossy(line).into_owned(), descriptors))
}
