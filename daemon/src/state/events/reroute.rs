//! Reroute events: a takeover moves every MAC of a VLAN to another port without changing its table entry. The takeover
//! is logged as one event, and expanded to a per-MAC move only when a MAC's history is requested.

use std::sync::Arc;

use bridge_model::topology::{ObjectRef, VlanSet};
use bridge_model::types::Name;

use super::{Body, Cause, Detail, Entry, EventType, MacEvent, MacLocation};

/// VLANs of a gateway bridge that this host reaches through a different port than before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reroute {
    pub gateway: Name,
    pub vids: VlanSet,
    /// The previous port.
    pub from: Name,
    /// The new port.
    pub to: Name,
    /// The trunk or host of the new port.
    pub to_object: ObjectRef,
}

impl Reroute {
    /// Returns the new location of a MAC at `location`, if this reroute affects it.
    fn apply(&self, location: &MacLocation) -> Option<MacLocation> {
        let is_concerned = location.segment.as_ref() == Some(&self.gateway)
            && location.port == self.from
            && location.vid.is_some_and(|vid| self.vids.contains(vid));
        is_concerned.then(|| MacLocation {
            port: self.to.clone(),
            object: self.to_object.clone(),
            ..location.clone()
        })
    }
}

/// Merges one MAC's events with all reroutes. Returns the MAC's events, plus a move for each reroute that affected it.
pub fn with_reroutes(mut entries: Vec<Entry>) -> Vec<Entry> {
    entries.sort_by_key(|entry| (entry.time, entry.order));
    let mut history = Vec::new();
    // The latest event for each table entry that the MAC currently has.
    let mut present: Vec<MacEvent> = Vec::new();
    for entry in entries {
        match &entry.body {
            Body::Mac(event) => {
                present.retain(|last| event.locations().all(|location| *location != *last.at));
                if event.is_present() {
                    present.push(event.clone());
                }
                history.push(entry);
            }
            Body::Event(event) => {
                let Detail::Reroute(reroute) = &event.detail else { continue };
                for last in &mut present {
                    let Some(location) = reroute.apply(&last.at) else { continue };
                    last.moved_from = Some(std::mem::replace(&mut last.at, Arc::new(location)));
                    (last.what, last.cause) = (EventType::MacMoved, Cause::ForwarderChange);
                    history.push(Entry { body: Body::Mac(last.clone()), ..entry.clone() });
                }
            }
        }
    }
    history
}
