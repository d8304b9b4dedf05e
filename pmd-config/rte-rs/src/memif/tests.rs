use std::os::fd::{AsFd as _, OwnedFd};
use std::thread;

use nix::sys::socket::{AddressFamily, SockFlag, SockType, socketpair};

use super::handshake::{event, send};
use super::message::{ETHERNET, VERSION};
use super::*;
use crate::SharedMemory;

const LAYOUT: Layout = Layout { pairs: 2, log2_slots: 4, buffer_len: 128 };

fn sockets() -> (OwnedFd, OwnedFd) {
    socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC).unwrap()
}

/// Runs a handshake, and returns the server's result and the client's.
fn run_handshake(accepted: Result<u16, String>) -> [Result<Link, HandshakeError>; 2] {
    let (ours, theirs) = sockets();
    let (_, file) = SharedMemory::create(c"buffers", 5000).unwrap();
    thread::scope(|scope| {
        let server = scope.spawn(|| serve(ours.as_fd(), |_| accepted));
        let client = connect(theirs.as_fd(), 7, LAYOUT, Some((file.as_fd(), 5000)));
        [server.join().unwrap(), client]
    })
}

#[test]
fn handshake_shares_rings_with_one_buffer_per_slot() {
    let [server, client] = run_handshake(Ok(2)).map(Result::unwrap);
    assert_eq!((server.id, server.regions[1].size()), (7, 5000));
    let rings = server.receive.iter().chain(&server.transmit);
    let slots: Vec<_> = rings.flat_map(|ring| (0..ring.slots()).map(|at| ring.get(at))).collect();
    assert_eq!(slots.len(), 64);
    assert!(slots.windows(2).all(|pair| pair[1].offset == pair[0].offset + 128));
    assert!(server.regions[0].at(slots[63].offset, 128).is_some());
    assert!(server.regions[0].at(slots[63].offset, 129).is_none());

    let descriptor = Descriptor { flags: 1, region: 2, len: 3, offset: 4 };
    client.transmit[1].set(17, descriptor);
    assert_eq!(server.receive[1].get(1), descriptor);
}

#[test]
fn refused_client_receives_the_reason() {
    for (accepted, expected) in [(Err("no\nid 7".to_owned()), "no?id 7"), (Ok(1), "at most 1")] {
        let [_, client] = run_handshake(accepted).map(|end| end.unwrap_err().to_string());
        assert!(client.starts_with("the peer refuses") && client.ends_with(expected), "{client}");
    }
}

#[test]
fn out_of_bounds_regions_and_rings_are_rejected() {
    let cases = [
        (4097, 0, 4, "region 0: 4097 bytes were announced, and the file has 4096"),
        (4096, 3712, 4, "a link needs a ring in each direction"),
        (4096, 3728, 4, "ring 0 does not fit region 0"),
        (4096, 4, 4, "ring 0 does not fit region 0"),
        (4096, 0, 200, "ring 0 does not fit region 0"),
    ];
    for (len, offset, log2_slots, expected) in cases {
        let (ours, theirs) = sockets();
        let ((_, file), event) = (SharedMemory::create(c"rings", 4096).unwrap(), event().unwrap());
        let direction = Direction::ToServer;
        let ring = RingInfo { direction, index: 0, region: 0, offset, log2_slots, private_len: 0 };
        for (message, file) in [
            (Message::Init { version: VERSION, id: 0, mode: ETHERNET }, None),
            (Message::AddRegion { index: 0, len }, Some(file.as_fd())),
            (Message::AddRing(ring), Some(event.as_fd())),
            (Message::Connect, None),
        ] {
            send(theirs.as_fd(), &message, file).unwrap();
        }
        assert_eq!(serve(ours.as_fd(), |_| Ok(1)).unwrap_err().to_string(), expected);
    }
}
