use super::*;
use crate::flow::{Order, Stations};
use crate::source::Source;
use crate::template::Patch;
use crate::tunnel::Kind;
use bridge_model::types::{MacAddr, VlanId, Vni};

const TAGGED: Tagging = Tagging::Tagged { first: VlanId::MIN, count: 2 };

/// Tagged from interface 0 to 1, where it should arrive without tag.
fn stream() -> Stream {
    let stations = Stations { first: MacAddr::from_u64(0x0200_0000_0000), count: 1 };
    Stream {
        name: "up".to_owned(),
        from: 0,
        to: 1,
        octets: vec![64],
        sends: TAGGED,
        arrives: Tagging::Untagged,
        source: stations,
        destination: stations,
        order: Order::Incremental,
        broadcast: 0.0,
        malformed: 0.0,
        payloads: 1.0,
        rate: None,
    }
}

fn frame(tagging: Tagging, octets: usize, sequence: u64) -> Vec<u8> {
    let probe = Probe { run: 7, stream: 0, lane: 1, octets: 0, sequence, stamp: 5 };
    let patch = Patch { destination: 2, source: 4, number: tagging.number(1), probe };
    Template::new(octets, tagging).octets_of(&patch)
}

/// What a sink counts when these frames arrive at these interfaces.
fn judged(stream: &Stream, frames: &[(usize, Vec<u8>)]) -> (Tally, u64, u64) {
    let mut sink = Sink::new(std::slice::from_ref(stream), 7, 1_000_000).unwrap();
    for (port, frame) in frames {
        assert_eq!(sink.judge(*port, &[frame], 100), None);
    }
    (sink.tallies[0], sink.corrupt, sink.foreign)
}

#[test]
fn a_frame_counts_once_where_it_should_arrive() {
    let frames = [0, 2, 1, 1].map(|sequence| (1, frame(Tagging::Untagged, 60, sequence)));
    let expected = Tally { received: 3, reordered: 1, duplicates: 1, ..Tally::default() };
    assert_eq!(judged(&stream(), &frames), (expected, 0, 0));
}

#[test]
fn a_frame_at_another_interface_or_with_another_tag_does_not_count_as_received() {
    let frames = [(0, frame(Tagging::Untagged, 60, 0)), (1, frame(TAGGED, 64, 0))];
    let expected = Tally { wrong_port: 1, wrong_vlan: 1, ..Tally::default() };
    assert_eq!(judged(&stream(), &frames), (expected, 0, 0));

    // Each VLAN has its own VID.
    let tagged = Stream { arrives: TAGGED, ..stream() };
    let mut other = frame(TAGGED, 64, 1);
    other[15] = 1;
    let expected = Tally { received: 1, wrong_vlan: 1, ..Tally::default() };
    assert_eq!(judged(&tagged, &[(1, frame(TAGGED, 64, 0)), (1, other)]), (expected, 0, 0));
}

fn tunnel() -> Tunnel {
    Tunnel {
        kind: Kind::Vxlan,
        ours: [192, 0, 2, 1].into(),
        theirs: [192, 0, 2, 2].into(),
        mac: MacAddr::from_u64(0x0200_0000_0001),
        peer: MacAddr::from_u64(0x0200_0000_0002),
    }
}

#[test]
fn a_batch_is_judged_like_its_frames_one_by_one() {
    let vxlan = Tagging::Tunnelled { by: tunnel(), first: Vni::new(9).unwrap(), count: 2 };
    for (tagging, len) in [(Tagging::Untagged, 60), (TAGGED, 64), (TAGGED, 140), (vxlan, 60)] {
        let stream = Stream { arrives: tagging.reversed(), ..stream() };
        let good = [0, 1, 2, 3, 3, 5, 6, 4, 2].map(|sequence| frame(tagging, len, sequence));
        for at in 0..=good[2].len() {
            let mut frames = good.clone();
            match frames[2].get_mut(at) {
                Some(byte) => *byte ^= 2,
                None => frames[2].push(0),
            }
            let mut sink = Sink::new(std::slice::from_ref(&stream), 7, 1_000_000).unwrap();
            sink.judge(1, &frames.each_ref().map(Vec::as_slice), 100);
            let singly = judged(&stream, &frames.map(|frame| (1, frame)));
            assert_eq!((sink.tallies[0], sink.corrupt, sink.foreign), singly, "{tagging:?} {at}");
        }
    }
}

#[test]
fn a_frame_without_its_payload_is_still_held_to_its_length() {
    let stream = Stream { octets: vec![500], payloads: 0.5, arrives: TAGGED, ..stream() };
    let mut frames = [(); 4].map(|()| vec![0xee; 500]);
    Source::new(&stream, 0, 7, 4, 1).fill(&mut frames.each_mut().map(Vec::as_mut_slice), 0);
    assert_eq!(
        frames.each_ref().map(|frame| frame.ends_with(&[0xee; 8])),
        [true, false, true, false]
    );
    frames[2].pop();
    frames[3][499] ^= 1;
    let (tally, corrupt, _) = judged(&stream, &frames.map(|frame| (1, frame)));
    assert_eq!((tally.received, corrupt), (2, 2));
}

#[test]
fn a_frame_in_a_tunnel_is_judged_by_its_vni_and_everything_inside() {
    for kind in [Kind::Vxlan, Kind::Gre] {
        let by = Tunnel { kind, ..tunnel() };
        let wrapped = |first| Tagging::Tunnelled { by, first: Vni::new(first).unwrap(), count: 2 };
        let arrives = wrapped(5000).reversed();
        let tunnelled = Stream { arrives, ..stream() };
        let whole = frame(wrapped(5000), 60, 0);
        let mut changed = whole.clone();
        *changed.last_mut().unwrap() ^= 1;
        let frames =
            [(1, whole), (1, frame(wrapped(5001), 60, 1)), (1, changed), (1, vec![0xff; 60])];
        let expected = Tally { received: 1, wrong_vlan: 1, ..Tally::default() };
        assert_eq!(judged(&tunnelled, &frames), (expected, 1, 1), "{kind:?}");
    }
}

#[test]
fn any_changed_octet_makes_a_frame_corrupt_or_somebody_elses() {
    let whole = frame(Tagging::Untagged, 100, 0);
    for at in 0..whole.len() {
        let mut changed = whole.clone();
        changed[at] ^= 0x10;
        let (tally, corrupt, foreign) = judged(&stream(), &[(1, changed)]);
        assert_eq!((tally, corrupt + foreign), (Tally::default(), 1), "octet {at}");
    }
}

#[test]
fn probes_for_loops_are_somebody_elses() {
    let mut probe = frame(Tagging::Untagged, 100, 0);
    probe[..6].copy_from_slice(&PROBE.octets());
    probe[30] ^= 1;
    assert_eq!(judged(&stream(), &[(1, probe)]), (Tally::default(), 0, 1));
}

#[test]
fn padding_is_right_in_the_shortest_frame_only() {
    // A tag taken off a frame of 60 octets leaves 56, which Ethernet pads.
    let mut short = frame(TAGGED, 60, 0);
    short.drain(12..16);
    short.resize(60, 0);
    assert_eq!(judged(&stream(), &[(1, short)]).0.received, 1);

    let mut long = frame(Tagging::Untagged, 60, 0);
    long.push(0);
    assert_eq!(judged(&stream(), &[(1, long)]).1, 1);
}

#[test]
fn frames_of_an_earlier_run_are_not_counted_and_others_are_foreign() {
    let mut sink = Sink::new(&[stream()], 8, 1_000_000).unwrap();
    let _ = sink.judge(1, &[&frame(Tagging::Untagged, 60, 0)], 100);
    assert_eq!((sink.tallies[0], sink.corrupt, sink.foreign), (Tally::default(), 0, 0));
    for octets in [&[][..], &[0; 13], &[0xff; 60]] {
        let _ = sink.judge(1, &[octets], 100);
    }
    assert_eq!(sink.foreign, 3);
}
