//! The text from which a revision was made.

use std::sync::Arc;

use bridge_model::topology::Topology;

/// A document that describes all objects without an owner.
#[derive(Clone, Debug)]
pub enum SiteSource {
    /// A client applied the text. It becomes the site file, unless the site has owners.
    Applied(Arc<str>),
    /// The text was read from the site file. It is never written, because the file may have been edited again.
    File(Arc<str>),
}

impl SiteSource {
    pub(super) fn text(&self) -> &str {
        let (Self::Applied(text) | Self::File(text)) = self;
        text
    }

    /// Whether the text, which resulted in `expected`, is the source of `site`. A controller's changes may overtake a
    /// reload.
    pub fn is_source_of(&self, expected: &Topology, site: &Topology) -> bool {
        match self {
            Self::Applied(_) => expected == site,
            Self::File(_) => expected.has_same_unowned(site),
        }
    }
}
