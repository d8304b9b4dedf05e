//! Keeps the keys that an older client cannot see through its updates and documents.

use bridge_model::topology::{Kind, Object};

use super::{kind_of, mask, read};
use crate::release::Release;
use crate::v1;

/// A field of a spec that release 0.3.0 lacks.
#[derive(Clone, Copy, Debug)]
pub struct LaterKey {
    /// The kind of object that has it.
    pub kind: Kind,
    /// Its path in an update mask.
    pub path: &'static str,
    /// The first release that has it.
    pub since: Release,
}

/// Every such field. A test fails if one is missing.
pub const LATER_KEYS: &[LaterKey] = &[
    LaterKey { kind: Kind::GatewayBridge, path: "pseudowire", since: Release::V0_4 },
    LaterKey { kind: Kind::VlanLink, path: "source_guard", since: Release::V0_4 },
    LaterKey { kind: Kind::AccessPort, path: "source_guard", since: Release::V0_4 },
    LaterKey { kind: Kind::AccessPort, path: "isolated", since: Release::V0_4 },
    LaterKey { kind: Kind::Tunnel, path: "vnis", since: Release::V0_5 },
    LaterKey { kind: Kind::Tunnel, path: "admin", since: Release::V0_6 },
    LaterKey { kind: Kind::TunnelZone, path: "address_routes", since: Release::V0_6 },
];

/// The paths of the fields of `resource` that a client of this release may not know.
pub fn unseen_keys(
    resource: &v1::Resource,
    client: Release,
) -> impl Iterator<Item = &'static str> + use<> {
    let kind = resource.spec.as_ref().map(|spec| kind_of(spec).0);
    LATER_KEYS
        .iter()
        .filter(move |key| Some(key.kind) == kind && key.since > client)
        .map(|key| key.path)
}

/// Gives `updated` the values that `current` has for the unseen keys, unless the update sets such a key or its `mask`
/// names it. Returns the paths of the keys that would otherwise have been cleared.
pub fn keep_unseen_keys(
    current: &v1::Resource,
    updated: &mut v1::Resource,
    mask: &[String],
    client: Release,
) -> Vec<&'static str> {
    keep(current, updated, client, |updated, path| {
        mask::is_set(updated, path) || mask::is_named(updated, path, mask)
    })
}

/// Like [`keep_unseen_keys`], for an object of a site document. `is_written` tells whether the document gives the
/// object a key; it is asked only if that makes a difference.
pub fn keep_unwritten_keys(
    current: &Object,
    written: &mut Object,
    client: Release,
    is_written: impl Fn(&str) -> bool,
) -> Vec<&'static str> {
    let mut updated = v1::Resource::from(&*written);
    let kept = keep(&current.into(), &mut updated, client, |_, path| is_written(&site_key(path)));
    let Some(whole) = kept.first().and_then(|_| read("", &updated).ok()) else { return Vec::new() };
    *written = whole;
    kept
}

/// The key of the site file for a field: `sourceGuard` for `source_guard`.
fn site_key(path: &str) -> String {
    let mut words = path.split('_');
    let mut key = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        key.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        key.extend(letters);
    }
    key
}

fn keep(
    current: &v1::Resource,
    updated: &mut v1::Resource,
    client: Release,
    is_given: impl Fn(&v1::Resource, &str) -> bool,
) -> Vec<&'static str> {
    let mut kept = Vec::new();
    for path in unseen_keys(updated, client) {
        let Some(whole) = mask::restore(updated, current, path) else { continue };
        if read("", &whole).ok() != read("", updated).ok() && !is_given(updated, path) {
            kept.push(path);
            *updated = whole;
        }
    }
    kept
}
