//! The keys of a site file, as the model declares them.

use std::sync::LazyLock;

use bridge_model::site::{self, KeyInfo};

use super::{Category, Topic};

/// The top-level keys.
pub(super) static SECTIONS: LazyLock<Vec<KeyInfo>> = LazyLock::new(site::reference);

/// Flattens `keys` and their nested keys, pairing each with its dotted path, such as `stormControl.broadcast`.
pub(super) fn with_paths(keys: &[KeyInfo]) -> Vec<(String, &KeyInfo)> {
    let mut all = Vec::new();
    for key in keys {
        all.push((key.name.to_owned(), key));
        let inner = with_paths(&key.keys).into_iter();
        all.extend(inner.map(|(path, inner)| (format!("{}.{path}", key.name), inner)));
    }
    all
}

/// Returns a topic for each key of the site file.
pub(super) fn topics() -> impl Iterator<Item = Topic> {
    with_paths(&SECTIONS).into_iter().map(|(path, key)| Topic {
        holds: Some(key.holds),
        default: Some(key.default.as_deref().unwrap_or("required")),
        ..Topic::new(path, Category::SiteField, key.meaning)
    })
}
