//! Tests of BFD control packets (RFC 5880 section 4.1) and the discard rules of section 6.8.6.

use proptest::prelude::*;
use proptest::sample::select;
use wire::bfd::{Control, Diagnostic, PathProbe, PathTrailer, State, Trailer};

use crate::support::hex;

/// A packet as bfdd sends it: up, poll, multiplier 3, 300 ms in both directions, echo 50 ms.
const UP: &str = "20 e0 03 18 00000001 00000002 000493e0 000493e0 0000c350";

fn up() -> Control {
    Control {
        diagnostic: Diagnostic::NONE,
        state: State::Up,
        poll: true,
        is_final: false,
        control_plane_independent: false,
        demand: false,
        detect_multiplier: 3,
        my_discriminator: 1,
        your_discriminator: 2,
        desired_min_tx_us: 300_000,
        required_min_rx_us: 300_000,
        required_min_echo_rx_us: 50_000,
    }
}

#[test]
fn control_packet_matches_rfc_5880_layout() {
    assert_eq!(Control::parse(&hex(UP)), Some(up()));
    assert_eq!(up().build(), hex(UP));
    let flags = |byte: u8| {
        let mut bytes = hex(UP);
        bytes[1] = byte;
        Control::parse(&bytes)
    };
    assert!(flags(0xd0).is_some_and(|p| p.is_final && !p.poll));
    assert!(flags(0xc8).is_some_and(|p| p.control_plane_independent));
    assert!(flags(0xc2).is_some_and(|p| p.demand));
    assert_eq!(flags(0x00).map(|p| p.state), Some(State::AdminDown));
    assert_eq!(flags(0x40).map(|p| p.state), Some(State::Down));
    assert_eq!(flags(0x80).map(|p| p.state), Some(State::Init));
    // Bytes after the packet are ignored.
    let longer = [hex(UP), vec![0xff; 4]].concat();
    assert_eq!(Control::parse(&longer), Some(up()));
}

#[test]
fn rfc_5880_6_8_6_invalid_packets_are_discarded() {
    let discarded: [(&[(usize, u8)], &str); 9] = [
        (&[(0, 0x00)], "version 0"),
        (&[(0, 0x40)], "version 2"),
        (&[(3, 23)], "a length too short"),
        (&[(3, 25)], "a length beyond the datagram"),
        (&[(2, 0)], "multiplier 0"),
        (&[(1, 0xc1)], "flag M"),
        (&[(1, 0xc4)], "authentication, which is not in use"),
        (&[(7, 0)], "no discriminator of its own"),
        (&[(11, 0)], "up without having heard us"),
    ];
    for (changes, why) in discarded {
        let mut bytes = hex(UP);
        for (at, value) in changes {
            bytes[*at] = *value;
        }
        assert_eq!(Control::parse(&bytes), None, "{why}");
    }
    for end in 0..24 {
        assert_eq!(Control::parse(&hex(UP)[..end]), None, "cut to {end}");
    }
    // `your_discriminator` may be 0 in the states `AdminDown` and `Down`, but not in `Init`.
    for (flags, accepted) in [(0x00, true), (0x40, true), (0x80, false)] {
        let mut bytes = hex(UP);
        bytes[1] = flags;
        bytes[8..12].fill(0);
        assert_eq!(Control::parse(&bytes).is_some(), accepted, "{flags:#x}");
    }
}

fn control() -> impl Strategy<Value = Control> {
    let state = select(vec![State::AdminDown, State::Down, State::Init, State::Up]);
    let numbers = (1..=u32::MAX, 1..=u32::MAX, any::<u32>(), any::<u32>(), any::<u32>());
    let flags = any::<(bool, bool, bool, bool)>();
    (state, 0..32_u8, 1..=u8::MAX, numbers, flags).prop_map(
        |(state, diagnostic, multiplier, (my, your, tx, rx, echo), (p, f, c, d))| Control {
            diagnostic: Diagnostic(diagnostic),
            state,
            poll: p,
            is_final: f,
            control_plane_independent: c,
            demand: d,
            detect_multiplier: multiplier,
            my_discriminator: my,
            your_discriminator: your,
            desired_min_tx_us: tx,
            required_min_rx_us: rx,
            required_min_echo_rx_us: echo,
        },
    )
}

proptest! {
    #[test]
    fn control_packet_round_trips(packet in control()) {
        prop_assert_eq!(packet.build().len(), 24);
        prop_assert_eq!(Control::parse(&packet.build()), Some(packet));
    }

    #[test]
    fn any_accepted_bfd_packet_serializes_to_the_same_bytes(
        bytes in prop::collection::vec(any::<u8>(), 0..40),
        version in any::<bool>(),
    ) {
        let mut bytes = bytes;
        if version && bytes.len() > 3 {
            bytes[0] = bytes[0] & 0x1f | 0x20;
            bytes[3] = 24;
        }
        if let Some(packet) = Control::parse(&bytes)
            && bytes[3] == 24
        {
            prop_assert_eq!(&packet.build()[..], &bytes[..24]);
        }
    }
}

#[test]
fn path_trailer_is_read_with_or_without_a_revision_before_it() {
    let paths = PathTrailer { probe: Some(PathProbe { path: 7, round: 9 }), heard: vec![0, 5] };
    assert_eq!(paths.build(), hex("534c7061 07 02 00000009 00000000 00000005"));
    for revision in [None, Some(Trailer { cluster: [1; 16], revision: 2 })] {
        let mut payload = hex(UP);
        payload.extend(revision.into_iter().flat_map(Trailer::build));
        payload.extend(paths.build());
        assert_eq!(Control::parse(&payload), Some(up()));
        assert_eq!(Trailer::parse(&payload), revision);
        assert_eq!(PathTrailer::parse(&payload).as_ref(), Some(&paths));
        assert_eq!(PathTrailer::parse(&payload[..payload.len() - 1]), None);
    }
}

#[test]
fn path_trailer_with_more_than_eight_paths_is_ignored() {
    for (path, count, is_valid) in [(7, 8, true), (8, 8, false), (7, 9, false)] {
        let paths =
            PathTrailer { probe: Some(PathProbe { path, round: 1 }), heard: vec![1; count] };
        assert_eq!(PathTrailer::parse(&[hex(UP), paths.build()].concat()).is_some(), is_valid);
    }
}
