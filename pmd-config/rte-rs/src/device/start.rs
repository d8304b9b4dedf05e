//! Configuring and starting a device.

use super::open::Core;
use super::{DeviceConfig, DeviceError, TransmitFree};
use crate::errno::Errno;
use crate::kernel::KernelInterface;
use crate::log::{self, LogLevel};
use crate::mempool::{FRAME_OVERHEAD, Mempool};
use crate::nic::{CONTROL_DESCRIPTORS, Layout};
use dpdk_sys::{
    SLUICE_DEV_INTR_LSC, SLUICE_RSS_FLOWS, SLUICE_TX_FAST_FREE, rte_eth_conf, rte_eth_dev_info,
    rte_eth_rx_mq_mode,
};
use std::mem::MaybeUninit;
use std::os::fd::RawFd;

/// Bytes that two VLAN tags add to a frame.
const TAGS: u16 = 8;
/// Bytes that drivers add to an MTU to get the frame length: Ethernet header and FCS.
const HEADER_AND_FCS: u32 = 18;
/// The MTU that every driver supports.
const ETHERNET_MTU: u16 = 1500;

/// Queue layout and frame limit of a started device.
#[derive(Debug)]
pub(crate) struct Started {
    pub(crate) layout: Layout,
    /// Length in bytes of the longest frame that can be sent.
    pub(crate) max_frame_len: u32,
}

/// The lengths of a receive and a transmit ring.
#[derive(Clone, Copy)]
struct Descriptors {
    receive: u16,
    transmit: u16,
}

impl Core {
    /// Configures and starts the device. If that fails with control queues, retries without them.
    pub(crate) fn start(
        &self,
        config: &DeviceConfig,
        pool: &Mempool,
    ) -> Result<Started, DeviceError> {
        let info = self.raw_info();
        let most = info.max_rx_queues.min(info.max_tx_queues);
        // Some drivers create queues from their arguments, and fill them even if nobody polls them.
        let (asked, created) = (config.queues, info.nb_rx_queues);
        if self.spec().is_any_vdev() && !(created..=most).contains(&asked) {
            let device = self.name().to_owned();
            return Err(DeviceError::VdevQueues { device, asked, created, most });
        }
        let layout = match self.nic() {
            Some(nic) if most > 0 => nic.layout(asked, &info),
            _ if (1..=most).contains(&asked) => Layout::plain(asked),
            _ => {
                let device = self.name().to_owned();
                return Err(DeviceError::Queues { device, asked, most });
            }
        };
        let plain = Layout::plain(layout.pairs());
        let is_plain = layout == plain;
        match self.start_with(config, layout, &info, pool) {
            Err(error @ DeviceError::Step { .. }) if !is_plain => {
                log::note(LogLevel::Warning, &format!("trying without control queues: {error}"));
                self.start_with(config, plain, &info, pool)
            }
            started => started,
        }
    }

    fn start_with(
        &self,
        config: &DeviceConfig,
        layout: Layout,
        info: &rte_eth_dev_info,
        pool: &Mempool,
    ) -> Result<Started, DeviceError> {
        self.check_room(config.mtu, pool)?;
        self.configure(config, &layout, info)?;
        if let Some(kernel) = self.kernel() {
            self.set_kernel_mtu(kernel, config.mtu)?;
        }
        let max_frame_len = match self.tap() {
            Some(_) => pool.data_room().into(),
            None => u32::from(config.mtu) + u32::from(FRAME_OVERHEAD),
        };
        self.set_up_queues(config, &layout, info, pool)?;
        {
            let mut control = self.control();
            let mark = log::mark();
            // SAFETY: the device is plugged, configured, its queues are set up, and it is stopped.
            let code = unsafe { dpdk_sys::rte_eth_dev_start(self.id().0) };
            self.check_since("start", code, mark)?;
            control.started = true;
        }
        let finished = self.after_start(config);
        if finished.is_err() {
            // Stopping is safe: no queue object exists yet.
            drop(self.stop());
        } else if let Some(nic) = self.nic() {
            nic.after_start(self, &layout, info);
        }
        finished.map(|()| Started { layout, max_frame_len })
    }

    /// Returns the descriptor that each receive queue of a started tap reads. Empty for other devices.
    pub(crate) fn tap_descriptors(&self, layout: &Layout) -> Box<[RawFd]> {
        let _control = self.control();
        let queues = (0..layout.receive_queues()).filter(|_| self.tap().is_some());
        // SAFETY: the device is plugged while `self` exists, and DPDK checks the queue.
        let of = |queue| unsafe { dpdk_sys::rte_eth_dev_rx_intr_ctl_q_get_fd(self.id().0, queue) };
        queues.map(of).take_while(|descriptor| *descriptor >= 0).collect()
    }

    /// Brings up the kernel interface and sets the receive filters of a started device.
    fn after_start(&self, config: &DeviceConfig) -> Result<(), DeviceError> {
        if let Some(kernel) = self.kernel() {
            let up = kernel.set_up();
            up.map_err(|errno| self.errno_error("set up the kernel interface of", errno))?;
        }
        self.set_promiscuous(config.promiscuous)?;
        if config.promiscuous {
            let _control = self.control();
            // SAFETY: the device is plugged while `self` exists. With most drivers promiscuous mode includes multicast;
            // those that separate the two support this call.
            unsafe { dpdk_sys::rte_eth_allmulticast_enable(self.id().0) };
        }
        Ok(())
    }

    fn errno_error(&self, step: &'static str, errno: Errno) -> DeviceError {
        let diagnosis = crate::remedy::Diagnosis { lines: Vec::new(), remedy: None };
        DeviceError::Step { step, device: self.name().to_owned(), errno, diagnosis }
    }

    /// Checks that a frame of this MTU fits into one buffer of `pool`.
    fn check_room(&self, mtu: u16, pool: &Mempool) -> Result<(), DeviceError> {
        let (needed, room) = (mtu.saturating_add(FRAME_OVERHEAD), pool.data_room());
        if room < needed {
            return Err(DeviceError::DataRoom {
                device: self.name().to_owned(),
                mtu,
                needed,
                room,
            });
        }
        Ok(())
    }

    fn set_kernel_mtu(&self, kernel: &KernelInterface, mtu: u16) -> Result<(), DeviceError> {
        let refused = |errno| DeviceError::Mtu { device: self.name().to_owned(), mtu, errno };
        kernel.set_mtu(mtu.into()).map_err(refused)
    }

    /// Returns the MTU to configure in the driver, with room for VLAN tags where possible.
    fn driver_mtu(&self, mtu: u16, info: &rte_eth_dev_info) -> Result<u32, DeviceError> {
        let most = u32::from(info.max_mtu).min(info.max_rx_pktlen.saturating_sub(HEADER_AND_FCS));
        // A tap's driver only receives, and fills a whole buffer whatever its MTU.
        if self.tap().is_some() {
            return Ok(ETHERNET_MTU.into());
        }
        let fitted = if let Some(nic) = self.nic() {
            nic.driver.mtu_with_tags(mtu, most)
        } else {
            let most = most.max(u32::from(ETHERNET_MTU));
            let fits = u32::from(mtu) <= most;
            fits.then(|| (u32::from(mtu) + u32::from(TAGS)).min(most))
        };
        fitted.ok_or_else(|| DeviceError::MtuAbove { device: self.name().to_owned(), mtu, most })
    }

    fn configure(
        &self,
        config: &DeviceConfig,
        layout: &Layout,
        info: &rte_eth_dev_info,
    ) -> Result<(), DeviceError> {
        let conf = MaybeUninit::<rte_eth_conf>::zeroed();
        // SAFETY: all-zero is a valid `rte_eth_conf`: no offload, no feature, automatic speed.
        let mut conf = unsafe { conf.assume_init() };
        conf.rxmode.mtu = self.driver_mtu(config.mtu, info)?;
        let hashed = info.flow_type_rss_offloads & SLUICE_RSS_FLOWS;
        if layout.receive_queues() > 1 && hashed != 0 {
            conf.rxmode.mq_mode = rte_eth_rx_mq_mode::RTE_ETH_MQ_RX_RSS;
            conf.rx_adv_conf.rss_conf.rss_hf = hashed;
        }
        if config.transmit_free == TransmitFree::OnePool {
            conf.txmode.offloads = info.tx_offload_capa & SLUICE_TX_FAST_FREE;
        }
        // SAFETY: `dev_flags` is null or points to the device's flags, which live as long as the device.
        let flags = unsafe { info.dev_flags.as_ref() }.copied().unwrap_or_default();
        conf.intr_conf.set_lsc(u32::from(flags & SLUICE_DEV_INTR_LSC != 0));
        // With receive interrupts, a tap's driver names the descriptors of its queues.
        conf.intr_conf.set_rxq(u32::from(self.tap().is_some()));
        if let Some(nic) = self.nic() {
            nic.configure(self, info, flags, &mut conf)?;
        }
        let (id, receive, transmit) =
            (self.id().0, layout.receive_queues(), layout.transmit_queues());
        let _control = self.control();
        let mark = log::mark();
        // SAFETY: the device is plugged and stopped, and DPDK copies `conf`.
        let code =
            unsafe { dpdk_sys::rte_eth_dev_configure(id, receive, transmit, &raw const conf) };
        self.check_since("configure", code, mark)?;
        if self.nic().is_some_and(|nic| nic.driver.needs_set_mtu()) {
            let mtu = u16::try_from(conf.rxmode.mtu).unwrap_or(u16::MAX);
            // SAFETY: the device is plugged and configured.
            let code = unsafe { dpdk_sys::rte_eth_dev_set_mtu(id, mtu) };
            self.check_since("set the MTU of", code, mark)?;
        }
        Ok(())
    }

    /// Rounds the `wanted` ring sizes to values that the driver supports. The caller holds the control lock.
    fn adjust_descriptors(&self, wanted: Descriptors) -> Result<Descriptors, DeviceError> {
        let Descriptors { mut receive, mut transmit } = wanted;
        let (id, mark) = (self.id().0, log::mark());
        // SAFETY: the device is plugged, and `receive` and `transmit` are valid for writes.
        let code = unsafe {
            dpdk_sys::rte_eth_dev_adjust_nb_rx_tx_desc(id, &raw mut receive, &raw mut transmit)
        };
        self.check_since("set the descriptors of", code, mark)?;
        Ok(Descriptors { receive, transmit })
    }

    fn set_up_queues(
        &self,
        config: &DeviceConfig,
        layout: &Layout,
        info: &rte_eth_dev_info,
        pool: &Mempool,
    ) -> Result<(), DeviceError> {
        let id = self.id().0;
        let _control = self.control();
        let mark = log::mark();
        let (receive, transmit) = (config.receive_descriptors, config.transmit_descriptors);
        let receive = receive.max(self.nic().map_or(0, |nic| nic.driver.min_receive_descriptors));
        let data = self.adjust_descriptors(Descriptors { receive, transmit })?;
        let control = self.adjust_descriptors(Descriptors {
            receive: CONTROL_DESCRIPTORS,
            transmit: CONTROL_DESCRIPTORS,
        })?;
        // SAFETY: the device is plugged while `self` exists.
        let node = unsafe { dpdk_sys::rte_eth_dev_socket_id(id) }.cast_unsigned();
        let mut receive_config = info.default_rxconf;
        // Drop when a receive queue is full, so that it does not block the other queues.
        if layout.receive_queues() > 1 && self.nic().is_some_and(|nic| !nic.settings.sends_pause())
        {
            receive_config.rx_drop_en = 1;
        }
        for queue in 0..layout.receive_queues() {
            let ring = if layout.control() == Some(queue) { control } else { data };
            let (conf, pool) = (&raw const receive_config, pool.as_raw());
            // SAFETY: the device is configured with this queue, DPDK copies the configuration, and pools are never
            // freed.
            let code = unsafe {
                dpdk_sys::rte_eth_rx_queue_setup(id, queue, ring.receive, node, conf, pool)
            };
            self.check_since("set up a receive queue of", code, mark)?;
        }
        let mut transmit_config = info.default_txconf;
        transmit_config.offloads = 0;
        for queue in 0..layout.transmit_queues() {
            let ring = if queue < layout.pairs() { data } else { control };
            let conf = &raw const transmit_config;
            // SAFETY: the device is configured with this queue, and DPDK copies the configuration.
            let code =
                unsafe { dpdk_sys::rte_eth_tx_queue_setup(id, queue, ring.transmit, node, conf) };
            self.check_since("set up a transmit queue of", code, mark)?;
        }
        Ok(())
    }
}
