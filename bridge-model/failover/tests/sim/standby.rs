//! Corrects the MAC table by the broadcasts that a standby trunk has heard in a gap.

use failover::announce::MacSide;
use failover::standby_trunk::{Correction, StandbySighting};

use crate::data_plane::DataPlane;
use crate::process::{Io, Output};
use crate::site;

impl DataPlane {
    pub(crate) fn correct_macs(&mut self, io: &mut Io<'_>) {
        let gaps = self.gateway.take_gaps(io.own);
        for ((vlan, mac), at) in std::mem::take(&mut self.workers.on_standby) {
            let vid = site::vids()[vlan];
            let Some(gap) = gaps.iter().find(|gap| gap.vids.contains(vid)) else {
                self.workers.on_standby.insert((vlan, mac), at);
                continue;
            };
            let ago = |at: &_| io.own.saturating_sub(*at);
            let in_bridge = self.workers.in_bridge.get(&(vlan, mac)).map(ago);
            let sighting = StandbySighting { on_trunk: ago(&at), in_bridge };
            let side = self.side_of(vlan, mac);
            let correction = side.and_then(|side| sighting.correction(io.own, gap, side));
            let Some((correction, fid)) = correction.zip(self.published.fids[vlan]) else {
                continue;
            };
            io.outputs.push(Output::Note(format!("corrects {mac:#x}: {correction:?}")));
            self.workers.macs.remove(&(fid, mac));
            self.recent.insert((vlan, mac), correction.side(vid));
            if correction == Correction::ToSegment {
                io.outputs.push(Output::MovedInGap((vlan, mac), at));
                match self.published.segment_port(vlan) {
                    Some(port) => self.workers.learn_here(io.now, (fid, mac), port),
                    None => self.unplaced.push((vlan, mac)),
                }
            }
            let is_overlay = self.side_of(vlan, mac).is_some_and(MacSide::is_overlay);
            assert!(!is_overlay, "{mac:#x} would still be announced at its old place");
        }
    }

    /// Learns the corrected MACs whose segment had no bridge port before this compile.
    pub(crate) fn place_macs(&mut self, io: &Io<'_>) {
        for (vlan, mac) in std::mem::take(&mut self.unplaced) {
            if let Some((fid, port)) =
                self.published.fids[vlan].zip(self.published.segment_port(vlan))
            {
                self.workers.learn_here(io.now, (fid, mac), port);
            }
        }
    }
}
