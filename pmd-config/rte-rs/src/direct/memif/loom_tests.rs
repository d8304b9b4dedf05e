//! Loom tests of the direct memif server's ring cursor, against a minimal client.

use super::Cursor;
use crate::ring_index::model::{self, Ends, ModelRing, SLOTS};
use crate::ring_index::{MemifHeader as _, RingIndex as _};
use std::rc::Rc;
use std::sync::atomic::Ordering::{Acquire, Release};

/// Initial ring position, chosen so that it wraps around after the first frame.
const START: u16 = u16::MAX;

fn client_to_server(ring: &Rc<ModelRing>) -> Ends {
    let mut cursor = Cursor { ring: Rc::clone(ring), head: START, tail: START };
    let (ring, mut head) = (Rc::clone(ring), START);
    let client = move || {
        if head.wrapping_sub(ring.tail().load(Acquire)) < SLOTS {
            ring.write(head.into());
            head = head.wrapping_add(1);
            ring.head().store(head, Release);
        }
    };
    let server = move || {
        if cursor.ready(1) > 0 {
            cursor.ring.read(cursor.position(0).into());
            cursor.release(1);
        }
    };
    [Box::new(client), Box::new(server)]
}

#[test]
fn direct_memif_frames_pass_in_order_without_a_data_race() {
    model::check(START.into(), client_to_server);
}

#[test]
fn direct_memif_model_fails_with_any_relaxed_ordering() {
    model::check_weakened(START.into(), client_to_server);
}
