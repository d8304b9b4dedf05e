//! Converts request fields to model values. An error names the path of the invalid field.

use std::net::IpAddr;

use bridge_model::text::Quoted;
use bridge_model::topology::Selector;
use bridge_model::types::{IndividualMac, MacAddr, Name, VlanId};

use crate::failure::BadField;

/// Maximum number of entries on one page of a listing.
pub const PAGE_LIMIT: usize = 10_000;

/// Default number of entries on one page.
pub const PAGE_DEFAULT: usize = 1000;

/// Maximum length of a request ID, in characters.
pub const REQUEST_ID_LIMIT: usize = 64;

/// Returns the error for an invalid value at `path`, with the reason `why`.
pub fn bad(path: &str, why: &impl ToString) -> BadField {
    BadField { field: path.to_owned(), description: why.to_string() }
}

/// Parses a name.
pub fn name(path: &str, text: &str) -> Result<Name, BadField> {
    text.parse().map_err(|why| bad(path, &why))
}

/// Parses a name, or returns `None` if `text` is empty.
pub fn optional_name(path: &str, text: &str) -> Result<Option<Name>, BadField> {
    if text.is_empty() { Ok(None) } else { name(path, text).map(Some) }
}

/// Parses a port name, also in the form of a resource name such as `trunks/t0`. `@gw-b` is the port of the host or
/// tunnel of that name.
pub fn port_name(path: &str, text: &str) -> Result<Name, BadField> {
    if let Some(peer) = text.strip_prefix('@') {
        return name(path, peer).map(|peer| Name::of_peer(&peer));
    }
    let last = text.strip_prefix("trunks/").or_else(|| text.strip_prefix("accessPorts/"));
    name(path, last.unwrap_or(text))
}

/// Parses the name of a tunnel peer: a host or tunnel name, a resource name such as `hosts/gw-b`, or a port name such
/// as `@gw-b`.
pub fn peer_name(path: &str, text: &str) -> Result<Name, BadField> {
    let prefixes = ["@", "hosts/", "tunnels/"];
    let last = prefixes.iter().find_map(|prefix| text.strip_prefix(prefix));
    name(path, last.unwrap_or(text))
}

/// Parses a unicast MAC address.
pub fn mac(path: &str, text: &str) -> Result<IndividualMac, BadField> {
    let mac: MacAddr = text.parse().map_err(|why| bad(path, &why))?;
    if mac.is_group() {
        let why = format!("{mac} is a group address: expected a unicast MAC address");
        return Err(bad(path, &why));
    }
    mac.try_into().map_err(|why| bad(path, &why))
}

/// Parses an IP address.
pub fn ip(path: &str, text: &str) -> Result<IpAddr, BadField> {
    let expected = "expected an address such as 192.0.2.1 or 2001:db8::1";
    let why = |_| bad(path, &format!("{} is not an IP address: {expected}", Quoted(text)));
    text.trim().parse().map_err(why)
}

/// Validates a VID.
pub fn vid(path: &str, raw: u32) -> Result<VlanId, BadField> {
    raw.try_into().map_err(|why| bad(path, &why))
}

/// Validates an optional VID.
pub fn optional_vid(path: &str, raw: Option<u32>) -> Result<Option<VlanId>, BadField> {
    raw.map(|raw| vid(path, raw)).transpose()
}

/// Parses a label selector. An empty one matches every object.
pub fn selector(path: &str, text: &str) -> Result<Selector, BadField> {
    if text.is_empty() {
        return Ok(Selector::default());
    }
    text.parse().map_err(|why| bad(path, &why))
}

/// Validates a page size. 0 means the default, and larger values are capped at [`PAGE_LIMIT`].
pub fn page_len(path: &str, raw: i32) -> Result<usize, BadField> {
    match usize::try_from(raw) {
        Ok(0) => Ok(PAGE_DEFAULT),
        Ok(wanted) => Ok(wanted.min(PAGE_LIMIT)),
        Err(_) => Err(bad(path, &format!("{raw} is not a page size: expected 0 to {PAGE_LIMIT}"))),
    }
}

/// Validates a request ID, or returns `None` if it is empty.
pub fn request_id<'a>(path: &str, text: &'a str) -> Result<Option<&'a str>, BadField> {
    if text.chars().count() > REQUEST_ID_LIMIT {
        return Err(bad(path, &format!("longer than {REQUEST_ID_LIMIT} characters")));
    }
    Ok(Some(text).filter(|text| !text.is_empty()))
}
