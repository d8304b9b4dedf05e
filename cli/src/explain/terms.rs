//! The terms that messages and documentation use.

use super::{Category, Topic};

/// Terms and their definitions. Names have no spaces, so that they need no quotes on a command line.
const TERMS: &[(&str, &str)] = &[
    (
        "description",
        "A key of every object: any text of at most 4096 bytes, shown by `get -o wide` and `describe`. It has no effect on forwarding.",
    ),
    (
        "labels",
        "A key of every object: a mapping of at most 64 keys and values, such as {rack: r4}, for people and tools. It has no effect on forwarding.",
    ),
    (
        "arbiter",
        "One of the three or five gateways and witnesses that acknowledge leases. An arbiter declares a host dead when it has not heard from it for the dead interval.",
    ),
    (
        "assignment",
        "The cluster's record of who the arbiters are, and of the designated and the backup forwarder of each VLAN. After each failure the leader commits a new assignment with a higher generation.",
    ),
    (
        "backup",
        "The backup forwarder: the gateway that takes a VLAN over when its designated forwarder fails, without waiting for a leader.",
    ),
    (
        "BUM",
        "Broadcast, unknown unicast and multicast: the frames that a bridge floods to all its ports.",
    ),
    (
        "CA",
        "Certificate authority. The cluster runs its own CAs, which sign the certificates of members and of API clients.",
    ),
    (
        "claim",
        "A gateway's announcement of the VLANs that it forwards or asks for, on trunk, underlay and management. A starting gateway listens for claims before it opens a shared VLAN.",
    ),
    (
        "commit-confirmed",
        "A change that is rolled back automatically unless `sluice confirm` follows in time. The option `--confirm` makes one, and ON_TRIAL reports it.",
    ),
    (
        "dead-interval",
        "How long an arbiter waits for a host's heartbeat before it declares the host dead: 1.1 leases, 22 ms by default.",
    ),
    (
        "designated-forwarder",
        "The one gateway that forwards a VLAN between an Ethernet segment and its bridge (DF). In mode `mlag` all gateways forward known unicast, and only the DF sends BUM traffic to the segment.",
    ),
    (
        "drain",
        "A switchover of all VLANs of a gateway to other gateways, for maintenance. `sluice undrain` returns the host to service.",
    ),
    (
        "drill",
        "A deliberate failure. The gateways that take over report how long it took and whether frames were duplicated.",
    ),
    (
        "Ethernet-segment",
        "The trunks of one gateway bridge, on whatever hosts they are. They all lead to the same physical network.",
    ),
    (
        "external-VTEP",
        "A VTEP that does not run sluiced, such as Linux, Open vSwitch or a switch. The site lists each under `tunnels`.",
    ),
    (
        "fail-over",
        "The unplanned move of VLANs to their backup forwarder when a gateway, its trunk or its underlay fails. The site's `failover` key sets the timers.",
    ),
    (
        "FDB",
        "Forwarding database, or MAC table: the bridge port behind which each MAC address is. See `sluice fdb show`.",
    ),
    (
        "fence",
        "To declare a gateway dead. The arbiters stop acknowledging its lease, so it stops forwarding before its backup starts. It can forward again under a new assignment.",
    ),
    (
        "guard",
        "BPDU guard (`bpduGuard`) and root guard (`rootGuard`) block a port on which an unwanted spanning tree frame arrives: see GUARD_SHUT. For the members that acknowledge leases see `arbiter`; for the process `sluice-guard` see `link-watchdog`.",
    ),
    (
        "heartbeat",
        "The UDP packet by which gateways and witnesses tell each other that they are alive, and renew leases. It is sent every `failover.heartbeatInterval`, 5 ms by default.",
    ),
    (
        "LAG",
        "Link aggregation group (IEEE 802.1AX): several links, the LAG members, that LACP bundles to carry one trunk. The site lists each under `lags`.",
    ),
    (
        "lease",
        "A designated forwarder's permission to forward. It ends 20 ms after a majority of the arbiters last acknowledged it, or as `failover` says. Also the mode of a gateway bridge with plain trunks, in which one trunk forwards each VLAN.",
    ),
    (
        "link-watchdog",
        "The process `sluice-guard`. It takes trunk links down when sluiced dies or stalls, so that the switch uses its other links.",
    ),
    (
        "loop-detection",
        "Gateways send probes on their ports, and block a port or VLAN on which a probe comes back: see LOOP_CUT.",
    ),
    (
        "member",
        "A host or witness that has joined the cluster: see `sluice cluster status`. A link of a LAG is always called a LAG member.",
    ),
    (
        "mlag",
        "The mode of a gateway bridge whose hosts appear to a switch as one LACP partner. All links carry unicast, and the designated forwarder sends BUM traffic.",
    ),
    ("NIC", "Network interface card: a physical network device."),
    (
        "node-file",
        "The configuration of one host, such as its name, devices and CPUs: /etc/sluice/sluice.toml by default.",
    ),
    ("pulse", "Another word for heartbeat, used in the API field `pulseGapMax`."),
    (
        "site",
        "The configuration of the whole network, which all members share: hosts, bridges, trunks, VLAN links, tunnels and the rest. Each host keeps a copy in its site file.",
    ),
    ("station", "An end host, such as a server or a VM, identified by its MAC address."),
    (
        "stp-transparent",
        "The mode of a gateway bridge that passes spanning tree frames between its trunks, so that the switches see the gateway as a cable.",
    ),
    (
        "switchover",
        "The planned move of VLANs from one working gateway to another, as in a drain. In the modes `lease` and `mlag` it loses no frame.",
    ),
    (
        "takeover",
        "A gateway starts to forward VLANs of another one, in a fail-over or a switchover. `sluice status` shows the latest takeovers, and for how long no gateway forwarded.",
    ),
    (
        "term",
        "Raft's count of leader elections, shown by `sluice cluster status`. For who forwards which VLAN see `assignment`.",
    ),
    ("underlay", "The IP network that carries the tunnels. See `sluice underlay`."),
    (
        "VNI",
        "Virtual network identifier: the number of a bridge in VXLAN packets, and its key in GRE packets.",
    ),
    (
        "VTEP",
        "Tunnel endpoint: a device, or its IP address, at which VXLAN or GRE tunnels begin and end. A host's address is `hosts.vtep`.",
    ),
    (
        "witness",
        "A member that votes and is an arbiter, but forwards nothing (`sluice-witness`). Two gateways need it as the third member to tell a crash from a cut link.",
    ),
];

/// Alternative names, each with the term that it stands for.
const ALIASES: &[(&str, &str)] = &[
    ("DF", "designated-forwarder"),
    ("backup forwarder", "backup"),
    ("generation", "assignment"),
    ("LAG member", "LAG"),
    ("lease holder", "lease"),
    ("MAC table", "FDB"),
    ("segment", "Ethernet-segment"),
    ("site file", "site"),
    ("sluice-guard", "link-watchdog"),
];

/// Every term as a topic.
pub(super) fn topics() -> impl Iterator<Item = Topic> {
    TERMS.iter().map(|(name, meaning)| Topic::new(*name, Category::Term, meaning))
}

/// Whether `asked` names `term` or an alias of it, in any case and with `-`, `_` or a space between
/// its words.
pub(super) fn is_named(term: &str, asked: &str) -> bool {
    let plain = |name: &str| name.replace(['-', '_'], " ").to_ascii_lowercase();
    let asked = plain(asked);
    plain(term) == asked || ALIASES.iter().any(|(alias, of)| *of == term && plain(alias) == asked)
}
