//! A device over all of its connections: what its queues and its threads share.

use super::MemifSpec;
use super::buffers::PoolFile;
use super::copying::Copying;
use super::cursor::Tally;
use super::gate::Gate;
use super::lending::Lending;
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

/// How often a connection's thread looks for a broken ring.
const WATCH: Duration = Duration::from_millis(250);

/// Our end of a ring.
#[derive(Debug)]
pub(super) enum End {
    Copying(Copying),
    Lending(Lending),
}

/// One queue, on cache lines of its own.
#[derive(Debug)]
#[repr(align(64))]
pub(super) struct Lane {
    pub(super) gate: Gate<End>,
    pub(super) tally: Tally,
}

#[derive(Debug)]
pub(super) struct Port {
    pub(super) spec: MemifSpec,
    pub(super) pairs: u16,
    pub(super) receive: Vec<Arc<Lane>>,
    pub(super) transmit: Vec<Arc<Lane>>,
    /// With zero copy.
    pub(super) file: Option<PoolFile>,
    pool: Mempool,
    is_up: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    peer: Option<Arc<UnixStream>>,
    is_closed: bool,
    /// What was logged last. A peer that is refused comes again and again.
    complaint: String,
}

impl Port {
    pub(super) fn new(spec: MemifSpec, pairs: u16, pool: Mempool, file: Option<PoolFile>) -> Self {
        let lane = |_| Arc::new(Lane { gate: Gate::new(), tally: Tally::default() });
        let (receive, transmit) = ((0..pairs).map(lane).collect(), (0..pairs).map(lane).collect());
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

    fn lanes(&self) -> impl Iterator<Item = &Arc<Lane>> {
        self.receive.iter().chain(&self.transmit)
    }

    pub(super) fn is_up(&self) -> bool {
        self.is_up.load(Acquire)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state().is_closed
    }

    pub(super) fn complain(&self, problem: String) {
        let mut state = self.state();
        if !state.is_closed && state.complaint != problem {
            let (id, socket) = (self.spec.id, self.spec.socket.display());
            log::note(LogLevel::Warning, &format!("memif {id} on {socket}: {problem}"));
            state.complaint = problem;
        }
    }

    /// `None` if the device has a peer, or is closed.
    pub(super) fn admit(self: &Arc<Self>, socket: &Arc<UnixStream>) -> Option<Connection> {
        let mut state = self.state();
        (state.peer.is_none() && !state.is_closed).then(|| {
            state.peer = Some(Arc::clone(socket));
            Connection { port: Arc::clone(self), socket: Arc::clone(socket) }
        })
    }

    /// Has the device's threads end, once its queues are gone. Does not wait for them.
    pub(super) fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        if let Some(peer) = &state.peer {
            disconnect(peer.as_fd(), "the interface was closed");
            // A server that has our buffers must be heard to hang up.
            let _ =
                peer.shutdown(if self.file.is_some() { Shutdown::Write } else { Shutdown::Both });
        }
    }
}

/// A device's one peer, from the handshake on.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) port: Arc<Port>,
    socket: Arc<UnixStream>,
}

impl Connection {
    /// Lets the queues use the link until it ends.
    pub(super) fn run(self, link: Link) {
        let port = &*self.port;
        self.install(link);
        port.is_up.store(true, Release);
        let is_broken = self.watch();
        let ends: Vec<_> = port.lanes().map(|lane| lane.gate.replace(None)).collect();
        port.is_up.store(false, Release);
        if is_broken {
            port.complain(
                "the peer wrote an invalid position or buffer into a ring, and was disconnected"
                    .to_owned(),
            );
            disconnect(self.socket.as_fd(), "invalid position or buffer in a ring");
        }
        if port.file.is_some() {
            let _ = self.socket.shutdown(Shutdown::Write);
            while self.hear() != Some(0) {}
        }
        // The next peer need not wait for the memory to be unmapped.
        drop(self);
        drop(ends);
    }

    fn install(&self, Link { regions, receive, transmit, .. }: Link) {
        let port = &*self.port;
        port.state().complaint.clear();
        if transmit.len() < port.transmit.len() {
            port.complain(format!(
                "the peer has too few queues, so some workers cannot send to it: give it {}",
                port.pairs
            ));
        }
        port.lanes().for_each(|lane| lane.tally.is_broken.store(false, Relaxed));
        let end = |ring: Ring| match port.file {
            Some(file) => End::Lending(Lending::new(ring, port.pool.clone(), file)),
            None => {
                End::Copying(Copying::new(ring, port.spec.role, regions.clone(), port.pool.clone()))
            }
        };
        for (lane, ring) in port.transmit.iter().zip(transmit) {
            lane.gate.replace(Some(end(ring)));
        }
        for (lane, ring) in port.receive.iter().zip(receive) {
            let mut end = end(ring);
            match &mut end {
                End::Copying(end) => end.refill(),
                End::Lending(end) => end.refill(),
            }
            lane.gate.replace(Some(end));
        }
    }

    /// Waits for the end of the link. True if that is a broken ring.
    fn watch(&self) -> bool {
        let _ = self.socket.set_read_timeout(Some(WATCH));
        // The only message that can follow the handshake is the peer's last.
        while self.hear().is_none() {
            if self.port.lanes().any(|lane| lane.tally.is_broken.load(Relaxed)) {
                return true;
            }
        }
        false
    }

    /// The length of the next message, 0 if the peer has hung up, or `None` after [`WATCH`].
    fn hear(&self) -> Option<usize> {
        match nix::unistd::read(&self.socket, &mut [0; Message::LEN]) {
            Err(Errno::EAGAIN | Errno::EINTR) => None,
            heard => Some(heard.unwrap_or(0)),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.port.state().peer = None;
        // Closing is not enough: the link watchdog may hold the socket too.
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}
