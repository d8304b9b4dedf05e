//! An object together with its description, labels and owner.

use super::{Metadata, Object};
use crate::types::Name;

/// An object with non-empty metadata. Only [`Object::with_metadata`] creates one, so the inner object is never
/// annotated itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Annotated {
    object: Object,
    metadata: Metadata,
}

impl Annotated {
    /// The object without its metadata.
    pub const fn object(&self) -> &Object {
        &self.object
    }
}

impl Object {
    /// Returns this object with its metadata replaced.
    #[must_use]
    pub fn with_metadata(self, metadata: Metadata) -> Self {
        let (object, _) = self.into_parts();
        if metadata.is_empty() {
            return object;
        }
        Self::Annotated(Box::new(Annotated { object, metadata }))
    }

    /// The object's description, labels and owner, if it has any.
    pub fn metadata(&self) -> Option<&Metadata> {
        match self {
            Self::Annotated(annotated) => Some(&annotated.metadata),
            _ => None,
        }
    }

    /// The object's owner, if it has one.
    pub fn owner(&self) -> Option<&Name> {
        self.metadata()?.owner.as_ref()
    }

    /// The object without its metadata. Never [`Object::Annotated`].
    pub fn bare(&self) -> &Self {
        match self {
            Self::Annotated(annotated) => &annotated.object,
            bare => bare,
        }
    }

    pub(crate) fn into_parts(self) -> (Self, Metadata) {
        match self {
            Self::Annotated(annotated) => (annotated.object, annotated.metadata),
            bare => (bare, Metadata::default()),
        }
    }
}
