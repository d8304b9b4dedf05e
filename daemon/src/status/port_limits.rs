//! Conditions of ports and bridges whose MTU or `macLimit` costs frames or learning.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use fwd::counters::{Owner, PortSlot};
use fwd::{DropSample, LimitScope};

use super::owner_text;
use crate::state::conditions::{Condition, Reason};
use crate::state::ports::PortView;
use crate::state::{Observed, Shared, SiteView};

/// How long a frame that was too long is reported. A rate would flap between a sender's retransmissions.
const MTU_HOLD: Duration = Duration::from_secs(30);
const ETHERNET_HEADER_LEN: u32 = 14;

/// Adds a condition for each port that recently dropped a frame from an interface with a larger MTU.
pub(super) fn mtus(site: &SiteView, observed: &Observed, now: Duration, list: &mut Vec<Condition>) {
    list.extend(site.slots.owners().iter().enumerate().filter_map(|(index, owner)| {
        let Owner::Port(name) = owner else { return None };
        let sample = observed.samples.get(PortSlot::from_index(index)?, DropReason::MtuExceeded);
        let (_, sample) = sample.filter(|(time, _)| now < *time + MTU_HOLD)?;
        too_long(site, site.ports.iter().find(|port| port.name == *name)?, sample)
    }));
}

/// Compares the present MTUs, so that the condition ends as soon as they are corrected.
fn too_long(site: &SiteView, port: &PortView, sample: &DropSample) -> Option<Condition> {
    let names =
        if port.members.is_empty() { std::slice::from_ref(&port.interface) } else { &port.members };
    let interfaces = &site.view.interfaces;
    let to = interfaces.iter().filter(|one| names.contains(&one.name)).min_by_key(|one| one.mtu)?;
    let from = interfaces.get(sample.interface.index())?;
    (from.mtu > to.mtu && sample.len > u32::from(to.mtu) + ETHERNET_HEADER_LEN).then(|| {
        let message = format!(
            "frames of {} bytes from {} (MTU {}) are dropped, because {} has an MTU of {}",
            sample.len, from.name, from.mtu, to.name, to.mtu
        );
        Condition::new(Reason::PortMtu, port.object().to_string(), message)
    })
}

/// Adds a condition for each port and bridge whose `macLimit` refuses MACs.
pub(super) fn macs(shared: &Shared, site: &SiteView, list: &mut Vec<Condition>) {
    let exceeded = shared.learning.lock().learner.exceeded_limits();
    let object = |scope| match scope {
        LimitScope::Port(slot) => Some(owner_text(site, site.slots.owners().get(slot.index())?)),
        LimitScope::Domain(fid) => {
            Some(format!("bridges/{}", site.numbering.domain_of(fid)?.0.owner()))
        }
    };
    // A transparent bridge has a learning domain for each VID.
    let objects: BTreeMap<String, u64> =
        exceeded.into_iter().filter_map(|(scope, limit)| Some((object(scope)?, limit))).collect();
    list.extend(objects.into_iter().map(|(object, limit)| {
        let message = format!("new MACs are not learned, because `macLimit` is {limit}");
        Condition::new(Reason::MacLimitReached, object, message)
    }));
}
