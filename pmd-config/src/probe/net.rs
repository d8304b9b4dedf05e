//! Kernel interfaces, and which of them the administrator reaches this host through.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bridge_model::types::MacAddr;

use super::Environment;
use super::root::Root;

/// An interface of the kernel in this network namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KernelInterface {
    /// The kernel interface name.
    pub name: String,
    /// Details from sysfs; `None` if sysfs shows another network namespace.
    pub detail: Option<InterfaceDetail>,
}

/// Details of an interface from sysfs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceDetail {
    /// The MAC address, if it is an Ethernet address.
    pub mac: Option<MacAddr>,
    /// The largest layer-3 packet, in bytes.
    pub mtu: Option<u32>,
    /// Whether it is administratively up.
    pub is_up: bool,
    /// Whether it is a tap (or tun) interface.
    pub is_tap: bool,
    /// The bridge or bond it is enslaved to.
    pub master: Option<String>,
    /// The lower interfaces: a bond's members, or a VLAN interface's parent.
    pub lower: Vec<String>,
}

/// An IP address of a kernel interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceAddress {
    /// The interface that has the address.
    pub interface: String,
    pub address: IpAddr,
}

/// The interfaces that the administrator's access to the host depends on. Sluice must not take them over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Management {
    /// Interfaces that carry a default route, including lower interfaces.
    pub default_route: BTreeSet<String>,
    /// Interfaces that carry an SSH session, including lower interfaces.
    pub ssh: BTreeSet<String>,
    /// Interfaces with routes other than IPv6 link-local and multicast ones, including lower interfaces.
    pub routed: BTreeSet<String>,
}

impl Management {
    /// The reason why `interface` must not be taken: `your SSH session`, `the default route` or both.
    pub fn reason(&self, interface: &str) -> Option<&'static str> {
        match (self.default_route.contains(interface), self.ssh.contains(interface)) {
            (true, true) => Some("the default route and your SSH session"),
            (true, false) => Some("the default route"),
            (false, true) => Some("your SSH session"),
            (false, false) => None,
        }
    }
}

pub(super) fn interfaces(root: &Root) -> Vec<KernelInterface> {
    let text = root.text("/proc/thread-self/net/dev").unwrap_or_default();
    let names: BTreeSet<String> =
        text.lines().filter_map(|line| Some(line.split_once(':')?.0.trim().to_owned())).collect();
    // Use sysfs details only if sysfs lists the same interfaces as procfs: sysfs shows the network namespace in which
    // it was mounted, and procfs the current one.
    let in_sysfs: BTreeSet<String> = root
        .names("/sys/class/net")
        .into_iter()
        .filter(|name| root.exists(format!("/sys/class/net/{name}/ifindex")))
        .collect();
    let same = names == in_sysfs;
    let detail = |name: &str| same.then(|| detail(root, name));
    names.into_iter().map(|name| KernelInterface { detail: detail(&name), name }).collect()
}

fn detail(root: &Root, name: &str) -> InterfaceDetail {
    const IFF_UP: u32 = 1;
    let folder = format!("/sys/class/net/{name}");
    let flags = root.text(format!("{folder}/flags"));
    let flags = flags.and_then(|text| u32::from_str_radix(text.trim_start_matches("0x"), 16).ok());
    let entries = root.names(&folder);
    let lower = entries.iter().filter_map(|entry| entry.strip_prefix("lower_"));
    InterfaceDetail {
        mac: root.text(format!("{folder}/address")).and_then(|text| text.parse().ok()),
        mtu: root.number(format!("{folder}/mtu")),
        is_up: flags.is_some_and(|flags| flags & IFF_UP != 0),
        is_tap: root.exists(format!("{folder}/tun_flags")),
        master: root.link_name(format!("{folder}/master")),
        lower: lower.map(str::to_owned).collect(),
    }
}

/// Lists the addresses of the kernel's interfaces. They come from `getifaddrs` instead of from files, so the list is
/// empty for a fake host.
pub(super) fn addresses(root: &Root) -> Vec<InterfaceAddress> {
    let address = |entry: nix::ifaddrs::InterfaceAddress| {
        let socket = entry.address?;
        let v4 = socket.as_sockaddr_in().map(|v4| IpAddr::from(v4.ip()));
        let address = v4.or_else(|| socket.as_sockaddr_in6().map(|v6| v6.ip().into()))?;
        // An IPv4 address may have a label such as eth0:1.
        let interface = entry.interface_name.split(':').next()?.to_owned();
        Some(InterfaceAddress { interface, address })
    };
    if *root != Root::default() {
        return Vec::new();
    }
    nix::ifaddrs::getifaddrs().into_iter().flatten().filter_map(address).collect()
}

pub(super) fn management(
    root: &Root,
    environment: &Environment,
    interfaces: &[KernelInterface],
) -> Management {
    let routes = routes(root);
    let defaults = routes.iter().filter(|route| route.prefix == 0);
    let default_route = defaults.map(|route| route.interface.clone()).collect();
    let routed = routes.iter().filter(|route| !is_on_every_interface(route.network));
    let routed = routed.map(|route| route.interface.clone()).collect();
    let ssh = ssh_peers(root, environment)
        .into_iter()
        .filter_map(|peer| egress_interface(&routes, peer))
        .filter(|interface| interface != "lo")
        .collect();
    Management {
        default_route: with_lower(default_route, interfaces),
        ssh: with_lower(ssh, interfaces),
        routed: with_lower(routed, interfaces),
    }
}

/// Whether `network` is IPv6 link-local or multicast, for which every interface that is up has a route.
fn is_on_every_interface(network: IpAddr) -> bool {
    matches!(network, IpAddr::V6(network) if network.is_unicast_link_local() || network.is_multicast())
}

/// Returns `names` and, recursively, their lower interfaces.
pub(super) fn with_lower(
    names: BTreeSet<String>,
    interfaces: &[KernelInterface],
) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    let mut open: Vec<String> = names.into_iter().collect();
    while let Some(name) = open.pop() {
        let detail = interfaces
            .iter()
            .find(|interface| interface.name == name)
            .and_then(|interface| interface.detail.as_ref());
        if all.insert(name)
            && let Some(detail) = detail
        {
            open.extend(detail.lower.iter().cloned());
        }
    }
    all
}

/// Returns the remote addresses of SSH sessions: our own, and every connection to the SSH port, because sudo hides
/// `SSH_CONNECTION`.
fn ssh_peers(root: &Root, environment: &Environment) -> BTreeSet<IpAddr> {
    const SSH: u16 = 22;
    const ESTABLISHED: &str = "01";
    let mut peers = BTreeSet::new();
    let mut ports = BTreeSet::from([SSH]);
    if let Some(connection) = &environment.ssh_connection {
        let mut words = connection.split_whitespace();
        // A link-local address may carry its interface: fe80::1%eth0.
        let peer: Option<IpAddr> =
            words.next().and_then(|word| word.split('%').next()?.parse().ok());
        peers.extend(peer);
        ports.extend(words.nth(2).and_then(|port| port.parse::<u16>().ok()));
    }
    for table in ["/proc/thread-self/net/tcp", "/proc/thread-self/net/tcp6"] {
        let text = root.text(table).unwrap_or_default();
        for line in text.lines().skip(1) {
            let words: Vec<&str> = line.split_whitespace().collect();
            let [_, local, remote, ESTABLISHED, ..] = words[..] else { continue };
            let port =
                local.rsplit_once(':').and_then(|(_, port)| u16::from_str_radix(port, 16).ok());
            if port.is_some_and(|port| ports.contains(&port)) {
                peers.extend(remote.rsplit_once(':').and_then(|(address, _)| tcp_address(address)));
            }
        }
    }
    peers.into_iter().map(|peer| peer.to_canonical()).collect()
}

/// An address as `/proc/thread-self/net/tcp` prints it: 32-bit words in the host's byte order.
fn tcp_address(text: &str) -> Option<IpAddr> {
    let word = |at: usize| u32::from_str_radix(text.get(at * 8..at * 8 + 8)?, 16).ok();
    match text.len() {
        8 => Some(Ipv4Addr::from(word(0)?.to_ne_bytes()).into()),
        32 => {
            let mut bytes = [0; 16];
            for (at, chunk) in bytes.as_chunks_mut::<4>().0.iter_mut().enumerate() {
                *chunk = word(at)?.to_ne_bytes();
            }
            Some(Ipv6Addr::from(bytes).into())
        }
        _ => None,
    }
}

struct Route {
    network: IpAddr,
    prefix: u32,
    metric: u32,
    interface: String,
}

fn routes(root: &Root) -> Vec<Route> {
    let v4 = root.text("/proc/thread-self/net/route").unwrap_or_default();
    let v6 = root.text("/proc/thread-self/net/ipv6_route").unwrap_or_default();
    v4.lines().skip(1).filter_map(route_v4).chain(v6.lines().filter_map(route_v6)).collect()
}

/// `RTF_UP`: the route is in use.
const RTF_UP: u32 = 1;

fn route_v4(line: &str) -> Option<Route> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [interface, network, _, flags, _, _, metric, mask, ..] = words[..] else { return None };
    let flags = u32::from_str_radix(flags, 16).ok()?;
    let mask = u32::from_str_radix(mask, 16).ok()?;
    (flags & RTF_UP != 0).then_some(Route {
        network: tcp_address(network)?,
        prefix: mask.count_ones(),
        metric: metric.parse().ok()?,
        interface: interface.to_owned(),
    })
}

fn route_v6(line: &str) -> Option<Route> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [network, prefix, _, _, _, metric, _, _, flags, interface] = words[..] else { return None };
    let flags = u32::from_str_radix(flags, 16).ok()?;
    let network = u128::from_str_radix(network, 16).ok()?;
    // Skip routes on the loopback interface, where the kernel keeps an "unreachable" default route.
    (flags & RTF_UP != 0 && interface != "lo").then_some(Route {
        network: Ipv6Addr::from(network).into(),
        prefix: u32::from_str_radix(prefix, 16).ok()?,
        metric: u32::from_str_radix(metric, 16).ok()?,
        interface: interface.to_owned(),
    })
}

/// Returns the egress interface for `peer`: longest prefix first, then lowest metric.
fn egress_interface(routes: &[Route], peer: IpAddr) -> Option<String> {
    routes
        .iter()
        .filter(|route| covers(route, peer))
        .max_by_key(|route| (route.prefix, std::cmp::Reverse(route.metric)))
        .map(|route| route.interface.clone())
}

fn covers(route: &Route, peer: IpAddr) -> bool {
    match (route.network, peer) {
        (IpAddr::V4(network), IpAddr::V4(peer)) => {
            let differ = network.to_bits() ^ peer.to_bits();
            differ.leading_zeros() >= route.prefix
        }
        (IpAddr::V6(network), IpAddr::V6(peer)) => {
            let differ = network.to_bits() ^ peer.to_bits();
            differ.leading_zeros() >= route.prefix
        }
        _ => false,
    }
}
