//! MAC convergence: once the network has healed, all members agree on the owner of each MAC, and
//! the owner has it on a local port.

use std::collections::BTreeMap;

use crate::macs::MAC_COUNT;
use crate::world::Run;

/// The owner of each MAC, if all members agree.
pub(crate) fn owners(runs: &[Run]) -> Result<BTreeMap<u64, u64>, String> {
    let mut owners = BTreeMap::new();
    for mac in 1..=MAC_COUNT {
        let has = |run: &&Run| run.macs.lock().announces(mac);
        let here: Vec<u64> = runs.iter().filter(has).map(|run| run.id).collect();
        if here.len() > 1 {
            return Err(format!("station {mac} is behind {here:?}"));
        }
        let owner = here.first().copied();
        for run in runs {
            let macs = run.macs.lock();
            let seen = macs.table.get(&mac).map(|owner| owner.0);
            let wanted = owner.filter(|owner| *owner != run.id);
            if seen != wanted {
                return Err(format!(
                    "{} has station {mac} behind {seen:?}, not {wanted:?}",
                    run.id
                ));
            }
            if macs.local.contains_key(&mac) != (owner == Some(run.id)) {
                return Err(format!("{} announces station {mac} otherwise than it has it", run.id));
            }
        }
        owner.map(|owner| owners.insert(mac, owner));
    }
    Ok(owners)
}
