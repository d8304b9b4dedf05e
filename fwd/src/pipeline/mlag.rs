//! Lets the unicast that an external VTEP floods enter an MLAG once (redundancy rule 3).
//!
//! VXLAN does not say whether a frame was flooded, so no host can tell whether its siblings got a copy. They redirect
//! such a VTEP's unicast to the DF, which forwards the first copy of each frame.

use bridge_model::catalog::reason::DropReason;
use wire::tunnel::Mark;

use super::lanes::Lanes;
use super::parse::Parsed;
use super::scratch::{Action, Scratch};
use crate::duplicates::{self, Arrival, Path, Workers};
use crate::frame::{BURST, Frame};
use crate::image::{ClassEntry, Image, TunnelFlags};
use crate::mac::Kernel;

/// Returns the path of a unicast frame that a VTEP may have flooded.
#[inline]
fn path_of(image: &Image, parsed: &Parsed) -> Option<Path> {
    let class = &parsed.class;
    match class.mark {
        _ if parsed.is_group() => None,
        Mark::NONE => class.flags.contains(TunnelFlags::MAYBE_FLOODED).then_some(Path::DIRECT),
        Mark::REDIRECTED => {
            let from = image.bridge_port(class.bridge_ports, class.word.bridge_port())?;
            image.peer(from).map(|_| Path::through(from.as_tunnel().0))
        }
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

/// Selects the frames that [`merge_copies`] must see after their lookup: those from tunnels.
#[inline]
pub(super) fn select(scratch: &Scratch, count: usize) -> Lanes {
    Lanes::select(count, |index| scratch.rx_metas[index].has_own_port())
}

/// Redirects frames to the DF, and drops second copies. Returns the frames whose action has changed.
#[inline(never)]
pub(super) fn merge_copies<K: Kernel, F: Frame>(
    kernel: K,
    image: &Image,
    frames: &[F],
    scratch: &mut Scratch,
    lanes: Lanes,
    workers: Workers,
    now: u64,
) -> Lanes {
    let (filter, mut changed) = (&image.live.duplicates, Lanes::NONE);
    let mut paths = [Path::DIRECT; BURST];
    let entering = lanes.retain(|index| {
        let (parsed, action) = (scratch.get(index), scratch.actions[index]);
        let Some(path) = path_of(image, &parsed) else { return false };
        let (class, to) = (parsed.class, action.bridge_port());
        if image.bridge_ports.get(to).is_some_and(|to| !to.takes_floods())
            && redirect_to_df(image, frames, scratch, index)
        {
            changed.insert(index);
            return false;
        }
        paths[index] = path;
        let (fid, is_target) = (class.word.fid(), |id| class.bridge_ports.index(id) == to);
        image.fid(fid).mlag_port.is_some_and(|first| {
            is_target(first)
                || action == Action::FLOOD
                || image.mlag_ports(fid).iter().any(|(id, _)| is_target(*id))
        })
    });
    // The filter is larger than the first caches, so all slots are prefetched before any is updated.
    let mut arrivals = [Arrival::default(); BURST];
    let entering = kernel.outlined(
        #[inline(always)]
        || {
            entering.retain(
                #[inline(always)]
                |index| {
                    let fid = scratch.class(index).entry().word.fid();
                    let Some(frame) = frames.get(index) else { return false };
                    let Some(arrival) = Arrival::of(fid, frame.bytes(), paths[index]) else {
                        return false;
                    };
                    filter.prefetch(arrival);
                    arrivals[index] = arrival;
                    true
                },
            )
        },
    );
    let period = duplicates::period(now, image.ticks_per_second);
    let copies =
        entering - entering.retain(|index| !filter.is_copy(arrivals[index], period, workers));
    for index in copies.indices() {
        scratch.actions[index] = Action::drop(DropReason::MlagCopy);
    }
    changed | copies
}

/// Returns whether the frame now goes to the DF.
#[inline(never)]
fn redirect_to_df<F: Frame>(
    image: &Image,
    frames: &[F],
    scratch: &mut Scratch,
    index: usize,
) -> bool {
    let index = index % BURST;
    let (parsed, to) = (scratch.get(index), scratch.actions[index].bridge_port());
    let tunnel = frames.get(index).and_then(|one| tunnel_to_df(image, &parsed, to, one.pkt_len()));
    let Some(tunnel) = tunnel else { return false };
    scratch.actions[index] = Action::send(tunnel);
    scratch.classes.set(index, ClassEntry { mark: Mark::REDIRECTED, ..parsed.class }.wide().0);
    true
}
