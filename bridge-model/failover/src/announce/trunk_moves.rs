//! Finds the VIDs that move between the trunks of one host. Such a move changes no lease, but the switch must relearn
//! MACs and multicast groups as after a takeover.

use std::collections::BTreeMap;

use bridge_model::topology::{GatewayBridge, Topology};
use bridge_model::types::Name;

use crate::vids::{self, Vids};

/// The VIDs that this host's trunks forward, by interface or LAG.
pub type TrunkVids = BTreeMap<Name, Vids>;

/// Remembers the trunk that last forwarded each VID, because one trunk may stop long before the next begins.
#[derive(Debug, Default)]
pub struct TrunkMoves {
    last: TrunkVids,
}

impl TrunkMoves {
    /// Records a change of the tables, and returns the VIDs that are [rerouted](crate::gateway::Event::Rerouted).
    /// Gateway bridges in mode `stp-transparent` are ignored: all their trunks forward, and the switches pick the path.
    pub fn follow(&mut self, topology: &Topology, before: &TrunkVids, after: &TrunkVids) -> Vids {
        for (interface, forwarded) in before {
            vids::add(self.last.entry(interface.clone()).or_default(), forwarded);
        }
        let mut anywhere = Vids::new();
        for forwarded in after.values() {
            vids::add(&mut anywhere, forwarded);
        }
        let mut moved = Vids::new();
        for (interface, last) in &mut self.last {
            last.retain(|gateway, _| {
                topology.gateway_bridges.get(gateway).is_some_and(GatewayBridge::has_segments)
            });
            let mut left = vids::without(last, after.get(interface).unwrap_or(&Vids::new()));
            vids::keep(&mut left, &anywhere);
            *last = vids::without(last, &left);
            vids::add(&mut moved, &left);
        }
        self.last.retain(|_, last| !last.is_empty());
        moved
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::site;
    use bridge_model::topology::VlanSet;
    use bridge_model::types::VlanId;

    use super::*;

    /// Each step names the interfaces that forward VID 10. Returns whether each change between steps is a move.
    fn moves(mode: &str, steps: &[&[&str]]) -> Vec<bool> {
        let text = format!("gatewayBridges: [{{name: gw, mode: {mode}}}]");
        let topology = site::parse("site.yaml", &text).unwrap();
        let name = |text: &str| text.parse::<Name>().unwrap();
        let ten: VlanSet = [VlanId::new(10).unwrap()].into_iter().collect();
        let ten = Vids::from([(name("gw"), ten)]);
        let forwarded = |interfaces: &[&str]| -> TrunkVids {
            interfaces.iter().copied().map(|interface| (name(interface), ten.clone())).collect()
        };
        let mut tracker = TrunkMoves::default();
        let is_move = |pair: &[&[&str]]| {
            tracker.follow(&topology, &forwarded(pair[0]), &forwarded(pair[1])) == ten
        };
        steps.windows(2).map(is_move).collect()
    }

    #[test]
    fn move_to_another_trunk_and_back_is_reported_once_each() {
        assert_eq!(moves("lease", &[&["a"], &["b"], &["b"], &["a"]]), [true, false, true]);
    }

    #[test]
    fn move_is_reported_after_a_time_without_any_trunk() {
        assert_eq!(moves("lease", &[&["a"], &[], &[], &["b"]]), [false, false, true]);
    }

    #[test]
    fn first_trunk_and_its_return_are_no_move() {
        assert_eq!(moves("lease", &[&[], &["a"], &[], &["a"]]), [false; 3]);
    }

    #[test]
    fn trunks_under_spanning_tree_have_no_moves() {
        assert_eq!(moves("stp-transparent", &[&["a", "b"], &["b"], &["a"]]), [false; 2]);
    }
}
