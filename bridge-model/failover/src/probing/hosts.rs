//! Sums up the endpoints' findings by host, for the gateway.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::endpoint::Endpoint;
use super::path::Path;
use crate::host::{Faults, HostFault};
use crate::timing::Timing;

pub(super) fn faults<'a>(
    now: Duration,
    timing: &Timing,
    here: &Name,
    endpoints: impl Iterator<Item = &'a Endpoint>,
) -> Faults {
    let mut hosts: BTreeMap<(Name, Name), (HostFault, VlanSet)> = BTreeMap::new();
    for endpoint in endpoints {
        let mut add =
            |host: &Name, in_use: Option<&VlanSet>, withdrawn: &VlanSet, path: Option<&Path>| {
                let silence = path.and_then(|path| path.silence(now));
                let key = (endpoint.plan.gateway_bridge.clone(), host.clone());
                let new = || (HostFault { silence, ..HostFault::default() }, VlanSet::default());
                let (fault, usable) = hosts.entry(key).or_insert_with(new);
                fault.withdrawn.add(withdrawn);
                fault.silence = fault.silence.min(silence);
                let detection = path.map(|path| path.detection_of_missing_vlan(timing));
                fault.detection = fault.detection.max(detection.unwrap_or_default());
                usable.add(&in_use.map_or_default(|vids| vids.difference(withdrawn)));
            };
        let in_use = (!endpoint.is_withdrawn()).then_some(&endpoint.plan.vids);
        add(here, in_use, &endpoint.withdrawn_vids(), None);
        for path in endpoint.paths.iter().filter(|path| path.peer.host != *here) {
            let Some(report) = path.report() else { continue };
            let in_use = (!report.is_withdrawn).then_some(&path.peer.shared);
            add(&path.peer.host, in_use, &report.vlans.withdrawn, Some(path));
        }
    }
    let faults = hosts.into_iter().map(|(key, (fault, usable))| {
        (key, HostFault { withdrawn: fault.withdrawn.difference(&usable), ..fault })
    });
    faults.filter(|(_, fault)| !fault.withdrawn.is_empty() || fault.silence.is_some()).collect()
}
