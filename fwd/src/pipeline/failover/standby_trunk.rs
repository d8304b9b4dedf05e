//! Feeds frames to the [`StandbyListener`](crate::StandbyListener).

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::VlanTag;
use wire::ethernet::Header;
use wire::rarp;

use crate::frame::{BURST, Frame};
use crate::image::Image;
use crate::pipeline::egress::Ingress;
use crate::pipeline::scratch::{Action, Scratch};
use crate::standby_trunk::TrunkSource;

/// Notes the sources of a burst's broadcast and multicast frames. Unicast shows nothing: the switch may flood what the
/// forwarder sends it, and no copy of that comes from the overlay.
#[cold]
#[inline(never)]
pub(in crate::pipeline) fn note_group_frames<F: Frame>(
    image: &Image,
    frames: &[F],
    scratch: &Scratch,
    ingress: &Ingress,
) {
    let (listener, per_second) = (image.live.standby_listener(), image.ticks_per_second.max(1));
    let now_ms = ingress.now / per_second * 1000 + ingress.now % per_second * 1000 / per_second;
    for (index, frame) in (0..BURST).zip(frames) {
        let (parsed, bytes) = (scratch.get(index), frame.bytes());
        let is_on_standby = scratch.actions[index] == Action::drop(DropReason::TrunkStandby);
        let is_group = if is_on_standby {
            bytes.first().is_some_and(|first| first & 1 != 0)
        } else {
            parsed.is_group()
        };
        let header = is_group.then(|| Header::parse(bytes).ok()).flatten();
        let Some(header) = header.filter(|it| !rarp::is_announcement(bytes, it)) else { continue };
        if is_on_standby {
            let source = TrunkSource {
                port: ingress.origin(parsed.rx_meta).port,
                vids: [header.outer, header.inner].map(|tag| tag.map_or(0, VlanTag::vid_raw)),
                mac: header.source.to_u64(),
            };
            listener.record_on_trunk(source, now_ms);
        } else {
            listener.record_in_bridge(parsed.class.word.fid(), parsed.src, now_ms);
        }
    }
}
