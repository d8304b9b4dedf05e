//! Derives the conditions that `sluice status` shows from the shared state.

mod causes;
pub mod certificates;
mod cluster;
mod impact;
mod lags;
mod nics;
mod overlay;
mod port_limits;
mod site;
mod storage;
mod summary;
pub(crate) mod vteps;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, Severity};
use bridge_model::compile::Note;
use bridge_model::topology::{ControlPlane, Kind, ObjectRef, TunnelZone};
use bridge_model::types::Name;
use fwd::counters::{CounterSlots, Owner, PortSlot};
use wire;

use self::causes::Facts;
pub use self::summary::{summary, wire_severity};
use crate::state::conditions::{Condition, Reason, sort};
use crate::state::interface::{Absence, Interface, Presence};
use crate::state::ports::{PortState, PortView};
use crate::state::{FileState, Observed, Shared, SiteView};

/// A worker not seen for this long is stalled. A busy worker reports every few microseconds, an idle one every
/// millisecond.
pub const STALLED: Duration = Duration::from_secs(1);

/// How long a BPDU on an access port is reported: three times the longest hello time (10 s, IEEE 802.1D-1998 table
/// 8-3), so that the condition persists while a bridge is attached.
const BPDU_QUIET: Duration = Duration::from_secs(30);

/// The object of conditions that concern no single object.
pub(crate) const HOST: &str = "host";

/// The conditions of this host, worst first. Many warnings about the site are folded into a count.
pub fn conditions(shared: &Shared, now: Duration) -> Vec<Condition> {
    let site = shared.site();
    let mut list = collect(shared, &site, now, Scope::Host);
    site::folded(&shared.lint.of(&site.topology).warnings, &mut list);
    cluster::advise_on_non_members(&shared.observed.lock().cluster, &mut list);
    sort(&mut list);
    list
}

/// The conditions of some objects of the site, worst first, with every warning about them.
pub fn conditions_of(shared: &Shared, now: Duration, objects: &[ObjectRef]) -> Vec<Condition> {
    let site = shared.site();
    let is_attachment = |object: &ObjectRef| {
        matches!(object.kind, Kind::Bridge | Kind::VlanLink | Kind::AccessPort | Kind::StaticMac)
    };
    let names: BTreeSet<String> = objects.iter().map(ToString::to_string).collect();
    // Collect host-wide conditions if a static MAC is inactive, because its cause may be a tunnel.
    let is_idle_mac = |note: &Note| matches!(note, Note::StaticNotInForce { entry, .. } if names.contains(&entry.to_string()));
    let is_narrow = objects.iter().all(is_attachment) && !site.notes.iter().any(is_idle_mac);
    let mut list =
        collect(shared, &site, now, if is_narrow { Scope::Attachments } else { Scope::Host });
    list.retain(|condition| names.contains(&condition.object));
    site::about(&shared.lint.of(&site.topology).warnings, objects, &mut list);
    cluster::advise_on_non_members(&shared.observed.lock().cluster, &mut list);
    sort(&mut list);
    list
}

/// The range of objects whose conditions are collected.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Host,
    /// Bridges and their attachments only. The response to every change needs these, so this skips the passes over all
    /// peers and all bridges.
    Attachments,
}

fn collect(shared: &Shared, site: &SiteView, now: Duration, scope: Scope) -> Vec<Condition> {
    let observed = shared.observed.lock();
    let mut list = Vec::new();
    file(shared, &observed, &mut list);
    // Find the members that are silent and whose tunnel is down too. Each is reported as one condition instead of
    // three, and not as an error of this host.
    let silent = observed.cluster.silent.iter();
    let dead: BTreeSet<&Name> =
        silent.filter(|name| site.view.peers_down.contains(*name)).collect();
    cluster::conditions(&observed, &dead, &mut list);
    list.extend(link_watchdog(&observed));
    interfaces(shared, &observed, &mut list);
    nics::conditions(shared, site, &observed, &mut list);
    ports(shared, site, &observed, &mut list);
    notes(site, &observed, &mut list);
    overlay::links(shared, site, &mut list);
    if scope == Scope::Host {
        workers(shared, site, now, &mut list);
        site::unmonitored(site, &mut list);
        overlay::conditions(shared, site, &dead, now, &mut list);
        overlay::missing_vteps(&observed.peers, &mut list);
    }
    vteps::conditions(site, &observed, now, &mut list);
    lags::conditions(shared, site, &dead, &mut list);
    list.extend(counters_exhausted(&site.slots));
    drops(site, &observed, scope, &mut list);
    bpdus_on_access(site, &observed, now, &mut list);
    port_limits::mtus(site, &observed, now, &mut list);
    list.extend(observed.blocked.iter().chain(&observed.interface_files).cloned());
    list.extend(observed.trunks.iter().chain(&observed.claims).cloned());
    list.extend(observed.reuse.iter().cloned());
    overload(&observed, &mut list);
    let left_out = lags::all_left_out(shared, site);
    let (coverage, findings) = (&observed.coverage.clone(), &observed.peers.clone());
    let isolated = &[&observed.cluster.isolated[..], &observed.cluster.silent].concat();
    causes::fold(
        &mut list,
        Facts { site, coverage, cluster: &observed.cluster, left_out: &left_out },
    );
    drop(observed);
    port_limits::macs(shared, site, &mut list);
    if scope == Scope::Host {
        mac_table(shared, &mut list);
        vteps::mismatches(shared, site, now, &mut list);
    }
    list.extend(shared.fabric.conditions.lock().iter().cloned());
    impact::grade(
        site,
        impact::Known { coverage, isolated, findings, seen: &shared.protocols.get() },
        &mut list,
    );
    list
}

fn workers(shared: &Shared, site: &SiteView, now: Duration, list: &mut Vec<Condition>) {
    let mut difference = 0;
    for worker in &shared.workers {
        let silent = worker.silent_for();
        if silent >= STALLED {
            let message = format!(
                "worker {} on CPU {} was last seen {:.1} s ago",
                worker.index,
                worker.cpu,
                silent.as_secs_f64()
            );
            let object = format!("workers/{}", worker.index);
            list.push(Condition::new(Reason::WorkerStalled, object, message));
        } else if worker.epoch() < site.epoch
            && !is_fresh(site, now)
            && worker.observed_ago() < STALLED
        {
            let message = format!(
                "worker {} runs generation {} of the tables, the newest is {}",
                worker.index,
                worker.epoch(),
                site.epoch
            );
            let object = format!("workers/{}", worker.index);
            list.push(Condition::new(Reason::NotProgrammed, object, message));
        }
        difference += worker.counters.snapshot().accounting().difference();
    }
    if difference != 0 {
        let message = format!("the accounting difference is {difference} frames");
        list.push(Condition::new(Reason::AccountingDifference, HOST, message));
    }
}

/// Whether the site was published so recently that a worker may not have picked it up yet.
fn is_fresh(site: &SiteView, now: Duration) -> bool {
    now.saturating_sub(site.published) < STALLED
}

fn file(shared: &Shared, observed: &Observed, list: &mut Vec<Condition>) {
    let path = &shared.host.site_file;
    match &observed.file {
        FileState::InForce => {}
        FileState::Missing => {
            let message = format!("{path} does not exist");
            list.push(Condition::new(Reason::SiteFileMissing, HOST, message));
        }
        FileState::Edited => list.push(edited(path, observed.edit_store_error.as_deref())),
        FileState::Refused(why) => {
            list.push(Condition::new(Reason::SiteRefused, HOST, why.clone()));
        }
    }
    if let Some(error) = &observed.state_error {
        list.push(Condition::new(Reason::StateNotWritable, HOST, error.clone()));
    }
}

fn edited(path: &str, store_error: Option<&str>) -> Condition {
    let Some(why) = store_error else {
        let message = format!("{path} was edited and not loaded");
        return Condition::new(Reason::SiteFileEdited, HOST, message);
    };
    let message = format!("{path} was edited, and the store cannot take the edit yet: {why}");
    let remedy = "Free space for the `state` folder or make it writable; sluiced then loads the \
                  file by itself. To discard the edit, delete the file: sluiced writes it again.";
    let remedy = Some(remedy.to_owned());
    Condition { remedy, ..Condition::new(Reason::SiteFileEdited, HOST, message) }
}

fn link_watchdog(observed: &Observed) -> Option<Condition> {
    let message = format!("cannot reach the link watchdog: {}", observed.watchdog_error.as_ref()?);
    Some(Condition::new(Reason::WatchdogLost, HOST, message))
}

fn interfaces(shared: &Shared, observed: &Observed, list: &mut Vec<Condition>) {
    for (id, interface) in shared.interfaces.all().iter() {
        let object = || format!("interfaces/{}", interface.name);
        let missing = |reason, absence: &Absence| Condition {
            remedy: absence.remedy.clone(),
            ..Condition::new(reason, object(), absence.why.clone())
        };
        match interface.presence() {
            Presence::Present | Presence::Opening => {}
            Presence::Absent(absence) => list.push(missing(Reason::InterfaceAbsent, absence)),
            Presence::Vanished(absence) => list.push(missing(Reason::InterfaceGone, absence)),
        }
        let missed = |reading: &crate::state::Reading| {
            reading.missed.get(id.index()).copied().unwrap_or_default()
        };
        let rate = observed.window.per_second(missed);
        if rate > 0.0 {
            let also = nics::also_missed(interface.nic().as_ref());
            let message = format!("{rate:.0} frames/s are lost before a worker sees them{also}");
            list.push(Condition::new(Reason::ReceiveMissed, object(), message));
        }
    }
}

fn ports(shared: &Shared, site: &SiteView, observed: &Observed, list: &mut Vec<Condition>) {
    let protocols = shared.protocols.get();
    // A LAG that is out of use because of a drain is covered by the `DRAINED` condition.
    let is_drained = |port: &PortView| {
        let lags = protocols.lags.iter().filter(|(name, _)| port.interface == *name);
        lags.flat_map(|(_, view)| &view.members).any(lags::is_drained)
    };
    let interfaces = shared.interfaces.all();
    // A VM that is off is not a fault of the host.
    let is_of_vm = |port: &PortView| {
        let interface = port.interface_id.and_then(|id| interfaces.get(id));
        port.kind == Kind::AccessPort && interface.is_some_and(Interface::is_vm)
    };
    for port in &site.ports {
        let (reason, message) = match port.state {
            // A waiting port is reported by its missing device or a compiler note, and a blocked port by the protection
            // that blocked it.
            PortState::Forwarding | PortState::Waiting | PortState::Blocked => continue,
            PortState::LinkDown if is_of_vm(port) => continue,
            PortState::LinkDown if port.members.is_empty() => {
                (Reason::LinkDown, format!("interface {} has no carrier", port.interface))
            }
            PortState::LinkDown if is_drained(port) => continue,
            PortState::LinkDown => (Reason::LinkDown, lags::down_message(&port.interface)),
            PortState::AdminDown => {
                (Reason::AdminDown, "the port or its bridge is set to `admin: down`".to_owned())
            }
            // If the VLANs have no forwarder or the trunk is withdrawn, that condition is shown instead of standby.
            PortState::Standby
                if cluster::has_lost_lease(&observed.cluster)
                    || site.view.withdrawn_trunks.contains(&port.name)
                    || observed
                        .coverage
                        .of_gateway(&port.bridge)
                        .iter()
                        .any(|one| one.state.has_failed()) =>
            {
                continue;
            }
            PortState::Standby => {
                (Reason::Standby, format!("other trunks of {} forward all its VLANs", port.bridge))
            }
        };
        let remedy = match reason {
            Reason::LinkDown if port.members.is_empty() => {
                port.interface_id.and_then(|id| interfaces.get(id)?.peer_remedy())
            }
            Reason::LinkDown => {
                let lag = protocols.lags.iter().find(|(name, _)| port.interface == *name);
                lag.and_then(|(_, view)| lags::peer_remedy(shared, view))
            }
            _ => None,
        };
        list.push(Condition {
            remedy,
            ..Condition::new(reason, port.object().to_string(), message)
        });
    }
}

fn notes(site: &SiteView, observed: &Observed, list: &mut Vec<Condition>) {
    for note in &site.notes {
        let (reason, object) = match note {
            // Omit `HOST_UNKNOWN` while a revision is refused: that revision must contain this host.
            Note::HostUnknown { .. } if observed.refused.is_some() => continue,
            Note::HostUnknown { .. } => (Reason::HostUnknown, HOST.to_owned()),
            Note::Waiting { port, .. } => (Reason::PortWaiting, port.to_string()),
            Note::MirrorWaiting { port, .. } => (Reason::NotActive, port.to_string()),
            Note::StaticNotInForce { entry, .. } => (Reason::NotActive, entry.to_string()),
            Note::TreeWithoutTransit { gateway_bridge } => {
                (Reason::NotActive, format!("gatewayBridges/{gateway_bridge}"))
            }
            Note::TransitPartial { gateway_bridge, .. } => {
                (Reason::TransitPartial, format!("gatewayBridges/{gateway_bridge}"))
            }
            Note::SharedMedium { gateway_bridge, .. } => {
                (Reason::SharedMedium, format!("gatewayBridges/{gateway_bridge}"))
            }
            Note::TreeOnOneHost { gateway_bridge, .. } => {
                // The note says more than the verdicts' condition, which it replaces.
                let object = format!("gatewayBridges/{gateway_bridge}");
                list.retain(|one| one.reason != Reason::NoFailover || one.object != object);
                (Reason::NoFailover, object)
            }
            Note::NativeUnlinked { trunk, .. } => (Reason::NotActive, trunk.to_string()),
            Note::UnderlayWaiting { host, interface } => {
                (Reason::UnderlayMissing, format!("hosts/{host}/{interface}"))
            }
            Note::KernelMissing { host, interface, .. } => {
                (Reason::PortWaiting, format!("hosts/{host}/{interface}"))
            }
            Note::NoUnderlay { host, .. } => (Reason::UnderlayMissing, format!("hosts/{host}")),
            Note::NoRoute { peer, .. } if is_resting(site, peer) => continue,
            Note::NoRoute { peer, .. } => (Reason::TunnelNoRoute, peer.to_string()),
            Note::NoVni { bridge, .. }
            | Note::NotBound { bridge, .. }
            | Note::NoCommonZone { bridge, .. } => {
                (Reason::BridgeSplit, format!("bridges/{bridge}"))
            }
            Note::TooNarrowForIpv6 { bridge, .. } => (Reason::PathMtu, format!("bridges/{bridge}")),
        };
        // Strip the object's name, which the condition already shows.
        let text = note.to_string();
        let is_shown = |name: &str| object == name || object.starts_with(&format!("{name}/"));
        let named = text.split_once(": ").filter(|(name, _)| is_shown(name));
        let text = named.map_or(text.as_str(), |(_, rest)| rest).to_owned();
        let remedy = remedy(note, site).map(str::to_owned);
        list.push(Condition { remedy, ..Condition::new(reason, object, text) });
    }
}

fn is_resting(site: &SiteView, peer: &ObjectRef) -> bool {
    site.topology.tunnels.get(peer.id.as_str()).is_some_and(|tunnel| !tunnel.admin.is_up())
}

/// Returns a specific remedy for a note whose reason has several causes.
fn remedy(note: &Note, site: &SiteView) -> Option<&'static str> {
    let mut zones = site.topology.tunnel_zones.values();
    let is_of_ovn = |zone: &TunnelZone| {
        zone.control_plane == ControlPlane::Ovsdb && zone.hosts.contains(&site.view.host)
    };
    match note {
        Note::NotBound { .. } => Some(
            "Give the bridge a port of type `vtep` in OVN for each gateway. OVN then chooses the VNI (`sluice fabric`).",
        ),
        Note::NoVni { .. } if zones.any(is_of_ovn) => Some(
            "Set `vni` on the bridge, and the same number as `requested-tnl-key` of its network in OVN.",
        ),
        Note::NoVni { .. } => Some("Set `vni` on the bridge."),
        Note::NoCommonZone { .. } => Some("Put both hosts into one of `tunnelZones`."),
        Note::StaticNotInForce { .. } => Some(
            "Bring its port up (`sluice ports`, `sluice tunnels`), correct `port`, or remove the entry.",
        ),
        Note::TreeWithoutTransit { .. } => Some(
            "Set `transit: true` on the gateway bridge, or give each host only one of its trunks.",
        ),
        Note::UnderlayWaiting { interface, .. } if site.topology.lags.contains_key(interface) => {
            Some("A LAG has this name: write `lag` in place of `interface` on the underlay link.")
        }
        Note::UnderlayWaiting { .. } => Some(
            "Add the interface (`sluice interface add`), or correct `interface` on the underlay link.",
        ),
        Note::NoUnderlay { .. } => Some("Set `underlay` on the host."),
        Note::KernelMissing { .. } => Some(
            "Add an interface of kind tap (`sluice interface add`), or correct `kernel` on the underlay link.",
        ),
        Note::TooNarrowForIpv6 { .. } => {
            Some("Raise the MTU of the underlay: IPv6 end hosts cannot lower theirs any further.")
        }
        Note::MirrorWaiting { .. } => {
            Some("Add the interface (`sluice interface add`), or correct or remove `mirrorTo`.")
        }
        Note::NativeUnlinked { .. } => {
            Some("Add a VLAN link for that VID, or remove `native` from the trunk.")
        }
        _ => None,
    }
}

fn counters_exhausted(slots: &CounterSlots) -> Option<Condition> {
    slots.exhausted().then(|| {
        let (ports, trunks) = (slots.layout().ports - 1, slots.layout().trunks);
        let message = format!("there are counters for {ports} ports and {trunks} trunks only");
        Condition::new(Reason::CountersExhausted, HOST, message)
    })
}

/// Adds a condition for each port and severity whose drops are increasing and need attention.
fn drops(site: &SiteView, observed: &Observed, scope: Scope, list: &mut Vec<Condition>) {
    let mut worst: BTreeMap<(Reason, String), (DropReason, f64)> = BTreeMap::new();
    let mut totals = [0.0; DropReason::COUNT];
    for (index, owner) in site.slots.owners().iter().enumerate() {
        let Some(slot) = PortSlot::from_index(index) else { continue };
        let is_peer = matches!(owner, Owner::Port(name) if name.as_str().starts_with('@'));
        if scope == Scope::Attachments && (is_peer || !matches!(owner, Owner::Port(_))) {
            continue;
        }
        for reason in DropReason::ALL.iter().copied() {
            let condition = match reason.severity() {
                Severity::Bug => Reason::DropsBug,
                Severity::Attack => Reason::DropsAttack,
                Severity::Capacity => Reason::DropsCapacity,
                Severity::Expected | Severity::Config => continue,
            };
            let rate = observed.window.per_second(|r| r.total.drops(slot, reason));
            if rate <= 0.0 {
                continue;
            }
            totals[reason.index()] += rate;
            let seen = worst.entry((condition, owner_text(site, owner))).or_insert((reason, 0.0));
            if rate > seen.1 {
                *seen = (reason, rate);
            }
        }
    }
    for ((condition, object), (reason, rate)) in worst {
        // `sluice status` prints one message for many ports.
        let total = totals[reason.index()];
        let sum = if scope == Scope::Host && total > rate {
            format!(", and {total:.1} on all ports together")
        } else {
            String::new()
        };
        let message =
            format!("{rate:.1} frames/s are dropped as {reason}{sum}: {}", reason.meaning());
        let remedy = format!("{} `sluice drops {reason}` shows a sample frame.", reason.remedy());
        list.push(Condition { remedy: Some(remedy), ..Condition::new(condition, object, message) });
    }
}

/// Adds conditions for access ports that recently received spanning tree frames.
///
/// The time comes from the newest sample, taken every second for each port and reason. A rate would flap between two
/// hellos.
fn bpdus_on_access(site: &SiteView, observed: &Observed, now: Duration, list: &mut Vec<Condition>) {
    for (index, owner) in site.slots.owners().iter().enumerate() {
        let Some(slot) = PortSlot::from_index(index) else { continue };
        let Some((time, sample)) = observed.samples.get(slot, DropReason::BpduOnAccess) else {
            continue;
        };
        let ago = now.saturating_sub(*time);
        if ago >= BPDU_QUIET {
            continue;
        }
        let object = owner_text(site, owner);
        if observed
            .blocked
            .iter()
            .any(|one| one.reason == Reason::GuardShut && one.object == object)
        {
            // BPDU guard has blocked the port, and has its own condition.
            continue;
        }
        let message = format!(
            "a spanning tree frame arrived {} s ago: {}",
            ago.as_secs(),
            wire::text::describe(&sample.head)
        );
        let remedy = object.strip_prefix('@').map(|peer| {
            format!("Turn off spanning tree on the bridges of {peer}, or remove its second way into the VLAN. Sluice passes no BPDU, and cuts a loop by its own probes.")
        });
        list.push(Condition { remedy, ..Condition::new(Reason::BpduOnAccess, object, message) });
    }
}

/// Formats the owner of a counter, as in `trunks/t0`, `interfaces/eth1`, `@gw-b` or `%up0`.
pub fn owner_text(site: &SiteView, owner: &Owner) -> String {
    match owner {
        Owner::Unattributed => HOST.to_owned(),
        Owner::Interface(name) => format!("interfaces/{name}"),
        Owner::Port(name) if site.topology.trunks.contains_key(name) => format!("trunks/{name}"),
        Owner::Port(name) => site
            .ports
            .iter()
            .find(|port| port.name == *name)
            .map_or_else(|| other_text(name), |port| port.object().to_string()),
    }
}

/// Formats the name of a port that is not a trunk or a local access port. Tunnels (`@gw-b`) and underlay links (`%up0`)
/// keep their names. Any other port has been removed, and is shown as `ports/NAME`.
fn other_text(name: &Name) -> String {
    if name.as_str().starts_with(['@', '%']) { name.to_string() } else { format!("ports/{name}") }
}

fn overload(observed: &Observed, list: &mut Vec<Condition>) {
    let lost = observed.window.per_second(|reading| {
        let lost = reading.total.lost;
        lost.learn_events + lost.snoops
    });
    if lost > 0.0 {
        let message =
            format!("{lost:.0} learn events or copies of control frames per second were lost");
        list.push(Condition::new(Reason::ControlOverload, HOST, message));
    }
    if let Some(waiting) = observed.learning_lag.waiting() {
        let message = format!("new MACs wait for the learning thread (backlog: {waiting})");
        list.push(Condition::new(Reason::LearningBehind, HOST, message));
    }
}

fn mac_table(shared: &Shared, list: &mut Vec<Condition>) {
    let statistics = shared.learning.lock().learner.statistics();
    if statistics.capacity > 0 && statistics.entries * 10 >= statistics.capacity * 9 {
        let message = format!(
            "{} of {} entries of the MAC table are in use",
            statistics.entries, statistics.capacity
        );
        list.push(Condition::new(Reason::MacTableFull, HOST, message));
    }
}

#[cfg(test)]
mod tests;
