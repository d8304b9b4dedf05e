//! State of a memif device that outlives connections, shared by its queues and threads.

use super::MemifSpec;
use super::buffers::PoolFile;
use super::copying::Copying;
use super::cursor::QueueStats;
use super::handoff::Handoff;
use super::zero_copy::ZeroCopy;
use crate::log::{self, LogLevel};
use crate::memif::{Link, Message, Ring, disconnect};
use crate::mempool::Mempool;
use nix::errno::Errno;
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Interval at which a connection's thread checks for a broken ring.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Our end of a ring.
#[derive(Debug)]
pub(super) enum RingEnd {
    Copying(Copying),
    ZeroCopy(ZeroCopy),
}

/// State of one queue, aligned so that it shares no cache line with another.
#[derive(Debug)]
#[repr(align(64))]
pub(super) struct SharedQueue {
    pub(super) handoff: Handoff<RingEnd>,
    pub(super) stats: QueueStats,
}

#[derive(Debug)]
pub(super) struct Port {
    pub(super) spec: MemifSpec,
    pub(super) pairs: u16,
    pub(super) receive: Vec<Arc<SharedQueue>>,
    pub(super) transmit: Vec<Arc<SharedQueue>>,
    /// The pool's backing file, in zero-copy mode only.
    pub(super) file: Option<PoolFile>,
    pool: Mempool,
    is_up: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    peer: Option<Arc<UnixStream>>,
    is_closed: bool,
    /// The last logged warning, to suppress repeats: a rejected peer keeps reconnecting.
    last_warning: String,
}

impl Port {
    pub(super) fn new(spec: MemifSpec, pairs: u16, pool: Mempool, file: Option<PoolFile>) -> Self {
        let queue =
            |_| Arc::new(SharedQueue { handoff: Handoff::new(), stats: QueueStats::default() });
        let (receive, transmit) =
            ((0..pairs).map(queue).collect(), (0..pairs).map(queue).collect());
        Self {
            spec,
            pairs,
            receive,
            transmit,
            file,
            pool,
            is_up: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn queues(&self) -> impl Iterator<Item = &Arc<SharedQueue>> {
        self.receive.iter().chain(&self.transmit)
    }

    pub(super) fn is_up(&self) -> bool {
        self.is_up.load(Acquire)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state().is_closed
    }

    pub(super) fn warn(&self, problem: String) {
        let mut state = self.state();
        if !state.is_closed && state.last_warning != problem {
            let (id, socket) = (self.spec.id, self.spec.socket.display());
            log::note(LogLevel::Warning, &format!("memif {id} on {socket}: {problem}"));
            state.last_warning = problem;
        }
    }

    /// Accepts `socket` as the device's peer. Returns `None` if the device already has one or is closed.
    pub(super) fn admit(self: &Arc<Self>, socket: &Arc<UnixStream>) -> Option<Connection> {
        let mut state = self.state();
        (state.peer.is_none() && !state.is_closed).then(|| {
            state.peer = Some(Arc::clone(socket));
            Connection { port: Arc::clone(self), socket: Arc::clone(socket) }
        })
    }

    /// Signals the device's threads to exit, without waiting for them. Called after the queues are dropped.
    pub(super) fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        if let Some(peer) = &state.peer {
            disconnect(peer.as_fd(), "the interface was closed");
            // In zero-copy mode the server can write to our buffers, so keep reading to see it disconnect.
            let _ =
                peer.shutdown(if self.file.is_some() { Shutdown::Write } else { Shutdown::Both });
        }
    }
}

/// The connection to a device's single peer, from the start of the handshake.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) port: Arc<Port>,
    socket: Arc<UnixStream>,
}

impl Connection {
    /// Hands the link's rings to the queues, and blocks until the link ends.
    pub(super) fn run(self, link: Link) {
        let port = &*self.port;
        self.install(link);
        port.is_up.store(true, Release);
        let is_broken = self.watch();
        let ends: Vec<_> = port.queues().map(|queue| queue.handoff.replace(None)).collect();
        port.is_up.store(false, Release);
        if is_broken {
            port.warn(
                "the peer wrote an invalid position or buffer into a ring, and was disconnected"
                    .to_owned(),
            );
            disconnect(self.socket.as_fd(), "invalid position or buffer in a ring");
        }
        if port.file.is_some() {
            let _ = self.socket.shutdown(Shutdown::Write);
            while self.read_message() != Some(0) {}
        }
        // Release the port first, so that the next peer need not wait for the memory to be unmapped.
        drop(self);
        drop(ends);
    }

    fn install(&self, Link { regions, receive, transmit, .. }: Link) {
        let port = &*self.port;
        port.state().last_warning.clear();
        if transmit.len() < port.transmit.len() {
            port.warn(format!(
                "the peer has too few queues, so some workers cannot send to it: give it {}",
                port.pairs
            ));
        }
        port.queues().for_each(|queue| queue.stats.is_broken.store(false, Relaxed));
        let end = |ring: Ring| match port.file {
            Some(file) => RingEnd::ZeroCopy(ZeroCopy::new(ring, port.pool.clone(), file)),
            None => RingEnd::Copying(Copying::new(
                ring,
                port.spec.role,
                regions.clone(),
                port.pool.clone(),
            )),
        };
        for (queue, ring) in port.transmit.iter().zip(transmit) {
            queue.handoff.replace(Some(end(ring)));
        }
        for (queue, ring) in port.receive.iter().zip(receive) {
            let mut end = end(ring);
            match &mut end {
                RingEnd::Copying(end) => end.refill(),
                RingEnd::ZeroCopy(end) => end.refill(),
            }
            queue.handoff.replace(Some(end));
        }
    }

    /// Blocks until the link ends. Returns `true` if the cause is a broken ring.
    fn watch(&self) -> bool {
        let _ = self.socket.set_read_timeout(Some(CHECK_INTERVAL));
        // The only message that can follow the handshake is a disconnect.
        while self.read_message().is_none() {
            if self.port.queues().any(|queue| queue.stats.is_broken.load(Relaxed)) {
                return true;
            }
        }
        false
    }

    /// Returns the length of the next message, 0 if the peer has disconnected, or `None` after [`CHECK_INTERVAL`].
    fn read_message(&self) -> Option<usize> {
        match nix::unistd::read(&self.socket, &mut [0; Message::LEN]) {
            Err(Errno::EAGAIN | Errno::EINTR) => None,
            result => Some(result.unwrap_or(0)),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.port.state().peer = None;
        // Shut the socket down explicitly. Closing it is not enough, because the link watchdog may hold a duplicate
        // descriptor.
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}
