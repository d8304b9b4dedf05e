//! The claims thread: carries the [claims] of the gateway over trunks, underlay and management.
//!
//! The thread never waits for a compile or a disk, because siblings may mistake its silence for a failure.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{JoinHandle, Thread};
use std::time::Duration;

use bridge_model::key::ClusterKey;
use cluster::inbox::Inbox;
use failover::claims::{self, Claim, Destination, Received, Source};
use failover::gateway::Gateway;
use parking_lot::Mutex;

use super::failover::LeaseKeeper;
use super::protocols::{FrameSender, Outgoing, ProtocolHandle};
use super::trunk_frames;
use crate::state::Shared;

/// Minimum time between two iterations, which bounds the cost of a flood of claims.
const PAUSE: Duration = Duration::from_millis(2);

/// Queue of received claims, which any thread may add to.
#[derive(Debug, Default)]
pub struct Mailbox {
    received: Inbox<(Source, Received)>,
    key: Mutex<Option<ClusterKey>>,
    thread: OnceLock<Thread>,
    is_closed: AtomicBool,
}

impl Mailbox {
    /// Sets the cluster's key.
    pub fn set_key(&self, key: ClusterKey) {
        *self.key.lock() = Some(key);
    }

    fn key(&self) -> Option<ClusterKey> {
        self.key.lock().clone()
    }

    pub(super) fn open(&self, payload: &[u8]) -> Option<Received> {
        Claim::open(payload, self.key().as_ref())
    }

    /// Opens a sealed claim and queues it.
    pub fn receive_payload(&self, source: Source, payload: &[u8]) {
        if let Some(received) = self.open(payload) {
            self.put(source, received);
        }
    }

    pub(super) fn put(&self, source: Source, received: Received) {
        self.received.put((source, received));
        self.wake();
    }

    pub(super) fn wake(&self) {
        if let Some(thread) = self.thread.get() {
            thread.unpark();
        }
    }
}

/// Handle of the claims thread. Dropping it stops the thread.
#[derive(Debug)]
pub struct ClaimsThread {
    keeper: Arc<LeaseKeeper>,
    thread: Option<JoinHandle<()>>,
}

impl ClaimsThread {
    /// Starts the claims thread.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn spawn(
        shared: Arc<Shared>,
        keeper: Arc<LeaseKeeper>,
        protocol: &ProtocolHandle,
    ) -> std::io::Result<Self> {
        let (own, sender) = (Arc::clone(&keeper), protocol.frame_sender());
        let thread = std::thread::Builder::new().name("sluice-claims".to_owned());
        let thread = Some(thread.spawn(move || run(&shared, &own, &sender))?);
        Ok(Self { keeper, thread })
    }
}

impl Drop for ClaimsThread {
    fn drop(&mut self) {
        self.keeper.claims.is_closed.store(true, Ordering::Release);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            // The panic hook has already reported any panic in the thread.
            let _ = thread.join();
        }
    }
}

fn run(shared: &Shared, keeper: &LeaseKeeper, sender: &FrameSender) {
    let mailbox = &keeper.claims;
    mailbox.thread.get_or_init(std::thread::current);
    while !mailbox.is_closed.load(Ordering::Acquire) {
        let mut frames = Vec::new();
        let received = mailbox.received.take();
        for outgoing in keeper.enter(|gateway, now| gateway.poll_claims(now, &received)) {
            send(shared, keeper, outgoing, &mut frames);
        }
        sender.send(frames);
        std::thread::sleep(PAUSE);
        match keeper.with_gateway(Gateway::claims_due_in) {
            Some(wait) => std::thread::park_timeout(wait),
            None => std::thread::park(),
        }
    }
}

/// Sends the datagrams of a claim, and adds its frames for trunks to `frames`.
fn send(
    shared: &Shared,
    keeper: &LeaseKeeper,
    outgoing: claims::Outgoing,
    frames: &mut Vec<Outgoing>,
) {
    let payload = outgoing.claim.seal(keeper.claims.key().as_ref());
    for destination in outgoing.to {
        match destination {
            Destination::Underlay(to) => keeper.send_underlay(to, payload.clone()),
            Destination::Management(host) => keeper.send_claim(&host, payload.clone()),
            Destination::Trunk(trunk, vid) => {
                let envelope = shared.observed.lock().cluster.probe_envelope;
                frames.extend(trunk_frames::build(&shared.site(), &trunk, vid, envelope, &payload));
            }
        }
    }
}
