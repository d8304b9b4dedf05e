//! Lets the unicast that an external VTEP floods enter an MLAG once (redundancy rule 3).
//!
//! VXLAN does not say whether a frame was flooded, so no host can tell whether its siblings got a copy. They redirect
//! such a VTEP's unicast to the DF, which forwards the first copy of each frame.

use bridge_model::catalog::reason::DropReason;
use wire::tunnel::Mark;

use super::lanes::Lanes;
use super::parse::Parsed;
use super::scratch::{Action, Scratch};
use crate::duplicates::{self, Path};
use crate::frame::Frame;
use crate::image::{ClassEntry, Image};

/// Returns the path of a unicast frame that a VTEP may have flooded.
#[inline]
fn path_of(image: &Image, parsed: &Parsed) -> Option<Path> {
    let class = &parsed.class;
    let from = image.bridge_port(class.bridge_ports, class.word.bridge_port())?;
    let (sender, _) = image.peer(from).filter(|_| !parsed.is_group())?;
    match class.mark {
        Mark::REDIRECTED => Some(Path::through(from.as_tunnel().0)),
        Mark::NONE if !sender.is_host() && sender.anycast.is_none() => Some(Path::DIRECT),
        _ => None,
    }
}

/// Returns the index of the tunnel to the DF, if a frame of `len` bytes goes there instead of to the bridge port with
/// index `to`. It does not if the DF might lose it.
pub(crate) fn tunnel_to_df(image: &Image, parsed: &Parsed, to: usize, len: usize) -> Option<usize> {
    // After a takeover by standby entries, the MLAG ports still name the old DF.
    if image.bridge_ports.get(to)?.takes_floods() || path_of(image, parsed)? != Path::DIRECT {
        return None;
    }
    let ClassEntry { word, bridge_ports, .. } = parsed.class;
    let (_, df) =
        image.mlag_ports(word.fid()).iter().find(|(id, _)| bridge_ports.index(*id) == to)?;
    let tunnel = bridge_ports.index((*df)?);
    let (df, _) = image.peer(image.bridge_ports.get(tunnel)?)?;
    (df.is_up() && df.state.serves_mlags() && len <= usize::from(df.max_frame)).then_some(tunnel)
}

/// Selects the frames that [`merge_copies`] must see after their lookup.
#[inline(never)]
pub(super) fn select(image: &Image, scratch: &Scratch, all: Lanes) -> Lanes {
    all.retain(|index| {
        scratch.rx_metas[index].has_own_port() && path_of(image, &scratch.get(index)).is_some()
    })
}

/// Redirects frames to the DF, and drops second copies. Returns the frames whose action has changed.
#[inline(never)]
pub(super) fn merge_copies<F: Frame>(
    image: &Image,
    frames: &[F],
    scratch: &mut Scratch,
    lanes: Lanes,
    now: u64,
) -> Lanes {
    let period = duplicates::period(now, image.ticks_per_second);
    lanes.retain(|index| {
        let (parsed, action) = (scratch.get(index), scratch.actions[index]);
        let Some((path, frame)) = path_of(image, &parsed).zip(frames.get(index)) else {
            return false;
        };
        let (class, to) = (parsed.class, action.bridge_port());
        if let Some(tunnel) = tunnel_to_df(image, &parsed, to, frame.pkt_len()) {
            scratch.actions[index] = Action::send(tunnel);
            scratch.classes.set(index, ClassEntry { mark: Mark::REDIRECTED, ..class }.wide().0);
            return true;
        }
        let fid = class.word.fid();
        let mut ports = image.mlag_ports(fid).iter();
        let is_copy = ports
            .any(|(id, _)| action == Action::FLOOD || class.bridge_ports.index(*id) == to)
            && image.live.duplicates.is_copy(fid, frame.bytes(), path, period);
        if is_copy {
            scratch.actions[index] = Action::drop(DropReason::MlagCopy);
        }
        is_copy
    })
}
