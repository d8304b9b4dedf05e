//! An incrementally built image equals one built from scratch.

use std::time::Duration;

use bridge_model::compile::Tables;
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::{InterfaceId, SharedMap};
use fwd::mac::Isa;
use fwd::{Image, ImageParts};
use oracle::generate::{self, Random, name};

use super::Pair;
use crate::bench::{Bench, HZ};
use crate::leases::frame;
use crate::seeds::{cases, for_each_seed};

/// Asserts that the bench's image equals a full build of `tables`.
pub(super) fn check(bench: &mut Bench, tables: &Tables, at: &str) {
    let parts = bench.learner.image_parts(bench.image.epoch(), &mut bench.slots, HZ);
    let whole = Image::build(tables, ImageParts { previous: None, ..parts }).unwrap().listing();
    let listing = bench.image.listing();
    for (line, wanted) in listing.iter().zip(&whole) {
        assert_eq!(line, wanted, "{at}");
    }
    assert_eq!(listing.len(), whole.len(), "{at}");
}

/// Replaces a random object with its value in `other`, or removes it if `other` has none.
fn copy_one_object<K: Ord + Clone, V: Clone>(
    random: &mut Random,
    own: &mut SharedMap<K, V>,
    other: &SharedMap<K, V>,
) {
    let keys: Vec<K> = own.keys().chain(other.keys()).cloned().collect();
    if keys.is_empty() {
        return;
    }
    let key = random.pick(&keys);
    match other.get(&key) {
        Some(object) => own.insert(key, object.clone()),
        None => own.remove(&key),
    };
}

fn edited(random: &mut Random, mut site: Topology, other: &Topology) -> Option<Topology> {
    match random.below(6) {
        0 => copy_one_object(random, &mut site.access_ports, &other.access_ports),
        1 => copy_one_object(random, &mut site.vlan_links, &other.vlan_links),
        2 => copy_one_object(random, &mut site.bridges, &other.bridges),
        3 => copy_one_object(random, &mut site.trunks, &other.trunks),
        4 => copy_one_object(random, &mut site.tunnels, &other.tunnels),
        _ => copy_one_object(random, &mut site.hosts, &other.hosts),
    }
    site.check().is_ok().then_some(site)
}

#[test]
fn incremental_image_equals_a_full_build_after_any_changes() {
    for_each_seed(cases(), |seed| {
        let mut random = Random::new(seed ^ 0x1c7e);
        let mut pair = Pair::new(&mut random, seed, Isa::detect());
        let others = [(); 3].map(|()| super::topology(&mut random, seed));
        for step in 0..40 {
            let mut view = pair.bench.view.clone();
            if random.one_in(6) {
                view.interfaces[random.below(4)].mtu = random.pick(&[1400, 1500, 9000]);
            }
            match edited(&mut random, pair.bench.topology.clone(), &others[step % 3]) {
                Some(site) => pair.reconfigure(site, view),
                None => pair.change(&mut random, seed),
            }
            let tables = pair.bench.tables.clone();
            check(&mut pair.bench, &tables, &format!("seed {seed}, step {step}"));
        }
    });
}

/// Returns a site with `count` VLANs, each with a bridge that also spans some of six other hosts.
fn vlans(count: u16) -> Topology {
    let list = |items: Vec<String>| items.join(", ");
    let each = |item: fn(u16) -> String| list((1..=count).map(item).collect());
    let ports = (1..=count).flat_map(|vid| (1..=6).map(move |host| (vid, host)));
    let ports = ports.filter(|(vid, host)| vid >> (host - 1) & 1 == 1).map(|(vid, host)| {
        format!("{{name: p{vid}-{host}, bridge: b{vid}, host: h{host}, interface: vm{vid}}}")
    });
    let text = format!(
        "hosts: [{{name: gw, vtep: 192.0.2.9, underlay: [{{interface: eth6, addresses: [192.0.2.9/24]}}]}}, {}]
tunnelZones: [{{name: dc, kind: vxlan, hosts: [gw, h1, h2, h3, h4, h5, h6]}}]
gatewayBridges: [{{name: g}}]
trunks: [{{name: t, gatewayBridge: g, host: gw, interface: eth0}}]
bridges: [{}]
vlanLinks: [{}]
accessPorts: [{}]",
        list((1..=6).map(|host| format!("{{name: h{host}, vtep: 192.0.2.{host}}}")).collect()),
        each(|vid| format!("{{name: b{vid}, vni: {vid}, ageing: 10s}}")),
        each(|vid| format!("{{gatewayBridge: g, vid: {vid}, bridge: b{vid}}}")),
        list(ports.collect()),
    );
    site::parse("site.yaml", &text).unwrap()
}

#[test]
fn adding_a_vlan_re_encodes_only_its_learning_domain() {
    let mut bench = Bench::new(vlans(1), generate::view(), Isa::detect());
    for count in 2..=40 {
        let before = bench.image.clone();
        bench.reconfigure(vlans(count), generate::view(), Duration::ZERO);
        let fid = bench.numbering.fid_of_bridge(&name(&format!("b{count}")), None).unwrap();
        assert_eq!(bench.image.changed_since(Some(&before)), [fid]);
        let tables = bench.tables.clone();
        check(&mut bench, &tables, &format!("{count} VLANs"));
    }
}

#[test]
fn continuous_changes_rarely_force_a_full_build_and_macs_still_age() {
    let sites = [vlans(1), vlans(4)];
    let mut bench = Bench::new(vlans(1), generate::view(), Isa::detect());
    bench.frame(Duration::ZERO, InterfaceId(0), &frame(u64::MAX, 0x0200_0000_000a, Some(1)));
    assert_eq!(bench.learned().len(), 1);
    let untouched = bench.numbering.fid_of_bridge(&name("b1"), None).unwrap();
    let mut full_builds = 0;
    for (step, site) in (1..=150).zip(sites.iter().cycle()) {
        let (now, before) = (Duration::from_millis(100) * step, bench.image.clone());
        bench.reconfigure(site.clone(), generate::view(), now);
        bench.learn(now);
        full_builds += u32::from(bench.image.changed_since(Some(&before)).contains(&untouched));
    }
    assert!((1..=5).contains(&full_builds), "{full_builds}");
    assert_eq!(bench.learned(), []);
}
