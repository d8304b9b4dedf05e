//! An end host that records the claims in its VLANs, and sends them again, unchanged or altered.

use std::time::Duration;

use bridge_model::topology::VlanSet;
use failover::claims::{Claim, Flags, Run, Standing};

use crate::site::{self, HOSTS};
use crate::support::Random;
use crate::traffic::FABRIC;
use crate::world::{SimEvent, World};

impl World {
    /// Sends one replayed or forged claim, and schedules the next.
    pub(crate) fn forge(&mut self) {
        let recorded: Vec<_> = self.trunk_claims.iter().collect();
        let newest = recorded.len().saturating_sub(4);
        let from = self.random.pick(&[0, newest]);
        let (vlan, mut payload) = self.random.pick(&recorded[from..]).clone();
        if self.random.pick(&[true, false]) {
            let claim = Claim::open(&payload, None).unwrap().claim;
            payload = altered(claim, &mut self.random).seal(None).into();
        }
        self.flood_claim(FABRIC, vlan, &payload);
        self.soon(0, self.plan.scaled(60), SimEvent::Forge);
    }
}

/// Randomizes a claim. The echoes are kept, so that the claim looks fresh.
fn altered(claim: Claim, random: &mut Random) -> Claim {
    let [is_listening, is_settled, has_resigned, is_leaving, is_for_sibling] =
        std::array::from_fn(|_| random.pick(&[true, false]));
    let mut sets: [VlanSet; 4] = Default::default();
    for vid in site::vids() {
        sets[random.pick(&[0, 1, 2, 3])].insert(vid);
    }
    let [_, requested, entitled, adopted] = sets;
    let (host, run) = (random.pick(&[0, 1, HOSTS - 1]), Run(random.below(100)));
    Claim {
        host: site::name(host),
        vtep: Some(site::vtep(host)),
        run: random.pick(&[claim.run, run]),
        stamp: claim.stamp + Duration::from_millis(random.pick(&[1, 1_000_000])),
        hold_time: random.pick(&[claim.hold_time, Duration::ZERO, Duration::from_secs(50)]),
        standing: random.pick(&[Standing::Static, Standing::Leased]),
        flags: Flags {
            is_listening,
            is_settled,
            has_resigned,
            is_leaving,
            is_for_sibling,
            has_underlay: true,
            is_underlay_silent: true,
            is_overdue: true,
        },
        requested,
        entitled,
        adopted,
        ..claim
    }
}
