//! Brings the two switch ports of a pseudowire together without closing the overlay's way out.
//!
//! The ports of a new cable both discard. Those of a returning pseudowire may forward, and one of them carries the VLANs.
//! So each end *holds* the far port's BPDUs until the port that will win is open, and then *releases* those of all trees
//! at once. Data follows as soon as the other port has given way.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::tree::{Side, Tree};
use crate::switch_port::{Message, TreeId};

/// Whether the gateways' claims cross the switches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claims {
    Heard,
    Unheard,
    OneWay,
}

#[derive(Debug, Default)]
pub(super) struct Join {
    /// The far port's newest BPDU of each tree.
    held: BTreeMap<TreeId, (Message, Vec<u8>)>,
    holding_since: Option<Duration>,
    /// The arrival of the far end's last hello. BPDUs take the same path.
    hello_at: Duration,
    /// Since when nothing speaks against the release.
    safe_since: Option<Duration>,
    pub(super) released_at: Option<Duration>,
    /// The released trees in which neither port has said that it gives way.
    contested: BTreeSet<TreeId>,
    /// There is one tree, and claims crossed the switches until the release. Their end shows that a port has blocked.
    is_shown_by_claims: bool,
}

impl Join {
    /// Takes a BPDU from the pseudowire, and returns whether it goes on to the near port now.
    pub(super) fn admit(
        &mut self,
        now: Duration,
        tree: &Tree,
        message: &Message,
        frame: &[u8],
    ) -> bool {
        // A passive port would open without its BPDUs.
        if self.released_at.is_some() || tree.near.is_passive(message.tree) {
            self.held.remove(&message.tree);
            return is_harmless(now, tree, message);
        }
        if message.bpdu.tree.is_some() {
            self.held.insert(message.tree, (message.clone(), frame.to_vec()));
        }
        false
    }

    /// Returns the port that would win the designated role from a forwarding one, and does not forward itself.
    ///
    /// Switches with different roots have no other path to each other, so the loser stays open as a root port.
    /// MST instances are not awaited: their winners may be on both sides, and one BPDU speaks for all.
    pub(super) fn awaited(&self, now: Duration, tree: &Tree) -> Option<Side> {
        self.held.keys().find_map(|id| {
            let (near, far) = (tree.near.designated(now, *id)?, tree.far.designated(now, *id)?);
            let (side, winner, loser) = if near.is_superior_to(far) {
                (Side::Near, near, far)
            } else {
                (Side::Far, far, near)
            };
            let [winner, loser] = [winner, loser].map(|it| it.flags.common());
            (near.root == far.root && winner.is_closed() && !loser.is_closed()).then_some(side)
        })
    }

    /// Records a hello of the far end. If one was lost, so may be the only BPDU of a tree, and the lap begins anew.
    pub(super) const fn record_hello(&mut self, now: Duration, follows_loss: bool) {
        self.hello_at = now;
        if follows_loss {
            (self.holding_since, self.safe_since) = (None, None);
        }
    }

    /// Waits no longer than it takes to see each tree, because the far end has released and its port may be blocked.
    pub(super) const fn catch_up(&mut self) {
        self.safe_since = self.holding_since;
    }

    /// Returns the BPDUs for the near port, once their release has been safe for a lap.
    pub(super) fn release(
        &mut self,
        now: Duration,
        tree: &Tree,
        claims: Claims,
    ) -> Vec<(Message, Vec<u8>)> {
        let has_seen_each_tree =
            self.hello_at >= *self.holding_since.get_or_insert(now) + tree.hello_time;
        // A port that has only just opened may turn out to be mute.
        let is_safe = claims != Claims::OneWay && self.awaited(now, tree).is_none();
        self.safe_since = is_safe.then(|| self.safe_since.unwrap_or(now));
        if self.released_at.is_some()
            || !has_seen_each_tree
            || self.safe_since.is_none_or(|since| now < since + tree.lap())
        {
            return Vec::new();
        }
        let mut held = std::mem::take(&mut self.held);
        held.retain(|_, (message, _)| !is_data(tree, message));
        self.released_at = Some(now);
        self.contested = held.keys().copied().collect();
        self.is_shown_by_claims = claims == Claims::Heard
            && [&tree.near, &tree.far].iter().all(|port| {
                !port.runs_pvst() && port.vector(None).is_some_and(|it| !it.flags.has_instances())
            });
        held.into_values().filter(|(message, _)| is_harmless(now, tree, message)).collect()
    }

    /// Returns true once, when the ports have agreed in the last of the trees.
    pub(super) fn settle(&mut self, tree: &Tree) -> bool {
        while let Some(id) = self.contested.first().copied().filter(|id| have_agreed(tree, *id)) {
            self.contested.remove(&id);
            if self.contested.is_empty() {
                return true;
            }
        }
        false
    }

    /// Whether every tree has seen the new path, provided that no claims cross the switches.
    pub(super) fn is_complete(&self, now: Duration, tree: &Tree) -> bool {
        self.released_at.is_some_and(|at| {
            self.contested.is_empty() || self.is_shown_by_claims || now >= at + tree.lap()
        })
    }
}

/// Whether the last BPDUs of the two ports leave no instance of a tree with two designated ports.
fn have_agreed(tree: &Tree, id: TreeId) -> bool {
    let vectors = tree.near.vector(id).zip(tree.far.vector(id));
    vectors.is_some_and(|(near, far)| !near.flags.is_rival_of(&far.flags))
}

/// Whether both switches flood the frame, so that it would loop between two forwarding ports.
fn is_data(tree: &Tree, message: &Message) -> bool {
    // Without an IEEE BPDU of the far port, nothing shows that the frame is its own.
    let is_of_far_port = tree.far.vector(None).is_some() && tree.far.has_sent(message);
    message.bpdu.per_vlan.is_some() && !is_of_far_port && !tree.near.runs_pvst()
}

/// An inferior BPDU from a port that learns is a *dispute* (IEEE 802.1Q, 13.21), and would close the winning port.
/// One in an MST instance has to pass, or two ports that each win a tree would never hear each other.
fn is_harmless(now: Duration, tree: &Tree, message: &Message) -> bool {
    let vectors = tree.near.designated(now, message.tree).zip(message.bpdu.tree.as_ref());
    let is_dispute = vectors.is_some_and(|(near, far)| {
        let flags = far.flags.common();
        flags.is_designated() && flags.is_learning() && near.is_superior_to(far)
    });
    !is_dispute && !is_data(tree, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::switch_port::tests::{ALTERNATE, DISCARDING, FORWARDING, Frame};

    const NOW: Duration = Duration::from_secs(3);

    /// Both ports send their BPDUs for a lap. Returns those that reach the near port.
    fn join(near: &[Frame], far: &[Frame]) -> (Join, Tree, Vec<Vec<u8>>) {
        let (mut join, mut tree, mut released) = (Join::default(), Tree::new(), Vec::new());
        for now in [Duration::ZERO, NOW] {
            for frame in near {
                tree.record_near(now, &frame.message());
            }
            for frame in far {
                tree.far.record(now, &frame.message());
                assert!(!join.admit(now, &tree, &frame.message(), &frame.bytes()));
            }
            join.record_hello(now, false);
            released.extend(
                join.release(now, &tree, Claims::Heard).into_iter().map(|(_, frame)| frame),
            );
        }
        (join, tree, released)
    }

    fn open(switch: u8) -> Frame {
        Frame::rapid(switch, FORWARDING)
    }

    #[test]
    fn no_bpdu_closes_the_only_open_port_or_disputes_the_winner() {
        let closed = |switch| Frame::rapid(switch, DISCARDING);
        for (near, far, is_delivered, why) in [
            (open(2), open(1), true, "the winner is open"),
            (open(2), closed(1), false, "the winner is closed"),
            (closed(2), closed(1), true, "nothing is lost"),
            (open(2).under_root(2), closed(1), true, "the loser becomes a root port"),
            (open(1), open(2), false, "a dispute"),
            (open(1), closed(2), true, "no dispute"),
            (open(1), Frame::classic(2), true, "the winner has to fall back to 802.1D"),
        ] {
            assert_eq!(join(&[near], &[far]).2.len(), usize::from(is_delivered), "{why}");
        }
    }

    #[test]
    fn end_whose_port_opened_late_follows_the_release_of_the_other() {
        let (mut join, mut tree, _) = join(&[Frame::rapid(1, DISCARDING)], &[open(2)]);
        tree.record_near(NOW, &open(1).message());
        for is_complete in [false, true] {
            join.release(NOW, &tree, Claims::Heard);
            assert_eq!(join.is_complete(NOW, &tree), is_complete);
            join.catch_up();
        }
    }

    #[test]
    fn pvst_frames_are_data_unless_one_of_the_switches_runs_pvst() {
        let foreign = open(0).pvst(10);
        assert_eq!(
            join(&[foreign.clone(), open(2)], &[foreign.clone(), open(1)]).2,
            [open(1).bytes()]
        );
        assert_eq!(join(&[open(2)], &[open(0).pvst(10)]).2.len(), 0);
        assert_eq!(join(&[open(2), open(2).pvst(10)], &[foreign, open(1)]).2.len(), 2);
        assert_eq!(join(&[open(2)], &[open(1).pvst(10), open(1)]).2.len(), 2);
    }

    #[test]
    fn each_of_several_trees_needs_its_agreement_or_a_lap() {
        let [near, far] = [2, 1].map(|switch| [10, 20].map(|vid| open(switch).pvst(vid)));
        let (mut join, mut tree, _) = join(&near, &far);
        assert!(join.is_complete(NOW + tree.lap(), &tree));
        for (vid, is_last) in [(10, false), (20, true)] {
            let agreement = Frame::rapid(2, ALTERNATE).pvst(vid).message();
            tree.record_near(NOW, &agreement);
            assert_eq!([join.settle(&tree), join.is_complete(NOW, &tree)], [is_last; 2]);
        }
    }
}
