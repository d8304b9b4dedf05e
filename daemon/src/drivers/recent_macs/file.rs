//! Keeps the recent MACs across a restart, as an encoded `ListMacsResponse`.
//!
//! The file is only a hint, so a damaged one is ignored. It is written by a separate thread, which no other thread
//! waits for.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender};
use std::time::{Duration, UNIX_EPOCH};

use bridge_model::types::MacAddr;
use failover::announce::{MacSide, RecentMac, RecentMacs};
use prost::Message as _;
use proto::{field, v1};
use tokio::sync::oneshot;

use crate::drivers::site_store::durable;
use crate::state::clock::{Clock, duration};

/// Time after which an unchanged list is written again, so that its entries do not expire on disk.
const REFRESH: Duration = Duration::from_secs(60);
/// Pause after writing the file, per entry written. It limits disk writes to about 10 kB a second.
const PAUSE_PER_ENTRY: Duration = Duration::from_millis(4);

/// Spawns a thread that sends the previous run's MACs to `loaded`, and then writes each list that it receives.
pub(super) fn spawn(
    state: &Path,
    clock: Clock,
    loaded: oneshot::Sender<Vec<RecentMac>>,
) -> io::Result<SyncSender<Arc<RecentMacs>>> {
    let path = state.join("recent-macs");
    let (sender, lists) = mpsc::sync_channel::<Arc<RecentMacs>>(0);
    std::thread::Builder::new().name("sluice-recent".to_owned()).spawn(move || {
        drop(loaded.send(load(&path, clock).unwrap_or_default()));
        let (mut written, mut at) = (Arc::<RecentMacs>::default(), Duration::ZERO);
        for list in lists {
            let macs = list.entries();
            let is_stale = !macs.is_empty() && clock.now() >= at + REFRESH;
            if !is_stale && list.has_same_macs(&written) {
                continue;
            }
            at = clock.now();
            if let Err(error) = durable::replace(&path, &encode(macs, at)) {
                tracing::debug!(%error, "cannot keep the recent MACs for the next start");
            }
            std::thread::sleep(PAUSE_PER_ENTRY * u32::try_from(macs.len()).unwrap_or_default());
            written = list;
        }
    })?;
    Ok(sender)
}

fn load(path: &Path, clock: Clock) -> Option<Vec<RecentMac>> {
    let written = fs::metadata(path).ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    // If a power loss has set the clock back, the file counts as new.
    let age = Duration::from_millis(clock.wall().0).saturating_sub(written);
    decode(&fs::read(path).ok()?, clock.now(), age)
}

fn encode(macs: &[RecentMac], now: Duration) -> Vec<u8> {
    let macs = macs.iter().filter_map(|one| {
        let vid = match one.side {
            MacSide::Overlay => None,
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
    v1::ListMacsResponse { macs: macs.collect(), ..Default::default() }.encode_to_vec()
}

/// Decodes the unexpired entries of a file that is `age` old.
fn decode(bytes: &[u8], now: Duration, age: Duration) -> Option<Vec<RecentMac>> {
    let macs = v1::ListMacsResponse::decode(bytes).ok()?.macs.into_iter().filter_map(|one| {
        let idle = Duration::from_secs(one.idle_max?.seconds.try_into().ok()?);
        let vid = field::optional_vid("vid", one.vid).ok()?;
        Some(RecentMac {
            bridge: one.bridge.parse().ok()?,
            mac: one.mac.parse::<MacAddr>().ok()?.try_into().ok()?,
            side: vid.map_or(MacSide::Overlay, MacSide::Vlan),
            expires: now + RecentMacs::LIFETIME.checked_sub(idle)?.checked_sub(age)?,
        })
    });
    Some(macs.collect())
}

#[cfg(test)]
mod tests {
    use bridge_model::types::VlanId;

    use super::*;

    #[test]
    fn stored_mac_keeps_ageing_while_the_host_is_down() {
        let seconds = Duration::from_secs;
        let mac = |expires| RecentMac {
            bridge: "blue".parse().unwrap(),
            mac: MacAddr::from_u64(1).try_into().unwrap(),
            side: MacSide::Vlan(VlanId::MIN),
            expires: seconds(expires),
        };
        let bytes = encode(&[mac(1100)], seconds(1000));

        assert_eq!(decode(&bytes, seconds(5), seconds(99)), Some(vec![mac(6)]));
        assert_eq!(decode(&bytes, seconds(5), seconds(101)), Some(Vec::new()));
        assert_eq!(decode(&bytes[..10], seconds(5), seconds(0)), None);
    }
}
