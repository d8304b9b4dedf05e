//! Conversions between model values and API messages that only this crate needs.

use std::time::Duration;

use bridge_model::types::Revision;
use proto::failure::BadField;
use proto::field::bad;

/// Converts a duration to its protobuf form.
pub(super) fn duration(value: Duration) -> pbjson_types::Duration {
    pbjson_types::Duration {
        seconds: i64::try_from(value.as_secs()).unwrap_or(i64::MAX),
        nanos: i32::try_from(value.subsec_nanos()).unwrap_or(0),
    }
}

/// Converts a protobuf duration from a request. `path` names the field in errors.
pub(super) fn parse_duration(
    path: &str,
    value: &pbjson_types::Duration,
) -> Result<Duration, BadField> {
    let whole = u64::try_from(value.seconds);
    let (Ok(seconds), Ok(nanos)) = (whole, u32::try_from(value.nanos)) else {
        return Err(bad(path, &"a negative duration"));
    };
    Duration::from_secs(seconds)
        .checked_add(Duration::from_nanos(nanos.into()))
        .ok_or_else(|| bad(path, &"too long"))
}

/// Converts a revision number from a request, where 0 means none.
pub(super) fn revision(raw: u64) -> Option<Revision> {
    Some(Revision(raw)).filter(|revision| revision.0 != 0)
}
