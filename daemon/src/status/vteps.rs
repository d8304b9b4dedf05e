//! Conditions for external VTEPs whose packets show that they are set up otherwise than the site expects.

mod mismatch;

use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::topology::{ControlPlane, Topology, Tunnel};
use bridge_model::types::{BridgePortId, Fid, IndividualMac, Name, Vni};
use fwd::counters::{Owner, PortSlot};

use self::mismatch::Heard;
pub(crate) use self::mismatch::unknown_sender_remedy;
use crate::state::conditions::{Condition, Reason, Severity};
use crate::state::senders::Run;
use crate::state::tunnel_packet::Outer;
use crate::state::{Observed, Shared, SiteView};

/// Maximum number of senders that are named although they may be strangers.
const MAX_REMARKS: usize = 3;
/// How long the condition lasts after a frame to an unknown flood group was dropped. Floods are rare, so a rate-based
/// condition would flap.
const SHOWN: Duration = Duration::from_secs(300);
/// How long the condition lasts after a frame with a former VNI was dropped.
const STALE_SHOWN: Duration = Duration::from_secs(60);

/// Adds the conditions that a single dropped packet proves, skipping duplicates.
pub(super) fn conditions(
    site: &SiteView,
    observed: &Observed,
    now: Duration,
    list: &mut Vec<Condition>,
) {
    let groups = recent(observed, now, DropReason::GroupUnknown, SHOWN);
    let groups = groups.filter_map(|it| unknown_group(site, it));
    let vnis = stale_vnis(site, observed, now).map(|stale| stale.condition(site));
    let uncarried = recent(observed, now, DropReason::VtepUnknown, STALE_SHOWN);
    let uncarried = uncarried.filter_map(|it| uncarried_bridge(site, it));
    for condition in groups.chain(vnis).chain(uncarried) {
        let is_same = |other: &Condition| {
            other.reason == condition.reason && other.object == condition.object
        };
        if !list.iter().any(is_same) {
            list.push(condition);
        }
    }
}

/// The outer headers of the packets that were dropped for `reason` less than `shown` ago.
fn recent(
    observed: &Observed,
    now: Duration,
    reason: DropReason,
    shown: Duration,
) -> impl Iterator<Item = Outer> {
    let runs = observed.samples.senders.runs();
    runs.filter(move |run| run.reason == reason && now.saturating_sub(run.last) < shown)
        .filter_map(|run| run.packet.outer())
}

/// Adds a condition for each sender whose packets keep being dropped for a slip. Takes the locks of `shared` in turn.
pub(super) fn mismatches(
    shared: &Shared,
    site: &SiteView,
    now: Duration,
    list: &mut Vec<Condition>,
) {
    let runs: Vec<Run> = {
        let observed = shared.observed.lock();
        let former = &observed.coverage.former_vnis;
        let is_former =
            |run: &Run| run.packet.outer().is_some_and(|it| former.contains_key(&it.vni));
        let runs = observed.samples.senders.runs();
        runs.filter(|run| run.is_lasting(now) && !is_former(run)).copied().collect()
    };
    let heard = Received { shared, site };
    let judge = |run: &Run| mismatch::judge(site, &heard, run.reason, &run.packet);
    let mut found: Vec<Condition> = runs.iter().filter_map(judge).collect();
    found.sort_by(|a, b| a.object.cmp(&b.object).then(b.severity.cmp(&a.severity)));
    found.dedup_by(|a, b| a.object == b.object);
    let (remarks, warnings): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|one| one.severity == Severity::Info);
    list.extend(warnings.into_iter().chain(remarks.into_iter().take(MAX_REMARKS)));
}

/// The counters and the MAC table, as evidence about peers.
struct Received<'a> {
    shared: &'a Shared,
    site: &'a SiteView,
}

impl Received<'_> {
    fn slot(&self, peer: &Name) -> Option<PortSlot> {
        self.site.slots.find(&Owner::Port(Name::of_peer(peer)))
    }
}

impl Heard for Received<'_> {
    fn has_delivered(&self, peer: &Name) -> bool {
        let observed = self.shared.observed.lock();
        let counted = observed.window.newest().zip(self.slot(peer));
        counted.is_some_and(|(reading, slot)| reading.total.port(slot).rx.frames > 0)
    }

    fn has_macs(&self, peer: &Name) -> bool {
        let learned = |slot| self.shared.learning.lock().learner.learned_by_port(slot);
        self.slot(peer).is_some_and(|slot| learned(slot) > 0)
    }

    fn place_of(&self, fid: Fid, mac: IndividualMac) -> Option<BridgePortId> {
        Some(self.shared.learning.lock().learner.get(fid, mac)?.bridge_port)
    }
}

/// Whether a controller names peers of `host`.
pub(crate) fn has_controller(site: &Topology, host: &Name) -> bool {
    let mut zones = site.tunnel_zones.values();
    zones.any(|zone| zone.control_plane != ControlPlane::None && zone.hosts.contains(host))
}

/// A VTEP that sends the VNI which a bridge had before.
#[derive(Debug)]
pub(crate) struct StaleVni<'a> {
    tunnel: &'a Tunnel,
    vni: Vni,
    pub(crate) bridge: &'a Name,
}

pub(crate) fn stale_vnis<'a>(
    site: &'a SiteView,
    observed: &'a Observed,
    now: Duration,
) -> impl Iterator<Item = StaleVni<'a>> {
    let dropped = recent(observed, now, DropReason::VniUnknown, STALE_SHOWN);
    dropped.filter_map(|Outer { source, vni, .. }| {
        let bridge = observed.coverage.former_vnis.get(&vni)?;
        let tunnel = site.topology.tunnels.values().find(|tunnel| tunnel.remote == source)?;
        Some(StaleVni { tunnel, vni, bridge })
    })
}

impl StaleVni<'_> {
    fn condition(&self, site: &SiteView) -> Condition {
        let Self { tunnel: Tunnel { name, remote, .. }, vni, bridge } = self;
        let current = site.topology.bridges.get(*bridge).map(|bridge| bridge.vni);
        let (now, step) = match current {
            Some(Some(new)) => (
                format!("has VNI {new} now"),
                format!(
                    "move the guests of {name} to VNI {new} (for Linux, see `sluice fabric linux {name}`), and delete VNI {vni} there"
                ),
            ),
            Some(None) => ("has no VNI now".to_owned(), format!("delete VNI {vni} on {name}")),
            None => ("is deleted".to_owned(), format!("delete VNI {vni} on {name}")),
        };
        let message = format!("{remote} still sends VNI {vni} of bridges/{bridge}, which {now}");
        let remedy = Some(format!("Run `sluice undo` if the change was a slip. Otherwise {step}."));
        Condition { remedy, ..Condition::new(Reason::StaleVni, format!("tunnels/{name}"), message) }
    }
}

/// Names a VTEP that sends the VNI of a bridge which its tunnel does not carry. This changes no verdict, or any VTEP
/// could cast doubt on the VLANs of others.
fn uncarried_bridge(site: &SiteView, Outer { source, vni, .. }: Outer) -> Option<Condition> {
    let bridge = site.topology.bridges.values().find(|bridge| bridge.vni == Some(vni))?;
    let to_it = || site.topology.tunnels.values().filter(|tunnel| tunnel.remote == source);
    let name = &to_it().next().filter(|_| !to_it().any(|tunnel| tunnel.carries(bridge)))?.name;
    let message = format!(
        "{source} sends VNI {vni} of bridges/{}, which its tunnel does not carry",
        bridge.name
    );
    let remedy = Some(format!(
        "Run `sluice set tunnels/{name} bridges+={}` if its guests belong there. Otherwise delete VNI {vni} on {name}.",
        bridge.name
    ));
    Some(Condition {
        remedy,
        ..Condition::new(Reason::StaleVni, format!("tunnels/{name}"), message)
    })
}

/// Returns `None` if the current site would no longer refuse the frame.
fn unknown_group(
    site: &SiteView,
    Outer { source, destination: group, vni }: Outer,
) -> Option<Condition> {
    let bridge = site.topology.bridges.values().find(|bridge| bridge.vni == Some(vni))?;
    let tunnel = site.topology.tunnels.values().find(|tunnel| tunnel.remote == source)?;
    let joined = site.tables.underlay.groups.by_vni.get(&vni).map(|joined| joined.remote);
    if joined == Some(group) || !tunnel.carries(bridge) {
        return None;
    }
    let why = match bridge.flood_group {
        None => "the bridge has no `floodGroup`".to_owned(),
        Some(other) if other != group => format!("the bridge's `floodGroup` is {other}"),
        Some(_) if tunnel.ingress_replication => "the tunnel has `ingressReplication`".to_owned(),
        Some(_) => "no path leads to the VTEP".to_owned(),
    };
    let message =
        format!("tunnels/{} ({source}) floods VNI {vni} to group {group}, but {why}", tunnel.name);
    Some(Condition::new(Reason::FloodGroupUnknown, format!("bridges/{}", bridge.name), message))
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use bridge_model::types::{InterfaceId, MacAddr};
    use failover::coverage::Coverage;
    use fwd::DropSample;
    use wire::ip::Datagram;
    use wire::membership::group_mac;
    use wire::{ethernet, ip, tunnel};

    use super::*;
    use crate::state::testing;

    /// Returns a sample of a long frame that the VTEP floods to 239.0.19.137.
    fn sample() -> DropSample {
        let ends = (IpAddr::from([192, 0, 2, 9]), IpAddr::from([239, 0, 19, 137]));
        let header = tunnel::vxlan_header(Vni::new(5001).unwrap(), tunnel::Mark::NONE);
        let payload = [&header[..], &[0xff; 300]].concat();
        let datagram = Datagram::build(ends, (50_000, 4789), &payload, true).unwrap();
        let packet = ip::Header::new(ends.0, ends.1, ip::PROTOCOL_UDP, 1).packet(&datagram);
        let from = MacAddr::new([2, 0, 0, 0, 0, 9]);
        let frame = ethernet::build(group_mac(ends.1), from, &[], 0x0800, &packet.unwrap());
        DropSample {
            reason: DropReason::GroupUnknown,
            port: PortSlot::UNATTRIBUTED,
            interface: InterfaceId(0),
            len: frame.len().try_into().unwrap(),
            ticks: 0,
            head: frame[..128].try_into().unwrap(),
        }
    }

    fn message(bridge: &str, age: Duration) -> Option<String> {
        let site = format!(
            "hosts: [{{name: gw-a, vtep: 192.0.2.1, underlay: [{{interface: up0, addresses: 192.0.2.1/24}}]}}]\n\
             bridges: [{{name: web, vni: 5001{bridge}}}]\n\
             tunnelZones: [{{name: dc, kind: vxlan, hosts: [gw-a]}}]\n\
             tunnels: [{{name: hv, zone: dc, remote: 192.0.2.9, bridges: [web]}}]\n\
             accessPorts: [{{name: vm1, bridge: web, host: gw-a, interface: vm1}}]"
        );
        let shared = testing::shared(&site, &["up0", "vm1"]);
        let mut observed = shared.observed.lock();
        observed.samples.keep(Duration::ZERO, sample());
        let mut list = Vec::new();
        conditions(&shared.site(), &observed, age, &mut list);
        list.pop().map(|condition| format!("{}: {}", condition.object, condition.message))
    }

    #[test]
    fn vtep_that_sends_a_former_vni_is_named() {
        let site = "hosts: [{name: gw-a, vtep: 192.0.2.1}]\nbridges: [{name: web, vni: 501}]\n\
                    tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a]}]\n\
                    tunnels: [{name: hv, zone: dc, remote: 192.0.2.9, vnis: all}]";
        let shared = testing::shared(site, &[]);
        let mut observed = shared.observed.lock();
        observed
            .samples
            .keep(Duration::ZERO, DropSample { reason: DropReason::VniUnknown, ..sample() });
        let mut messages = |former: u32, age| {
            let former_vnis = [(Vni::new(former).unwrap(), "web".parse().unwrap())];
            let former_vnis = std::sync::Arc::new(former_vnis.into());
            observed.coverage = Coverage { former_vnis, ..Coverage::default() }.into();
            let mut list = Vec::new();
            conditions(&shared.site(), &observed, age, &mut list);
            list.into_iter().map(|it| it.message).collect::<String>()
        };

        let expected = "192.0.2.9 still sends VNI 5001 of bridges/web, which has VNI 501 now";
        assert_eq!(messages(5001, Duration::ZERO), expected);
        assert_eq!(messages(5001, STALE_SHOWN), "");
        assert_eq!(messages(7, Duration::ZERO), "");
    }

    #[test]
    fn vtep_that_sends_the_vni_of_a_bridge_that_it_has_lost_is_named() {
        let messages = |vnis: &str| {
            let site = format!(
                "hosts: [{{name: gw-a, vtep: 192.0.2.1}}]\nbridges: [{{name: web, vni: 5001}}]\n\
                 tunnelZones: [{{name: dc, kind: vxlan, hosts: [gw-a]}}]\n\
                 tunnels: [{{name: hv, zone: dc, remote: 192.0.2.9, vnis: {vnis}}}]"
            );
            let (shared, mut list) = (testing::shared(&site, &[]), Vec::new());
            let mut observed = shared.observed.lock();
            let sample = DropSample { reason: DropReason::VtepUnknown, ..sample() };
            observed.samples.keep(Duration::ZERO, sample);
            conditions(&shared.site(), &observed, Duration::ZERO, &mut list);
            list.into_iter().map(|it| it.message).collect::<String>()
        };

        let expected = "192.0.2.9 sends VNI 5001 of bridges/web, which its tunnel does not carry";
        assert_eq!([messages("[7]"), messages("all")], [expected, ""]);
    }

    #[test]
    fn lasting_drops_name_their_sender_once_unless_the_vni_is_a_former_one() {
        let site = "hosts: [{name: gw-a, vtep: 192.0.2.1, underlay: [{interface: up0, addresses: 192.0.2.1/24}]}]\n\
                    bridges: [{name: web, vni: 5001}]\n\
                    tunnelZones: [{name: dc, kind: vxlan, udpPort: 8472, hosts: [gw-a]}]\n\
                    tunnels: [{name: hv, zone: dc, remote: 192.0.2.9, vnis: all}]\n\
                    accessPorts: [{name: vm1, bridge: web, host: gw-a, interface: vm1}]";
        let shared = testing::shared(site, &["up0", "vm1"]);
        let named_after = |second| {
            let (now, mut list) = (Duration::from_secs(second), Vec::new());
            for reason in [DropReason::NotForUs, DropReason::TunnelUnexpected] {
                shared.observed.lock().samples.keep(now, DropSample { reason, ..sample() });
            }
            mismatches(&shared, &shared.site(), now, &mut list);
            list.into_iter().map(|it| it.object).collect::<String>()
        };

        assert_eq!([0, 2, 4, 6].map(named_after), ["", "", "", "tunnels/hv"]);
        let former_vnis = [(Vni::new(5001).unwrap(), "old".parse().unwrap())];
        let former_vnis = std::sync::Arc::new(former_vnis.into());
        shared.observed.lock().coverage = Coverage { former_vnis, ..Coverage::default() }.into();
        assert_eq!(named_after(7), "");
    }

    #[test]
    fn unknown_flood_group_condition_names_vtep_group_and_cause() {
        let expected = |why: &str| {
            let what = "tunnels/hv (192.0.2.9) floods VNI 5001 to group 239.0.19.137";
            Some(format!("bridges/web: {what}, but {why}"))
        };
        assert_eq!(message("", Duration::ZERO), expected("the bridge has no `floodGroup`"));
        assert_eq!(
            message(", floodGroup: 239.1.1.1", Duration::from_secs(299)),
            expected("the bridge's `floodGroup` is 239.1.1.1")
        );
        assert_eq!(message(", floodGroup: 239.0.19.137", Duration::ZERO), None);
        assert_eq!(message("", SHOWN), None);
    }
}
