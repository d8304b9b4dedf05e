//! The generator's memif servers: a thread accepts clients, and hands their rings to the packet loop.

use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fs, thread};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{self, AddressFamily, Backlog, SockFlag, SockType, UnixAddr};
use pmd_config::instance::{SocketState, socket_state};
use rte_rs::direct::{MemifServer, Port, Reader, Writer};
use rte_rs::memif::{self, HandshakeError, Link};

use super::{Ports, is_quiet};

/// Timeout for each handshake message.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Milliseconds to delay confirming a zero-copy client while other links connect. A DPDK client closes its buffer file
/// once its first link is up, so its other links must have passed that file by then.
const HOLD_MS: u16 = 300;

/// The packet loop's port for a memif server. It gets each new client's rings from the listener thread.
#[derive(Debug)]
pub(super) struct ServerPort {
    rings: Option<MemifServer>,
    next: rtrb::Consumer<MemifServer>,
}

impl Port for ServerPort {
    fn memif_server(&mut self) -> Option<&mut MemifServer> {
        while let Ok(rings) = self.next.pop() {
            self.rings = Some(rings);
        }
        self.rings.as_mut()
    }

    fn send(&mut self, most: usize, room: u16, write: Writer<'_>) -> usize {
        self.memif_server().map_or(0, |rings| rings.send(most, room, write))
    }

    fn receive(&mut self, read: Reader<'_>) -> usize {
        self.memif_server().map_or(0, |rings| rings.receive(read))
    }
}

/// The session's handle to a server's link state. Dropping it removes the socket.
#[derive(Debug)]
pub(super) struct Carrier {
    queues: Arc<AtomicUsize>,
    socket: PathBuf,
}

impl Carrier {
    /// The number of rings on which the client receives; 0 without a client.
    pub(super) fn queues(&self) -> usize {
        self.queues.load(Ordering::Acquire)
    }
}

impl Drop for Carrier {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.socket);
    }
}

/// The listener thread's state of one server.
struct Server {
    socket: PathBuf,
    id: u32,
    client: Option<UnixStream>,
    /// A link that is negotiated but not yet confirmed.
    held: Option<Link>,
    queues: Arc<AtomicUsize>,
    /// The port of each core.
    ports: Vec<rtrb::Producer<MemifServer>>,
}

impl Server {
    fn confirm(&mut self) {
        let (Some(client), Some(link)) = (&self.client, self.held.take()) else { return };
        let queues = link.transmit.len();
        let mut parts = MemifServer::split(link, self.ports.len()).into_iter().zip(&mut self.ports);
        if parts.all(|(rings, port)| port.push(rings).is_ok())
            && memif::confirm(client.as_fd()).is_ok()
        {
            self.queues.store(queues, Ordering::Release);
        } else {
            self.client = None;
        }
    }
}

/// All servers, some of which may share a socket.
#[derive(Default)]
pub(super) struct Listener {
    sockets: Vec<(PathBuf, UnixListener)>,
    servers: Vec<Server>,
}

impl Listener {
    /// Adds a server, with a port for each core.
    pub(super) fn add(
        &mut self,
        socket: &Path,
        id: u32,
        cores: usize,
    ) -> io::Result<(Carrier, Ports)> {
        if !self.sockets.iter().any(|(path, _)| path == socket) {
            self.sockets.push((socket.to_owned(), listen(socket)?));
        }
        let (ports, next): (_, Vec<_>) = (0..cores).map(|_| rtrb::RingBuffer::new(16)).unzip();
        let (socket, queues) = (socket.to_owned(), Arc::default());
        let carrier = Carrier { queues: Arc::clone(&queues), socket: socket.clone() };
        self.servers.push(Server { socket, id, client: None, held: None, queues, ports });
        let port = |next| Box::new(ServerPort { rings: None, next }) as _;
        Ok((carrier, next.into_iter().map(port).collect()))
    }

    /// Spawns the thread that serves clients until the process exits.
    pub(super) fn start(mut self) {
        if !self.servers.is_empty() {
            thread::spawn(move || {
                loop {
                    self.poll_once();
                }
            });
        }
    }

    fn poll_once(&mut self) {
        let has_waited = self.wait();
        for (path, listener) in &self.sockets {
            let client = listener.accept();
            // Remove disconnected clients first, so that a reconnecting client finds its ID free.
            for server in &mut self.servers {
                if server.client.take_if(|client| !is_quiet(client)).is_some() {
                    server.queues.store(0, Ordering::Release);
                    server.held = None;
                }
            }
            let Ok((client, _)) = client else { continue };
            match admit(&mut self.servers, path, client) {
                Ok(()) | Err(HandshakeError::Closed) => {}
                Err(error) => {
                    let _ = writeln!(io::stderr(), "sluice-loadgen: {}: {error}", path.display());
                }
            }
        }
        let is_complete = self.servers.iter().all(|server| server.client.is_some());
        for server in &mut self.servers {
            let copies = server.held.as_ref().is_some_and(|link| link.regions.len() == 1);
            if has_waited || is_complete || copies {
                server.confirm();
            }
        }
    }

    /// Blocks until a client connects or disconnects. Returns `true` if instead the hold time of an unconfirmed link
    /// expired.
    fn wait(&self) -> bool {
        let listeners = self.sockets.iter().map(|(_, listener)| listener.as_fd());
        let clients =
            self.servers.iter().filter_map(|server| Some(server.client.as_ref()?.as_fd()));
        let mut all: Vec<_> =
            listeners.chain(clients).map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
        let holds = self.servers.iter().any(|server| server.held.is_some());
        poll(&mut all, PollTimeout::from(holds.then_some(HOLD_MS))) == Ok(0)
    }
}

fn admit(servers: &mut [Server], path: &Path, client: UnixStream) -> Result<(), HandshakeError> {
    client.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
    let mut found = None;
    let link = memif::negotiate(client.as_fd(), |id| {
        found = servers.iter_mut().find(|server| server.socket == path && server.id == id);
        match &found {
            None => Err(format!("no interface has id {id}; give both ends the same id")),
            Some(server) if server.client.is_some() => Err(format!("id {id} has a client already")),
            Some(_) => Ok(u16::MAX),
        }
    })?;
    if let Some(server) = found {
        (server.client, server.held) = (Some(client), Some(link));
    }
    Ok(())
}

fn listen(path: &Path) -> io::Result<UnixListener> {
    if socket_state(path) == SocketState::Stale {
        fs::remove_file(path)?;
    }
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let listener = socket::socket(AddressFamily::Unix, SockType::SeqPacket, flags, None)?;
    socket::bind(listener.as_raw_fd(), &UnixAddr::new(path)?)?;
    socket::listen(&listener, Backlog::MAXCONN)?;
    Ok(listener.into())
}
