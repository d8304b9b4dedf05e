//! Tests of memif links with both ends in this process.

use crate::support::{Port, TIMEOUT, World, frame, frames, service_tagged};
use arrayvec::ArrayVec;
use rte_rs::{
    BURST, Device, DeviceConfig, DeviceSpec, LinkState, Lookahead, Mbuf, Mempool, PoolOptions, Role,
};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

#[test]
fn frames_up_to_jumbo_cross_a_memif_link_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("memif.sock");
    let world = World::new(9600);
    let mut server = world.start(&DeviceSpec::memif("s", &socket, 7, Role::Server, 9600).unwrap());
    let mut client = world.start(&DeviceSpec::memif("c", &socket, 7, Role::Client, 9600).unwrap());
    server.wait_for(LinkState::Up);
    client.wait_for(LinkState::Up);

    world.cross(&mut server, &mut client, &frames(9600));
    world.cross(&mut client, &mut server, &frames(9600));
    world.cross(&mut client, &mut server, &service_tagged(9600));
}

/// Queues several bursts with every short length, and one frame that needs two slots, then receives them.
fn cross_backlog(world: &World, from: &mut Port, to: &mut Port, round: u8) {
    let content = |len: usize| (0..=250).cycle().skip(round.into()).take(len).collect::<Vec<u8>>();
    let sent: Vec<_> = (14..100).chain([2000]).chain(100..200).map(content).collect();
    let deadline = Instant::now() + TIMEOUT;
    for chunk in sent.chunks(BURST) {
        let mut burst: ArrayVec<Mbuf, BURST> =
            chunk.iter().map(|frame| world.pool.frame(frame).unwrap()).collect();
        while !burst.is_empty() {
            from.tx.transmit(&mut burst);
            assert!(burst.is_empty() || Instant::now() < deadline, "the ring stays full");
        }
    }
    let (mut received, mut lookahead) = (Vec::new(), Lookahead::EMPTY);
    while received.len() < sent.len() {
        let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
        to.rx.receive(&mut burst);
        assert!(!burst.is_empty() || Instant::now() < deadline, "{} arrived", received.len());
        to.rx.look_ahead(&mut lookahead);
        (0..=BURST).for_each(|index| lookahead.prefetch(index));
        received.extend(burst.iter().map(|frame| frame.bytes().to_vec()));
    }
    assert_eq!(received, sent);
}

#[test]
fn backlog_crosses_the_end_of_a_memif_ring_in_order() {
    let world = World::new(1500);
    for is_zero_copy in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("memif.sock");
        let spec = |name, role| DeviceSpec::memif(name, &socket, 0, role, 1500);
        let mut server = world.start(&spec("s", Role::Server).unwrap());
        let client = if is_zero_copy {
            DeviceSpec::memif_zero_copy("c", &socket, 0)
        } else {
            spec("c", Role::Client)
        };
        let mut client = world.start(&client.unwrap());
        server.wait_for(LinkState::Up);
        client.wait_for(LinkState::Up);
        for round in 0..24 {
            cross_backlog(&world, &mut server, &mut client, round);
            cross_backlog(&world, &mut client, &mut server, round);
        }
    }
}

#[test]
fn long_frame_spans_several_memif_buffers() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("memif.sock");
    let world = World::new(9600);
    let mut server = world.start(&DeviceSpec::memif("s", &socket, 0, Role::Server, 9600).unwrap());
    let mut client = world.start(&DeviceSpec::memif("c", &socket, 0, Role::Client, 68).unwrap());

    for _ in 0..10 {
        world.cross(&mut server, &mut client, &frames(9600));
        world.cross(&mut client, &mut server, &frames(9600));
    }
}

#[test]
fn memif_links_on_one_socket_are_independent() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("memif.sock");
    let world = World::new(1500);
    let config = DeviceConfig { queues: 2, ..DeviceConfig::bridge(1500) };
    let start = |id, role| {
        let spec = DeviceSpec::memif("m", &socket, id, role, 1500).unwrap();
        Device::plug(&world.eal, &spec).unwrap().start(&config, &world.pool).unwrap()
    };

    for (mut server, mut client) in
        [3, 4].map(|id| (start(id, Role::Server), start(id, Role::Client)))
    {
        for at in 0..2 {
            world.cross_queues(&mut server.transmit[at], &mut client.receive[at], &frames(1500));
            world.cross_queues(&mut client.transmit[at], &mut server.receive[at], &frames(1500));
        }
        assert!(socket.exists());
    }
    assert!(!socket.exists());
}

#[test]
fn zero_copy_client_reconnects_without_leaking_buffers() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("memif.sock");
    let mut world = World::new(1500);
    let mut client = world.start(&DeviceSpec::memif_zero_copy("c", &socket, 0).unwrap());
    let other = PoolOptions {
        name: "other".to_owned(),
        mbufs: 255,
        data_room: 2048,
        cache: 0,
        numa_node: None,
    };
    let (shared, other) = (world.pool.clone(), Mempool::new(&world.eal, &other).unwrap());
    // Send enough frames for the ring positions to wrap around at 65,536.
    let many: Vec<_> = frames(1500).into_iter().cycle().take(66_000).collect();

    for pool in [&shared, &other] {
        world.pool = pool.clone();
        let mut server =
            world.start(&DeviceSpec::memif("s", &socket, 0, Role::Server, 1500).unwrap());
        world.cross(&mut server, &mut client, &many);
        world.cross(&mut client, &mut server, &many);
        send_without_peer(&world, &mut client);
        server.close();
        wait_until_full(&shared);
        wait_until_full(&other);
    }
}

#[track_caller]
pub(crate) fn wait_until_full(pool: &Mempool) {
    let deadline = Instant::now() + TIMEOUT;
    while pool.available() != pool.capacity() {
        assert!(Instant::now() < deadline, "{} of {} buffers", pool.available(), pool.capacity());
        std::thread::yield_now();
    }
}

#[test]
fn memif_link_recovers_when_client_reconnects() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("memif.sock");
    let world = World::new(1500);
    let client_spec = DeviceSpec::memif("c", &socket, 0, Role::Client, 1500).unwrap();
    let mut server = world.start(&DeviceSpec::memif("s", &socket, 0, Role::Server, 1500).unwrap());
    for _ in 0..3 {
        assert_eq!(server.device.link(), LinkState::Down);
        let mut client = world.start(&client_spec);
        server.wait_for(LinkState::Up);
        client.wait_for(LinkState::Up);
        world.cross(&mut server, &mut client, &frames(1500));
        client.close();
        server.wait_for(LinkState::Down);
        send_without_peer(&world, &mut server);
    }
}

#[test]
fn memif_server_survives_disconnects_under_load() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("memif.sock");
    let world = World::new(1500);
    let client_spec = DeviceSpec::memif("c", &socket, 0, Role::Client, 1500).unwrap();
    let Port { device, mut rx, mut tx } =
        world.start(&DeviceSpec::memif("s", &socket, 0, Role::Server, 1500).unwrap());
    let done = AtomicBool::new(false);
    let received = AtomicU64::new(0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
            while !done.load(Ordering::Relaxed) {
                received.fetch_add(rx.receive(&mut burst) as u64, Ordering::Relaxed);
                while !burst.is_full() {
                    burst.extend(world.pool.frame(&frame(1514, &[])));
                }
                tx.transmit(&mut burst);
                burst.clear();
            }
        });
        for _ in 0..50 {
            let mut client = world.start(&client_spec);
            client.wait_for(LinkState::Up);
            let before = received.load(Ordering::Relaxed);
            let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
            while received.load(Ordering::Relaxed) < before + 1000 {
                client.rx.receive(&mut burst);
                burst.clear();
                burst.extend((0..BURST).filter_map(|_| world.pool.frame(&frame(1514, &[]))));
                client.tx.transmit(&mut burst);
                burst.clear();
            }
            client.close();
            let deadline = Instant::now() + TIMEOUT;
            while device.link() == LinkState::Up {
                assert!(Instant::now() < deadline, "the loss of the peer goes unnoticed");
                std::thread::yield_now();
            }
        }
        done.store(true, Ordering::Relaxed);
    });
}

/// Sends more frames than any ring holds, to check that a driver without a peer neither blocks nor crashes.
pub(crate) fn send_without_peer(world: &World, port: &mut Port) {
    let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
    for _ in 0..200 {
        if burst.is_empty() {
            burst.extend((0..BURST).map(|_| world.pool.frame(&frame(64, &[])).unwrap()));
        }
        port.tx.transmit(&mut burst);
    }
}
