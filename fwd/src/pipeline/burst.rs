//! Runs one burst through the pipeline stages.

use bridge_model::types::InterfaceId;

use super::control::Punt;
use super::egress::{Delivery, Egress, Flooding, Ingress, Outgoing};
use super::lanes::{Lanes, fill};
use super::lookup::{LearnSender, SlowLookup, copy_dropped_arp_nd, select_arp_nd};
use super::police::Policed;
use super::rewrite::{rewrite_burst, rewrite_burst_for_lag};
use super::scratch::{Action, Punted, Scratch};
use super::{decap, failover, lookup, mlag, parse, port_security};
use crate::frame::{BURST, Frame, FrameBurst, Io, Stage};
use crate::image::{BridgePortImage, ClassEntry, Image, InterfaceImage};
use crate::live::Lease;
use crate::mac::{Burst, Kernel};
use crate::pause::Pause;
use crate::publication::{ImageReceiver, Installed};

/// One burst and the worker state needed to process it.
pub(super) struct BurstJob<'w, I: Io> {
    pub(super) receiver: &'w mut ImageReceiver,
    pub(super) learn: &'w mut LearnSender,
    pub(super) punt: &'w mut Punt,
    pub(super) egress: &'w mut Egress<I::Frame>,
    pub(super) scratch: &'w mut Scratch,
    pub(super) io: &'w mut I,
    pub(super) interface: InterfaceId,
    pub(super) frames: &'w mut FrameBurst<I::Frame>,
    pub(super) now: u64,
}

impl<I: Io> Burst for BurstJob<'_, I> {
    type Output = Pause;

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    #[expect(clippy::too_many_lines, reason = "the stages in order, with their early exits")]
    fn run<K: Kernel>(self, kernel: K) -> Pause {
        let Self { receiver, learn, punt, egress, scratch, io, interface: id, frames, now } = self;
        let Installed { image, storm } = &mut *receiver.current;
        let image: &Image = image;
        let lease = egress.deadline.check_ingress(id, now);
        let interface = image.ingress(id, lease);
        let ingress = Ingress::new(id, interface, now);

        let class = classify(kernel, image, interface, frames, scratch, egress, &ingress);
        if !scratch.punted.is_empty() {
            PuntStage { punt, egress, io, interface, ingress }.run(scratch, frames);
            if frames.is_empty() {
                return Pause::NONE;
            }
        }
        let is_standby = lease == Lease::Expired && !interface.is_in_transit;
        if is_standby {
            scratch.drop_trunk_data(frames.len());
        }
        let (class, count) = (class.as_ref().filter(|_| !is_standby), frames.len().min(BURST));
        let counters = (!is_standby).then_some(&egress.counters);
        lookup::load_age_clocks(image, scratch, class, count, counters);
        if image.live.takeover_monitor.is_active() {
            failover::sample_unicast(&image.live.takeover_monitor, scratch, count);
        }
        io.stage_done(Stage::Classify);

        let all = Lanes::all(count);
        let (mut class, mut requests, mut policed) = (class, Lanes::NONE, Policed::NONE);
        let mut tunnelled = Lanes::NONE;
        if image.has_burst_extras {
            let changed = port_security::apply(kernel, image, frames, scratch, class.is_some());
            if image.has_rate_limits {
                policed = Policed::ingress(egress, image, frames, scratch, &ingress);
            }
            if policed.excess == all {
                if image.has_suppression {
                    copy_dropped_arp_nd(image, frames, scratch, all, egress, &ingress);
                }
                io.release(frames);
                return Pause::after_excess(interface, count);
            }
            if image.has_suppression {
                requests = select_arp_nd(frames, scratch);
            }
            if image.has_mlag_ports && interface.has_underlay {
                tunnelled = mlag::select(scratch, count);
            }
            class =
                class.filter(|_| changed | requests | tunnelled | policed.limited == Lanes::NONE);
        }
        let (mut ready, mut counted) = (Lanes::NONE, Lanes::NONE);
        let single = lookup::lookup_burst(kernel, io, image, interface, scratch, class, count);
        let waiting = if let Some((bridge_port, to)) = single {
            io.stage_done(Stage::Lookup);
            if egress.backlog.has_unicast() {
                egress.release_ahead_of(io, image, scratch, count, now);
            }
            let longest = if to.is_local() { scratch.longest(count) } else { None };
            if longest.is_some_and(|longest| to.fits(longest)) {
                egress.forward_burst(io, frames, &scratch.rx_metas, *to, &ingress);
                return Pause::NONE;
            }
            ready = store_single_target(kernel, image, frames, scratch, bridge_port, to, longest);
            all
        } else {
            let mut stage = SlowLookup::new(image, interface, storm, learn, egress, &ingress);
            let undecided = Lanes::select(count, |index| scratch.actions[index] == Action::FLOOD);
            let known = lookup::resolve_known(image, scratch, count, undecided - requests);
            let mut known = stage.run(kernel, frames, scratch, undecided, known, requests);
            let refused = stage.storm_dropped;
            if image.has_suppression {
                let dropped = (all - undecided) | refused;
                copy_dropped_arp_nd(image, frames, scratch, dropped, egress, &ingress);
            }
            io.stage_done(Stage::Lookup);
            if egress.backlog.has_unicast() {
                egress.release_ahead_of(io, image, scratch, count, now);
            }
            if tunnelled != Lanes::NONE {
                let workers = receiver.workers;
                known = known
                    - mlag::merge_copies(kernel, image, frames, scratch, tunnelled, workers, now);
            }
            if refused | policed.limited != Lanes::NONE {
                counted = egress.count_storm_drops(frames, scratch, refused, &ingress);
                if policed.limited != Lanes::NONE {
                    counted = counted | policed.egress(egress, image, frames, scratch, &ingress);
                }
                if counted == all {
                    io.release(frames);
                    return Pause::after_excess(interface, count);
                }
            }
            (known | store_bridge_ports(image, scratch, all - known - refused)) - counted
        };
        if ready == Lanes::NONE && waiting != Lanes::NONE {
            let offloads = |port, egress_if| egress.offloads(io, port, egress_if);
            ready = rewrite_burst(kernel, image, frames, scratch, waiting, offloads);
        }
        if ready == all {
            egress.queue_burst(io, frames, scratch, now);
        } else {
            let (flooding, handled) = (Flooding { image, storm }, Handled { ready, counted });
            send_each(egress, io, flooding, frames, scratch, handled, &ingress);
        }
        Pause::NONE
    }
}

/// Stage 1. Returns the class if all frames share one.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
fn classify<K: Kernel, F: Frame>(
    kernel: K,
    image: &Image,
    interface: &InterfaceImage,
    frames: &mut FrameBurst<F>,
    scratch: &mut Scratch,
    egress: &mut Egress<F>,
    ingress: &Ingress,
) -> Option<ClassEntry> {
    fill(&mut scratch.actions, frames.len(), Action::FLOOD);
    if interface.has_underlay {
        decap::classify(kernel, image, interface, frames, scratch, egress, ingress)
    } else {
        parse::classify(image, interface, frames, scratch, &mut egress.counters)
    }
}

/// Stores the egress bridge port that all frames share. Rewrites them at once for a LAG, and returns those rewritten.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
fn store_single_target<K: Kernel, F: Frame>(
    kernel: K,
    image: &Image,
    frames: &mut [F],
    scratch: &mut Scratch,
    bridge_port: usize,
    to: &BridgePortImage,
    longest: Option<usize>,
) -> Lanes {
    let (count, mut ready) = (frames.len().min(BURST), Lanes::NONE);
    fill(&mut scratch.actions, count, Action::send(bridge_port));
    if let Some((lag, longest)) = image.lag(to).zip(longest) {
        ready = rewrite_burst_for_lag(kernel, lag, to, frames, scratch, longest);
    }
    if ready == Lanes::NONE {
        scratch.bridge_ports.fill(count, to.wide().0);
    }
    ready
}

/// Stores the egress bridge port of each unicast frame among `lanes`, and returns those lanes.
#[inline]
fn store_bridge_ports(image: &Image, scratch: &mut Scratch, lanes: Lanes) -> Lanes {
    lanes.retain(|index| {
        // Drop and flood actions are out of range as bridge port indices.
        let Some(to) = image.bridge_ports.get(scratch.actions[index].bridge_port()) else {
            return false;
        };
        scratch.bridge_ports.set(index, to.wide().0);
        true
    })
}

/// The frames of a burst that earlier stages have dealt with.
#[derive(Clone, Copy)]
struct Handled {
    /// Rewritten, and ready to be queued.
    ready: Lanes,
    /// Counted as dropped, but not yet freed.
    counted: Lanes,
}

/// Finishes stage 5 frame by frame, for a burst with mixed destinations.
#[inline(never)]
fn send_each<I: Io>(
    egress: &mut Egress<I::Frame>,
    io: &mut I,
    Flooding { image, storm }: Flooding<'_>,
    frames: &mut FrameBurst<I::Frame>,
    scratch: &Scratch,
    Handled { ready, counted }: Handled,
    ingress: &Ingress,
) {
    if image.live.standby_listener().is_on() {
        failover::note_group_frames(image, frames, scratch, ingress);
    }
    for (index, frame) in frames.drain(..).enumerate().take(BURST) {
        let (action, rx_meta) = (scratch.actions[index], scratch.rx_metas[index]);
        if ready.contains(index) {
            egress.queue(
                io,
                frame,
                scratch.tx_metas[index],
                scratch.egress_ifs[index],
                ingress.now,
            );
        } else if counted.contains(index) {
            egress.discard(io, frame);
        } else if action.is_send() {
            let to =
                image.bridge_ports.get(action.bridge_port()).unwrap_or(&BridgePortImage::UNUSED);
            let class = &scratch.class(index).entry();
            let out = Outgoing {
                image,
                rx_meta,
                class,
                to,
                ingress,
                flow: None,
                payload_sum: None,
                delivery: Delivery::Unicast,
            };
            egress.forward_slow(io, frame, &out);
        } else if let Some(reason) = action.reason() {
            egress.redirect_or_drop(io, image, ingress, frame, reason, &scratch.get(index));
        } else {
            egress.flood_in_turn(
                io,
                Flooding { image, storm },
                frame,
                &scratch.get(index),
                ingress,
            );
        }
    }
}

/// Stage 2: removes control frames from the burst and punts or relays them.
struct PuntStage<'s, I: Io> {
    punt: &'s mut Punt,
    egress: &'s mut Egress<I::Frame>,
    io: &'s mut I,
    interface: &'s InterfaceImage,
    ingress: Ingress,
}

impl<I: Io> PuntStage<'_, I> {
    #[inline(never)]
    fn run(self, scratch: &mut Scratch, frames: &mut FrameBurst<I::Frame>) {
        let punted = std::mem::take(&mut scratch.punted);
        for (removed, (index, punted)) in punted.into_iter().enumerate() {
            let index = index - removed;
            let rx_meta = scratch.rx_metas[index];
            let origin = self.ingress.origin(rx_meta);
            scratch.remove(index);
            let Some(frame) = frames.pop_at(index) else { continue };
            match punted {
                Punted::Control(control) => {
                    self.punt.handle_control(
                        self.egress,
                        self.io,
                        self.interface,
                        frame,
                        control,
                        origin,
                    );
                }
                Punted::Pseudowire(carried) => self.egress.unwrap_carried(frame, carried, origin),
                Punted::Packet(reason, link) => {
                    decap::punt_packet(self.egress, self.io, frame, reason, link, rx_meta, origin);
                }
            }
        }
    }
}
