//! Takes links down for a moment, so that their switch ports start anew.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::types::InterfaceId;
use failover::Timing;
use rte_rs::DeviceError;

use crate::state::interfaces::Interfaces;

/// The links that are being bounced: since when, and whether the driver has taken them down.
#[derive(Debug, Default)]
pub struct Bounces(BTreeMap<InterfaceId, (Duration, bool)>);

impl Bounces {
    /// Takes a link down, and logs `why`.
    pub fn begin(&mut self, interfaces: &Interfaces, id: InterfaceId, now: Duration, why: &str) {
        if let Some(interface) = interfaces.get(id) {
            tracing::info!(interface = %interface.name, why, "bouncing the link");
        }
        self.0.insert(id, (now, set(interfaces, id, Link::Down)));
    }

    /// Like [`begin`](Self::begin), for a bounce that only saves time. Spares a NIC that might lose more by it.
    pub fn begin_if_quick(
        &mut self,
        interfaces: &Interfaces,
        id: InterfaceId,
        now: Duration,
        why: &str,
    ) {
        match interfaces.get(id).filter(|one| one.nic().is_some_and(|nic| nic.may_return_late)) {
            Some(slow) => {
                tracing::info!(interface = %slow.name, why, "not bouncing the link, which may return late");
            }
            None => self.begin(interfaces, id, now, why),
        }
    }

    /// Brings up the links that have been down long enough.
    pub fn end_due(&mut self, interfaces: &Interfaces, now: Duration) {
        self.0.retain(|id, (since, is_down)| {
            let waits = now.saturating_sub(*since) < Timing::LINK_BOUNCE;
            if !waits && *is_down {
                set(interfaces, *id, Link::Up);
            }
            waits
        });
    }

    pub fn forget(&mut self, id: InterfaceId) {
        self.0.remove(&id);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Returns whether the driver has carried out the change, with or without an effect on the link.
fn set(interfaces: &Interfaces, id: InterfaceId, link: Link) -> bool {
    let Some(interface) = interfaces.get(id) else { return false };
    let done = interface.set_link(link);
    if let Err(error) = &done {
        tracing::warn!(
            interface = %interface.name, %error,
            "cannot toggle the link of this trunk, so the switch may go on forwarding on it: set the switch port down and up once"
        );
    }
    matches!(done, Ok(()) | Err(DeviceError::LinkStaysUp { .. }))
}
