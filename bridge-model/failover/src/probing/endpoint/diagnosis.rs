//! Turns an endpoint's findings into conditions and the continuity of each VLAN.

use bridge_model::topology::VlanSet;

use super::{Endpoint, Withdrawal};
use crate::probing::finding::Finding;
use crate::probing::path::Path;
use crate::probing::{Continuity, Outcome, Problem, Signal};

impl Endpoint {
    /// Returns what is known of `vids`, the VLANs of one of the endpoint's trunks.
    pub(in crate::probing) fn continuity(&self, vids: &VlanSet) -> Continuity {
        let mut found = Continuity::default();
        // Spanning tree listens on a new link, so its port forwards nothing until shown otherwise.
        let is_listening =
            self.plan.has_tree && !self.has_received && self.paths.iter().any(Path::is_starting);
        if is_listening || self.silence().is_some() {
            let all = if self.plan.has_tree { &mut found.blocked } else { &mut found.silent };
            *all = vids.intersection(&self.plan.vids);
            return found;
        }
        found.missing = self.withdrawn_vids().intersection(vids);
        let rest = vids.difference(&found.missing);
        let (mut doubtful, mut cut) = (VlanSet::default(), VlanSet::default());
        for path in &self.paths {
            let lost = match self.path_problem(path) {
                Some(Problem::VlansLost { vids, .. }) => vids,
                Some(_) => path.peer.shared.clone(),
                None if self.unrefuted.is_some() => path.peer.shared.clone(),
                None => continue,
            };
            // Where two peers are lost, those that are left may be behind the same cut as this endpoint.
            cut.add(&doubtful.intersection(&lost));
            doubtful.add(&lost);
        }
        found.passing = self.on_any_path(Path::passing).intersection(&rest).difference(&cut);
        found.doubtful = doubtful.intersection(&rest).difference(&found.passing);
        found
    }

    pub(in crate::probing) fn problems(&self) -> Vec<Problem> {
        if let Some(silence) = self.silence() {
            return vec![silence];
        }
        let vids = self.withdrawn_vids();
        let lacking = (!vids.is_empty()).then_some(Problem::VlansLacking { vids });
        self.paths.iter().filter_map(|path| self.path_problem(path)).chain(lacking).collect()
    }

    fn silence(&self) -> Option<Problem> {
        if let Some(Withdrawal { fault, peer, hold_down }) = &self.withdrawal {
            let outcome = match hold_down.running() {
                Some(time) => Outcome::Held(time),
                None if self.plan.has_tree => Outcome::OutOfTree,
                None if self.plan.is_irreplaceable => Outcome::SharedWithdrawn,
                None => Outcome::Withdrawn,
            };
            return Some(Problem::Silent { fault: *fault, peer: peer.clone(), outcome });
        }
        let (path, fault) = self.faults().next()?;
        Some(Problem::Silent { fault, peer: path.peer.name.clone(), outcome: Outcome::Kept })
    }

    /// Returns the loss on a path that neither end has taken the blame for.
    fn path_problem(&self, path: &Path) -> Option<Problem> {
        path.report().filter(|report| !report.is_withdrawn)?;
        // A gateway consumes the signals of two others whose frames the tree sends through it.
        let excused =
            if self.plan.has_tree { self.on_any_path(Path::passing) } else { VlanSet::default() };
        let peer = path.peer.name.clone();
        match path.finding() {
            Finding::Passing => {
                let mut vids =
                    path.unexplained().difference(&self.withdrawn_vids()).difference(&excused);
                if self.plan.signal == Signal::Claims {
                    // Unless the operator has asked for probes, a VLAN that the switches never had is no alarm.
                    vids = vids.intersection(&path.vlans.proven);
                }
                (!vids.is_empty()).then_some(Problem::VlansLost { peer, vids })
            }
            Finding::Unknown | Finding::There(_) => None,
            Finding::Unclear(direction) => {
                excused.is_empty().then_some(Problem::Unclear { peer, direction })
            }
            Finding::Throttled => Some(Problem::Throttled { peer }),
            Finding::Split | Finding::Here(_) => {
                excused.is_empty().then_some(Problem::Split { peer })
            }
        }
    }
}
