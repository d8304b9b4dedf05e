//! Takes down the links of NICs that the kernel does not manage, while a worker stalls.
//!
//! Only the process that drives such a NIC can set its link. A separate thread does so, because a driver may take a
//! second and heartbeats must continue.

use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;

use bridge_model::compile::Link;

use super::Links;

/// The NICs that are held down, by interface ID.
pub(super) struct NicLinks {
    down: Links,
    orders: Sender<(u32, Link)>,
    thread: JoinHandle<()>,
}

impl NicLinks {
    /// Starts the thread, which calls `set` for each change.
    pub(super) fn start(mut set: impl FnMut(u32, Link) + Send + 'static) -> std::io::Result<Self> {
        let (orders, received) = channel();
        let thread = std::thread::Builder::new().name("sluice-nic-link".to_owned());
        let thread = thread.spawn(move || {
            let _ = rte_rs::request_realtime();
            for (nic, link) in received {
                set(nic, link);
            }
        })?;
        Ok(Self { down: Links::new(), orders, thread })
    }

    /// Takes the links in `down` down, and brings all others back up. Does not block.
    pub(super) fn hold_down(&mut self, down: Links) {
        let lost = down.difference(&self.down).map(|nic| (*nic, Link::Down));
        let back = self.down.difference(&down).map(|nic| (*nic, Link::Up));
        for order in lost.chain(back) {
            // The send cannot fail: the receiving thread runs until `orders` is dropped.
            let _ = self.orders.send(order);
        }
        self.down = down;
    }

    /// Restores every link, and waits until that is done.
    pub(super) fn stop(mut self) {
        self.hold_down(Links::new());
        drop(self.orders);
        // The join fails only if the thread panicked, and then there is nothing left to stop.
        let _ = self.thread.join();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nic_link_is_set_once_per_change_and_restored_on_stop() {
        let (sender, receiver) = channel();
        let mut nics = NicLinks::start(move |nic, link| sender.send((nic, link)).unwrap()).unwrap();
        for down in [&[][..], &[1], &[1], &[1, 2], &[2]] {
            nics.hold_down(down.iter().copied().collect());
        }
        nics.stop();
        let expected = [(1, Link::Down), (2, Link::Down), (1, Link::Up), (2, Link::Up)];
        assert_eq!(receiver.iter().collect::<Vec<_>>(), expected);
    }
}
