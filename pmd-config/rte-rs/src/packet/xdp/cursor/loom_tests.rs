//! Loom tests of the XDP cursor. The cursor also stands in for the kernel's end, which uses the same memory orderings
//! (`net/xdp/xsk_queue.h`).

use super::Cursor;
use crate::ring_index::model::{self, Ends, Index, ModelRing, SLOTS};
use std::rc::Rc;

/// Initial value of the ring indexes, chosen so that they wrap around after the first entry.
const START: u32 = u32::MAX;

fn cursor(ring: &ModelRing) -> Cursor<'_, Index> {
    let [producer, consumer] = &ring.indexes;
    Cursor { producer, consumer }
}

fn produce(ring: &ModelRing, count: usize) {
    cursor(ring).produce(0..count, |index, _| ring.write(index));
}

fn consume(ring: &ModelRing, most: usize) -> usize {
    let mut count = 0;
    cursor(ring).consume(most, |index| {
        ring.read(index);
        count += 1;
    });
    count
}

/// A receive ring, whose producer is the kernel and checks for room.
fn receive_ring(ring: &Rc<ModelRing>) -> Ends {
    let (theirs, ours) = (Rc::clone(ring), Rc::clone(ring));
    let kernel = move || {
        if cursor(&theirs).waiting() < SLOTS.into() {
            produce(&theirs, 1);
        }
    };
    let receiver = move || {
        consume(&ours, usize::MAX);
    };
    [Box::new(kernel), Box::new(receiver)]
}

/// A transmit ring, whose producer checks only for a free chunk, and the completion ring that returns the chunks.
fn transmit_and_completion_rings(ring: &Rc<ModelRing>) -> Ends {
    let (to_send, completed) = (Rc::clone(ring), Rc::new(ModelRing::new(START)));
    let theirs = (Rc::clone(&to_send), Rc::clone(&completed));
    let mut free = usize::from(SLOTS);
    let sender = move || {
        if free == 0 {
            free = consume(&completed, usize::MAX);
        }
        if free > 0 {
            produce(&to_send, 1);
            free -= 1;
        }
    };
    let kernel = move || {
        if consume(&theirs.0, 1) > 0 {
            produce(&theirs.1, 1);
        }
    };
    [Box::new(sender), Box::new(kernel)]
}

#[test]
fn xdp_entries_pass_in_order_without_a_data_race() {
    model::check(START, receive_ring);
}

#[test]
fn xdp_transmit_ring_has_room_for_every_completed_chunk() {
    model::check(START, transmit_and_completion_rings);
}

#[test]
fn xdp_model_fails_with_any_relaxed_ordering() {
    model::check_weakened(START, receive_ring);
}
