//! Checks the figures in docs/reference/limits.md against the constants that enforce them.

use bridge_model::compile::{HostView, Numbering};
use bridge_model::lacp::MAX_NODE;
use bridge_model::preflight::capacity::{
    CARRIED_LINKS, COUNT_LIMITS, DOCUMENT_BYTES, DOCUMENT_VALUES, OBJECT_BYTES,
};
use bridge_model::topology::{Route, Seed, Topology};
use bridge_model::types::{BridgePortId, Name, SegmentId};
use cluster_raft::transport::{ENTRY_BYTES, MESSAGE_BYTES};
use proto::{failure, field, limits};

/// For each private constant: the start of its table row, its source file and its name.
const PRIVATE: &[[&str; 3]] = &[
    ["nesting of a site", "bridge-model/src/site/node/builder.rs", "DEPTH_MAX"],
    ["nesting of a site", "cluster/src/api/rest/body/screen.rs", "DEPTH_MAX"],
    ["keys, values and", "bridge-model/src/site/node/builder.rs", "VALUES_MAX"],
    ["items of one list", "bridge-model/src/site/node/builder.rs", "ITEMS_MAX"],
    ["text that the aliases", "bridge-model/src/site/node/builder.rs", "ALIASED_MIB_MAX"],
    ["key of a site", "bridge-model/src/site/node/builder.rs", "KEY_BYTES_MAX"],
    ["`vlans` of a site", "bridge-model/src/site/vlans.rs", "EXPANDED_BYTES_MAX"],
    ["VLANs of an imported", "bridge-model/src/site/vlan_table/mod.rs", "VLANS_MAX"],
    ["JSON objects in", "cluster/src/api/rest/body.rs", "OBJECTS_MAX"],
    ["JSON values in", "cluster/src/api/rest/body/screen.rs", "VALUES_MAX"],
    ["node file", "pmd-config/src/node/mod.rs", "MAX_BYTES"],
    ["mistakes that are printed", "bridge-model/src/site/error.rs", "SHOWN_MAX"],
    ["text repeated", "bridge-model/text/src/lib.rs", "QUOTE_CHARS_MAX"],
    ["text repeated", "bridge-model/text/src/excerpt.rs", "WINDOW_CHARS"],
    ["interfaces", "bridge-model/src/topology/pseudowire.rs", "FIRST_INTERFACE"],
    ["LAGs", "bridge-model/src/compile/input/host_view.rs", "LAGS_MAX"],
    ["of these, DPDK ports", "pmd-config/src/node/mod.rs", "MAX_ETHDEVS"],
    ["workers", "pmd-config/src/node/mod.rs", "MAX_WORKERS"],
    ["tunnel peers", "fwd/src/image/build.rs", "MAX_PEERS"],
    ["the same over all bridges", "fwd/src/image/class.rs", "FIRST_LIMIT"],
    ["addresses for ARP", "bridge-model/protocols/src/suppression/mod.rs", "CAPACITY"],
    ["addresses for ARP", "bridge-model/protocols/src/suppression/mod.rs", "CAPACITY_OF_DOMAIN"],
    ["[events]", "daemon/src/state/events/log.rs", "KEPT"],
    ["events about MACs", "daemon/src/state/events/log.rs", "MOVES_KEPT"],
    ["events about MACs", "daemon/src/state/events/log.rs", "MACS_KEPT"],
    ["changes of MACs", "daemon/src/drivers/events/mod.rs", "HISTORY"],
    ["message of an event", "daemon/src/state/events/mod.rs", "MESSAGE_MAX"],
    ["LLDP neighbours", "daemon/src/state/lldp.rs", "LIMIT"],
    ["[captures]", "fwd/src/capture/mod.rs", "CAPTURES"],
    ["ports and interfaces that", "daemon/src/api/service/capture/request.rs", "MAX_PORTS"],
    ["filter of a capture", "daemon/src/api/service/capture/request.rs", "FILTER_BYTES"],
    ["filter of a capture", "bridge-model/wire/src/filter.rs", "MAX_INSTRUCTIONS"],
    ["frames that wait for the", "daemon/src/api/service/capture/session.rs", "RING_BYTES"],
    ["time for the reader", "daemon/src/api/service/capture/session.rs", "LINGER"],
    ["changes in one `BatchChange`", "cluster/src/api/config/draft.rs", "STEP_LIMIT"],
    ["revisions on a page", "cluster/src/api/config/read.rs", "REVISIONS_LIMIT"],
    ["headers of a request", "cluster/src/api/server.rs", "HEADERS"],
    ["time until an answer", "cluster/src/api/front.rs", "REQUEST_TIMEOUT"],
    ["large requests that arrive", "cluster/src/intake/budget.rs", "BUFFERED_BYTES"],
    ["large requests that are handled", "cluster/src/intake/budget.rs", "HANDLED_BYTES"],
    ["documents that are parsed", "cluster/src/api/config/mod.rs", "PARSERS"],
    ["a snapshot or a message", "cluster/src/intake/footprint.rs", "DECODED_STATE_BYTES"],
    [
        "requests for [other hosts](../operate/monitoring.md#other-hosts) at once",
        "cluster/src/api/relay.rs",
        "MAX_RELAYED_CALLS_PER_MEMBER",
    ],
    [
        "requests for [other hosts](../operate/monitoring.md#other-hosts) at once",
        "cluster/src/api/relay.rs",
        "MAX_RELAYED_CALLS",
    ],
    [
        "requests for [other hosts](../operate/monitoring.md#other-hosts) at once",
        "cluster/src/api/relay/local.rs",
        "MAX_SERVED_CALLS",
    ],
    ["captures of other hosts", "cluster/src/api/relay.rs", "MAX_RELAYED_STREAMS"],
    ["rate of a capture", "cluster/src/api/relay/local.rs", "STREAM_RATE"],
    ["TLS handshakes", "cluster/security/src/accept.rs", "HANDSHAKES"],
    ["TLS handshakes", "cluster/security/src/accept.rs", "HANDSHAKE_LIMIT"],
    ["changes waiting", "daemon/src/control/handle.rs", "QUEUE_LEN"],
    ["duration of a remote watch", "cluster/src/api/config/watch.rs", "MAX_REMOTE_DURATION"],
    ["connections for metrics", "cluster/src/metrics/server.rs", "CONNECTIONS"],
    ["connections for metrics", "cluster/src/metrics/server.rs", "CONNECTION_LIMIT"],
    ["request for metrics", "cluster/src/metrics/server.rs", "REQUEST_BYTES"],
    ["request for metrics", "cluster/src/metrics/server.rs", "REQUEST_LIMIT"],
    ["scrapes that are", "cluster/src/metrics/server.rs", "MAX_SCRAPES"],
    ["objects of one code", "daemon/src/api/metrics/conditions.rs", "OBJECTS_PER_CODE"],
    ["log entry", "cluster/raft/src/node/entry_size.rs", "V1_ENTRY_BYTES"],
    ["connections between members", "cluster/src/transport/slots.rs", "MEMBERS"],
    ["revisions in the history", "bridge-model/src/replicated/history.rs", "MAX_RECORDS"],
    ["object changes in the history", "bridge-model/src/replicated/history.rs", "MAX_CHANGES"],
    ["remembered request ids", "bridge-model/src/replicated/requests.rs", "MAX_REQUESTS"],
];

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{}/../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// Reads a constant's value from its source file. Supports a number, a product or a shift, also inside
/// `Duration::from_secs`.
fn constant(path: &str, name: &str) -> usize {
    let source = read(path);
    let found = source.split_once(&format!("const {name}:"));
    let (_, rest) = found.unwrap_or_else(|| panic!("{path} has no {name}"));
    let expression = rest.split(['=', ';']).nth(1).unwrap().replace("Duration::from_secs", "");
    let expression = expression.replace([' ', '_', '(', ')'], "");
    let number = |text: &str| match text.strip_prefix("0x") {
        Some(hex) => usize::from_str_radix(hex, 16).unwrap(),
        None => text.parse().unwrap_or_else(|_| panic!("{name} is no plain number: {expression}")),
    };
    let (product, shift) = expression.split_once("<<").unwrap_or((&expression, "0"));
    product.split('*').map(number).product::<usize>() << number(shift)
}

/// The numbers in the value column of a row, each as written and multiplied by its unit.
fn figures(page: &str, row: &str) -> Vec<usize> {
    let line = page.lines().find(|line| line.starts_with(&format!("| {row}")));
    let cell = line.and_then(|line| line.split('|').nth(2)).unwrap_or_default();
    let cell = cell.replace([',', ';'], "");
    let words: Vec<&str> = cell.split_whitespace().chain([""]).collect();
    let with_unit = |pair: &[&str]| {
        let number: usize = pair[0].parse().ok()?;
        let unit = match pair[1] {
            "KiB" => 1 << 10,
            "MiB" => 1 << 20,
            "hour" => 3600,
            _ => 1,
        };
        Some([number, number * unit])
    };
    words.windows(2).filter_map(with_unit).flatten().collect()
}

#[test]
fn documented_limits_match_the_constants() {
    let public = [
        ("site document", DOCUMENT_BYTES),
        ("the site as", DOCUMENT_BYTES),
        ("the site as", DOCUMENT_VALUES),
        ("keys, values and", DOCUMENT_VALUES),
        ("one object", OBJECT_BYTES),
        ("name", Name::MAX_LEN),
        ("mistakes that are collected", Topology::ERRORS_MAX),
        ("mistakes that are printed", failure::VIOLATION_LIMIT),
        ("mistakes that are printed", failure::MESSAGE_LIMIT),
        ("VLAN links of one bridge", SegmentId::MAX.0.into()),
        ("pairs of a VLAN link", CARRIED_LINKS),
        ("the same over all bridges", HostView::BRIDGE_PORTS_MAX),
        ("hosts of one LAG", usize::from(MAX_NODE) + 1),
        ("`addresses` of one", Seed::ADDRESSES_MAX),
        ("next hops", Route::MAX_NEXT_HOPS),
        ("transparent bridges", Numbering::TRANSPARENT_BRIDGES_MAX.into()),
        ("bridges and transit", Numbering::BRIDGES_MAX.into()),
        ("ports, VLAN links and", BridgePortId::MAX.0.into()),
        ("Apply request", limits::APPLY_REQUEST_BYTES),
        ("any other request", limits::REQUEST_BYTES),
        ("a gRPC request, decoded", limits::DECODED_REQUEST_BYTES),
        ("gRPC answer", limits::ANSWER_BYTES),
        ("gRPC answer", limits::LARGEST_ANSWER_BYTES),
        ("request for another host", limits::RELAYED_REQUEST_BYTES),
        ("answer of another host", limits::RELAYED_ANSWER_BYTES),
        ("time for another host", limits::RELAY_TIME.as_secs().try_into().unwrap()),
        ("request id", field::REQUEST_ID_LIMIT),
        ("entries on a page", field::PAGE_LIMIT),
        ("watches", limits::WATCHES),
        ("one `WaitReady`", limits::WAIT_LINKS),
        ("one `WaitReady`", limits::WAIT_LONGEST.as_secs().try_into().unwrap()),
        ("connections of one listener", limits::CONNECTIONS),
        ("requests of one connection", limits::STREAMS as usize),
        ("snapshot", limits::SNAPSHOT_BYTES),
        ("log entry", ENTRY_BYTES),
        ("message between members", MESSAGE_BYTES),
    ];
    let private = PRIVATE.iter().map(|[row, path, name]| (*row, constant(path, name)));
    let named = public.into_iter().chain(private).map(|(row, value)| (row.to_owned(), value));
    let counts = COUNT_LIMITS.iter().map(|of| (format!("`{}`", of.kind.collection()), of.limit));
    let page = read("docs/reference/limits.md");

    let wrong: Vec<_> =
        named.chain(counts).filter(|(row, value)| !figures(&page, row).contains(value)).collect();

    assert_eq!(wrong, []);
}
