use std::collections::BTreeSet;

use bridge_model::topology::{OverlayError, TopologyError};

use super::*;

#[test]
fn every_topic_has_a_unique_name_and_a_meaning() {
    let topics = topics();
    let names: BTreeSet<_> =
        topics.iter().map(|topic| (topic.name.as_str(), topic.sort.label())).collect();

    assert_eq!(names.len(), topics.len());
    for topic in &topics {
        assert!(topic.meaning.ends_with('.'), "{}: {}", topic.name, topic.meaning);
        assert!(find(&topic.name).unwrap().contains(topic), "{}", topic.name);
    }
}

#[test]
fn topics_cover_all_reasons_conditions_and_exit_codes() {
    let count = |sort| topics().iter().filter(|topic| topic.sort == sort).count();

    assert_eq!(count(Category::DropReason), DropReason::COUNT);
    assert_eq!(count(Category::ConsumedProtocol), PuntReason::COUNT);
    assert_eq!(count(Category::Condition), Reason::ALL.len());
    assert_eq!(count(Category::ExitCode), Exit::ALL.len());
    assert_eq!(count(Category::Error), ErrorReason::all().count());
    assert!(topics().iter().any(|topic| topic.name == "NO_OTHER_WAY"));
}

#[test]
fn topic_lookup_accepts_alternative_spellings() {
    for (spelt, name) in [
        ("VLAN_UNKNOWN", "vlan_unknown"),
        ("vlan-unknown", "vlan_unknown"),
        ("site-invalid", "SITE_INVALID"),
        ("exit-12", "12"),
        ("problems", "12"),
        ("trunks.NATIVE", "trunks.native"),
        ("lease-lost", "LEASE_LOST"),
        ("bum", "BUM"),
        ("designated forwarder", "designated-forwarder"),
        ("df", "designated-forwarder"),
        ("ethernet_segment", "Ethernet-segment"),
    ] {
        let names: Vec<String> = find(spelt).unwrap().into_iter().map(|topic| topic.name).collect();
        assert_eq!(names, [name], "{spelt}");
    }
}

#[test]
fn key_name_without_kind_finds_the_key_of_every_object_kind() {
    let names: Vec<String> =
        find("macLimit").unwrap().into_iter().map(|topic| topic.name).collect();

    assert_eq!(names, ["bridges.macLimit", "trunks.macLimit", "accessPorts.macLimit"]);
}

#[test]
fn lookup_returns_both_term_and_key_of_same_name() {
    let names = |name: &str| -> Vec<String> {
        find(name).unwrap().into_iter().map(|topic| topic.name).collect()
    };

    assert_eq!(names("vtep"), ["hosts.vtep", "VTEP"]);
    assert_eq!(names("underlay"), ["hosts.underlay", "underlay"]);
}

#[test]
fn unknown_topic_suggests_closest_name() {
    assert_eq!(find("vlan_unkown"), Err(Some("vlan_unknown".to_owned())));
    assert_eq!(find("complete nonsense"), Err(None));
}

#[test]
fn every_site_error_code_has_a_topic() {
    let mut codes = BTreeSet::from([
        "syntax",
        "document_limit",
        "unknown_key",
        "missing_key",
        "value",
        "duplicate",
    ]);
    let declared = TopologyError::MEANINGS.iter().chain(OverlayError::MEANINGS);
    codes.extend(declared.map(|(code, _)| *code));

    for code in &codes {
        assert_eq!(find(code).map(|found| found[0].sort), Ok(Category::Mistake), "{code}");
    }
    let explained = topics().into_iter().filter(|topic| topic.sort == Category::Mistake);
    let explained: BTreeSet<String> = explained.map(|topic| topic.name).collect();
    assert_eq!(explained, codes.into_iter().map(str::to_owned).collect());
}
