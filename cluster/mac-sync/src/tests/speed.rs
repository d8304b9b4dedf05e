//! Measures MAC sync throughput and latency on one core. Run it alone, with optimisation.
//!
//! `cargo test --release -p cluster-mac-sync speed -- --ignored --nocapture`

use std::time::Instant;

use prost::Message as _;

use super::*;

/// MACs per round, about as many as are learned in a few milliseconds.
const ROUND: u64 = 2000;
const ROUNDS: u64 = 500;

/// Maps a number to a pseudo-random unicast MAC, so that addresses are not in order.
fn mac(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 18 & 0xfeff_ffff_ffff | 0x0200_0000_0000
}

fn clock() -> Instant {
    #[expect(clippy::disallowed_methods, reason = "a measurement")]
    Instant::now()
}

#[test]
#[ignore = "a measurement: cargo test --profile soak -p cluster-mac-sync speed -- --ignored --nocapture"]
fn sync_speed_for_a_million_macs() {
    let (mut a, mut b) =
        (registry(1, &[1, 2], Limits::default()), registry(2, &[1, 2], Limits::default()));
    let now = Duration::from_secs(1);
    while deliver(now, &mut a, &mut b) | deliver(now, &mut b, &mut a) {}
    let bridges: Vec<_> = (0..50).map(|number| name(&format!("bridge{number}"))).collect();
    a.add_peer(NodeId(2), &bridges);
    let domains: Vec<_> = bridges.iter().map(|bridge| domain(&mut a, bridge.as_str())).collect();
    let ports: Vec<PortId> =
        (0..10).map(|number| port_id(&mut a, &format!("port{number}"))).collect();
    let mut took = Vec::new();
    let mut bytes = 0;
    let mut installed = 0;
    let all = clock();
    for round in 0..ROUNDS {
        let start = clock();
        for number in round * ROUND..(round + 1) * ROUND {
            let at = usize::try_from(number).unwrap();
            a.learned(now, domains[at % 50], mac(number), ports[at % 10]);
        }
        while let Some(macs) = a.next(now, NodeId(2)) {
            let wire = macs.encode_to_vec();
            bytes += wire.len();
            let macs = Macs::decode(wire.as_slice()).unwrap();
            let receipt = b.receive(now, NodeId(1), &macs);
            a.acknowledged(NodeId(2), receipt);
        }
        installed += b.effects(usize::MAX).len() as u64;
        took.push(start.elapsed());
    }
    let all = all.elapsed();
    assert_eq!((installed, b.announced(NodeId(1))), (ROUND * ROUNDS, ROUND * ROUNDS));
    took.sort_unstable();
    #[expect(clippy::cast_precision_loss, reason = "figures to show")]
    let (rate, each) = ((ROUND * ROUNDS) as f64 / all.as_secs_f64(), bytes as f64 / 1e6);
    println!("{rate:.0} stations/s, {each:.1} octets each on the wire");
    println!(
        "{ROUND} stations from learned to installed: p50 {:?}, p99 {:?}, worst {:?}",
        took[took.len() / 2],
        took[took.len() * 99 / 100],
        took[took.len() - 1]
    );
    let start = clock();
    b.begin(9);
    let mut c = registry(3, &[1, 2, 3], Limits::default());
    a.add_peer(NodeId(3), &bridges);
    while deliver(now, &mut a, &mut c) {}
    println!("a full set of {} to a new member: {:?}", c.announced(NodeId(1)), start.elapsed());
    // Measure the latency of a single MAC while a million are known.
    let mut alone = Vec::new();
    for number in 0..2000 {
        let start = clock();
        a.learned(now, domains[0], mac(ROUND * ROUNDS + number), ports[0]);
        let macs = a.next(now, NodeId(2)).unwrap();
        let macs = Macs::decode(macs.encode_to_vec().as_slice()).unwrap();
        let receipt = b.receive(now, NodeId(1), &macs);
        a.acknowledged(NodeId(2), receipt);
        assert_eq!(b.effects(10).len(), 1);
        alone.push(start.elapsed());
    }
    alone.sort_unstable();
    println!("one station: p50 {:?}, p99 {:?}", alone[1000], alone[1980]);
}
