//! One worker's packet captures and mirror lookups.

mod locate;

use std::sync::Arc;

use arrayvec::ArrayVec;
use bridge_model::types::InterfaceId;

use super::Worker;
use super::egress::Origin;
use crate::capture::{CAPTURES, CaptureId, CaptureWriter, Event, Record, Selection};
use crate::counters::PortSlot;
use crate::frame::Frame;
use crate::image::{BridgePortImage, Image};

use locate::Location;
pub(super) use locate::locate;

/// The captures and mirrors that observe a worker's frames.
#[derive(Debug, Default)]
pub(super) struct Taps {
    /// The worker's image, set only while there is a capture or a mirror. Otherwise no other field is read.
    image: Option<Arc<Image>>,
    captures: ArrayVec<Box<CaptureWriter>, CAPTURES>,
}

impl Taps {
    /// Whether there is a capture or a mirror. Checked once per RX burst, TX burst and drop.
    #[inline]
    pub(super) const fn is_active(&self) -> bool {
        self.image.is_some()
    }

    /// Recomputes whether any capture or mirror is active. Call it whenever the worker's image or the captures change.
    pub(super) fn update(&mut self, image: &Arc<Image>) {
        let is_active = image.has_mirrors() || !self.captures.is_empty();
        self.image = is_active.then(|| Arc::clone(image));
    }

    /// Drops this reference to the image. Call it before the worker hands the image back, so that the image is never
    /// freed on the worker thread.
    pub(super) fn release_image(&mut self) {
        self.image = None;
    }

    /// Whether a capture or a mirror may want frames of this port.
    pub(super) fn is_watching(&self, port: PortSlot, interface: InterfaceId) -> bool {
        self.image.as_deref().is_some_and(|image| {
            [Event::Received, Event::Sent]
                .into_iter()
                .any(|event| image.mirror(port, event).is_some())
                || self
                    .captures
                    .iter()
                    .any(|tap| tap.selection.has_port_or_interface(port, interface))
        })
    }

    /// Offers a burst that has arrived to the captures.
    pub(super) fn capture_received<F: Frame>(
        &mut self,
        interface: InterfaceId,
        frames: &[F],
        ticks: u64,
    ) {
        let Some(image) = self.image.as_deref() else { return };
        let rx_interface = image.interface(interface);
        for tap in &mut self.captures {
            let has_port = |port| tap.selection.has_port_or_interface(port, interface);
            // An underlay link carries frames for the port of any peer.
            let may_match = rx_interface.has_underlay
                || has_port(rx_interface.untagged_port)
                || has_port(rx_interface.tagged_port);
            if !may_match || !tap.selection.has_event(Event::Received) {
                continue;
            }
            for frame in frames {
                let location = locate(image, interface, frame.bytes());
                let port = location.port;
                if tap.selection.has_port_or_interface(port, interface)
                    && matches(&tap.selection, &location, frame.bytes())
                {
                    let len = u32::try_from(frame.pkt_len()).unwrap_or(u32::MAX);
                    tap.push(Record { event: Event::Received, port, ticks, len }, frame.bytes());
                }
            }
        }
    }

    /// Offers a frame that is sent or dropped to the captures.
    #[inline]
    pub(super) fn capture<F: Frame>(&mut self, event: Event, frame: &F, origin: Origin) {
        if self.is_active() {
            let len = u32::try_from(frame.pkt_len()).unwrap_or(u32::MAX);
            let record = Record { event, port: origin.port, ticks: origin.now, len };
            self.offer(record, origin.interface, frame.bytes());
        }
    }

    /// Offers a frame to the captures. `bytes` may be truncated.
    #[inline(never)]
    pub(super) fn offer(&mut self, record: Record, interface: InterfaceId, bytes: &[u8]) {
        let Some(image) = self.image.as_deref() else { return };
        for tap in &mut self.captures {
            if tap.selection.has_event(record.event)
                && tap.selection.has_port_or_interface(record.port, interface)
                && matches(&tap.selection, &locate(image, interface, bytes), bytes)
            {
                tap.push(record, bytes);
            }
        }
    }

    /// Returns the mirror destination of a received frame.
    pub(super) fn mirror_of_received(
        &self,
        interface: InterfaceId,
        frame: &[u8],
    ) -> Option<BridgePortImage> {
        let image = self.image.as_deref()?;
        image.mirror(locate(image, interface, frame).port, Event::Received)
    }

    /// Whether any frame that arrives on `interface` can be mirrored.
    pub(super) fn mirrors_ingress(&self, interface: InterfaceId) -> bool {
        self.image.as_deref().is_some_and(|image| {
            let rx_interface = image.interface(interface);
            let ports = [rx_interface.untagged_port, rx_interface.tagged_port];
            ports.into_iter().any(|port| image.mirror(port, Event::Received).is_some())
        })
    }

    /// Returns the mirror destination of frames that `port` sends.
    pub(super) fn mirror_of_sent(&self, port: PortSlot) -> Option<BridgePortImage> {
        self.image.as_deref()?.mirror(port, Event::Sent)
    }
}

/// Whether a frame matches a capture's VLANs, bridge and filter.
fn matches(selection: &Selection, location: &Location<'_>, frame: &[u8]) -> bool {
    let Selection { vids, bridge, filter, .. } = selection;
    let filtered = if bridge.is_some() { location.inner } else { frame };
    vids.as_ref().is_none_or(|vids| location.vid.is_some_and(|vid| vids.contains(vid)))
        && bridge.as_ref().is_none_or(|bridge| location.fid.is_some_and(|it| bridge.contains(it)))
        && filter.as_ref().is_none_or(|filter| filter.matches(filtered))
}

impl<F: Frame> Worker<F> {
    /// Starts a capture. Returns it as an error if [`CAPTURES`] are already running.
    pub fn start_capture(&mut self, tap: Box<CaptureWriter>) -> Result<(), Box<CaptureWriter>> {
        let taps = &mut self.egress.taps;
        taps.captures.try_push(tap).map_err(arrayvec::CapacityError::element)?;
        taps.update(&self.receiver.current.image);
        Ok(())
    }

    /// Stops a capture, and returns its rings for another thread to free.
    pub fn stop_capture(&mut self, id: CaptureId) -> Option<Box<CaptureWriter>> {
        let taps = &mut self.egress.taps;
        let at = taps.captures.iter().position(|tap| tap.id == id)?;
        let tap = taps.captures.swap_pop(at);
        taps.update(&self.receiver.current.image);
        tap
    }
}
