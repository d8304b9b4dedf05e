//! Per-burst scratch state that the pipeline stages share.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use arrayvec::ArrayVec;
use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::types::{InterfaceId, UnderlayId};

use super::encap::Flow;
use super::lanes::{Lanes, all_equal, fill, fold};
use super::parse::{Control, Parsed, RxMeta, Selector};
use super::pseudowire::Carried;
use crate::counters::TxMeta;
use crate::frame::BURST;
use crate::image::{ClassEntry, WideBridgePort, WideClass};
use crate::mac::{Candidate, Clock, FreshEntry, Hashed};

/// A control frame that is removed from the burst before the lookup stages.
#[derive(Clone, Copy, Debug)]
pub(super) enum Punted {
    /// A frame to a reserved destination MAC.
    Control(Control),
    /// A packet of an underlay protocol.
    Packet(PuntReason, UnderlayId),
    /// A packet of a pseudowire.
    Pseudowire(Carried),
}

/// Mask of a MAC address in a word.
pub(super) const ADDRESS: u64 = (1 << 48) - 1;
/// The group (I/G) bit of a MAC address.
pub(super) const GROUP: u64 = 1 << 40;

/// Indices into the pairs of columns that a frame's two lookups fill.
pub(super) const SOURCE: usize = 0;
pub(super) const DESTINATION: usize = 1;

/// The forwarding action for a frame: a bridge port's index in the image, or a drop or flood code that is greater than
/// any index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Action(u32);

impl Action {
    /// Flood. This is also the initial action, before the lookup.
    pub(super) const FLOOD: Self = Self(u32::MAX);
    const DROP: u32 = 0xffff_0000;

    pub(super) fn drop(reason: DropReason) -> Self {
        Self(Self::DROP | u32::from(reason as u8))
    }

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "below 2^21: the image is built so")]
    pub(super) const fn send(bridge_port: usize) -> Self {
        Self(bridge_port as u32)
    }

    #[inline]
    pub(super) const fn is_send(self) -> bool {
        self.0 < Self::DROP
    }

    /// The index of the egress bridge port.
    #[inline]
    pub(super) const fn bridge_port(self) -> usize {
        self.0 as usize
    }

    pub(super) fn reason(self) -> Option<DropReason> {
        let number = self.0.checked_sub(Self::DROP)?;
        DropReason::ALL.get(usize::try_from(number).ok()?).copied()
    }
}

/// Two 64-bit words per frame, stored as two columns.
#[derive(Debug)]
pub(super) struct Pairs(pub(super) [[u64; BURST]; 2]);

impl Pairs {
    #[inline(always)]
    fn get(&self, index: usize) -> [u64; 2] {
        [self.0[0][index], self.0[1][index]]
    }

    #[inline(always)]
    pub(super) fn set(&mut self, index: usize, pair: [u64; 2]) {
        [self.0[0][index], self.0[1][index]] = pair;
    }

    #[inline(always)]
    pub(super) fn fill(&mut self, count: usize, [first, second]: [u64; 2]) {
        fill(&mut self.0[0], count, first);
        fill(&mut self.0[1], count, second);
    }
}

/// Maximum number of words that stage 1 gathers per frame.
const WORDS: usize = 14;

/// Per-frame state of a burst as a struct of arrays, so that a stage reads only what it needs and simple loops over one
/// field vectorise.
#[derive(Debug)]
#[repr(C, align(64))]
pub(super) struct Scratch {
    /// Values that do not outlive a stage, such as raw header words.
    pub(super) words: [[u64; BURST]; WORDS],
    /// The lengths of the frames; in stage 5, the inner lengths of tunnel frames.
    pub(super) lens: [u64; BURST],
    pub(super) selectors: [Selector; BURST],
    pub(super) actions: [Action; BURST],
    pub(super) classes: Pairs,
    pub(super) rx_metas: [RxMeta; BURST],
    pub(super) source_macs: [u64; BURST],
    pub(super) destination_macs: [u64; BURST],
    /// The age clocks of the learning domains.
    pub(super) clocks: [Clock; BURST],
    /// The lookup keys, indexed by [`SOURCE`] and [`DESTINATION`].
    pub(super) keys: [[Hashed; BURST]; 2],
    /// For each frame, the word that its source MAC's entry holds if the entry needs no move or refresh.
    pub(super) fresh_entries: [FreshEntry; BURST],
    /// The slots that may hold the entries of `keys`.
    pub(super) candidates: [[Candidate; BURST]; 2],
    /// The destination bridge port numbers; 0 for a frame whose source entry needs an update.
    pub(super) found: [u64; BURST],
    /// The egress bridge ports.
    pub(super) bridge_ports: Pairs,
    /// The flows of frames that leave by a tunnel or a LAG.
    pub(super) flows: [Flow; BURST],
    /// Whether an encapsulated frame needs a UDP checksum.
    pub(super) needs_checksum: [bool; BURST],
    /// The tag to push, in wire order, for frames that get one tag.
    pub(super) tags: [u64; BURST],
    /// The TX metadata of rewritten frames. `egress_ifs` holds their egress interfaces.
    pub(super) tx_metas: [TxMeta; BURST],
    pub(super) egress_ifs: [InterfaceId; BURST],
    /// The frames whose number in `found` is 0.
    pub(super) unresolved: Lanes,
    /// The unicast frames whose destination was found to have no entry.
    pub(super) unknown: Lanes,
    /// Control frames to remove from the burst, by ascending index.
    pub(super) punted: ArrayVec<(usize, Punted), BURST>,
}

impl Scratch {
    pub(super) fn new() -> Self {
        Self {
            words: [[0; BURST]; WORDS],
            lens: [0; BURST],
            selectors: [Selector::SLOW_PATH; BURST],
            actions: [Action::FLOOD; BURST],
            classes: Pairs([[0; BURST]; 2]),
            rx_metas: [RxMeta::default(); BURST],
            source_macs: [0; BURST],
            destination_macs: [0; BURST],
            clocks: [Clock::default(); BURST],
            keys: [[Hashed::default(); BURST]; 2],
            fresh_entries: [FreshEntry::default(); BURST],
            candidates: [[Candidate::default(); BURST]; 2],
            found: [0; BURST],
            bridge_ports: Pairs([[0; BURST]; 2]),
            flows: [Flow::default(); BURST],
            needs_checksum: [false; BURST],
            tags: [0; BURST],
            tx_metas: [TxMeta::default(); BURST],
            egress_ifs: [InterfaceId(0); BURST],
            unresolved: Lanes::NONE,
            unknown: Lanes::NONE,
            punted: ArrayVec::new(),
        }
    }

    #[inline(always)]
    pub(super) fn put(&mut self, index: usize, parsed: Parsed) {
        self.source_macs[index] = parsed.src;
        self.destination_macs[index] = parsed.dst;
        self.classes.set(index, parsed.class.wide().0);
        self.rx_metas[index] = parsed.rx_meta;
    }

    #[inline(always)]
    pub(super) fn get(&self, index: usize) -> Parsed {
        Parsed {
            dst: self.destination_macs[index],
            src: self.source_macs[index],
            class: self.class(index).entry(),
            rx_meta: self.rx_metas[index],
        }
    }

    #[inline(always)]
    pub(super) fn class(&self, index: usize) -> WideClass {
        WideClass(self.classes.get(index))
    }

    #[inline(always)]
    pub(super) fn bridge_port(&self, index: usize) -> WideBridgePort {
        WideBridgePort(self.bridge_ports.get(index))
    }

    /// Returns the class of the first `frames` frames, if they all share one.
    #[inline(always)]
    pub(super) fn common_class(&self, frames: usize) -> Option<ClassEntry> {
        let [first, second] = &self.classes.0;
        // Compare the first two frames as an early exit: in a mixed burst they usually differ.
        let is_one = (frames == 1 || first[0] == first[1])
            && all_equal(first, frames, |word| word)
            && all_equal(second, frames, |word| word);
        is_one.then(|| self.class(0).entry())
    }

    /// Whether the first `frames` frames, which share a class, have the same source and destination, as in a bulk
    /// transfer. One lookup then serves them all.
    #[inline(always)]
    pub(super) fn is_single_mac_pair(&self, frames: usize) -> bool {
        // Compare the first two frames as an early exit. Exclude a zero source MAC, which marks frames that need no
        // lookup.
        (frames == 1 || self.destination_macs[0] == self.destination_macs[1])
            && self.source_macs[0] != 0
            && all_equal(&self.destination_macs, frames, |mac| mac)
            && all_equal(&self.source_macs, frames, |mac| mac)
    }

    /// Returns the maximum frame length after popping tags, if all frames pop the same number. One class can mix tagged
    /// and untagged frames: priority-tagged ones, and those of a native VLAN.
    #[inline(always)]
    pub(super) fn longest(&self, frames: usize) -> Option<usize> {
        if !all_equal(&self.rx_metas, frames, RxMeta::pop) {
            return None;
        }
        let longest =
            fold(&self.rx_metas, frames, 0, |longest, rx_meta| rx_meta.wire_len().max(longest));
        usize::try_from(longest).ok()?.checked_sub(self.rx_metas[0].pop())
    }

    /// Records a frame that needs no lookup, because it is dropped or its egress is already known.
    pub(super) fn put_action(&mut self, index: usize, rx_meta: RxMeta, action: Action) {
        self.actions[index] = action;
        self.put(index, Parsed { rx_meta, ..Parsed::NONE });
    }

    /// Records a control frame for removal from the burst.
    pub(super) fn put_punted(&mut self, index: usize, rx_meta: RxMeta, punted: Punted) {
        let _ = self.punted.try_push((index, punted));
        self.put(index, Parsed { rx_meta, ..Parsed::NONE });
    }

    /// Marks data received on a trunk VID as dropped (standby), before anything is learned from it. Control frames have
    /// already been removed.
    #[cold]
    pub(super) fn drop_trunk_data(&mut self, frames: usize) {
        for index in 0..frames.min(BURST) {
            if self.actions[index] == Action::FLOOD && self.class(index).entry().vid() != 0 {
                self.actions[index] = Action::drop(DropReason::TrunkStandby);
            }
        }
    }

    /// Removes the frame at `index` by shifting the later entries down.
    pub(super) fn remove(&mut self, index: usize) {
        self.actions.copy_within(index + 1.., index);
        for column in &mut self.classes.0 {
            column.copy_within(index + 1.., index);
        }
        self.rx_metas.copy_within(index + 1.., index);
        self.source_macs.copy_within(index + 1.., index);
        self.destination_macs.copy_within(index + 1.., index);
    }
}
