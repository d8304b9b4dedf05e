//! Counters that drivers keep.

/// A device's basic counters. Whether byte counts include the FCS depends on the driver, and not all drivers count
/// transmit drops.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Frames received.
    pub received_frames: u64,
    /// Bytes received.
    pub received_bytes: u64,
    /// Frames that the device dropped because the host did not collect them in time.
    pub missed_frames: u64,
    /// Frames received damaged.
    pub receive_errors: u64,
    /// Frames lost because the pool was exhausted.
    pub no_buffer: u64,
    /// Frames sent.
    pub sent_frames: u64,
    /// Bytes sent.
    pub sent_bytes: u64,
    /// Frames that the driver took and could not send.
    pub transmit_errors: u64,
}

impl Statistics {
    /// Returns these counters under DPDK's xstats names, for devices without a DPDK driver.
    pub(crate) fn extended(self) -> Vec<ExtendedStatistic> {
        let named = [
            ("rx_good_packets", self.received_frames),
            ("tx_good_packets", self.sent_frames),
            ("rx_good_bytes", self.received_bytes),
            ("tx_good_bytes", self.sent_bytes),
            ("rx_missed_errors", self.missed_frames),
            ("rx_errors", self.receive_errors),
            ("tx_errors", self.transmit_errors),
            ("rx_mbuf_allocation_errors", self.no_buffer),
        ];
        named.map(|(name, value)| ExtendedStatistic { name: name.to_owned(), value }).into()
    }
}

impl From<&dpdk_sys::rte_eth_stats> for Statistics {
    fn from(raw: &dpdk_sys::rte_eth_stats) -> Self {
        Self {
            received_frames: raw.ipackets,
            received_bytes: raw.ibytes,
            missed_frames: raw.imissed,
            receive_errors: raw.ierrors,
            no_buffer: raw.rx_nombuf,
            sent_frames: raw.opackets,
            sent_bytes: raw.obytes,
            transmit_errors: raw.oerrors,
        }
    }
}

/// A driver-specific counter (xstat).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtendedStatistic {
    /// The driver's name for the counter, such as `rx_good_packets`.
    pub name: String,
    pub value: u64,
}
