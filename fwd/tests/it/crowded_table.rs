//! Bursts on a MAC table so full that some entries are in their alternate bucket.

use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::site;
use bridge_model::types::InterfaceId;
use fwd::BURST;
use fwd::mac::Isa;
use oracle::generate;

use crate::bench::{Bench, Observed};
use crate::leases::frame;

const NOW: Duration = Duration::from_secs(1);
const SITE: &str = "
hosts: [{name: gw}]
bridges: [{name: web}]
accessPorts:
- {name: a, bridge: web, host: gw, interface: eth0, stormControl: {unknownUnicast: 1}}
- {name: b, bridge: web, host: gw, interface: eth1}
- {name: c, bridge: web, host: gw, interface: eth2}
";
const A: InterfaceId = InterfaceId(0);
const B: InterfaceId = InterfaceId(1);
/// MACs behind each of the two ports. Together they fill two of a bucket's seven slots on average.
const MACS: u64 = 1 << 17;
/// The first MACs behind the ports, and of those that are not in the table.
const BEHIND_A: u64 = 0x0200_0a00_0000;
const BEHIND_B: u64 = 0x0200_0b00_0000;
const UNKNOWN: u64 = 0x0200_0c00_0000;
const NEW: u64 = 0x0200_0d00_0000;

/// Sends a full burst for every [`BURST`] numbers below [`MACS`], and checks each outcome. `ends` maps a number to a
/// destination and a source.
fn sweep(
    bench: &mut Bench,
    from: InterfaceId,
    ends: impl Fn(u64) -> (u64, u64),
    check: impl Fn(&Observed),
) {
    for first in (0..MACS).step_by(BURST) {
        let pairs = (first..).take(BURST).map(&ends);
        let frames: Vec<_> = pairs.map(|(to, from)| frame(to, from, None)).collect();
        let frames: Vec<_> = frames.iter().map(Vec::as_slice).collect();
        check(&bench.burst(NOW, from, &frames));
    }
}

#[test]
fn displaced_entries_are_found_with_and_without_a_storm_of_new_sources() {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut bench = Bench::new(topology, generate::view(), Isa::detect());
    for (port, first) in [(A, BEHIND_A), (B, BEHIND_B)] {
        let is_hairpin = |seen: &Observed| assert_eq!(seen.dropped, [DropReason::Hairpin; BURST]);
        sweep(&mut bench, port, |n| (first + n, first + n), is_hairpin);
    }
    let table = bench.learner.statistics();
    assert!(table.entries == 2 * MACS && table.alternates > 100, "{table:?}");

    let events = bench.learner.backlog().taken;
    let all_reach_b = |seen: &Observed| {
        assert_eq!(seen.sent.iter().map(|(to, _)| *to).collect::<Vec<_>>(), [B; BURST]);
    };
    sweep(&mut bench, A, |n| (BEHIND_B + n, BEHIND_A + n), all_reach_b);
    assert_eq!(bench.learner.backlog().taken, events, "no source is new");

    // Empty the token bucket. Then three of four frames go to an unknown MAC, and one of those has a new source.
    let flood = frame(UNKNOWN, BEHIND_A, None);
    while bench.frame(NOW, A, &flood).dropped.is_empty() {}
    let mixed = |n: u64| match n % 4 {
        0 | 1 => (UNKNOWN + n, BEHIND_A + n),
        2 => (UNKNOWN + n, NEW + n),
        _ => (BEHIND_B + n, BEHIND_A + n),
    };
    sweep(&mut bench, A, mixed, |seen| {
        assert_eq!(seen.dropped, [DropReason::StormUnknown; BURST / 4 * 3]);
        assert_eq!(seen.sent.iter().map(|(to, _)| *to).collect::<Vec<_>>(), [B; BURST / 4]);
    });
    assert_eq!(bench.learner.backlog().taken, events, "a dropped frame teaches no MAC");
    assert_eq!(bench.learner.statistics().entries, 2 * MACS);
}
