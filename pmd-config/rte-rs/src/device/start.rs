//! Configuring and starting a device.

use super::open::Core;
use super::{Backing, DeviceConfig, DeviceError, TransmitFree};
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

/// Octets that two tags add to a frame.
const TAGS: u16 = 8;
/// What drivers add to an MTU to make a frame length: header and FCS.
const HEADER_AND_FCS: u32 = 18;
/// The MTU that every driver takes.
const ETHERNET_MTU: u16 = 1500;

/// A device that runs.
#[derive(Debug)]
pub(crate) struct Started {
    pub(crate) layout: Layout,
    /// Octets of the longest frame that can be sent.
    pub(crate) frame_octets_max: u32,
}

/// The lengths of a receive and a transmit ring.
#[derive(Clone, Copy)]
struct Descriptors {
    receive: u16,
    transmit: u16,
}

impl Core {
    /// Configures and starts.
    pub(crate) fn start(
        &self,
        config: &DeviceConfig,
        pool: &Mempool,
    ) -> Result<Started, DeviceError> {
        let info = self.raw_info();
        let most = info.max_rx_queues.min(info.max_tx_queues);
        let layout = match self.nic() {
            Some(nic) if most > 0 => nic.layout(config.queues, &info),
            _ if (1..=most).contains(&config.queues) => Layout::plain(config.queues),
            _ => {
                let device = self.name().to_owned();
                return Err(DeviceError::Queues { device, asked: config.queues, most });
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
        let frame_octets_max = u32::from(config.mtu) + u32::from(FRAME_OVERHEAD);
        self.set_up_queues(config, &layout, info, pool)?;
        {
            let mut control = self.control();
            let mark = log::mark();
            // SAFETY: the device is plugged, configured, its queues are set up, and it is stopped.
            let code = unsafe { dpdk_sys::rte_eth_dev_start(self.id().0) };
            self.step_since("start", code, mark)?;
            control.started = true;
        }
        let finished = self
            .after_start(config)
            .and_then(|()| self.nic().map_or(Ok(()), |nic| nic.after_start(self, &layout, info)));
        if finished.is_err() {
            // No queue object exists yet.
            drop(self.stop());
        }
        finished.map(|()| Started { layout, frame_octets_max })
    }

    /// Everything that a started device is still asked for.
    fn after_start(&self, config: &DeviceConfig) -> Result<(), DeviceError> {
        if let Some(kernel) = self.kernel() {
            let up = kernel.set_up();
            up.map_err(|errno| self.refusal("set up the kernel interface of", errno))?;
        }
        self.set_promiscuous(config.promiscuous)?;
        if config.promiscuous {
            let _control = self.control();
            // SAFETY: the device is plugged while `self` exists. Promiscuous mode includes groups
            // with most drivers; those that tell the two apart support this.
            unsafe { dpdk_sys::rte_eth_allmulticast_enable(self.id().0) };
        }
        Ok(())
    }

    fn refusal(&self, step: &'static str, errno: Errno) -> DeviceError {
        let diagnosis = crate::remedy::Diagnosis { lines: Vec::new(), remedy: None };
        DeviceError::Step { step, device: self.name().to_owned(), errno, diagnosis }
    }

    /// Frames must fit into one buffer.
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

    /// The MTU to tell the driver.
    fn driver_mtu(&self, mtu: u16, info: &rte_eth_dev_info) -> Result<u32, DeviceError> {
        let most = u32::from(info.max_mtu).min(info.max_rx_pktlen.saturating_sub(HEADER_AND_FCS));
        // From DPDK 23.11 on a tap claims jumbo frames, for which it was never tried.
        let is_tap = *self.spec().backing() == Backing::Made;
        let most = if is_tap { most.min(u32::from(ETHERNET_MTU + TAGS / 2)) } else { most };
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
        // SAFETY: zeroes are a valid configuration: no offload, no feature, automatic speed.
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
        // SAFETY: null, or it points to the device's flags, which live as long as it does.
        let flags = unsafe { info.dev_flags.as_ref() }.copied().unwrap_or_default();
        conf.intr_conf.set_lsc(u32::from(flags & SLUICE_DEV_INTR_LSC != 0));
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
        self.step_since("configure", code, mark)?;
        if self.nic().is_some_and(|nic| nic.driver.sets_mtu_apart()) {
            let mtu = u16::try_from(conf.rxmode.mtu).unwrap_or(u16::MAX);
            // SAFETY: the device is plugged and configured.
            let code = unsafe { dpdk_sys::rte_eth_dev_set_mtu(id, mtu) };
            self.step_since("set the MTU of", code, mark)?;
        }
        Ok(())
    }

    /// What the driver can have of `wanted`. The caller holds the control lock.
    fn adjust(&self, wanted: Descriptors) -> Result<Descriptors, DeviceError> {
        let Descriptors { mut receive, mut transmit } = wanted;
        let (id, mark) = (self.id().0, log::mark());
        // SAFETY: the device is plugged, and the two numbers are ours to change.
        let code = unsafe {
            dpdk_sys::rte_eth_dev_adjust_nb_rx_tx_desc(id, &raw mut receive, &raw mut transmit)
        };
        self.step_since("set the descriptors of", code, mark)?;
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
        let data = self.adjust(Descriptors { receive, transmit })?;
        let control = self
            .adjust(Descriptors { receive: CONTROL_DESCRIPTORS, transmit: CONTROL_DESCRIPTORS })?;
        // SAFETY: the device is plugged.
        let node = unsafe { dpdk_sys::rte_eth_dev_socket_id(id) }.cast_unsigned();
        let mut receive_config = info.default_rxconf;
        // Or one full queue holds up all others.
        if layout.receive_queues() > 1 && self.nic().is_some_and(|nic| !nic.settings.sends_pause())
        {
            receive_config.rx_drop_en = 1;
        }
        for queue in 0..layout.receive_queues() {
            let ring = if layout.control() == Some(queue) { control } else { data };
            let (conf, pool) = (&raw const receive_config, pool.as_raw());
            // SAFETY: the device is configured with this queue, DPDK copies the configuration, and
            // the pool lives for good.
            let code = unsafe {
                dpdk_sys::rte_eth_rx_queue_setup(id, queue, ring.receive, node, conf, pool)
            };
            self.step_since("set up a receive queue of", code, mark)?;
        }
        let mut transmit_config = info.default_txconf;
        transmit_config.offloads = 0;
        for queue in 0..layout.transmit_queues() {
            let ring = if queue < layout.pairs() { data } else { control };
            let conf = &raw const transmit_config;
            // SAFETY: the device is configured with this queue, and DPDK copies the configuration.
            let code =
                unsafe { dpdk_sys::rte_eth_tx_queue_setup(id, queue, ring.transmit, node, conf) };
            self.step_since("set up a transmit queue of", code, mark)?;
        }
        Ok(())
    }
}
