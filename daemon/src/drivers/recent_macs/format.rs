//! The recent MACs as a `ListMacsResponse`, for the file and for other gateways.

use std::time::Duration;

use bridge_model::types::MacAddr;
use failover::announce::{MacSide, RecentMac, RecentMacs};
use proto::{field, v1};

use crate::state::clock::duration;

pub(super) fn encode(macs: &[RecentMac], now: Duration) -> v1::ListMacsResponse {
    let macs = macs.iter().filter_map(|one| {
        let vid = match one.side {
            MacSide::Overlay | MacSide::SiblingVm => None,
            MacSide::Vlan(vid) => Some(vid.get().into()),
            MacSide::Uncertain => return None,
        };
        let idle_max = Some(duration((now + RecentMacs::LIFETIME).saturating_sub(one.expires)));
        Some(v1::Mac {
            bridge: one.bridge.to_string(),
            mac: one.mac.to_string(),
            vid,
            idle_max,
            ..v1::Mac::default()
        })
    });
    let macs: Vec<_> = macs.collect();
    v1::ListMacsResponse { total_size: macs.len() as u64, macs, ..Default::default() }
}

/// Decodes an entry that was encoded `age` ago, unless it has expired.
pub(super) fn decode(entry: &v1::Mac, now: Duration, age: Duration) -> Option<RecentMac> {
    let idle = Duration::try_from(entry.idle_max?).ok()?;
    let vid = field::optional_vid("vid", entry.vid).ok()?;
    Some(RecentMac {
        bridge: entry.bridge.parse().ok()?,
        mac: entry.mac.parse::<MacAddr>().ok()?.try_into().ok()?,
        side: vid.map_or(MacSide::Overlay, MacSide::Vlan),
        expires: now + RecentMacs::LIFETIME.checked_sub(idle)?.checked_sub(age)?,
    })
}

#[cfg(test)]
mod tests {
    use bridge_model::types::VlanId;

    use super::*;

    #[test]
    fn mac_keeps_ageing_while_it_is_stored_or_passed_on() {
        let seconds = Duration::from_secs_f64;
        let mac = |expires| RecentMac {
            bridge: "blue".parse().unwrap(),
            mac: MacAddr::from_u64(1).try_into().unwrap(),
            side: MacSide::Vlan(VlanId::MIN),
            expires: seconds(expires),
        };
        let entry = &encode(&[mac(1100.5)], seconds(1000.0)).macs[0];

        assert_eq!(decode(entry, seconds(5.0), seconds(99.0)), Some(mac(6.5)));
        assert_eq!(decode(entry, seconds(5.0), seconds(101.0)), None);
    }
}
