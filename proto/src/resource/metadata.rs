//! The description, labels and owner of a resource.

use bridge_model::topology::Metadata;

use crate::failure::BadField;
use crate::field::{bad, optional_name};
use crate::v1;

/// Validates and returns a resource's description, labels and owner.
pub(super) fn read(path: &str, resource: &v1::Resource) -> Result<Metadata, BadField> {
    let v1::Resource { description, labels, owner, .. } = resource;
    Metadata::check_description(description)
        .map_err(|why| bad(&format!("{path}.description"), &why))?;
    Metadata::check_label_count(labels.len())
        .and_then(|()| labels.iter().try_for_each(|(key, value)| Metadata::check_label(key, value)))
        .map_err(|why| bad(&format!("{path}.labels"), &why))?;
    let owner = optional_name(&format!("{path}.owner"), owner)?;
    Ok(Metadata { description: description.clone(), labels: labels.clone(), owner })
}

/// Whether a path of an update mask is `description`, `owner`, `labels` or `labels.KEY`.
pub(super) fn is_path(path: &str) -> bool {
    matches!(path, "description" | "owner" | "labels") || path.starts_with("labels.")
}

/// Copies the metadata that `path` names from `update`. A label that `update` lacks is removed.
pub(super) fn merge(merged: &mut v1::Resource, update: &v1::Resource, path: &str) {
    if matches!(path, "description" | "*") {
        merged.description.clone_from(&update.description);
    }
    if matches!(path, "owner" | "*") {
        merged.owner.clone_from(&update.owner);
    }
    if matches!(path, "labels" | "*") {
        merged.labels.clone_from(&update.labels);
    }
    if let Some(key) = path.strip_prefix("labels.") {
        // Field masks put a key with dots between backticks.
        let key = key.strip_prefix('`').and_then(|key| key.strip_suffix('`')).unwrap_or(key);
        match update.labels.get(key) {
            Some(value) => merged.labels.insert(key.to_owned(), value.clone()),
            None => merged.labels.remove(key),
        };
    }
}
