//! Filters for reading the event log.

use bridge_model::replicated::WallTime;
use bridge_model::topology::ObjectRef;
use bridge_model::types::{MacAddr, Name, VlanId};

use super::{Body, Detail, Entry, Event, EventKind, EventType, Lane, MacEvent};
use crate::state::conditions::Severity;

/// Selects events. All fields that are set must match.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only these kinds.
    pub kinds: Vec<EventKind>,
    /// Only these actions.
    pub actions: Vec<&'static str>,
    /// Only events of at least this severity.
    pub severity: Option<Severity>,
    /// Only events that concern this object, given as `KIND/NAME`, or as a bare name that matches any kind.
    pub object: Option<String>,
    /// Only changes of this MAC.
    pub mac: Option<MacAddr>,
    /// Restricts MAC events to this bridge.
    pub bridge: Option<Name>,
    /// Only events that concern this VID.
    pub vid: Option<VlanId>,
    /// Only events at or after this time.
    pub since: Option<WallTime>,
    /// Only events before this time.
    pub until: Option<WallTime>,
}

impl Filter {
    /// Whether any event of `lane` can match. Losses in other lanes are not reported to the reader.
    pub(super) fn matches_lane(&self, lane: Lane) -> bool {
        EventType::ALL.iter().any(|what| Lane::of(*what) == lane && self.matches_type(*what))
    }

    fn matches_type(&self, what: EventType) -> bool {
        let kind = what.kind();
        let has_vids = matches!(kind, EventKind::Takeover | EventKind::Forwarding | EventKind::Mac);
        (self.kinds.is_empty() || self.kinds.contains(&kind))
            && (self.actions.is_empty() || self.actions.contains(&what.action()))
            && (self.vid.is_none() || has_vids)
            && if kind == EventKind::Mac {
                self.severity.is_none_or(|min| MacEvent::severity(what) >= min)
            } else {
                self.mac.is_none()
            }
    }

    pub(super) fn matches(&self, entry: &Entry) -> bool {
        self.since.is_none_or(|since| entry.time >= since)
            && self.until.is_none_or(|until| entry.time < until)
            && match &entry.body {
                Body::Event(event) => self.matches_event(event),
                Body::Mac(event) => self.matches_mac(event),
            }
    }

    fn matches_event(&self, event: &Event) -> bool {
        let has_vid = |vid| match &event.detail {
            Detail::Takeover(takeover) => takeover.vids.contains(vid),
            Detail::Vids(vids) => vids.contains(vid),
            Detail::Reroute(reroute) => reroute.vids.contains(vid),
            Detail::None | Detail::Condition(_) => false,
        };
        let concerns = |wanted: &str| {
            [&event.object].into_iter().chain(&event.related).any(|name| {
                name == wanted || name.split_once('/').is_some_and(|(_, id)| id == wanted)
            })
        };
        self.matches_type(event.what)
            && self.severity.is_none_or(|min| event.severity >= min)
            && self.vid.is_none_or(has_vid)
            && self.object.as_deref().is_none_or(concerns)
    }

    fn matches_mac(&self, event: &MacEvent) -> bool {
        let concerns = |wanted: &str| {
            is_named(&event.at.bridge, wanted)
                || event.locations().any(|location| is_named(&location.object, wanted))
        };
        self.mac.is_none_or(|mac| mac == event.mac)
            && self.matches_type(event.what)
            && self.bridge.as_ref().is_none_or(|bridge| bridge.as_str() == event.at.bridge.id)
            && (self.vid.is_none() || event.locations().any(|location| location.vid == self.vid))
            && self.object.as_deref().is_none_or(concerns)
    }
}

fn is_named(object: &ObjectRef, wanted: &str) -> bool {
    match wanted.split_once('/') {
        Some((collection, id)) => object.kind.collection() == collection && object.id == id,
        None => object.id == wanted,
    }
}
