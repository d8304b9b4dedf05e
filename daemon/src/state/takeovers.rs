//! Records of this host's takeovers. The gap is measured on the local clock, from the last sign that the old DF
//! forwarded until all local workers did, and had sent the first announcements. The takeover monitor adds its results later.

use std::collections::VecDeque;
use std::time::Duration;

use bridge_model::replicated::WallTime;
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;
use proto::resource;
use proto::v1::{self, convergence::Bucket, takeover::Cause};

use crate::state::clock::duration;

/// Upper bounds of the gap histogram's buckets, except the last.
pub(super) const BOUNDS: [Duration; 10] = {
    let ms = Duration::from_millis;
    [ms(5), ms(10), ms(20), ms(30), ms(50), ms(100), ms(200), ms(500), ms(1000), ms(5000)]
};
/// Number of takeover records retained.
const KEPT: usize = 16;

/// VLANs that this host has taken over from another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Takeover {
    pub gateway: Name,
    pub vids: VlanSet,
    /// The previous DF.
    pub from: Name,
    /// Whether the previous DF failed, as opposed to handing over.
    pub had_failed: bool,
    /// Upper bound on the time for which an end host was out of reach.
    pub gap: Duration,
    /// Wall time of the takeover.
    pub at: WallTime,
    /// The takeover monitor's results, once its window has ended.
    pub outcome: Option<Outcome>,
}

/// The takeover monitor's results for the VLANs of one takeover.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Number of overlay MACs announced to the physical network.
    pub announced: u32,
    /// Number of announced MACs that then received a frame from the physical network through this host.
    pub reached: u32,
    /// Number of flooded frames that arrived twice.
    pub duplicates: u64,
    /// The VIDs with duplicate frames.
    pub doubled: VlanSet,
}

/// Statistics of all takeovers since startup.
#[derive(Debug, Default)]
pub struct Convergence {
    newest: VecDeque<Takeover>,
    /// Number of VLANs in each gap bucket.
    counts: [u64; BOUNDS.len() + 1],
    sum: Duration,
    duplicates: u64,
}

impl Convergence {
    /// Records a takeover, counting each of its VLANs in the histogram.
    pub fn record(&mut self, takeover: Takeover) {
        let vlans = takeover.vids.len();
        let bucket = BOUNDS.partition_point(|bound| *bound < takeover.gap);
        if let Some(count) = self.counts.get_mut(bucket) {
            *count += vlans as u64;
        }
        self.sum += takeover.gap * u32::try_from(vlans).unwrap_or(u32::MAX);
        self.newest.truncate(KEPT - 1);
        self.newest.push_front(takeover);
    }

    /// Sets the outcome of each takeover that has none yet, computed from its gateway bridge and VIDs.
    pub fn conclude(&mut self, outcome: impl Fn(&Name, &VlanSet) -> Outcome) {
        for takeover in self.newest.iter_mut().filter(|takeover| takeover.outcome.is_none()) {
            let outcome = outcome(&takeover.gateway, &takeover.vids);
            self.duplicates += outcome.duplicates;
            takeover.outcome = Some(outcome);
        }
    }

    /// Returns the retained takeovers, newest first.
    pub fn takeovers(&self) -> Vec<v1::Takeover> {
        self.newest.iter().map(to_wire).collect()
    }

    /// Returns the statistics as an API message, or `None` if there was no takeover.
    pub fn view(&self) -> Option<v1::Convergence> {
        let bounds = BOUNDS.iter().map(|bound| Some(duration(*bound))).chain([None]);
        let buckets = bounds.zip(self.counts).map(|(at_most, count)| Bucket { at_most, count });
        (!self.newest.is_empty()).then(|| v1::Convergence {
            buckets: buckets.collect(),
            count: self.counts.iter().sum(),
            sum: Some(duration(self.sum)),
            takeovers: self.takeovers(),
            duplicates: self.duplicates,
        })
    }
}

/// Converts a takeover to its API message.
pub fn to_wire(takeover: &Takeover) -> v1::Takeover {
    let Takeover { gateway, vids, from, had_failed, gap, at, outcome } = takeover;
    let (gateway_bridge, vids) = (gateway.to_string(), resource::ranges(vids));
    let cause = if *had_failed { Cause::Failure } else { Cause::Planned };
    v1::Takeover {
        vlans: Some(v1::VlansOfGatewayBridge { gateway_bridge, vids }),
        from: from.to_string(),
        cause: cause.into(),
        gap: Some(duration(*gap)),
        time: Some(proto::replicated::timestamp(*at)),
        outcome: outcome.as_ref().map(|outcome| v1::takeover::Outcome {
            announced: outcome.announced,
            reached: outcome.reached,
            duplicates: outcome.duplicates,
            doubled_vids: resource::ranges(&outcome.doubled),
        }),
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::types::VlanId;

    use super::*;

    #[test]
    fn takeover_histogram_counts_each_vlan_in_its_gap_bucket() {
        let mut all = Convergence::default();
        assert_eq!(all.view(), None);
        let ms = Duration::from_millis;
        let vids: VlanSet = [10, 20].map(|raw| VlanId::new(raw).unwrap()).into_iter().collect();
        for (at, gap) in [(1, ms(50)), (2, ms(51)), (3, ms(9000))] {
            let (gateway, from) = ("gw".parse().unwrap(), "gw-b".parse().unwrap());
            let (vids, at) = (vids.clone(), WallTime(at));
            all.record(Takeover { gateway, vids, from, had_failed: true, gap, at, outcome: None });
        }

        let view = all.view().unwrap();
        let counts: Vec<u64> = view.buckets.iter().map(|bucket| bucket.count).collect();
        assert_eq!(counts, [0, 0, 0, 0, 2, 2, 0, 0, 0, 0, 2]);
        assert_eq!((view.count, view.sum), (6, Some(duration(ms(18_202)))));
        assert_eq!(view.takeovers[0].gap, Some(duration(ms(9000))), "the newest first");
        for duplicates in [1, 7] {
            all.conclude(|_, _| Outcome { duplicates, ..Outcome::default() });
        }
        assert_eq!(all.view().unwrap().duplicates, 3, "each is concluded once");
        for _ in 0..KEPT {
            all.record(all.newest[0].clone());
        }
        assert_eq!(all.takeovers().len(), KEPT);
    }
}
