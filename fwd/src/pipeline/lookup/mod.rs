//! Stages 3 and 4: MAC lookup. This file has the source and destination checks for one frame, and learn events.

mod arp_nd;
mod bulk;
mod learn_filter;
mod probe;
mod slow_path;

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::BridgePortId;
use rtrb::Producer;
use wire::ethernet::Header;
use wire::rarp;

use super::egress::Ingress;
use super::parse::Parsed;
use crate::counters::CounterWriter;
use crate::image::{BridgePortImage, ClassEntry, Image, InterfaceImage};
use crate::mac::{Hashed, Hit, Kernel, LearnEvent};
use crate::pins::MoveRequest;

pub(crate) use arp_nd::lookup_request;
pub(super) use arp_nd::{copy_dropped_arp_nd, select_arp_nd};
pub(super) use bulk::{load_age_clocks, lookup_burst, resolve_known};
use learn_filter::LearnFilter;
pub(super) use slow_path::SlowLookup;

/// The result of a destination lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// Forward to the bridge port with this index in the image.
    BridgePort(usize),
    /// No usable bridge port is known: flood.
    Unknown,
    Drop(DropReason),
}

/// Looks up the unicast destination of a frame of `class`.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
pub(crate) fn destination<K: Kernel>(
    kernel: K,
    image: &Image,
    class: &ClassEntry,
    source: Hashed,
    destination: Hashed,
) -> Destination {
    // A frame addressed to its own source is a hairpin, whether or not the MAC is learned.
    if destination == source {
        return Destination::Drop(DropReason::Hairpin);
    }
    let Some(hit) = image.mac.find(kernel, destination) else { return Destination::Unknown };
    check_destination(image, class, hit.bridge_port())
}

/// Applies the usability, hairpin and split horizon checks to a frame of `class` whose destination is on bridge port
/// `number`.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
pub(super) fn check_destination(
    image: &Image,
    class: &ClassEntry,
    number: BridgePortId,
) -> Destination {
    let index = class.bridge_ports.index(number);
    let Some(bridge_port) = image.bridge_ports.get(index).filter(|to| image.is_usable(to)) else {
        return Destination::Unknown;
    };
    if number == class.word.bridge_port() {
        return Destination::Drop(DropReason::Hairpin);
    }
    if bridge_port.violates_split_horizon(class) {
        return Destination::Drop(if bridge_port.is_isolated() {
            DropReason::PortIsolated
        } else {
            DropReason::SplitHorizon
        });
    }
    Destination::BridgePort(index)
}

/// Returns the bridge port that a flooded frame needs beyond its flood list, because its destination is a
/// [pending MAC](crate::pending) there.
#[inline(never)]
pub(super) fn pending_target<'i>(
    image: &'i Image,
    parsed: &Parsed,
    ingress: &Ingress,
) -> Option<&'i BridgePortImage> {
    if parsed.is_group() {
        return None;
    }
    let (class, burst) = (&parsed.class, (ingress.interface, ingress.now));
    let number =
        image.live.pending.get(class.word.fid(), parsed.dst, burst, image.live.iteration())?;
    let is_listed = image.policy(class.bridge_ports, number).flood_unknown_unicast;
    match check_destination(image, class, number) {
        Destination::BridgePort(index) if !is_listed => image.bridge_ports.get(index),
        _ => None,
    }
}

/// The result of checking a source MAC against its entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The entry matches the ingress port. Its age may need a refresh.
    Same,
    /// There is no entry yet.
    New,
    /// The entry has another bridge port, possibly a removed one.
    Moved { from: BridgePortId },
    /// A limit prevents learning the MAC.
    Limited,
    /// Learning is off on the ingress port.
    LearningOff,
    /// The MAC is pinned for flapping, so the learner decides when it moves.
    Pinned,
    /// The frame may not pass.
    Drop(DropReason),
}

/// Decides what to do with a source MAC whose entry is missing or may not match. Its only side effect is to record a
/// refusal by a MAC limit, which a trace turns off with `RECORDS`.
pub(crate) fn check_source<const RECORDS: bool>(
    image: &Image,
    interface: &InterfaceImage,
    parsed: &Parsed,
    hit: Option<&Hit<'_>>,
) -> Source {
    let (fid, bridge_port) = (parsed.class.word.fid(), parsed.class.word.bridge_port());
    let fid_image = image.fid(fid);
    // An entry on a retired bridge port or a down peer is stale, and counts as missing.
    let valid = hit.filter(|hit| {
        let port = image.bridge_port(fid_image.bridge_ports, hit.bridge_port());
        port.is_some_and(|port| image.is_usable(port))
    });
    if let Some(hit) = valid {
        if hit.bridge_port() == bridge_port {
            return Source::Same;
        }
        if parsed.is_tentative() {
            return Source::Drop(DropReason::AnnouncementStale);
        }
        if hit.is_static() {
            return Source::Drop(DropReason::StaticMacViolation);
        }
        let is_multihomed = |bridge_port| {
            let peer = image
                .bridge_port(fid_image.bridge_ports, bridge_port)
                .and_then(|port| image.peer(port));
            peer.is_some_and(|(peer, _)| peer.state.is_multihomed())
        };
        if is_multihomed(bridge_port) && is_multihomed(hit.bridge_port()) {
            return Source::Same;
        }
    }
    let policy = image.policy(fid_image.bridge_ports, bridge_port);
    if !policy.learns() {
        // Accept a static entry on an unknown bridge port. During a flush, static entries get the next image's bridge
        // port IDs just before workers get that image.
        let is_renumbered = hit.is_some_and(|hit| {
            hit.is_static()
                && image.bridge_port(fid_image.bridge_ports, hit.bridge_port()).is_none()
        });
        let is_refused = policy.static_macs_only && !is_renumbered;
        return if is_refused {
            Source::Drop(DropReason::SourceNotStatic)
        } else {
            Source::LearningOff
        };
    }
    if valid.is_some() && image.live.pins.contains(fid, parsed.src) {
        return Source::Pinned;
    }
    let (slot, port_drops) = match parsed.rx_meta.port() {
        // A peer has no MAC limit, but its frames from a shared segment teach MACs on this host's trunk.
        Some(peer) => (image.port_of(fid, bridge_port).unwrap_or(peer), false),
        None => interface.port(parsed.rx_meta.tagged()),
    };
    // A move within the domain does not increase its MAC count.
    let fid_full = valid.is_none() && image.live.fid_is_full(fid);
    let port_full = image.live.port_is_full(slot);
    if fid_full || port_full {
        if RECORDS {
            image.live.record_refusal(fid_full.then_some(fid), port_full.then_some(slot));
        }
        let drops = fid_full && fid_image.drops_over_limit || port_full && port_drops;
        return if drops { Source::Drop(DropReason::MacLimit) } else { Source::Limited };
    }
    if valid.is_none() && image.live.port_is_paused(slot) {
        return Source::Limited;
    }
    hit.map_or(Source::New, |hit| Source::Moved { from: hit.bridge_port() })
}

/// Whether a gateway's announcement has come back on a trunk, for a MAC whose entry `hit` is on no trunk. It has been
/// round a loop, and would move a MAC that may never send again.
#[inline]
pub(crate) fn is_returned_announcement(
    image: &Image,
    parsed: &Parsed,
    hit: &Hit<'_>,
    frame: &[u8],
) -> bool {
    let port = || image.bridge_port(parsed.class.bridge_ports, hit.bridge_port());
    parsed.is_broadcast()
        && parsed.class.vid() != 0
        && !parsed.rx_meta.has_own_port()
        && port().is_some_and(|port| image.is_usable(port) && port.vid() == 0)
        && Header::parse(frame).is_ok_and(|header| rarp::is_announcement(frame, &header))
}

/// Sends learn events to the learner.
#[derive(Debug)]
pub(super) struct LearnSender {
    ring: Producer<LearnEvent>,
    recent: LearnFilter,
}

impl LearnSender {
    pub(super) fn new(ring: Producer<LearnEvent>) -> Self {
        Self { ring, recent: LearnFilter::new() }
    }

    /// Reports an unknown MAC, unless the same event is still pending at the learner.
    #[inline]
    fn report_new(
        &mut self,
        image: &Image,
        parsed: &Parsed,
        ingress: &Ingress,
        counters: &mut CounterWriter,
    ) {
        let (class, mac, live) = (&parsed.class, parsed.src, &image.live);
        let (fid, bridge_port, iteration) =
            (class.word.fid(), class.word.bridge_port(), live.iteration());
        if !self.recent.contains(fid, mac, bridge_port, iteration) {
            match self.ring.push(LearnEvent { mac, fid, bridge_port, moved_from: None }) {
                Ok(()) => self.recent.insert(fid, mac, bridge_port, iteration),
                Err(_) => counters.lost().learn_events += 1,
            }
            if image.has_flood_extras
                && !image.policy(class.bridge_ports, bridge_port).flood_unknown_unicast
            {
                let burst = (ingress.interface, ingress.now);
                live.pending.insert(fid, mac, bridge_port, burst, live.iteration());
            }
        }
    }

    /// Handles a source whose entry is missing or on another bridge port. A move takes effect at once, and a new MAC
    /// after the learner's next iteration. If the ring is full, the lost event is counted and the MAC's next frame
    /// retries.
    #[inline(never)]
    pub(super) fn learn_source(
        &mut self,
        image: &Image,
        interface: &InterfaceImage,
        parsed: &Parsed,
        hit: Option<Hit<'_>>,
        ingress: &Ingress,
        counters: &mut CounterWriter,
    ) -> Option<DropReason> {
        let source = check_source::<true>(image, interface, parsed, hit.as_ref());
        let (fid, bridge_port) = (parsed.class.word.fid(), parsed.class.word.bridge_port());
        let mac = parsed.src;
        match (source, hit) {
            (Source::Drop(reason), _) => Some(reason),
            (Source::Moved { from }, Some(hit)) => {
                if self.ring.is_full() {
                    counters.lost().learn_events += 1;
                } else if hit.move_to(bridge_port, image.ages.epoch(fid, image.mac.hash(fid, mac)))
                {
                    let _ = self.ring.push(LearnEvent {
                        mac,
                        fid,
                        bridge_port,
                        moved_from: Some(from),
                    });
                }
                None
            }
            (Source::Pinned, Some(hit)) => {
                let now = image.ages.epoch(fid, image.mac.hash(fid, mac));
                if hit.age() != now.previous() {
                    hit.refresh(now.previous());
                }
                image.live.pins.request_move(
                    fid,
                    mac,
                    MoveRequest { bridge_port, is_new: hit.age() == now },
                );
                None
            }
            (Source::New, _) => {
                self.report_new(image, parsed, ingress, counters);
                None
            }
            (
                Source::Same
                | Source::Limited
                | Source::LearningOff
                | Source::Pinned
                | Source::Moved { .. },
                _,
            ) => None,
        }
    }
}
