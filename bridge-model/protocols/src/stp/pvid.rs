//! PVID inconsistencies: PVST+ BPDUs that arrive in another VLAN than they were sent in (redundancy
//! rule 4).
//!
//! Each such BPDU names the VLAN that it was sent in. If it arrives in another one, the two ends of
//! the trunk disagree on the native VLAN, or something between them rewrites tags. Two VLANs are
//! then joined, for data as well, and neither spanning tree protects them.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::topology::TrunkPort;
use bridge_model::types::{Name, VlanId};
use wire::bpdu::Bpdu;
use wire::ethernet::Header;

/// An inconsistency ends after this long without such a BPDU: three times the longest hello time
/// (10 s, IEEE 802.1D-1998 table 8-3).
pub const QUIET: Duration = Duration::from_secs(30);

/// Two VLANs that are joined by mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inconsistency {
    /// The VLAN that frames were sent in.
    pub sent: VlanId,
    /// The number of inconsistent BPDUs received.
    pub frames: u64,
    /// When the latest inconsistent BPDU arrived.
    pub last: Duration,
}

/// The inconsistencies of a host, by trunk and the VLAN that the frames arrived in.
#[derive(Debug, Default)]
pub struct Inconsistencies(BTreeMap<(Name, VlanId), Inconsistency>);

impl Inconsistencies {
    /// Handles a spanning tree frame that arrived on `trunk` at `now`.
    pub fn frame(&mut self, now: Duration, trunk: &TrunkPort, frame: &[u8]) {
        let Ok(header) = Header::parse(frame) else { return };
        let Ok(bpdu) = Bpdu::parse(frame, &header) else { return };
        let Some((sent, arrived)) = bpdu.inconsistency(&header, trunk.native) else { return };
        let seen = self.0.entry((trunk.name.clone(), arrived));
        let seen = seen.or_insert(Inconsistency { sent, frames: 0, last: now });
        (seen.sent, seen.last) = (sent, now);
        seen.frames += 1;
    }

    /// Removes the PVID inconsistencies that have expired by `now`.
    pub fn tick(&mut self, now: Duration) {
        self.0.retain(|_, seen| now.saturating_sub(seen.last) < QUIET);
    }

    /// The current inconsistencies, each with its trunk and the VLAN that the frames arrived in.
    pub fn iter(&self) -> impl Iterator<Item = (&Name, VlanId, &Inconsistency)> {
        self.0.iter().map(|((trunk, arrived), seen)| (trunk, *arrived, seen))
    }
}
