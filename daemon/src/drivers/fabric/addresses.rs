//! Connects the watch over IP addresses to the protocol thread, which hears and asks their owners, and to the
//! controller, which advertises them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::types::{BridgePortRef, Fid, IndividualMac, MacAddr, Vni};
use fabric::{Fabric, Owner};
use protocols::suppression::watch::{Step, Watch, Whereabouts};
use protocols::suppression::{Key, refresh};
use tokio::sync::oneshot::{self, Receiver, error::TryRecvError};

use super::ports::Ports;
use crate::state::Shared;
use crate::state::suppression::{Addresses, Request};

#[derive(Debug, Default)]
pub(super) struct AddressSync {
    /// `None` while the host advertises no addresses.
    watch: Option<Watch>,
    /// The exchange that the protocol thread has yet to answer.
    exchange: Option<Receiver<Addresses>>,
    /// The replies to refreshes, for the other gateways.
    replies: Vec<(Fid, Vec<u8>)>,
}

impl AddressSync {
    pub(super) fn stop(&mut self, shared: &Shared) {
        if std::mem::take(self).watch.is_some() {
            shared.suppression.put(Request::Unsubscribe);
        }
    }

    /// Follows a change of the bridge ports, and starts the watch if it does not run.
    pub(super) fn follow_ports(
        &mut self,
        shared: &Shared,
        old: &Ports,
        new: &Ports,
        fabric: &mut Fabric,
    ) {
        let none = Ports::default();
        let old = if self.watch.is_some() { old } else { &none };
        let watch = self.watch.get_or_insert_with(|| {
            shared.suppression.put(Request::Subscribe);
            Watch::default()
        });
        let renumbered = old.vnis.iter().filter(|(fid, vni)| new.vnis.get(fid) != Some(vni));
        let renumbered: BTreeMap<Fid, Vni> = renumbered.map(|(fid, vni)| (*fid, *vni)).collect();
        if !renumbered.is_empty() {
            let vnis: BTreeSet<&Vni> = renumbered.values().collect();
            fabric.remove_addresses(|vni| vnis.contains(&vni));
            for fid in renumbered.keys() {
                watch.forget_routes(*fid);
            }
        }
        for bridge in new.bridges.values() {
            let before = old.of_fid(bridge.fid);
            if before.is_none_or(|it| {
                (&it.own, &it.local, &it.guards) != (&bridge.own, &bridge.local, &bridge.guards)
            }) {
                watch.review_domain(bridge.fid);
            }
            for id in &bridge.gateways {
                if before.is_none_or(|it| !it.gateways.contains(id)) {
                    watch.meet(shared.now(), BridgePortRef::new(bridge.fid, *id));
                }
            }
        }
    }

    /// Records that a MAC may have moved.
    pub(super) fn touch(&mut self, fid: Fid, mac: MacAddr) {
        if let Some(watch) = &mut self.watch {
            watch.review_mac(fid, mac);
        }
    }

    /// Records that any MAC may have moved.
    pub(super) fn touch_all(&mut self, ports: &Ports) {
        if let Some(watch) = &mut self.watch {
            ports.vnis.keys().for_each(|fid| watch.review_domain(*fid));
        }
    }

    /// Runs the watch on the protocol thread's news. Returns `None` until they have come, or if the watch is off.
    pub(super) fn decide(&mut self, now: Duration, table: &impl Whereabouts) -> Option<Vec<Step>> {
        let watch = self.watch.as_mut()?;
        let news = match self.exchange.as_mut().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return None,
            news => news.and_then(Result::ok).unwrap_or_default(),
        };
        let Addresses { sightings, greeted, is_congested, replies } = news;
        self.replies = replies;
        for (key, sighting) in sightings {
            watch.update(now, key, sighting);
        }
        for fid in greeted {
            watch.ask_again(fid);
        }
        if is_congested {
            watch.hold_requests(now);
        }
        Some(watch.run(now, table))
    }

    /// Carries out the steps of [`Self::decide`], and begins the next exchange.
    pub(super) fn act(
        &mut self,
        steps: Option<Vec<Step>>,
        shared: &Shared,
        ports: &Ports,
        fabric: &mut Fabric,
    ) {
        let Some(steps) = steps else { return };
        let mut frames = Vec::new();
        for step in steps {
            match step {
                Step::Ask(port, ip, mac) => frames.push((port, refresh::request(ip, mac))),
                Step::Greet(tunnel) if ports.is_gateway => {
                    frames.push((tunnel, refresh::greeting()));
                }
                Step::Greet(_) => {}
                Step::Route(Key { fid, ip }, owner) => {
                    let Some(vni) = ports.vnis.get(&fid) else { continue };
                    let owner = owner.and_then(|owner| {
                        let mac = IndividualMac::try_from(owner.mac).ok()?;
                        Some(Owner { mac, is_router: owner.is_router })
                    });
                    fabric.set_address((*vni, ip), owner);
                }
            }
        }
        for (fid, reply) in self.replies.drain(..) {
            let tunnels = ports.of_fid(fid).into_iter().flat_map(|bridge| &bridge.gateways);
            frames.extend(tunnels.map(|id| (BridgePortRef::new(fid, *id), reply.clone())));
        }
        let (sender, exchange) = oneshot::channel();
        shared.suppression.put(Request::Exchange(frames, sender));
        self.exchange = Some(exchange);
    }
}
