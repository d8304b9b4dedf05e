//! A minimal daemon for tests: compiles, builds and publishes images, and steps one worker and the learner.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::{
    Compiled, Domain, HostView, Numbering, Scope, Tables, UnderlayTable, compile,
};
use bridge_model::topology::Topology;
use bridge_model::types::{Epoch, IndividualMac, InterfaceId, MacAddr};
use fwd::counters::{CounterLayout, CounterSlots, Owner, Snapshot, WorkerCounters, counters};
use fwd::heap::{HeapFrame, HeapIo};
use fwd::mac::{EntryView, Isa, Seed};
use fwd::{
    BURST, DropSample, FrameBurst, Image, Learner, LearnerOptions, ProtocolFrame, Publisher,
    PuntFrame, Worker, WorkerParts, publication,
};
use oracle::Learned;
use rtrb::{Consumer, RingBuffer};

pub(crate) const LAYOUT: CounterLayout = CounterLayout { ports: 64, trunks: 8 };
pub(crate) const HZ: u64 = 1_000_000_000;
pub(crate) const INTERFACES: usize = 16;

/// The observed outcome of the frames of one burst.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Observed {
    /// Sent frames by interface, in order.
    pub(crate) sent: Vec<(InterfaceId, Vec<u8>)>,
    /// Drop reasons, sorted.
    pub(crate) dropped: Vec<DropReason>,
    /// Punt reasons, sorted.
    pub(crate) consumed: Vec<PuntReason>,
}

#[derive(Debug)]
pub(crate) struct Bench {
    pub(crate) topology: Topology,
    pub(crate) view: HostView,
    pub(crate) numbering: Numbering,
    pub(crate) slots: CounterSlots,
    pub(crate) learner: Learner,
    pub(crate) publisher: Publisher,
    pub(crate) worker: Worker<HeapFrame>,
    pub(crate) counters: Arc<WorkerCounters>,
    pub(crate) io: HeapIo,
    pub(crate) punts: Consumer<PuntFrame>,
    pub(crate) protocols: Consumer<ProtocolFrame>,
    pub(crate) samples: Consumer<DropSample>,
    pub(crate) image: Arc<Image>,
    pub(crate) underlay: UnderlayTable,
    pub(crate) tables: Tables,
    /// The owner of the counter and the reason of each drop that `observe` last returned.
    pub(crate) charged: Vec<(Owner, DropReason)>,
    before: Snapshot,
    epoch: u64,
}

pub(crate) fn compiled(
    topology: &Topology,
    view: &HostView,
    numbering: &mut Numbering,
) -> Compiled {
    compile(topology, view, numbering).unwrap()
}

impl Bench {
    pub(crate) fn new(topology: Topology, view: HostView, isa: Isa) -> Self {
        Self::with_rings(topology, view, isa, 4096, 64)
    }

    pub(crate) fn with_layout(topology: Topology, view: HostView, layout: CounterLayout) -> Self {
        Self::with(topology, view, Isa::detect(), layout, (4096, 64))
    }

    pub(crate) fn with_rings(
        topology: Topology,
        view: HostView,
        isa: Isa,
        learn_slots: usize,
        punt_slots: usize,
    ) -> Self {
        Self::with(topology, view, isa, LAYOUT, (learn_slots, punt_slots))
    }

    fn with(
        topology: Topology,
        view: HostView,
        isa: Isa,
        layout: CounterLayout,
        (learn_slots, punt_slots): (usize, usize),
    ) -> Self {
        let mut learner = Learner::new(&LearnerOptions {
            log2_buckets: 17,
            max_log2_buckets: 17,
            seed: Seed::predictable(3),
            layout,
        })
        .unwrap();
        let mut slots = CounterSlots::new(layout);
        let mut numbering = Numbering::default();
        let compiled = compiled(&topology, &view, &mut numbering);
        let parts = learner.image_parts(Epoch(1), &mut slots, HZ);
        let image = Arc::new(Image::build(&compiled.tables, parts).unwrap());
        assert_eq!(learner.install(&image, &compiled.static_macs, Duration::ZERO), vec![]);
        let (publisher, mut receivers) = publication(1, &image);
        let (learn, ring) = RingBuffer::new(learn_slots);
        learner.add_ring(ring);
        let (punt, punts) = RingBuffer::new(punt_slots);
        let (protocol, protocols) = RingBuffer::new(256);
        let (sample, samples) = RingBuffer::new(64);
        let (writer, counters) = counters(layout);
        let worker = Worker::new(WorkerParts {
            receiver: receivers.pop().unwrap(),
            learn,
            punt,
            protocol,
            samples: sample,
            counters: writer,
            isa,
            interfaces: INTERFACES,
            ticks_per_second: HZ,
        });
        learner.poll(Duration::ZERO);
        // Enable checksum offload on every other interface, so that the oracle checks both kinds.
        let offloading = (0..).map(InterfaceId).take(INTERFACES).skip(1).step_by(2).collect();
        Self {
            topology,
            view,
            numbering,
            slots,
            learner,
            publisher,
            worker,
            counters,
            io: HeapIo { offloading, ..HeapIo::default() },
            punts,
            protocols,
            samples,
            image,
            underlay: compiled.tables.underlay.clone(),
            tables: compiled.tables,
            charged: Vec::new(),
            before: Snapshot::default(),
            epoch: 1,
        }
    }

    /// Publishes a new topology or link state. MACs on unaffected bridge ports stay learned.
    pub(crate) fn reconfigure(&mut self, topology: Topology, view: HostView, now: Duration) {
        (self.topology, self.view) = (topology, view);
        let compiled = compiled(&self.topology, &self.view, &mut self.numbering);
        self.epoch += 1;
        let parts = self.learner.image_parts(Epoch(self.epoch), &mut self.slots, HZ);
        self.image = Arc::new(Image::build(&compiled.tables, parts).unwrap());
        assert_eq!(self.learner.install(&self.image, &compiled.static_macs, now), vec![]);
        self.publisher.publish(&self.image);
        (self.underlay, self.tables) = (compiled.tables.underlay.clone(), compiled.tables);
        self.learner.retire(self.numbering.retired(), self.numbering.retired_fids());
        assert!(self.worker.poll_image());
        self.publisher.poll();
        assert!(self.publisher.is_quiescent());
        self.learner.mark_quiescent();
    }

    pub(crate) fn flush(&mut self, scope: &Scope, now: Duration) {
        self.numbering.retire(&self.topology, scope);
        self.reconfigure(self.topology.clone(), self.view.clone(), now);
    }

    /// Polls the learner until all learn events are handled.
    pub(crate) fn learn(&mut self, now: Duration) {
        for _ in 0..2 {
            if let Some(released) = self.learner.poll(now).released {
                self.numbering.release(&released.bridge_ports, &released.fids);
            }
        }
    }

    /// Lets time pass in steps that the ageing clock can follow.
    pub(crate) fn wait(&mut self, from: Duration, to: Duration, step: Duration) {
        let mut now = from;
        while now < to {
            now = to.min(now + step);
            self.learn(now);
        }
    }

    pub(crate) fn frame(
        &mut self,
        now: Duration,
        interface: InterfaceId,
        frame: &[u8],
    ) -> Observed {
        self.burst(now, interface, &[frame])
    }

    /// Runs one burst and one flush on the worker, then polls the learner.
    pub(crate) fn burst(
        &mut self,
        now: Duration,
        interface: InterfaceId,
        frames: &[&[u8]],
    ) -> Observed {
        assert!(frames.len() <= BURST);
        let ticks = u64::try_from(now.as_nanos()).unwrap();
        let mut burst: FrameBurst<HeapFrame> = frames.iter().map(|f| HeapFrame::new(f)).collect();
        self.learner.live().neighbors().set_time(now);
        self.worker.burst(&mut self.io, interface, &mut burst, ticks);
        assert!(burst.is_empty());
        self.worker.flush(&mut self.io, ticks);
        assert!(self.worker.is_idle());
        let seen = self.observe();
        self.learn(now);
        seen
    }

    /// Returns the outcomes since the last call, and asserts that the devices and counters agree.
    pub(crate) fn observe(&mut self) -> Observed {
        let after = self.counters.snapshot();
        assert_eq!(after.accounting().difference(), 0, "{:?}", after.accounting());
        let sent = self.io.take();
        let (then, now) = (self.before.accounting(), after.accounting());
        assert_eq!(now.sent - then.sent, sent.len() as u64);
        self.charged.clear();
        let mut consumed = Vec::new();
        for (slot, port) in after.ports.iter().enumerate() {
            let old = self.before.ports.get(slot).copied().unwrap_or_default();
            for reason in DropReason::ALL {
                let count = port.drops[reason.index()] - old.drops[reason.index()];
                self.charged
                    .extend((0..count).map(|_| (self.slots.owners()[slot].clone(), *reason)));
            }
            for reason in PuntReason::ALL {
                let count = port.consumed[reason.index()] - old.consumed[reason.index()];
                consumed.extend((0..count).map(|_| *reason));
            }
        }
        let mut dropped: Vec<_> = self.charged.iter().map(|(_, reason)| *reason).collect();
        dropped.sort_unstable();
        consumed.sort_unstable();
        self.before = after;
        Observed { sent, dropped, consumed }
    }

    /// Returns every valid learned entry by name, in the oracle's format.
    pub(crate) fn learned(&self) -> Vec<Learned> {
        self.named(self.learner.entries())
    }

    /// Like [`Self::learned`], but saves reading the whole table if it has no other MACs than `likely`.
    pub(crate) fn learned_likely(&self, likely: &BTreeSet<IndividualMac>) -> Vec<Learned> {
        let fids = self.image.fids().filter(|fid| self.learner.learned_in_fid(*fid) > 0);
        let keys = fids.flat_map(|fid| likely.iter().map(move |mac| (fid, *mac)));
        let found = self.named(keys.filter_map(|(fid, mac)| self.learner.get(fid, mac)));
        let table = self.learner.statistics();
        if found.len() as u64 == table.entries - table.statics { found } else { self.learned() }
    }

    fn named(&self, entries: impl Iterator<Item = EntryView>) -> Vec<Learned> {
        let mut learned: Vec<Learned> = entries
            .filter(|entry| !entry.is_static)
            .map(|entry| {
                let (domain, vid_in_domain) = self.numbering.domain_of(entry.fid).unwrap();
                let domain_vid = match domain {
                    Domain::Bridge(_) => None,
                    Domain::Transparent(_) => vid_in_domain,
                    Domain::Transit(_, vid) => Some(*vid),
                };
                let location = self.numbering.locate(entry.fid, entry.bridge_port).unwrap();
                let is_trunk = self.topology.trunks.contains_key(&location.port);
                let vid = location.vid.filter(|_| is_trunk).map(|vid| (vid, location.inner_vid));
                let mac = IndividualMac::try_from(MacAddr::from_u64(entry.mac)).unwrap();
                Learned { owner: domain.owner().clone(), domain_vid, mac, port: location.port, vid }
            })
            .collect();
        learned.sort();
        learned
    }
}
