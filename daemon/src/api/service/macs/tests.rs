use super::*;
use crate::state::testing::shared;

/// Three bridges with one port each. The second bridge's MAC sorts before those of the first.
const SITE: &str = "\
hosts: [{name: gw-a}]
bridges: [{name: a}, {name: b}, {name: raw, transparent: true}]
accessPorts:
  - {name: p1, bridge: a, host: gw-a, interface: vm1}
  - {name: p2, bridge: b, host: gw-a, interface: vm2}
  - {name: p3, bridge: raw, host: gw-a, interface: vm3}
staticMacs:
  - {bridge: a, mac: \"52:54:00:00:00:0a\", port: p1}
  - {bridge: a, mac: \"52:54:00:00:00:0b\", port: p1}
  - {bridge: b, mac: \"52:54:00:00:00:01\", port: p2}
  - {bridge: raw, mac: \"52:54:00:00:00:01\", port: p3, payloadVid: 7}
  - {bridge: raw, mac: \"52:54:00:00:00:02\", port: p3}
";

const EXPECTED: [&str; 5] = [
    "a 52:54:00:00:00:0a None",
    "a 52:54:00:00:00:0b None",
    "b 52:54:00:00:00:01 None",
    "raw 52:54:00:00:00:02 None",
    "raw 52:54:00:00:00:01 Some(7)",
];

fn host() -> Shared {
    shared(SITE, &["vm1", "vm2", "vm3"])
}

fn page(shared: &Shared, page_size: i32, page_token: &str) -> (Vec<String>, String) {
    let page_token = page_token.to_owned();
    let request = v1::ListMacsRequest { page_size, page_token, ..Default::default() };
    let page = list(shared, &request).unwrap();
    assert_eq!(page.total_size, 5);
    let line = |mac: &v1::Mac| format!("{} {} {:?}", mac.bridge, mac.mac, mac.payload_vid);
    (page.macs.iter().map(line).collect(), page.next_page_token)
}

#[test]
fn pages_of_any_size_list_every_mac_in_order() {
    let shared = host();
    for page_size in 1..=6 {
        let mut seen = Vec::new();
        let mut token = String::new();
        loop {
            let (lines, next) = page(&shared, page_size, &token);
            assert!(lines.len() <= usize::try_from(page_size).unwrap());
            seen.extend(lines);
            token = next;
            if token.is_empty() {
                break;
            }
        }
        assert_eq!(seen, EXPECTED, "pages of {page_size}");
    }
}

#[test]
fn page_token_stays_valid_after_its_entry_or_bridge_is_removed() {
    let shared = host();

    assert_eq!(page(&shared, 9, "macs:a/0/52540000000a").0, EXPECTED[1..]);
    assert_eq!(page(&shared, 9, "macs:a/0/525400000000").0, EXPECTED);
    assert_eq!(page(&shared, 9, "macs:aa/0/ffffffffffff").0, EXPECTED[2..]);
    assert_eq!(page(&shared, 9, "macs:A/0/0").0, EXPECTED);
    assert_eq!(page(&shared, 9, "macs:raw/6/0").0, EXPECTED[4..]);
    assert_eq!(page(&shared, 9, "macs:z/0/0").0, [""; 0]);
}

#[test]
fn malformed_page_token_is_rejected() {
    for token in ["x", "macs:", "macs:a", "macs:a/x/0", "macs:a/0/x", "bridges:a/0/0"] {
        let request = v1::ListMacsRequest { page_token: token.into(), ..Default::default() };
        let failure = list(&host(), &request).unwrap_err();
        assert_eq!(failure.fields[0].field, "page_token", "{token}");
    }
}

#[test]
fn delete_mac_filters_by_bridge_and_payload_vid() {
    let shared = host();
    let named = |bridge: &str, mac: &str, vid| {
        let (bridge, mac) = (bridge.to_owned(), mac.to_owned());
        let request = v1::DeleteMacRequest { bridge, mac, vid, ..Default::default() };
        delete_targets(&shared, &request).unwrap().statics.len()
    };

    assert_eq!(named("raw", "52:54:00:00:00:01", Some(7)), 1);
    assert_eq!(named("raw", "52:54:00:00:00:01", Some(8)), 0);
    assert_eq!(named("raw", "52:54:00:00:00:01", None), 1);
    assert_eq!(named("a", "52:54:00:00:00:0a", None), 1);
    assert_eq!(named("b", "52:54:00:00:00:0a", None), 0);
}
