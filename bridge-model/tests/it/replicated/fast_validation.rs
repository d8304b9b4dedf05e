//! Tests that the fast validation of bridges, VLAN links, access ports and static MACs agrees with the full check.

use std::collections::BTreeMap;

use bridge_model::replicated::{Action, Answer, Edit, Refusal};
use bridge_model::topology::Kind;
use proptest::collection::vec;
use proptest::prelude::*;

use super::drafts::{Draft, Pool, draft, edited, full_check, pool};
use super::{Cluster, change};

/// Whether an edit is of a bridge, VLAN link, access port or static MAC: the kinds that have fast validation.
fn is_common(edit: &Edit) -> bool {
    let kind = match edit {
        Edit::Put(object, _) => object.reference().kind,
        Edit::Remove { object, .. } => object.kind,
        Edit::Replace(_) => return false,
    };
    matches!(kind, Kind::Bridge | Kind::VlanLink | Kind::AccessPort | Kind::StaticMac)
}

fn drafts() -> impl Strategy<Value = Vec<Vec<Draft>>> {
    vec(vec(draft(), 1..4), 40..60)
}

/// Applies changes one by one, and counts the accepted ones and each error code.
fn decide(pool: &Pool, drafts: &[Vec<Draft>]) -> BTreeMap<&'static str, usize> {
    let mut cluster = Cluster::default();
    cluster.apply(Action::Restore(Box::new(pool.sites[0].clone())));
    let mut seen = BTreeMap::new();
    for drafts in drafts {
        let site = cluster.state.topology.clone();
        let edits = drafts.iter().map(|draft| draft.edit(&site, pool));
        let edits: Vec<_> = edits.filter(is_common).collect();
        let expected = edited(&site, &edits);
        let expected = expected.and_then(|after| full_check(&site, &after));
        let answer = cluster.apply(change(edits));
        match (expected, answer) {
            (Ok(()), Answer::Changed(_)) => *seen.entry("made").or_default() += 1,
            (Ok(()), Answer::Unchanged(_)) => {}
            (Err(expected), Answer::Refused(refusal)) => {
                assert_eq!(refusal, expected);
                let Refusal::Limits(errors) = refusal else { continue };
                for error in errors {
                    *seen.entry(error.code()).or_default() += 1;
                }
            }
            (expected, answer) => panic!("{expected:?}, but {answer:?}"),
        }
    }
    seen
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn fast_validation_agrees_with_full_check(pool in pool(), drafts in drafts()) {
        decide(&pool, &drafts);
    }
}

#[test]
fn edit_generator_covers_every_validation_error() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::{RngSeed, TestRunner};

    let config = ProptestConfig { rng_seed: RngSeed::Fixed(3), ..ProptestConfig::default() };
    let mut runner = TestRunner::new(config);
    let mut unseen = vec![
        "made",
        "bridge_without_vni",
        "interface_taken",
        "in_use",
        "join_needed",
        "missing_reference",
        "no_payload_vid",
        "static_elsewhere",
        "static_needs_vid",
        "static_wrong_vid",
        "tagged_taken",
        "transparent_link",
        "underlay_untagged_taken",
        "underlay_vlan_taken",
        "untagged_taken",
        "vlan_taken",
        "vni_taken",
    ];
    // Allow many rounds: some errors are rare, and any change to the generators changes what the fixed seed produces.
    for _ in 0..200 {
        let (pool, drafts) = (pool(), drafts()).new_tree(&mut runner).unwrap().current();
        let seen = decide(&pool, &drafts);
        unseen.retain(|code| !seen.contains_key(code));
        if unseen.is_empty() {
            break;
        }
    }
    assert_eq!(unseen, [""; 0]);
}
