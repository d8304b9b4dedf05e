use std::os::fd::AsFd as _;
use std::sync::atomic::Ordering::SeqCst;
use std::{mem, thread};

use nix::sys::socket::{AddressFamily, SockFlag, SockType, socketpair};

use super::*;
use crate::memif::{self, Descriptor, Layout, Link};

const LAYOUT: Layout = Layout { pairs: 1, log2_slots: 3, buffer_len: 100 };

/// A server, and a client that has offered all its buffers.
fn link() -> (MemifServer, Link) {
    let (ours, theirs) =
        socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC).unwrap();
    let server = thread::spawn(move || memif::serve(ours.as_fd(), |_| Ok(1)).unwrap());
    let client = memif::connect(theirs.as_fd(), 0, LAYOUT, None).unwrap();
    client.receive[0].head().store(8, SeqCst);
    (MemifServer::split(server.join().unwrap(), 1).remove(0), client)
}

/// Acts as the client: echoes every received buffer to the server unchanged, and offers the buffer for receiving again.
fn reflect(client: &Link) {
    let (receive, transmit) = (&client.receive[0], &client.transmit[0]);
    while transmit.head().load(SeqCst) != receive.tail().load(SeqCst) {
        let position = transmit.head().fetch_add(1, SeqCst);
        transmit.set(position, receive.get(position));
        receive.set(position, Descriptor { len: LAYOUT.buffer_len, ..receive.get(position) });
        receive.head().fetch_add(1, SeqCst);
    }
}

fn received(server: &mut MemifServer) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    server.receive(&mut |frames| all.extend(frames.iter().map(|frame| frame.to_vec())));
    all
}

#[test]
fn single_and_chained_frames_round_trip_across_ring_wraparound() {
    let (mut server, client) = link();
    let mut bytes = (0..=250).cycle();
    let cases = [(60, 100, 8), (100, 100, 8), (101, 101, 4), (60, 250, 6), (250, 250, 2)];
    for (len, room, count) in cases.into_iter().cycle().take(10_000) {
        let mut sent = Vec::new();
        let mut write = |buffers: &mut [&mut [u8]]| {
            for buffer in buffers {
                *buffer = &mut mem::take(buffer)[..len];
                buffer.fill_with(|| bytes.next().unwrap());
                sent.push(buffer.to_vec());
            }
        };
        assert_eq!(server.send(BATCH, room, &mut write), count);
        reflect(&client);
        assert_eq!(received(&mut server), sent);
    }
}

#[test]
fn staged_frames_reach_the_client_only_when_published() {
    let (mut server, client) = link();
    assert_eq!([5, 5].map(|most| server.stage(most, 60, &mut |_| ())), [5, 3]);
    reflect(&client);
    assert_eq!(server.waiting(), 0);

    server.publish();
    reflect(&client);
    assert_eq!((server.waiting(), received(&mut server).len(), server.waiting()), (8, 8, 0));
}

#[test]
fn out_of_bounds_descriptor_yields_empty_frame() {
    let (mut server, client) = link();
    let ring = &client.transmit[0];
    ring.set(0, Descriptor { region: 1, ..ring.get(0) });
    ring.set(1, Descriptor { offset: u32::MAX, ..ring.get(1) });
    ring.head().store(3, SeqCst);
    assert_eq!(received(&mut server), [vec![], vec![], vec![0; 100]]);
}
