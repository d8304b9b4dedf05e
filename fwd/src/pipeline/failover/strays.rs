//! Feeds dropped frames to [`Strays`](crate::strays::Strays).

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{BridgePortRef, InterfaceId, VlanTag};
use wire::ethernet::Header;

use crate::image::Image;
use crate::pipeline::parse::Parsed;
use crate::strays::StraySender;

/// Records a frame that a standby trunk or split horizon drops, if it is unicast whose sender learns from frames.
#[inline(never)]
pub(in crate::pipeline) fn record_stray(
    image: &Image,
    frame: &[u8],
    reason: DropReason,
    parsed: &Parsed,
    interface: InterfaceId,
) {
    let Ok(header) = Header::parse(frame) else { return };
    if header.destination.is_group() {
        return;
    }
    let sender = if reason == DropReason::TrunkStandby {
        StraySender::Trunk { interface, vid: header.outer.map_or(0, VlanTag::vid_raw) }
    } else {
        let class = &parsed.class;
        let from = image.bridge_port(class.bridge_ports, class.word.bridge_port());
        let peer = from.and_then(|from| image.peer(from));
        // A VTEP with `sendsTo: all` has no entry to repair.
        if class.mark.is_flooded() || peer.is_none_or(|(peer, _)| peer.is_host()) {
            return;
        }
        StraySender::Vtep(BridgePortRef::new(class.word.fid(), class.word.bridge_port()))
    };
    image.live.strays.record(header.destination.to_u64(), sender);
}
