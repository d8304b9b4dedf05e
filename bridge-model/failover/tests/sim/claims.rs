//! The claims thread, and the last steps of an orderly stop.

use std::rc::Rc;

use bridge_model::key::ClusterKey;
use failover::claims::{Claim, Outgoing, Received, Setting, Source};
use failover::gateway::Event;
use failover::trunks;

use crate::data_plane::DataPlane;
use crate::disk::{Disk, Identity, Write};
use crate::process::{Io, Output, Task};
use crate::site::{self, VOTERS};
use crate::support::MS;

/// Minimum time between two iterations of the claims thread.
const PAUSE: u64 = 2 * MS;

#[derive(Debug)]
pub(crate) struct ClaimsThread {
    /// The cluster key, which only gateways and witnesses have.
    key: Option<ClusterKey>,
    received: Vec<(Source, Received)>,
    last_iteration: u64,
    next_iteration: u64,
    /// The forward-alone marker was written to the disk.
    is_marked: bool,
}

fn key_of(identity: Identity) -> ClusterKey {
    ClusterKey::new([u8::try_from(identity.cluster).unwrap(); 32])
}

impl ClaimsThread {
    pub(crate) fn new(disk: &Disk) -> Self {
        let has_trunk = failover::trunk_hosts(&disk.site).contains(&site::name(disk.name));
        let key = disk.identity.filter(|_| disk.name < VOTERS || has_trunk).map(key_of);
        Self {
            key,
            received: Vec::new(),
            last_iteration: 0,
            next_iteration: u64::MAX,
            is_marked: disk.is_alone,
        }
    }

    pub(crate) fn join(&mut self, identity: Identity) {
        self.key = self.key.is_some().then(|| key_of(identity));
    }

    pub(crate) fn receive(&mut self, source: Source, payload: &[u8]) {
        self.received.push((source, Claim::open(payload, self.key.as_ref()).unwrap()));
    }

    fn send(&self, io: &mut Io<'_>, Outgoing { claim, to }: Outgoing) {
        let payload: Rc<[u8]> = claim.seal(self.key.as_ref()).into();
        io.outputs.extend(to.into_iter().map(|to| Output::Claim(to, Rc::clone(&payload))));
    }
}

impl DataPlane {
    pub(crate) fn wake_claims(&mut self, io: &mut Io<'_>) {
        let thread = &mut self.claims;
        let due =
            if thread.received.is_empty() { self.gateway.claims().due() } else { Some(io.own) };
        let at = due.map_or(u64::MAX, |due| {
            io.clock.when(due).max(io.now).max(thread.last_iteration + PAUSE)
        });
        if at < thread.next_iteration {
            thread.next_iteration = at;
            io.outputs.push(Output::Later(at - io.now + io.random.below(MS / 5), Task::Claims));
        }
    }

    pub(crate) fn poll_claims(&mut self, io: &mut Io<'_>) {
        if io.now < self.claims.next_iteration {
            return;
        }
        (self.claims.last_iteration, self.claims.next_iteration) = (io.now, u64::MAX);
        let received = std::mem::take(&mut self.claims.received);
        for (source, one) in &received {
            if let Source::Trunk(trunk, vid) = source
                && self.gateway.claims().is_current(one)
            {
                self.tell_trunks(io, trunks::Event::Claim(trunk, *vid, &one.claim));
            }
        }
        let outgoing = self.gateway.poll_claims(io.own, &received);
        self.perform_effects(io);
        for claim in outgoing {
            self.claims.send(io, claim);
        }
        let is_alone = self.gateway.claims().is_alone();
        if std::mem::replace(&mut self.claims.is_marked, is_alone) != is_alone {
            io.outputs.push(Output::Write(Write::Alone(is_alone)));
        }
    }

    pub(crate) fn leave(&mut self, io: &mut Io<'_>) {
        self.handle(io, Event::Set(Setting::Leaving));
        let has_left = self.gateway.has_left();
        io.soon(1000, 10_000, if has_left { Task::Exit } else { Task::Leave });
    }
}
