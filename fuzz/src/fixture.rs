//! The host configuration that the pipeline and protocol targets run on.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::LazyLock;

use bridge_model::compile::{Compiled, HostView, InterfaceView, Link, Numbering, compile};
use bridge_model::types::{InterfaceId, MacAddr, Name};

/// The interfaces of `site.yaml`, in the order of their numbers.
const INTERFACES: [&str; 6] = ["up0", "up1", "tap0", "vm0", "vm1", "vm2"];

/// Number of interfaces.
pub(crate) const COUNT: usize = INTERFACES.len();

/// Returns the MAC of an interface.
pub(crate) fn mac(interface: InterfaceId) -> MacAddr {
    let [high, low] = interface.0.to_be_bytes();
    MacAddr::new([2, 0, 0, 0, high, low])
}

fn name(text: &str) -> Name {
    text.parse().unwrap_or_else(|error| panic!("{error}"))
}

/// The tables of host `h`.
pub(crate) fn compiled() -> &'static Compiled {
    static COMPILED: LazyLock<Compiled> = LazyLock::new(compile_site);
    &COMPILED
}

fn compile_site() -> Compiled {
    let site = bridge_model::site::parse("site.yaml", include_str!("site.yaml"));
    let topology = site.unwrap_or_else(|errors| panic!("{errors}"));
    if let Err(errors) = topology.check() {
        panic!("{errors:?}");
    }
    let interface = |(text, id): (&&str, u16)| InterfaceView {
        name: name(text),
        mtu: 1500,
        mac: mac(InterfaceId(id)),
        link: Link::Up,
    };
    let view = HostView::new(name("h"), INTERFACES.iter().zip(0..).map(interface).collect());
    let compiled = compile(&topology, &view, &mut Numbering::default());
    compiled.unwrap_or_else(|error| panic!("{error}"))
}

/// Returns the resolved MACs of the next hops in `site.yaml`. One next hop is left unresolved.
pub(crate) fn neighbors() -> BTreeMap<IpAddr, MacAddr> {
    ["192.0.2.2", "192.0.2.254", "2001:db8::2"]
        .iter()
        .zip(1..)
        .filter_map(|(text, last)| Some((text.parse().ok()?, MacAddr::new([6, 0, 0, 0, 0, last]))))
        .collect()
}
