//! Converts source guards to and from protobuf.

use bridge_model::topology::SourceGuard;

use crate::failure::BadField;
use crate::field::bad;
use crate::v1;

pub(super) fn write(guard: &SourceGuard) -> v1::SourceGuard {
    v1::SourceGuard {
        addresses: guard.addresses.iter().map(SourceGuard::format_item).collect(),
        dhcp_server: guard.dhcp_server,
        router_advertisements: guard.router_advertisements,
    }
}

/// Reads the field `source_guard` of the message at `path`.
pub(super) fn read(
    path: &str,
    guard: Option<&v1::SourceGuard>,
) -> Result<Option<SourceGuard>, BadField> {
    let Some(guard) = guard else { return Ok(None) };
    let items: Result<_, _> =
        guard.addresses.iter().map(|text| SourceGuard::parse_item(text)).collect();
    let addresses = items.and_then(SourceGuard::join_items).map_err(|why| {
        bad(&format!("{path}.source_guard.addresses"), &format!("{why}: {}", why.remedy()))
    })?;
    Ok(Some(SourceGuard {
        addresses,
        dhcp_server: guard.dhcp_server,
        router_advertisements: guard.router_advertisements,
    }))
}
