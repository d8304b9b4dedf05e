//! Fuzzes segmentation offload on packet sockets, whose input is a virtio header and a frame from a container.

use rte_rs::offload::{Segments, VIRTIO_HEADER_LEN};

use crate::Outcome;

/// Checks that the segments of an accepted frame carry its payload once, in order and unchanged.
pub fn offload(input: &[u8]) -> Outcome {
    let Some((header, frame)) = input.split_first_chunk::<VIRTIO_HEADER_LEN>() else {
        return Outcome::Refused;
    };
    let mut frame = frame.to_vec();
    let Ok(segments) = Segments::of(*header, &mut frame) else { return Outcome::Refused };
    let mut joined = segments.parts(&frame, 0)[0].to_vec();
    for number in 0..segments.count() {
        let [head, payload] = segments.parts(&frame, number);
        let mut segment = [head, payload].concat();
        if segments.finish(&mut segment, number).is_err() {
            return Outcome::Refused;
        }
        assert!(segment.ends_with(payload));
        joined.extend_from_slice(payload);
    }
    assert_eq!(joined, frame);
    Outcome::Read
}
