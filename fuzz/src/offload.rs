//! Fuzzes segmentation and fragmentation offload, whose input is a virtio header and a frame from a container or a VM.

use rte_rs::offload::{Fragments, Segments, VIRTIO_HEADER_LEN};

use crate::Outcome;

/// Checks that the segments of an accepted frame carry its payload once, in order and unchanged.
pub fn offload(input: &[u8]) -> Outcome {
    let Some((header, frame)) = input.split_first_chunk::<VIRTIO_HEADER_LEN>() else {
        return Outcome::Refused;
    };
    fragment(frame, u16::from_ne_bytes([header[4], header[5]]).into());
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

/// Checks that the fragments of an accepted datagram are as many as announced, and keep their payload.
fn fragment(frame: &[u8], size: usize) {
    let Ok(fragments) = Fragments::of(frame, frame.len(), size) else { return };
    let (head, payload) = frame.split_at(fragments.head_len());
    let gap = vec![0; fragments.gap()];
    let parts = payload.chunks(fragments.full_len() - head.len() - gap.len());
    assert_eq!(parts.len(), fragments.count());
    for (number, part) in parts.enumerate() {
        let mut bytes = [head, &gap, part].concat();
        assert!(fragments.finish(&mut bytes, number, 1).is_err() || bytes.ends_with(part));
    }
}
