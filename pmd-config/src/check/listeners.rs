//! Checks the group of the control socket and the addresses that the daemon listens on. The daemon does not run these
//! checks: it reports the same faults when it opens the sockets.

use std::net::{IpAddr, SocketAddr};

use bridge_model::text::Quoted;
use nix::unistd::Group;

use super::{Context, Findings};

pub(super) fn check(context: &Context<'_>, findings: &mut Findings) {
    let node = context.node;
    if let Some(name) = &node.control_group
        && !matches!(Group::from_name(name), Ok(Some(_)))
    {
        findings.fail(
            "control socket",
            format!("this host has no group {}", Quoted(name)),
            "correct control.group, or create the group with `groupadd --system`",
        );
    }
    let cluster = node.cluster.as_ref().map_or(&[][..], |cluster| &cluster.listen);
    let sections =
        [("cluster", cluster), ("api", node.api.as_slice()), ("metrics", node.metrics.as_slice())];
    for (section, sockets) in sections {
        // Only a warning: the address may appear before the daemon starts, or `ip_nonlocal_bind` may be set.
        for ip in sockets.iter().map(SocketAddr::ip).filter(|ip| !is_local(context, *ip)) {
            findings.warn(
                section,
                format!("no interface has the address {ip} that the daemon is to listen on"),
                format!("set {section}.listen to an address that `ip address` lists"),
            );
        }
    }
}

fn is_local(context: &Context<'_>, ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    ip.is_unspecified()
        || ip.is_loopback()
        || context.host.addresses.iter().any(|one| one.address == ip)
}
