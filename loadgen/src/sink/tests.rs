use super::*;
use crate::flow::{MacRange, Order};
use crate::source::Source;
use crate::template::Patch;
use crate::tunnel::Kind;
use crate::vteps::Vteps;
use bridge_model::types::{MacAddr, VlanId, Vni};

const TAGGED: Tagging = Tagging::Tagged { first: VlanId::MIN, count: 2 };

/// A stream that is sent tagged on interface 0, and expected untagged on interface 1.
fn stream() -> Stream {
    let macs = MacRange { first: MacAddr::from_u64(0x0200_0000_0000), count: 1 };
    Stream {
        name: "up".to_owned(),
        from: 0,
        to: 1,
        also_to: None,
        inners: &[Inner::Raw],
        frame_lens: vec![64],
        sends: TAGGED,
        arrives: Tagging::Untagged,
        source: macs,
        destination: macs,
        order: Order::Incremental,
        broadcast: 0.0,
        malformed: 0.0,
        payloads: 1.0,
        verified: 1.0,
        rate: None,
    }
}

fn frame(tagging: Tagging, bytes: usize, sequence: u64) -> Vec<u8> {
    frame_with(Inner::Raw, tagging, bytes, sequence)
}

fn frame_with(inner: Inner, tagging: Tagging, bytes: usize, sequence: u64) -> Vec<u8> {
    let probe = Probe { run: 7, stream: 0, lane: 1, data_len: 0, sequence, stamp: 5 };
    let patch = Patch { destination: 2, source: 4, number: tagging.number(1), probe };
    Template::new(bytes, tagging, inner).to_frame(&patch)
}

/// Returns a sink's tally and its counts of corrupt and unrelated frames, after `frames` arrive at their interfaces.
fn count_frames(stream: &Stream, frames: &[(usize, Vec<u8>)]) -> (Tally, u64, u64) {
    let mut sink = Sink::new(std::slice::from_ref(stream), 7, 1_000_000).unwrap();
    for (port, frame) in frames {
        assert_eq!(sink.verify(*port, &[frame], 100), None);
    }
    (sink.tallies[0], sink.corrupt, sink.foreign)
}

#[test]
fn reordered_and_duplicate_frames_are_counted() {
    let frames = [0, 2, 1, 1].map(|sequence| (1, frame(Tagging::Untagged, 60, sequence)));
    let expected = Tally { received: 3, reordered: 1, duplicates: 1, ..Tally::default() };
    assert_eq!(count_frames(&stream(), &frames), (expected, 0, 0));
}

#[test]
fn wrong_port_or_vlan_is_not_counted_as_received() {
    let frames = [(0, frame(Tagging::Untagged, 60, 0)), (1, frame(TAGGED, 64, 0))];
    let expected = Tally { wrong_port: 1, wrong_vlan: 1, ..Tally::default() };
    assert_eq!(count_frames(&stream(), &frames), (expected, 0, 0));

    // A frame whose VID belongs to the stream, but differs from the VID it was sent with, also counts as `wrong_vlan`.
    let tagged = Stream { arrives: TAGGED, ..stream() };
    let mut other = frame(TAGGED, 64, 1);
    other[15] = 1;
    let expected = Tally { received: 1, wrong_vlan: 1, ..Tally::default() };
    assert_eq!(count_frames(&tagged, &[(1, frame(TAGGED, 64, 0)), (1, other)]), (expected, 0, 0));
}

fn tunnelled(by: Tunnel) -> Tagging {
    Tagging::Tunnelled { by, first: Vni::new(9).unwrap(), count: 2 }
}

#[test]
fn frame_counts_only_at_the_peer_of_its_destination() {
    let device = Tunnel::example(Kind::Vxlan);
    let peer = |index: u8| Vteps::one([198, 18, 0, index].into());
    // The second VNI has the peers 2 and 3. MAC 2 is behind the first of them, where a broadcast also counts.
    let our_vteps = Vteps { count: 4, per_vni: 2, ..peer(0) };
    let stream =
        Stream { arrives: tunnelled(Tunnel { our_vteps, ..device.reversed() }), ..stream() };
    let copies = |destination| {
        [0, 1, 2, 3].map(|index| {
            let probe = Probe { run: 7, stream: 0, lane: 1, data_len: 0, sequence: 0, stamp: 5 };
            let tagging = tunnelled(Tunnel { their_vteps: peer(index), ..device });
            let patch = Patch { destination, source: 4, number: tagging.number(1), probe };
            (1, Template::new(60, tagging, Inner::Ipv4).to_frame(&patch))
        })
    };
    let once = Tally { received: 1, ..Tally::default() };
    assert_eq!(count_frames(&stream, &copies(2)[2..3]), (once, 0, 0));
    assert_eq!(count_frames(&stream, &copies(2)), (Tally { wrong_peer: 3, ..once }, 0, 0));
    let flooded = Tally { replicas: 1, wrong_peer: 2, ..once };
    assert_eq!(count_frames(&stream, &copies(0xffff_ffff_ffff)), (flooded, 0, 0));
}

#[test]
fn wrong_udp_checksum_makes_frame_corrupt() {
    for kind in [Kind::Vxlan, Kind::Vxlan6] {
        let tagging = tunnelled(Tunnel { has_checksums: true, ..Tunnel::example(kind) });
        let mut frames =
            [0, 1].map(|sequence| (1, frame_with(Inner::Ipv6, tagging, 301, sequence)));
        frames[1].1[kind.headers_len() - 9] ^= 1;
        let stream = Stream { arrives: tagging.reversed(), ..stream() };
        assert_eq!(
            count_frames(&stream, &frames),
            (Tally { received: 1, ..Tally::default() }, 1, 0)
        );
    }
}

#[test]
fn frames_may_arrive_on_either_uplink() {
    let first = Tunnel::example(Kind::Vxlan);
    let second = Tunnel { peer: MacAddr::from_u64(0x0200_0000_0009), ..first };
    let also_to = Some((2, second.reversed()));
    let stream = Stream { arrives: tunnelled(first).reversed(), also_to, ..stream() };
    let frames = [(1, frame(tunnelled(first), 60, 0)), (2, frame(tunnelled(second), 60, 1))];
    assert_eq!(count_frames(&stream, &frames), (Tally { received: 2, ..Tally::default() }, 0, 0));
}

#[test]
fn batch_verification_matches_frame_by_frame() {
    let [vxlan, vxlan6] = [Kind::Vxlan, Kind::Vxlan6].map(|kind| tunnelled(Tunnel::example(kind)));
    for (tagging, len) in
        [(Tagging::Untagged, 60), (TAGGED, 64), (TAGGED, 140), (vxlan, 60), (vxlan6, 60)]
    {
        let stream = Stream { arrives: tagging.reversed(), ..stream() };
        let good = [0, 1, 2, 3, 3, 5, 6, 4, 2].map(|sequence| frame(tagging, len, sequence));
        for at in 0..=good[2].len() {
            let mut frames = good.clone();
            match frames[2].get_mut(at) {
                Some(byte) => *byte ^= 2,
                None => frames[2].push(0),
            }
            let mut sink = Sink::new(std::slice::from_ref(&stream), 7, 1_000_000).unwrap();
            sink.verify(1, &frames.each_ref().map(Vec::as_slice), 100);
            let singly = count_frames(&stream, &frames.map(|frame| (1, frame)));
            assert_eq!((sink.tallies[0], sink.corrupt, sink.foreign), singly, "{tagging:?} {at}");
        }
    }
}

#[test]
fn batches_outside_the_verified_share_are_checked_for_order_and_length() {
    let stream = Stream { verified: 0.5, ..stream() };
    let mut sink = Sink::new(&[stream], 7, 1_000_000).unwrap();
    let mut receive = |sequences: [u64; 3], damage: fn(&mut Vec<u8>)| {
        let mut frames = sequences.map(|at| frame_with(Inner::Ipv4, Tagging::Untagged, 100, at));
        damage(&mut frames[2]);
        sink.verify(1, &frames.each_ref().map(Vec::as_slice), 100);
        (sink.tallies[0].duplicates, sink.corrupt)
    };
    assert_eq!(receive([0, 1, 2], |frame| frame[0] ^= 2), (0, 0));
    assert_eq!(receive([3, 4, 5], |frame| frame[0] ^= 2), (0, 1));
    assert_eq!(receive([6, 7, 8], |frame| frame.truncate(99)), (0, 2));
    assert_eq!(receive([8, 9, 9], |_| ()), (1, 2));
}

#[test]
fn frame_length_is_verified_even_if_payload_is_not_written() {
    let stream = Stream { frame_lens: vec![500], payloads: 0.5, arrives: TAGGED, ..stream() };
    let mut frames = [(); 4].map(|()| vec![0xee; 500]);
    Source::new(&stream, 0, 7, 4, 1).fill(&mut frames.each_mut().map(Vec::as_mut_slice), 0);
    assert_eq!(
        frames.each_ref().map(|frame| frame.ends_with(&[0xee; 8])),
        [true, false, true, false]
    );
    frames[2].pop();
    frames[3][499] ^= 1;
    let (tally, corrupt, _) = count_frames(&stream, &frames.map(|frame| (1, frame)));
    assert_eq!((tally.received, corrupt), (2, 2));
}

#[test]
fn tunnelled_frame_is_verified_by_vni_and_contents() {
    for kind in [Kind::Vxlan, Kind::Gre] {
        let by = Tunnel::example(kind);
        let wrapped = |first| Tagging::Tunnelled { by, first: Vni::new(first).unwrap(), count: 2 };
        let arrives = wrapped(5000).reversed();
        let tunnelled = Stream { arrives, ..stream() };
        let whole = frame(wrapped(5000), 60, 0);
        let mut changed = whole.clone();
        *changed.last_mut().unwrap() ^= 1;
        let frames =
            [(1, whole), (1, frame(wrapped(5001), 60, 1)), (1, changed), (1, vec![0xff; 60])];
        let expected = Tally { received: 1, wrong_vlan: 1, ..Tally::default() };
        assert_eq!(count_frames(&tunnelled, &frames), (expected, 1, 1), "{kind:?}");
    }
}

#[test]
fn any_changed_byte_makes_frame_corrupt_or_unrecognized() {
    for inner in [Inner::Raw, Inner::Ipv4, Inner::Ipv6] {
        let whole = frame_with(inner, Tagging::Untagged, 100, 0);
        assert_eq!(count_frames(&stream(), &[(1, whole.clone())]).0.received, 1);
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            changed[at] ^= 0x10;
            let (tally, corrupt, foreign) = count_frames(&stream(), &[(1, changed)]);
            assert_eq!((tally, corrupt + foreign), (Tally::default(), 1), "{inner:?}, byte {at}");
        }
    }
}

#[test]
fn loop_probes_are_not_counted_as_corrupt() {
    let mut probe = frame(Tagging::Untagged, 100, 0);
    probe[..6].copy_from_slice(&PROBE.octets());
    probe[30] ^= 1;
    assert_eq!(count_frames(&stream(), &[(1, probe)]), (Tally::default(), 0, 1));
}

#[test]
fn padding_is_accepted_only_in_minimum_length_frames() {
    // Removing the tag from a 60-byte frame leaves 56 bytes, which Ethernet pads.
    let mut short = frame(TAGGED, 60, 0);
    short.drain(12..16);
    short.resize(60, 0);
    assert_eq!(count_frames(&stream(), &[(1, short)]).0.received, 1);

    let mut long = frame(Tagging::Untagged, 60, 0);
    long.push(0);
    assert_eq!(count_frames(&stream(), &[(1, long)]).1, 1);
}

#[test]
fn frames_of_earlier_run_are_ignored_and_unrelated_ones_counted() {
    let mut sink = Sink::new(&[stream()], 8, 1_000_000).unwrap();
    let _ = sink.verify(1, &[&frame(Tagging::Untagged, 60, 0)], 100);
    assert_eq!((sink.tallies[0], sink.corrupt, sink.foreign), (Tally::default(), 0, 0));
    for bytes in [&[][..], &[0; 13], &[0xff; 60]] {
        let _ = sink.verify(1, &[bytes], 100);
    }
    assert_eq!(sink.foreign, 3);
}
