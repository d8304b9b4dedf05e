//! Storms, whose frames are dropped and counted in bulk. Each frame still matches the oracle, only frames that pass
//! teach a MAC, and a MAC that moves mid-burst is found by the next frame.

use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use fwd::BURST;
use fwd::counters::Owner;
use fwd::mac::Isa;
use oracle::generate::{Random, name, vid};

use super::known_unicast::{LOCATIONS, Location, MACS, VIDS, World};

const LIMITS: &str = "broadcast: {framesPerSecond: 1000, burst: 3}, \
    multicast: {framesPerSecond: 1000, burst: 5}, unknownUnicast: {framesPerSecond: 1000, burst: 4}";
const REASONS: [DropReason; 3] =
    [DropReason::StormBroadcast, DropReason::StormMulticast, DropReason::StormUnknown];

/// The kind of a source or destination MAC.
#[derive(Clone, Copy, Debug)]
enum Address {
    Known,
    Unknown,
    /// As a source: a MAC learned on another port. As a destination: the frame's own source.
    Misplaced,
    Broadcast,
    Multicast,
}

const ADDRESSES: [Address; 5] =
    [Address::Known, Address::Unknown, Address::Misplaced, Address::Broadcast, Address::Multicast];

/// Builds a frame from the trunk. Unknown MACs never repeat, since they are learned only after their burst.
fn frame(world: &World, random: &mut Random, vid: u16, (from, to): (Address, Address)) -> Vec<u8> {
    let mut frame =
        world.frame((Location::Trunk, random.pick(&LOCATIONS)), vid, random.below(MACS));
    let mut unknown = || (0x0a00_0000_0000 | random.below(1 << 40)).to_be_bytes();
    match from {
        Address::Unknown => frame[6..12].copy_from_slice(&unknown()[2..]),
        Address::Misplaced => frame[..12].rotate_left(6),
        _ => {}
    }
    match to {
        Address::Known => {}
        Address::Unknown => frame[..6].copy_from_slice(&unknown()[2..]),
        Address::Misplaced => frame.copy_within(6..12, 0),
        Address::Broadcast => frame[..6].fill(0xff),
        Address::Multicast => frame[0] |= 1,
    }
    frame
}

fn run_storm(keys: &str, isa: Isa) {
    let trunk = format!("interface: trunk, {keys}");
    let mut world = World::new(None, &[("interface: trunk", &trunk)], isa);
    let mut random = Random::new(2);
    for round in 0..120 {
        let at = format!("{keys}, round {round}, {}", isa.name());
        // Move all MACs back to their original ports.
        world.learn();
        world.pair.now += Duration::from_millis(random.pick(&[0, 0, 2]));
        let any = |random: &mut Random| {
            (random.pick(&VIDS), (random.pick(&ADDRESSES[..3]), random.pick(&ADDRESSES)))
        };
        let (usual, rarity) = (any(&mut random), random.pick(&[2, 8, 1000]));
        let frames: Vec<_> = (0..random.pick(&[9, BURST - 1, BURST]))
            .map(|_| {
                let (vid, ends) = if random.one_in(rarity) { any(&mut random) } else { usual };
                frame(&world, &mut random, vid, ends)
            })
            .collect();
        world.check((Location::Trunk, VIDS[0]), &frames, &at);
    }
    let bench = &world.pair.bench;
    assert_eq!(bench.learned(), world.pair.oracle.learned(), "{keys}, {}", isa.name());
    let slot = bench.slots.find(&Owner::Port(name("t"))).unwrap();
    let port = bench.counters.snapshot().ports[slot.index()];
    let refused = REASONS.map(|reason| port.drops[reason.index()]);
    assert!(refused[..2].iter().all(|frames| *frames > 500), "{keys}: {refused:?}");
    assert!(refused[2] > 100, "{keys}: {refused:?}");
    let block = bench.slots.find_trunk(&name("t")).unwrap();
    let vids = VIDS.map(|raw| bench.counters.vid(block, vid(raw)));
    assert_eq!(vids[0].storm_rx + vids[1].storm_rx, refused.iter().sum(), "{keys}");
    assert_eq!(vids[0].rx.frames + vids[1].rx.frames, port.rx.frames, "{keys}");
}

#[test]
fn storm_burst_matches_frame_by_frame_processing() {
    for isa in Isa::available() {
        run_storm(&format!("stormControl: {{{LIMITS}}}"), isa);
    }
}

#[test]
fn storm_in_one_vlan_uses_no_tokens_of_another() {
    run_storm(&format!("stormControl: {{perVlan: {{{LIMITS}}}}}"), Isa::detect());
}

#[test]
fn macs_seen_during_a_storm_are_learned_according_to_the_port_policy() {
    // The known MACs exactly fill the limit.
    for policy in ["learning: false", "macLimit: 8", "macLimit: 8, macLimitPolicy: drop"] {
        run_storm(&format!("{policy}, stormControl: {{{LIMITS}}}"), Isa::detect());
    }
}

#[test]
fn only_access_ports_pause_rx_after_storm_control_drops_a_long_burst() {
    let [trunk, access] =
        ["trunk", "vm10"].map(|name| format!("interface: {name}, stormControl: {{{LIMITS}}}"));
    let edits = [("interface: trunk", &*trunk), ("interface: vm10", &*access)];
    let mut world = World::new(None, &edits, Isa::detect());
    world.learn();
    let mut skipped_polls = |(from, interface), broadcasts: usize, good: usize| {
        let mut frames = vec![world.frame((from, Location::Host), VIDS[0], 1); broadcasts + good];
        frames[..broadcasts].iter_mut().for_each(|frame| frame[..6].fill(0xff));
        let (bench, now) = (&mut world.pair.bench, 1_000_000);
        let mut burst = fwd::heap::burst(frames.iter().map(Vec::as_slice));
        let mut pause = bench.worker.burst(&mut bench.io, InterfaceId(interface), &mut burst, now);
        bench.worker.flush(&mut bench.io, now);
        (0..100).take_while(|_| pause.skip_poll()).count()
    };
    let (trunk, access) = ((Location::Trunk, 0), (Location::Access, 2));
    assert_eq!(skipped_polls(access, BURST, 0), 0, "the first frames have tokens");
    assert_eq!([32, 31].map(|broadcasts| skipped_polls(access, broadcasts, 0)), [3, 0]);
    assert_eq!(skipped_polls(access, BURST - 1, 1), 0);
    assert_eq!([skipped_polls(trunk, BURST, 0), skipped_polls(trunk, BURST, 0)], [0, 0]);
}
