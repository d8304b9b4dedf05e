//! Rebalances after drains, alone and amid other faults.

use failover::rebalance::{Plan as Moves, Rebalancer, obstacles};

use crate::checks::{Verdict, describe, has_arrived};
use crate::cluster::ORIGINAL;
use crate::faults::{Class, Fault, KINDS, Kind, Plan};
use crate::process::Task;
use crate::site::VOTERS;
use crate::support::Random;
use crate::world::World;

/// Drains all gateways but one for a while, and then has any voter rebalance. Further faults hit any voter, so also the
/// leader and the member that runs the rebalance, at any step of it.
pub(crate) fn faults(plan: &Plan, start: u64, random: &mut Random) -> Vec<Fault> {
    let at = |ms| start + plan.scaled(ms);
    let last = random.pick(&plan.layout.gateways().collect::<Vec<_>>());
    let drained = plan.layout.gateways().filter(|host| *host != last).zip([0, 400]);
    let drain =
        |(host, begin)| Fault { kind: Kind::Drain, host, begin: at(begin), end: Some(at(1000)) };
    let mut faults: Vec<Fault> = drained.map(drain).collect();
    let (host, begin) = (random.pick(&[0, 1, VOTERS - 1]), random.between(at(2400), at(2500)));
    faults.push(Fault { kind: Kind::Rebalance, host, begin, end: None });
    if plan.class == Class::RebalanceAndOther {
        for kinds in
            [&[Kind::Crash, Kind::Trunk][..], &KINDS[..]].into_iter().take(random.pick(&[1, 2]))
        {
            let within = plan.scaled(random.pick(&[150, 500]));
            let begin = begin + plan.scaled(50) + random.below(within);
            faults.push(plan.any(kinds, begin, random));
        }
    }
    faults
}

impl World {
    /// Plans a rebalance on `host`, and starts it.
    pub(crate) fn rebalance(&mut self, host: usize) {
        let Some(process) = &self.hosts[host].process else { return };
        let state = &self.clusters[ORIGINAL].state;
        let moves = Moves::new(state, &obstacles(state, &process.overview), None).moves;
        self.note(format!("h{host}: plans {moves:?}"));
        self.run_task(host, None, Task::Rebalance(Box::new(Rebalancer::new(moves))));
    }
}

/// Checks that an undisturbed rebalance has put the two VLANs on different gateways, and lost no frame.
pub(crate) fn vlans_are_spread_without_loss(world: &World) -> Verdict {
    let mut gateways = world.plan.layout.gateways();
    if let Some(host) = gateways.find(|host| world.forwards(*host, 0) && world.forwards(*host, 1)) {
        return Err(format!("uneven: h{host} forwards both VLANs"));
    }
    let begin = world.plan.last_change();
    let mut judged = world.ledger.0.iter().filter(|sent| sent.at >= begin && !sent.is_apart);
    let lost = judged.find(|sent| !has_arrived(world, sent));
    lost.map_or(Ok(()), |sent| Err(format!("loss: {}", describe(sent))))
}
