//! Gives each tap the MTU of its underlay link. OSPF and IS-IS form no adjacency between different MTUs.

use bridge_model::compile::HostView;
use bridge_model::types::Epoch;

use crate::state::Shared;

/// Keeps the MTUs of the taps in step with the published tables.
#[derive(Debug, Default)]
pub struct TapMtus {
    followed: Option<Epoch>,
}

impl TapMtus {
    /// Sets the MTU of each tap that has none in the node file: that of its link, or the default if it has no link.
    /// Returns whether `view` has changed, and needs compiling.
    pub fn follow(&mut self, shared: &Shared, view: &mut HostView) -> bool {
        let site = shared.site();
        if self.followed.replace(site.epoch) == Some(site.epoch) {
            return false;
        }
        let (interfaces, mut has_changed) = (shared.interfaces.all(), false);
        for (id, tap) in interfaces.iter().filter(|(_, one)| one.config.takes_link_mtu) {
            let link = site.tables.underlay.links.iter().find(|link| link.kernel == Some(id));
            let mtu = link.map_or(tap.mtu, |link| link.mtu);
            if let Err(error) = tap.set_current_mtu(mtu) {
                tracing::error!(interface = %tap.name, mtu, %error, "cannot give the tap the MTU of its underlay link");
            }
            if let Some(seen) = view.interfaces.get_mut(id.index()) {
                has_changed |= std::mem::replace(&mut seen.mtu, tap.current_mtu()) != seen.mtu;
            }
        }
        has_changed
    }
}
