//! Frames with a pending checksum or TCP segmentation offload (TSO).
//!
//! Such a frame is forwarded as it is only from a known MAC to one local port whose device supports the offload.
//! Otherwise the caller gets it back, does the offload in software, and forwards the resulting frames. So learning,
//! flooding, storm control, tunnels, mirrors and captures never see such a frame, and other frames pay nothing.

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use wire::ethernet::{MAX_TAGS, TAG_LEN};

use super::Worker;
use super::capture::locate;
use super::egress::{Ingress, Origin};
use super::lookup::{Destination, Source, check_source, destination};
use super::parse::{Admission, Parsed, admit};
use super::rewrite::bytes_fit;
use crate::frame::{Frame, Io};
use crate::image::{BridgePortImage, Image, InterfaceImage};
use crate::live::Lease;
use crate::mac::Scalar;
use crate::policer::Advances;

/// Maximum length of an offloaded frame: its TX metadata has 16 bits for the length.
const LEN_MAX: usize = u16::MAX as usize - MAX_TAGS * TAG_LEN;

impl<F: Frame> Worker<F> {
    /// Forwards an offloaded frame whole, if `supports_offload` accepts its egress interface. The frame may be chained,
    /// but its first buffer must hold `wire_len` bytes, the length of its longest TCP segment.
    ///
    /// # Errors
    /// Returns the frame, unchanged and not counted.
    pub fn forward_offloaded<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        frame: F,
        wire_len: usize,
        supports_offload: impl FnOnce(&I, InterfaceId) -> bool,
        now: u64,
    ) -> Result<(), F> {
        self.now = now;
        let (image, egress, len) =
            (&*self.receiver.current.image, &mut self.egress, frame.pkt_len());
        if len > LEN_MAX || egress.deadline.check_ingress(interface, now) == Lease::Expired {
            return Err(frame);
        }
        let rx_interface = image.ingress(interface, Lease::Valid);
        let route = frame
            .bytes()
            .get(..wire_len)
            .and_then(|first| known_local_target(image, rx_interface, first));
        let Some((parsed, to)) = route else { return Err(frame) };
        let Parsed { dst, class, rx_meta, .. } = parsed;
        let ports = [rx_interface.untagged_port, rx_interface.tagged_port];
        let ingress = Ingress { interface, ports, now };
        let port = ingress.origin(rx_meta).port;
        let is_watched = egress.taps.is_watching(port, interface)
            || egress.taps.is_watching(to.port(), to.interface());
        if is_watched || !supports_offload(io, to.interface()) {
            return Err(frame);
        }
        egress.counters.count_rx(port, 1, len as u64);
        if class.vid_counter != 0 {
            egress.counters.count_vid_rx(class.vid_counter, 1, len as u64);
            if image.live.takeover_monitor.is_active() {
                image.live.takeover_monitor.record_unicast(class.word.fid(), dst);
            }
        }
        if image.has_rate_limits
            && let Some((reason, origin)) =
                police(&mut egress.advances, image, &parsed, len, to, &ingress)
        {
            egress.drop(io, frame, reason, origin);
            return Ok(());
        }
        egress.budget.record_burst(1, now);
        if egress.backlog.has_unicast() {
            egress.release_to(io, image, class.word.fid(), dst, now);
        }
        egress.forward(io, frame, rx_meta, to, &ingress);
        Ok(())
    }

    /// Counts an offloaded frame as received and dropped, because its offload cannot be done.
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
        self.egress.counters.count_rx(port, 1, frame.pkt_len() as u64);
        self.egress.drop(io, frame, reason, Origin { interface, port, now });
    }
}

/// Charges a frame of `len` bytes to both rate limits on its way. Returns the drop if it exceeds one.
#[inline(never)]
fn police(
    advances: &mut Advances,
    image: &Image,
    parsed: &Parsed,
    len: usize,
    to: &BridgePortImage,
    ingress: &Ingress,
) -> Option<(DropReason, Origin)> {
    let (origin, len) = (ingress.origin(parsed.rx_meta), len.saturating_sub(parsed.rx_meta.pop()));
    if !advances.admit(parsed.ingress_bucket(image), len, ingress.now) {
        return Some((DropReason::RateLimitIngress, origin));
    }
    let is_excess = !advances.admit(image.egress_bucket(to), len, ingress.now);
    is_excess.then(|| (DropReason::RateLimitEgress, origin.for_egress(to)))
}

/// Returns the local bridge port that `segment` goes to, if it fits there, passes the source guard and needs no learn
/// event.
fn known_local_target<'i>(
    image: &'i Image,
    rx_interface: &InterfaceImage,
    segment: &[u8],
) -> Option<(Parsed, &'i BridgePortImage)> {
    let parsed = match admit(image, rx_interface, segment, true) {
        Admission::Forward(parsed) if !parsed.is_group() => parsed,
        _ => return None,
    };
    if image.has_source_guards
        && image.source_guard(&parsed.class).is_some_and(|guard| guard.check(segment).is_err())
    {
        return None;
    }
    let fid = parsed.class.word.fid();
    let (src_key, dst_key) = (image.mac.hash(fid, parsed.src), image.mac.hash(fid, parsed.dst));
    let Destination::BridgePort(bridge_port) =
        destination(Scalar, image, &parsed.class, src_key, dst_key)
    else {
        return None;
    };
    let to = image
        .bridge_ports
        .get(bridge_port)
        .filter(|to| to.is_local() && image.lag(to).is_none())?;
    let hit = image.mac.find(Scalar, src_key);
    match (check_source::<true>(image, rx_interface, &parsed, hit.as_ref()), hit) {
        (Source::Same, Some(hit)) => {
            let age = image.ages.epoch(fid, src_key);
            if hit.is_stale(age) {
                hit.refresh(age);
            }
        }
        (Source::LearningOff | Source::Limited, _) => {}
        _ => return None,
    }
    bytes_fit(segment, parsed.rx_meta.pop(), to).then_some((parsed, to))
}
