//! Schedules the announcements of static MACs that the site has moved to another port.
//!
//! Such an end host cannot announce itself: until the site changes, its frames are dropped at the new port.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::topology::{StaticKey, Topology};

use super::Schedule;
use crate::timing::Timing;

/// The rounds of each static MAC that has moved.
#[derive(Debug, Default)]
pub struct StaticMoves(BTreeMap<StaticKey, Schedule>);

impl StaticMoves {
    /// Records a change of the site. A new static MAC is not announced, because its end host may not be there yet.
    pub fn follow(&mut self, now: Duration, before: &Topology, after: &Topology) {
        for (key, was, is) in before.static_macs.diff(&after.static_macs) {
            let has_moved =
                was.zip(is).is_some_and(|(was, is)| (&was.port, was.vid) != (&is.port, is.vid));
            // An announcement has no payload tag.
            if has_moved && key.payload_vid.is_none() {
                self.0.insert(key.clone(), Schedule::new(now));
            }
        }
    }

    /// Returns the MACs to announce now. There are several rounds, because other hosts drop those before they have the
    /// change.
    pub fn take_due(&mut self, now: Duration, timing: &Timing) -> Vec<StaticKey> {
        let mut due = Vec::new();
        self.0.retain(|key, schedule| {
            if now >= schedule.due {
                due.push(key.clone());
                schedule.advance(now, timing);
            }
            !schedule.only_repeats()
        });
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(macs: &str) -> Topology {
        let text = format!(
            "hosts: [{{name: a}}]\nbridges: [{{name: b}}]\nstaticMacs: [{macs}]
accessPorts: [{{name: p, bridge: b, host: a, interface: p}}, {{name: q, bridge: b, host: a, interface: q}}]"
        );
        bridge_model::site::parse("site.yaml", &text).unwrap()
    }

    #[test]
    fn only_a_static_mac_that_has_moved_is_announced() {
        let on =
            |port: &str| site(&format!("{{bridge: b, mac: '52:54:00:00:00:01', port: {port}}}"));
        let rounds = |before: &Topology, after: &Topology| {
            let mut moves = StaticMoves::default();
            moves.follow(Duration::ZERO, before, after);
            let is_due = |ms: &u64| {
                !moves.take_due(Duration::from_millis(*ms), &Timing::default()).is_empty()
            };
            (0..60_000).step_by(100).filter(is_due).collect::<Vec<_>>()
        };
        assert_eq!(rounds(&on("p"), &on("q")), [0, 200, 800, 4800]);
        for (before, after) in [(site(""), on("p")), (on("p"), on("p")), (on("p"), site(""))] {
            assert_eq!(rounds(&before, &after), [0; 0]);
        }
    }
}
