//! This host's state on one segment: listening (rule CL2), the forwarding deadline, and the verdicts that workers may
//! still run.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::Verdict;
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::peers::Peer;
use super::site::{Layout, name_digest};
use super::transmit::Transmitter;
use super::{Context, Outgoing, Run, Standing};

/// A new trunk has this many hold times to come up before its host resigns. Otherwise the gateway that boots
/// first would get all VLANs.
const START_GRACE: u32 = 3;

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Segment {
    pub(super) name: Name,
    pub(super) digest: u32,
    pub(super) layout: Layout,
    /// The other gateways that send claims, keyed by run ID and by the digest of their gateway bridge's name.
    pub(super) peers: BTreeMap<(Run, u32), Peer>,
    pub(super) transmitter: Transmitter,
    /// An input has changed since the last `update`.
    pub(super) is_dirty: bool,
    /// When the segment was configured; `None` once it has been usable or the grace period has ended.
    starting_since: Option<Duration>,
    /// Since when the trunk has been up and this host has run without a stall.
    pub(super) listening_since: Duration,
    /// This host has listened for claims long enough since `listening_since` to know what its siblings forward.
    pub(super) is_informed: bool,
    /// The forwarding deadline has expired. It is renewed only once this host has listened for claims again and the
    /// workers run the resulting verdict.
    is_suspended: bool,
    pub(super) has_resigned: bool,
    /// Forwarding deadline for the VIDs that a sibling would open if this host went silent.
    pub(super) deadline: Duration,
    pub(super) verdict: Verdict,
    /// The verdicts of all tables that run or are being compiled, oldest first.
    in_tables: Vec<Verdict>,
    /// The verdict of the newest published tables.
    published: Verdict,
    /// The VIDs that the static election gave this host in older tables that may still run.
    elected_before: VlanSet,
    pub(super) entitled: VlanSet,
    pub(super) adopted: VlanSet,
    /// The adopted VIDs that a sibling had withdrawn while this host held a lease (rule CL8).
    pub(super) relieved: VlanSet,
    /// Since when each sibling has been fenced, or neither DF nor backup, while this host was one and held a lease.
    pub(super) bystanders: BTreeMap<Name, Duration>,
    pub(super) requested: Tracked,
    pub(super) forwarded: Tracked,
    /// While some shared VIDs have no forwarder: when the wait for a lease ends.
    pub(super) vacancy_due: Option<Duration>,
    /// The VIDs that both this host and a peer forward (rule CL7).
    pub(super) doubled: VlanSet,
    /// The VIDs whose conflict has ended in this host's favour. They stay here until the gateway announces their MACs.
    pub(super) regained: VlanSet,
}

/// A set of VIDs that this host announces. A peer that echoes `grown` or a later time stamp has seen all of them.
#[derive(Debug, Default)]
pub(super) struct Tracked {
    pub(super) vids: VlanSet,
    pub(super) grown: Duration,
}

impl Tracked {
    pub(super) fn set(&mut self, now: Duration, vids: VlanSet) {
        if !vids.difference(&self.vids).is_empty() {
            self.grown = now;
        }
        self.vids = vids;
    }
}

impl Segment {
    pub(super) fn new(now: Duration, name: Name) -> Self {
        Self {
            digest: name_digest(&name),
            name,
            layout: Layout::default(),
            peers: BTreeMap::new(),
            transmitter: Transmitter::default(),
            is_dirty: true,
            starting_since: Some(now),
            listening_since: now,
            is_informed: false,
            is_suspended: true,
            has_resigned: false,
            deadline: Duration::ZERO,
            verdict: Verdict::default(),
            in_tables: Vec::new(),
            published: Verdict::default(),
            elected_before: VlanSet::default(),
            entitled: VlanSet::default(),
            adopted: VlanSet::default(),
            relieved: VlanSet::default(),
            bystanders: BTreeMap::new(),
            requested: Tracked::default(),
            forwarded: Tracked::default(),
            vacancy_due: None,
            doubled: VlanSet::default(),
            regained: VlanSet::default(),
        }
    }

    /// Returns when the next `update` is due.
    pub(super) const fn due(&self) -> Duration {
        if self.is_dirty { Duration::ZERO } else { self.transmitter.next_round() }
    }

    /// Records that tables with this layout and verdict are about to be published.
    pub(super) fn publish(&mut self, now: Duration, layout: Layout, verdict: Verdict) {
        if !self.layout.is_connected() {
            self.listening_since = now;
        }
        if self.layout.trunks.is_empty() {
            self.starting_since = Some(now);
        }
        if !self.in_tables.contains(&verdict) {
            self.in_tables.push(verdict.clone());
        }
        self.elected_before.add(&self.layout.own.elected);
        (self.layout, self.published, self.is_dirty) = (layout, verdict, true);
    }

    /// Returns the verdict to compile into the next tables, and records that workers may run it.
    pub(super) fn issue_verdict(&mut self) -> Verdict {
        if self.in_tables.last() != Some(&self.verdict) {
            self.in_tables.push(self.verdict.clone());
        }
        self.verdict.clone()
    }

    /// Records that every worker runs the newest published tables.
    pub(super) fn retire_tables(&mut self) {
        let running = self.in_tables.iter().rposition(|verdict| *verdict == self.published);
        self.in_tables.drain(..running.unwrap_or_default());
        (self.elected_before, self.is_dirty) = (VlanSet::default(), true);
    }

    pub(super) fn is_settled(&self) -> bool {
        self.in_tables.iter().all(|verdict| *verdict == self.verdict)
    }

    /// The VIDs that the newest published tables of `host` withhold, or leave to an adopter.
    pub(super) fn closed_in_tables(&self, host: &Name) -> VlanSet {
        let elsewhere = self.published.adopted.iter().filter(|(by, _)| *by != host);
        elsewhere.fold(self.published.closed(&self.layout.shared), |all, (_, vids)| all.union(vids))
    }

    /// The VIDs that tables with `verdict` forward.
    pub(super) fn open_under(&self, verdict: &Verdict, host: &Name) -> VlanSet {
        let entitled = self.entitled.difference(&verdict.closed(&self.layout.shared));
        entitled.union(&verdict.adopted_by(host))
    }

    /// Returns two sets of VIDs that a worker may forward now or with the next tables: those that this host is entitled
    /// to, and those that it has adopted (rule CL1).
    pub(super) fn exposed(&self, host: &Name) -> (VlanSet, VlanSet) {
        let (mut entitled, mut adopted) = (VlanSet::default(), self.adopted.clone());
        let candidates = self.entitled.union(&self.elected_before);
        for verdict in self.in_tables.iter().chain([&self.verdict]) {
            entitled.add(&candidates.difference(&verdict.closed(&self.layout.shared)));
            adopted.add(&verdict.adopted_by(host));
        }
        (entitled.difference(&adopted), adopted)
    }

    /// Recomputes the verdict, and returns the claims that are due.
    pub(super) fn update(&mut self, context: &Context<'_>) -> Vec<Outgoing> {
        self.is_dirty = false;
        if self.layout.trunks.is_empty() {
            self.expire_peers(context);
            (self.entitled, self.adopted) = Default::default();
            self.verdict =
                Verdict { adopted: self.adopted_elsewhere(context), ..Verdict::default() };
            self.is_informed = false;
            self.transmitter.skip_round(context);
            return Vec::new();
        }
        self.listen(context);
        self.expire_peers(context);
        self.entitled = match &context.facts.leased {
            Some(leased) => leased
                .get(&self.name)
                .cloned()
                .unwrap_or_default()
                .intersection(&self.layout.own.carried),
            None => self.layout.own.elected.clone(),
        };
        let is_usable = self.is_usable(context);
        let grace = context.hold_time() * START_GRACE;
        self.starting_since.take_if(|since| is_usable || context.now >= *since + grace);
        self.has_resigned = context.is_drained || !is_usable && self.starting_since.is_none();
        self.decide(context);
        self.time_conflicts(context);
        let outgoing = self.transmit(context);
        self.is_suspended &= !(self.is_informed && self.is_settled());
        if !self.is_suspended {
            self.deadline = self.transmitter.valid_until();
        }
        outgoing
    }

    pub(super) fn is_usable(&self, context: &Context<'_>) -> bool {
        self.layout.is_connected() && !context.facts.unusable.contains(&self.name)
    }

    fn listen(&mut self, context: &Context<'_>) {
        let now = context.now;
        let (has_stalled, is_connected) =
            (now >= self.transmitter.valid_until(), self.layout.is_connected());
        if has_stalled || !is_connected {
            (self.listening_since, self.is_informed) = (now, false);
            self.is_suspended |= has_stalled;
            let may_be_replaced = !is_connected || self.layout.fails_over_on_silence;
            if may_be_replaced
                && context.standing == Standing::Static
                && !self.layout.siblings.is_empty()
            {
                self.verdict.has_listened = false;
            }
            return;
        }
        let since = self.listening_since;
        // A sibling with a lease may be about to take over from this host's last run, which waits for no claim.
        let may_be_outdated = !self.verdict.has_listened && context.standing != Standing::Leased;
        let has_answered = |run: &Peer| {
            run.has_seen(since) && !(may_be_outdated && run.claim.standing == Standing::Leased)
        };
        let have_all_answered = !self.layout.siblings.is_empty()
            && self.layout.siblings.keys().all(|host| self.runs_of(host).any(has_answered));
        self.is_informed |= have_all_answered || now >= since + context.hold_time();
    }
}
