//! Checks of interface kinds that go through the kernel: packet sockets, XDP sockets and taps.

use std::collections::BTreeSet;
use std::iter::once;
use std::net::SocketAddr;

use super::{Context, Findings, advice, nics, subject};
use crate::node::{Interface, Kind, NodeFile};
use crate::probe::{Capability, Host};

const PACKET_SOCKET: &[Capability] = &[Capability::NetRaw, Capability::NetAdmin];
const XDP_SOCKET: &[Capability] = &[Capability::NetRaw, Capability::NetAdmin, Capability::Bpf];
const TAP: &[Capability] = &[Capability::NetAdmin];

/// Checks the process's capabilities. Only a restart can fix these, because a process never gains a capability.
pub(super) fn capabilities(host: &Host, interface: &Interface, findings: &mut Findings) {
    if matches!(interface.kind, Kind::AfPacket { .. } | Kind::AfXdp { .. }) {
        check_capabilities(host, interface, socket_capabilities(host, interface), findings);
    }
}

fn socket_capabilities(host: &Host, interface: &Interface) -> &'static [Capability] {
    // CAP_SYS_ADMIN includes CAP_BPF.
    let needs_bpf =
        matches!(interface.kind, Kind::AfXdp { .. }) && !host.process.has(Capability::SysAdmin);
    if needs_bpf { XDP_SOCKET } else { PACKET_SOCKET }
}

/// Whether the process has the `needed` capabilities. Records a failure if not.
fn check_capabilities(
    host: &Host,
    interface: &Interface,
    needed: &[Capability],
    findings: &mut Findings,
) -> bool {
    let names = |list: &[Capability]| {
        list.iter().map(|capability| capability.as_str()).collect::<Vec<_>>().join(" ")
    };
    let missing: Vec<Capability> =
        needed.iter().copied().filter(|capability| !host.process.has(*capability)).collect();
    if missing.is_empty() {
        return true;
    }
    findings.fail(
        subject(interface),
        format!("{} needs {}, which this process lacks", interface.kind.as_str(), names(&missing)),
        format!("run as root, or set AmbientCapabilities={} in the service unit", names(needed)),
    );
    false
}

/// Checks an `af_packet` or `af_xdp` interface, which must already exist in the kernel.
pub(super) fn existing(
    context: &Context<'_>,
    interface: &Interface,
    name: &str,
    findings: &mut Findings,
) -> bool {
    let host = context.host;
    let subject = subject(interface);
    if !host.root.exists("/proc/thread-self/net/packet") {
        findings.fail(
            subject,
            "this kernel has no packet sockets",
            advice::modules(&["af_packet"]),
        );
        return false;
    }
    let Some(kernel) = host.interface(name) else {
        let (text, fix) = describe_missing(context, name);
        findings.fail(subject, text, fix);
        return false;
    };
    if name == "lo" {
        let fix = "name an Ethernet interface in interface =";
        findings.fail(subject, "lo is the loopback interface, which carries no Ethernet", fix);
        return false;
    }
    if !check_capabilities(host, interface, socket_capabilities(host, interface), findings) {
        return false;
    }
    let summary = if matches!(interface.kind, Kind::AfXdp { .. }) {
        if !suits_xdp(context, interface, name, findings) {
            return false;
        }
        format!("af_xdp {name}: the host's own stack will get none of its frames")
    } else {
        format!("af_packet {name}: functional, not fast")
    };
    if let Some(text) = shared_with_host(context.node, host, interface) {
        findings.warn(&subject, text, "use a dedicated interface for the gateway");
    } else if matches!(interface.kind, Kind::AfPacket { .. }) {
        check_exposure(host, name, &subject, findings);
    }
    let Some(detail) = &kernel.detail else {
        findings.ok(subject, summary);
        return true;
    };
    if let Some(master) = &detail.master {
        findings.fail(
            subject,
            format!("{name} is a port of {master}, which takes its frames"),
            format!("ip link set {} nomaster", advice::quoted(name)),
        );
        return false;
    }
    let down = if detail.is_up { "" } else { "; is down, will be set up" };
    findings.ok(subject, format!("{summary}{down}"));
    true
}

/// Warns if the kernel listens on an interface that the host does not route through. A packet socket gets only copies.
fn check_exposure(host: &Host, name: &str, subject: &str, findings: &mut Findings) {
    let ipv6_off = format!("net/ipv6/conf/{name}/disable_ipv6");
    let has_ipv6 = host.root.number(format!("/proc/sys/{ipv6_off}")) == Some(0_u8);
    if !has_ipv6 || host.management.routed.contains(name) {
        return;
    }
    let set = |key: &str, value: u8| format!("{}={value}", advice::quoted(key));
    let ipv4 = |key: &str, value: u8| set(&format!("net/ipv4/conf/{name}/{key}"), value);
    let settings = [set(&ipv6_off, 1), ipv4("rp_filter", 1), ipv4("arp_ignore", 8)].join(" ");
    findings.warn(
        subject,
        format!("the kernel listens on {name} too: end hosts there reach this host's services"),
        format!("sysctl {settings}, and keep that in /etc/sysctl.d"),
    );
}

fn suits_xdp(
    context: &Context<'_>,
    interface: &Interface,
    name: &str,
    findings: &mut Findings,
) -> bool {
    let protocols = context.host.root.text("/proc/thread-self/net/protocols");
    if protocols.is_some_and(|table| !table.lines().any(|line| line.starts_with("XDP "))) {
        let fix = "use a kernel with CONFIG_XDP_SOCKETS, or kind = \"af_packet\"";
        findings.fail(subject(interface), "this kernel has no XDP sockets", fix);
        return false;
    }
    let Some(reason) = host_use(context.node, context.host, name) else { return true };
    let text = format!("{name} carries {reason}, which af_xdp would cut off");
    findings.fail(subject(interface), text, "use a dedicated interface, or kind = \"af_packet\"");
    false
}

/// Returns a warning if this host itself depends on an `af_packet` interface.
pub fn shared_with_host(node: &NodeFile, host: &Host, interface: &Interface) -> Option<String> {
    let Kind::AfPacket { interface: name } = &interface.kind else { return None };
    let reason = host_use(node, host, name)?;
    Some(format!("{name} carries {reason}: its frames will be bridged as well"))
}

/// Describes the host's own use of a kernel interface, such as carrying the cluster address.
fn host_use(node: &NodeFile, host: &Host, name: &str) -> Option<String> {
    let cluster = || {
        let cluster = node.cluster.as_ref()?;
        let advertised = cluster.advertise.iter().filter_map(|at| at.parse::<SocketAddr>().ok());
        let ours: Vec<_> = advertised.chain(cluster.listen.clone()).map(|at| at.ip()).collect();
        let mut own = host.addresses.iter().filter(|one| ours.contains(&one.address));
        let carried =
            own.find(|one| host.with_lower(once(one.interface.as_str())).contains(name))?;
        Some(format!("the cluster address {}", carried.address))
    };
    cluster().or_else(|| host.management.reason(name).map(str::to_owned))
}

/// Returns the message and the fix for a missing kernel interface.
fn describe_missing(context: &Context<'_>, name: &str) -> (String, String) {
    const AWAITED: &str = "create it or bring it back, and a running sluiced opens it by itself";
    const OFFERED: usize = 8;
    let taken = configured(context);
    let all = context.host.interfaces.iter().map(|interface| interface.name.as_str());
    let free = all.filter(|name| !taken.contains(name) && context.host.is_free(name));
    let free: Vec<&str> = free.take(OFFERED).collect();
    let text = format!("there is no kernel interface {name} in this network namespace");
    let fix = if free.is_empty() {
        let name = advice::quoted(name);
        format!("{AWAITED}; for example: ip link add {name} type veth peer name peer0")
    } else {
        format!("{AWAITED}; or set interface = to one of: {}", free.join(", "))
    };
    (text, fix)
}

/// The names of the kernel interfaces that the node's interfaces use or will create.
fn configured<'a>(context: &'a Context<'_>) -> BTreeSet<&'a str> {
    let named = context.node.interfaces.iter().filter_map(|one| match &one.kind {
        Kind::AfPacket { interface } | Kind::AfXdp { interface, .. } | Kind::Tap { interface } => {
            Some(interface)
        }
        _ => None,
    });
    let nics = nics::named(context).filter_map(|(_, address)| context.host.pci_device(address));
    named.chain(nics.flat_map(|nic| &nic.kernel_names)).map(String::as_str).collect()
}

pub(super) fn tap(
    context: &Context<'_>,
    interface: &Interface,
    name: &str,
    findings: &mut Findings,
) -> bool {
    const TUN: &str = "/dev/net/tun";
    let host = context.host;
    let subject = subject(interface);
    if !host.root.exists(TUN) {
        findings.fail(subject, format!("{TUN} is missing"), advice::modules(&["tun"]));
        return false;
    }
    if !host.root.may_use(TUN) {
        let fix = "run as root, or set DeviceAllow=/dev/net/tun rw in the service unit";
        findings.fail(subject, format!("this process may not open {TUN}"), fix);
        return false;
    }
    if !check_capabilities(host, interface, TAP, findings) {
        return false;
    }
    // A running daemon's own tap does not conflict with a restart of that daemon.
    let existing = host.interface(name).filter(|_| context.holder.is_none());
    let is_tap =
        existing.and_then(|kernel| kernel.detail.as_ref()).is_none_or(|detail| detail.is_tap);
    match existing {
        Some(_) if !is_tap => {
            findings.fail(
                subject,
                format!("the kernel has an interface {name} already, and it is not a tap"),
                "set interface = to a free name",
            );
            return false;
        }
        Some(_) => {
            findings.ok(subject, format!("tap {name}: there already, will be used"));
        }
        None => findings.ok(subject, format!("tap {name}: functional, not fast")),
    }
    true
}
