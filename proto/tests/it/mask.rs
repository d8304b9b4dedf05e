//! Updates with a field mask.

use proptest::prelude::*;
use prost::Message as _;
use proto::resource::{LATER_KEYS, LaterKey, kind_of, merge};
use proto::v1::resource::Spec;
use proto::{messages, v1};

use crate::generate;

fn trunk() -> v1::Trunk {
    let rate =
        |frames_per_second| Some(v1::StormRate { frames_per_second, burst: 1, unlimited: false });
    v1::Trunk {
        gateway_bridge: "gw".into(),
        host: "gw-a".into(),
        interface: "eth1".into(),
        allowed: vec![v1::VidRange { first: 10, last: 20 }],
        native_vid: Some(10),
        tpid: 0x8100,
        admin: v1::AdminState::Down.into(),
        storm_control: Some(v1::StormControl {
            broadcast: rate(1),
            multicast: rate(2),
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn resource(trunk: &v1::Trunk) -> v1::Resource {
    let spec = Some(Spec::Trunk(trunk.clone()));
    v1::Resource { name: "trunks/t0".into(), spec, etag: "7".into(), ..Default::default() }
}

fn merged(update: &v1::Trunk, mask: &[&str]) -> v1::Trunk {
    let mask: Vec<String> = mask.iter().map(|path| (*path).to_owned()).collect();
    let update = v1::Resource { name: String::new(), ..resource(update) };
    let merged = merge(&resource(&trunk()), &update, &mask).unwrap();
    assert_eq!((merged.name.as_str(), merged.etag.as_str()), ("trunks/t0", "7"));
    let Some(Spec::Trunk(trunk)) = merged.spec else { panic!("{merged:?}") };
    trunk
}

#[test]
fn update_changes_only_the_fields_named_in_the_mask() {
    let update = v1::Trunk {
        native_vid: Some(15),
        allowed: vec![v1::VidRange { first: 1, last: 2 }, v1::VidRange { first: 7, last: 8 }],
        host: "elsewhere".into(),
        ..Default::default()
    };
    let expected = v1::Trunk { native_vid: Some(15), allowed: update.allowed.clone(), ..trunk() };

    assert_eq!(merged(&update, &["native_vid", "allowed"]), expected);
    assert_eq!(merged(&update, &["trunk.nativeVid", "trunk.allowed"]), expected);
    assert_eq!(merged(&update, &[]), update);
    assert_eq!(merged(&update, &["*"]), update);
}

#[test]
fn a_field_that_the_mask_names_and_the_update_lacks_is_cleared() {
    let nothing = v1::Trunk::default;
    let expected = v1::Trunk { native_vid: None, allowed: Vec::new(), admin: 0, ..trunk() };
    assert_eq!(merged(&nothing(), &["native_vid", "allowed", "admin"]), expected);
    let expected = v1::Trunk { storm_control: None, ..trunk() };
    assert_eq!(merged(&nothing(), &["storm_control"]), expected);
}

#[test]
fn mask_path_can_name_nested_fields() {
    let unknown_unicast = Some(v1::StormRate { frames_per_second: 9, burst: 9, unlimited: false });
    let storm = v1::StormControl { unknown_unicast, ..Default::default() };
    let update = v1::Trunk { storm_control: Some(storm), ..Default::default() };
    let mut expected = trunk();
    let storm = expected.storm_control.as_mut().unwrap();
    storm.unknown_unicast = unknown_unicast;
    storm.broadcast = None;

    let mask = ["storm_control.unknown_unicast", "stormControl.broadcast"];
    assert_eq!(merged(&update, &mask), expected);
    let burst = ["storm_control.unknown_unicast.burst"];
    let rate = merged(&update, &burst).storm_control.unwrap().unknown_unicast;
    assert_eq!(rate, Some(v1::StormRate { frames_per_second: 0, burst: 9, unlimited: false }));
    assert_eq!(merged(&v1::Trunk::default(), &["mac_limit.entries"]), trunk());
}

#[test]
fn unknown_mask_path_is_refused_with_a_suggestion() {
    let check = |path: &str, expected: &str| {
        let resource = resource(&trunk());
        let bad = merge(&resource, &resource, &[path.to_owned()]).unwrap_err();
        assert_eq!(bad.field, "update_mask");
        assert!(bad.description.contains(expected), "{}", bad.description);
    };

    check("native", "There are: gateway_bridge, host");
    check("native_vids", "did you mean \"native_vid\"?");
    check("storm_control.brodcast", "did you mean \"broadcast\"?");
    check("bridge.ageing", "not a field of a trunk");
    check("trunk.lga", "did you mean \"lag\"?");
    check("", "not a field of a trunk");
    check("native_vid.x", "a single value has no fields");
    check("allowed.first", "a single value has no fields");
    check("trunk", "not a field of a trunk");
}

#[test]
fn update_with_a_spec_of_another_kind_is_refused() {
    let bridge =
        v1::Resource { spec: Some(Spec::Bridge(v1::Bridge::default())), ..Default::default() };
    let bad = merge(&resource(&trunk()), &bridge, &["admin".to_owned()]).unwrap_err();
    assert_eq!(bad.field, "resource");
    assert!(bad.description.contains("trunks/t0 is a trunk, not a bridge"), "{bad:?}");
    let none = v1::Resource::default();
    assert_eq!(merge(&resource(&trunk()), &none, &[]).unwrap_err().field, "resource");
}

/// Returns the names of all fields of a resource's spec.
fn paths(resource: &v1::Resource) -> Vec<String> {
    let (_, root) = kind_of(resource.spec.as_ref().unwrap());
    let found =
        messages::fields("sluice.v1.Resource").iter().find(|field| field.name == root).unwrap();
    let fields = messages::fields(found.message.as_ref().unwrap());
    fields.iter().map(|field| field.name.clone()).collect()
}

proptest! {
    // Use few cases, because only one in ten generated pairs has two objects of the same kind.
    #![proptest_config(ProptestConfig::with_cases(40))]

    /// Masking all fields replaces the whole spec, and masking one leaves the others unchanged.
    #[test]
    fn mask_updates_exactly_the_named_fields_of_any_object(
        (a, b) in (generate::object(), generate::object()), pick in any::<prop::sample::Index>(),
    ) {
        let (a, b) = (v1::Resource::from(&a), v1::Resource::from(&b));
        prop_assume!(kind_of(a.spec.as_ref().unwrap()) == kind_of(b.spec.as_ref().unwrap()));
        let all = paths(&a);
        let whole = merge(&a, &b, &all).unwrap();
        prop_assert_eq!(&whole.spec, &b.spec);
        let one = pick.get(&all).clone();
        let changed = merge(&a, &b, std::slice::from_ref(&one)).unwrap();
        let others: Vec<_> = all.into_iter().filter(|path| *path != one).collect();
        prop_assert_eq!(merge(&changed, &a, std::slice::from_ref(&one)).unwrap(), a);
        if !others.is_empty() {
            prop_assert_eq!(merge(&changed, &b, &others).unwrap().spec, b.spec);
        }
        prop_assert!(changed.encode_to_vec().len() < 1 << 20);
    }
}

#[test]
fn masked_update_of_allowed_vlans_also_copies_the_allowed_none_flag() {
    let none = v1::Trunk { allowed_none: Some(true), ..Default::default() };
    let expected = v1::Trunk { allowed: Vec::new(), allowed_none: Some(true), ..trunk() };
    assert_eq!(merged(&none, &["allowed"]), expected);
}

#[test]
fn masked_update_with_allowed_vlans_clears_the_allowed_none_flag() {
    let nothing = v1::Trunk { allowed: Vec::new(), allowed_none: Some(true), ..trunk() };

    let merged = merge(&resource(&nothing), &resource(&trunk()), &["allowed".to_owned()]);

    assert_eq!(merged.unwrap(), resource(&trunk()));
}

#[test]
fn description_and_labels_change_only_if_the_update_mask_names_them() {
    let noted = |description: &str, labels: &[(&str, &str)]| v1::Resource {
        description: description.to_owned(),
        labels: labels
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect(),
        ..resource(&trunk())
    };
    let (old, new) = ([("a", "1"), ("x.io/b", "1")], [("a", "2"), ("c", "2")]);
    let (current, update) = (noted("old", &old), noted("new", &new));
    for (path, expected) in [
        ("admin", noted("old", &old)),
        ("description", noted("new", &old)),
        ("labels", noted("old", &new)),
        ("labels.a", noted("old", &[new[0], old[1]])),
        ("labels.x.io/b", noted("old", &old[..1])),
        ("labels.`x.io/b`", noted("old", &old[..1])),
        ("*", noted("new", &new)),
    ] {
        assert_eq!(merge(&current, &update, &[path.to_owned()]).unwrap(), expected, "{path}");
    }
    let without_spec = v1::Resource { spec: None, ..update };
    let merged = merge(&current, &without_spec, &["description".to_owned()]);
    assert_eq!(merged.unwrap(), noted("new", &old));
}

/// The number of fields in a message and in those within it.
fn field_count(message: &str) -> usize {
    let count = |field: &messages::Field| {
        let inner = field.message.as_deref().filter(|inner| *inner != message);
        1 + inner.map_or(0, field_count)
    };
    messages::fields(message).iter().map(count).sum()
}

#[test]
fn every_key_that_release_0_3_lacks_is_listed_as_a_later_key() {
    const FIELDS_OF_RELEASE_0_3: usize = 155;
    let mut count = 0;
    for spec in messages::fields("sluice.v1.Resource").iter().filter(|it| it.number <= 15) {
        let Some(message) = spec.message.as_deref() else { continue };
        let is_later = |field: &&messages::Field| {
            let is_of_spec = |key: &LaterKey| message == format!("sluice.v1.{:?}", key.kind);
            LATER_KEYS.iter().any(|key| is_of_spec(key) && key.path == field.name)
        };
        let earlier = messages::fields(message).iter().filter(|field| !is_later(field));
        count +=
            earlier.map(|field| 1 + field.message.as_deref().map_or(0, field_count)).sum::<usize>();
    }

    assert_eq!(count, FIELDS_OF_RELEASE_0_3, "add the new field to LATER_KEYS");
}
