//! Test helpers that build sites, host views and byte strings.

use bridge_model::compile::{HostView, InterfaceView, Link};
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::{MacAddr, Name};

pub(crate) fn name(text: &str) -> Name {
    text.parse().unwrap()
}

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

/// Bytes from hexadecimal text; blanks are ignored.
pub(crate) fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
    digits
        .chunks(2)
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
        .collect()
}
