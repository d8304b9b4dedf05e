//! Measures the time to build a large site one object at a time.

use std::time::Instant;

use bridge_model::topology::{Bridge, Topology};
use bridge_model::types::Vni;

use super::{Cluster, Object, change, gateway, link, put};
use crate::support::name;

/// Builds the largest site of one gateway bridge, with one command per object.
fn grow(with_reader: bool, with_requests: bool) -> Cluster {
    let mut cluster = Cluster::default();
    cluster.change(vec![put(gateway("gw"))]);
    // Simulates a watcher that holds the previous state.
    let mut reader = None;
    let mut ask = |object: Object| {
        let id = format!("request-{}", cluster.index);
        let request = with_requests.then_some((id.as_str(), 1));
        let answer = cluster.ask(request, change(vec![put(object)]));
        super::changed(&answer);
        reader = with_reader.then(|| cluster.state.clone());
    };
    for vid in 1..=4094 {
        let vni = Some(Vni::new(u32::from(vid)).unwrap());
        let text = format!("bridge-{vid}");
        ask(Object::Bridge(Bridge { vni, ..Bridge::new(name(&text)) }));
        ask(link("gw", vid, &text));
    }
    drop(reader);
    cluster
}

#[test]
#[ignore = "a measurement: cargo test --profile soak -p bridge-model --test it bulk -- --ignored --nocapture"]
#[expect(clippy::disallowed_methods, reason = "it measures")]
fn measure_building_4094_vlans_one_command_at_a_time() {
    for (with_reader, with_requests) in [(false, false), (false, true), (true, false), (true, true)]
    {
        let start = Instant::now();
        let cluster = grow(with_reader, with_requests);
        let took = start.elapsed();
        assert_eq!(cluster.state.topology.vlan_links.len(), 4094);
        assert_eq!(cluster.state.topology.check(), Ok(()));
        println!("8188 commands, reader {with_reader}, ids {with_requests}: {took:?}");
    }
    let cluster = grow(false, false);
    let start = Instant::now();
    cluster.state.topology.check().unwrap();
    println!("one full check: {:?}", start.elapsed());
    let start = Instant::now();
    let copy = Topology::clone(&cluster.state.topology);
    println!("one copy of the site: {:?}", start.elapsed());
    assert_eq!(copy, *cluster.state.topology);
}
