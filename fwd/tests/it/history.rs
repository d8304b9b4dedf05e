//! What the learner records of each entry.

use std::time::Duration;

use bridge_model::compile::Scope;
use bridge_model::site;
use bridge_model::types::InterfaceId;
use fwd::mac::Isa;
use fwd::{Evidence, MAX_MOVES, Step};

use crate::bench::Bench;
use crate::generate::{self, name, station};

const SITE: &str = "
hosts: [{name: gw}]
bridges: [{name: web, ageing: 10s}]
accessPorts:
- {name: a1, bridge: web, host: gw, interface: eth1}
- {name: a2, bridge: web, host: gw, interface: eth2}
";
const A1: InterfaceId = InterfaceId(1);
const A2: InterfaceId = InterfaceId(2);
const NOW: Duration = Duration::from_secs(1);
const LEARNED: Step = Step::Learned(Evidence::Frame);

fn bench(capacity: usize) -> Bench {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut bench = Bench::new(topology, generate::view(), Isa::detect());
    bench.learner.keep_history(capacity);
    bench
}

fn says(bench: &mut Bench, number: u64, port: InterfaceId) {
    let mut frame = vec![0xff; 6];
    frame.extend(station(number).get().octets());
    frame.extend([0x88, 0xb6]);
    frame.resize(60, 0);
    bench.frame(NOW, port, &frame);
}

fn steps(bench: &mut Bench) -> Vec<Step> {
    bench.learner.take_history().records.iter().map(|record| record.step).collect()
}

#[test]
fn a_mac_is_recorded_from_its_first_frame_until_it_goes() {
    let mut bench = bench(64);
    says(&mut bench, 1, A1);
    let first = bench.learner.take_history().records[0];
    assert_eq!((first.mac, first.step), (station(1).get().to_u64(), LEARNED));

    says(&mut bench, 1, A1);
    says(&mut bench, 1, A2);
    assert!(bench.learner.forget(first.fid, station(1)));
    assert_eq!(steps(&mut bench), [Step::Moved(first.member, Evidence::Frame), Step::Deleted]);

    bench.learner.share(first.fid, station(2), Some(first.member));
    bench.learner.share(first.fid, station(2), None);
    assert_eq!(steps(&mut bench), [Step::Learned(Evidence::Announcement), Step::Withdrawn]);

    says(&mut bench, 1, A1);
    bench.wait(NOW, 15 * NOW, NOW / 2);
    assert_eq!(steps(&mut bench), [LEARNED, Step::Aged]);
}

#[test]
fn a_flushed_mac_is_recorded_once_whether_the_sweep_or_its_next_frame_comes_first() {
    let mut bench = bench(64);
    says(&mut bench, 1, A1);
    says(&mut bench, 2, A1);
    let member = bench.learner.take_history().records[0].member;

    bench.flush(&Scope::Bridge(name("web")), NOW);
    let flushed = bench.learner.take_flushed();
    assert!(flushed.iter().map(|place| (place.member, place.entries)).eq([(member, 2)]));
    says(&mut bench, 1, A1);
    bench.wait(NOW, 4 * NOW, NOW / 2);

    assert_eq!(steps(&mut bench), [Step::Flushed, LEARNED, Step::Flushed]);
}

#[test]
fn what_does_not_fit_is_counted_and_learned_all_the_same_and_moves_keep_their_room() {
    let mut bench = bench(64);
    (1..=100).for_each(|number| says(&mut bench, number, A1));
    for port in [A2, A1].into_iter().cycle().take(MAX_MOVES as usize + 1) {
        says(&mut bench, 100, port);
    }

    let history = bench.learner.take_history();
    assert_eq!((history.lost_others, history.lost_moves), (100 - 48, 0));
    assert_eq!(history.records.last().map(|record| record.step), Some(Step::Pinned));
    assert_eq!(bench.learned().len(), 100);
}
