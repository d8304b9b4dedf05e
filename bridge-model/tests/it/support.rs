//! Sites and hosts that the tests share.

use bridge_model::compile::{HostView, InterfaceView, Link};
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::MacAddr;
pub(crate) use oracle::generate::name;
use proptest::prelude::*;

pub(crate) const SITE: &str = "
hosts: [{name: h}, {name: other}]
bridges: [{name: web}, {name: db}]
gatewayBridges: [{name: gw}]
trunks: [{name: t, gatewayBridge: gw, host: h, interface: eth1}]
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: web}
- {gatewayBridge: gw, vid: 20, bridge: db}
accessPorts:
- {name: p1, bridge: web, host: h, interface: vm1}
- {name: p2, bridge: web, host: h, interface: vm2}
- {name: p3, bridge: db, host: h, interface: vm3}
- {name: far, bridge: web, host: other, interface: vm1}
";

pub(crate) fn topology(text: &str) -> Topology {
    site::parse("test.yaml", text).unwrap_or_else(|errors| panic!("{errors}"))
}

/// The host `h` with interfaces of MTU 1500 that are up. Their addresses are 06:00:00:00:00:00 and
/// following.
pub(crate) fn view(interfaces: &[&str]) -> HostView {
    let interface = |(index, text): (u16, &&str)| InterfaceView {
        name: name(text),
        mtu: 1500,
        mac: MacAddr::new([6, 0, 0, 0, index.to_be_bytes()[0], index.to_be_bytes()[1]]),
        link: Link::Up,
    };
    HostView::new(name("h"), (0..).zip(interfaces).map(interface).collect())
}

/// A valid site. Its hosts are `gw` and `h1` to `h3`.
pub(crate) fn site() -> impl Strategy<Value = Topology> {
    any::<u64>().no_shrink().prop_map(oracle::generate::overlay::any_site)
}
