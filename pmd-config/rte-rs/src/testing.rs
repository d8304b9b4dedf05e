//! Fixtures of the unit tests.

use crate::{Eal, EalOptions, Mempool, PoolOptions};

pub(crate) fn start_eal() -> (Eal, Mempool) {
    let eal = Eal::start(&EalOptions::ordinary(64)).unwrap();
    let options = PoolOptions {
        name: "p".to_owned(),
        mbufs: 2047,
        data_room: 2048,
        cache: 0,
        numa_node: None,
    };
    let pool = Mempool::new(&eal, &options).unwrap();
    (eal, pool)
}
