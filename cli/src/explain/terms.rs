//! The words in which messages speak of redundancy.

use super::{Sort, Topic};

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
        "backup",
        "The gateway that takes a VLAN over when the one that forwards it fails, without waiting for a leader.",
    ),
    (
        "drain",
        "A planned move of all VLANs of a gateway to others, which loses no frame. `sluice undrain` calls the host back.",
    ),
    (
        "drill",
        "A failure on purpose, after which the hosts that took over say how long it took and what came twice.",
    ),
    (
        "guard",
        "One of three or five gateways and witnesses that vouch for a lease. One that has not heard a host for 1.1 leases (22 ms by default) condemns it. For `bpduGuard` and `rootGuard` see GUARD_SHUT.",
    ),
    (
        "lease",
        "The right to forward VLANs, which ends 20 ms after a majority of guards last answered, or as `failover` says. Also the mode of a gateway bridge with plain trunks, of which one forwards each VLAN.",
    ),
    (
        "mlag",
        "The mode of a gateway bridge whose hosts are one LACP neighbour of a switch: all links carry unicast, and the host with the lease floods.",
    ),
    (
        "pulse",
        "The UDP packet by which gateways and witnesses tell each other that they live: every `failover.heartbeatInterval`, 5 ms by default.",
    ),
    (
        "stp-transparent",
        "The mode of a gateway bridge that passes spanning tree frames between its trunks, so that the switches block one of them.",
    ),
    (
        "takeover",
        "A gateway begins to forward VLANs of another one. `sluice status` shows the last ones, with how long nobody forwarded.",
    ),
    (
        "term",
        "What the cluster has agreed on for a time: the guards, and for each VLAN who forwards and who is the backup. A new one follows each failure. The term in `sluice cluster status` is another one, and counts elections.",
    ),
    (
        "witness",
        "A member that votes and guards and forwards nothing (`sluice-witness`): the third that two gateways need to replace each other.",
    ),
];

/// Every term as a topic.
pub(super) fn topics() -> impl Iterator<Item = Topic> {
    TERMS.iter().map(|(name, meaning)| Topic::new(*name, Sort::Term, meaning))
}
