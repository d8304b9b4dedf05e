//! Descriptions, labels and owners that users and tools attach to objects. Forwarding never reads them.

use std::collections::BTreeMap;

use super::{ObjectRef, Topology};
use crate::text::{Quoted, needs_escape};
use crate::types::Name;

/// The description, labels and owner of one object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// A free-text description; empty if there is none.
    pub description: String,
    /// The label values, keyed by label key. A value may be empty.
    pub labels: BTreeMap<String, String>,
    /// The tool or team that manages the object. Others need force to change it.
    pub owner: Option<Name>,
}

/// A description or label is past its limit, or a key is malformed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMetadata {
    /// The description is too long. Holds its length in bytes.
    #[error("the description has {0} bytes; at most {max} are allowed", max = Metadata::DESCRIPTION_BYTES_MAX)]
    DescriptionTooLong(usize),
    /// There are too many labels. Holds their number.
    #[error("there are {0} labels; at most {max} are allowed", max = Metadata::LABELS_MAX)]
    TooManyLabels(usize),
    /// A label key is malformed.
    #[error(
        "{} is not a label key: expected 1 to {max} bytes without `=`, `,` and control characters",
        Quoted(.0), max = Metadata::KEY_BYTES_MAX
    )]
    Key(String),
    /// A value is too long.
    #[error(
        "the value of label {} has {bytes} bytes; at most {max} are allowed",
        Quoted(.key), max = Metadata::VALUE_BYTES_MAX
    )]
    ValueTooLong {
        /// The label's key.
        key: String,
        /// The length of its value.
        bytes: usize,
    },
}

impl Metadata {
    /// The longest description, in bytes of UTF-8.
    pub const DESCRIPTION_BYTES_MAX: usize = 4096;
    /// Maximum number of labels on one object.
    pub const LABELS_MAX: usize = 64;
    /// The longest key of a label: room for a DNS name as prefix and 63 characters after it.
    pub const KEY_BYTES_MAX: usize = 320;
    /// The longest value of a label.
    pub const VALUE_BYTES_MAX: usize = 512;

    /// Whether there is no description, label or owner.
    pub fn is_empty(&self) -> bool {
        self.description.is_empty() && self.labels.is_empty() && self.owner.is_none()
    }

    /// Whether `text` can be a description.
    pub const fn check_description(text: &str) -> Result<(), InvalidMetadata> {
        if text.len() > Self::DESCRIPTION_BYTES_MAX {
            return Err(InvalidMetadata::DescriptionTooLong(text.len()));
        }
        Ok(())
    }

    /// Whether an object can have this many labels.
    pub const fn check_label_count(count: usize) -> Result<(), InvalidMetadata> {
        if count > Self::LABELS_MAX { Err(InvalidMetadata::TooManyLabels(count)) } else { Ok(()) }
    }

    /// Validates a label. Keys exclude `=` and `,`, which separate labels in tables and paths in update masks.
    pub fn check_label(key: &str, value: &str) -> Result<(), InvalidMetadata> {
        let is_forbidden = |c| matches!(c, '=' | ',') || needs_escape(c);
        if key.is_empty() || key.len() > Self::KEY_BYTES_MAX || key.contains(is_forbidden) {
            return Err(InvalidMetadata::Key(key.to_owned()));
        }
        if value.len() > Self::VALUE_BYTES_MAX {
            return Err(InvalidMetadata::ValueTooLong { key: key.to_owned(), bytes: value.len() });
        }
        Ok(())
    }
}

impl Topology {
    /// The owner of an object, if it exists and has one.
    pub fn owner_of(&self, object: &ObjectRef) -> Option<&Name> {
        self.metadata.get(object)?.owner.as_ref()
    }

    /// The objects that have an owner, each with its owner.
    pub fn owned(&self) -> impl Iterator<Item = (&ObjectRef, &Name)> {
        self.metadata.iter().filter_map(|(object, it)| Some((object, it.owner.as_ref()?)))
    }

    /// Whether any object has an owner.
    pub fn has_owners(&self) -> bool {
        self.owned().next().is_some()
    }
}
