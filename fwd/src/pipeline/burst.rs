//! The stages of a burst.

use bridge_model::types::InterfaceId;

use super::control::Punt;
use super::egress::{Aim, Egress, Ingress, Outgoing};
use super::lanes::{Lanes, fill};
use super::lookup::Reporter;
use super::ready::{distribute_all, make_ready};
use super::scratch::{Fate, Leaving, Scratch};
use super::suppress::about_addresses;
use super::unusual::Lookup;
use super::{aftermath, decap, known, parse};
use crate::frame::{BURST, FrameBurst, Io, Stage};
use crate::image::{Image, InterfaceImage, MemberImage};
use crate::live::Lease;
use crate::mac::{Burst, Kernel};
use crate::pause::Pause;
use crate::publication::Installed;
use crate::storm::StormBuckets;

/// One burst and all that it needs.
pub(super) struct Job<'w, I: Io> {
    pub(super) installed: &'w mut Installed,
    pub(super) reporter: &'w mut Reporter,
    pub(super) punt: &'w mut Punt,
    pub(super) egress: &'w mut Egress<I::Frame>,
    pub(super) scratch: &'w mut Scratch,
    pub(super) io: &'w mut I,
    pub(super) interface: InterfaceId,
    pub(super) frames: &'w mut FrameBurst<I::Frame>,
    pub(super) now: u64,
}

impl<I: Io> Burst for Job<'_, I> {
    type Output = Pause;

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    fn run<K: Kernel>(self, kernel: K) -> Pause {
        let Self { installed, reporter, punt, egress, scratch, io, interface, frames, now } = self;
        let Installed { image, storm } = installed;
        let image: &Image = image;
        let id = interface;
        let lease = egress.gate.take(id, now);
        let interface = image.ingress(id, lease);
        let ports = [interface.untagged_port, interface.tagged_port];
        let ingress = Ingress { interface: id, ports, now };

        fill(&mut scratch.fates, frames.len(), Fate::FLOOD);
        let class = if interface.has_underlay {
            decap::classify(image, interface, frames, scratch, egress, &ingress)
        } else {
            parse::classify(image, interface, frames, scratch, &mut egress.counters)
        };
        if !scratch.leaving.is_empty() {
            let stage = Leave { punt, egress, io, interface, ingress };
            stage.run(scratch, frames);
            if frames.is_empty() {
                return Pause::NONE;
            }
        }
        let stands_by = lease == Lease::Over && !interface.is_in_transit;
        if stands_by {
            scratch.stand_by(frames.len());
        }
        let (class, count) = (class.as_ref().filter(|_| !stands_by), frames.len().min(BURST));
        let counters = (!stands_by).then_some(&egress.counters);
        known::note_clocks(image, scratch, (class, count), counters);
        if image.live.aftermath.is_watched() {
            aftermath::arrived(&image.live.aftermath, scratch, count);
        }
        io.passed(Stage::Classify);

        let all = Lanes::all(count);
        let questions =
            if image.has_suppression { about_addresses(frames, scratch) } else { Lanes::NONE };
        let class = class.filter(|_| questions == Lanes::NONE);
        let (mut ready, mut counted) = (Lanes::NONE, Lanes::NONE);
        let one = known::find(kernel, io, (image, interface), scratch, (class, count));
        let waiting = if let Some((member, to)) = one {
            io.passed(Stage::Lookup);
            let longest = if to.is_local() { scratch.longest(count) } else { None };
            if longest.is_some_and(|longest| to.takes(longest)) {
                egress.forward_all(io, frames, &scratch.shapes, *to, &ingress);
                return Pause::NONE;
            }
            fill(&mut scratch.fates, count, Fate::send(member));
            if let Some((lag, longest)) = image.lag(to).zip(longest) {
                ready = distribute_all((lag, to), frames, scratch, longest);
            }
            if ready == Lanes::NONE {
                scratch.members.fill(count, to.wide().0);
            }
            all
        } else {
            let mut stage = Lookup::new(image, interface, storm, reporter, egress, &ingress);
            let open = Lanes::select(count, |index| scratch.fates[index] == Fate::FLOOD);
            let known = known::direct(image, scratch, count, open - questions);
            let known = stage.run(kernel, frames, scratch, (open, known), questions);
            io.passed(Stage::Lookup);
            let refused = stage.refused;
            counted = egress.count_refused(frames, scratch, refused, &ingress);
            if counted == all {
                io.release(frames);
                return Pause::after_storm(interface, count);
            }
            known | note_members(image, scratch, all - known - refused)
        };
        if ready == Lanes::NONE && waiting != Lanes::NONE {
            let offloads = |port, exit| egress.offloads(io, port, exit);
            ready = make_ready(image, frames, scratch, waiting, offloads);
        }
        if ready != all || !egress.send_ready(io, frames, scratch, now) {
            send_each(egress, io, (image, storm), (frames, scratch), (ready, counted), &ingress);
        }
        Pause::NONE
    }
}

/// Notes the members of those of these frames that are sent to one, and returns them.
#[inline]
fn note_members(image: &Image, scratch: &mut Scratch, lanes: Lanes) -> Lanes {
    lanes.retain(|index| {
        // Any other fate is greater than the index of every member.
        let Some(to) = image.members.get(scratch.fates[index].member()) else { return false };
        scratch.members.set(index, to.wide().0);
        true
    })
}

/// The end of stage 5 for a burst whose frames go different ways. Some are `ready` to leave, and some `counted` as
/// dropped.
#[inline(never)]
fn send_each<I: Io>(
    egress: &mut Egress<I::Frame>,
    io: &mut I,
    (image, storm): (&Image, &mut StormBuckets),
    (frames, scratch): (&mut FrameBurst<I::Frame>, &Scratch),
    (ready, counted): (Lanes, Lanes),
    ingress: &Ingress,
) {
    for (index, frame) in frames.drain(..).enumerate().take(BURST) {
        let (fate, shape) = (scratch.fates[index], scratch.shapes[index]);
        if ready.contains(index) {
            egress.queue(io, frame, scratch.notes[index], scratch.exits[index], ingress.now);
        } else if counted.contains(index) {
            egress.discard(io, frame);
        } else if fate.is_send() {
            let to = image.members.get(fate.member()).unwrap_or(&MemberImage::UNUSED);
            let class = &scratch.class(index).entry();
            let out = Outgoing { image, shape, class, to, ingress, flow: None, aim: Aim::Station };
            egress.forward_closely(io, frame, &out);
        } else if let Some(reason) = fate.reason() {
            egress.redirect_or_drop(io, (image, ingress), frame, (reason, &scratch.get(index)));
        } else {
            egress.flood(io, (image, storm), frame, &scratch.get(index), ingress);
        }
    }
}

/// Stage 2: control frames leave the burst.
struct Leave<'s, I: Io> {
    punt: &'s mut Punt,
    egress: &'s mut Egress<I::Frame>,
    io: &'s mut I,
    interface: &'s InterfaceImage,
    ingress: Ingress,
}

impl<I: Io> Leave<'_, I> {
    #[inline(never)]
    fn run(self, scratch: &mut Scratch, frames: &mut FrameBurst<I::Frame>) {
        let leaving = std::mem::take(&mut scratch.leaving);
        for (removed, (index, leaving)) in leaving.into_iter().enumerate() {
            let index = index - removed;
            let shape = scratch.shapes[index];
            let origin = self.ingress.origin(shape);
            scratch.remove(index);
            let Some(frame) = frames.pop_at(index) else { continue };
            match leaving {
                Leaving::Control(control) => {
                    let to = (frame, control);
                    self.punt.control(self.egress, self.io, self.interface, to, origin);
                }
                Leaving::Packet(reason, link) => {
                    decap::consume(self.egress, self.io, frame, (reason, link, shape), origin);
                }
            }
        }
    }
}
