//! This host's links and MAC counts, from which a plan predicts what a change does to traffic.

use bridge_model::compile::{Domain, Link};
use bridge_model::types::Fid;
use proto::v1;

use crate::state::Shared;

pub(super) fn read(shared: &Shared) -> v1::HostActivity {
    let site = shared.site();
    // A trunk that probes have found silent has a link, but cannot take over.
    let withdrawn = site.view.withdrawn_trunks.iter().filter_map(|it| site.topology.trunks.get(it));
    let silent = withdrawn.flat_map(|trunk| site.topology.links_of_trunk(trunk));
    let silent: Vec<_> = silent.map(|link| &link.interface).collect();
    let up =
        site.view.interfaces.iter().filter(|it| it.link == Link::Up && !silent.contains(&&it.name));
    let bridge = |fid: Fid| {
        let (Domain::Bridge(name), _) = site.numbering.domain_of(fid)? else { return None };
        // Lock for each bridge, so that a takeover does not wait for all of them.
        let macs = shared.learning.lock().learner.learned_in_fid(fid);
        (macs > 0).then(|| v1::host_activity::Bridge { name: name.to_string(), macs })
    };
    let fids = 1..u16::try_from(site.tables.fids.len()).unwrap_or(u16::MAX);
    v1::HostActivity {
        interfaces_up: up.map(|interface| interface.name.to_string()).collect(),
        bridges: fids.map(Fid).filter_map(bridge).collect(),
    }
}
