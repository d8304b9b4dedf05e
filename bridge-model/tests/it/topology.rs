//! Tests of references between objects (forwarding rules section 1), and of site diffs and merges. The site file parser
//! has its own tests.

use bridge_model::topology::{Change, Kind, ObjectRef, Prune, Topology};
use proptest::prelude::*;

use crate::support::{SITE, site, topology};

#[test]
fn section_1_removing_referenced_object_reports_its_referrers() {
    let site = topology(SITE);
    let refs = |kind, id: &str| -> Vec<String> {
        site.referrers(&ObjectRef::new(kind, id)).iter().map(ToString::to_string).collect()
    };
    assert_eq!(refs(Kind::Bridge, "db"), ["vlanLinks/gw/20", "accessPorts/p3"]);
    assert_eq!(refs(Kind::GatewayBridge, "gw"), ["trunks/t", "vlanLinks/gw/10", "vlanLinks/gw/20"]);
    assert_eq!(refs(Kind::Host, "other"), ["accessPorts/far"]);
    assert!(refs(Kind::Bridge, "nobody").is_empty());
    let mut broken = site.clone();
    broken.bridges.remove("db");
    let errors = broken.check().unwrap_err();
    let shown: Vec<String> = errors.iter().map(ToString::to_string).collect();
    assert_eq!(
        shown,
        [
            "vlanLinks/gw/20: bridge names bridges/db, which does not exist",
            "accessPorts/p3: bridge names bridges/db, which does not exist",
        ]
    );
    assert!(errors.iter().all(|error| !error.help().is_empty() && error.other().is_some()));
}

#[test]
fn diff_shows_object_field_and_old_and_new_value() {
    let old = topology(SITE);
    let new =
        topology(&SITE.replace("{name: web}", "{name: web, macLimit: 4000, ageing: 10s}").replace(
            "- {gatewayBridge: gw, vid: 20, bridge: db}",
            "- {gatewayBridge: gw, vid: 30, bridge: db}",
        ));
    let shown: Vec<String> = old.diff(&new).iter().map(ToString::to_string).collect();
    assert_eq!(
        shown,
        [
            "~ bridges/web   ageing 300s -> 10s, macLimit none -> 4000",
            "- vlanLinks/gw/20   bridge db",
            "+ vlanLinks/gw/30   bridge db",
        ]
    );
    assert!(old.diff(&old).is_empty());
    let back: Vec<Change> = new.diff(&old).iter().map(|difference| difference.kind).collect();
    assert_eq!(back, [Change::Changed, Change::Added, Change::Removed]);
    assert_eq!(Topology::default().diff(&old).len(), old.objects().count());
}

#[test]
fn site_merge_adds_and_replaces_objects_and_prune_removes_the_rest() {
    let site = topology(SITE);
    let more = topology("bridges: [{name: web, vni: 9}, {name: extra}]");
    let kept = site.merge(&more, Prune::Keep);
    assert_eq!(kept.bridges.len(), 3);
    assert_eq!(kept.bridges["web"].vni.unwrap().get(), 9);
    assert_eq!(kept.access_ports, site.access_ports);
    assert_eq!(site.merge(&more, Prune::Remove), more);
    assert_eq!(site.merge(&site, Prune::Keep), site);
}

#[test]
fn section_1_references_to_zones_and_tunnels_are_tracked() {
    let site = topology(
        "hosts: [{name: a, vtep: 192.0.2.1}]\nbridges: [{name: web, vni: 7}]\n\
         tunnelZones: [{name: z, kind: gre, hosts: [a]}]\n\
         tunnels: [{name: far, zone: z, remote: 192.0.2.9, bridges: [web]}]\n\
         staticMacs: [{bridge: web, mac: 02:00:00:00:00:01, port: far}]\n",
    );
    let refs = |kind, id: &str| -> Vec<String> {
        site.referrers(&ObjectRef::new(kind, id)).iter().map(ToString::to_string).collect()
    };
    assert_eq!(refs(Kind::Tunnel, "far"), ["staticMacs/web/02:00:00:00:00:01"]);
    assert_eq!(refs(Kind::TunnelZone, "z"), ["tunnels/far"]);
    assert_eq!(refs(Kind::Host, "a"), ["tunnelZones/z"]);
    let mut without = site.clone();
    without.tunnels.clear();
    let errors = without.check().unwrap_err();
    assert_eq!((errors.len(), errors[0].code()), (1, "missing_reference"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn generated_site_round_trips_through_yaml(site in site()) {
        let yaml = bridge_model::site::to_yaml(&site);
        let read = bridge_model::site::parse("x", &yaml);
        prop_assert_eq!(read.map_err(|errors| errors.to_string()), Ok(site), "{}", yaml);
    }

    #[test]
    fn site_diff_is_empty_iff_sites_are_equal(old in site(), new in site()) {
        prop_assert_eq!(old.diff(&new).is_empty(), old == new);
        prop_assert!(old.diff(&old.clone()).is_empty());
        prop_assert_eq!(old.diff(&new).len(), new.diff(&old).len());
    }
}

proptest! {
    #[test]
    fn parser_never_panics_on_arbitrary_text(
        text in "[-{}\\[\\]:, \n\t\"'#&*!|>a-z0-9.]{0,120}",
        at in 0..600_usize,
    ) {
        let _ = bridge_model::site::parse("x", &text).map_err(|errors| errors.to_string());
        // Insert the text into a valid site.
        let mut site = SITE.to_owned();
        site.insert_str(at.min(site.len()), &text);
        if let Err(errors) = bridge_model::site::parse("x", &site) {
            prop_assert!(!errors.is_empty());
            for error in errors.iter() {
                prop_assert!(error.span.end <= site.len() && error.line >= 1 && error.column >= 1);
            }
            prop_assert!(errors.to_string().contains("help: "));
        }
    }
}
