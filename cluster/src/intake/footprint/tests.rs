//! Tests of the estimate against what prost decodes.

use proptest::prelude::*;
use prost::encoding::{encode_key, encode_varint};
use prost::{Message, Name};
use proto::limits::{DECODED_REQUEST_BYTES, REQUEST_BYTES};
use proto::v1::batch_change_request::{Step, step};
use proto::v1::resource::Spec;
use proto::{cluster, v1};

use super::*;

/// Encodes `value` in the nested fields with these numbers, the outermost first.
fn nested(numbers: &[u32], value: &[u8]) -> Vec<u8> {
    numbers.iter().rev().fold(value.to_vec(), |value, number| {
        let mut field = Vec::new();
        encode_key(*number, WireType::LengthDelimited, &mut field);
        encode_varint(value.len() as u64, &mut field);
        [field, value].concat()
    })
}

fn estimate<M: Name>(bytes: &[u8]) -> Result<usize, BadField> {
    decoded_size(&M::full_name(), bytes, DECODED_REQUEST_BYTES)
}

/// Checks the size that an empty element of the list `number` in `M` counts as, against that of its type `E`.
#[track_caller]
fn check_element<M: Name, E>(number: u32) {
    let element = nested(&[number], &[]);
    let counted = estimate::<M>(&element).unwrap() - element.len();
    let actual = size_of::<E>();
    assert!((actual..=2 * actual + 16).contains(&counted), "{counted} for {actual} bytes");
}

#[test]
fn element_counts_as_one_to_two_times_its_size() {
    check_element::<v1::BatchChangeRequest, Step>(1);
    check_element::<v1::UpdateFabricRequest, v1::FabricMac>(6);
    check_element::<v1::AddInterfacesRequest, v1::InterfaceSpec>(1);
    check_element::<v1::Trunk, v1::VidRange>(5);
    check_element::<v1::ClearCountersRequest, String>(1);
    check_element::<v1::TraceFrameRequest, prost::bytes::Bytes>(3);
    check_element::<cluster::Site, v1::Resource>(1);
    check_element::<cluster::Record, cluster::record::Object>(7);
}

#[test]
fn every_method_of_the_api_has_a_known_request() {
    macro_rules! paths {
        ($($path:literal => $role:ident, $relaying:ident $(, $column:ident: $value:tt)*;)*) => {
            [$($path),*]
        };
    }
    for path in cluster_security::method_table!(paths) {
        let rpc = Rpc::find(path).unwrap_or_else(|| panic!("{path}"));

        assert_eq!(decoded_size(&rpc.request, &[], 0), Ok(0), "{path}");
    }
}

#[test]
fn flood_of_empty_elements_is_refused_with_the_name_of_its_list() {
    // A limit far below the real one keeps the test quick.
    let refused = |message: &str, bytes: &[u8]| {
        decoded_size(&format!("sluice.v1.{message}"), bytes, 1 << 20).unwrap_err().field
    };
    let flood = |number| nested(&[number], &[]).repeat(60_000);

    assert_eq!(refused("BatchChangeRequest", &flood(1)), "steps");
    assert_eq!(
        refused("BatchChangeRequest", &nested(&[1, 1, 1, 5], &flood(5))),
        "steps.create.resource.trunk.allowed"
    );
    assert_eq!(refused("CreateResourceRequest", &nested(&[1], &flood(19))), "resource.labels");
    assert_eq!(refused("UpdateResourceRequest", &nested(&[2], &flood(1))), "update_mask.paths");
    assert_eq!(refused("WatchRequest", &nested(&[2], &vec![0; 60_000])), "kinds");
    assert_eq!(refused("WatchRequest", &[0x10, 0].repeat(60_000)), "kinds");
    // Occurrences of a singular message are merged, and so are their lists.
    assert_eq!(
        refused("UpdateResourceRequest", &nested(&[2, 1], &[]).repeat(60_000)),
        "update_mask.paths"
    );
}

#[test]
fn densest_valid_batches_of_the_largest_length_are_accepted() {
    let tunnel = |names| {
        Spec::Tunnel(v1::Tunnel { bridges: vec!["b".to_owned(); names], ..Default::default() })
    };
    let allowed = vec![v1::VidRange { first: 1, last: 1 }; 130];
    let trunk = Spec::Trunk(v1::Trunk { allowed, ..Default::default() });
    for (spec, labels) in [(tunnel(270), 0), (tunnel(100), 64), (trunk, 0)] {
        let labels = (0..labels).map(|key: u8| (key.to_string(), String::new())).collect();
        let resource = Some(v1::Resource { spec: Some(spec), labels, ..Default::default() });
        let create = v1::CreateResourceRequest { resource, ..Default::default() };
        let step = nested(&[1], &Step { step: Some(step::Step::Create(create)) }.encode_to_vec());

        let steps = (REQUEST_BYTES / step.len()).max(10_000);
        let size = steps * estimate::<v1::BatchChangeRequest>(&step).unwrap();

        assert!(size <= DECODED_REQUEST_BYTES, "{steps} steps of {} bytes: {size}", step.len());
    }
}

#[test]
fn unknown_fields_count_only_their_length_and_malformed_ones_are_refused() {
    // Field 100 as a group that holds a field with the number of `steps`.
    let group = [0xa3, 0x06, 0x0a, 0, 0xa4, 0x06];
    assert_eq!(estimate::<v1::BatchChangeRequest>(&group), Ok(group.len()));

    for (bytes, field) in
        [(&[0x0a, 1][..], "request"), (&[0][..], "request"), (&[0x0a, 2, 0x0a, 1, 0][..], "steps")]
    {
        assert_eq!(estimate::<v1::BatchChangeRequest>(bytes).unwrap_err().field, field);
    }
}

#[test]
fn map_entry_with_a_wrong_wire_type_hides_no_element() {
    let trunk = nested(&[5], &nested(&[5], &[]).repeat(100));
    let with_label = |wire_type: u8| [&[0x98 | wire_type, 0x01, 0][..], &trunk].concat();
    let correct = with_label(WireType::LengthDelimited as u8);

    // The estimate would skip such an entry by its wire type, so prost must not read it in another way.
    for bytes in (0..=5).map(with_label) {
        assert_eq!(v1::Resource::decode(&bytes[..]).is_ok(), bytes == correct);
    }
}

#[test]
fn recursive_message_counts_each_level_and_ends_at_the_same_depth_as_in_prost() {
    let size = estimate::<v1::StormControl>(&nested(&[4; 10], &[])).unwrap();
    assert!(size > 10 * size_of::<v1::StormControl>(), "{size}");

    for (depth, is_valid) in [(DEPTH_MAX, true), (DEPTH_MAX + 1, false)] {
        let per_vlan = nested(&vec![4; depth], &[]);

        assert_eq!(estimate::<v1::StormControl>(&per_vlan).is_ok(), is_valid);
        assert_eq!(v1::StormControl::decode(&per_vlan[..]).is_ok(), is_valid);
    }
}

/// Generates protobuf that fits no schema in particular. Small field numbers make it hit declared fields.
fn fields() -> impl Strategy<Value = Vec<u8>> {
    Just(Vec::<u8>::new()).prop_recursive(4, 200, 6, |inner| {
        let field = prop_oneof![
            20 => (1..9_u32, inner).prop_map(|(number, value)| nested(&[number], &value)),
            2 => (1..9_u8, 0..0x80_u8).prop_map(|(number, value)| vec![number << 3, value]),
            1 => prop::collection::vec(any::<u8>(), 0..4),
        ];
        let repeated = (field, 1..4_usize).prop_map(|(field, count)| field.repeat(count));
        prop::collection::vec(repeated, 0..4).prop_map(|fields| fields.concat())
    })
}

/// Checks that whatever prost decodes is accepted, with at least the size that `lists` finds in it.
fn check_against_prost<M: Name + Default>(bytes: &[u8], lists: impl Fn(&M) -> usize) {
    let size = estimate::<M>(bytes);
    let Ok(message) = M::decode(bytes) else { return };
    let size = size.unwrap();
    assert!(size >= bytes.len() + lists(&message), "{size} for {bytes:x?}");
    assert!(size == 0 || decoded_size(&M::full_name(), bytes, size - 1).is_err());
}

fn list<T>(elements: &[T]) -> usize {
    size_of_val(elements)
}

proptest! {
    #[test]
    fn estimate_covers_the_lists_that_prost_decodes(bytes in fields(), number in 1..9_u32) {
        for bytes in [nested(&[number], &bytes), bytes] {
            check_against_prost(&bytes, |it: &v1::BatchChangeRequest| list(&it.steps));
            check_against_prost(&bytes, |it: &v1::WatchRequest| list(&it.kinds));
            check_against_prost(&bytes, |it: &v1::UpdateFabricRequest| {
                let macs = it.macs.iter().map(|mac| list(&mac.vteps) + list(&mac.addresses));
                let routes = it.routes.iter().map(|route| list(&route.via));
                list(&it.peers) + list(&it.macs) + list(&it.routes) + macs.chain(routes).sum::<usize>()
            });
            check_against_prost(&bytes, |it: &v1::AddInterfacesRequest| {
                let settings: usize = it.interfaces.iter().map(|spec| spec.settings.len()).sum();
                list(&it.interfaces) + settings * size_of::<(String, String)>()
            });
        }
    }
}
