//! Exports host state to the kernel: the mirror devices, local MACs and the anycast address.
//!
//! While bgpd is down, zebra keeps its local MACs and VNIs but ignores kernel changes. It would keep advertising
//! entries removed in the meantime, and attract the traffic of a VLAN that has moved. So MAC changes and removals are
//! deferred until FRR is running again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::types::{IndividualMac, Vni};
use nix::errno::Errno;

use super::mirror::Side;
use super::{Adapter, Probe};
use crate::kernel::{Device, Endpoint, IfIndex, Request, Role};

/// Maximum device requests per iteration. Each takes the kernel milliseconds, and delays MACs and BGP health checks.
const DEVICE_BATCH: usize = 12;
const MAC_BATCH: usize = 4096;
pub(super) const RETRY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct State {
    local: BTreeMap<Vni, BTreeSet<IndividualMac>>,
    /// Whether `local` holds all of the host's MACs. Until it does, MACs from an earlier run stay advertised.
    is_complete: bool,
    /// Local MACs that were learned more recently than any EVPN route for them. Only these replace a remote entry;
    /// otherwise two VTEPs would take the MAC from each other forever.
    fresh: BTreeSet<(Vni, IndividualMac)>,
    pending: BTreeSet<(Vni, IndividualMac)>,
    is_followed: bool,
    /// MACs whose withdrawal FRR may have missed: those withdrawn since the last FRR probe, and those withdrawn in the
    /// probe interval before that.
    unconfirmed: [Vec<(Vni, IndividualMac)>; 2],
    /// VNIs whose requests failed and are skipped until `retry_at`. `None` stands for the anycast address.
    refused: BTreeSet<Option<Vni>>,
    retry_at: Duration,
}

impl State {
    pub(super) fn add(&mut self, vni: Vni, mac: IndividualMac) {
        self.local.entry(vni).or_default().insert(mac);
        self.fresh.insert((vni, mac));
        self.pending.insert((vni, mac));
    }

    pub(super) fn remove(&mut self, vni: Vni, mac: IndividualMac) {
        if self.local.get_mut(&vni).is_some_and(|macs| macs.remove(&mac) && macs.is_empty()) {
            self.local.remove(&vni);
        }
        self.fresh.remove(&(vni, mac));
        self.pending.insert((vni, mac));
    }

    pub(super) fn complete(&mut self, advertised: impl Iterator<Item = (Vni, IndividualMac)>) {
        self.is_complete = true;
        self.pending.extend(advertised);
    }

    /// Queues a MAC for export if its changed kernel FDB entry and the host disagree on whether it is local.
    pub(super) fn review(&mut self, vni: Vni, mac: IndividualMac, side: Option<Side>) {
        if self.is_local(vni, mac) != (side == Some(Side::Local)) {
            self.pending.insert((vni, mac));
        }
    }

    /// Whether FRR would notice a change of the VNI's entries, and the kernel has not just refused one.
    pub(super) fn may_change(&self, vni: Vni) -> bool {
        self.is_followed && !self.refused.contains(&Some(vni))
    }

    pub(super) fn is_local(&self, vni: Vni, mac: IndividualMac) -> bool {
        self.local.get(&vni).is_some_and(|macs| macs.contains(&mac))
    }
}

impl Adapter {
    /// Whether [`Self::requests`] has pending work.
    pub(crate) fn has_work(&self) -> bool {
        let has_entries = !self.export.pending.is_empty() || !self.changed.neighbors.is_empty();
        self.site.is_some() && (has_entries || !self.changed.devices.is_empty())
    }

    pub(super) fn record_probe(&mut self, probe: &Probe) {
        let export = &mut self.export;
        if probe.is_ok() {
            export.unconfirmed = [Vec::new(), std::mem::take(&mut export.unconfirmed[0])];
            if !export.is_followed {
                export.pending.extend(self.mirror.local_macs());
                self.changed.neighbors.extend(self.mirror.local_neighbors());
                self.changed.devices.extend(self.mirror.vnis());
                self.changed.devices.extend(&self.vnis);
            }
        }
        export.is_followed = probe.is_ok();
    }

    /// Re-adds the MACs whose withdrawal FRR may have missed, so that the withdrawal can be repeated.
    fn restore_unconfirmed(&mut self) -> Vec<Request> {
        let macs = std::mem::take(&mut self.export.unconfirmed).into_iter().flatten();
        macs.filter_map(|(vni, mac)| Some(Request::Advertise(vni, self.port(vni)?, mac))).collect()
    }

    pub(super) fn port(&self, vni: Vni) -> Option<IfIndex> {
        let port = Device(vni, Role::Port);
        Some(self.mirror.link(port).filter(|_| self.is_enabled(port))?.index)
    }

    /// Returns the next kernel requests. The notifications that they cause trigger further ones.
    pub(crate) fn requests(&mut self, now: Duration) -> Vec<Request> {
        let Some(site) = &self.site else { return Vec::new() };
        // An IPv6 VTEP's devices wait for FRR's version, because an old FRR would advertise a wrong address.
        let may_set_up = self.export.is_followed || site.vtep.is_ipv4();
        self.retry(now);
        let mut requests = self.anycast_requests();
        if !self.export.is_followed {
            requests.extend(self.restore_unconfirmed());
        }
        let mut devices = Vec::new();
        while devices.len() < DEVICE_BATCH
            && let Some(vni) = self.changed.devices.pop_first()
        {
            if !self.export.refused.contains(&Some(vni)) {
                let steps = self.device_requests(vni);
                if steps.is_empty() {
                    let macs = self.export.local.get(&vni).into_iter().flatten();
                    self.export.pending.extend(macs.map(|mac| (vni, *mac)));
                }
                devices.extend(steps.into_iter().filter(|step| {
                    if step.is_removal() { self.export.is_followed } else { may_set_up }
                }));
            }
        }
        for _ in 0..MAC_BATCH {
            let Some((vni, mac)) = self.export.pending.pop_first() else { break };
            requests.extend(self.mac_request(vni, mac));
            self.review_addresses(vni, mac);
        }
        requests.extend(self.address_requests());
        if !devices.is_empty() {
            self.bgp.record_activity(now);
        }
        requests.extend(devices);
        requests
    }

    pub(crate) fn refused(&mut self, now: Duration, request: Request, errno: Errno) {
        // The admin has turned IPv6 off on this host. That must hold up no MAC and no IPv4 address.
        if let (Request::Bind(_, _, IpAddr::V6(_), _), Errno::EINVAL | Errno::EAFNOSUPPORT) =
            (request, errno)
        {
            return self.addresses.record_ipv6_refused();
        }
        if self.export.refused.is_empty() {
            let remedy = match errno {
                Errno::EPERM => "give sluiced CAP_NET_ADMIN",
                Errno::EOPNOTSUPP => "load the kernel modules bridge, veth and vxlan",
                Errno::EEXIST => {
                    "remove the kernel device or address that has this name, VNI or value"
                }
                Errno::EADDRINUSE => "stop what listens on the zone's UDP port in the kernel",
                _ => "see the kernel's log",
            };
            self.set_problem(
                "mirror devices",
                Some(format!("cannot {request}: {}; {remedy}", errno.desc())),
            );
            self.export.retry_at = now + RETRY;
        }
        if let Request::Advertise(vni, _, mac) = request {
            self.export.fresh.insert((vni, mac));
        }
        self.export.refused.insert(request.vni());
    }

    fn retry(&mut self, now: Duration) {
        if now < self.export.retry_at {
            return;
        }
        if self.export.refused.is_empty() {
            self.set_problem("mirror devices", None);
        } else {
            self.changed
                .devices
                .extend(std::mem::take(&mut self.export.refused).into_iter().flatten());
            self.export.pending.extend(self.mirror.local_macs());
            self.changed.neighbors.extend(self.mirror.local_neighbors());
            self.export.retry_at = now + RETRY;
        }
    }

    fn endpoint(&self) -> Option<Endpoint> {
        let site = self.site.as_ref()?;
        Some(Endpoint { address: site.vtep, udp_port: site.udp_port })
    }

    /// Adds or removes the anycast address on the taps. FRR advertises the address while any device has it. Taps are
    /// used because they disappear when the daemon exits.
    fn anycast_requests(&self) -> Vec<Request> {
        if self.export.refused.contains(&None) {
            return Vec::new();
        }
        let attracts =
            self.site.as_ref().is_some_and(|site| site.attracts && site.vtep != site.own_vtep);
        let wanted = match self.endpoint().filter(|_| attracts) {
            Some(endpoint) => self.taps().map(|(tap, _)| (tap, endpoint.address)).collect(),
            None => BTreeSet::new(),
        };
        let surplus = self
            .mirror
            .anycast
            .difference(&wanted)
            .map(|&(tap, address)| Request::DeleteAnycast(tap, address));
        let missing = wanted
            .difference(&self.mirror.anycast)
            .map(|&(tap, address)| Request::AddAnycast(tap, address));
        surplus.chain(missing).collect()
    }

    fn device_requests(&self, vni: Vni) -> Vec<Request> {
        let devices = Role::ALL.map(|role| Device(vni, role));
        let links = devices.map(|device| self.mirror.link(device));
        let each = devices.into_iter().zip(links);
        let Some(endpoint) = self.endpoint().filter(|_| self.vnis.contains(&vni)) else {
            return each
                .rev()
                .filter_map(|(device, link)| link.map(|_| Request::Delete(device)))
                .collect();
        };
        let [Some(bridge), Some(_), Some(vxlan)] = links else {
            return each
                .filter(|(_, link)| link.is_none())
                .map(|(device, _)| Request::Create(device, endpoint))
                .collect();
        };
        if vxlan.endpoint != Some(endpoint) {
            return vec![Request::Delete(Device(vni, Role::Vxlan))];
        }
        devices
            .into_iter()
            .filter(|device| !self.is_enabled(*device))
            .map(|device| Request::Enable(device, bridge.index))
            .collect()
    }

    fn is_enabled(&self, device @ Device(vni, role): Device) -> bool {
        let links = self.mirror.link(device).zip(self.mirror.link(Device(vni, Role::Bridge)));
        links.is_some_and(|(link, bridge)| {
            link.is_up && (role == Role::Bridge || link.master == Some(bridge.index))
        })
    }

    fn mac_request(&mut self, vni: Vni, mac: IndividualMac) -> Option<Request> {
        let port = self.port(vni).filter(|_| self.export.is_followed)?;
        let side = self.mirror.side(vni, mac);
        if !self.export.is_local(vni, mac) {
            if side != Some(Side::Local) || !self.export.is_complete {
                return None;
            }
            self.export.unconfirmed[0].push((vni, mac));
            return Some(Request::Withdraw(vni, port, mac));
        }
        let is_fresh = self.export.fresh.remove(&(vni, mac));
        (side.is_none() || side == Some(Side::Remote) && is_fresh)
            .then_some(Request::Advertise(vni, port, mac))
    }
}
