//! Polls each NIC's link on its own thread. A driver may have to query firmware or the physical function, which must
//! not block the control thread or other NICs.

use std::sync::Arc;
use std::time::Duration;

use pmd_config::node::Kind;

use crate::state::interface::Interface;
use crate::state::interfaces::Wakeup;

/// Link poll interval. It bounds how long frames go into a dead link, and how long another host waits to take over.
pub const LINK_PERIOD: Duration = Duration::from_millis(10);

/// If `interface` is an open NIC, polls its link until it is dropped, and signals `wakeup` on each change.
pub fn watch(interface: &Arc<Interface>, wakeup: &Arc<Wakeup>) {
    if !interface.is_present() || !matches!(interface.config.kind, Kind::Pci { .. }) {
        return;
    }
    let (watched, wakeup) = (Arc::downgrade(interface), Arc::clone(wakeup));
    let poll = move || {
        while let Some(interface) = watched.upgrade() {
            if interface.report_link(Some(interface.query_link())) {
                wakeup.notify();
            }
            drop(interface);
            std::thread::sleep(LINK_PERIOD);
        }
    };
    if let Err(error) = std::thread::Builder::new().name("sluice-link".to_owned()).spawn(poll) {
        tracing::warn!(interface = %interface.name, %error, "no thread for this NIC: the control thread polls its link");
        interface.report_link(None);
    }
}
