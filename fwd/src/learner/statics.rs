//! Keeps the site's static MACs in the table.

use bridge_model::compile::StaticMacs;
use bridge_model::types::{BridgePortId, Fid, IndividualMac};

use super::{Learner, Step};
use crate::mac::{LearnEvent, Refusal};

impl Learner {
    pub(super) fn install_statics(
        &mut self,
        statics: &StaticMacs,
    ) -> Vec<((Fid, BridgePortId, IndividualMac), Refusal)> {
        let before = std::mem::replace(&mut self.compiled_statics, statics.clone());
        let mut due = std::mem::take(&mut self.refused_statics);
        let mut gone = Vec::new();
        for (&(fid, address), _, bridge_port) in before.diff(statics) {
            let mac = address.get().to_u64();
            let Some(bridge_port) = bridge_port else {
                self.statics.remove(&(fid, mac));
                self.writer.remove(fid, mac);
                self.journal.touch(fid, mac);
                gone.push((fid, mac));
                continue;
            };
            if self.statics.insert((fid, mac), *bridge_port).is_none()
                && let Some(learned) = self.writer.get(fid, mac)
            {
                self.recorder.record_removed(self.image.as_deref(), &learned, Step::Overridden);
            }
            due.insert((fid, address));
        }
        self.restore_announced(gone);
        let mut refused = Vec::new();
        for key @ (fid, address) in due {
            let (Some(&bridge_port), mac) = (statics.get(&key), address.get().to_u64()) else {
                continue;
            };
            match self.writer.set_static(fid, mac, bridge_port) {
                // Every host gets static MACs from the site, so no host announces them.
                Ok(()) => self.journal.record(fid, mac, None),
                Err(refusal) => {
                    self.refused_statics.insert(key);
                    refused.push(((fid, bridge_port, address), refusal));
                }
            }
        }
        refused
    }

    /// Restores a static entry that a worker's concurrent move may have overwritten.
    pub(super) fn restore_static(&mut self, event: &LearnEvent) {
        let key = (event.fid, event.mac);
        if let Some(bridge_port) = self.statics.get(&key) {
            let _ = self.writer.set_static(event.fid, event.mac, *bridge_port);
        }
    }
}
