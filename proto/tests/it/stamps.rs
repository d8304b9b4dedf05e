//! Tests that a command gets log version 1 exactly when release 0.1.0 knows all of its fields.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use proptest::prelude::*;
use prost::Message as _;
use prost::encoding::{DecodeContext, decode_key, decode_varint, skip_field};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FileDescriptorSet};
use proto::cluster;

use crate::generate;

/// The frozen list of the messages in a release 0.1.0 command, each with its field numbers.
const V1_FIELDS: &str = include_str!("v1_fields.txt");

/// Newer fields that have no effect on the hashed state, so that an older member may drop them.
const DROPPABLE: [&str; 3] = [
    "cluster.v1.Admit.supported_log_version",
    "cluster.v1.Change.macs",
    "cluster.v1.Token.issue_ms",
];

/// Every message by its name, without the leading `sluice.`.
static MESSAGES: LazyLock<BTreeMap<String, DescriptorProto>> = LazyLock::new(|| {
    let mut pending = Vec::new();
    for file in FileDescriptorSet::decode(proto::DESCRIPTORS).unwrap().file {
        let Some(scope) = file.package().strip_prefix("sluice.") else { continue };
        pending.extend(file.message_type.iter().map(|it| (scope.to_owned(), it.clone())));
    }
    let mut messages = BTreeMap::new();
    while let Some((scope, message)) = pending.pop() {
        let name = format!("{scope}.{}", message.name());
        pending.extend(message.nested_type.iter().map(|nested| (name.clone(), nested.clone())));
        messages.insert(name, message);
    }
    messages
});

/// Collects the fields in an encoded message that release 0.1.0 would drop.
fn find_newer_fields(message: &str, mut bytes: &[u8], found: &mut BTreeSet<String>) {
    let line = V1_FIELDS.lines().find_map(|line| line.strip_prefix(message)?.strip_prefix(' '));
    let known: Vec<u32> = line.unwrap().split(' ').map(|number| number.parse().unwrap()).collect();
    while !bytes.is_empty() {
        let (number, wire_type) = decode_key(&mut bytes).unwrap();
        let mut fields = MESSAGES[message].field.iter();
        let field = fields.find(|field| field.number().unsigned_abs() == number).unwrap();
        let mut value = bytes;
        skip_field(wire_type, number, &mut bytes, DecodeContext::default()).unwrap();
        if !known.contains(&number) {
            found.insert(format!("{message}.{}", field.name()));
        } else if field.r#type() == Type::Message
            && let Some(inner) = field.type_name().strip_prefix(".sluice.")
        {
            let len = usize::try_from(decode_varint(&mut value).unwrap()).unwrap();
            find_newer_fields(inner, &value[..len], found);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 512,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn command_needs_a_newer_log_version_exactly_if_release_0_1_0_lacks_its_content(command in generate::command()) {
        let message = cluster::Command::from(&command);
        let mut newer = BTreeSet::new();
        find_newer_fields("cluster.v1.Command", &message.encode_to_vec(), &mut newer);
        newer.retain(|field| !DROPPABLE.contains(&field.as_str()));
        // Also look for a newer object kind in the strings: a removal or an etag precondition names its object as text,
        // which no field number reveals.
        let names_newer_kind = format!("{message:?}").contains("object: \"failover/");
        prop_assert_eq!(
            message.version > 1,
            !newer.is_empty() || names_newer_kind,
            "see bridge-model/src/replicated/version.rs: {:?}", newer
        );
    }
}
