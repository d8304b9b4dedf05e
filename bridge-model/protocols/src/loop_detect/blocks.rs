//! Bridge ports that are blocked because of a loop, and for how long.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::NameHash;

use super::{Origin, PERIOD, QUIET};
use crate::backoff::Backoff;

/// A bridge port that is blocked because of a loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    /// The blocked bridge port, on this host.
    pub origin: Origin,
    /// The bridge port that sent the probe. It equals `origin` if the probe came back there, or through a tunnel.
    pub other_end: Origin,
    /// The peer from whose tunnel the probe came back.
    pub via: Option<NameHash>,
    /// When the block began.
    pub since: Duration,
    /// The earliest end of the block.
    pub until: Duration,
    /// When the last probe arrived.
    pub heard: Duration,
    probe_at: Duration,
}

impl Block {
    /// When the block ends if no more probes arrive.
    pub fn ends(&self) -> Duration {
        self.until.max(self.heard + QUIET)
    }
}

/// The bridge ports of this host that are blocked because of a loop.
#[derive(Debug, Default)]
pub(super) struct Blocks {
    blocks: BTreeMap<Origin, Block>,
    backoff: Backoff<Origin>,
}

impl Blocks {
    pub(super) fn contains(&self, origin: &Origin) -> bool {
        self.blocks.contains_key(origin)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Block> {
        self.blocks.values()
    }

    pub(super) fn block(
        &mut self,
        now: Duration,
        origin: Origin,
        other_end: Origin,
        via: Option<NameHash>,
    ) {
        let until = self.backoff.block(now, origin);
        let block = Block { origin, other_end, via, since: now, until, heard: now, probe_at: now };
        self.blocks.insert(origin, block);
    }

    pub(super) fn record_probe(&mut self, now: Duration, origin: &Origin) {
        if let Some(block) = self.blocks.get_mut(origin) {
            block.heard = now;
        }
    }

    /// The blocked bridge ports that are due to probe again.
    pub(super) fn due(&mut self, now: Duration) -> impl Iterator<Item = Origin> {
        let due = self.blocks.values_mut().filter(move |block| block.probe_at <= now);
        due.map(move |block| {
            block.probe_at = now + PERIOD;
            block.origin
        })
    }

    /// Ends the blocks whose time is over.
    pub(super) fn expire(&mut self, now: Duration) {
        let Self { blocks, backoff } = self;
        blocks.retain(|origin, block| {
            let is_over = now >= block.ends();
            if is_over {
                backoff.open(now, origin);
            }
            !is_over
        });
    }

    /// Removes the state of bridge ports that no longer exist.
    pub(super) fn retain(&mut self, is_there: impl Fn(&Origin) -> bool) {
        self.blocks.retain(|origin, _| is_there(origin));
        self.backoff.retain(is_there);
    }
}
