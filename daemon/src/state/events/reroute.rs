//! A takeover moves every MAC of a VLAN to another port without touching its entry. That is one event, and
//! becomes a move of a single MAC only when somebody asks for its history.

use std::sync::Arc;

use bridge_model::topology::{ObjectRef, VlanSet};
use bridge_model::types::Name;

use super::{Body, Cause, Detail, Entry, EventType, MacEvent, Place};

/// VLANs of a gateway bridge that this host reaches by another port than before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reroute {
    /// Their gateway bridge.
    pub gateway: Name,
    /// Their VIDs.
    pub vids: VlanSet,
    /// The port until now.
    pub from: Name,
    /// The port from now on.
    pub to: Name,
    /// The trunk or host of that port.
    pub to_object: ObjectRef,
}

impl Reroute {
    /// Where a MAC is afterwards that was at `place`, if this concerns it.
    fn apply(&self, place: &Place) -> Option<Place> {
        let is_concerned = place.segment.as_ref() == Some(&self.gateway)
            && place.port == self.from
            && place.vid.is_some_and(|vid| self.vids.contains(vid));
        is_concerned.then(|| Place {
            port: self.to.clone(),
            object: self.to_object.clone(),
            ..place.clone()
        })
    }
}

/// Of the events of one MAC and all reroutes: the events of the MAC, with a move for each reroute that took it along.
pub fn with_reroutes(mut entries: Vec<Entry>) -> Vec<Entry> {
    entries.sort_by_key(|entry| (entry.time, entry.order));
    let mut history = Vec::new();
    // The last event of each entry that the MAC has in the table.
    let mut present: Vec<MacEvent> = Vec::new();
    for entry in entries {
        match &entry.body {
            Body::Mac(event) => {
                present.retain(|last| event.places().all(|place| *place != *last.at));
                if event.stays() {
                    present.push(event.clone());
                }
                history.push(entry);
            }
            Body::Event(event) => {
                let Detail::Reroute(reroute) = &event.detail else { continue };
                for last in &mut present {
                    let Some(place) = reroute.apply(&last.at) else { continue };
                    last.moved_from = Some(std::mem::replace(&mut last.at, Arc::new(place)));
                    (last.what, last.cause) = (EventType::MacMoved, Cause::ForwarderChange);
                    history.push(Entry { body: Body::Mac(last.clone()), ..entry.clone() });
                }
            }
        }
    }
    history
}
