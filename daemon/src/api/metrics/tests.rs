use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::VlanId;
use cluster::metrics::{Description, Family, Kind, member_families};

use super::*;
use crate::state::conditions::{Cause, Condition, Reason};
use crate::state::testing;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

const SITE: &str = "\
hosts: [{name: gw-a}]
bridges: [{name: web}, {name: db}]
gatewayBridges: [{name: gw}]
trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: eth1}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}, {gatewayBridge: gw, vid: 20, bridge: db}]
accessPorts: [{name: a1, bridge: web, host: gw-a, interface: vm9}]
";

/// The series of one family, without its name and the label `host`.
fn series(shared: &Shared, vlans: &VlanSet, family: &str) -> Vec<String> {
    let mut scrape = Scrape::new(&shared.host.name);
    add_host(&mut scrape, shared, vlans);
    let (text, prefix) = (scrape.text().unwrap(), format!("{family}{{host=\"gw-a\""));
    let lines = text.lines().filter_map(|line| line.strip_prefix(&prefix));
    lines.map(|rest| rest.trim_start_matches(',').replace(['"', '}'], "")).collect()
}

#[test]
fn port_series_use_object_names_and_vlan_series_are_opt_in() {
    let shared = testing::shared(SITE, &["eth1"]);
    let none = VlanSet::default();
    let some: VlanSet = [20, 30].map(|vid| VlanId::new(vid).unwrap()).into_iter().collect();

    assert_eq!(
        series(&shared, &none, "sluice_port_state"),
        ["port=accessPorts/a1,state=waiting 1", "port=trunks/t1,state=forwarding 1"]
    );
    assert_eq!(
        series(&shared, &none, "sluice_vlans_forwarded"),
        ["port=trunks/t1,gateway_bridge=gw 2"]
    );
    let drops = series(&shared, &none, "sluice_drops_total");
    let unknown: Vec<_> = drops.iter().filter(|series| series.contains("vlan_unknown")).collect();
    assert_eq!(unknown, ["port=trunks/t1,reason=vlan_unknown,severity=config 0"]);
    assert_eq!(series(&shared, &none, "sluice_bridge_macs"), ["bridge=db 0", "bridge=web 0"]);
    assert_eq!(series(&shared, &none, "sluice_vlan_forwarding"), [""; 0]);
    assert_eq!(series(&shared, &some, "sluice_vlan_forwarding"), ["port=trunks/t1,vlan=20 1"]);
}

#[test]
fn condition_labels_omit_macs_and_cap_object_count() {
    let shared = testing::shared(SITE, &["eth1"]);
    let statics =
        (1..=3).map(|n| (Reason::NotActive, format!("staticMacs/web/02:00:00:00:00:0{n}")));
    let ports = (100..250).map(|n| (Reason::LinkDown, format!("accessPorts/p{n}")));
    let found = statics.chain(ports).map(|(reason, object)| Condition::new(reason, object, ""));
    let mut found: Vec<_> = found.collect();
    found[0].cause =
        Some(Cause { reason: Reason::LinkDown, object: "accessPorts/p100".to_owned() });
    shared.observed.lock().since.update(Duration::ZERO, &found);
    let none = VlanSet::default();

    assert_eq!(
        series(&shared, &none, "sluice_condition")[99..],
        [
            "code=LINK_DOWN,severity=error,object=accessPorts/p199,cause= 1",
            "code=LINK_DOWN,severity=error,object=others,cause= 50",
            "code=NOT_ACTIVE,severity=warning,object=staticMacs/web,cause= 2",
            "code=NOT_ACTIVE,severity=warning,object=staticMacs/web,cause=LINK_DOWN 1",
        ]
    );
    assert_eq!(
        series(&shared, &none, "sluice_conditions"),
        ["severity=error 150", "severity=warning 3", "severity=info 0"]
    );
}

/// Returns all metric families, grouped by their heading on the metrics reference page.
fn sections() -> [(&'static str, Vec<Description>); 8] {
    fn described<S>(families: &[Family<S>]) -> Vec<Description> {
        families.iter().map(|family| family.description).collect()
    }
    [
        ("Every member, a witness included", member_families()),
        ("Takeovers, programming and workers", described(host::FAMILIES)),
        ("Conditions", described(conditions::FAMILIES)),
        ("Ports and drops", described(ports::FAMILIES)),
        ("Interfaces, LAGs and tunnels", described(links::FAMILIES)),
        ("MACs", described(macs::FAMILIES)),
        ("EVPN, OVN and other controllers", described(fabric::FAMILIES)),
        ("VLANs, on request", described(vlans::FAMILIES)),
    ]
}

/// `SNAPSHOTS=overwrite` rewrites the page from its first section on.
#[test]
fn metrics_reference_page_is_current() {
    let path = format!("{ROOT}/docs/reference/metrics.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let mut expected = page.split("\n## ").next().unwrap().to_owned();
    for (heading, families) in sections() {
        writeln!(
            expected,
            "\n## {heading}\n\n| metric | type | labels | meaning |\n|---|---|---|---|"
        )
        .unwrap();
        for Description { name, kind, labels, help } in families {
            assert_eq!(name.ends_with("_total"), kind == Kind::Counter, "{name}");
            let kind = format!("{kind:?}").to_lowercase();
            writeln!(expected, "| `{name}` | {kind} | {} | {help} |", labels.join(", ")).unwrap();
        }
    }

    if std::env::var("SNAPSHOTS").is_ok_and(|action| action == "overwrite") {
        std::fs::write(&path, &expected).unwrap();
    } else {
        assert_eq!(page, expected, "SNAPSHOTS=overwrite rewrites docs/reference/metrics.md");
    }
}

/// Checks that the Prometheus selector at the start of `text`, such as `sluice_condition{code=~A|B}` (quotes removed),
/// uses an existing metric, labels and values. Returns the family's name.
fn check_selector(text: &str, families: &[Description]) -> &'static str {
    let is_in_name = |c: char| c.is_ascii_lowercase() || c == '_';
    let (name, rest) = text.split_at(text.find(|c| !is_in_name(c)).unwrap());
    let has_series = |family: &&Description| match family.kind {
        Kind::Histogram => {
            matches!(name.strip_prefix(family.name), Some("_bucket" | "_sum" | "_count"))
        }
        Kind::Counter | Kind::Gauge => name == family.name,
    };
    let family = families.iter().find(has_series).unwrap_or_else(|| panic!("no metric {name}"));
    let matchers = rest.strip_prefix('{').and_then(|rest| rest.split('}').next());
    for matcher in matchers.into_iter().flat_map(|all| all.split(',')).map(str::trim) {
        let (label, values) = matcher.split_once(['=', '!']).unwrap();
        assert!(label == "host" || family.labels.contains(&label), "{name} has no label {label}");
        for value in values.trim_start_matches(['=', '~']).split('|') {
            let exists = match label {
                "code" => Reason::ALL.iter().any(|reason| reason.word() == value),
                "reason" => value.parse::<DropReason>().is_ok(),
                "state" | "cause" if name != "sluice_condition" => {
                    family.help.contains(&format!("`{value}`"))
                }
                _ => true,
            };
            assert!(exists, "{name} has no {label} {value}");
        }
    }
    family.name
}

#[test]
fn every_alert_is_in_the_manual_and_has_a_test() {
    let read = |path: &str| std::fs::read_to_string(format!("{ROOT}/{path}")).unwrap();
    let names = |text: String, before: &str| -> BTreeSet<String> {
        let name = |rest: &str| rest.chars().take_while(char::is_ascii_alphabetic).collect();
        text.split(before).skip(1).map(name).collect()
    };

    let alerts = names(read("packaging/monitoring/alerts.yml"), "alert: Sluice");

    assert!(alerts.contains("VlanNotLinked"));
    assert_eq!(alerts, names(read("docs/reference/output.md"), "| `Sluice"));
    assert_eq!(alerts, names(read("packaging/monitoring/alerts.test.yml"), "alertname=\"Sluice"));
}

#[test]
fn alerts_and_dashboard_use_only_existing_metrics_labels_and_codes() {
    let families: Vec<_> = sections().into_iter().flat_map(|(_, families)| families).collect();
    for file in ["alerts.yml", "alerts.test.yml", "dashboard.json"] {
        let text = std::fs::read_to_string(format!("{ROOT}/packaging/monitoring/{file}")).unwrap();
        // Strip the `job` and `instance` labels, which Prometheus adds and the alert rule tests therefore include.
        let text = text.replace(['\\', '"'], "").replace("job=sluice, instance=a, ", "");
        let text = text.replace("job=sluice, instance=b, ", "");

        let selectors = text.match_indices("sluice_").map(|(at, _)| &text[at..]);
        let used: BTreeSet<_> = selectors.map(|text| check_selector(text, &families)).collect();

        assert!(used.len() > 10, "{file}: {used:?}");
    }
}
