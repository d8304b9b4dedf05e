//! The catalogue of conditions: everything that `sluice status` can report.
//!
//! Each condition is declared once, here. The daemon's status, `sluice explain` and
//! `docs/reference/conditions.md` follow from this list. The daemon decides when a condition holds, and
//! adds the object and a message.

/// The severity of a condition. A worse severity compares greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Normal operation, reported because it explains observed behaviour.
    Info,
    /// Something does not work as configured, or soon will not.
    Warning,
    /// Frames are lost, or the configuration in force is not the one on disk.
    Error,
}

impl Severity {
    /// The word used in the CLI.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

macro_rules! optional {
    () => {
        None
    };
    ($text:literal) => {
        Some($text)
    };
}

macro_rules! conditions {
    ($($variant:ident = $word:literal, $severity:ident, meaning: $meaning:literal,
       effect: $effect:literal, remedy: $remedy:literal $(, details: $details:literal)?;)*) => {
        /// Identifies a condition.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Reason {
            $(#[doc = $meaning] $variant,)*
        }

        impl Reason {
            /// Every condition, worst first.
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];

            /// The code used in API, CLI and logs.
            pub const fn word(self) -> &'static str {
                match self { $(Self::$variant => $word),* }
            }

            /// The severity of the condition. An error is shown as a warning while its frames take another way.
            pub const fn severity(self) -> Severity {
                match self { $(Self::$variant => Severity::$severity),* }
            }

            /// Describes the condition.
            pub const fn meaning(self) -> &'static str {
                match self { $(Self::$variant => $meaning),* }
            }

            /// The effect on traffic.
            pub const fn effect(self) -> &'static str {
                match self { $(Self::$variant => $effect),* }
            }

            /// The recommended action, which must be right for every cause of the condition.
            pub const fn remedy(self) -> &'static str {
                match self { $(Self::$variant => $remedy),* }
            }

            /// The rules for raising and clearing the condition, and other notes too long for `sluice status`.
            pub const fn details(self) -> Option<&'static str> {
                match self { $(Self::$variant => optional!($($details)?)),* }
            }
        }
    };
}

conditions! {
    WorkerStalled = "WORKER_STALLED", Error,
        meaning: "A worker has not run for a second or more.",
        effect: "Frames on its interfaces are not forwarded.",
        remedy: "Find what took its CPU (`top -H`, `sluice check --host`). If the worker does not recover, restart sluiced and report the log.";
    AccountingDifference = "ACCOUNTING_DIFFERENCE", Error,
        meaning: "The frame counters do not balance. This is a bug.",
        effect: "Some frames were not counted as sent, consumed or dropped.",
        remedy: "Report it with the output of `sluice drops -o json` and `sluice status -o json`.";
    SiteRefused = "SITE_REFUSED", Error,
        meaning: "The site file has mistakes or cannot be compiled, so it was not loaded.",
        effect: "The file has no effect. The gateway takes its configuration from the cluster's store, also after a restart.",
        remedy: "Correct the site file (`sluice check -f FILE` shows the mistakes) and load it with `systemctl reload sluiced` (SIGHUP), or delete it to have it written again from the cluster's store.";
    NodeFileRefused = "NODE_FILE_REFUSED", Error,
        meaning: "A reload did not apply the node file: it has mistakes, looks empty or cut off, exceeds a limit, or lacks an interface that the site uses.",
        effect: "The gateway keeps its previous interfaces. A restart would read the file as it is: with mistakes it fails, and ports over a limit are left out.",
        remedy: "Correct the node file where the message points, then run `sluice interface reload`.";
    AddedInterfacesDamaged = "ADDED_INTERFACES_DAMAGED", Error,
        meaning: "The file in the state folder that keeps the interfaces of `sluice interface add` could not be read at start-up.",
        effect: "These interfaces are missing, and no interface can be added or removed through the API. The interfaces of the node file work.",
        remedy: "Repair the file or move it away, then run `sluice interface reload`.",
        details: "sluiced does not write to the file while it is damaged. See docs/setup/vms.md#add-and-remove-interfaces.";
    RevisionRefused = "REVISION_REFUSED", Error,
        meaning: "The cluster has committed a revision that this host cannot run in full.",
        effect: "This host runs what the message says: the part that fits, an older revision, or nothing. If it lacks VLANs, other gateways forward in its place where they can.",
        remedy: "Change what the message names, or return to an earlier revision (`sluice history`, `sluice rollback REVISION`).",
        details: "The revision is valid for the site and for the member that checked it, but this host lacks something that it needs. If the site is over a limit, `sluice check -f FILE` on an export shows by how much. The condition clears when the whole site runs here. See docs/reference/limits.md.";
    StoreUnavailable = "STORE_UNAVAILABLE", Error,
        meaning: "This member cannot use its copy of the cluster's store.",
        effect: "Forwarding continues. This host refuses changes and does not vote. If the store has been open since the start, the host follows the other members in memory and takes part in fail-over.",
        remedy: "Free space for the `state` folder or make it writable; sluiced retries by itself. If the store is damaged or the host was removed, join again as the message describes.",
        details: "A full or read-only file system is retried until it works. A member with a damaged store has to be reset, and then joins again as a new member: see docs/operate/recovery.md#a-damaged-store. A host that was removed from its cluster also reports this.";
    LogDiverged = "LOG_DIVERGED", Error,
        meaning: "This member has committed changes that the leader's log lacks. A voter has gone back to an older disk, such as a VM snapshot.",
        effect: "This member keeps its copy and refuses that leader. It holds no lease, does not arbitrate, and refuses changes. The other members run without the lost changes.",
        remedy: "Save this member's site with `sluice export`. Then remove the member, stop it, and run `sluiced --reset-cluster` or `sluice-witness --reset-cluster`. Start it, join it again, and apply what is missing.",
        details: "\"A reverted disk\" in docs/operate/recovery.md has the steps. The condition also clears if a leader with the same log returns.";
    CertificateExpired = "CERTIFICATE_EXPIRED", Error,
        meaning: "A certificate or CA that this host or one of its clients uses has expired.",
        effect: "New connections that depend on it fail: those of remote clients and of joining hosts.",
        remedy: "Renew or replace the certificate that the message names. `sluice cluster credentials` lists them all.",
        details: "If the date is not in the past, check the clock of this host. See docs/operate/security.md.";
    TokenExpired = "TOKEN_EXPIRED", Error,
        meaning: "A client has presented an API token to this host in the last hour, and that token has expired.",
        effect: "The client's requests fail.",
        remedy: "Give the client a new token (`sluice cluster token --api ROLE`).",
        details: "If the date is not in the past, check the clock of this host. See docs/operate/security.md.";
    ForwarderConflict = "FORWARDER_CONFLICT", Error,
        meaning: "A gateway that is not in step with this cluster wants to forward the same VLANs.",
        effect: "One of the two has yielded, so no frame is doubled. Hosts that send to the one that has yielded do not reach these VLANs.",
        remedy: "Decide which cluster stays. Join the other gateway to it (\"Replace a host\" in docs/operate/recovery.md), or stop it, or remove these VLAN links from its site.",
        details: "Typical causes are a gateway that has lost its state folder, a cloned disk, and hosts that return after their cluster was founded anew. Both gateways report the condition.";
    NoLeader = "NO_LEADER", Error,
        meaning: "The cluster has no leader, because a majority of the voters cannot reach each other.",
        effect: "Changes are refused until there is a leader. VLANs stop only if the leases are lost too.",
        remedy: "See `sluice cluster status`. Start the missing members, or repair the network between them. If they stay down and VLANs have stopped, run `sluice cluster forward-alone` on the surviving gateway.",
        details: "The condition is raised after three seconds, which is longer than an election takes. A standalone host has a leader as long as it can use its store.";
    LeaseLost = "LEASE_LOST", Error,
        meaning: "Too few arbiters answer for this host, or for any gateway, to hold a lease.",
        effect: "A host without a lease does not forward between VLANs and their bridges; in mode `mlag` it only stops sending BUM traffic to its trunks. Another gateway takes over if it reaches a majority of the arbiters.",
        remedy: "See `sluice cluster status`. Start the missing members, and allow UDP between them on the cluster port. If they stay down, run `sluice cluster forward-alone` on the surviving gateway.",
        details: "A gateway that needs a lease reports this after three seconds without one, and shows for how long. Any host that cannot reach a majority of the arbiters also reports this.";
    VlansDown = "VLANS_DOWN", Error,
        meaning: "Some linked VLANs have no forwarder, or its switch port does not pass them, or a change has left them on no trunk or taken their last external VTEP away.",
        effect: "No frame passes between these VLANs and their bridges. In mode `mlag` known unicast may still pass.",
        remedy: "Repair what the message names; `sluice status --all-hosts` adds the other hosts' faults. Run `sluice undo` if the last change took the VLANs from their trunks or tunnels. If the VLANs are no longer needed, delete their links or set `admin: down` on their bridges.",
        details: "Every member raises this after three seconds, plus what the lease exceeds 20 ms by. A VLAN that is administratively down or has never had a trunk does not count. See \"Which VLANs are forwarded\" in docs/operate/monitoring.md.";
    VlansDuplicated = "VLANS_DUPLICATED", Error,
        meaning: "Several gateways of the site forward the same VLANs.",
        effect: "Flooded frames arrive twice or loop, and unicast is lost as MACs flap.",
        remedy: "Stop sluiced on all but one of the named hosts, or take their trunks down. Then see in `sluice cluster status` whether they are members and run the same revision.",
        details: "It is raised after the same time as VLANS_DOWN.";
    VlansWaiting = "VLANS_WAITING", Error,
        meaning: "The gateways that should forward some VLANs are missing, drained or without a working trunk, and no other gateway may replace them.",
        effect: "No gateway forwards these VLANs, unless the missing host is running and merely cannot reach the cluster.",
        remedy: "Bring the host or its trunk back, or return a drained host to service (`sluice undrain NAME`). If the host is off, run `sluice cluster forward-alone` on the surviving gateway. If it is gone for good, delete its trunks or set `admin: down` on them.",
        details: "It comes with VLANS_DOWN. With three or more members that may vote, no gateway with a trunk for these VLANs is available. With fewer nobody replaces a gateway that has crashed (NO_FAILOVER), and the message names that gateway.";
    NotProgrammed = "NOT_PROGRAMMED", Error,
        meaning: "A worker has not loaded the newest forwarding tables.",
        effect: "This worker still forwards with the configuration from before the last change.",
        remedy: "If this lasts for more than a few seconds, restart sluiced and report the log.";
    InterfaceGone = "INTERFACE_GONE", Error,
        meaning: "The device of an interface was deleted, reset or unplugged while it was in use.",
        effect: "Its ports carry no traffic; other ports are not affected.",
        remedy: "Bring the device back: sluiced opens it again by itself.";
    InterfaceAbsent = "INTERFACE_ABSENT", Error,
        meaning: "The device of an interface is missing, or cannot be opened.",
        effect: "Its ports carry no traffic; other ports are not affected.",
        remedy: "Make the device available (`sluice check --host` says how), or remove the interface. sluiced keeps trying to open it.";
    DropsBug = "DROPS_BUG", Error,
        meaning: "Drops that point to a bug are increasing.",
        effect: "Frames are lost.",
        remedy: "See `sluice drops`, and report the reason with its sample frame.";
    LinkDown = "LINK_DOWN", Error,
        meaning: "A port or an underlay link has no carrier, or its LAG has no member in use.",
        effect: "The port or link carries no traffic, and the MACs learned on it were flushed.",
        remedy: "Plug in the cable, bring up the neighbour's port, or set `admin: down` if the port is meant to be down.";
    TrunkSilent = "TRUNK_SILENT", Error,
        meaning: "A trunk has carrier, but continuity checks show that its switch port passes no frames in one direction or in both.",
        effect: "The trunk is withdrawn, and its VLANs move. Those that no other trunk can take are cut off.",
        remedy: "Check the switch port: its VLANs, spanning tree state, ACLs and error counters, and both fibres. Then check the uplink of that switch. The trunk returns by itself when probes pass.",
        details: "In mode `stp-transparent` it means that no trunk of the host forwards, as is normal while the switches listen after a start. See docs/operate/redundancy.md#continuity-checks.";
    LoopCut = "LOOP_CUT", Error,
        meaning: "Loop detection found that frames sent on one port or VLAN come back on another or through a tunnel, and has blocked one end.",
        effect: "The VLAN on this trunk, or this access port, carries no traffic. The other end of the loop and all other VLANs keep forwarding.",
        remedy: "Remove the second path between the two ends that the message names: a cable, a bridge, a VLAN on a switch port, or another gateway. The block expires by itself; `admin: down` and then `up` on the port clears it at once.";
    ReuseWaiting = "REUSE_WAITING", Error,
        meaning: "A VNI or VLAN has moved to another bridge, and the named host is not known to have applied that change. Or one of the two hosts runs the site of a cluster that was replaced.",
        effect: "This host exchanges no frames with it in the bridge that took the VNI or lost the VLAN. If it forwards that VLAN, the VLAN does not reach its new bridge.",
        remedy: "Run `sluice status` on the named host, and restore its connection to the cluster or fix the revision that it refuses. Otherwise stop its daemon.",
        details: "Raised after three seconds, and only while the tunnel to that host is not down. It clears when the host runs the revision in the message. For a replaced cluster, see docs/operate/recovery.md.";
    GuardShut = "GUARD_SHUT", Error,
        meaning: "BPDU guard (`bpduGuard`) or root guard (`rootGuard`) has blocked a port, or a VLAN on it, because of a spanning tree frame.",
        effect: "The port, or the VLAN on this trunk, carries no traffic.",
        remedy: "Turn off spanning tree on the sender that the message names, or correct its priority (`rootGuard`). If the sender belongs there, remove `bpduGuard` or `rootGuard` from the port. The block expires by itself; `admin: down` and then `up` clears it at once.";
    UnderlayMissing = "UNDERLAY_MISSING", Error,
        meaning: "This host has tunnels, but no underlay link is configured, or this host does not have the link's interface.",
        effect: "No frame reaches another host over that link.",
        remedy: "Set `underlay` on the host in the site file, or add the interface (`sluice interface add`).";
    UnderlaySilent = "UNDERLAY_SILENT", Error,
        meaning: "This gateway's underlay has carrier but passes no frames, in one direction or in both, while that of another gateway works.",
        effect: "No tunnel of this host works. Other gateways forward its VLANs if they can, and it leaves its shared LAGs to them.",
        remedy: "Check the switch port of the underlay: its VLAN, spanning tree state, ACLs and error counters, and both fibres. The gateway becomes a backup when a next hop answers again.",
        details: "It needs no BFD. If no gateway gets an answer, the peers may just be off, so only NEIGHBOR_UNRESOLVED is reported. See docs/reference/failover-cases.md#faults.";
    AddressConflict = "ADDRESS_CONFLICT", Error,
        meaning: "Another device uses an underlay IP address of this host.",
        effect: "Tunnels flap, because neighbours send to whichever device they heard last.",
        remedy: "Find the device by its MAC address on the switches, and give it or this host another IP address.";
    TunnelDown = "TUNNEL_DOWN", Error,
        meaning: "BFD or a router reports that another host or an external VTEP is unreachable.",
        effect: "Frames for that peer are lost. With BFD, none are sent to it or accepted from it, and the MACs learned behind it were flushed.",
        remedy: "See `sluice tunnels NAME -o wide`. Check the underlay between the two, and that the peer is running with BFD on (`bfd`).",
        details: "If the cluster has lost contact with that host as well, only MEMBER_SILENT is reported, because the fault is not on this host.";
    TunnelNoRoute = "TUNNEL_NO_ROUTE", Error,
        meaning: "No underlay link with carrier, and no route, leads to another host or to an external VTEP.",
        effect: "Frames for that peer are dropped as `tunnel_no_route`.",
        remedy: "Bring up the underlay link, add a route to this host's `routes`, or add an address in the peer's network to a link of its `underlay`.";
    NeighborUnresolved = "NEIGHBOR_UNRESOLVED", Error,
        meaning: "A next hop on the underlay does not answer ARP requests or neighbour solicitations.",
        effect: "Frames use another next hop if there is one. Otherwise they go to its last MAC until that expires, and are then dropped as `neighbor_unresolved`.",
        remedy: "See `sluice underlay`. Check the cable, the VLAN of the link and the address of the next hop.",
        details: "It is a warning for an external VTEP that no gateway reaches, while other peers are reached. `admin: down` on its tunnel silences it. See docs/operate/monitoring.md#peers.";
    FloodGroupUnknown = "FLOOD_GROUP_UNKNOWN", Error,
        meaning: "An external VTEP floods the frames of a bridge to a multicast group that this host has not joined for that bridge.",
        effect: "Its broadcasts, ARP requests included, are dropped as `group_unknown`. End hosts behind the VTEP cannot reach an end host here until that one transmits to them.",
        remedy: "Set `floodGroup` on the bridge to the group in the message, and leave `ingressReplication` off on the tunnel. Or have the VTEP flood to each host by unicast.",
        details: "The message is about the newest such frame. The condition clears when the group is joined, or five minutes after the last frame. It cannot be raised if a snooping switch keeps the group from this host, or if the underlay link has a `kernel` interface, which gets these frames.";
    ControllerDown = "CONTROLLER_DOWN", Error,
        meaning: "The zone's controller has not synchronised since this host started, says that the fabric does not reach this host, or has been silent for too long (OVN).",
        effect: "A gateway leaves its VLANs and MLAGs to another one that can forward. Without one it goes on with the peers and MACs that it has.",
        remedy: "See the message and `sluice fabric`. For EVPN, check that FRR runs and its BGP sessions are up. For OVN, check the `hardware_vtep` database and ovn-controller-vtep. For the API, check the program that uses it.";
    ControllerStale = "CONTROLLER_STALE", Warning,
        meaning: "This host has lost its connection to the zone's controller, or the controller does not answer.",
        effect: "Forwarding goes on with the last peers, MACs and routes. New VTEPs are not reached.",
        remedy: "See the message, and start the controller or its database again.";
    ControllerProblem = "CONTROLLER_PROBLEM", Warning,
        meaning: "Something that the zone's controller says, or needs, does not fit this host or the site.",
        effect: "That part is not in use. All else is.",
        remedy: "Correct what the message names, in the controller or in the site. `sluice fabric peers` shows the peers in use.";
    FabricVniUnknown = "FABRIC_VNI_UNKNOWN", Warning,
        meaning: "The controller names peers or MACs in a VNI that no bridge on this host has.",
        effect: "They are kept, and used as soon as a bridge has the VNI.",
        remedy: "Set `vni` on the bridge that is meant, or take this host out of that network in the controller.";
    ForwardingAlone = "FORWARDING_ALONE", Warning,
        meaning: "An operator has told this gateway to forward without the other members.",
        effect: "It forwards every VLAN that no other gateway claims, without a lease and without a backup.",
        remedy: "Start the other members, which ends this by itself. `sluice cluster forward-alone --undo` ends it now.";
    ClaimUnverified = "CLAIM_UNVERIFIED", Warning,
        meaning: "Frames on a trunk say that another gateway forwards VLANs of this host, and the underlay does not confirm it.",
        effect: "This host stops no VLAN for them. If the other gateway is real, frames may be doubled.",
        remedy: "Find the sender: `sluice capture` on the trunk shows frames to 224.0.0.254. If it is a gateway, repair the underlay between the two, or remove the VLAN links from one.",
        details: "An end host can forge such frames. They only keep a starting gateway without a witness from opening a VLAN, which the message calls yielded; `sluice cluster forward-alone` overrides that.";
    FabricMacDuplicate = "FABRIC_MAC_DUPLICATE", Warning,
        meaning: "For ten seconds the controller has placed a MAC behind an external VTEP, while it is on a port of this host.",
        effect: "Frames for the MAC go to its static entry, or else to where it was seen last.",
        remedy: "Give one of the two end hosts another MAC, or remove the old port from the controller.";
    FabricLimit = "FABRIC_LIMIT", Warning,
        meaning: "The controller names more peers, MACs or routes than this host takes.",
        effect: "Frames to further MACs are flooded. Further peers are not reached.",
        remedy: "Filter what the controller sends to this host and have it synchronise again, or raise the limit that the message names.";
    PortWaiting = "PORT_WAITING", Warning,
        meaning: "A port or LAG is bound to an interface that is neither in the node file nor was added.",
        effect: "The port carries no traffic until the interface exists.",
        remedy: "Add the interface (`sluice interface add`), or correct `interface` in the site file.";
    InterfaceOverridden = "INTERFACE_OVERRIDDEN", Warning,
        meaning: "An interface that was added through the API is not in use, because the node file has an interface with its name, device or socket, or leaves no room for it.",
        effect: "The node file applies. The added interface comes back if the node file makes way.",
        remedy: "Forget the added interface with `sluice interface remove NAME`, or change the node file and run `sluice interface reload`.";
    RestartNeeded = "RESTART_NEEDED", Warning,
        meaning: "A reload found changed keys in the node file that sluiced reads only at start-up.",
        effect: "These keys keep their old values. The interfaces of the file are in force.",
        remedy: "Drain the host and restart sluiced, or undo the edit and run `sluice interface reload`.";
    HostUnknown = "HOST_UNKNOWN", Warning,
        meaning: "This host is not among the hosts of the site.",
        effect: "No port of the site is bound to this host, so it forwards nothing.",
        remedy: "Add the host to `hosts` in the site file, or correct `name` in the node file.";
    BridgeSplit = "BRIDGE_SPLIT", Warning,
        meaning: "A bridge has ports on several hosts with no tunnel between them: the bridge has no VNI, or the hosts share no tunnel zone.",
        effect: "Ports of the bridge on different hosts cannot reach each other.",
        remedy: "Set `vni` on the bridge, and put the hosts into one of `tunnelZones`. If OVN has not bound the bridge, add its `vtep` ports there instead.";
    SiteFileEdited = "SITE_FILE_EDITED", Warning,
        meaning: "The site file was edited on disk and has not been loaded.",
        effect: "The gateway keeps its previous configuration. Changes are refused so that the edit is not lost, except an owner's changes to its own objects.",
        remedy: "Load the file with `systemctl reload sluiced` (SIGHUP). To discard the edit, delete the file: sluiced writes it again.";
    SiteFileMissing = "SITE_FILE_MISSING", Warning,
        meaning: "This host has neither a site file nor a site that it can run.",
        effect: "At the next start this host would have no ports.",
        remedy: "To add this host to a cluster, run `sluice cluster join TOKEN`. On the first host, create the site with `sluice apply -f FILE`, or correct `site` in the node file.",
        details: "A host that is about to join a cluster needs no site file. If the file is deleted while there is a site, sluiced writes it again within two seconds.";
    StateNotWritable = "STATE_NOT_WRITABLE", Warning,
        meaning: "sluiced cannot write the running configuration to the site file.",
        effect: "The change is safe in the cluster's store. After a restart, this host would forward with the older site file until it has read the store.",
        remedy: "Free space on the file systems of the site file and of the `state` directory, and make both writable for sluiced.",
        details: "sluiced retries every five seconds, and the condition clears when the file is written. Nothing is lost meanwhile: a change is acknowledged only when it is in the cluster's store.";
    DiskLow = "DISK_LOW", Warning,
        meaning: "The file system of a member's state folder has little space left.",
        effect: "None yet. Below 16 MiB a leader refuses changes to the site, and with no space a member stops voting. Fail-over keeps working.",
        remedy: "Free space on the file system that the message names.",
        details: "The threshold is a tenth of the file system, but at least 24 MiB and at most 256 MiB. Each host reports its own disk, and those of the gateways and witnesses.";
    DiskFailing = "DISK_FAILING", Warning,
        meaning: "A write to a member's state folder has failed, or has not finished within five seconds.",
        effect: "That member cannot vote or lead, so changes stop if another voter fails. It follows the others in memory, and fail-over keeps working.",
        remedy: "Check that member's disk and kernel log. It recovers without a restart.",
        details: "Each member tests its disk with one small write every five seconds. Each host reports its own disk, and those of the gateways and witnesses.";
    MemberStoreUnavailable = "MEMBER_STORE_UNAVAILABLE", Warning,
        meaning: "Another gateway or witness cannot use its store, or its log contradicts the leader's.",
        effect: "That member stores no changes, so changes stop if another voter fails.",
        remedy: "On that member, free space for the `state` folder or make it writable. If its store is damaged or its log has diverged, remove the member and join it again: see docs/operate/recovery.md#a-damaged-store.";
    MemberSilent = "MEMBER_SILENT", Warning,
        meaning: "This host has not heard from another cluster member for several seconds.",
        effect: "What that member last reported may be out of date. Without a majority of the voters, nothing can be changed.",
        remedy: "Check that the member is running and reachable. If it is off and VLANs wait for it, run `sluice cluster forward-alone` on the surviving gateway. If it is gone for good and a majority is left: `sluice cluster remove NAME`.",
        details: "Every member reports once a second. The condition is raised after five seconds without a report, or after two if the member's heartbeats are missing too. A member that was removed is not reported.";
    HeartbeatPathLost = "HEARTBEAT_PATH_LOST", Warning,
        meaning: "Another member's heartbeats no longer arrive on one path, while they do on another.",
        effect: "Forwarding and fail-over go on by the other path. A gateway that is heard only on the underlay may be unable to follow changes.",
        remedy: "Repair the path that the message names. A cluster address must pass UDP, and the underlay must pass tunnel packets with VNI 0.",
        details: "It is raised after three seconds, or longer with slow fail-over timers. The underlay is a path between gateways that share a tunnel zone.";
    MemberRefuses = "MEMBER_REFUSES", Warning,
        meaning: "Another member cannot run a revision that the cluster has committed.",
        effect: "That member runs only a part of the revision, or an older one.",
        remedy: "Change what the message names, or return to an earlier revision (`sluice history`, `sluice rollback REVISION`). `sluice status` on that member says more.";
    ClockSkew = "CLOCK_SKEW", Warning,
        meaning: "The wall clock of a member is more than five seconds from the cluster time, the median of the gateways' and witnesses' clocks.",
        effect: "That member's events and log lines have wrong times, and it may refuse the certificates of remote clients. Forwarding and fail-over do not use the wall clock.",
        remedy: "Synchronise that member's clock with NTP (`timedatectl`). No restart is needed.",
        details: "If there are only two clocks to compare, each member names the other: check both. See docs/operate/recovery.md#clocks.";
    CertificateExpiring = "CERTIFICATE_EXPIRING", Warning,
        meaning: "A certificate or CA that this host or one of its clients uses expires soon.",
        effect: "None until the date in the message; then connections that depend on it fail.",
        remedy: "Before that date, renew or replace the certificate that the message names. `sluice cluster credentials` lists them all.",
        details: "The condition is raised in the last quarter of the certificate's lifetime, at most a year ahead. See docs/operate/security.md.";
    TokenExpiring = "TOKEN_EXPIRING", Warning,
        meaning: "An API token expires soon.",
        effect: "None until the date in the message; then the requests of its clients fail.",
        remedy: "Give its clients a new token (`sluice cluster token --api ROLE`), and revoke the old one (`sluice cluster revoke-token NAME`).",
        details: "docs/operate/security.md says when the warning begins.";
    ApiUnserved = "API_UNSERVED", Warning,
        meaning: "The node file sets an address for the remote API, but sluiced cannot serve the API there.",
        effect: "Remote clients cannot connect; the local socket works.",
        remedy: "Provide the certificates or free the address, as the message says; sluiced keeps trying. Or correct `api.listen` in the node file and restart sluiced.",
        details: "The remote API needs certificates, which a host has after `sluice cluster init` or `sluice cluster join`.";
    MetricsUnserved = "METRICS_UNSERVED", Warning,
        meaning: "The node file sets an address for the metrics, but sluiced cannot listen there.",
        effect: "Prometheus cannot scrape this host. Forwarding is not affected.",
        remedy: "Free the port (`ss -ltnp` names its program) or give the host that address; sluiced keeps trying. Or correct `metrics.listen` in the node file and restart sluiced.";
    WatchdogLost = "WATCHDOG_LOST", Warning,
        meaning: "The link watchdog, the process `sluice-guard`, has ended or is stuck.",
        effect: "None yet. If sluiced dies or stalls, its trunks keep their carrier, and switches send to them until LACP or spanning tree times out.",
        remedy: "Restart sluiced, which starts a new watchdog. `journalctl -k` shows whether the kernel killed it for lack of memory.";
    PathLost = "PATH_LOST", Warning,
        meaning: "One of several underlay paths to another host or an external VTEP has failed.",
        effect: "Flows take the other paths, with less bandwidth and redundancy. They return when the path has worked for 5 s.",
        remedy: "Check the router that the message names, and its links and routes towards the peer. `sluice tunnels -o wide` shows each path.",
        details: "There is one condition for each next hop. How paths are probed is described in docs/setup/tunnels.md#two-uplinks.";
    PathMtu = "PATH_MTU", Warning,
        meaning: "Ports of a bridge accept larger packets than its tunnels can carry.",
        effect: "Packets that are too large for a tunnel leave in fragments, at a limited rate, if the zone's `fragmentation` covers them. The others are dropped as `mtu_exceeded`, and the sender gets an ICMP error if it uses IPv6 or sets the don't-fragment bit.",
        remedy: "Lower the MTU of the end hosts to what the tunnels carry, or raise the MTU of the underlay. `mssClamp: true` on the bridge helps TCP only.";
    LagMemberOut = "LAG_MEMBER_OUT", Warning,
        meaning: "One or more LAG members carry no traffic.",
        effect: "The other LAG members carry the traffic, with less bandwidth. If none is left, the trunk and the underlay links on the LAG are down.",
        remedy: "See the message for the cause. Plug in the cable, or configure LACP on that switch port as on the others.",
        details: "The message gives the cause for each LAG member, such as an LACP partner that has timed out, or a link that leads to a different switch than the others.";
    LagHearsLacp = "LAG_HEARS_LACP", Warning,
        meaning: "A static LAG receives LACPDUs, so the other end expects LACP.",
        effect: "The LAG goes on using the links. The other end drops their frames, or treats them as separate ports, which duplicates flooded frames.",
        remedy: "Remove `lacp: static` from the LAG, or make the port channel on the switch static.",
        details: "The condition ends 90 s after the last LACPDU.";
    PseudowireDown = "PSEUDOWIRE_DOWN", Warning,
        meaning: "The pseudowire of a gateway bridge passes no data. The message says why.",
        effect: "Each gateway uses only its own trunk. If the switches have no other path to each other, a VLAN reaches the servers of one switch only.",
        remedy: "Repair what the message names. After a start or a repair, wait for spanning tree.",
        details: "Both switch ports must run spanning tree. See docs/setup/spanning-tree.md.";
    SwitchPortBlocked = "SWITCH_PORT_BLOCKED", Warning,
        meaning: "The switch port of a trunk has discarded frames for longer than spanning tree needs to open it. Bridge assurance and loop guard do that to a port that gets no BPDUs, and Sluice sends none of its own.",
        effect: "The trunk passes nothing in the VLANs of that tree. They are down unless another trunk works.",
        remedy: "Turn bridge assurance and loop guard off on the switch port: see docs/setup/trunks.md#guards-on-the-switch. If they are off, look for root guard or a broken fibre.",
        details: "Sluice reads this from the port's BPDUs. Those of 802.1D do not tell a port's state.";
    TreeConverging = "TREE_CONVERGING", Warning,
        meaning: "The BPDUs on a trunk show that spanning tree is about to open a port that these VLANs may need.",
        effect: "Some or all end hosts of these VLANs may be cut off meanwhile.",
        remedy: "Wait: this takes two forward delays at most, by default 30 s. If it keeps returning, look for a link that flaps between the switches.";
    TrunkProbesLost = "TRUNK_PROBES_LOST", Warning,
        meaning: "Probes or claims between two trunks of a gateway bridge are lost, and the evidence does not show which trunk is at fault.",
        effect: "No VLAN is moved. The VLANs of either trunk may be cut off from all or part of the physical network.",
        remedy: "Check both switch ports, the path between them, and that the switches flood 03:53:4c:50:52:42 and their storm control does not drop it. To move the VLANs off a trunk, set `admin: down` on it.",
        details: "In a quiet network, a broadcast from an end host usually shows which trunk is at fault, unless that trunk forwards no VLAN and can still send. See docs/operate/redundancy.md#continuity-checks.";
    VlanMissing = "VLAN_MISSING", Warning,
        meaning: "Probes or claims pass between two trunks in some VLANs, but not in those that the message names.",
        effect: "If the message names one trunk, another forwards the VLAN. If it names both, nothing moves, and the VLAN may be cut off.",
        remedy: "Allow the VLAN on the switch port and on the links between the switches, or leave it out of the trunk's `allowed` list.",
        details: "The message names one trunk if another receives frames in the VLAN, and otherwise both. See docs/operate/redundancy.md#continuity-checks.";
    StaleVni = "STALE_VNI", Warning,
        meaning: "An external VTEP sends a VNI that a bridge had before a change, or the VNI of a bridge that its tunnel does not carry.",
        effect: "Its frames are dropped as `vni_unknown` or `vtep_unknown`, so the end hosts behind it are cut off from that bridge.",
        remedy: "Run `sluice undo` if the change was a slip. Otherwise give the VTEP the new VNI (for Linux, see `sluice fabric linux`), move its guests there, and delete the former VNI.",
        details: "The condition clears a minute after the last such frame. A former VNI counts for as long as the change is in the history.";
    VtepMismatch = "VTEP_MISMATCH", Warning,
        meaning: "A VTEP keeps sending tunnel packets with another source address, destination, UDP port, encapsulation or VNI than the site expects.",
        effect: "These packets are not forwarded, so the end hosts behind that VTEP are cut off.",
        remedy: "Make the VTEP and its tunnel agree. For Linux, `sluice fabric linux` prints the right commands.",
        details: "The condition appears after five seconds of such packets, and clears 30 seconds after the last. It is only a remark if the sender may be a stranger. See docs/setup/tunnels.md#packets-that-no-tunnel-takes.";
    VlanReflects = "VLAN_REFLECTS", Warning,
        meaning: "Loop probes come back on the VLAN and trunk that they were sent on.",
        effect: "Flooded frames come back too, so end hosts in the overlay get them twice and their MACs flap. Nothing is blocked, because one end host can cause this.",
        remedy: "Look on the switch for the port on which the gateway's MAC is learned, and remove the loop or the reflecting end host there.",
        details: "The condition clears five seconds after the last probe has come back.";
    PvidInconsistent = "PVID_INCONSISTENT", Warning,
        meaning: "PVST+ frames arrive on a trunk in a different VLAN than they were sent in, so the two VLANs are joined.",
        effect: "Frames of one VLAN leak into the other, and spanning tree protects neither VLAN.",
        remedy: "Give both ends of the trunk the same native VLAN (`native` here), or find what rewrites tags between them.",
        details: "The message names both VLANs and counts the frames. The condition clears 30 seconds after the last one.";
    StationFlapping = "STATION_FLAPPING", Warning,
        meaning: "A MAC address is flapping between two ports of a bridge, and is pinned to one of them.",
        effect: "Frames for the MAC go to the port that it is pinned to, for as long as it is heard there. Frames from it are accepted on both ports.",
        remedy: "Check whether two end hosts share this MAC, as two VRRP masters do, or whether one is connected to both ports without a LAG. A loop is reported as LOOP_CUT.",
        details: "A MAC that moves more than ten times in a second is pinned for 30 seconds, or until it stops flapping if that is later. It still follows a frame on another port once its own port has been quiet for 0.2 seconds. `sluice fdb flush` ends the pin.";
    BpduOnAccess = "BPDU_ON_ACCESS", Warning,
        meaning: "Spanning tree frames arrive on an access port, so there is a bridge behind it. Access ports take no part in spanning tree.",
        effect: "The BPDUs are dropped; other traffic on the port is not affected. If the port leads to the same network as a trunk, there is a loop that spanning tree cannot see.",
        remedy: "Find the sender (`sluice drops bpdu_on_access` shows a sample frame). Turn off spanning tree there, or connect it to a trunk of a gateway bridge. `bpduGuard: true` blocks the port while BPDUs arrive.",
        details: "The message names the port and the newest frame. The condition clears 30 seconds after the last BPDU; a bridge usually sends one every two seconds, and at least every ten. The log has one line when the condition is raised and one when it clears.";
    DropsAttack = "DROPS_ATTACK", Warning,
        meaning: "Drops that point to an attack or a broken end host are increasing.",
        effect: "These frames are dropped. At a high rate they may affect other traffic on the port.",
        remedy: "See `sluice drops`: the sample frame names the sender.";
    DropsCapacity = "DROPS_CAPACITY", Warning,
        meaning: "Drops caused by a limit are increasing.",
        effect: "Frames are lost.",
        remedy: "See `sluice drops` and `sluice ports`.";
    ReceiveMissed = "RECEIVE_MISSED", Warning,
        meaning: "A driver lost frames because its worker was too slow.",
        effect: "The frames were lost before the gateway saw them, so no drop reason counts them.",
        remedy: "Give the workers more CPUs (`cores` in the node file), or find what else runs on their CPUs. A single `af_packet` interface uses only one worker.";
    ReceiveErrors = "RECEIVE_ERRORS", Warning,
        meaning: "A NIC receives frames that are damaged or longer than its MTU.",
        effect: "The NIC drops these frames, so no drop reason counts them.",
        remedy: "Check the cable, the optics, and that `fec` and `mtu` match the switch port. The driver's counters say which error it is (`sluice ports --interfaces -o json`).";
    NotPromiscuous = "NOT_PROMISCUOUS", Warning,
        meaning: "A NIC that carries a port, or is a LAG member, cannot be put into promiscuous mode.",
        effect: "The NIC may drop unicast frames for any MAC but its own, so end hosts behind Sluice cannot be reached. Broadcasts still arrive.",
        remedy: "For a virtual function, run `ip link set PF vf N trust on spoofchk off` on its host and restart sluiced. Otherwise use this NIC only for an underlay link without a LAG.";
    LinkSettingIgnored = "LINK_SETTING_IGNORED", Warning,
        meaning: "A NIC's link runs at another speed than the node file says, or it is down and the driver ignores `speed` or `autoneg`. Or the driver refuses `flow_control` or `fec`. Or an i40e's link is no longer taken down, because it needs autonegotiation.",
        effect: "The NIC runs without the setting. A link that needs it stays down. The i40e keeps its carrier when a worker stalls, so the switch goes on sending to it.",
        remedy: "Run `sluice check --host`, which names the key to change, and set the speed on the switch port. For the i40e, use a link without autonegotiation, or restart sluiced if the switch port was only slow to come up.";
    PortMtu = "PORT_MTU", Warning,
        meaning: "In the last 30 s, a frame from an interface with a larger MTU was too long for this port.",
        effect: "Such frames are dropped as `mtu_exceeded`, while short ones pass.",
        remedy: "Give the interfaces of a bridge the same `mtu` in the node file, or lower the MTU of the sender, which `sluice drops mtu_exceeded` shows.";
    MacLimitReached = "MAC_LIMIT_REACHED", Warning,
        meaning: "A port or bridge is at its `macLimit`, and has refused to learn a MAC in the last minute.",
        effect: "Frames to that MAC count as unknown unicast. With `macLimitPolicy: drop`, its own frames are dropped.",
        remedy: "Raise `macLimit`, or find the end host that sends from many MACs (`sluice fdb show`).";
    MacTableFull = "MAC_TABLE_FULL", Warning,
        meaning: "The MAC table is at least 90% full.",
        effect: "The ports with the most MACs stop learning, and frames to unlearned MACs are flooded.",
        remedy: "Set `macLimit` on the port or bridge that learns the most (`sluice ports`), or raise `stations` in the node file and restart sluiced.";
    MacSyncIncomplete = "MAC_SYNC_INCOMPLETE", Warning,
        meaning: "Another host announces more MACs, or MACs on more ports or bridges, than this host takes.",
        effect: "Frames to the further MACs are flooded until those send, and a takeover may not announce them.",
        remedy: "Find the port with too many MACs on that host (`sluice ports`), and set its `macLimit`. The missing MACs arrive within a minute once they fit.";
    CountersExhausted = "COUNTERS_EXHAUSTED", Warning,
        meaning: "This host has had more ports or trunks at a time than it has counters for.",
        effect: "Further ports forward, but they share one set of counters and their `macLimit` is not enforced.",
        remedy: "Delete ports or trunks of this host, then drain it and restart `sluiced`.";
    LearningBehind = "LEARNING_BEHIND", Warning,
        meaning: "New MACs wait for more than half a second, because the thread `sluice-learn` gets too little CPU time.",
        effect: "Frames to those MACs are flooded until they are learned, which lowers the forwarding rate.",
        remedy: "Move busy programs off the CPUs of the control plane (`top -H`), or raise the CPU quota of `sluiced`.",
        details: "The thread asks for nice -5, which needs `CAP_SYS_NICE` or the `LimitNICE` of the packaged unit.";
    ControlOverload = "CONTROL_OVERLOAD", Warning,
        meaning: "Control frames or learn events arrived faster than the control plane could process them.",
        effect: "Some MACs were learned late, or some control frames were not processed.",
        remedy: "See `sluice drops` for a port that floods control frames.";
    NotActive = "NOT_ACTIVE", Warning,
        meaning: "A native VLAN, a static MAC, a mirror or a gateway bridge lacks something that it needs in order to work.",
        effect: "The setting is accepted but does not work as configured; the message says why.",
        remedy: "For a native VLAN, add a VLAN link for its VID. For a static MAC, bring up its port. For a mirror, add its interface. For a gateway bridge, set `transit: true`. Or remove the setting.",
        details: "`sluice status` shows only the remedy for the object concerned.";
    VtepsMissing = "VTEPS_MISSING", Warning,
        meaning: "Another gateway reaches external VTEPs or hosts for these VLANs that this gateway does not.",
        effect: "This gateway is no backup for the VLANs. If it forwards them, those peers are cut off, and a VLAN with no peer left moves to the other gateway.",
        remedy: "Compare the gateways in `sluice tunnels`. Check this gateway's routes and underlay switch, and with EVPN its route targets.",
        details: "See docs/design/peers.md.";
    ConfigWarning = "CONFIG_WARNING", Info,
        meaning: "`sluice check` warns about an object: it is valid, but cannot carry frames as configured.",
        effect: "Frames that need this object are not forwarded.",
        remedy: "Follow the remedy that `sluice status` or `sluice describe` gives for the object. If the object is unused on purpose, do nothing.",
        details: "A site may hold such objects on purpose, so this does not change the exit code of `sluice status`. The warnings are listed in docs/reference/site-file.md.";
    NoFailover = "NO_FAILOVER", Info,
        meaning: "A gateway bridge has trunks on several hosts, but the cluster lacks the three arbiters that tell a dead gateway from one that is cut off.",
        effect: "If a gateway crashes, its VLANs stop until it is back. They do move when its trunk fails, or when it is drained or stopped.",
        remedy: "Join the missing gateway, if there is one. Otherwise add a witness on a third machine: `sluice cluster token --join witness`.",
        details: "A witness forwards nothing and needs no DPDK. Without one, see `failoverWithoutWitness` in docs/operate/redundancy.md#two-gateways-without-a-witness.";
    SingleFailure = "SINGLE_FAILURE", Info,
        meaning: "A VLAN has a single point of failure: the loss of one host, one trunk, one arbiter or one network of the heartbeats would stop it.",
        effect: "None yet.",
        remedy: "Bring back the host, trunk or arbiter that is missing. For a second heartbeat path, put the gateways into one tunnel zone. If a gateway has just started, wait a few seconds.",
        details: "The message names the VLANs and the failure. A host that is drained or silent, or whose trunks do not pass the VLAN, does not count as a second path. The condition is not raised in a cluster with only one gateway.";
    TrunkUnmonitored = "TRUNK_UNMONITORED", Info,
        meaning: "Trunks that could replace each other are checked only for carrier: a host has several with neither trunk probes nor LACP, or a pseudowire has no LACP.",
        effect: "None yet. If a switch port keeps its link up and passes nothing, the VLANs of its trunk stop without a fail-over or an alarm.",
        remedy: "Put the trunk on a LAG with LACP and without `fallback`. Without a pseudowire, `trunkProbes: true` on the gateway bridge also detects a silent link.",
        details: "A static LAG has no LACP, and one with `fallback` goes on without it. In mode `stp-transparent`, spanning tree covers a host that has two trunks. See docs/operate/redundancy.md#continuity-checks.";
    Drained = "DRAINED", Info,
        meaning: "An operator has drained a host, so it forwards no VLANs.",
        effect: "Other gateways forward its VLANs, and the drained host is not a backup forwarder for them. VLANs left without a forwarder are reported as VLANS_WAITING.",
        remedy: "When the maintenance is done, run `sluice undrain` on that host, or `sluice undrain NAME` on another.";
    CaRotation = "CA_ROTATION", Info,
        meaning: "The CAs of the cluster are being replaced.",
        effect: "The old and the new CAs are both trusted until the rotation is finished.",
        remedy: "Keep all members running until they use the new CAs. Then update the API clients, and run `sluice cluster rotate-ca finish`.",
        details: "The steps of a rotation are in docs/operate/security.md.";
    OnTrial = "ON_TRIAL", Info,
        meaning: "A commit-confirmed change is pending, and will be rolled back unless it is confirmed.",
        effect: "None yet.",
        remedy: "Keep the change with `sluice confirm`, or undo it with `sluice rollback`.",
        details: "The message gives the revision and the time left.";
    Standby = "STANDBY", Info,
        meaning: "Other trunks of the gateway bridge forward all VLANs of this trunk.",
        effect: "None: this is what keeps the network free of loops.",
        remedy: "Nothing.";
    TransitPartial = "TRANSIT_PARTIAL", Info,
        meaning: "Transit between the trunks of this host does not carry everything that a cable would.",
        effect: "BPDUs pass, so spanning tree may choose this path for all VLANs. The frames that the message names are then lost or changed.",
        remedy: "Give all trunks of the gateway bridge `allowed: 1-4094`, the same `native` and `nativeEgress: untagged`, or change the key that the message names. If the switches send no such frames here, do nothing.",
        details: "What transit carries is described in docs/reference/trunk-protocols.md#what-transit-carries.";
    PathNarrow = "PATH_NARROW", Info,
        meaning: "The path to another host or an external VTEP carries smaller packets than this host's underlay links.",
        effect: "The tunnel uses the smaller MTU on all its paths. PATH_MTU is raised too if a port accepts packets that no longer fit.",
        remedy: "Nothing, if that is intended. Otherwise raise the MTU along the path that the message names, and at the peer.",
        details: "The MTU is measured with pings, so a firewall that passes only short pings looks like a narrow path.";
    SharedMedium = "SHARED_MEDIUM", Info,
        meaning: "A gateway bridge passes data between more than two trunks of this host, so the switches' spanning tree sees a shared medium.",
        effect: "None if the switches are configured for it. A switch port that assumes a point-to-point link may start forwarding too early.",
        remedy: "Set the link type of the switch ports to `shared`, or give each host two trunks of the gateway bridge.";
    LagPartner = "LAG_PARTNER", Info,
        meaning: "A LAG is up and has an LACP partner.",
        effect: "None: the LAG works.",
        remedy: "Nothing.",
        details: "The message says how many links are in use, and gives the partner's system ID, priority and key as the switch shows them.";
    LagPartnerSlow = "LAG_PARTNER_SLOW", Info,
        meaning: "The LACP partner of a LAG uses the long time-out, whatever the LAG's own `rate` is.",
        effect: "None yet. If a gateway hangs with carrier, the switch sends into its links for 90 s instead of 3 s. So does a passive switch that stops hearing a link.",
        remedy: "Set the short time-out on the switch: `lacp rate fast` on its ports, or `lacp-time=fast` on Open vSwitch.";
    LagWithoutLacp = "LAG_WITHOUT_LACP", Info,
        meaning: "A LAG is up without an LACP partner: it is static, or has fallen back to one link.",
        effect: "Nothing verifies that the links end in one port channel. A LAG that has fallen back has the bandwidth of one link.",
        remedy: "Nothing for a static LAG, or while a server boots. Otherwise turn on LACP at the other end.";
    FabricNoPeers = "FABRIC_NO_PEERS", Info,
        meaning: "No external VTEP advertises a bridge's VNI by EVPN.",
        effect: "The bridge exchanges no frames with the fabric. That is normal while no hypervisor has the network.",
        remedy: "If one has it, compare the bridge's `vni` with the route targets (`RT:AS:VNI`) in `vtysh -c 'show bgp l2vpn evpn route type multicast'`.";
    AdminDown = "ADMIN_DOWN", Info,
        meaning: "A port, or the bridge or gateway bridge that it belongs to, is administratively down.",
        effect: "The port carries no traffic, as configured.",
        remedy: "Set `admin: up` on the object to use it.";
}

impl Reason {
    /// The errors under which forwarding goes on, so that a host is DEGRADED by them and not FAILED.
    pub const LOSSLESS: [Self; 8] = [
        Self::AccountingDifference,
        Self::SiteRefused,
        Self::NodeFileRefused,
        Self::StoreUnavailable,
        Self::LogDiverged,
        Self::CertificateExpired,
        Self::TokenExpired,
        Self::NoLeader,
    ];
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_are_sorted_by_descending_severity() {
        assert!(Reason::ALL.is_sorted_by(|a, b| a.severity() >= b.severity()));
    }
}
