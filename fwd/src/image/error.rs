//! Errors from encoding tables into an image.

/// An error in encoding compiled tables into an image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImageError {
    /// The tables refer to an element that does not exist.
    #[error(
        "{object} refers to {target}, which the tables do not have: report it with the site file"
    )]
    Dangling {
        /// The object that holds the reference.
        object: String,
        /// The missing target.
        target: String,
    },
    /// There are more elements than their index type can address.
    #[error(
        "{count} {what} are more than the {limit} that a host can carry: split the site over several hosts"
    )]
    TooMany {
        /// The kind of element.
        what: &'static str,
        count: usize,
        limit: usize,
    },
}

/// Returns the error for a dangling reference from `object` to the element of kind `what` with ID `number`.
pub(super) fn dangling(
    object: impl Into<String>,
    what: &str,
    number: impl std::fmt::Display,
) -> ImageError {
    ImageError::Dangling { object: object.into(), target: format!("{what} {number}") }
}

/// Fails if `count` exceeds `limit`.
pub(super) fn check_limit(
    what: &'static str,
    count: usize,
    limit: usize,
) -> Result<(), ImageError> {
    if count > limit { Err(ImageError::TooMany { what, count, limit }) } else { Ok(()) }
}

/// Returns the error for a count that does not fit 16 bits.
pub(super) fn too_many(what: &'static str, count: usize) -> ImageError {
    ImageError::TooMany { what, count, limit: usize::from(u16::MAX) }
}

/// Converts a count to a 32-bit index.
pub(super) fn index_u32(what: &'static str, count: usize) -> Result<u32, ImageError> {
    u32::try_from(count).map_err(|_| ImageError::TooMany { what, count, limit: u32::MAX as usize })
}
