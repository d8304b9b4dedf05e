//! Reading single fields of requests.

use proto::failure::BadField;
use proto::field::*;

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
