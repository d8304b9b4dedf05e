//! Keeps the keys that an older client cannot see, through its documents and with a note.

use std::cell::LazyCell;

use bridge_model::site;
use bridge_model::text::abridge;
use bridge_model::topology::{ObjectRef, Topology};
use proto::release::Release;
use proto::resource::{self, LATER_KEYS};

/// Maximum number of objects that a note names.
const LISTED_MAX: usize = 5;

/// The objects that keep keys which their client has left out, each with those keys.
#[derive(Debug, Default)]
pub(super) struct KeptKeys(pub(super) Vec<(ObjectRef, Vec<&'static str>)>);

impl KeptKeys {
    /// Gives the objects of `document`, which was read from `text`, the unseen keys that they have in `current` and
    /// that the text does not name.
    pub(super) fn of_document(
        document: &mut Topology,
        text: &str,
        current: &Topology,
        client: Release,
    ) -> Self {
        let written = LazyCell::new(|| {
            site::written_keys(text, &current.gateway_bridges.keys().cloned().collect::<Vec<_>>())
        });
        let mut kept = Self::default();
        for name in at_risk(document, client).collect::<Vec<_>>() {
            let sides = current.object(&name).zip(document.object(&name));
            let Some((old, mut new)) = sides.filter(|(old, new)| old.bare() != new.bare()) else {
                continue;
            };
            let is_written = |key: &str| written.get(&name).is_some_and(|keys| keys.contains(key));
            let keys = resource::keep_unwritten_keys(&old, &mut new, client, is_written);
            if !keys.is_empty() {
                document.put(new);
                kept.0.push((name, keys));
            }
        }
        kept
    }

    /// Says which keys were kept. `other_way` is how this request can clear one.
    pub(super) fn note(&self, other_way: &str) -> Option<String> {
        let kept =
            self.0.iter().map(|(object, keys)| format!("{} of {object}", keys.join(" and ")));
        (!self.0.is_empty()).then(|| {
            format!(
                "these keys stay, because the client may not know them: {}. To clear one, use a newer \
                 `sluice`, or {other_way}",
                abridge(kept, LISTED_MAX)
            )
        })
    }
}

/// The objects of a document whose kind has keys that the client may not know.
pub(super) fn at_risk(document: &Topology, client: Release) -> impl Iterator<Item = ObjectRef> {
    document.objects().filter(move |object| {
        LATER_KEYS.iter().any(|key| key.kind == object.kind && key.since > client)
    })
}
