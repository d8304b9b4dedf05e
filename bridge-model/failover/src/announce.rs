//! Tells switches and external VTEPs where MACs are (redundancy rule 6).
//!
//! The [gateway](crate::gateway) asks for a series of [`Round`]s after each move, and a [`Stray`] frame asks for one
//! MAC. The [`Announcer`] serves both with what this host knows at that moment, so a needless request does no harm.

mod announcer;
mod mlag;
mod queries;
mod queue;
mod recent;
mod static_moves;
pub mod strays;
mod targets;
#[cfg(test)]
mod tests;
mod trunk_moves;

use bridge_model::compile::{Domain, Numbering, Tables};
use bridge_model::topology::{Topology, VlanLink, VlanSet};
use bridge_model::types::{Fid, Name};

pub use self::announcer::{Announcer, Present};
pub use self::mlag::{MlagSiblings, Service};
pub use self::queries::Queries;
pub use self::queue::Rarp;
pub use self::recent::{MacSide, RecentMac, RecentMacs};
pub use self::static_moves::StaticMoves;
pub use self::strays::{Sender, Stray};
pub use self::targets::{KnownMac, KnownMacs, Place};
pub use self::trunk_moves::{TrunkMoves, TrunkVids};
use crate::rounds::Schedule;
pub use crate::rounds::{Round, RoundId, Scope};

/// A site together with the tables compiled from it.
#[derive(Clone, Copy, Debug)]
pub struct Site<'a> {
    /// The site configuration.
    pub topology: &'a Topology,
    /// Maps names to the IDs used in the tables.
    pub numbering: &'a Numbering,
    /// The tables that workers run.
    pub tables: &'a Tables,
}

impl<'a> Site<'a> {
    /// Returns the VLAN links of `vids` on a gateway bridge, each with its learning domain.
    pub fn links(
        self,
        gateway: &'a Name,
        vids: &'a VlanSet,
    ) -> impl Iterator<Item = (&'a VlanLink, Fid)> {
        let links = self.topology.links_of(gateway).filter(|link| vids.contains(link.key.vid));
        links.filter_map(move |link| Some((link, self.fid_of(&link.bridge)?)))
    }

    fn fid_of(self, bridge: &Name) -> Option<Fid> {
        self.numbering.fid_of(&Domain::Bridge(bridge.clone()))
    }
}

/// The hosts that have a trunk of a gateway bridge.
pub fn hosts<'a>(topology: &'a Topology, gateway: &'a Name) -> impl Iterator<Item = &'a Name> {
    let trunks = topology.trunks.values().filter(move |one| one.gateway_bridge == *gateway);
    trunks.flat_map(|trunk| topology.links_of_trunk(trunk)).map(|link| &link.host)
}
