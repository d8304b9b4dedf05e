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

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check<T: std::fmt::Debug>(result: Result<T, BadField>, field: &str, why: &str) {
        let bad = result.unwrap_err();
        assert_eq!(bad.field, field);
        assert!(bad.description.contains(why), "{}", bad.description);
    }

    #[test]
    fn invalid_value_error_names_the_field_and_the_expectation() {
        check(name("mac.bridge", "a b"), "mac.bridge", "is not a name");
        check(name("mac.bridge", ""), "mac.bridge", "is not a name");
        check(port_name("port", "bridges/a"), "port", "is not a name");
        check(mac("mac.mac", "52:54"), "mac.mac", "is not a MAC address");
        check(mac("mac.mac", "ff:ff:ff:ff:ff:ff"), "mac.mac", "is a group address");
        check(mac("mac.mac", "00:00:00:00:00:00"), "mac.mac", "is not a unicast MAC address");
        check(ip("host.vtep[0]", "192.0.2"), "host.vtep[0]", "is not an IP address");
        check(vid("mac.vid", 0), "mac.vid", "expected 1 to 4094");
        check(vid("mac.vid", 4095), "mac.vid", "expected 1 to 4094");
        check(vid("mac.vid", u32::MAX), "mac.vid", "expected 1 to 4094");
        check(page_len("page_size", -1), "page_size", "expected 0 to 10000");
        check(request_id("request_id", &"x".repeat(65)), "request_id", "64");
    }

    #[test]
    fn unset_request_fields_yield_defaults_and_page_size_is_capped() {
        assert_eq!(optional_name("port", ""), Ok(None));
        assert_eq!(optional_vid("vid", None), Ok(None));
        assert_eq!(page_len("page_size", 0), Ok(PAGE_DEFAULT));
        assert_eq!(page_len("page_size", i32::MAX), Ok(PAGE_LIMIT));
        assert_eq!(request_id("request_id", ""), Ok(None));
    }

    #[test]
    fn a_peer_may_be_named_by_its_resource_name_or_its_port() {
        for text in ["gw-b", "hosts/gw-b", "tunnels/gw-b", "@gw-b"] {
            assert_eq!(peer_name("peer", text).unwrap().as_str(), "gw-b");
        }
        check(peer_name("peer", "trunks/t0"), "peer", "is not a name");
    }

    #[test]
    fn a_port_may_be_named_by_its_resource_name() {
        for text in ["t0", "trunks/t0", "accessPorts/t0"] {
            assert_eq!(port_name("port", text).unwrap().as_str(), "t0");
        }
        assert_eq!(port_name("port", "@gw-b").unwrap().peer(), Some("gw-b"));
        check(port_name("port", "@"), "port", "is not a name");
        check(port_name("port", "@trunks/t0"), "port", "is not a name");
    }
}
