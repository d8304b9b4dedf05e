//! BFD tests, packet by packet: the state table and discard rules of RFC 5880 section 6.8.6, polls, and the additions
//! of RFC 5881 and RFC 5883. Host 1 is a real machine; host 2's packets are scripted.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::UnderlayTable;
use bridge_model::types::{MacAddr, UnderlayId};
use protocols::underlay::BfdView;
use wire::bfd::{Control, Diagnostic, State};
use wire::ethernet;
use wire::ip::{Datagram, Header, Packet};
use wire::neighbor::Arp;

use super::bfd::{bfd, control, controls};
use super::world::{MS, S, World, before, ip, mac, pair, peer, table as tables, watched};

/// Test fixture: host 1, host 2's address, and the BFD packet that host 2 sends unless a test changes it.
struct Scene {
    world: World,
    table: UnderlayTable,
    peer_packet: Control,
    port: u16,
    ttl: u8,
    source: IpAddr,
    has_checksum: bool,
}

const THEIRS: u32 = 0x0b0b_0b0b;

fn scene_of(table: UnderlayTable, timers: (u64, u8)) -> Scene {
    let mut table = table;
    table.peers[0] = watched(table.peers[0].clone(), timers.0, timers.1);
    let mut world = World::new();
    world.host(&table, &[0]);
    let source = table.peers[0].remote;
    let peer_packet = Control {
        diagnostic: Diagnostic::NONE,
        state: State::Down,
        poll: false,
        is_final: false,
        control_plane_independent: false,
        demand: false,
        detect_multiplier: 3,
        my_discriminator: THEIRS,
        your_discriminator: 0,
        desired_min_tx_us: 100_000,
        required_min_rx_us: 100_000,
        required_min_echo_rx_us: 0,
    };
    let mut scene =
        Scene { world, table, peer_packet, port: 3784, ttl: 255, source, has_checksum: true };
    scene.resolve();
    scene
}

fn scene() -> Scene {
    let [table, _] = pair(4, None);
    scene_of(table, (100, 3))
}

impl Scene {
    /// Delivers an ARP reply from the next hop.
    fn resolve(&mut self) {
        let (IpAddr::V4(target), IpAddr::V4(sender)) =
            (self.table.peers[0].local, self.table.peers[0].paths[0].next_hop)
        else {
            return;
        };
        let ours = self.table.links[0].mac;
        let arp = Arp { operation: 2, sender_mac: mac(0x20), sender, target_mac: ours, target };
        self.world.inject(0, 0, &arp.frame(ours, mac(0x20)));
    }

    fn frame(&self, payload: &[u8]) -> Vec<u8> {
        let ends = (self.source, self.table.peers[0].local);
        let ports = (49_200, self.port);
        let datagram = Datagram::build(ends, ports, payload, self.has_checksum).unwrap();
        let packet = Header::new(ends.0, ends.1, 17, self.ttl).packet(&datagram).unwrap();
        let ether_type = if ends.0.is_ipv4() { 0x0800 } else { 0x86dd };
        ethernet::build(self.table.links[0].mac, mac(0x20), &[], ether_type, &packet)
    }

    /// Delivers host 2's packet, and returns the packets that host 1 sends in response.
    fn receive(&mut self) -> Vec<Control> {
        let frame = self.frame(&self.peer_packet.build());
        let sent = self.world.answers(0, |world| world.inject(0, 0, &frame));
        sent.iter().filter_map(|frame| control(frame)).collect()
    }

    /// Delivers a packet from host 2 with this state.
    fn receive_state(&mut self, state: State) -> Vec<Control> {
        self.peer_packet.state = state;
        if matches!(state, State::Init | State::Up) {
            self.peer_packet.your_discriminator = self.view().local_discriminator;
        }
        self.receive()
    }

    /// Returns host 1's next periodic packet. Meanwhile host 2 sends every 50 ms to keep the session up.
    fn next(&mut self) -> Control {
        self.world.clear();
        for _ in 0..100 {
            self.world.run(50 * MS);
            self.receive();
            let sent = controls(&self.world, 0);
            if let Some((_, control)) = sent.into_iter().find(|(_, control)| !control.is_final) {
                return control;
            }
        }
        panic!("nothing was sent");
    }

    fn view(&self) -> BfdView {
        bfd(&self.world, 0)
    }

    fn state(&self) -> State {
        self.view().state
    }

    /// Brings the session into a state.
    fn enter(&mut self, state: State) {
        match state {
            State::Init => {
                self.receive_state(State::Down);
            }
            State::Up => {
                self.receive_state(State::Init);
                self.peer_packet.state = State::Up;
            }
            State::Down | State::AdminDown => {}
        }
        assert_eq!(self.state(), state);
    }
}

#[test]
fn section_6_8_6_transitions_match_the_rfc_for_every_state_pair() {
    use State::{AdminDown, Down, Init, Up};
    let neighbor_down = Diagnostic::NEIGHBOR_DOWN;
    let none = Diagnostic::NONE;
    let cases = [
        (Down, AdminDown, Down, none),
        (Down, Down, Init, none),
        (Down, Init, Up, none),
        (Down, Up, Down, none),
        (Init, AdminDown, Down, neighbor_down),
        (Init, Down, Init, none),
        (Init, Init, Up, none),
        (Init, Up, Up, none),
        (Up, AdminDown, Down, neighbor_down),
        (Up, Down, Down, neighbor_down),
        (Up, Init, Up, none),
        (Up, Up, Up, none),
    ];
    for (before, heard, after, diagnostic) in cases {
        let mut scene = scene();
        scene.enter(before);
        let sent = scene.receive_state(heard);
        let view = scene.view();
        assert_eq!((view.state, view.diagnostic), (after, diagnostic), "{before:?} {heard:?}");
        assert_eq!((view.remote_state, view.remote_discriminator), (heard, THEIRS));
        // A state change is sent at once (section 6.8.7); otherwise nothing is sent.
        assert_eq!(sent.len(), usize::from(before != after), "{before:?} {heard:?}");
        assert!(sent.iter().all(|control| control.state == after));
        assert!(sent.iter().all(|control| control.your_discriminator == THEIRS));
    }
}

#[test]
fn section_6_8_6_invalid_packets_are_discarded() {
    type Change = (&'static str, fn(&mut Scene));
    let cases: [Change; 8] = [
        ("another session", |scene| scene.peer_packet.your_discriminator = 0x7777_7777),
        ("no discriminator", |scene| scene.peer_packet.my_discriminator = 0),
        ("no multiplier", |scene| scene.peer_packet.detect_multiplier = 0),
        ("through a router", |scene| scene.ttl = 254),
        ("multihop", |scene| scene.port = 4784),
        ("another port", |scene| scene.port = 3785),
        ("from another", |scene| scene.source = ip("192.0.2.3")),
        ("up without our discriminator", |scene| {
            scene.peer_packet.state = State::Up;
            scene.peer_packet.your_discriminator = 0;
        }),
    ];
    for (what, change) in cases {
        let mut scene = scene();
        scene.enter(State::Up);
        scene.world.run(100 * MS);
        scene.peer_packet.state = State::Down;
        let was = scene.view();
        change(&mut scene);
        assert!(scene.receive().is_empty(), "{what}");
        assert_eq!(scene.view(), was, "{what}");
        // The discarded packet does not restart the detection timer either.
        scene.world.run(before(200 * MS));
        assert_eq!(scene.state(), State::Up, "{what}");
        scene.world.run(Duration::from_nanos(1));
        assert_eq!(scene.state(), State::Down, "{what}");
    }
    // Malformed packets: bad version, bad length, authentication bit, multipoint bit.
    let mut bent = scene();
    bent.enter(State::Up);
    bent.peer_packet.state = State::Down;
    let good = bent.peer_packet.build();
    let cases: [(usize, u8); 4] = [(0, 0x40), (3, 23), (1, good[1] | 4), (1, good[1] | 1)];
    for (at, value) in cases {
        let mut bytes = good.clone();
        bytes[at] = value;
        let frame = bent.frame(&bytes);
        bent.world.inject(0, 0, &frame);
        assert_eq!(bent.state(), State::Up, "octet {at}");
    }
    let mut broken = bent.frame(&good);
    *broken.last_mut().unwrap() ^= 1;
    bent.world.inject(0, 0, &broken);
    assert_eq!(bent.state(), State::Up, "checksum");
    bent.world.inject(0, 0, &bent.frame(&good));
    assert_eq!(bent.state(), State::Down, "the same packet, unharmed");
}

#[test]
fn bfd_packet_without_udp_checksum_is_accepted_only_over_ipv4() {
    let mut four = scene();
    four.has_checksum = false;
    four.receive_state(State::Down);
    assert_eq!(four.state(), State::Init);
    let [table, _] = pair(6, None);
    let mut six = scene_of(table, (100, 3));
    six.has_checksum = false;
    six.receive_state(State::Down);
    assert_eq!(six.state(), State::Down);
    six.has_checksum = true;
    six.receive_state(State::Down);
    assert_eq!(six.state(), State::Init);
}

#[test]
fn rfc_5881_and_5883_sent_packets_have_the_right_ports_ttl_and_addresses() {
    let near = peer("near", "192.0.2.1", "192.0.2.2", &[(0, "192.0.2.2")]);
    let far = peer("far", "192.0.2.1", "10.0.0.9", &[(0, "192.0.2.254")]);
    for (peer, port) in [(near, 3784), (far, 4784)] {
        let link = super::world::link(0, &["192.0.2.1/24"]);
        let mut scene = scene_of(tables(1, vec![link], vec![peer]), (100, 3));
        scene.world.run(3 * S);
        let mut source_ports = Vec::new();
        for (_, link, frame) in &scene.world.hosts[0].sent {
            if control(frame).is_none() {
                continue;
            }
            let packet = Packet::parse(0x0800, &frame[14..]).unwrap().unwrap();
            let datagram = Datagram::parse(packet.payload).unwrap();
            assert_eq!(*link, UnderlayId(0));
            assert_eq!((packet.hop_limit, packet.dscp), (255, 48));
            assert_eq!(packet.destination, scene.table.peers[0].remote);
            assert_eq!(datagram.destination, port);
            assert!(Datagram::checksum_is_correct(&packet));
            source_ports.push(datagram.source);
        }
        assert!(source_ports.len() >= 3);
        assert!(source_ports[0] >= 49_152);
        source_ports.dedup();
        assert_eq!(source_ports.len(), 1, "the same for the whole session");
    }
}

#[test]
fn multihop_session_accepts_packets_that_passed_routers() {
    let far = peer("far", "192.0.2.1", "10.0.0.9", &[(0, "192.0.2.254")]);
    let link = super::world::link(0, &["192.0.2.1/24"]);
    let table = tables(1, vec![link], vec![far]);
    // The multihop port accepts any TTL; the single-hop port accepts only 255.
    for (port, ttl, taken) in [(4784, 200, true), (3784, 255, true), (3784, 254, false)] {
        let mut scene = scene_of(table.clone(), (100, 3));
        scene.port = port;
        scene.ttl = ttl;
        scene.receive_state(State::Down);
        assert_eq!(scene.state() == State::Init, taken, "{port} {ttl}");
    }
}

#[test]
fn section_6_5_a_poll_is_answered_at_once_whatever_the_state() {
    for state in [State::Down, State::Init, State::Up] {
        let mut scene = scene();
        scene.enter(state);
        scene.peer_packet.poll = true;
        let sent = scene.receive();
        assert_eq!(sent.len(), 1, "{state:?}");
        assert!(sent[0].is_final && !sent[0].poll);
        assert_eq!(sent[0].state, scene.state());
    }
}

#[test]
fn section_6_8_3_session_going_up_starts_a_poll_sequence_that_ends_with_final() {
    let mut scene = scene();
    scene.enter(State::Init);
    let sent = scene.receive_state(State::Up);
    assert_eq!(scene.state(), State::Up);
    assert!(sent[0].poll);
    assert_eq!(sent[0].desired_min_tx_us, 100_000);
    assert!(scene.next().poll);
    scene.peer_packet.is_final = true;
    scene.receive();
    scene.peer_packet.is_final = false;
    assert!(!scene.next().poll);
}

#[test]
fn section_6_8_3_second_interval_change_waits_for_the_first_poll_sequence_to_end() {
    let mut scene = scene();
    scene.enter(State::Up);
    scene.peer_packet.is_final = true;
    scene.receive();
    scene.peer_packet.is_final = false;
    scene.receive();
    assert!(!scene.next().poll);
    let set = |scene: &mut Scene, ms| {
        scene.table.peers[0] = watched(scene.table.peers[0].clone(), ms, 3);
        scene.world.configure(0, &scene.table.clone());
    };
    set(&mut scene, 200);
    // A Final bit is ignored if no poll has been sent yet.
    scene.peer_packet.is_final = true;
    scene.receive();
    scene.peer_packet.is_final = false;
    assert_eq!(scene.view().transmit_interval, 100 * MS);
    assert!(scene.next().poll);
    set(&mut scene, 300);
    let before = scene.next();
    assert_eq!((before.poll, before.desired_min_tx_us), (true, 300_000));
    scene.peer_packet.is_final = true;
    scene.receive();
    // The Final may have answered only the first poll, so no longer interval is used yet, and the next sequence waits
    // for a packet without Final.
    assert_eq!(scene.view().transmit_interval, 100 * MS);
    scene.world.clear();
    scene.world.run(100 * MS);
    assert!(controls(&scene.world, 0).iter().all(|(_, control)| !control.poll));
    assert!(!controls(&scene.world, 0).is_empty());
    scene.peer_packet.is_final = false;
    scene.receive();
    assert!(scene.next().poll);
    scene.peer_packet.is_final = true;
    scene.receive();
    assert_eq!(scene.view().transmit_interval, 300 * MS);
}

#[test]
fn section_6_8_7_peers_required_min_rx_limits_the_tx_rate() {
    let mut scene = scene();
    scene.enter(State::Up);
    scene.peer_packet.required_min_rx_us = 700_000;
    scene.receive();
    assert_eq!(scene.view().transmit_interval, 700 * MS);
    // A shorter interval takes effect at once: the next packet is overdue.
    scene.world.run(50 * MS);
    scene.receive();
    scene.world.clear();
    scene.world.run(200 * MS);
    assert!(controls(&scene.world, 0).is_empty());
    scene.peer_packet.required_min_rx_us = 10_000;
    assert_eq!(scene.receive().len(), 1);
    assert_eq!(scene.view().transmit_interval, 100 * MS);
    // A required interval of 0 stops periodic packets.
    scene.peer_packet.required_min_rx_us = 0;
    scene.receive();
    scene.world.clear();
    for _ in 0..100 {
        scene.world.run(50 * MS);
        scene.receive();
    }
    assert!(controls(&scene.world, 0).is_empty());
    assert_eq!(scene.state(), State::Up);
    scene.peer_packet.poll = true;
    assert_eq!(scene.receive().len(), 1, "a poll is answered all the same");
}

#[test]
fn section_6_8_18_silent_peer_that_wanted_no_packets_is_addressed_again() {
    let mut scene = scene();
    scene.enter(State::Up);
    scene.peer_packet.required_min_rx_us = 0;
    scene.receive();
    scene.world.clear();
    scene.world.run(2 * S);
    assert!(controls(&scene.world, 0).len() >= 2);
}

#[test]
fn section_6_8_7_peer_in_demand_mode_gets_polls_but_no_periodic_packets() {
    let mut scene = scene();
    scene.enter(State::Up);
    scene.peer_packet.demand = true;
    scene.receive();
    assert!(scene.next().poll, "the poll sequence of going up is not over");
    scene.peer_packet.is_final = true;
    scene.receive();
    scene.peer_packet.is_final = false;
    scene.world.clear();
    for _ in 0..100 {
        scene.world.run(50 * MS);
        scene.receive();
    }
    assert!(controls(&scene.world, 0).is_empty());
    scene.peer_packet.demand = false;
    scene.receive();
    assert!(!scene.next().poll);
}

#[test]
fn section_6_8_4_detection_time_is_peer_multiplier_times_the_slower_interval() {
    for (desired_us, multiplier, detection) in
        [(100_000, 3, 300), (400_000, 2, 800), (20_000, 5, 500), (100_000, 1, 100)]
    {
        let mut scene = scene();
        scene.peer_packet.desired_min_tx_us = desired_us;
        scene.peer_packet.detect_multiplier = multiplier;
        scene.enter(State::Up);
        let detection = Duration::from_millis(detection);
        assert_eq!(scene.view().detection_time, Some(detection));
        scene.world.run(before(detection));
        assert_eq!(scene.state(), State::Up);
        scene.world.run(Duration::from_nanos(1));
        assert_eq!(scene.state(), State::Down);
    }
}

#[test]
fn section_6_8_1_remote_discriminator_is_cleared_after_silence_even_when_down() {
    let mut scene = scene();
    scene.peer_packet.state = State::AdminDown;
    scene.receive();
    assert_eq!(scene.view().remote_discriminator, THEIRS);
    scene.world.run(300 * MS);
    assert_eq!(scene.view().remote_discriminator, 0);
    assert_eq!(scene.view().detection_time, None);
}

#[test]
fn huge_and_zero_intervals_keep_the_session_up() {
    for (desired, required) in [(u32::MAX, u32::MAX), (0, 1), (0, 0), (1, u32::MAX)] {
        let mut scene = scene();
        scene.peer_packet.desired_min_tx_us = desired;
        scene.peer_packet.required_min_rx_us = required;
        scene.peer_packet.detect_multiplier = 255;
        scene.enter(State::Init);
        scene.enter(State::Up);
        for _ in 0..100 {
            scene.world.run(50 * MS);
            scene.receive();
        }
        assert_eq!(scene.state(), State::Up, "{desired} {required}");
    }
}

#[test]
fn frames_with_wrong_destination_or_group_source_mac_are_ignored() {
    let mut scene = scene();
    let mut frame = scene.frame(&scene.peer_packet.build());
    frame[..6].copy_from_slice(&mac(0x77).octets());
    scene.world.inject(0, 0, &frame);
    assert_eq!(scene.state(), State::Down);
    frame[..6].copy_from_slice(&scene.table.links[0].mac.octets());
    frame[6..12].copy_from_slice(&MacAddr::BROADCAST.octets());
    scene.world.inject(0, 0, &frame);
    assert_eq!(scene.state(), State::Down);
    frame[6..12].copy_from_slice(&mac(0x20).octets());
    scene.world.inject(0, 0, &frame);
    assert_eq!(scene.state(), State::Init);
}

#[test]
fn session_matches_only_its_own_address_pair() {
    let link = super::world::link(0, &["192.0.2.1/24", "192.0.2.100/24"]);
    let near = peer("near", "192.0.2.1", "192.0.2.2", &[(0, "192.0.2.2")]);
    let mut scene = scene_of(tables(1, vec![link], vec![near]), (100, 3));
    // A packet to another of our addresses does not match the session.
    scene.table.peers[0].local = ip("192.0.2.100");
    scene.receive_state(State::Down);
    assert_eq!(scene.state(), State::Down);
    scene.table.peers[0].local = ip("192.0.2.1");
    scene.receive_state(State::Down);
    assert_eq!(scene.state(), State::Init);
}
