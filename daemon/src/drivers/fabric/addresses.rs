//! Passes the IP addresses that this host has learned from ARP and ND to the controller.

use std::collections::BTreeMap;

use bridge_model::types::{Fid, IndividualMac, Vni};
use fabric::Fabric;
use protocols::suppression::Key;
use tokio::sync::oneshot::{self, Receiver, error::TryRecvError};

use crate::state::Shared;
use crate::state::suppression::{Owners, Request};

#[derive(Debug, Default)]
pub(super) struct AddressSync {
    /// The version of the cache that the fabric has.
    version: Option<u64>,
    reply: Option<Receiver<Owners>>,
}

impl AddressSync {
    /// Asks the protocol thread for the addresses, unless a request is waiting.
    pub(super) fn ask(&mut self, shared: &Shared) {
        if self.reply.is_none() {
            let (sender, reply) = oneshot::channel();
            shared.suppression.put(Request::Owners(self.version, sender));
            self.reply = Some(reply);
        }
    }

    /// Passes the reply on, if there is one.
    pub(super) fn follow(&mut self, vnis: &BTreeMap<Fid, Vni>, fabric: &mut Fabric) {
        match self.reply.as_mut().map(Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => return,
            Some(Err(TryRecvError::Closed)) => {}
            Some(Ok((version, owners))) => {
                let owners = owners.into_iter().filter_map(|(Key { fid, ip }, mac)| {
                    Some(((*vnis.get(&fid)?, ip), IndividualMac::try_from(mac).ok()?))
                });
                fabric.set_addresses(owners.collect());
                self.version = Some(version);
            }
        }
        self.reply = None;
    }
}
