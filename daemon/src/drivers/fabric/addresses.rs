//! Passes the IP addresses that this host has learned from ARP and ND to the controller, and keeps them fresh.
//!
//! The host asks the owners behind its own ports, and passes their replies to the other gateways. A backup therefore
//! has the addresses before it takes over.

use bridge_model::types::{BridgePortId, BridgePortRef, Fid, IndividualMac, MacAddr};
use fabric::{Fabric, Owner};
use protocols::suppression::{Key, refresh};
use tokio::sync::oneshot::{self, Receiver, error::TryRecvError};

use super::ports::Ports;
use crate::state::Shared;
use crate::state::suppression::{Addresses, Request};

#[derive(Debug, Default)]
pub(super) struct AddressSync {
    /// The version of the cache that the fabric has.
    version: Option<u64>,
    reply: Option<Receiver<Addresses>>,
}

impl AddressSync {
    /// Asks the protocol thread for its news, unless a request is waiting.
    pub(super) fn ask(&mut self, shared: &Shared) {
        if self.reply.is_none() {
            let (sender, reply) = oneshot::channel();
            shared.suppression.put(Request::Addresses(self.version, sender));
            self.reply = Some(reply);
        }
    }

    /// Acts on the reply, if there is one.
    pub(super) fn follow(&mut self, shared: &Shared, ports: &Ports, fabric: &mut Fabric) {
        let Addresses { owners, due, replies } = match self.reply.as_mut().map(Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => return,
            Some(reply) => reply.unwrap_or_default(),
        };
        self.reply = None;
        if let Some((version, owners)) = owners {
            let owners = owners
                .into_iter()
                .filter(|(key, owner)| !is_refused(shared, ports, *key, owner.mac));
            let owners = owners.filter_map(|(Key { fid, ip }, owner)| {
                let mac = IndividualMac::try_from(owner.mac).ok()?;
                Some(((*ports.vnis.get(&fid)?, ip), Owner { mac, is_router: owner.is_router }))
            });
            fabric.set_addresses(owners.collect());
            self.version = Some(version);
        }
        let mut frames = Vec::new();
        for (Key { fid, ip }, mac) in due {
            let is_own = |id: &_| ports.of_fid(fid).is_some_and(|bridge| bridge.own.contains(id));
            if let Some(id) = locate(shared, fid, mac).filter(is_own) {
                frames.push((BridgePortRef::new(fid, id), refresh::request(ip, mac)));
            }
        }
        for (fid, reply) in replies {
            let tunnels = ports.of_fid(fid).into_iter().flat_map(|bridge| &bridge.gateways);
            frames.extend(tunnels.map(|id| (BridgePortRef::new(fid, *id), reply.clone())));
        }
        if !frames.is_empty() {
            shared.suppression.put(Request::Send(frames));
        }
    }
}

fn locate(shared: &Shared, fid: Fid, mac: MacAddr) -> Option<BridgePortId> {
    Some(shared.learning.lock().learner.get(fid, mac.try_into().ok()?)?.bridge_port)
}

/// Whether the source guard of the MAC's port refuses the address. It may have been learned before the guard was set.
fn is_refused(shared: &Shared, ports: &Ports, Key { fid, ip }: Key, mac: MacAddr) -> bool {
    let guards = ports.of_fid(fid).map(|bridge| &bridge.guards).filter(|all| !all.is_empty());
    let guard = guards.and_then(|all| all.get(&locate(shared, fid, mac)?));
    guard.is_some_and(|guard| !guard.allows(ip))
}
