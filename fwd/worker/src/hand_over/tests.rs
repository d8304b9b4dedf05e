//! Tests of floods through the rings, with an owner that reads them only afterwards.

use super::*;
use rte_rs::{Eal, EalOptions, PoolOptions, data_room_for_mtu};
use std::collections::BTreeMap;

const TO_VM: Route = Route { owner: 1, is_vm: true };
const MBUFS: u32 = 1023;

/// The rings from worker 0 to worker 1. A frame is 60 equal bytes, and is named by their value.
struct Rig {
    mesh: Vec<HandOver>,
    pool: Mempool,
}

impl Rig {
    fn start_pool() -> Mempool {
        let eal = Eal::start(&EalOptions::ordinary(64)).unwrap();
        let (name, data_room) = ("test".to_owned(), data_room_for_mtu(1500));
        let options = PoolOptions { name, mbufs: MBUFS, data_room, cache: 0, numa_node: None };
        Mempool::new(&eal, &options).unwrap()
    }

    fn flooding(pool: &Mempool, workers: usize, capacity: usize) -> Self {
        let mut mesh = HandOver::mesh(workers, capacity);
        mesh[0].begin_flood();
        Self { mesh, pool: pool.clone() }
    }

    /// Returns the number of frames that fitted.
    fn push(&mut self, route: Route, interface: u16, names: &[u8]) -> usize {
        let frame = |name: &u8| MbufFrame::from(self.pool.frame(&[*name; 60]).unwrap());
        let mut frames: FrameBurst<MbufFrame> = names.iter().map(frame).collect();
        let tx_metas = vec![TxMeta::default(); names.len()];
        let count = self.mesh[0].push(route, InterfaceId(interface), &mut frames, &tx_metas);
        assert_eq!(count + frames.len(), names.len());
        count
    }

    /// Returns each interface's frames, and the number of frames that could not be copied.
    fn receive(&mut self) -> (BTreeMap<u16, Vec<u8>>, usize) {
        self.mesh[0].end_flood();
        let (mut arrived, mut uncopied) = (BTreeMap::<u16, Vec<u8>>::new(), 0);
        while self.mesh[1].receive(BURST, &self.pool, |interface, taken| match taken {
            Taken::Batch(batch) => {
                let names = batch.frames.drain(..).map(|frame| frame.as_ref().bytes()[59]);
                arrived.entry(interface.0).or_default().extend(names);
                batch.tx_metas.clear();
            }
            Taken::Uncopied(..) => uncopied += 1,
        }) {}
        (arrived, uncopied)
    }
}

#[test]
fn full_burst_of_broadcasts_reaches_a_thousand_vms_through_the_shortest_rings() {
    let (pool, burst) = (Rig::start_pool(), (0..64).collect::<Vec<u8>>());
    for (workers, capacity, vms) in [(2, 512, 500), (4, 512, 250), (16, 128, 63)] {
        let mut rig = Rig::flooding(&pool, workers, capacity);
        // The TX buffers are sent after every few broadcasts.
        for part in burst.chunks(3) {
            (0..vms).for_each(|vm| assert_eq!(rig.push(TO_VM, vm, part), part.len()));
        }
        assert_eq!(rig.receive(), ((0..vms).map(|vm| (vm, burst.clone())).collect(), 0));
        assert_eq!(pool.available(), MBUFS);
    }
}

#[test]
fn each_device_keeps_its_order_when_floods_and_other_frames_mix() {
    let mut rig = Rig::flooding(&Rig::start_pool(), 2, 512);
    let trunk = Route { is_vm: false, ..TO_VM };
    let many: Vec<u8> = (100..164).collect();
    let pushes: [(Route, u16, &[u8]); 7] = [
        (TO_VM, 1, &[1, 2, 3]),
        (TO_VM, 2, &[3, 9, 1, 1]),
        (trunk, 0, &[1, 2]),
        (TO_VM, 1, &[2]),
        (TO_VM, 3, &many),
        (TO_VM, 4, &many),
        (TO_VM, 2, &[2]),
    ];
    let mut expected = BTreeMap::<u16, Vec<u8>>::new();
    for (route, interface, names) in pushes {
        assert_eq!(rig.push(route, interface, names), names.len());
        expected.entry(interface).or_default().extend(names);
    }
    assert_eq!(rig.receive(), (expected, 0));
}

#[test]
fn endless_flood_fills_the_rings_and_leaves_room_for_trunks() {
    let mut rig = Rig::flooding(&Rig::start_pool(), 16, 128);
    let fitted: usize = (0..20_000).map(|vm| rig.push(TO_VM, vm, &[1])).sum();
    assert_eq!(fitted, REPEATS / 16 + 112);
    assert_eq!(rig.push(Route { is_vm: false, ..TO_VM }, 0, &[2; 20]), 16);

    rig.mesh[1].close_inbound();
    assert_eq!(rig.mesh[0].close_outbound(), fitted + 16);
}

#[test]
fn frames_that_cannot_be_copied_are_reported() {
    let pool = Rig::start_pool();
    let mut rig = Rig::flooding(&pool, 2, 512);
    (0..10).for_each(|vm| assert_eq!(rig.push(TO_VM, vm, &[1, 2]), 2));
    let rest: Vec<_> = std::iter::from_fn(|| pool.allocate()).collect();
    assert_eq!(rig.receive(), (BTreeMap::new(), 20));
    drop(rest);
    assert_eq!(pool.available(), MBUFS);
}
