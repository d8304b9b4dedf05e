//! Tests of the properties of the generated code that clients rely on.

use prost::Message as _;
use proto::v1;

#[test]
fn in_json_64_bit_numbers_are_strings_and_names_are_camel_case() {
    let line = v1::AccountingLine { received: u64::MAX, difference: -1, ..Default::default() };
    let accounting = v1::Accounting { total: Some(line), ..Default::default() };

    let json = serde_json::to_value(&accounting).unwrap();

    assert_eq!(json["total"]["received"], "18446744073709551615");
    assert_eq!(json["total"]["difference"], "-1");
    let vlans = v1::ListPortsRequest { with_vlans: true, ..Default::default() };
    assert_eq!(serde_json::to_value(&vlans).unwrap()["withVlans"], true);
}

#[test]
fn json_emits_zero_and_false_but_omits_unset_optional_fields() {
    let json = serde_json::to_value(v1::AccountingLine::default()).unwrap();
    assert_eq!(json["difference"], "0");

    let json = serde_json::to_value(v1::Mac::default()).unwrap();
    assert!(json.get("vid").is_none(), "{json}");
    assert_eq!(json["port"], "");
    let json = serde_json::to_value(v1::ResourceStatus::default()).unwrap();
    assert_eq!(json["programmed"], false);
}

#[test]
fn timestamps_and_durations_round_trip_as_json_strings() {
    let status = v1::Status {
        start_time: Some(pbjson_types::Timestamp { seconds: 0, nanos: 0 }),
        uptime: Some(pbjson_types::Duration { seconds: 3, nanos: 500_000_000 }),
        ..Default::default()
    };

    let json = serde_json::to_string(&status).unwrap();

    assert!(json.contains("1970-01-01T00:00:00"), "{json}");
    assert_eq!(serde_json::from_str::<v1::Status>(&json).unwrap(), status);
}

#[test]
fn enum_value_of_a_newer_release_is_written_as_its_number() {
    let cluster = v1::Cluster { health: 99, ..Default::default() };
    let scope = v1::CredentialScope { kinds: vec![0, 99], ..Default::default() };

    assert_eq!(serde_json::to_value(cluster).unwrap()["health"], 99);
    let kinds = serde_json::json!(["RESOURCE_KIND_UNSPECIFIED", 99]);
    assert_eq!(serde_json::to_value(scope).unwrap()["kinds"], kinds);
}

#[test]
fn json_with_unknown_fields_from_a_newer_daemon_is_accepted() {
    let json = r#"{"revision": "7", "aFieldOfTomorrow": {"x": 1}}"#;

    assert_eq!(serde_json::from_str::<v1::Status>(json).unwrap().revision, 7);
}

/// A minimal `FileDescriptorSet` with only the names. Field numbers are from `descriptor.proto`.
#[derive(Clone, PartialEq, prost::Message)]
struct FileSet {
    #[prost(message, repeated, tag = "1")]
    file: Vec<File>,
}
#[derive(Clone, PartialEq, prost::Message)]
struct File {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "6")]
    service: Vec<Service>,
}
#[derive(Clone, PartialEq, prost::Message)]
struct Service {
    #[prost(string, tag = "1")]
    name: String,
}

#[test]
fn descriptor_set_includes_imported_files_and_every_service() {
    let set = FileSet::decode(proto::DESCRIPTORS).unwrap();

    let files: Vec<_> = set.file.iter().map(|file| file.name.as_str()).collect();
    assert!(files.contains(&"google/protobuf/timestamp.proto"), "{files:?}");
    let services: Vec<_> = set
        .file
        .iter()
        .flat_map(|file| &file.service)
        .map(|service| service.name.as_str())
        .collect();
    let all = [
        "GatewayCapture",
        "GatewayConfig",
        "GatewayChanges",
        "GatewayRecovery",
        "GatewayCluster",
        "GatewayCounters",
        "GatewayCredentials",
        "GatewayEvents",
        "GatewayFabric",
        "GatewayInterfaces",
        "GatewayLags",
        "GatewayPing",
        "GatewayReadiness",
        "GatewayRebalance",
        "GatewayState",
        "GatewaySuppression",
        "GatewayTokens",
        "GatewayTrace",
        "Peer",
        "Admission",
        "Relay",
        "StreamRelay",
    ];
    assert_eq!(services, all);
}
