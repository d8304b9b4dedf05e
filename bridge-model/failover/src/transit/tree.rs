//! Follows the BPDUs between the two switch ports of a pseudowire, and finds a port that does not hear the other.

use std::collections::BTreeMap;
use std::time::Duration;

use wire::bpdu::{PortFlags, TreeFlags, TreeVector, Version};

use crate::switch_port::{Message, SwitchPort, TreeId};

const SECOND: Duration = Duration::from_secs(1);

/// The switch port behind this host's trunk, or behind the sibling's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Near,
    Far,
}

#[derive(Debug)]
pub(super) struct Tree {
    pub(super) near: SwitchPort,
    pub(super) far: SwitchPort,
    pub(super) hello_time: Duration,
    /// The forward delay of 802.1D. A rapid tree has none that matters: its BPDUs tell the state of their port.
    pub(super) forward_delay: Option<Duration>,
    /// The side that last sent a BPDU as a designated port.
    speaker: Side,
    /// When the hello time was last confirmed.
    hello_time_at: Duration,
    /// By side: the last BPDU. Those of the far port count only if they reach the near one.
    heard: [Option<Duration>; 2],
    /// The common tree, and with PVST+ that of each VLAN.
    contests: BTreeMap<TreeId, Contest>,
    /// Until when both ports have kept claiming the designated role in some tree.
    disputed_at: Option<Duration>,
}

/// The claims of both ports to the designated role.
#[derive(Debug, Default)]
struct Contest {
    /// The near port has claimed the designated role, if only in an MST instance, and has been sent no better BPDU since.
    /// A cut does not change that.
    is_near_designated: bool,
    /// By side: the last BPDU that claimed the designated role, if only in an MST instance.
    designated: [Option<(Duration, TreeFlags)>; 2],
    /// Since when both sides claim that role in the same tree.
    contested_since: Option<Duration>,
}

impl Tree {
    pub(super) fn new() -> Self {
        Self {
            near: SwitchPort::default(),
            far: SwitchPort::default(),
            hello_time: SECOND,
            forward_delay: None,
            speaker: Side::Near,
            hello_time_at: Duration::ZERO,
            heard: [None; 2],
            contests: BTreeMap::new(),
            disputed_at: None,
        }
    }

    /// Records a BPDU from the trunk.
    pub(super) fn record_near(&mut self, now: Duration, message: &Message) {
        if self.near.has_sent(message) {
            self.near.record(now, message);
            if message.tree.is_none() {
                // The first IEEE BPDU may show that earlier ones came from another switch.
                self.contests.retain(|tree, _| self.near.vector(*tree).is_some());
            }
            self.record(now, Side::Near, message);
        }
    }

    /// Records a BPDU from the pseudowire that has gone on to the near port.
    pub(super) fn record_delivery(&mut self, now: Duration, message: &Message) {
        self.near.record_delivery(now, message);
        if self.far.has_sent(message) {
            self.record(now, Side::Far, message);
        }
    }

    /// The time within which each tree sends a BPDU.
    pub(super) fn lap(&self) -> Duration {
        self.hello_time * 5 / 4
    }

    fn record(&mut self, now: Duration, side: Side, Message { tree, bpdu, .. }: &Message) {
        self.heard[side as usize] = Some(now);
        let Some(vector) = &bpdu.tree else { return };
        // Among several trees, the slowest counts.
        if vector.hello_time >= self.hello_time || now >= self.hello_time_at + self.patience() {
            (self.hello_time, self.hello_time_at) = (vector.hello_time, now);
        }
        self.forward_delay = (bpdu.version == Version::Stp).then_some(vector.forward_delay);
        // A far port that no longer hears the near one claims the role too, perhaps before the patience is over.
        // So only a better claim counts, and only in the common tree.
        let claims_common = vector.flags.common().is_designated();
        let claims_any = vector.flags.in_any(PortFlags::is_designated);
        let beats = |near: &TreeVector| {
            near.flags.common().is_designated() && claims_common && !near.is_superior_to(vector)
        };
        if side == Side::Near || self.near.vector(*tree).is_some_and(beats) {
            self.contests.entry(*tree).or_default().is_near_designated =
                side == Side::Near && claims_any;
        }
        if claims_common {
            self.speaker = side;
        }
        if claims_any {
            self.record_designated(now, side, *tree, vector.flags.clone());
        }
    }

    fn record_designated(&mut self, now: Duration, side: Side, tree: TreeId, flags: TreeFlags) {
        let Contest { designated, contested_since, .. } = self.contests.entry(tree).or_default();
        designated[side as usize] = Some((now, flags));
        let both_at = match &*designated {
            [Some((near_at, near)), Some((far_at, far))] if near.is_rival_of(far) => {
                Some(*near_at.min(far_at)).filter(|at| now < *at + self.hello_time * 3 / 2)
            }
            _ => None,
        };
        *contested_since = both_at.map(|_| contested_since.unwrap_or(now));
        // A rapid tree settles roles at once, and opens a port that hears nothing after 3 s, as an edge port.
        let settling =
            if self.forward_delay.is_some() { self.hello_time * 2 } else { self.hello_time / 4 };
        if contested_since.is_some_and(|since| both_at > Some(since + settling)) {
            self.disputed_at = self.disputed_at.max(both_at);
        }
    }

    pub(super) const fn has_heard(&self, side: Side) -> bool {
        self.heard[side as usize].is_some()
    }

    pub(super) fn forget(&mut self, side: Side) {
        match side {
            Side::Near => self.near = SwitchPort::default(),
            Side::Far => self.far = SwitchPort::default(),
        }
        (self.heard[side as usize], self.disputed_at) = (None, None);
        for contest in self.contests.values_mut() {
            (contest.designated[side as usize], contest.contested_since) = (None, None);
            contest.is_near_designated &= side == Side::Far;
        }
    }

    /// Whether the near port only receives BPDUs, as a root port or a blocked one does.
    pub(super) fn is_near_passive(&self, now: Duration) -> bool {
        self.speaker == Side::Far && self.heard[0].is_some_and(|at| now >= at + self.hello_time)
    }

    /// Whether the BPDUs have ceased. One port of a working cable always sends them.
    pub(super) fn is_silent(&self, now: Duration) -> bool {
        self.heard[0].max(self.heard[1]).is_some_and(|at| now >= at + self.patience())
    }

    /// Whether the near port has fallen silent although it is the designated port of some tree.
    pub(super) fn is_deaf(&self, now: Duration) -> bool {
        self.heard[0].is_some_and(|at| now >= at + self.patience())
            && self.contests.values().any(|one| one.is_near_designated)
    }

    /// Whether both ports keep claiming the designated role, so that one cannot be hearing the other, although BPDUs
    /// have crossed since `joined`.
    pub(super) fn is_disputed(&self, joined: Duration) -> bool {
        self.disputed_at > Some(joined + self.hello_time * 2)
    }

    /// The longest tolerated gap between BPDUs. A switch waits three hello times or, in 802.1D, at least 6 s.
    pub(super) fn patience(&self) -> Duration {
        let floor = self.forward_delay.map_or(Duration::ZERO, |_| 4 * SECOND);
        (self.hello_time * 5 / 2).max(floor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::switch_port::tests::{ALTERNATE, DISCARDING, FORWARDING, Frame};

    #[test]
    fn port_is_deaf_although_the_far_one_has_aged_its_bpdu_out_first() {
        let mut tree = Tree::new();
        tree.record_near(Duration::ZERO, &Frame::rapid(1, FORWARDING).message());
        let (proposal, now) = (Frame::rapid(2, DISCARDING).message(), tree.patience());
        tree.far.record(now, &proposal);
        tree.record_delivery(now, &proposal);

        assert!(tree.is_deaf(now));
    }

    #[test]
    fn port_is_deaf_while_it_is_designated_in_an_mst_instance() {
        for (instance, is_deaf) in [(FORWARDING, true), (ALTERNATE, false)] {
            let mut tree = Tree::new();
            tree.record_near(Duration::ZERO, &Frame::mst(2, [FORWARDING; 2]).message());
            tree.record_near(SECOND, &Frame::mst(2, [ALTERNATE, instance]).message());
            tree.record_delivery(2 * SECOND, &Frame::mst(1, [FORWARDING; 2]).message());

            assert_eq!(tree.is_deaf(20 * SECOND), is_deaf);
        }
    }

    #[test]
    fn ports_dispute_only_a_tree_in_which_both_are_designated() {
        for (near, far, is_disputed) in [
            ([FORWARDING, DISCARDING], [ALTERNATE, FORWARDING], true),
            ([FORWARDING, ALTERNATE], [DISCARDING, FORWARDING], true),
            ([FORWARDING, ALTERNATE], [ALTERNATE, FORWARDING], false),
        ] {
            let mut tree = Tree::new();
            for now in [10 * SECOND, 12 * SECOND] {
                tree.record_near(now, &Frame::mst(1, near).message());
                tree.record_delivery(now, &Frame::mst(2, far).message());
            }

            assert_eq!(tree.is_disputed(Duration::ZERO), is_disputed, "{near:?}, {far:?}");
        }
    }

    #[test]
    fn mst_instances_are_rivals_only_by_number_and_within_a_region() {
        let near = Frame::mst(1, [FORWARDING; 2]).with_instance(7, ALTERNATE);
        let far = |first| Frame::mst(2, [ALTERNATE, first]);
        for (far, is_disputed, why) in [
            (far(FORWARDING), true, "one port lacks another instance"),
            (far(ALTERNATE).with_instance(8, FORWARDING), false, "another instance"),
            (far(FORWARDING).with_instance(7, ALTERNATE).in_region(1), false, "another region"),
        ] {
            let mut tree = Tree::new();
            for now in [10 * SECOND, 12 * SECOND] {
                tree.record_near(now, &near.message());
                tree.record_delivery(now, &far.message());
            }

            assert_eq!(tree.is_disputed(Duration::ZERO), is_disputed, "{why}");
        }
    }

    #[test]
    fn port_that_has_yielded_the_designated_role_is_not_deaf_after_a_cut() {
        let mut tree = Tree::new();
        tree.record_near(SECOND, &Frame::classic(2).message());
        assert!(tree.is_deaf(20 * SECOND));

        tree.record_delivery(2 * SECOND, &Frame::classic(1).message());
        tree.forget(Side::Far);

        assert!(!tree.is_deaf(20 * SECOND));
    }
}
