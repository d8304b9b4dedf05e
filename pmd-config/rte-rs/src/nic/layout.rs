//! The number and purpose of a NIC's queues.
//!
//! ```text
//!   receive:   [not IP]  data ... data  [control]
//!   transmit:  data ... data  [control ... control]
//! ```
//!
//! All receive queues are polled alike, so a frame that the NIC steers to an unexpected queue is still forwarded.

use super::driver::{Driver, Matching, QueueCounts};
use super::settings::NicSettings;
use std::ops::Range;

/// The queue and RSS limits that a NIC reports.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    pub(crate) receive_queues: u16,
    pub(crate) transmit_queues: u16,
    /// Size of the RSS redirection table; 0 without RSS.
    pub(crate) rss_entries: u16,
}

/// The queues of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Layout {
    /// The receive queues that RSS spreads over. A queue before them gets non-IP frames, which have no hash; this
    /// separates BPDUs on a NIC that cannot match their address.
    data: Range<u16>,
    /// Whether a control receive queue follows the data queues.
    has_control: bool,
    /// Whether each data transmit queue has a companion queue for control frames.
    has_express: bool,
}

impl Layout {
    /// A layout with `pairs` queue pairs, all for data.
    pub(crate) const fn plain(pairs: u16) -> Self {
        Self { data: 0..pairs, has_control: false, has_express: false }
    }

    /// Returns a layout with one queue pair per worker, capped at the NIC's limit. If queues are scarce, the control
    /// queue takes precedence over a data queue: such NICs are slow enough to need fewer workers.
    pub(crate) fn for_nic(
        workers: u16,
        capacity: Capacity,
        driver: Driver,
        settings: &NicSettings,
    ) -> Self {
        let Capacity { receive_queues, transmit_queues, rss_entries } = capacity;
        let has_control = settings.control_queue
            && driver.matching != Matching::Nothing
            && rss_entries > 0
            && receive_queues > 1;
        let room = receive_queues - u16::from(has_control);
        let pairs = workers.min(room).min(transmit_queues).max(1);
        let pairs = match driver.queue_counts {
            QueueCounts::Any => pairs,
            QueueCounts::PowerOfTwo => 1 << pairs.ilog2(),
            QueueCounts::One => 1,
        };
        let first = u16::from(has_control && driver.matching != Matching::Anything && pairs < room);
        let has_express = has_control && transmit_queues / 2 >= pairs;
        Self { data: first..first + pairs, has_control, has_express }
    }

    /// Number of data queue pairs.
    pub(crate) const fn pairs(&self) -> u16 {
        self.data.end - self.data.start
    }

    pub(crate) fn receive_queues(&self) -> u16 {
        self.data.end + u16::from(self.has_control)
    }

    pub(crate) const fn transmit_queues(&self) -> u16 {
        if self.has_express { 2 * self.pairs() } else { self.pairs() }
    }

    /// The receive queue for control frames.
    pub(crate) fn control(&self) -> Option<u16> {
        self.has_control.then_some(self.data.end)
    }

    /// Whether non-IP frames have their own receive queue.
    pub(crate) const fn has_non_ip_queue(&self) -> bool {
        self.data.start > 0
    }

    /// The control transmit queue that is paired with data queue `index`.
    pub(crate) fn express(&self, index: u16) -> Option<u16> {
        self.has_express.then(|| self.pairs() + index)
    }

    /// An endless iterator over the queue of each RSS table entry.
    pub(crate) fn rss_table(&self) -> impl Iterator<Item = u16> + use<> {
        self.data.clone().cycle()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(driver: &str, workers: u16, queues: u16, settings: &NicSettings) -> Layout {
        let capacity =
            Capacity { receive_queues: queues, transmit_queues: queues, rss_entries: 128 };
        Layout::for_nic(workers, capacity, Driver::named(driver), settings)
    }

    /// Renders a layout as one letter per receive queue, then one per transmit queue: `d` for data, `c` for control,
    /// `n` for non-IP.
    fn render(layout: &Layout) -> String {
        let receive = (0..layout.receive_queues()).map(|queue| match queue {
            _ if layout.control() == Some(queue) => 'c',
            _ if layout.rss_table().take(128).any(|entry| entry == queue) => 'd',
            _ => 'n',
        });
        let is_express = |queue| (0..layout.pairs()).any(|at| layout.express(at) == Some(queue));
        let transmit =
            (0..layout.transmit_queues()).map(|at| if is_express(at) { 'c' } else { 'd' });
        receive.chain([' ']).chain(transmit).collect()
    }

    #[test]
    fn queue_layout_respects_nic_capacity_and_driver_limits() {
        for (driver, workers, queues, expected) in [
            ("net_virtio", 3, 1, "d d"),
            ("net_virtio", 3, 8, "ddd ddd"),
            ("net_vmxnet3", 3, 16, "dd dd"),
            ("net_vmxnet3", 4, 16, "dddd dddd"),
            ("net_e1000_em", 2, 2, "d d"),
            ("net_e1000_igb", 2, 1, "d d"),
            ("net_e1000_igb", 3, 2, "dc dc"),
            ("net_e1000_igb", 2, 4, "nddc ddcc"),
            ("net_e1000_igb", 3, 4, "dddc ddd"),
            ("net_i40e", 1, 64, "ndc dc"),
            ("mlx5_pci", 2, 1024, "ddc ddcc"),
            ("net_unheard_of", 2, 64, "dd dd"),
        ] {
            let layout = layout(driver, workers, queues, &NicSettings::default());
            assert_eq!(render(&layout), expected, "{driver}, {workers} workers, {queues} queues");
        }
    }

    #[test]
    fn no_control_queue_when_disabled_or_without_rss_table() {
        let off = NicSettings { control_queue: false, ..NicSettings::default() };
        assert_eq!(layout("net_ice", 2, 64, &off), Layout::plain(2));
        let capacity = Capacity { receive_queues: 64, transmit_queues: 64, rss_entries: 0 };
        let without_rss =
            Layout::for_nic(2, capacity, Driver::named("net_ice"), &NicSettings::default());
        assert_eq!(without_rss, Layout::plain(2));
    }

    #[test]
    fn layout_never_exceeds_nic_queue_count() {
        for driver in ["net_vmxnet3", "net_ixgbe", "net_ice"] {
            for (workers, queues) in (1..12).flat_map(|a| (1..12).map(move |b| (a, b))) {
                let layout = layout(driver, workers, queues, &NicSettings::default());
                assert!((1..=workers).contains(&layout.pairs()), "{layout:?}");
                assert!(layout.receive_queues().max(layout.transmit_queues()) <= queues);
            }
        }
    }
}
