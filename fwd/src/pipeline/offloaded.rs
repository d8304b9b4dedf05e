//! Frames whose checksum or TCP segmentation their sender has left to its NIC.
//!
//! Such a frame passes as it is only in the plain case: from a known station to one local port whose device takes it.
//! In any other case the caller gets it back, and forwards the frames of the wire that it stands for. So learning,
//! flooding, storm control, tunnels, mirrors and captures never see one, and other frames pay nothing for it.

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use wire::ethernet::{MAX_TAGS, TAG_LEN};

use super::Worker;
use super::admit::{Admission, Parsed, admit};
use super::egress::{Ingress, Origin};
use super::locate::locate;
use super::lookup::{Destination, Source, destination, judge};
use super::rewrite::bytes_fit;
use crate::frame::{Frame, Io};
use crate::image::{Image, InterfaceImage, MemberImage};
use crate::live::Lease;
use crate::mac::Scalar;

/// The note of a frame that is sent has 16 bits for its length.
const LEN_MAX: usize = u16::MAX as usize - MAX_TAGS * TAG_LEN;

impl<F: Frame> Worker<F> {
    /// Forwards such a frame as one, if it is for an interface that `takes` it. It need not be contiguous, but its
    /// first part has `wire_len` bytes, the length of its longest segment.
    ///
    /// # Errors
    /// The frame, unchanged and not counted.
    pub fn forward_offloaded<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        (frame, wire_len): (F, usize),
        takes: impl FnOnce(&I, InterfaceId) -> bool,
        now: u64,
    ) -> Result<(), F> {
        self.now = now;
        let (image, egress, len) =
            (&*self.receiver.current.image, &mut self.egress, frame.octets());
        if len > LEN_MAX || egress.gate.take(interface, now) == Lease::Over {
            return Err(frame);
        }
        let arrival = image.ingress(interface, Lease::Valid);
        let way = frame.bytes().get(..wire_len).and_then(|first| plain_way(image, arrival, first));
        let Some((Parsed { dst, class, shape, .. }, to)) = way else { return Err(frame) };
        let ports = [arrival.untagged_port, arrival.tagged_port];
        let ingress = Ingress { interface, ports, now };
        let port = ingress.origin(shape).port;
        let is_watched =
            egress.taps.watch(port, interface) || egress.taps.watch(to.port(), to.interface());
        if is_watched || !takes(io, to.interface()) {
            return Err(frame);
        }
        egress.counters.received(port, 1, len as u64);
        if class.vid_counter != 0 {
            egress.counters.received_vid(class.vid_counter, 1, len as u64);
        }
        if class.vid() != 0 && image.live.aftermath.is_watched() {
            image.live.aftermath.arrived(class.word.fid(), dst);
        }
        egress.forward(io, frame, shape, to, &ingress);
        Ok(())
    }

    /// Counts such a frame as received and dropped, because its work cannot be done.
    #[cold]
    pub fn drop_offloaded<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        frame: F,
        reason: DropReason,
        now: u64,
    ) {
        let port = locate(&self.receiver.current.image, interface, frame.bytes()).port;
        self.egress.counters.received(port, 1, frame.octets() as u64);
        self.egress.drop(io, frame, reason, Origin { interface, port, now });
    }
}

/// The one local member that `segment` goes to and fits, if the learner need not hear of its source.
fn plain_way<'i>(
    image: &'i Image,
    arrival: &InterfaceImage,
    segment: &[u8],
) -> Option<(Parsed, &'i MemberImage)> {
    let parsed = match admit(image, arrival, segment, true) {
        Admission::Forward(parsed) if !parsed.is_group() => parsed,
        _ => return None,
    };
    let fid = parsed.class.word.fid();
    let keys = (image.mac.hash(fid, parsed.src), image.mac.hash(fid, parsed.dst));
    let Destination::Member(member) = destination(Scalar, image, &parsed.class, keys) else {
        return None;
    };
    let to = image.members.get(member).filter(|to| to.is_local() && image.lag(to).is_none())?;
    let hit = image.mac.find(Scalar, keys.0);
    match (judge(image, arrival, &parsed, hit.as_ref()), hit) {
        (Source::Same, Some(hit)) => {
            let age = image.ages.epoch(fid, keys.0);
            if hit.is_stale(age) {
                hit.refresh(age);
            }
        }
        (Source::Unlearned | Source::Limited, _) => {}
        _ => return None,
    }
    bytes_fit(segment, parsed.shape.pop(), to).then_some((parsed, to))
}
