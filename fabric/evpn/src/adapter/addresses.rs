//! Exports the IP addresses of local MACs as neighbour entries, of which FRR makes MAC/IP routes.
//!
//! Hypervisors that share an anycast gateway need these routes: the reply to an ARP request from the shared MAC may go to
//! any of them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use bridge_model::types::{IndividualMac, Vni};
use fabric::Owner;

use super::Adapter;
use crate::kernel::{Device, Request, Role};

const BATCH: usize = 4096;

/// The addresses that the host wants advertised. Each waits until its MAC is local.
#[derive(Debug, Default)]
pub(super) struct State {
    owners: BTreeMap<(Vni, IpAddr), Owner>,
    /// Reverse index of `owners`.
    by_mac: BTreeSet<(Vni, IndividualMac, IpAddr)>,
    /// Addresses whose MAC or its place was learned more recently than any route for them. Only these replace a remote
    /// entry, as with MACs.
    fresh: BTreeSet<(Vni, IpAddr)>,
    has_warned: bool,
}

impl State {
    pub(super) fn record_ipv6_refused(&mut self) {
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                "EVPN advertises no IPv6 address, because the kernel has IPv6 off on the devices slbrVNI; \
                 set net.ipv6.conf.default.disable_ipv6=0, and delete those devices"
            );
        }
    }

    fn of_mac(&self, vni: Vni, mac: IndividualMac) -> impl Iterator<Item = (Vni, IpAddr)> {
        let from = self.by_mac.range((vni, mac, Ipv4Addr::UNSPECIFIED.into())..);
        from.take_while(move |it| (it.0, it.1) == (vni, mac)).map(|it| (it.0, it.2))
    }
}

impl Adapter {
    pub(super) fn set_address(&mut self, vni: Vni, ip: IpAddr, owner: Option<Owner>) {
        let state = &mut self.addresses;
        if let Some(former) = state.owners.remove(&(vni, ip)) {
            state.by_mac.remove(&(vni, former.mac, ip));
            state.fresh.remove(&(vni, ip));
        }
        if let Some(owner) = owner {
            state.owners.insert((vni, ip), owner);
            state.by_mac.insert((vni, owner.mac, ip));
            state.fresh.insert((vni, ip));
        }
        self.changed.neighbors.insert((vni, ip));
    }

    /// Records that a MAC has become local, so that its addresses follow it.
    pub(super) fn claim_addresses(&mut self, vni: Vni, mac: IndividualMac) {
        let claimed: Vec<_> = self.addresses.of_mac(vni, mac).collect();
        self.addresses.fresh.extend(claimed);
    }

    pub(super) fn review_addresses(&mut self, vni: Vni, mac: IndividualMac) {
        self.changed.neighbors.extend(self.addresses.of_mac(vni, mac));
    }

    pub(super) fn address_requests(&mut self) -> Vec<Request> {
        let due: Vec<_> =
            std::iter::from_fn(|| self.changed.neighbors.pop_first()).take(BATCH).collect();
        due.into_iter().filter_map(|(vni, ip)| self.address_request(vni, ip)).collect()
    }

    fn address_request(&mut self, vni: Vni, ip: IpAddr) -> Option<Request> {
        self.port(vni).filter(|_| self.export.may_change(vni))?;
        let bridge = self.mirror.link(Device(vni, Role::Bridge))?.index;
        let owner = self.addresses.owners.get(&(vni, ip)).copied();
        let advertised = self.mirror.local_neighbor(vni, ip);
        let Some(owner) = owner.filter(|owner| self.export.is_local(vni, owner.mac)) else {
            return advertised.map(|_| Request::Unbind(vni, bridge, ip));
        };
        let is_fresh = self.addresses.fresh.remove(&(vni, ip));
        let is_due = if self.mirror.has_remote_neighbor(vni, ip) {
            is_fresh
        } else {
            advertised != Some(owner)
        };
        is_due.then_some(Request::Bind(vni, bridge, ip, owner))
    }
}
