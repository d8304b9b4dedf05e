//! Fuzzes segmentation, merging and fragmentation, whose input is a virtio header and a frame from a container or a VM.

use rte_rs::offload::{Fragments, Leader, Segments, VIRTIO_HEADER_LEN};

use crate::Outcome;

/// Checks that the segments of an accepted frame carry its payload once, in order and unchanged.
pub fn offload(input: &[u8]) -> Outcome {
    let Some((header, frame)) = input.split_first_chunk::<VIRTIO_HEADER_LEN>() else {
        return Outcome::Refused;
    };
    fragment(frame, u16::from_ne_bytes([header[4], header[5]]).into());
    let mut frame = frame.to_vec();
    let Ok(segments) = Segments::of(*header, &mut frame) else { return Outcome::Refused };
    let mut finished = Vec::new();
    let mut joined = segments.parts(&frame, 0)[0].to_vec();
    for number in 0..segments.count() {
        let [head, payload] = segments.parts(&frame, number);
        let mut segment = [head, payload].concat();
        if segments.finish(&mut segment, number).is_err() {
            return Outcome::Refused;
        }
        assert!(segment.ends_with(payload));
        joined.extend_from_slice(payload);
        finished.push(segment);
    }
    assert_eq!(joined, frame);
    merge(&finished);
    merge(&[frame.clone(), frame]);
    Outcome::Read
}

/// Checks that the super-frame of the frames that are merged has as many segments, and for TCP the same ones.
fn merge(frames: &[Vec<u8>]) {
    let [first, following @ ..] = frames else { return };
    let source = first.get(6..12).and_then(|mac| mac.try_into().ok()).unwrap_or_default();
    let leader = Leader::of(first, source);
    let merged = leader.and_then(|leader| leader.merge(following.iter().map(Vec::as_slice)));
    let Some(merged) = merged else { return };
    let frames = &frames[..merged.count()];
    let Some((header, head)) = merged.header().split_first_chunk() else { panic!("no header") };
    let mut whole = head.to_vec();
    whole.extend(frames.iter().flat_map(|frame| &frame[merged.head_len()..]));
    let Ok(segments) = Segments::of(*header, &mut whole) else { panic!("malformed super-frame") };
    assert_eq!(segments.count(), frames.len());
    let is_udp = header[1] == 5;
    for (number, frame) in frames.iter().enumerate() {
        let mut segment = segments.parts(&whole, number).concat();
        assert!(segments.finish(&mut segment, number).is_ok());
        assert!(segment.len() == frame.len() && (is_udp || segment == *frame));
    }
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
