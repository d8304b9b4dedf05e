use super::*;
use crate::flow::{Order, Tagging};
use proptest::prelude::*;

const RINGS: &str = "[interfaces.a]\nkind = \"ring\"\n[interfaces.b]\nkind = \"ring\"\n";

fn parse(streams: &str) -> Result<Profile, ProfileError> {
    Profile::parse(&format!("{RINGS}{streams}"), Path::new("/run/generator"), "auto")
}

/// Returns the error for a stream `up` from `a` to `b` with these keys.
#[track_caller]
fn refusal(keys: &str) -> String {
    parse(&format!("[streams.up]\nfrom = \"a\"\nto = \"b\"\n{keys}\n")).unwrap_err().to_string()
}

#[test]
fn stream_needs_only_from_and_to() {
    let profile = parse("[streams.up]\nfrom = \"a\"\nto = \"b\"\n").unwrap();
    let [stream] = profile.streams.as_slice() else { panic!("{profile:?}") };
    assert_eq!((stream.from, stream.to), (0, 1));
    assert_eq!(stream.frame_lens, [64]);
    assert_eq!((stream.sends, stream.arrives), (Tagging::Untagged, Tagging::Untagged));
    assert_eq!(stream.rate, None);
}

#[test]
fn default_stream_macs_are_unchanged_since_release_0_1_0() {
    let numbers = |keys: fn(&str) -> String| {
        let text = format!(
            "interfaces.access = {{{}}}\ninterfaces.trunk = {{{}}}\n\
             streams.up = {{from = 'access', to = 'trunk'}}",
            keys("a"),
            keys("t")
        );
        let stream = &Profile::parse(&text, Path::new("/run/g"), "auto").unwrap().streams[0];
        [stream.source.first, stream.destination.first].map(|mac| mac.to_u64() >> 32)
    };
    assert_eq!(numbers(|_| "kind = 'ring'".to_owned()), [0x201, 0x203]);
    assert_eq!(numbers(|at| format!("kind = 'memif', socket = '/{at}'")), [0x201, 0x203]);
    let client = |at: &str| format!("kind = 'memif', role = 'client', socket = '/{at}'");
    assert_eq!(numbers(client), [0x202, 0x204]);
}

#[test]
fn every_key_of_a_stream_is_read() {
    let text = "[streams.up]\nfrom = \"b\"\nto = \"a\"\noctets = \"imix\"\nvlan = \"100-199\"\n\
        arrives = \"untagged\"\nsource = \"02:00:00:00:01:00\"\nstations = 1000\nsources = 500\n\
        order = \"random\"\nbroadcast = 0.01\nmalformed = 0.001\nrate = 1e6\n";
    let profile = parse(text).unwrap();
    let stream = &profile.streams[0];
    assert_eq!((stream.from, stream.to), (1, 0));
    assert_eq!(stream.frame_lens.len(), 12);
    assert_eq!((stream.sends.number(0), stream.sends.number(99)), (Some(100), Some(199)));
    assert_eq!(stream.arrives, Tagging::Untagged);
    assert_eq!((stream.source.count, stream.destination.count), (500, 1000));
    assert_eq!(stream.source.first.to_u64(), 0x0200_0000_0100);
    assert_eq!(stream.order, Order::Random);
    assert_eq!(stream.rate, Some(1e6));
}

#[test]
fn opposite_streams_use_same_macs_by_default() {
    let text = "[streams.up]\nfrom = \"a\"\nto = \"b\"\n[streams.down]\nfrom = \"b\"\nto = \"a\"\n";
    let profile = parse(text).unwrap();
    let [down, up] = profile.streams.as_slice() else { panic!("{profile:?}") };
    assert_eq!((up.source, up.destination), (down.destination, down.source));
}

#[test]
fn vlan_numbers_are_vnis_on_tunnel_interface() {
    let tunnel = "[tunnels.b]\nkind = \"gre\"\nlocal = \"192.0.2.2\"\nremote = \"192.0.2.1\"\n";
    let stream = "[streams.up]\nfrom = \"a\"\nto = \"b\"\nvlan = \"5-6\"\narrives = ";
    let profile = parse(&format!("{tunnel}{stream}\"70005-70006\"\n")).unwrap();
    let stream_up = &profile.streams[0];
    assert_eq!((stream_up.sends.number(1), stream_up.arrives.number(1)), (Some(6), Some(70_006)));
    assert_eq!(stream_up.arrives.tunnel().unwrap().kind, crate::tunnel::Kind::Gre);

    let refusal = |text: String| parse(&text).unwrap_err().to_string();
    let untagged = refusal(format!("{tunnel}{stream}\"untagged\"\n"));
    assert!(untagged.contains("\"untagged\" names no VNI; write a VNI from 1"), "{untagged}");
    let nowhere = refusal(tunnel.replace("tunnels.b", "tunnels.c") + stream + "5\n");
    assert!(nowhere.contains("tunnels.c: there is no interface \"c\""), "{nowhere}");
    let twice = refusal(tunnel.replace("2.1", "2.2") + stream + "5\n");
    assert!(twice.contains("tunnels.b.remote: 192.0.2.2 is the local address too"), "{twice}");
}

#[test]
fn invalid_tunnel_value_error_has_key_and_remedy() {
    let cases = [
        ("peers = 2", "tunnels.b.peers: 2 peers have no addresses; write first_peer"),
        ("peers = 0", "tunnels.b.peers: 0 peers from 192.0.2.2 on are not a valid range"),
        ("peers_per_vni = 2", "tunnels.b.peers_per_vni: 2 is not a valid part of 1 peers"),
        ("first_peer = '::1'", "tunnels.b.first_peer: ::1 and 192.0.2.2 are of different IP"),
        ("udp_checksum = 'on'", "tunnels.b.udp_checksum: \"on\" does not fit this tunnel; write"),
    ];
    for (keys, expected) in cases {
        let tunnel = "[tunnels.b]\nkind = 'vxlan'\nlocal = '192.0.2.2'\nremote = '192.0.2.1'";
        let message = refusal(&format!("{tunnel}\n{keys}"));
        assert!(message.contains(expected), "{keys}: {message}");
    }
}

#[test]
fn invalid_stream_value_error_has_key_and_remedy() {
    let cases = [
        ("vlan = 4095", "streams.up.vlan: 4095 names no VLAN; write a VID from 1 to 4094"),
        ("vlan = \"20-10\"", "streams.up.vlan: \"20-10\" names no VLAN"),
        ("vlan = 5\narrives = \"5-6\"", "streams.up.arrives: 2 VLANs arrive where 1 leave"),
        (
            "octets = 59",
            "streams.up.octets: 59 is not a valid frame length; write a length from 60 to",
        ),
        ("octets = [60, 1519]", "streams.up.octets: 1519 is not a valid frame length"),
        (
            "stations = 0",
            "streams.up.sources: 0 is not a valid number of stations; write a number from 1 to",
        ),
        ("destinations = 10000001", "streams.up.destinations: 10000001 is not a valid number"),
        ("source = \"01:00:00:00:00:01\"", "streams.up.source: 01:00:00:00:00:01 is not a unicast"),
        ("source = \"x\"", "streams.up.source: \"x\" is not a MAC address; write a unicast"),
        ("source = \"02:ff:ff:ff:ff:ff\"\nsources = 2", "start lower"),
        ("order = \"up\"", "streams.up.order: \"up\" is not a valid order; write \"incremental\","),
        ("broadcast = 2.0", "streams.up.broadcast: 2 is not a valid share; write a fraction"),
        ("payloads = -1.0", "streams.up.payloads: -1 is not a valid share"),
        ("rate = 0.0", "streams.up.rate: 0 is not a valid rate; write frames per second"),
        ("inner = \"ip\"", "streams.up.inner: \"ip\" is not a valid protocol; write"),
        ("also_to = \"a\"", "streams.up.also_to: interface \"a\" has not the same tunnels"),
        ("colour = 1", "streams.up: unknown field `colour`"),
    ];
    for (keys, expected) in cases {
        let message = refusal(keys);
        assert!(message.contains(expected), "{keys}: {message}");
    }
}

#[test]
fn unknown_interface_error_lists_known_ones() {
    let error = parse("[streams.up]\nfrom = \"a\"\nto = \"c\"\n").unwrap_err().to_string();
    assert_eq!(error, "streams.up.to: there is no interface \"c\"; write one of: a, b");
}

#[test]
fn invalid_interface_gets_node_file_error() {
    let text = "[interfaces.a]\nkind = \"rong\"\n[streams.up]\nfrom = \"a\"\nto = \"a\"\n";
    let error = Profile::parse(text, Path::new("/run/generator"), "auto").unwrap_err().to_string();
    assert_eq!(error, "interfaces.a: unknown kind \"rong\"; did you mean \"ring\"?");
}

#[test]
fn stream_flag_converts_to_profile_section() {
    let stream = section("stream", "", "up:from=a,to=b,vlan=100,rate=2.5,octets=imix").unwrap();
    let profile = parse(&stream).unwrap();
    assert_eq!(profile.streams[0].sends.number(0), Some(100));
    assert_eq!(profile.streams[0].rate, Some(2.5));
    assert_eq!(profile.streams[0].frame_lens.len(), 12);

    let error = section("stream", "up:from=a,to=b", "up").unwrap_err().to_string();
    assert!(error.contains("--stream \"up\" is not NAME:key=value"), "{error}");
}

proptest! {
    #[test]
    fn profile_parser_never_panics(text in "\\PC{0,80}", value in "[a-z0-9:=,.\\[\\]\"-]{0,40}") {
        let _ = parse(&text);
        let _ = section("stream", "", &value);
        let _ = parse(&format!("[streams.up]\nfrom = \"a\"\nto = \"b\"\nvlan = \"{text}\"\n"));
    }
}
