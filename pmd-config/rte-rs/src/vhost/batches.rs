//! Groups a burst by the VM's ring. Each call of the library locks a ring, fences and may signal the VM, so a burst of
//! mixed flows should cost one call for each ring.

use crate::queue::BURST;
use arrayvec::ArrayVec;

/// A `u64` has one bit for each position in a burst.
const _: () = assert!(BURST <= u64::BITS as usize);

/// Iterates over the positions of the set bits, in ascending order.
#[inline]
fn positions(mut bits: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let position = (bits != 0).then_some(bits.trailing_zeros() as usize);
        bits &= bits.wrapping_sub(1);
        position
    })
}

/// Calls `send` once for each ring in `rings`, with that ring's frames in their order. `send` returns how many it took
/// from the front. Returns a bit for the position of each frame that was taken.
#[inline]
pub(super) fn send_by_ring<F: Copy>(
    rings: &[u16],
    frames: &[F],
    mut send: impl FnMut(u16, &[F]) -> usize,
) -> u64 {
    let count = rings.len().min(frames.len()).min(BURST);
    let mut left = (0..count).fold(0_u64, |bits, at| bits | (1 << at));
    let mut taken = 0;
    while let Some(first) = positions(left).next() {
        let ring = rings[first];
        let (mut batch, mut members) = (ArrayVec::<F, BURST>::new(), 0);
        for at in positions(left).filter(|at| rings[*at] == ring) {
            batch.push(frames[at]);
            members |= 1 << at;
        }
        left &= !members;
        for at in positions(members).take(send(ring, &batch)) {
            taken |= 1 << at;
        }
    }
    taken
}

/// Moves the items whose bit is set in `taken` to the front. Both groups keep their order.
#[inline]
pub(super) fn move_to_front<T>(items: &mut [T], taken: u64) {
    if taken.trailing_ones() == taken.count_ones() {
        return;
    }
    for (front, at) in positions(taken).enumerate() {
        if let Some(passed) = items.get_mut(front..=at) {
            passed.rotate_right(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_of_mixed_flows_takes_one_call_for_each_ring() {
        let frames: Vec<u16> = (0..64).collect();
        let rings: Vec<u16> = frames.iter().map(|frame| frame % 4).collect();
        let mut calls = Vec::new();
        let taken = send_by_ring(&rings, &frames, |ring, batch| {
            calls.push((ring, batch.to_vec()));
            batch.len()
        });
        let of_ring = |ring: u16| (ring, (ring..64).step_by(4).collect::<Vec<_>>());
        assert_eq!((taken, calls), (u64::MAX, (0..4).map(of_ring).collect()));
    }

    #[test]
    fn frames_that_a_full_ring_refuses_stay_behind_in_order() {
        let mut frames = *b"aAbBcC";
        let room = |ring, batch: &[u8]| if ring == 7 { 1 } else { batch.len() };
        let taken = send_by_ring(&[7, 2, 7, 2, 7, 2], &frames, room);
        move_to_front(&mut frames, taken);
        assert_eq!((taken.count_ones(), &frames), (4, b"aABCbc"));
    }
}
