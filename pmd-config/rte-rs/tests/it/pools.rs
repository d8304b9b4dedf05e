//! Tests of buffer contents, allocation and freeing.

use crate::support::World;
use arrayvec::ArrayVec;
use rte_rs::{
    Eal, EalOptions, HEADROOM, LcoreThread, Mbuf, Mempool, PoolOptions, data_room_for_mtu,
    free_bulk,
};
use std::collections::BTreeSet;

#[test]
fn mbuf_prepend_append_and_trim_respect_bounds() {
    let world = World::new(1500);
    let mut mbuf = world.pool.frame(b"frame").unwrap();
    assert_eq!(mbuf.headroom(), HEADROOM);
    assert_eq!(mbuf.tailroom(), 2048 - 5);

    assert!(mbuf.prepend(4));
    mbuf.bytes_mut()[..4].copy_from_slice(b"tag ");
    assert!(mbuf.append_zeros(2));
    assert_eq!(mbuf.bytes(), b"tag frame\0\0");
    mbuf.trim_front(4);
    assert_eq!((mbuf.bytes(), mbuf.frame_len(), mbuf.segments()), (&b"frame\0\0"[..], 7, 1));
    mbuf.truncate(8);
    assert_eq!(mbuf.frame_len(), 7);
    mbuf.truncate(6);
    assert_eq!((mbuf.bytes(), mbuf.frame_len()), (&b"frame\0"[..], 6));
    assert!(mbuf.append_zeros(1));

    assert!(!mbuf.prepend(HEADROOM + 1));
    assert!(!mbuf.append_zeros(2048));
    assert!(!mbuf.append(&[0; 2048]));
    assert_eq!(mbuf.bytes(), b"frame\0\0");
    mbuf.trim_front(100);
    assert_eq!(mbuf.bytes(), b"");
}

#[test]
fn drop_and_free_bulk_return_buffers_to_pool() {
    let world = World::new(1500);
    let pool = &world.pool;
    let all = pool.available();
    assert_eq!(all, pool.capacity());
    let mut burst: ArrayVec<Mbuf, 32> = ArrayVec::new();

    assert!(pool.allocate_bulk(&mut burst, 32));
    let copy = pool.copy(&burst[0]).unwrap();
    assert_eq!((burst.len(), pool.available()), (32, all - 33));

    drop(copy);
    free_bulk(&mut burst);
    assert_eq!((burst.len(), pool.available()), (0, all));
    assert!(pool.allocate_bulk(&mut burst, 5));
    drop(burst);
    assert_eq!(pool.available(), all);
}

#[test]
fn bulk_allocation_from_exhausted_pool_is_all_or_nothing() {
    let world = World::new(1500);
    let mut held = Vec::new();
    while let Some(mbuf) = world.pool.allocate() {
        held.push(mbuf);
    }
    assert_eq!(u32::try_from(held.len()).unwrap(), world.pool.capacity());
    held.truncate(held.len() - 10);
    let mut burst: ArrayVec<Mbuf, 32> = ArrayVec::new();

    assert!(!world.pool.allocate_bulk(&mut burst, 11));
    assert!(burst.is_empty());
    assert!(world.pool.allocate_bulk(&mut burst, 10));
    assert_eq!(burst.len(), 10);
}

#[test]
fn worker_reuses_the_buffers_of_a_backlog_and_keeps_no_more_than_its_stash() {
    let eal = Eal::start(&EalOptions::ordinary(64)).unwrap();
    let (name, mbufs) = ("test".to_owned(), 2 * Mempool::STASH);
    let options = PoolOptions { name, mbufs, data_room: 2048, cache: 256, numa_node: None };
    let pool = Mempool::with_stashes(&eal, &options, 1).unwrap();
    // Allocates up to `count` buffers, frees them, and returns their addresses.
    let cycle = |count: usize| -> BTreeSet<usize> {
        let held: Vec<Mbuf> = std::iter::from_fn(|| pool.allocate()).take(count).collect();
        held.iter().map(|mbuf| mbuf.bytes().as_ptr().addr()).collect()
    };

    std::thread::scope(|scope| {
        scope.spawn(|| {
            let _worker = LcoreThread::register(&eal).unwrap();
            let used: BTreeSet<usize> = (0..10).flat_map(|_| cycle(1000)).collect();
            assert!(used.len() < 1500, "{}", used.len());
            assert_eq!(cycle(usize::MAX).len(), mbufs as usize);
        });
    });

    assert_eq!(pool.available(), mbufs);
    let cached = u32::from(options.cache) * 3 / 2;
    assert!(cycle(usize::MAX).len() >= (mbufs - Mempool::STASH - cached) as usize);
}

#[test]
fn data_room_fits_frame_two_tags_and_driver_overhead() {
    assert_eq!(data_room_for_mtu(1500), 2048);
    assert_eq!(data_room_for_mtu(9600), 9728);
    for mtu in [68, 1500, 1946, 1947, 9600, 65000] {
        assert!(u32::from(data_room_for_mtu(mtu)) >= (u32::from(mtu) + 22).min(65024));
        assert_eq!(data_room_for_mtu(mtu) % 512, 0);
    }
}
