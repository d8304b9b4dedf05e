//! BGP EVPN through a stock FRR.
//!
//! FRR speaks EVPN for the kernel's bridges. So each VNI gets a *mirror* in the kernel, which carries no frame: a bridge with a
//! VXLAN device and one more port. FRR advertises the MACs that we put on that port, and writes what it receives into the FDB of
//! the VXLAN device.
//!
//! `adapter` holds the logic and does no I/O. `driver` connects it to the session, to `netlink` and to FRR's `vty`
//! sockets.

mod adapter;
mod driver;
mod kernel;
mod netlink;
mod segments;
mod vty;

pub use driver::{remove_mirror, run};

/// Feeds `bytes` to every parser of this crate, and counts the items that parse. For fuzzing.
#[doc(hidden)]
pub fn parse_all(bytes: &[u8]) -> usize {
    let mut next_hops = netlink::decode::NextHops::default();
    netlink::decode::messages(bytes).for_each(|message| next_hops.add(message.payload()));
    let is_understood = |kind, payload: &[u8]| {
        netlink::decode::notice(kind, payload).is_some()
            || netlink::decode::route(payload, &next_hops).is_some()
    };
    let messages = netlink::decode::messages(bytes);
    messages.filter(|message| is_understood(message.message_type(), message.payload())).count()
        + vty::neighbors(bytes).map_or(0, |neighbors| neighbors.len())
        + vty::routes::learned(bytes).len()
        + vty::segments::parse_all(bytes)
        + usize::from(vty::has_own_path(bytes))
        + usize::from(vty::has_ipv6_vteps(bytes))
}
