//! The recent MACs as a `ListMacsResponse`, for the file and for other gateways.

use std::time::Duration;

use bridge_model::types::MacAddr;
use failover::announce::{MacSide, RecentMac, RecentMacs};
use proto::{field, v1};

use crate::state::clock::duration;

pub(super) fn encode(macs: &[RecentMac], now: Duration) -> v1::ListMacsResponse {
    let macs = macs.iter().filter_map(|one| {
        let vid = match one.side {
            MacSide::Overlay | MacSide::SiblingVm | MacSide::LeftVlan => None,
            MacSide::Vlan(vid) => Some(vid.get().into()),
            MacSide::Uncertain => return None,
        };
        let idle_max = Some(duration((now + RecentMacs::LIFETIME).saturating_sub(one.expires)));
        Some(v1::Mac {
            bridge: one.bridge.to_string(),
            mac: one.mac.to_string(),
            vid,
            idle_max,
            restored: (one.side == MacSide::LeftVlan).then_some(true),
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
    let outside = if entry.restored() { MacSide::LeftVlan } else { MacSide::Overlay };
    Some(RecentMac {
        bridge: entry.bridge.parse().ok()?,
        mac: entry.mac.parse::<MacAddr>().ok()?.try_into().ok()?,
        side: vid.map_or(outside, MacSide::Vlan),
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

    #[test]
    fn side_survives_the_encoding() {
        for side in [MacSide::Overlay, MacSide::Vlan(VlanId::MIN), MacSide::LeftVlan] {
            let (mac, now) = (MacAddr::from_u64(1).try_into().unwrap(), Duration::ZERO);
            let one = RecentMac { bridge: "blue".parse().unwrap(), mac, side, expires: now };
            assert_eq!(decode(&encode(&[one], now).macs[0], now, now).unwrap().side, side);
        }
    }
}
