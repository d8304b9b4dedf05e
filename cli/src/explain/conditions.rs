//! The conditions that `sluice status` reports, by the word in brackets behind the message.
//!
//! The daemon sends effect and remedy with each; this is for those who meet the word in a log or an
//! alarm.

use super::{Sort, Topic};

const CONDITIONS: &[(&str, &str, &str)] = &[
    (
        "WORKER_STALLED",
        "A worker does not run, so frames on its interfaces are not forwarded.",
        "Find what took its CPU; if it does not recover, restart sluiced and report the log.",
    ),
    (
        "ACCOUNTING_DIFFERENCE",
        "Frames ended without being counted: a bug.",
        "Report it with the output of `sluice drops -o json` and `sluice status -o json`.",
    ),
    (
        "SITE_REFUSED",
        "The site file has mistakes or cannot be compiled; the gateway runs the configuration that it had before.",
        "Correct the places that `sluice check -f FILE` shows, then `systemctl reload sluiced` or `kill -HUP $(pidof sluiced)`.",
    ),
    (
        "REVISION_REFUSED",
        "The cluster has agreed on a revision that cannot run on this host, which runs an older one.",
        "Change what the message names, or go back with `sluice rollback REVISION`.",
    ),
    (
        "STORE_UNAVAILABLE",
        "The store of the cluster node cannot be used; forwarding goes on, changes are refused on this host.",
        "Do what the message says; it is tried again every few seconds.",
    ),
    (
        "CERTIFICATE_EXPIRED",
        "A certificate or CA that this host uses has expired.",
        "Do what the message says.",
    ),
    (
        "NO_LEADER",
        "A majority of the voters cannot be reached: nothing can be changed. Forwarding goes on unless LEASE_LOST stands beside it.",
        "See `sluice cluster status`; start what is missing, or repair the network.",
    ),
    (
        "LEASE_LOST",
        "Too few guards answer this host, or any. Without a lease a host joins no VLAN to its bridge; in mode `mlag`, it floods to none.",
        "See `sluice cluster status`: bring up the members that are missing, or the UDP way to them.",
    ),
    (
        "VLANS_WAITING",
        "Hosts that are to forward VLANs are not there or have no working trunk, and no other one may: nobody forwards them.",
        "Bring the host or its trunk back, or `sluice undrain` one that is drained; if a host is gone for good, delete its trunks, or set `admin: down` on them.",
    ),
    (
        "NOT_PROGRAMMED",
        "A worker did not take the newest tables and forwards by the ones before.",
        "If it lasts for more than a few seconds, restart sluiced and report the log.",
    ),
    (
        "INTERFACE_GONE",
        "A device of the node file was there and has vanished; its ports carry nothing.",
        "Bring the device back and restart sluiced.",
    ),
    (
        "INTERFACE_ABSENT",
        "A device of the node file was not there at the start; its ports carry nothing.",
        "Make it available, as `sluice check --host` says, and restart sluiced; or remove it from the node file.",
    ),
    (
        "DROPS_BUG",
        "Drops that point to a bug are increasing.",
        "See `sluice drops`, and report the reason with its sample frame.",
    ),
    (
        "LINK_DOWN",
        "A bound port has no carrier; stations behind it were forgotten.",
        "Plug in the cable, or set `admin: down` if it is meant to be down.",
    ),
    (
        "SINGLE_FAILURE",
        "A VLAN has no second way: one host, trunk or guard that fails would cut it.",
        "Give the VLAN a trunk on another gateway, or bring back what is missing or drained.",
    ),
    (
        "DRAINED",
        "A host forwards nothing because somebody wants it so; others forward its VLANs.",
        "When the work on it is done: `sluice undrain`, on another host with its name.",
    ),
    (
        "LOOP_CUT",
        "Frames that leave by one place come back by another; one of the two is cut, a VLAN of a trunk or an access port.",
        "Take away the second way between the two places that the message names. The cut ends by itself.",
    ),
    (
        "GUARD_SHUT",
        "`bpduGuard` or `rootGuard` has shut a port, or a VLAN on it, because of a spanning tree frame.",
        "Turn off spanning tree on the sender that the message names, or remove the guard. The port opens by itself.",
    ),
    (
        "UNDERLAY_MISSING",
        "This host is to tunnel and has no way onto the underlay.",
        "Set `underlay` on the host, or add the link's interface to the node file and restart sluiced.",
    ),
    (
        "ADDRESS_CONFLICT",
        "Another station uses an underlay address of this host, so tunnels come and go.",
        "Find the station by its MAC address on the switches; one of the two must get another address.",
    ),
    (
        "TUNNEL_DOWN",
        "BFD says that a host or a tunnel's endpoint is out of reach; nothing is sent to it and its stations were forgotten.",
        "See `sluice tunnels NAME -o wide`; look at the underlay between the two, and whether the other side runs.",
    ),
    (
        "TUNNEL_NO_ROUTE",
        "No link with carrier and no route leads to a host or a tunnel's endpoint.",
        "Bring up the link, or add a route or an address to this host in the site file.",
    ),
    (
        "NEIGHBOR_UNRESOLVED",
        "A next hop on the underlay does not answer ARP or neighbour solicitations.",
        "See `sluice underlay`; check the cable, the VLAN of the link and the address of the next hop.",
    ),
    (
        "PORT_WAITING",
        "A port is bound to an interface that the node file does not have.",
        "Add the interface to the node file and restart sluiced, or correct `interface` in the site file.",
    ),
    (
        "HOST_UNKNOWN",
        "The site does not know this host, so no port is bound to it and it forwards nothing.",
        "Add the host to `hosts` in the site file, or correct `name` in the node file.",
    ),
    (
        "BRIDGE_SPLIT",
        "A bridge has ports on several hosts that do not tunnel to each other.",
        "Set `vni` on the bridge, and put the hosts into one of `tunnelZones`.",
    ),
    (
        "SITE_FILE_EDITED",
        "The site file was edited and not loaded; changes are refused so that the edit is not lost.",
        "Load it: `systemctl reload sluiced` or `kill -HUP $(pidof sluiced)`.",
    ),
    (
        "SITE_FILE_MISSING",
        "There is neither a site file nor a site; at the next start this host would have no ports.",
        "Create it with `sluice apply -f FILE`, or correct `site` in the node file. A host that is about to join a cluster needs none.",
    ),
    (
        "STATE_NOT_WRITABLE",
        "The site file cannot be made a copy of the site in force; the cluster's store has it.",
        "Make room on the file systems of the site file and of the `state` folder, and make both writable for sluiced.",
    ),
    (
        "MEMBER_SILENT",
        "Another member of the cluster was not heard for a while.",
        "See whether it runs and is reached; `sluice cluster remove NAME` if it is gone for good and a majority is left.",
    ),
    (
        "MEMBER_REFUSES",
        "Another member cannot run a revision that the cluster has agreed on.",
        "Change what the message names, or go back: `sluice rollback REVISION`. `sluice status` on that member says more.",
    ),
    (
        "CERTIFICATE_EXPIRING",
        "A certificate or CA that this host uses expires soon.",
        "Do what the message says.",
    ),
    (
        "API_UNSERVED",
        "The node file asks for the API on a remote address, and it is not served there.",
        "Do what the message says; it is tried again every few seconds.",
    ),
    (
        "PATH_MTU",
        "Ports of a bridge take larger packets than its tunnels carry; those are dropped, and their senders told by ICMP.",
        "Lower the MTU of the stations, raise that of the underlay, or set `mssClamp: true` for TCP.",
    ),
    (
        "LAG_MEMBER_OUT",
        "Members of an aggregation carry nothing; the others carry the traffic, with less room. The message says why each is out.",
        "Plug in the cable, or configure LACP on the switch's port as on the others.",
    ),
    (
        "PVID_INCONSISTENT",
        "PVST+ frames arrive by a trunk in another VLAN than they were sent in: the two VLANs are one, for data as well.",
        "Give both ends of the trunk the same native VLAN, or find what changes tags between them.",
    ),
    (
        "STATION_FLAPPING",
        "A station sends from two places of a bridge in turns, more than ten times a second, and is held at one of them for 30 seconds.",
        "Find out whether two stations have this address, or whether one has links to both places that are no aggregation.",
    ),
    (
        "BPDU_ON_ACCESS",
        "Spanning tree frames arrive on an access port, which is no part of a spanning tree: something behind it is a bridge, and there may be a loop.",
        "Find the sender with `sluice drops bpdu_on_access`; turn off spanning tree there, or connect it to a trunk.",
    ),
    (
        "DROPS_ATTACK",
        "Drops that point to an attack or a broken station are increasing.",
        "See `sluice drops`: the sample frame names the sender.",
    ),
    (
        "DROPS_CAPACITY",
        "Frames are lost because a limit is reached, and their number is increasing.",
        "See `sluice drops` and `sluice ports`.",
    ),
    (
        "RECEIVE_MISSED",
        "A driver lost frames because its worker was too slow; they are in no drop reason.",
        "Give the workers more CPUs with `cores` in the node file, or find what else runs on theirs.",
    ),
    (
        "MAC_TABLE_FULL",
        "The MAC table is nearly full: the ports with the most stations learn no more.",
        "Set `macLimit` on the port or bridge that learns the most; see `sluice fdb show`.",
    ),
    (
        "CONTROL_OVERLOAD",
        "Control frames or learn events came faster than they were taken.",
        "See `sluice drops` for a port that floods control frames.",
    ),
    (
        "NOT_ACTIVE",
        "A native VLAN, a static MAC or a gateway bridge lacks something that it needs in order to work.",
        "Add what the message names as missing (a VLAN link, a working port, `transit: true`), or remove the setting.",
    ),
    (
        "CONFIG_WARNING",
        "`sluice check` warns of an object: it is valid, but cannot carry frames as it is configured.",
        "Follow the remedy that `sluice status` or `sluice describe` gives for the object; nothing, if it is unused on purpose.",
    ),
    (
        "NO_FAILOVER",
        "Several hosts have trunks of a gateway bridge, and there are not three members to guard leases.",
        "Add a witness on a third machine: `sluice cluster token --join witness`.",
    ),
    ("CA_ROTATION", "The CAs of the cluster are being replaced.", "Do what the message says."),
    (
        "ON_TRIAL",
        "A change is undone unless somebody confirms it.",
        "Keep it with `sluice confirm`, or undo it with `sluice rollback`.",
    ),
    (
        "STANDBY",
        "Other trunks of the gateway bridge forward all VLANs of this one, which keeps the network free of loops.",
        "Nothing.",
    ),
    (
        "SHARED_MEDIUM",
        "A gateway bridge passes data between more than two trunks of this host: to the fabric's spanning tree that is no cable.",
        "Set the link type of the switches' ports to `shared`.",
    ),
    (
        "LAG_PARTNER",
        "An aggregation works: the message names its partner and says how many links are in use.",
        "Nothing.",
    ),
    (
        "ADMIN_DOWN",
        "The object is administratively down, as configured.",
        "Set `admin: up` on the object to use it.",
    ),
];

/// Every condition as a topic.
pub(super) fn topics() -> impl Iterator<Item = Topic> {
    CONDITIONS.iter().map(|(word, meaning, remedy)| Topic {
        remedy: Some(remedy),
        ..Topic::new(*word, Sort::Condition, meaning)
    })
}
