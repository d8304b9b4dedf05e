//! The status conditions (faults and warnings) that concern a host's controller.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use bridge_model::catalog::condition::Reason;
use bridge_model::topology::ControlPlane;
use bridge_model::types::{MacAddr, Vni};

use crate::{Fabric, Health, limits};

/// A MAC that is both local and remote for this long is reported as a duplicate. A normal MAC move takes less time.
const DUPLICATE_AFTER: Duration = Duration::from_secs(10);
/// Maximum number of cases listed in one condition.
const MAX_LISTED: usize = 5;

fn summary(mut cases: impl Iterator<Item = String>, separator: &str) -> Option<String> {
    let named: Vec<String> = cases.by_ref().take(MAX_LISTED).collect();
    let more = if cases.next().is_some() { " (and more)" } else { "" };
    (!named.is_empty()).then(|| named.join(separator) + more)
}

impl Fabric {
    /// Returns the current conditions, with at most one message per reason.
    pub fn conditions(&self, now: Duration) -> Vec<(Reason, String)> {
        let source = self.zone.source.name();
        let health = match self.health() {
            Health::Up => None,
            Health::Stale(why) => {
                Some((Reason::ControllerStale, format!("control plane {source}: {why}")))
            }
            Health::Down(why) => {
                Some((Reason::ControllerDown, format!("control plane {source}: {why}")))
            }
        };
        let unknown = summary(self.unknown_vnis().map(|vni| vni.to_string()), ", ");
        let lasting =
            self.macs.contested.iter().filter(|(_, since)| now >= **since + DUPLICATE_AFTER);
        let duplicates = lasting.filter_map(|(key @ (vni, mac), _)| {
            let vtep = self.macs.remote.get(key)?.vteps.first()?;
            Some(format!("{mac} of VNI {vni} is both here and behind {vtep}"))
        });
        let others = [
            (Reason::ControllerProblem, self.problems()),
            (
                Reason::FabricVniUnknown,
                unknown.map(|vnis| format!("no bridge on this host has VNI {vnis}")),
            ),
            (
                Reason::FabricNoPeers,
                summary(self.without_peers(), ", ")
                    .map(|vnis| format!("no external VTEP has {vnis}")),
            ),
            (Reason::FabricMacDuplicate, summary(duplicates, "; ")),
            (Reason::FabricLimit, summary(self.exceeded(), "; ")),
        ];
        let others = others.into_iter().filter_map(|(reason, message)| Some((reason, message?)));
        health.into_iter().chain(others).collect()
    }

    /// Returns the remedy of a condition, if it depends on the kind of controller.
    pub fn remedy(&self, reason: Reason) -> Option<&'static str> {
        match self.zone.source {
            _ if reason != Reason::ControllerDown => None,
            ControlPlane::Evpn => Some(
                "Check that FRR runs and that its sessions are up: `vtysh -c 'show bgp summary failed'`.",
            ),
            ControlPlane::Ovsdb => {
                Some("Check the `hardware_vtep` database and ovn-controller-vtep.")
            }
            ControlPlane::Api => Some("Check the program that feeds this host by the API."),
            ControlPlane::None => None,
        }
    }

    /// Describes the problems that the operator must fix, if there are any.
    pub fn problems(&self) -> Option<String> {
        let reported = self.reported.range(..).map(|(subject, text)| format!("{subject}: {text}"));
        let own = self.zone.problems.iter().chain(&self.derived.problems).cloned();
        summary(own.chain(reported), ". ")
    }

    fn unknown_vnis(&self) -> impl Iterator<Item = Vni> {
        let known: BTreeSet<Vni> =
            self.site.bridges.values().filter_map(|bridge| bridge.vni).collect();
        let first_from = move |raw| {
            let from = Vni::new(raw).ok()?;
            let of_peer = self.first_vni_with_peers(from);
            let of_mac =
                self.macs.remote.range((from, MacAddr::ZERO)..).next().map(|((vni, _), _)| *vni);
            of_peer.into_iter().chain(of_mac).min()
        };
        std::iter::successors(first_from(1), move |vni| first_from(vni.get() + 1))
            .filter(move |vni| !known.contains(vni))
    }

    /// Lists the bridges whose VNI has no EVPN peer. FRR reports only the VNIs that the host has, so this is the only
    /// sign of a wrong VNI.
    fn without_peers(&self) -> impl Iterator<Item = String> {
        let applies = self.zone.source == ControlPlane::Evpn && matches!(self.health(), Health::Up);
        applies.then_some(&self.site.bridges).into_iter().flatten().filter_map(|(name, bridge)| {
            let vni = bridge.vni?;
            (self.first_vni_with_peers(vni) != Some(vni))
                .then(|| format!("VNI {vni} of bridges/{name}"))
        })
    }

    fn first_vni_with_peers(&self, from: Vni) -> Option<Vni> {
        self.peers((from, IpAddr::V4(Ipv4Addr::UNSPECIFIED))..).next().map(|(vni, _)| vni)
    }

    fn exceeded(&self) -> impl Iterator<Item = String> {
        let limits = [
            (self.derived.has_too_many_vteps, limits::VTEPS, "VTEPs"),
            (self.peers.has_overflowed, limits::PEERS, "pairs of VNI and VTEP"),
            (self.macs.remote.has_overflowed, limits::MACS, "MACs"),
            (self.routes.has_overflowed, limits::ROUTES, "routes"),
            (self.vnis.has_overflowed, limits::VNIS, "VNIs"),
        ];
        let refused = self.macs.refused.first().map(|(vni, mac)| {
            let count = self.macs.refused.len();
            format!("the MAC table refuses {count} of the controller's MACs, such as {mac} of VNI {vni}: see `macLimit` and `learning` of the bridge, and `stations` of the node file")
        });
        let exceeded = limits.into_iter().filter(|(is_exceeded, ..)| *is_exceeded);
        exceeded
            .map(|(_, limit, what)| format!("the controller has named more than {limit} {what}"))
            .chain(refused)
    }
}
