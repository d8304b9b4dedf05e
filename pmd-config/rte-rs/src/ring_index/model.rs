//! A two-slot model ring for the cursors' loom tests, which explore the interleavings of the ring's two ends.
//!
//! The slots are not atomic, so loom reports a data race unless the indexes order each slot access after the other
//! end's access.

use super::{MemifHeader, RingIndex};
use loom::cell::Cell;
use loom::sync::atomic::AtomicU32;
use std::rc::Rc;
use std::sync::atomic::Ordering::{self, Relaxed};

pub(crate) const SLOTS: u16 = 2;
/// Number of times that each end polls the ring: enough to reuse a slot.
const POLLS: u16 = SLOTS + 1;

/// One closure for each end of a ring. Each call polls the ring once without blocking.
pub(crate) type Ends = [Box<dyn FnMut()>; 2];

/// An access to an index whose ordering is replaced by `Relaxed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Weakened {
    Load,
    Store,
}

pub(crate) struct Index {
    value: AtomicU32,
    weakened: Option<Weakened>,
}

impl<T: Into<u32> + TryFrom<u32>> RingIndex<T> for Index {
    fn load(&self, order: Ordering) -> T {
        let order = if self.weakened == Some(Weakened::Load) { Relaxed } else { order };
        self.value.load(order).try_into().ok().unwrap()
    }

    fn store(&self, value: T, order: Ordering) {
        let order = if self.weakened == Some(Weakened::Store) { Relaxed } else { order };
        self.value.store(value.into(), order);
    }
}

pub(crate) struct ModelRing {
    /// memif's head and tail, or XDP's producer and consumer.
    pub(crate) indexes: [Index; 2],
    /// A full slot holds the position at which it was written.
    slots: [Cell<Option<u32>>; SLOTS as usize],
    /// Number of frames read. It is a plain `Cell` that loom does not track, so it adds no synchronization.
    delivered: std::cell::Cell<u16>,
}

impl ModelRing {
    /// Creates an empty ring with both indexes at `start`.
    pub(crate) fn new(start: u32) -> Self {
        Self {
            indexes: std::array::from_fn(|_| Index {
                value: AtomicU32::new(start),
                weakened: None,
            }),
            slots: std::array::from_fn(|_| Cell::new(None)),
            delivered: std::cell::Cell::new(0),
        }
    }

    fn slot(&self, position: u32) -> &Cell<Option<u32>> {
        &self.slots[position as usize % self.slots.len()]
    }

    pub(crate) fn write(&self, position: u32) {
        assert_eq!(self.slot(position).replace(Some(position)), None, "an unread frame is lost");
    }

    pub(crate) fn read(&self, position: u32) {
        assert_eq!(self.slot(position).take(), Some(position), "the slot lacks its frame");
        self.delivered.set(self.delivered.get() + 1);
    }
}

impl MemifHeader for Rc<ModelRing> {
    type Index = Index;

    fn head(&self) -> &Index {
        &self.indexes[0]
    }

    fn tail(&self) -> &Index {
        &self.indexes[1]
    }

    fn slots(&self) -> u16 {
        SLOTS
    }

    fn notify(&self) {}
}

fn explore(start: u32, ends: fn(&Rc<ModelRing>) -> Ends, weakened: [Option<Weakened>; 2]) {
    let mut builder = loom::model::Builder::new();
    // Reusing a slot while both ends run takes two preemptions.
    builder.preemption_bound = Some(3);
    builder.check(move || {
        let mut ring = ModelRing::new(start);
        [ring.indexes[0].weakened, ring.indexes[1].weakened] = weakened;
        let ring = Rc::new(ring);
        let [mut first, mut second] = ends(&ring);
        let thread = loom::thread::spawn(move || {
            (0..POLLS).for_each(|_| second());
            second
        });
        (0..POLLS).for_each(|_| first());
        let mut second = thread.join().unwrap();

        // Check that the ring still delivers frames after this interleaving.
        let before = ring.delivered.get();
        for _ in 0..2 {
            first();
            second();
        }
        assert!(ring.delivered.get() > before, "the ring is stuck");
    });
}

/// Checks that the ends pass frames in order and without a data race, on a ring whose indexes begin at `start`.
pub(crate) fn check(start: u32, ends: fn(&Rc<ModelRing>) -> Ends) {
    explore(start, ends, [None; 2]);
}

/// Checks the model itself: loom must find a data race if the loads or the stores of either index are relaxed.
pub(crate) fn check_weakened(start: u32, ends: fn(&Rc<ModelRing>) -> Ends) {
    for access in [Some(Weakened::Load), Some(Weakened::Store)] {
        for weakened in [[access, None], [None, access]] {
            let outcome = std::panic::catch_unwind(|| explore(start, ends, weakened));
            let message = outcome.err().and_then(|panic| panic.downcast::<String>().ok());
            let message = message.unwrap_or_default();
            assert!(message.contains("Causality violation"), "a relaxed access passed: {message}");
        }
    }
}
