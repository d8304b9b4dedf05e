use bridge_model::types::{Epoch, InterfaceId, Revision};
use fwd::DropSample;
use fwd::counters::Snapshot;

use super::*;
use crate::state::Reading;
use crate::state::testing::{TICKS_PER_SECOND, shared as host};

fn shared(text: &str) -> Shared {
    host(text, &[])
}

fn words(shared: &Shared, now: Duration) -> Vec<(&'static str, String)> {
    conditions(shared, now).into_iter().map(|c| (c.reason.word(), c.object)).collect()
}

const SITE: &str = "\
hosts: [{name: gw-a}]
gatewayBridges: [{name: gw}]
trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: eth1}]
";

#[test]
fn healthy_host_has_no_conditions() {
    assert_eq!(words(&shared("hosts: [{name: gw-a}]"), Duration::ZERO), []);
}

#[test]
fn host_missing_from_the_site_reports_host_unknown() {
    let shared = shared("hosts: [{name: gw-b}]");

    assert_eq!(words(&shared, Duration::ZERO), [("HOST_UNKNOWN", "host".to_owned())]);
}

#[test]
fn running_out_of_counter_slots_is_reported() {
    let mut slots = CounterSlots::new(fwd::counters::CounterLayout { ports: 3, trunks: 1 });
    let reported = ["p1", "p2", "p1", "p3"].map(|name| {
        slots.port(Owner::Port(name.parse().unwrap()));
        counters_exhausted(&slots).map(|condition| condition.reason)
    });

    assert_eq!(reported, [None, None, None, Some(Reason::CountersExhausted)]);
}

#[test]
fn worker_silent_for_a_second_is_reported_as_stalled() {
    let shared = shared("hosts: [{name: gw-a}]");
    let seen_ago = |ticks: u64| {
        let alive_at = rte_rs::ticks().saturating_sub(ticks);
        shared.workers[0].observe(&fwd_worker::Observation { alive_at, ..Default::default() });
        words(&shared, Duration::ZERO)
    };

    assert_eq!(seen_ago(TICKS_PER_SECOND / 2), []);
    assert_eq!(seen_ago(TICKS_PER_SECOND), [("WORKER_STALLED", "workers/0".to_owned())]);
}

#[test]
fn worker_on_old_tables_is_reported_after_a_grace_period() {
    let shared = shared("hosts: [{name: gw-a}]");
    shared.workers[0].set_running(Epoch(0), Revision(0));

    assert_eq!(words(&shared, STALLED / 2), []);
    assert_eq!(words(&shared, STALLED), [("NOT_PROGRAMMED", "workers/0".to_owned())]);
}

#[test]
fn site_file_state_is_reported_alongside_a_waiting_port() {
    let shared = shared(SITE);
    let waiting = ("PORT_WAITING", "trunks/t1".to_owned());
    assert_eq!(words(&shared, Duration::ZERO).first(), Some(&waiting));

    for (file, word) in [
        (FileState::Missing, "SITE_FILE_MISSING"),
        (FileState::Edited, "SITE_FILE_EDITED"),
        (FileState::Refused("why".to_owned()), "SITE_REFUSED"),
    ] {
        shared.observed.lock().file = file;
        let words = words(&shared, Duration::ZERO);
        assert_eq!(words.len(), 2);
        assert!(
            words.contains(&(word, "host".to_owned())) && words.contains(&waiting),
            "{words:?}"
        );
    }
}

#[test]
fn rising_drops_are_reported_by_the_top_reason_of_each_severity() {
    let shared = shared("hosts: [{name: gw-a}]");
    let at = |second: u64, malformed: u64, bad_source: u64, chained: u64, unknown: u64| {
        let mut total = Snapshot::default();
        total.ports.resize_with(2, Default::default);
        let drops = &mut total.ports[1].drops;
        drops[DropReason::Malformed.index()] = malformed;
        drops[DropReason::BadSource.index()] = bad_source;
        drops[DropReason::BufferChained.index()] = chained;
        drops[DropReason::VlanUnknown.index()] = unknown;
        let reading = Reading { total, ..Default::default() };
        shared.observed.lock().window.push(Duration::from_secs(second), reading);
    };
    at(1, 0, 0, 0, 0);
    at(2, 4, 40, 3, 999);

    let found = conditions(&shared, Duration::from_secs(2));
    let words: Vec<_> = found.iter().map(|c| (c.reason.word(), c.object.as_str())).collect();
    assert_eq!(words, [("DROPS_BUG", "ports/t1"), ("DROPS_ATTACK", "ports/t1")]);
    assert!(found[1].message.starts_with("40.0 frames/s are dropped as bad_source: "));

    at(3, 4, 40, 3, 5999);
    at(4, 4, 40, 3, 5999);
    at(5, 4, 40, 3, 5999);
    assert_eq!(conditions(&shared, Duration::from_secs(5)), []);
}

#[test]
fn drops_on_several_ports_are_reported_with_their_sum() {
    let shared = shared("hosts: [{name: gw-a}]");
    for (second, counts) in [(1, [0, 0]), (2, [30, 500])] {
        let mut total = Snapshot::default();
        total.ports.resize_with(2, Default::default);
        for (port, count) in total.ports.iter_mut().zip(counts) {
            port.drops[DropReason::TxFull.index()] = count;
        }
        let reading = Reading { total, ..Default::default() };
        shared.observed.lock().window.push(Duration::from_secs(second), reading);
    }

    let found = conditions(&shared, Duration::from_secs(2));
    assert_eq!(found.len(), 2);
    for Condition { message, .. } in found {
        assert!(message.contains("as tx_full, and 530.0 on all ports together: "), "{message}");
    }
}

#[test]
fn bpdu_on_access_port_is_reported_for_30_seconds() {
    let shared = shared(
        "hosts: [{name: gw-a}]\n\
         bridges: [{name: web}]\n\
         accessPorts: [{name: t1, bridge: web}]",
    );
    let at = Duration::from_secs;
    let site = shared.site();
    let port = Owner::Port("t1".parse().unwrap());
    let slot = site.slots.owners().iter().position(|owner| *owner == port).unwrap();
    let head =
        [0x01, 0x80, 0xc2, 0, 0, 0, 0x52, 0x54, 0, 0, 0, 1, 0, 0x26, 0x42, 0x42, 3, 0, 0, 2, 2, 0];
    let arrives = |second, reason| {
        let sample = DropSample {
            reason,
            port: PortSlot::from_index(slot).unwrap(),
            interface: InterfaceId(0),
            len: 60,
            ticks: 0,
            head: head.into_iter().collect(),
        };
        shared.observed.lock().samples.keep(at(second), sample);
    };
    let messages = |second| {
        let found = conditions(&shared, at(second)).into_iter();
        let found = found.filter(|condition| condition.reason == Reason::BpduOnAccess);
        found.map(|c| format!("{} {}", c.object, c.message)).collect::<Vec<_>>()
    };

    arrives(100, DropReason::Reserved);
    assert_eq!(messages(100), [""; 0]);

    arrives(100, DropReason::BpduOnAccess);
    let reported = |ago| {
        format!(
            "ports/t1 a spanning tree frame arrived {ago} s ago: \
             52:54:00:00:00:01 > 01:80:c2:00:00:00 BPDU RSTP"
        )
    };
    assert_eq!(messages(102), [reported(2)]);
    assert_eq!(messages(129), [reported(29)]);
    assert_eq!(messages(130), [""; 0]);

    arrives(140, DropReason::BpduOnAccess);
    assert_eq!(messages(140), [reported(0)]);

    let blocked = Condition::new(Reason::GuardShut, "ports/t1", "the port is blocked");
    shared.observed.lock().blocked.push(blocked);
    assert_eq!(messages(140), [""; 0], "its guard says so");
}

#[test]
fn many_warnings_are_summarised_in_status_but_listed_in_full_per_object() {
    let bridges: Vec<_> = (0..2000).map(|n| format!("{{name: b{n}}}")).collect();
    let shared = shared(&format!("hosts: [{{name: gw-a}}]\nbridges: [{}]", bridges.join(",")));

    let folded = conditions(&shared, Duration::ZERO);

    assert_eq!(folded.len(), 6);
    assert!(folded.iter().any(|condition| condition.message.starts_with("1995 more ")));
    assert!(folded.iter().all(|c| c.reason.severity() == crate::state::conditions::Severity::Info));
    let objects: Vec<_> = shared.site().topology.objects().collect();
    assert_eq!(conditions_of(&shared, Duration::ZERO, &objects).len(), 2000);
    assert_eq!(conditions_of(&shared, Duration::ZERO, &objects[1990..]).len(), 11);
}

#[test]
fn split_bridge_is_a_fault_on_affected_hosts_and_a_warning_on_others() {
    let split = |first: &str| {
        let site = format!(
            "hosts: [{{name: gw-a}}, {{name: gw-b}}, {{name: gw-c}}]\nbridges: [{{name: web}}]\n\
             accessPorts: [{{name: p, bridge: web, host: {first}, interface: vm1}}, \
             {{name: q, bridge: web, host: gw-c, interface: vm1}}]"
        );
        words(&host(&site, &["vm1"]), Duration::ZERO)
    };

    assert_eq!(split("gw-a"), [("BRIDGE_SPLIT", "bridges/web".to_owned())]);
    assert_eq!(split("gw-b"), [("CONFIG_WARNING", "bridges/web".to_owned())]);
}

#[test]
fn missing_vni_remedy_points_to_ovn_in_an_ovsdb_zone() {
    let remedy = |control_plane: &str| {
        let site = format!(
            "hosts: [{{name: gw-a, vtep: 192.0.2.1}}, {{name: gw-b, vtep: 192.0.2.2}}]\n\
             tunnelZones: [{{name: dc, kind: vxlan, hosts: [gw-a, gw-b], controlPlane: {control_plane}}}]\n\
             bridges: [{{name: web}}]\naccessPorts: [{{name: p, bridge: web, host: gw-a, interface: vm1}}, \
             {{name: q, bridge: web, host: gw-b, interface: vm1}}]"
        );
        let mut found = conditions(&host(&site, &["vm1"]), Duration::ZERO).into_iter();
        found.find(|one| one.reason == Reason::BridgeSplit).unwrap().remedy
    };

    assert!(remedy("ovsdb").unwrap().contains("in OVN"));
    assert_eq!(remedy("evpn").unwrap(), "Set `vni` on the bridge.");
}

#[test]
fn link_that_ovn_has_not_bound_is_not_advised_to_set_a_vni() {
    let site = "hosts: [{name: gw-a, vtep: 192.0.2.1}, {name: gw-b, vtep: 192.0.2.2}]\n\
        tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b], controlPlane: ovsdb}]\n\
        bridges: [{name: web}]\ngatewayBridges: [{name: gw, mode: mlag}]\n\
        lags: [{name: bond, members: [{host: gw-a, interface: p0}, {host: gw-b, interface: p0}]}]\n\
        trunks: [{name: t, gatewayBridge: gw, lag: bond}]\n\
        vlanLinks: [{gatewayBridge: gw, vid: 100, bridge: web}]";

    let found = conditions(&host(site, &["p0"]), Duration::ZERO);

    let split = found.iter().find(|one| one.reason == Reason::BridgeSplit).unwrap();
    let advice = format!("{} {}", split.message, split.remedy.as_ref().unwrap());
    assert!(advice.contains("OVN has not bound") && !advice.contains("`vni`"), "{advice}");
}

#[test]
fn unlinked_native_vlan_remedy_suggests_a_vlan_link() {
    let shared = host(&SITE.replace("eth1}", "eth1, native: 10}"), &["eth1"]);

    let found = conditions(&shared, Duration::ZERO).remove(0);

    assert_eq!(found.reason, Reason::NotActive);
    assert!(found.remedy.unwrap().starts_with("Add a VLAN link"));
}

#[test]
fn redundant_trunk_without_probes_is_only_a_note() {
    let pair = SITE
        .replace("trunks: [", "trunks: [{name: t2, gatewayBridge: gw, host: gw-a, interface: e}, ")
        + "bridges: [{name: web}]\nvlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]";
    let note = |site: &str| {
        let all = conditions(&host(site, &["eth1"]), Duration::ZERO);
        all.into_iter().find(|one| one.reason == Reason::TrunkUnmonitored)
    };

    let found = note(&pair).unwrap();

    assert_eq!(summary(std::slice::from_ref(&found)), []);
    assert!(found.message.contains("on trunk t1"), "{}", found.message);
    assert!(found.remedy.unwrap().contains("`sluice set gatewayBridges/gw trunkProbes=true`"));
    assert_eq!(note(&pair.replace("{name: gw}", "{name: gw, trunkProbes: true}")), None);
}

#[test]
fn transit_that_drops_untagged_frames_is_reported_as_partial() {
    let east = "trunks: [{name: t2, gatewayBridge: gw, host: gw-a, interface: eth2}, ";
    let site = SITE
        .replace("{name: gw}", "{name: gw, mode: stp-transparent, transit: true}")
        .replace("trunks: [", east);

    let found = conditions(&host(&site, &["eth1", "eth2"]), Duration::ZERO);

    let found = found.iter().find(|one| one.reason == Reason::TransitPartial).unwrap();
    assert_eq!(found.object, "gatewayBridges/gw");
    assert!(found.message.contains("does not pass untagged frames"), "{}", found.message);
}

#[test]
fn static_mac_on_a_down_port_suggests_bringing_the_port_up() {
    let shared = host(
        "hosts: [{name: gw-a}]\n\
         bridges: [{name: web}]\n\
         accessPorts: [{name: t1, bridge: web, host: gw-a, interface: vm1, admin: down}]\n\
         staticMacs: [{bridge: web, mac: '52:54:00:00:00:01', port: t1}]",
        &["vm1"],
    );

    let all = conditions(&shared, Duration::ZERO);

    let found = all.into_iter().find(|one| one.reason.word() == "NOT_ACTIVE").unwrap();
    assert!(found.object.starts_with("staticMacs/web/"), "{found:?}");
    assert!(found.remedy.unwrap().starts_with("Bring its port up"));
}
