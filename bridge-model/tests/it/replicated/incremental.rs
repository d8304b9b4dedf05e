//! Tests that incrementally maintained state equals state computed from the whole site.

use bridge_model::preflight::capacity::Meter;
use bridge_model::preflight::lint::Lint;
use bridge_model::replicated::{Action, Answer, Edit, Object, Presence};
use bridge_model::topology::{IndexCache, Topology, VlanSet};
use bridge_model::types::VlanId;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::drafts::{Draft, Pool, draft, edited, full_check, pool};
use super::{Cluster, change};

type Changes = Vec<Vec<(Draft, u8)>>;

fn changes() -> impl Strategy<Value = Changes> {
    vec(vec((draft(), 0..12_u8), 1..3), 60..80)
}

/// Sets `mirrorTo` or `router` on the object of an edit, because generated sites lack these keys.
fn varied(edit: Edit, variant: u8, site: &Topology) -> Edit {
    let Edit::Put(mut object, _) = edit else { return edit };
    let mut bindings = site.access_ports.values().filter_map(|port| port.binding.as_ref());
    let mirror = bindings.nth(variant.into()).map(|binding| binding.interface.clone());
    match &mut object {
        Object::AccessPort(port) => port.mirror.to = mirror,
        Object::Trunk(trunk) => trunk.mirror.to = mirror,
        Object::StaticMac(entry) => entry.seed.router = (variant < 6).then_some(true),
        _ => {}
    }
    Edit::Put(object, Presence::Any)
}

/// Calls `visit` with the site after each accepted change, and asserts that refusals match the full check.
fn walk(pool: &Pool, changes: &Changes, mut visit: impl FnMut(&Topology)) {
    let mut cluster = Cluster::default();
    cluster.apply(Action::Restore(Box::new(pool.sites[0].clone())));
    for drafts in changes {
        let site = cluster.state.topology.clone();
        let edit =
            |(draft, variant): &(Draft, u8)| varied(draft.edit(&site, pool), *variant, &site);
        let edits: Vec<_> = drafts.iter().map(edit).collect();
        let expected = edited(&site, &edits).and_then(|after| full_check(&site, &after));
        if let Answer::Refused(refusal) = cluster.apply(change(edits)) {
            assert_eq!(Err(refusal), expected);
        } else {
            assert_eq!(Ok(()), expected);
            visit(&cluster.state.topology);
        }
    }
}

fn check_index(site: &Topology) {
    let index = site.index();
    assert_eq!(index, Topology { index_cache: IndexCache::default(), ..site.clone() }.index());
    let all: VlanSet = VlanId::all().collect();
    for gateway in site.gateway_bridges.keys() {
        let vids: Vec<_> = site.links_of(gateway).map(|link| link.key.vid).collect();
        assert_eq!(index.link_count(gateway, &all), vids.len());
        assert_eq!(site.linked_vids(gateway), vids.into_iter().collect());
    }
    for bridge in site.bridges.keys() {
        let statics = site.static_macs.values().filter(|entry| entry.key.bridge == *bridge);
        assert!(site.statics_of(bridge).eq(statics));
        let ports_at = |host| {
            let ports = site.access_ports.values().filter(|port| port.bridge == *bridge);
            let ports = ports.filter(|port| port.binding.as_ref().map(|on| &on.host) == Some(host));
            ports.map(|port| &port.name).collect::<Vec<_>>()
        };
        assert!(site.hosts.keys().all(|host| index.ports_at(bridge, host).eq(ports_at(host))));
        let hosts = site.hosts.keys().filter(|host| !ports_at(host).is_empty());
        assert!(index.port_hosts(bridge).eq(hosts));
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 24,
        rng_seed: RngSeed::Fixed(5),
        ..ProptestConfig::default()
    })]

    #[test]
    fn incremental_validation_and_index_match_full_computation(pool in pool(), changes in changes()) {
        walk(&pool, &changes, check_index);
    }

    #[test]
    fn incremental_lint_and_size_match_full_computation(pool in pool(), changes in changes()) {
        let (mut lint, mut meter) = (Lint::default(), Meter::default());
        walk(&pool, &changes, |site| {
            lint = lint.follow(site);
            assert_eq!(lint, Lint::of(site));
            for object in site.objects() {
                let about = lint.warnings.iter().filter(|warning| warning.object == object);
                assert!(about.eq(lint.warnings.about(&object)), "{object}");
            }
            let mut anew = Meter::default();
            assert_eq!(meter.has_room(site), anew.has_room(site));
            assert_eq!(meter, anew);
        });
    }
}
