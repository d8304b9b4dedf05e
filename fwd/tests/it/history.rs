//! Tests of the learner's history of MAC table entries.

use std::time::Duration;

use bridge_model::compile::Scope;
use bridge_model::site;
use bridge_model::types::InterfaceId;
use fwd::mac::Isa;
use fwd::{LearnCause, MAX_MOVES, Step};
use oracle::generate::{self, end_host, name};

use crate::bench::Bench;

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
const LEARNED: Step = Step::Learned(LearnCause::Frame);

fn bench(capacity: usize) -> Bench {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut bench = Bench::new(topology, generate::view(), Isa::detect());
    bench.learner.keep_history(capacity);
    bench
}

fn send_from(bench: &mut Bench, number: u64, port: InterfaceId) {
    let mut frame = vec![0xff; 6];
    frame.extend(end_host(number).get().octets());
    frame.extend([0x88, 0xb6]);
    frame.resize(60, 0);
    bench.frame(NOW, port, &frame);
}

fn steps(bench: &mut Bench) -> Vec<Step> {
    bench.learner.take_history().records.iter().map(|record| record.step).collect()
}

#[test]
fn history_records_a_mac_from_learning_to_removal() {
    let mut bench = bench(64);
    send_from(&mut bench, 1, A1);
    let first = bench.learner.take_history().records[0];
    assert_eq!((first.mac, first.step), (end_host(1).get().to_u64(), LEARNED));

    send_from(&mut bench, 1, A1);
    send_from(&mut bench, 1, A2);
    assert!(bench.learner.forget(first.fid, end_host(1)));
    assert_eq!(
        steps(&mut bench),
        [Step::Moved(first.bridge_port, LearnCause::Frame), Step::Deleted]
    );

    send_from(&mut bench, 1, A1);
    bench.learner.forget_moved(first.fid, end_host(1));
    assert_eq!(steps(&mut bench), [LEARNED, Step::Corrected]);

    bench.learner.apply_announcement(first.fid, end_host(2), Some(first.bridge_port));
    bench.learner.apply_announcement(first.fid, end_host(2), None);
    assert_eq!(steps(&mut bench), [Step::Learned(LearnCause::Announcement), Step::Withdrawn]);

    send_from(&mut bench, 1, A1);
    bench.wait(NOW, 15 * NOW, NOW / 2);
    assert_eq!(steps(&mut bench), [LEARNED, Step::Aged]);
}

#[test]
fn flushed_mac_is_recorded_once_whether_swept_or_relearned() {
    let mut bench = bench(64);
    send_from(&mut bench, 1, A1);
    send_from(&mut bench, 2, A1);
    let bridge_port = bench.learner.take_history().records[0].bridge_port;

    bench.flush(&Scope::Bridge(name("web")), NOW);
    let flushed = bench.learner.take_flushed();
    assert!(flushed.iter().map(|port| (port.bridge_port, port.entries)).eq([(bridge_port, 2)]));
    send_from(&mut bench, 1, A1);
    bench.wait(NOW, 4 * NOW, NOW / 2);

    assert_eq!(steps(&mut bench), [Step::Flushed, LEARNED, Step::Flushed]);
}

#[test]
fn full_history_counts_lost_records_and_keeps_room_for_moves() {
    let mut bench = bench(64);
    (1..=100).for_each(|number| send_from(&mut bench, number, A1));
    for port in [A2, A1].into_iter().cycle().take(MAX_MOVES as usize + 1) {
        send_from(&mut bench, 100, port);
    }

    let history = bench.learner.take_history();
    assert_eq!((history.lost_others, history.lost_moves), (100 - 48, 0));
    assert_eq!(history.records.last().map(|record| record.step), Some(Step::Pinned));
    assert_eq!(bench.learned().len(), 100);
}
