//! Tests of single iterations, for orders of events that a running worker cannot be made to meet.

use super::{Change, Loop, Rings};
use crate::frame::MbufFrame;
use crate::hand_over::{HandOver, Route};
use crate::io::DpdkIo;
use crate::links::Links;
use crate::ports::{PortPlan, split_device};
use crate::schedule::{Pace, Sweep};
use bridge_model::compile::{HostView, Numbering, compile};
use bridge_model::site;
use bridge_model::types::{Epoch, InterfaceId};
use fwd::counters::{CounterLayout, CounterSlots, TxMeta, counters};
use fwd::mac::{Isa, Seed};
use fwd::{FrameBurst, Image, Learner, LearnerOptions, Worker, WorkerParts, publication};
use rte_rs::{
    Device, DeviceConfig, DeviceSpec, Eal, EalOptions, Mempool, PoolOptions, data_room_for_mtu,
};
use rtrb::RingBuffer;
use std::sync::Arc;

const SLOT: InterfaceId = InterfaceId(0);

/// Returns the pipeline of a host without ports.
fn pipeline(ticks_per_second: u64) -> Worker<MbufFrame> {
    let (layout, seed) = (CounterLayout { ports: 64, trunks: 4 }, Seed::from_bytes([7; 64]));
    let options = LearnerOptions { log2_buckets: 17, max_log2_buckets: 17, seed, layout };
    let (learner, mut slots) = (Learner::new(&options).unwrap(), CounterSlots::new(layout));
    let topology = site::parse("site", "hosts: [{name: gw}]").unwrap();
    let view = HostView::new("gw".parse().unwrap(), Vec::new());
    let compiled = compile(&topology, &view, &mut Numbering::default()).unwrap();
    let parts = learner.image_parts(Epoch(1), &mut slots, ticks_per_second);
    let image = Arc::new(Image::build(&compiled.tables, parts).unwrap());
    Worker::new(WorkerParts {
        receiver: publication(1, &image).1.into_iter().next().unwrap(),
        learn: RingBuffer::new(16).0,
        punt: RingBuffer::new(16).0,
        protocol: RingBuffer::new(16).0,
        samples: RingBuffer::new(16).0,
        counters: counters(layout).0,
        isa: Isa::detect(),
        interfaces: 1,
        ticks_per_second,
    })
}

#[test]
fn device_in_a_reused_slot_gets_no_frame_of_the_former_device() {
    let eal = Eal::start(&EalOptions::ordinary(64)).unwrap();
    let (name, data_room) = ("test".to_owned(), data_room_for_mtu(1500));
    let options = PoolOptions { name, mbufs: 2047, data_room, cache: 0, numa_node: None };
    let (pool, hertz) = (Mempool::new(&eal, &options).unwrap(), rte_rs::ticks_per_second(&eal));
    let mut device = Device::plug(&eal, &DeviceSpec::null("next").unwrap()).unwrap();
    let mut queues = device.start(&DeviceConfig::bridge(1500), &pool).unwrap();
    queues.receive.clear();
    let [mut sender, owner] = HandOver::mesh(2, 512).try_into().unwrap();
    let mut hand_over = |count: usize| {
        let frame = |_| MbufFrame::from(pool.frame(&[2; 60]).unwrap());
        let mut frames: FrameBurst<MbufFrame> = (0..count).map(frame).collect();
        let (route, tx_metas) = (Route { owner: 1, is_vm: false }, vec![TxMeta::default(); count]);
        assert_eq!(sender.push(route, SLOT, &mut frames, &tx_metas), count);
    };
    let ((mut control, changes), (returned, _back)) = (RingBuffer::new(1), RingBuffer::new(1));
    let taps = crate::capture::channel(Arc::default()).1;
    let rings = Rings { originated: RingBuffer::new(1).1, changes, returned, taps };
    let links = Links::new(1);
    links.set(SLOT, true);
    let io = DpdkIo::new(links, pool.clone(), owner);
    let mut worker = Loop::new(pipeline(hertz), io, rings, Pace::new(hertz));

    // More frames wait than one iteration takes.
    (0..5).for_each(|_| hand_over(60));
    let next = split_device(&[0], PortPlan { interface: SLOT, queues, pollers: Vec::new() });
    control.push(Change::Attach(Box::new(next.into_iter().next().unwrap()))).unwrap();
    worker.run_once(rte_rs::ticks(), Sweep::All);
    hand_over(7);
    worker.run_once(rte_rs::ticks(), Sweep::All);

    assert_eq!((worker.io.hand_over_lost, device.statistics().unwrap().sent_frames), (300, 7));
}
