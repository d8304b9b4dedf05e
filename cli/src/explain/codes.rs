//! Explanations of API error reasons and of consumed frames.

use bridge_model::catalog::reason::PuntReason;
use proto::v1::ErrorReason;

/// Returns an error's meaning and remedy; `None` for `Unspecified`, which is never sent.
#[expect(clippy::too_many_lines, reason = "it is a table")]
pub(super) const fn error(reason: ErrorReason) -> Option<(&'static str, &'static str)> {
    Some(match reason {
        ErrorReason::Unspecified => return None,
        ErrorReason::FieldInvalid => (
            "A field of the request has an invalid value.",
            "Correct the field that the message names.",
        ),
        ErrorReason::SiteInvalid => (
            "The document has mistakes, or the change would make the site invalid. Nothing was changed.",
            "Correct the objects that the message names. For a document, `sluice check -f FILE` shows each mistake and where it is.",
        ),
        ErrorReason::RevisionMismatch => (
            "The site is not at the expected revision: somebody changed it meanwhile.",
            "Look at `sluice diff -f FILE` again, then repeat `sluice apply`. For `undo`, use one of the commands that the error names.",
        ),
        ErrorReason::SiteFileChanged => (
            "The site file was edited since the daemon last read it; applying would overwrite the edit.",
            "Load the edit with `systemctl reload sluiced` (SIGHUP), or undo it, then apply again.",
        ),
        ErrorReason::SiteFileMissing => (
            "There is no site file to read.",
            "Create the file that `site` in the node file names, or use `sluice apply`. A witness has none: ask a gateway.",
        ),
        ErrorReason::RequestIdReused => (
            "The request id was used for another request, or for one that was refused.",
            "Leave `--request-id` out, or choose a new one for each change.",
        ),
        ErrorReason::ResourceNotFound => (
            "The object, member or token does not exist.",
            "See what exists with `sluice get KIND`, or for members with `sluice cluster status`.",
        ),
        ErrorReason::NotInThisRelease => (
            "A host runs a release that lacks the method, or the log version that the cluster uses; or the request is compressed.",
            "Upgrade the host that the message names, check the name of the method, or turn off compression in the client.",
        ),
        ErrorReason::LimitExceeded => (
            "The request exceeds a limit of this host.",
            "Make the site smaller, ask for less, or give the host more memory; the message names the limit.",
        ),
        ErrorReason::StorageFull => (
            "The `state` folder has no space left. Nothing was changed; forwarding goes on.",
            "Free space on the file system of the `state` folder, then repeat.",
        ),
        ErrorReason::StorageReadOnly => (
            "The `state` folder is not writable. Nothing was changed; forwarding goes on.",
            "Make the `state` folder of the node file writable for the daemon.",
        ),
        ErrorReason::StorageFailed => (
            "A file of this host, such as the site file, a key or the list of added interfaces, could not be read or written.",
            "See the message and the daemon's log: `journalctl -u sluiced`.",
        ),
        ErrorReason::Stopping => (
            "The daemon is stopping, or its queue of requests is full.",
            "Repeat in a moment. If the daemon has stopped, start it again first.",
        ),
        ErrorReason::NoLeader => (
            "There is no leader: a majority of the voters cannot be reached. Nothing was changed; forwarding goes on.",
            "See `sluice cluster status`: start the members that are missing, or repair the network, then repeat.",
        ),
        ErrorReason::StoreUnavailable => (
            "This member cannot use its store, and may not know the site; `sluice status` says why. Nothing was changed; forwarding goes on.",
            "Ask another member with `--endpoints`, or fix what the condition names.",
        ),
        ErrorReason::OutcomeUnknown => (
            "No answer came in time: the change may or may not have been made, unless the message says that nothing was changed.",
            "Repeat it with the same request id (`--request-id`), so that the change is made exactly once.",
        ),
        ErrorReason::EtagMismatch => (
            "The object has changed since it was read.",
            "Read it again, and repeat the change with its new etag.",
        ),
        ErrorReason::ResourceExists => (
            "An object with this name already exists, or the object belongs to another owner.",
            "Update it instead, or choose another name. Leave another owner's object to that owner, or use --force.",
        ),
        ErrorReason::RevisionCompacted => (
            "The history has no such revision: it is too old, or the number falls into a gap between two changes.",
            "See `sluice history` for the revisions that are kept. A watch has to start again with a listing (revision 0).",
        ),
        ErrorReason::TrialPending => (
            "A commit-confirmed change is pending, and meanwhile only other owners may change their own objects.",
            "Keep it with `sluice confirm`, or undo it with `sluice rollback`, then repeat.",
        ),
        ErrorReason::NothingToConfirm => (
            "No such commit-confirmed change is pending: it was rolled back, or never needed confirmation.",
            "See `sluice history`; `sluice rollback REVISION` goes back to an older revision.",
        ),
        ErrorReason::Unauthenticated => (
            "The client sent no certificate or token, or one that is expired, revoked or from another cluster.",
            "Have an administrator issue one: `sluice cluster certificate` or `sluice cluster token`.",
        ),
        ErrorReason::RoleInsufficient => (
            "The role of the client, or of the host that was asked, does not allow this; or the limits of the client's credential do not.",
            "Have an administrator do it, or issue a credential with a higher role or wider limits. Send requests about cluster membership to a gateway or a witness.",
        ),
        ErrorReason::TokenInvalid => (
            "The token is unknown, expired, used, or for something else.",
            "Create a new token on a member: `sluice cluster token`.",
        ),
        ErrorReason::AlreadyAMember => (
            "This host already belongs to a cluster with other members.",
            "Remove it from that cluster first: `sluice cluster remove NAME`.",
        ),
        ErrorReason::MemberExists => (
            "Another member has this name.",
            "Remove that one first (`sluice cluster remove NAME`), or give this host another `name` in the node file.",
        ),
        ErrorReason::SiteNotEmpty => (
            "This host has its own site, which the cluster's site would replace.",
            "Save it with `sluice export`, then join with `--discard-site`.",
        ),
        ErrorReason::UpgradeRequired => (
            "The request uses a feature that a member's release lacks, or a member is down and cannot be asked.",
            "Upgrade, start or remove the members that the message names. See docs/operate/upgrade.md.",
        ),
        ErrorReason::NoOtherWay => (
            "This host has a VLAN that no other gateway could forward.",
            "First bring up another gateway for these VLANs: the message says what is missing. `sluice drain NAME --force` accepts that these VLANs stop.",
        ),
        ErrorReason::RotationRefused => (
            "The CA rotation is not at a point where this step is possible.",
            "`sluice cluster credentials` shows what it waits for.",
        ),
        ErrorReason::InterfaceInUse => (
            "A port or an underlay link of the site uses the interface. Nothing was changed.",
            "Remove from the site what the message names, or add `--force`: it then carries no traffic until the interface is back.",
        ),
        ErrorReason::InterfaceInNodeFile => (
            "The node file defines this interface, and sluiced never writes the node file.",
            "Edit the node file, then run `sluice interface reload`.",
        ),
        ErrorReason::InterfaceNotAllowed => (
            "The interface names a socket, file or device that may not be named through the API.",
            "Allow it under `allow` in the node file, or define the interface there, and run `sluice interface reload`. docs/setup/vms.md#who-may-name-what lists who may name what.",
        ),
        ErrorReason::NodeFileInvalid => (
            "The node file cannot be read, has mistakes, or looks empty or cut off. Nothing was changed.",
            "Correct what the message points at, then run `sluice interface reload`.",
        ),
        ErrorReason::LastVoter => (
            "This member is the last voter, and the cluster cannot work without one.",
            "Let another gateway or witness join first.",
        ),
        ErrorReason::NotAVoter => (
            "The member does not vote, so it cannot lead.",
            "See `sluice cluster status` for the voters.",
        ),
        ErrorReason::NotInitialised => (
            "The cluster has no certificates yet, or this host does not hold the keys of its CAs.",
            "Create them with `sluice cluster init`. In a cluster that has them, ask a member that the message names.",
        ),
        ErrorReason::NoPeerAddress => (
            "The node file does not say where other members reach this host.",
            "Add `[cluster]` with `listen = \"ADDRESS:7400\"` to it, and restart sluiced.",
        ),
        ErrorReason::SnapshotInvalid => (
            "The file is damaged, has an unsupported version, or is not a snapshot. Nothing was changed.",
            "Use another copy, made by `sluice cluster snapshot`.",
        ),
        ErrorReason::MemberUnreachable => (
            "A member that the request needs cannot be reached.",
            "See `sluice cluster status`, and repair the network to it.",
        ),
        ErrorReason::Overloaded => (
            "There are too many requests or streams at once.",
            "Send fewer at a time, and try again later.",
        ),
        ErrorReason::Internal => (
            "The daemon hit an internal error. This is a bug.",
            "Report it with the daemon's log: `journalctl -u sluiced`.",
        ),
    })
}

/// Explains what happens to frames that the control plane consumes.
pub(super) const fn consumed(reason: PuntReason) -> &'static str {
    match reason {
        PuntReason::Bpdu => {
            "A spanning tree frame of any IEEE version, taken from a trunk. A topology change in it flushes the MACs learned behind the trunks of its gateway bridge."
        }
        PuntReason::Pvst => {
            "A per-VLAN spanning tree frame (PVST+), taken from a trunk. A topology change in it flushes the MACs of its VLAN."
        }
        PuntReason::SlowProtocol => {
            "A slow protocol frame (LACP, marker, OAM), taken from a trunk and never forwarded."
        }
        PuntReason::Lldp => {
            "A link layer discovery frame, taken from a trunk for the neighbour table: `sluice ports --neighbors`."
        }
        PuntReason::UnderlayNeighbor => {
            "ARP or neighbour discovery on the underlay: how this host and its tunnel peers find each other's MAC."
        }
        PuntReason::UnderlayIcmp => {
            "ICMP or ICMPv6 for an underlay address of this host: ping, and routers that report a smaller MTU."
        }
        PuntReason::UnderlayMembership => {
            "An IGMP or MLD query on the underlay: a switch or router asks which multicast groups this host listens to."
        }
        PuntReason::HostMessage => {
            "A message from another Sluice host on the underlay, such as a heartbeat."
        }
        PuntReason::Pseudowire => {
            "A packet of a pseudowire. The frame in it counts again, as received on the other host's trunk."
        }
        PuntReason::Bfd => {
            "A BFD control packet of a tunnel peer: `sluice tunnels` shows the session."
        }
        PuntReason::LoopProbe => {
            "A loop detection probe, which every access port and every VLAN of a trunk sends twice a second, up to 256 a second from one host; or a trunk probe. It is never forwarded."
        }
        PuntReason::Fragment => {
            "A fragment of a tunnel packet, kept for reassembly. The fragment that completes the packet counts as the packet."
        }
        PuntReason::NeighborSuppressed => {
            "An ARP request or neighbour solicitation that was answered where it arrived instead of being flooded (`neighborSuppression`)."
        }
    }
}
