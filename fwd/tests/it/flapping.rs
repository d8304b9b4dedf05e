//! Flap damping (rules M5 to M8): a flapping MAC settles on one port, and its frames are never dropped.

use std::time::Duration;

use bridge_model::compile::{BridgePortKey, Domain, Scope};
use bridge_model::site;
use bridge_model::types::{BridgePortId, Fid, InterfaceId, Name};
use fwd::heap::HeapFrame;
use fwd::mac::{Isa, LearnEvent};
use fwd::{MAX_MOVES, QUIET};
use oracle::Oracle;
use oracle::generate::{self, Random, end_host, name};
use rtrb::RingBuffer;

use crate::bench::Bench;

const SITE: &str = "
hosts:
- name: gw
  vtep: 192.0.2.1
  underlay: [{interface: eth6, addresses: [192.0.2.1/24]}]
- {name: h2, vtep: 192.0.2.2}
bridges: [{name: web, vni: 5001, ageing: 60s}]
accessPorts:
- {name: a1, bridge: web, host: gw, interface: eth1}
- {name: a2, bridge: web, host: gw, interface: eth2}
- {name: a3, bridge: web, host: gw, interface: eth3}
- {name: b1, bridge: web, host: h2, interface: vm1}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw, h2], bfd: off}]
";
const A1: InterfaceId = InterfaceId(1);
const A2: InterfaceId = InterfaceId(2);
const A3: InterfaceId = InterfaceId(3);
const ROUTER: u64 = 1;
const MS: Duration = Duration::from_millis(1);

fn broadcast() -> Vec<u8> {
    let mut frame = vec![0xff; 6];
    frame.extend(&end_host(ROUTER).get().to_u64().to_be_bytes()[2..]);
    frame.extend([0x88, 0xb6]);
    frame.resize(60, 0);
    frame
}

/// A host on which [`ROUTER`] sends from several ports.
struct Fixture {
    bench: Bench,
    now: Duration,
}

impl Fixture {
    fn new() -> Self {
        let topology = site::parse("site.yaml", SITE).unwrap();
        let mut bench = Bench::new(topology, generate::view(), Isa::detect());
        bench.learner.keep_changes(1024);
        Self { bench, now: MS }
    }

    /// Returns a fixture with the MAC pinned to `a2`, after flapping with `a1`.
    fn pinned() -> Self {
        let mut fixture = Self::new();
        // The first frame is not a move.
        for port in [A1, A2].into_iter().cycle().take(MAX_MOVES as usize + 2) {
            assert!(!fixture.is_pinned());
            fixture.send_from(port);
        }
        assert!(fixture.is_pinned());
        fixture.bench.learner.drain_changes();
        fixture
    }

    fn send_from(&mut self, port: InterfaceId) {
        self.now += MS;
        let seen = self.bench.frame(self.now, port, &broadcast());
        assert_eq!(seen.sent.len(), 2, "its frames pass, wherever it is held");
    }

    fn wait(&mut self, time: Duration) {
        self.bench.wait(self.now, self.now + time, 50 * MS);
        self.now += time;
    }

    fn is_pinned(&self) -> bool {
        !self.bench.learner.pinned().is_empty()
    }

    fn learned_port(&self) -> String {
        let (fid, _) = self.peer();
        let entry = self.bench.learner.get(fid, end_host(ROUTER)).unwrap();
        self.bench.numbering.locate(fid, entry.bridge_port).unwrap().port.to_string()
    }

    fn peer(&self) -> (Fid, BridgePortId) {
        let (domain, numbering) = (Domain::Bridge(name("web")), &self.bench.numbering);
        let bridge_port =
            numbering.bridge_port_id(&domain, &BridgePortKey::Peer(Name::of_peer(&name("h2"))));
        (numbering.fid_of(&domain).unwrap(), bridge_port.unwrap())
    }

    fn announce_from_peer(&mut self) {
        let (fid, bridge_port) = self.peer();
        self.bench.learner.apply_announcement(fid, end_host(ROUTER), Some(bridge_port));
        self.wait(MS);
    }

    /// Returns, for each change reported to MAC sync, whether the MAC is on this host.
    fn sync_changes(&mut self) -> Vec<bool> {
        let changes = self.bench.learner.drain_changes().list;
        changes.iter().map(|change| change.bridge_port.is_some()).collect()
    }
}

#[test]
fn m5_case_64_flapping_mac_stays_pinned_while_its_port_is_active() {
    let mut fixture = Fixture::pinned();
    // Flap for longer than the pin time, and over several steps of the age clock.
    for _ in 0..170 {
        for port in [A1, A2] {
            fixture.send_from(port);
            fixture.wait(100 * MS);
            assert_eq!(fixture.learned_port(), "a2");
        }
    }
    assert!(fixture.is_pinned());
    fixture.wait(QUIET);
    assert!(!fixture.is_pinned());
    fixture.send_from(A1);
    assert_eq!(fixture.learned_port(), "a1");
}

#[test]
fn m6_pinned_mac_moves_once_its_port_is_quiet() {
    let mut fixture = Fixture::pinned();
    for (port, from, to) in [(A1, "a2", "a1"), (A3, "a1", "a3"), (A2, "a3", "a2")] {
        fixture.send_from(port);
        fixture.wait(QUIET.saturating_sub(MS));
        assert_eq!(fixture.learned_port(), from);
        fixture.wait(MS);
        assert_eq!(fixture.learned_port(), to);
        assert_eq!(fixture.sync_changes(), [true]);
    }
}

#[test]
fn m6_repeated_frames_on_a_new_port_do_not_delay_moving_a_pinned_mac() {
    let mut fixture = Fixture::pinned();
    for _ in 0..=QUIET.as_millis() {
        fixture.send_from(A1);
    }
    assert_eq!(fixture.learned_port(), "a1");
}

#[test]
fn m6_mac_table_matches_the_oracle_after_flapping_stops() {
    let mut fixture = Fixture::pinned();
    let mut oracle = Oracle::new(fixture.bench.topology.clone(), generate::view());
    let mut random = Random::new(6);
    for round in 0..60 {
        for _ in 0..=random.below(20) {
            let port = random.pick(&[A1, A2, A3]);
            fixture.now += MS * random.pick(&[0, 0, 1, 30]);
            oracle.frame(fixture.now, port, &broadcast());
            let ticks = u64::try_from(fixture.now.as_nanos()).unwrap();
            let bench = &mut fixture.bench;
            let mut burst = [HeapFrame::new(&broadcast())].into_iter().collect();
            bench.worker.burst(&mut bench.io, port, &mut burst, ticks);
            bench.worker.flush(&mut bench.io, ticks);
            // Poll the learner only after some frames, so that it sees them in batches.
            if random.one_in(3) {
                bench.learn(fixture.now);
            }
        }
        fixture.bench.learn(fixture.now);
        fixture.wait(QUIET);
        assert_eq!(fixture.bench.learned(), oracle.learned(), "round {round}");
    }
}

#[test]
fn m7_flush_or_deletion_unpins_the_mac() {
    let port = |port| Some(Scope::Port(name(port)));
    for scope in [Some(Scope::All), port("a1"), port("a2"), None] {
        let mut fixture = Fixture::pinned();
        fixture.bench.flush(&Scope::Port(name("a3")), fixture.now);
        assert!(fixture.is_pinned(), "that port has no part in it");
        if let Some(scope) = &scope {
            fixture.bench.flush(scope, fixture.now);
        } else {
            let (fid, _) = fixture.peer();
            assert!(fixture.bench.learner.forget(fid, end_host(ROUTER)));
        }
        for (port, at) in [(A1, "a1"), (A2, "a2"), (A1, "a1")] {
            assert!(!fixture.is_pinned(), "{scope:?}");
            fixture.send_from(port);
            assert_eq!(fixture.learned_port(), at, "{scope:?}");
        }
    }
}

#[test]
fn m7_relearning_after_a_flush_is_not_counted_as_a_move() {
    let mut fixture = Fixture::new();
    fixture.send_from(A1);
    for _ in 0..2 * MAX_MOVES {
        let bench = &mut fixture.bench;
        bench.flush(&Scope::All, fixture.now);
        let mut burst = [HeapFrame::new(&broadcast())].into_iter().collect();
        bench.worker.burst(&mut bench.io, A1, &mut burst, 0);
        bench.worker.flush(&mut bench.io, 0);
        let turn = bench.learner.poll(fixture.now);
        assert_eq!((turn.learned, turn.moved, turn.moves), (1, 0, vec![]));
        assert!(!fixture.is_pinned());
    }
}

#[test]
fn m8_pinned_mac_follows_an_announcement_and_returns_on_a_local_frame() {
    let mut fixture = Fixture::pinned();
    fixture.announce_from_peer();
    assert_eq!(fixture.learned_port(), "@h2");
    fixture.send_from(A2);
    // The peer's announcement must not cancel the pending move to a local port, since no other host would request that
    // move again.
    fixture.announce_from_peer();
    assert_eq!(fixture.learned_port(), "@h2");
    fixture.wait(QUIET);
    assert_eq!(fixture.learned_port(), "a2");
    assert_eq!(fixture.sync_changes(), [true]);
}

#[test]
fn m8_mac_is_not_pinned_to_a_peer_that_does_not_announce_it() {
    let mut fixture = Fixture::pinned();
    let (mut events, ring) = RingBuffer::new(1);
    fixture.bench.learner.add_ring(ring);
    // Simulate a move that was in flight when the MAC was pinned.
    let ((fid, bridge_port), mac) = (fixture.peer(), end_host(ROUTER).get().to_u64());
    events.push(LearnEvent { mac, fid, bridge_port, moved_from: None }).unwrap();
    fixture.wait(MS);
    assert_eq!(fixture.learned_port(), "@h2");
    fixture.send_from(A1);
    assert_eq!(fixture.learned_port(), "a1");
    assert_eq!(fixture.sync_changes(), [false, true]);
}

#[test]
fn m8_pinned_mac_is_reannounced_once_the_other_port_is_quiet() {
    let mut fixture = Fixture::pinned();
    for port in [A1, A2, A1, A2] {
        fixture.send_from(port);
    }
    fixture.wait(QUIET.saturating_sub(MS));
    assert!(fixture.sync_changes().is_empty());
    fixture.wait(MS);
    assert_eq!(fixture.sync_changes(), [false, true]);
    fixture.wait(5 * QUIET);
    assert!(fixture.sync_changes().is_empty());
}
