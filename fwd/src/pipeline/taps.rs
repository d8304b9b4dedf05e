//! The captures of one worker, and whether it has to look at frames for them or for a mirror.

use std::sync::Arc;

use arrayvec::ArrayVec;
use bridge_model::types::InterfaceId;

use super::Worker;
use super::egress::Origin;
use super::locate::{Location, locate};
use crate::capture::{CAPTURES, CaptureId, Event, Record, Selection, Tap};
use crate::counters::PortSlot;
use crate::frame::Frame;
use crate::image::{Image, MemberImage};

/// What watches the frames of a worker.
#[derive(Debug, Default)]
pub(super) struct Taps {
    /// The worker's image, while there is a capture or a mirror. Nothing else here is read without it.
    image: Option<Arc<Image>>,
    captures: ArrayVec<Box<Tap>, CAPTURES>,
}

impl Taps {
    /// Asked once for each burst that arrives or leaves, and for each drop.
    #[inline]
    pub(super) const fn are_on(&self) -> bool {
        self.image.is_some()
    }

    /// Call it whenever the worker's image or the captures have changed.
    pub(super) fn follow(&mut self, image: &Arc<Image>) {
        let are_on = image.has_mirrors() || !self.captures.is_empty();
        self.image = are_on.then(|| Arc::clone(image));
    }

    /// Call it before the worker returns its image, so that the worker is never the one to free it.
    pub(super) fn release_image(&mut self) {
        self.image = None;
    }

    /// Whether a capture or a mirror may want frames of this port.
    pub(super) fn watch(&self, port: PortSlot, interface: InterfaceId) -> bool {
        self.image.as_deref().is_some_and(|image| {
            [Event::Received, Event::Sent].into_iter().any(|way| image.mirror(port, way).is_some())
                || self.captures.iter().any(|tap| tap.selection.has_place(port, interface))
        })
    }

    /// Offers a burst that has arrived to the captures.
    pub(super) fn received<F: Frame>(&mut self, interface: InterfaceId, frames: &[F], ticks: u64) {
        let Some(image) = self.image.as_deref() else { return };
        let arrival = image.interface(interface);
        for tap in &mut self.captures {
            let has_port = |port| tap.selection.has_place(port, interface);
            // An underlay link brings frames of every peer.
            let may_match = arrival.has_underlay
                || has_port(arrival.untagged_port)
                || has_port(arrival.tagged_port);
            if !may_match || !tap.selection.has_event(Event::Received) {
                continue;
            }
            for frame in frames {
                let location = locate(image, interface, frame.bytes());
                let port = location.port;
                if tap.selection.has_place(port, interface)
                    && matches(&tap.selection, &location, frame.bytes())
                {
                    let len = u32::try_from(frame.octets()).unwrap_or(u32::MAX);
                    tap.push(Record { event: Event::Received, port, ticks, len }, frame.bytes());
                }
            }
        }
    }

    /// Offers a frame that is sent or dropped to the captures.
    #[inline]
    pub(super) fn ended<F: Frame>(&mut self, event: Event, frame: &F, origin: Origin) {
        if self.are_on() {
            let len = u32::try_from(frame.octets()).unwrap_or(u32::MAX);
            let record = Record { event, port: origin.port, ticks: origin.now, len };
            self.offer(record, origin.interface, frame.bytes());
        }
    }

    /// The same for a frame of which `bytes` may be only the beginning.
    #[inline(never)]
    pub(super) fn offer(&mut self, record: Record, interface: InterfaceId, bytes: &[u8]) {
        let Some(image) = self.image.as_deref() else { return };
        for tap in &mut self.captures {
            if tap.selection.has_event(record.event)
                && tap.selection.has_place(record.port, interface)
                && matches(&tap.selection, &locate(image, interface, bytes), bytes)
            {
                tap.push(record, bytes);
            }
        }
    }

    /// Where a copy goes of a frame that has arrived.
    pub(super) fn mirror_of_received(
        &self,
        interface: InterfaceId,
        frame: &[u8],
    ) -> Option<MemberImage> {
        let image = self.image.as_deref()?;
        image.mirror(locate(image, interface, frame).port, Event::Received)
    }

    /// Whether any frame that arrives on `interface` can be mirrored.
    pub(super) fn mirror_arrivals(&self, interface: InterfaceId) -> bool {
        self.image.as_deref().is_some_and(|image| {
            let arrival = image.interface(interface);
            let ports = [arrival.untagged_port, arrival.tagged_port];
            ports.into_iter().any(|port| image.mirror(port, Event::Received).is_some())
        })
    }

    /// Where a copy goes of a frame that `port` sends.
    pub(super) fn mirror_of_sent(&self, port: PortSlot) -> Option<MemberImage> {
        self.image.as_deref()?.mirror(port, Event::Sent)
    }
}

/// Whether the VLAN, the bridge and the contents of a frame are wanted.
fn matches(selection: &Selection, location: &Location<'_>, frame: &[u8]) -> bool {
    let Selection { vids, bridge, filter, .. } = selection;
    let filtered = if bridge.is_some() { location.inner } else { frame };
    vids.as_ref().is_none_or(|vids| location.vid.is_some_and(|vid| vids.contains(vid)))
        && bridge.as_ref().is_none_or(|bridge| location.fid.is_some_and(|it| bridge.contains(it)))
        && filter.as_ref().is_none_or(|filter| filter.matches(filtered))
}

impl<F: Frame> Worker<F> {
    /// Starts a capture. It comes back if [`CAPTURES`] run already.
    pub fn start_capture(&mut self, tap: Box<Tap>) -> Result<(), Box<Tap>> {
        let taps = &mut self.egress.taps;
        taps.captures.try_push(tap).map_err(arrayvec::CapacityError::element)?;
        taps.follow(&self.receiver.current.image);
        Ok(())
    }

    /// Stops a capture, and returns its rings for another thread to free.
    pub fn stop_capture(&mut self, id: CaptureId) -> Option<Box<Tap>> {
        let taps = &mut self.egress.taps;
        let at = taps.captures.iter().position(|tap| tap.id == id)?;
        let tap = taps.captures.swap_pop(at);
        taps.follow(&self.receiver.current.image);
        tap
    }
}
