//! The threads that connect a device to its peer: one per client, one per listening socket, and one per accepted
//! connection.

use super::port::Port;
use crate::memif::{self, Layout};
use nix::sys::socket::{self, AddressFamily, Backlog, SockFlag, SockType, UnixAddr};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// Delay between attempts to connect or accept.
const RETRY: Duration = Duration::from_millis(100);
/// A server's timeout for each handshake message.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of concurrent connections that a socket accepts in addition to one per device.
const SPARE_CONNECTIONS: usize = 16;

/// A listening socket and its devices, by memif ID.
struct Server {
    listener: Arc<UnixListener>,
    ports: BTreeMap<u32, Arc<Port>>,
}

fn servers() -> MutexGuard<'static, BTreeMap<PathBuf, Server>> {
    static SERVERS: Mutex<BTreeMap<PathBuf, Server>> = Mutex::new(BTreeMap::new());
    SERVERS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn spawn(work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name("sluice-memif".to_owned()).spawn(work).map(drop)
}

fn open(flags: SockFlag) -> nix::Result<OwnedFd> {
    socket::socket(AddressFamily::Unix, SockType::SeqPacket, flags | SockFlag::SOCK_CLOEXEC, None)
}

/// Spawns a thread that connects, and reconnects after every disconnect, until the device is closed.
pub(super) fn keep_connecting(port: Arc<Port>, layout: Layout) -> io::Result<()> {
    spawn(move || {
        while !port.is_closed() {
            if let Err(error) = connect(&port, layout)
                && !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused)
            {
                port.warn(error.to_string());
            }
            thread::sleep(RETRY);
        }
    })
}

fn connect(port: &Arc<Port>, layout: Layout) -> io::Result<()> {
    let socket = Arc::new(UnixStream::from(open(SockFlag::SOCK_NONBLOCK)?));
    socket::connect(socket.as_raw_fd(), &UnixAddr::new(&port.spec.socket)?)?;
    socket.set_nonblocking(false)?;
    if let Some(connection) = port.admit(&socket) {
        let buffers = port.file.map(|pool| (pool.file, pool.len.into()));
        let link = memif::connect(socket.as_fd(), port.spec.id, layout, buffers);
        connection.run(link.map_err(io::Error::other)?);
    }
    Ok(())
}

/// Adds a device to its listening socket. The first device creates the socket.
pub(super) fn listen(port: Arc<Port>) -> io::Result<()> {
    let (path, id, mut servers) = (port.spec.socket.clone(), port.spec.id, servers());
    if let Some(server) = servers.get_mut(&path) {
        if server.ports.contains_key(&id) {
            return Err(io::Error::from_raw_os_error(libc::EADDRINUSE));
        }
        server.ports.insert(id, port);
        return Ok(());
    }
    let listener = Arc::new(UnixListener::from(open(SockFlag::empty())?));
    socket::bind(listener.as_raw_fd(), &UnixAddr::new(&path)?)?;
    socket::listen(&listener, Backlog::MAXCONN)?;
    let (accepting, at) = (Arc::clone(&listener), Arc::from(path.as_path()));
    spawn(move || accept(&accepting, &at))?;
    servers.insert(path, Server { listener, ports: [(id, port)].into() });
    Ok(())
}

/// Removes a device from its listening socket, and removes the socket with the last device.
pub(super) fn stop_listening(port: &Port) {
    let (path, mut servers) = (&port.spec.socket, servers());
    let Some(server) = servers.get_mut(path) else { return };
    server.ports.remove(&port.spec.id);
    if server.ports.is_empty() {
        let _ = socket::shutdown(server.listener.as_raw_fd(), socket::Shutdown::Both);
        // If the removal fails, the next start finds a stale socket file.
        let _ = std::fs::remove_file(path);
        servers.remove(path);
    }
}

/// Accepts connections until the socket is removed. Each connection holds a clone of `path`, so the `Arc`'s reference
/// count tracks the number of open connections.
fn accept(listener: &Arc<UnixListener>, path: &Arc<Path>) {
    let devices = || {
        let servers = servers();
        let server = servers.get(&**path)?;
        Arc::ptr_eq(&server.listener, listener).then_some(server.ports.len())
    };
    while let Some(devices) = devices() {
        if Arc::strong_count(path) <= devices + SPARE_CONNECTIONS
            && let Ok((socket, _)) = listener.accept()
        {
            let path = Arc::clone(path);
            // If the thread cannot be spawned, the connection is closed.
            let _ = spawn(move || serve(&Arc::new(socket), &path));
        } else {
            thread::sleep(RETRY);
        }
    }
}

fn serve(socket: &Arc<UnixStream>, path: &Path) {
    let _ = socket.set_read_timeout(Some(HANDSHAKE_TIMEOUT));
    let mut connection = None;
    let link = memif::serve(socket.as_fd(), |id| {
        let port = servers().get(path).and_then(|server| server.ports.get(&id).cloned());
        let port = port.ok_or_else(|| format!("this socket has no interface with id {id}"))?;
        // Retry once: the previous client's thread may not have seen its disconnect yet, and a DPDK client connects
        // only once.
        connection = port.admit(socket).or_else(|| {
            thread::sleep(RETRY);
            port.admit(socket)
        });
        connection
            .as_ref()
            .map(|_| port.pairs)
            .ok_or_else(|| format!("id {id} is already connected"))
    });
    match (connection, link) {
        (Some(connection), Ok(link)) => connection.run(link),
        (Some(connection), Err(error)) => connection.port.warn(error.to_string()),
        // The client has already been sent the error, or was only probing the socket.
        (None, _) => {}
    }
}
