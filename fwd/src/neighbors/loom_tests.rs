//! Loom tests of the races between the writer and a worker on one neighbour entry:
//! `RUSTFLAGS="--cfg loom" cargo test -p fwd --release loom`.

use std::net::Ipv4Addr;

use loom::model::Builder;
use loom::sync::Arc;
use loom::thread;

use super::*;

const OLD: u64 = 0x0200_0000_0001;
const NEW: u64 = 0x0400_0000_0002;

fn explore(model: impl Fn() + Sync + Send + 'static) {
    let mut builder = Builder::new();
    builder.preemption_bound = Some(3);
    builder.check(model);
}

fn key(fid: u16, number: u32) -> Key {
    Key::new(Fid(fid), Ipv4Addr::from_bits(number).into())
}

fn neighbor(mac: u64, is_router: bool) -> Neighbor {
    Neighbor { mac: MacAddr::from_u64(mac), is_router }
}

#[test]
fn reader_never_sees_a_torn_neighbor_entry() {
    explore(|| {
        let entry = Arc::new(Entry::default());
        entry.set(key(1, 1), neighbor(OLD, false));
        let reader = {
            let entry = Arc::clone(&entry);
            thread::spawn(move || entry.get(key(1, 1)))
        };
        entry.set(key(1, 1), neighbor(NEW, true));
        let seen = reader.join().unwrap();
        let possible = [None, Some(neighbor(OLD, false)), Some(neighbor(NEW, true))];
        assert!(possible.contains(&seen), "{seen:?}");
        assert_eq!(entry.get(key(1, 1)), Some(neighbor(NEW, true)));
    });
}

#[test]
fn reused_entry_never_returns_the_mac_of_another_address() {
    explore(|| {
        let entry = Arc::new(Entry::default());
        entry.set(key(1, 1), neighbor(OLD, false));
        let reader = {
            let entry = Arc::clone(&entry);
            thread::spawn(move || (entry.get(key(1, 1)), entry.get(key(2, 2))))
        };
        entry.clear();
        entry.set(key(2, 2), neighbor(NEW, false));
        let (first, second) = reader.join().unwrap();
        assert!([None, Some(neighbor(OLD, false))].contains(&first), "{first:?}");
        assert!([None, Some(neighbor(NEW, false))].contains(&second), "{second:?}");
    });
}
