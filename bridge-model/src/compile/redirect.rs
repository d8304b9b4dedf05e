//! Redirection of frames that reach this host for a trunk that has failed (redundancy rule 6).

use super::local::Local;
use crate::topology::{LinkKey, RedundancyMode};

/// Selects the senders whose frames are [redirected](wire::tunnel::Mark::REDIRECTED) to a segment behind another host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Redirect {
    /// No redirection: no local trunk to the segment has failed.
    Never,
    /// Frames from Sluice hosts only. An external VTEP does not mark flooded frames, so they would be duplicated; it
    /// follows the new DF's announcements instead.
    FromHosts,
    /// Frames from external VTEPs too. All hosts that share a LAG forward them anyway, and there is no takeover.
    FromAll,
}

impl Redirect {
    /// The redirect mode for the segment of a VLAN link that this host does not forward.
    pub(super) fn of(local: &Local<'_>, key: &LinkKey) -> Self {
        let trunks = local.trunks.iter().filter(|trunk| trunk.gateway.name == key.gateway_bridge);
        let mut failed = trunks.filter(|trunk| trunk.is_up && !trunk.is_usable);
        match failed.find(|trunk| trunk.carried.contains(key.vid)) {
            None => Self::Never,
            Some(trunk) if trunk.gateway.mode == RedundancyMode::Mlag => Self::FromAll,
            Some(_) => Self::FromHosts,
        }
    }
}
