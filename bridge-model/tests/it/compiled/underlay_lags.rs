//! Tests of underlay links on a LAG: their MAC, MTU and carrier, and the tables of the members.

use bridge_model::catalog::reason::PuntReason;
use bridge_model::compile::{Class, Compiled, HostView, Link, ReservedAction, TaggedClasses};
use bridge_model::topology::{Kind, ObjectRef};
use bridge_model::types::{InterfaceId, MacAddr, UnderlayId, VlanId};
use wire::reserved::ReservedClass;

use super::overlay::{compiled, notes, paths};
use crate::support::{name, topology, view};

const SITE: &str = "
hosts:
- {name: h, vtep: 192.0.2.1, underlay: [{lag: bond0, vlan: 40, addresses: 192.0.2.1/24}]}
- {name: far, vtep: 192.0.2.2}
tunnelZones: [{name: dc, kind: vxlan, hosts: [h, far]}]
gatewayBridges: [{name: gw}]
lags: [{name: bond0, members: [{host: h, interface: eth1}, {host: h, interface: eth2}]}]
";

fn up(interfaces: &[&str]) -> HostView {
    let mut view = view(interfaces);
    view.lags_up.insert(name("bond0"));
    view
}

fn site(text: &str, view: &HostView) -> Compiled {
    compiled(&topology(text), view)
}

#[test]
fn c7_every_member_accepts_the_link_and_lacp_whatever_the_trunk_does() {
    let trunk =
        |admin| format!("trunks: [{{name: t, gatewayBridge: gw, lag: bond0, admin: {admin}}}]");
    let mut view = up(&["eth1", "eth2"]);
    view.interfaces[0].link = Link::Down;
    for (trunks, port) in
        [(String::new(), "%bond0:40"), (trunk("up"), "t"), (trunk("down"), "%bond0:40")]
    {
        let tables = site(&format!("{SITE}{trunks}"), &view).tables;
        for member in &tables.interfaces {
            let TaggedClasses::Trunk { classes, .. } = &member.tagged else { panic!("{trunks}") };
            assert_eq!(*classes.get(VlanId::new(40).unwrap()), Class::Underlay(UnderlayId(0)));
            let lacp = member.reserved.action(ReservedClass::LinkLocal(2));
            assert_eq!(lacp, ReservedAction::Consume(PuntReason::SlowProtocol), "{trunks}");
        }
        let [lag] = &*tables.lags else { panic!("{trunks}") };
        assert_eq!(tables.ports[lag.port.index()].name.as_str(), port);
        let members = tables.interfaces_of_link(&tables.underlay.links[0]);
        assert_eq!(members, [InterfaceId(0), InterfaceId(1)]);
    }
}

#[test]
fn adding_an_underlay_link_keeps_the_lacp_identity_of_a_trunks_lag() {
    let with_link = format!("{SITE}trunks: [{{name: t, gatewayBridge: gw, lag: bond0}}]");
    let without = with_link.replace("lag: bond0, vlan", "interface: eth3, vlan");
    let config = |text: &str| site(text, &up(&["eth1", "eth2"])).tables.lags[0].config.clone();
    assert_eq!(config(&with_link), config(&without));
}

#[test]
fn c2_link_has_a_path_while_its_lag_is_up_with_the_smallest_mtu() {
    let mut view = up(&["eth1", "eth2"]);
    view.interfaces[0].link = Link::Down;
    view.interfaces[1].mtu = 1400;
    let (found, mtu) = paths(&site(SITE, &view), "far");
    assert_eq!((found.len(), mtu), (1, 1400));
    view.interfaces[0].link = Link::Up;
    view.lags_up.clear();
    assert_eq!(paths(&site(SITE, &view), "far"), (Vec::new(), 0));
}

#[test]
fn check_counts_a_new_lag_as_up_only_if_a_member_has_carrier() {
    let site = topology(SITE);
    let unused = topology(&SITE.replace("lag: bond0", "interface: eth3"));
    let narrower = topology(&SITE.replace(", {host: h, interface: eth2}", ""));
    for (running, link, is_up) in [
        (&unused, Link::Up, true),
        (&narrower, Link::Up, true),
        (&unused, Link::Down, false),
        (&site, Link::Up, false),
    ] {
        let mut view = view(&["eth1", "eth2"]);
        (view.interfaces[0].link, view.interfaces[1].link) = (Link::Down, link);

        view.assume_new_lags_up(running, &site);

        assert_eq!(paths(&compiled(&site, &view), "far").0.len(), usize::from(is_up));
    }
}

#[test]
fn c7_link_mac_depends_on_host_and_lag_but_on_no_member() {
    let mac = |text: &str, view: &HostView| site(text, view).tables.underlay.links[0].mac;
    let both = up(&["eth1", "eth2"]);
    let own = mac(SITE, &both);
    assert_eq!(own.octets()[0] & 0x03, 0x02, "individual and locally administered");
    assert!(both.interfaces.iter().all(|member| member.mac != own));
    assert_eq!(mac(SITE, &up(&["other", "eth2"])), own);
    assert_eq!(mac(&SITE.replace("{host: h, interface: eth1}, ", ""), &both), own);

    assert_ne!(both.lag_mac(&name("bond1")), own);
    let other_system = HostView { system_id: MacAddr::from_u64(0x0400_0000_0009), ..both.clone() };
    assert_ne!(mac(SITE, &other_system), own);
    assert_ne!(HostView { host: name("far"), ..both }.lag_mac(&name("bond0")), own);
}

/// A release that derived another MAC would change the address of every link, and of its tap, at an upgrade.
#[test]
fn link_mac_is_the_same_in_every_release() {
    assert_eq!(view(&[]).lag_mac(&name("bond0")).to_string(), "12:56:b6:29:92:31");
}

#[test]
fn link_waits_only_if_every_member_is_missing() {
    let found = site(SITE, &up(&["eth2"]));
    assert_eq!(notes(&found), ["lags/bond0: this host has no interface eth1, so the port waits"]);
    assert_eq!(found.tables.underlay.links.len(), 1);
    let found = site(SITE, &view(&["eth3"]));
    assert!(found.tables.underlay.links.is_empty() && found.tables.lags.is_empty());
    let waiting =
        notes(&found).into_iter().filter(|note| note.ends_with("its underlay link waits"));
    assert_eq!(waiting.count(), 2);
}

#[test]
fn lag_of_an_underlay_link_is_in_use() {
    let (mut site, lag) = (topology(SITE), ObjectRef::new(Kind::Lag, "bond0"));
    assert_eq!(site.referrers(&lag), [ObjectRef::new(Kind::Host, "h")]);
    site.lags.remove("bond0");
    let errors: Vec<String> = site.check().unwrap_err().iter().map(ToString::to_string).collect();
    assert_eq!(errors, ["hosts/h: underlay names lags/bond0, which does not exist"]);
}
