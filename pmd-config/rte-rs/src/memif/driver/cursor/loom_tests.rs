//! A client's and a server's cursor on one ring, under loom.

use super::{Cursor, Position, QueueStats};
use crate::devargs::Role;
use crate::ring_index::model::{self, Ends, ModelRing, SLOTS};
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;

/// Initial ring position, chosen so that it wraps around after the first frame.
const START: u16 = u16::MAX;

/// Returns a cursor, and the number of slots that its side owns at the start.
fn cursor(ring: &Rc<ModelRing>, role: Role) -> (Cursor<Rc<ModelRing>>, u16) {
    let start = Position(START.into());
    let cursor =
        Cursor { next: start, theirs: start, ours: start, ..Cursor::new(Rc::clone(ring), role) };
    (cursor, if role == Role::Client { SLOTS } else { 0 })
}

fn sender(ring: &Rc<ModelRing>, role: Role) -> Box<dyn FnMut()> {
    let ((mut cursor, lead), stats) = (cursor(ring, role), QueueStats::default());
    Box::new(move || {
        if cursor.usable(lead, 1, &stats) > 0 {
            cursor.ring.write(cursor.next.get().into());
            cursor.next.advance(1);
        }
        cursor.send();
        assert!(!stats.is_broken.load(Relaxed));
    })
}

fn receiver(ring: &Rc<ModelRing>, role: Role) -> Box<dyn FnMut()> {
    let ((mut cursor, lead), stats) = (cursor(ring, role), QueueStats::default());
    cursor.publish(START.wrapping_add(lead));
    Box::new(move || {
        if cursor.usable(0, 1, &stats) > 0 {
            cursor.ring.read(cursor.next.get().into());
            cursor.next.advance(1);
            cursor.publish(cursor.next.get().wrapping_add(lead));
        }
        assert!(!stats.is_broken.load(Relaxed));
    })
}

fn client_to_server(ring: &Rc<ModelRing>) -> Ends {
    [sender(ring, Role::Client), receiver(ring, Role::Server)]
}

fn server_to_client(ring: &Rc<ModelRing>) -> Ends {
    [sender(ring, Role::Server), receiver(ring, Role::Client)]
}

#[test]
fn memif_frames_pass_in_order_without_a_data_race() {
    model::check(START.into(), client_to_server);
    model::check(START.into(), server_to_client);
}

#[test]
fn memif_model_fails_with_any_relaxed_ordering() {
    model::check_weakened(START.into(), client_to_server);
    model::check_weakened(START.into(), server_to_client);
}
