//! One switch port with the default timers: a hello time of 2 s and a forward delay of 15 s.

use super::*;

pub(crate) const DISCARDING: u8 = 0x0e;
pub(crate) const LEARNING: u8 = 0x1e;
pub(crate) const FORWARDING: u8 = 0x3c;
pub(crate) const ALTERNATE: u8 = 0x44;

/// A BPDU under root 0. The switch with the lower number is superior.
#[derive(Clone, Debug)]
pub(crate) struct Frame {
    switch: u8,
    vid: Option<u8>,
    body: Vec<u8>,
}

impl Frame {
    fn new(switch: u8, head: [u8; 3]) -> Self {
        let body = [&[0, 0][..], &head, &[0; 19], &[switch, 0x80, 1, 0, 0, 20, 0, 2, 0, 15, 0, 0]]
            .concat();
        Self { switch, vid: None, body }
    }

    pub(crate) fn classic(switch: u8) -> Self {
        Self::new(switch, [0, 0, 0])
    }

    pub(crate) fn rapid(switch: u8, flags: u8) -> Self {
        Self::new(switch, [2, 2, flags])
    }

    pub(crate) fn mst(switch: u8, [common, instance]: [u8; 2]) -> Self {
        let mut frame = Self::new(switch, [3, 2, common]);
        frame.body.extend([&[0, 64][..], &[0; 64]].concat());
        frame.with_instance(1, instance)
    }

    pub(crate) fn with_instance(mut self, id: u8, flags: u8) -> Self {
        self.body[37] += 16;
        self.body.extend([&[flags, 0x80, id][..], &[0; 13]].concat());
        self
    }

    pub(crate) fn in_region(mut self, name: u8) -> Self {
        self.body[39] = name;
        self
    }

    pub(crate) fn pvst(self, vid: u8) -> Self {
        Self { vid: Some(vid), ..self }
    }

    pub(crate) fn under_root(mut self, root: u8) -> Self {
        self.body[12] = root;
        self
    }

    pub(crate) fn bytes(&self) -> Vec<u8> {
        let (source, len) = ([2, 0, 0, 0, 0, self.switch], u8::try_from(self.body.len()).unwrap());
        let (to, llc): (_, &[u8]) = match self.vid {
            None => ([1, 0x80, 0xc2, 0, 0, 0], &[0, len + 3, 0x42, 0x42, 3]),
            Some(vid) => (
                [1, 0, 0x0c, 0xcc, 0xcc, 0xcd],
                &[0x81, 0, 0, vid, 0, len + 8, 0xaa, 0xaa, 3, 0, 0, 0x0c, 1, 0x0b],
            ),
        };
        [&to, &source, llc, &self.body].concat()
    }

    pub(crate) fn message(&self) -> Message {
        Message::parse(&self.bytes()).unwrap()
    }
}

#[derive(Default)]
struct Bench {
    now: Duration,
    port: SwitchPort,
}

enum Step {
    Sends(Frame),
    Gets(Frame),
    Data,
}
use Step::{Data, Gets, Sends};

impl Bench {
    /// Repeats the steps once a second, and returns the gravest that is then known of VLAN 10.
    fn run(&mut self, seconds: u32, steps: &[Step]) -> &'static str {
        let vid = VlanId::new(10).unwrap();
        for _ in 0..seconds {
            self.now += SECOND;
            for step in steps {
                match step {
                    Sends(frame) => self.port.record(self.now, &frame.message()),
                    Gets(frame) => self.port.record_delivery(self.now, &frame.message()),
                    Data => self.port.record_data(self.now, [vid].into_iter()),
                }
            }
        }
        let Self { now, ref port } = *self;
        let sets = [
            ("guarded", port.guarded(now).union(&port.starved(now))),
            ("closed", port.closed(now)),
            ("converging", port.converging(now)),
            ("blocked", port.blocked(now)),
        ];
        sets.into_iter().find(|(_, vids)| vids.contains(vid)).map_or("open", |(word, _)| word)
    }
}

#[test]
fn rapid_port_is_closed_until_it_says_or_shows_that_it_forwards() {
    for (seconds, end) in [
        (1, &[Sends(Frame::rapid(1, FORWARDING))][..]),
        (60, &[Data, Sends(Frame::rapid(1, DISCARDING))]),
        (6, &[]),
    ] {
        let mut bench = Bench::default();
        assert_eq!(bench.run(15, &[Sends(Frame::rapid(1, DISCARDING))]), "closed");
        assert_eq!(bench.run(15, &[Sends(Frame::rapid(1, LEARNING))]), "closed");
        assert_eq!(bench.run(seconds, end), "open");
    }
}

#[test]
fn port_that_outstays_the_trees_timers_is_guarded() {
    let mut bench = Bench::default();
    assert_eq!(bench.run(60, &[Sends(Frame::rapid(2, ALTERNATE))]), "blocked");
    assert_eq!(
        [37, 1].map(|time| bench.run(time, &[Sends(Frame::rapid(2, DISCARDING))])),
        ["closed", "guarded"]
    );
    assert_eq!(bench.run(60, &[Gets(Frame::rapid(1, FORWARDING))]), "blocked");
    assert_eq!([36, 1].map(|time| bench.run(time, &[])), ["blocked", "guarded"]);
}

#[test]
fn state_of_a_vlan_is_that_of_its_tree_on_this_switch() {
    let [open, closed] =
        [FORWARDING, DISCARDING].map(|flags| move |switch| Frame::rapid(switch, flags));
    for (frames, expected) in [
        ([open(1), closed(1).pvst(10)], "closed"),
        ([closed(1), open(1).pvst(10)], "open"),
        ([open(1).pvst(10), closed(1).pvst(20)], "open"),
        ([open(1), closed(3).pvst(10)], "open"),
        ([closed(3).pvst(10), open(1)], "open"),
        ([open(1), Frame::mst(1, [DISCARDING, DISCARDING])], "closed"),
        ([open(1), Frame::mst(1, [FORWARDING, DISCARDING])], "converging"),
        ([open(1), Frame::mst(1, [FORWARDING, ALTERNATE])], "open"),
    ] {
        assert_eq!(Bench::default().run(1, &frames.clone().map(Sends)), expected, "{frames:?}");
    }
}

#[test]
fn data_of_an_mst_instance_does_not_count_once_that_has_closed_too() {
    let mut bench = Bench::default();
    bench.run(3, &[Sends(Frame::mst(1, [DISCARDING, FORWARDING])), Data]);
    assert_eq!(bench.run(1, &[Sends(Frame::mst(1, [DISCARDING, DISCARDING]))]), "closed");
}

#[test]
fn each_forwarding_tree_opens_once_when_a_silent_cable_returns() {
    let mut bench = Bench::default();
    let mut opens = |silence, seconds, vid| {
        bench.run(silence, &[]);
        bench.run(seconds, &[Sends(Frame::rapid(1, FORWARDING).pvst(vid))]);
        bench.port.take_opened(bench.now)
    };
    assert_eq!(
        [opens(0, 1, 10), opens(0, 9, 20), opens(0, 1, 10)],
        [false; 3],
        "one tree was silent"
    );
    assert_eq!([opens(9, 1, 10), opens(0, 1, 20), opens(0, 1, 10)], [true, true, false]);
}

#[test]
fn port_opens_in_one_mst_instance_while_it_forwards_in_another() {
    let mut bench = Bench::default();
    let opens = [ALTERNATE, DISCARDING, FORWARDING, FORWARDING].map(|common| {
        bench.run(2, &[Sends(Frame::mst(1, [common, FORWARDING])), Data]);
        bench.port.take_opened(bench.now)
    });
    assert_eq!(opens, [false, false, true, false]);
}

fn blocked_classic_port() -> Bench {
    let mut bench = Bench::default();
    assert_eq!(bench.run(1, &[Sends(Frame::classic(2)), Data]), "open");
    assert_eq!(bench.run(9, &[Gets(Frame::classic(1))]), "blocked");
    bench
}

#[test]
fn classic_port_that_has_aged_out_listens_for_two_forward_delays() {
    let mut bench = blocked_classic_port();
    assert_eq!(
        [30, 1].map(|time| bench.run(time, &[Sends(Frame::classic(2))])),
        ["closed", "open"]
    );
}

#[test]
fn classic_root_port_without_data_is_converging_only_amid_a_topology_change() {
    let (mut bench, change) = (blocked_classic_port(), || Gets(Frame::new(1, [0, 0, 1])));
    assert_eq!(bench.run(5, &[change()]), "blocked", "some other port has changed");

    bench.run(1, &[Sends(Frame::new(2, [0, 0x80, 0]))]);
    assert_eq!(bench.run(20, &[change()]), "converging", "it is the new root port");
    assert_eq!(bench.run(9, &[change(), Data]), "open");
    assert_eq!(bench.run(9, &[Gets(Frame::classic(1))]), "blocked", "the network is idle");

    bench.run(1, &[Data]);
    assert_eq!([29, 1].map(|time| bench.run(time, &[change()])), ["converging", "blocked"]);
}
