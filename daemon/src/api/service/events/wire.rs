//! Converts events and event filters to and from API messages.

use bridge_model::replicated::WallTime;
use bridge_model::text::Quoted;
use bridge_model::topology::ObjectRef;
use bridge_model::types::{IndividualMac, Name};
use proto::failure::BadField;
use proto::v1::condition::Severity as WireSeverity;
use proto::{field, v1};

use crate::state::conditions::Severity;
use crate::state::events::{
    Body, Detail, Entry, EventKind, EventType, Filter, MacEvent, MacLocation,
};
use crate::state::takeovers;
use crate::status::wire_severity;

pub(super) fn filter(wire: Option<&v1::EventFilter>) -> Result<Filter, BadField> {
    let Some(wire) = wire else { return Ok(Filter::default()) };
    let severity = match WireSeverity::try_from(wire.min_severity) {
        Ok(WireSeverity::Unspecified | WireSeverity::Info) => None,
        Ok(WireSeverity::Warning) => Some(Severity::Warning),
        Ok(WireSeverity::Error) => Some(Severity::Error),
        Err(_) => {
            let why = format!("{} is not a known severity", wire.min_severity);
            return Err(field::bad("filter.min_severity", &why));
        }
    };
    // A peer's port is named `@gw-b`, but its object is `hosts/gw-b`.
    let object = wire.object.strip_prefix('@').unwrap_or(&wire.object);
    let mac = (!wire.mac.is_empty()).then(|| field::mac("filter.mac", &wire.mac)).transpose()?;
    Ok(Filter {
        kinds: select_by_name("filter.kinds", &wire.kinds, EventKind::ALL, EventKind::name)?,
        actions: select_by_name(
            "filter.actions",
            &wire.actions,
            &EventType::actions(),
            |action| action,
        )?,
        severity,
        object: (!object.is_empty()).then(|| object.to_owned()),
        mac: mac.map(IndividualMac::get),
        bridge: None,
        vid: field::optional_vid("filter.vid", wire.vid)?,
        since: wire.since.map(wall_time),
        until: wire.until.map(wall_time),
    })
}

/// Returns the items of `all` that `words` name, without duplicates. Fails on an unknown word.
fn select_by_name<T: Copy>(
    path: &str,
    words: &[String],
    all: &[T],
    name: fn(T) -> &'static str,
) -> Result<Vec<T>, BadField> {
    let names: Vec<&str> = all.iter().copied().map(name).collect();
    if let Some(word) = words.iter().find(|word| !names.contains(&word.as_str())) {
        let why = format!("{} is not one of {}", Quoted(word), names.join(", "));
        return Err(field::bad(path, &why));
    }
    Ok(all.iter().copied().filter(|one| words.iter().any(|word| word == name(*one))).collect())
}

fn wall_time(time: pbjson_types::Timestamp) -> WallTime {
    let millis = time.seconds.saturating_mul(1000).saturating_add((time.nanos / 1_000_000).into());
    WallTime(u64::try_from(millis).unwrap_or(0))
}

pub(super) fn event(host: &Name, entry: &Entry) -> v1::Event {
    let common = |what: EventType, severity: Severity| v1::Event {
        time: Some(proto::replicated::timestamp(entry.time)),
        host: host.to_string(),
        kind: what.kind().name().to_owned(),
        action: what.action().to_owned(),
        severity: wire_severity(severity).into(),
        ..v1::Event::default()
    };
    match &entry.body {
        Body::Event(event) => {
            let mut wire = v1::Event {
                object: event.object.clone(),
                related: event.related.clone(),
                message: event.message.clone(),
                ..common(event.what, event.severity)
            };
            match &event.detail {
                Detail::None => {}
                Detail::Condition(reason) => reason.word().clone_into(&mut wire.condition),
                Detail::Takeover(takeover) => wire.takeover = Some(takeovers::to_wire(takeover)),
                Detail::Vids(vids) => wire.vids = proto::resource::ranges(vids),
                Detail::Reroute(reroute) => wire.vids = proto::resource::ranges(&reroute.vids),
            }
            wire
        }
        Body::Mac(event) => {
            let mut related: Vec<&ObjectRef> =
                event.locations().map(|location| &location.object).collect();
            related.dedup();
            v1::Event {
                object: event.at.bridge.to_string(),
                related: related.iter().map(ToString::to_string).collect(),
                message: event.to_string(),
                mac: Some(mac_change(event)),
                ..common(event.what, MacEvent::severity(event.what))
            }
        }
    }
}

fn mac_change(event: &MacEvent) -> v1::MacChange {
    let location = |location: &MacLocation| v1::MacPlace {
        port: location.port.to_string(),
        vid: location.vid.map(|vid| vid.get().into()),
    };
    let (from, to) = if event.is_present() {
        (event.moved_from.as_deref().map(location), Some(location(&event.at)))
    } else {
        (Some(location(&event.at)), None)
    };
    v1::MacChange {
        mac: event.mac.to_string(),
        bridge: event.at.bridge.id.clone(),
        from,
        to,
        cause: event.cause.word().to_owned(),
        why: event.cause.text().to_owned(),
    }
}
