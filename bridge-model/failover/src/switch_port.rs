//! Reads from a switch port's BPDUs in which VLANs it forwards.
//!
//! A rapid BPDU tells the state of its port. A *passive* port (root or blocked) is silent, and 802.1D tells no state,
//! so those are inferred. Received data refutes all of it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::{MacAddr, VlanId};
use wire::bpdu::{Bpdu, PortFlags, TreeVector, Version};
use wire::ethernet::Header;

const SECOND: Duration = Duration::from_secs(1);
/// Counters are polled, so data that is reported this soon after a port closed may be older.
pub(crate) const DATA_LAG: Duration = Duration::from_millis(500);

/// The tree of one VLAN under PVST+, or `None` for that of the IEEE's protocols. MST instances share the BPDUs of the
/// latter: see [`TreeFlags`](wire::bpdu::TreeFlags).
pub(crate) type TreeId = Option<VlanId>;

/// A received BPDU, with its timers in the bounds of 802.1D.
#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) tree: TreeId,
    pub(crate) bpdu: Bpdu,
    sender: Sender,
}

/// The source MAC of a BPDU, and the address of its bridge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Sender(MacAddr, Option<MacAddr>);

impl Sender {
    /// The members of a LAG may differ in their source MACs, and the trees of PVST+ in their bridge addresses.
    fn is_same_switch(self, other: Self) -> bool {
        self.0 == other.0 || self.1 == other.1
    }
}

impl Message {
    pub(crate) fn parse(frame: &[u8]) -> Option<Self> {
        let header = Header::parse(frame).ok()?;
        let mut bpdu = Bpdu::parse(frame, &header).ok()?;
        if let Some(vector) = &mut bpdu.tree {
            vector.hello_time = vector.hello_time.clamp(SECOND, 10 * SECOND);
            vector.forward_delay = vector.forward_delay.clamp(SECOND, 30 * SECOND);
        }
        let bridge = bpdu.tree.as_ref().map(|vector| vector.internal.1.address());
        let sender = Sender(header.source, bridge);
        Some(Self { tree: bpdu.vlan(&header, None), bpdu, sender })
    }
}

/// A switch port in one tree.
#[derive(Debug)]
struct TreePort {
    sender: Sender,
    /// The port's last BPDU, and its time.
    vector: TreeVector,
    heard_at: Duration,
    /// The period in which the port is designated and does not forward.
    closed: Option<Range<Duration>>,
    /// Since when the port is passive, and when it last got a superior BPDU.
    passive: Option<(Duration, Duration)>,
    data_at: Option<Duration>,
    /// When the passive port last acted as a root port: it delivered data or a topology change notification.
    root_at: Option<Duration>,
    /// When an 802.1D BPDU last signalled a topology change to the passive port.
    change_at: Option<Duration>,
}

impl TreePort {
    fn new(now: Duration, sender: Sender, vector: TreeVector) -> Self {
        let (closed, passive, data_at, root_at, change_at) = Default::default();
        Self { sender, vector, heard_at: now, closed, passive, data_at, root_at, change_at }
    }

    fn record(&mut self, now: Duration, version: Version, vector: &TreeVector) {
        let has_closed = vector.flags.in_any_beside(&self.vector.flags, |flags, before| {
            flags.is_closed() && !before.is_some_and(PortFlags::is_closed)
        });
        if has_closed {
            // Earlier data may have been that of the MST instance which has closed now.
            self.closed = None;
        }
        (self.vector, self.heard_at) = (vector.clone(), now);
        if !vector.flags.in_any(PortFlags::is_designated) {
            return self.give_way(now);
        }
        let was_passive = self.passive.take().is_some();
        if version != Version::Stp {
            let since =
                self.closed.take().filter(|it| it.contains(&now)).map_or(now, |it| it.start);
            let is_closed = vector.flags.in_any(|it| it.is_designated() && it.is_closed());
            self.closed = is_closed.then(|| since..now + self.lifetime());
        } else if was_passive {
            self.closed = Some(now..now + self.opening_time());
        }
    }

    fn give_way(&mut self, now: Duration) {
        if self.passive.is_none() {
            (self.closed, self.root_at) = (None, None);
        }
        self.passive.get_or_insert((now, now)).1 = now;
    }

    fn record_data(&mut self, now: Duration) {
        self.data_at = Some(now);
        if self.passive.is_some_and(|(since, _)| now > since + DATA_LAG) {
            self.root_at = Some(now);
        }
    }

    /// The time for which a switch believes a rapid BPDU.
    fn lifetime(&self) -> Duration {
        self.vector.hello_time * 3
    }

    /// The longest time that an unguarded port takes to open. It also exceeds any valid maximum age.
    fn opening_time(&self) -> Duration {
        self.vector.forward_delay * 2
    }

    /// Whether the port forwards in some MST instances and not in others. BPDUs do not tell the VLANs of those.
    fn is_partly_closed(&self) -> bool {
        let flags = &self.vector.flags;
        flags.in_any(PortFlags::is_closed) && flags.in_any(|it| !it.is_closed())
    }

    fn closed_since(&self, now: Duration) -> Option<Duration> {
        let since = self.closed.as_ref().filter(|it| it.contains(&now))?.start;
        (self.is_partly_closed() || self.data_at <= Some(since + DATA_LAG)).then_some(since)
    }

    fn is_idle_and_passive(&self, now: Duration) -> bool {
        self.passive.is_some() && self.data_at.is_none_or(|at| now >= at + self.vector.hello_time)
    }

    /// Whether a root port of 802.1D passes nothing amid a topology change. Either it listens, or its successor does.
    fn is_rerooting(&self, now: Duration) -> bool {
        self.is_idle_and_passive(now)
            && self.root_at.is_some_and(|at| now < at + self.opening_time())
            && self.change_at.is_some_and(|at| now < at + self.lifetime())
    }

    fn is_overdue(&self, now: Duration, since: Option<Duration>) -> bool {
        since.is_some_and(|since| now > since + self.opening_time() + self.lifetime())
    }
}

/// The switch port at the other end of a link. A new link needs a new value.
#[derive(Debug, Default)]
pub(crate) struct SwitchPort {
    trees: BTreeMap<TreeId, TreePort>,
    /// The VLANs that may have been closed at the last [`Self::take_opened`].
    were_closed: VlanSet,
    /// When the last BPDU of any tree ages out, and when one last came after that.
    expires: Duration,
    resumed_at: Duration,
    /// A tree may forward after such a silence. The port that had opened in its place closes without a flush: RSTP
    /// signals no topology change, and 802.1D only shortens the ageing.
    has_returned: bool,
}

impl SwitchPort {
    /// Whether the port itself has sent a BPDU. A switch that runs an IEEE tree floods the PVST+ frames of others.
    pub(crate) fn has_sent(&self, message: &Message) -> bool {
        message.bpdu.per_vlan.is_none()
            || self.trees.get(&None).is_none_or(|ieee| ieee.sender.is_same_switch(message.sender))
    }

    /// Records a BPDU, if the port [has sent it](Self::has_sent).
    pub(crate) fn record(&mut self, now: Duration, message: &Message) {
        let Message { tree, ref bpdu, sender } = *message;
        if !self.has_sent(message) {
            return;
        }
        let Some(vector) = &bpdu.tree else {
            self.trees.entry(tree).and_modify(|port| port.root_at = Some(now));
            return;
        };
        if tree.is_none() && self.trees.get(&None).is_none_or(|ieee| ieee.sender != sender) {
            self.trees.retain(|_, port| port.sender.is_same_switch(sender));
        }
        let port =
            self.trees.entry(tree).or_insert_with(|| TreePort::new(now, sender, vector.clone()));
        if now > std::mem::replace(&mut self.expires, now + port.lifetime()) {
            self.resumed_at = now;
        }
        let may_forward = vector.flags.in_any(|it| it.is_designated() && !it.is_closed());
        self.has_returned |= may_forward && port.heard_at < self.resumed_at;
        port.record(now, bpdu.version, vector);
    }

    /// Records a BPDU that was passed on to the port.
    pub(crate) fn record_delivery(&mut self, now: Duration, message: &Message) {
        let Some((port, vector)) =
            self.trees.get_mut(&message.tree).zip(message.bpdu.tree.as_ref())
        else {
            return;
        };
        let is_beaten =
            port.vector.flags.common().is_designated() && vector.is_superior_to(&port.vector);
        if vector.flags.common().is_designated() && (is_beaten || port.passive.is_some()) {
            port.give_way(now);
            if message.bpdu.version == Version::Stp && message.bpdu.topology_change {
                port.change_at = Some(now);
            }
        }
    }

    /// Records that the port has forwarded frames of these VLANs.
    pub(crate) fn record_data(&mut self, now: Duration, vids: impl Iterator<Item = VlanId>) {
        let runs_pvst = self.runs_pvst();
        for vid in vids {
            self.trees.entry(runs_pvst.then_some(vid)).and_modify(|port| port.record_data(now));
        }
    }

    /// Whether a VLAN or an MST instance has ceased to be closed, or a silent cable has returned, since the last call.
    pub(crate) fn take_opened(&mut self, now: Duration) -> bool {
        let closed = self.vlans(|port| port.closed_since(now).is_some());
        let opened = std::mem::replace(&mut self.were_closed, closed).difference(&self.were_closed);
        std::mem::take(&mut self.has_returned) || !opened.is_empty()
    }

    pub(crate) fn runs_pvst(&self) -> bool {
        self.trees.last_key_value().is_some_and(|(tree, _)| tree.is_some())
    }

    pub(crate) fn is_passive(&self, tree: TreeId) -> bool {
        self.trees.get(&tree).is_some_and(|port| port.passive.is_some())
    }

    /// The port's last BPDU in a tree, however old.
    pub(crate) fn vector(&self, tree: TreeId) -> Option<&TreeVector> {
        self.trees.get(&tree).map(|port| &port.vector)
    }

    /// The port's BPDU in a tree, while it claims the designated role there and not just in an MST instance.
    pub(crate) fn designated(&self, now: Duration, tree: TreeId) -> Option<&TreeVector> {
        let port = self.trees.get(&tree).filter(|port| now < port.heard_at + port.lifetime())?;
        (port.passive.is_none() && port.vector.flags.common().is_designated())
            .then_some(&port.vector)
    }

    /// The VLANs in which the port is designated and does not forward.
    pub(crate) fn closed(&self, now: Duration) -> VlanSet {
        self.vlans(|port| port.closed_since(now).is_some() && !port.is_partly_closed())
    }

    /// The VLANs in which the port is passive, and no data shows it to be a root port.
    pub(crate) fn blocked(&self, now: Duration) -> VlanSet {
        self.vlans(|port| port.is_idle_and_passive(now))
    }

    /// All VLANs, if the port is closed in only some MST instances.
    pub(crate) fn partly_closed(&self) -> VlanSet {
        self.vlans(TreePort::is_partly_closed)
    }

    /// The VLANs that the tree may be holding back, at this port or at another of its switch.
    pub(crate) fn converging(&self, now: Duration) -> VlanSet {
        self.vlans(|port| port.closed_since(now).is_some() || port.is_rerooting(now))
    }

    /// The VLANs in which the port should long have opened.
    pub(crate) fn guarded(&self, now: Duration) -> VlanSet {
        self.vlans(|port| port.is_overdue(now, port.closed_since(now)))
    }

    /// The VLANs in which the port stays passive long after its last BPDU, as some do under loop guard.
    pub(crate) fn starved(&self, now: Duration) -> VlanSet {
        self.vlans(|port| {
            port.is_idle_and_passive(now)
                && port.is_overdue(now, port.passive.map(|(_, last)| last))
        })
    }

    fn vlans(&self, test: impl Fn(&TreePort) -> bool) -> VlanSet {
        if !self.runs_pvst() && self.trees.get(&None).is_some_and(&test) {
            return VlanSet::all();
        }
        self.trees.iter().filter_map(|(tree, port)| tree.filter(|_| test(port))).collect()
    }
}

#[cfg(test)]
pub(crate) mod tests;
