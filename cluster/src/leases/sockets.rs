//! The UDP sockets of the heartbeat thread: one for each address that this member listens at.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};

/// Interval at which missing sockets are opened and routes are looked up again.
const REFRESH: Duration = Duration::from_secs(1);

/// Send buffer size of each socket, in bytes. Packets that wait for ARP on a dead network use about 200 KiB of it per
/// neighbour, and must not crowd out packets for other members.
const SEND_BUFFER: usize = 4 << 20;

pub(super) struct Sockets {
    open: Vec<(SocketAddr, UdpSocket)>,
    missing: Vec<SocketAddr>,
    next_refresh: Option<Duration>,
    /// The source address of the kernel's route to each destination.
    sources: BTreeMap<SocketAddr, Option<IpAddr>>,
    /// The socket to read next, so that a flood on one cannot starve the others.
    next_socket: usize,
}

impl Sockets {
    /// Creates the set without opening any socket yet.
    pub(super) fn new(listen: Vec<SocketAddr>) -> Self {
        Self {
            open: Vec::new(),
            missing: listen,
            next_refresh: None,
            sources: BTreeMap::new(),
            next_socket: 0,
        }
    }

    /// Opens missing sockets and clears the route cache, if a refresh is due.
    pub(super) fn refresh(&mut self, now: Duration) {
        if self.next_refresh.is_some_and(|due| now < due) {
            return;
        }
        let is_first = self.next_refresh.replace(now + REFRESH).is_none();
        self.sources.clear();
        for address in std::mem::take(&mut self.missing) {
            match bind(address) {
                Ok(socket) => self.open.push((address, socket)),
                Err(error) => {
                    if is_first {
                        tracing::error!(%address, %error, "cannot open a UDP socket for heartbeats; retrying");
                    }
                    self.missing.push(address);
                }
            }
        }
    }

    pub(super) fn descriptors(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.open.iter().map(|(_, socket)| socket.as_fd())
    }

    /// Reads one waiting packet into `buffer`, and returns its length and source.
    pub(super) fn receive(&mut self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)> {
        let (len, mut from) = (0..self.open.len()).find_map(|_| {
            self.next_socket = (self.next_socket + 1) % self.open.len();
            self.open[self.next_socket].1.recv_from(buffer).ok()
        })?;
        // A socket at `[::]` reports IPv4 sources as mapped addresses.
        from.set_ip(from.ip().to_canonical());
        Some((len, from))
    }

    /// Sends from this member's address on the network that leads to `to`, because the receiver identifies the path by
    /// the source address.
    pub(super) fn send(&mut self, message: &[u8], to: SocketAddr) {
        let source = match self.open.len() {
            0 | 1 => None,
            _ => *self.sources.entry(to).or_insert_with(|| route_source(to).ok()),
        };
        let mismatch = |own: &SocketAddr| (Some(own.ip()) != source, own.is_ipv4() != to.is_ipv4());
        if let Some((_, socket)) = self.open.iter().min_by_key(|(own, _)| mismatch(own)) {
            // Ignore errors, because the heartbeat protocols tolerate packet loss.
            let _ = socket.send_to(message, to);
        }
    }
}

fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind(address)?;
    socket.set_nonblocking(true)?;
    // Without CAP_NET_ADMIN, `net.core.wmem_max` caps the size.
    setsockopt(&socket, sockopt::SndBufForce, &SEND_BUFFER)
        .or_else(|_| setsockopt(&socket, sockopt::SndBuf, &SEND_BUFFER))?;
    Ok(socket)
}

/// Returns the source address of the route to `to`. Connecting a UDP socket looks up the route without sending
/// anything.
fn route_source(to: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr =
        if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(to)?;
    Ok(socket.local_addr()?.ip())
}
