//! Passes the API's pings to the underlay's state machine, and returns their outcomes.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{NextHop, PathTable};
use bridge_model::types::{InterfaceId, Name, UnderlayId};
use cluster::inbox::Inbox;
use protocols::underlay::{Machine, PingOutcome, PingRefusal, PingRound};
use tokio::sync::oneshot;

use super::Facts;
use crate::state::ping::{Path, Request, Round};

pub(super) struct Pings {
    requests: Arc<Inbox<Request>>,
    /// The rounds under way, by the state machine's ID.
    pending: BTreeMap<u64, Pending>,
}

/// A round under way. Its links are named at the start, because new tables may renumber them.
struct Pending {
    source: IpAddr,
    paths: Vec<Path>,
    links_down: Vec<Name>,
    reply: oneshot::Sender<Result<Round, PingRefusal>>,
}

impl Pings {
    pub(super) const fn new(requests: Arc<Inbox<Request>>) -> Self {
        Self { requests, pending: BTreeMap::new() }
    }

    /// Whether a round waits for replies, whose times include every sleep of the thread.
    pub(super) fn is_waiting(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Begins the requested rounds. `egress` has `None` for each link that is down.
    pub(super) fn begin(
        &mut self,
        now: Duration,
        machine: &mut Machine,
        facts: &Facts,
        egress: &[Option<InterfaceId>],
    ) {
        let name = |index: usize| facts.ports.get(index)?.as_ref().map(|(_, name)| name);
        let path_by = |hop: &NextHop| {
            let label = |link: &UnderlayId| name(link.index())?.as_str().strip_prefix('%');
            let mut links = (0..=u16::MAX).map(UnderlayId).take(facts.ports.len());
            let link = links.find(|link| label(link) == Some(hop.link.as_str()))?;
            Some(PathTable { link, next_hop: hop.address })
        };
        for Request { ping, routes, reply } in self.requests.take() {
            let learned: Vec<(u8, Vec<PathTable>)> = routes
                .iter()
                .map(|(len, via)| (*len, via.iter().filter_map(path_by).collect()))
                .collect();
            let PingRound { id, source, paths } = match machine.ping(now, ping, &learned) {
                Ok(round) => round,
                Err(refusal) => {
                    // The send fails only if the client has left.
                    let _ = reply.send(Err(refusal));
                    continue;
                }
            };
            let paths = paths.into_iter().map(|(path, is_used)| Path {
                link: name(path.link.index()).map_or_default(Name::to_string),
                next_hop: path.next_hop,
                is_used,
            });
            let down = egress.iter().enumerate().filter(|(_, egress)| egress.is_none());
            let links_down = down.filter_map(|(index, _)| name(index).cloned()).collect();
            self.pending.insert(id, Pending { source, paths: paths.collect(), links_down, reply });
        }
    }

    pub(super) fn finish(&mut self, id: u64, outcomes: Vec<PingOutcome>) {
        if let Some(Pending { source, paths, links_down, reply }) = self.pending.remove(&id) {
            let results = paths.into_iter().zip(outcomes).collect();
            // The send fails only if the client has left.
            let _ = reply.send(Ok(Round { source, results, links_down }));
        }
    }
}
