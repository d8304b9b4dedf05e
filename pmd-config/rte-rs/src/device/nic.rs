//! Applies the settings and driver policy of [`crate::nic`] to a NIC.

mod link;

use super::DeviceError;
use super::open::Core;
use crate::eal::Eal;
use crate::errno::Errno;
use crate::log;
use crate::nic::{
    Capacity, Carrier, ControlTraffic, Driver, Fec, FlowControl, IgnoredSetting, Layout,
    LinkDetection, LinkWatch, NicReport, NicSettings, Rule, steer,
};
use crate::remedy::Diagnosis;
use dpdk_sys::{
    SLUICE_DEV_INTR_RMV, SLUICE_RSS_FLOWS, SLUICE_RSS_INNER, SLUICE_SPEED_FIXED, rte_eth_conf,
    rte_eth_dev_info, rte_eth_fc_conf, rte_eth_fc_mode, rte_eth_rss_reta_entry64, sluice_match,
};
use std::mem::MaybeUninit;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// State that a NIC has in addition to its [`Core`].
#[derive(Debug)]
pub(crate) struct Nic {
    pub(crate) driver: Driver,
    pub(crate) settings: NicSettings,
    /// Index of the NIC's kernel interface, if its driver is shared with the kernel.
    pub(crate) kernel_index: Option<u32>,
    ignored: Option<IgnoredSetting>,
    /// The NIC's mutable state. This lock is never held during a driver call.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    link: LinkWatch,
    queue_pairs: u16,
    is_promiscuous: bool,
    unprotected: Vec<ControlTraffic>,
    has_rules: bool,
    has_warned_of_kept_link: bool,
    refused: Vec<&'static str>,
}

impl Nic {
    pub(crate) fn new(core: &Core, settings: &NicSettings) -> Self {
        let driver = core.info().driver;
        Self {
            driver: Driver::for_model(&driver, pci_device_id(core.name()), Eal::version()),
            ignored: IgnoredSetting::of(&driver, settings),
            settings: settings.clone(),
            kernel_index: Some(core.raw_info().if_index).filter(|index| *index != 0),
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn report(&self, core: &Core) -> NicReport {
        let needs_autoneg = self.needs_autoneg(core);
        let may_return_late = self.may_return_late(core);
        let state = self.state();
        NicReport {
            speed_mbps: match state.link.carrier() {
                Carrier::Up { speed_mbps } => speed_mbps,
                Carrier::Down => None,
            },
            ignored: self.ignored,
            refused: state.refused.clone(),
            needs_autoneg,
            may_return_late,
            kept_link: self.driver.kept_link,
            queue_pairs: state.queue_pairs,
            is_promiscuous: state.is_promiscuous,
            unprotected: state.unprotected.clone(),
        }
    }

    pub(crate) fn layout(&self, workers: u16, info: &rte_eth_dev_info) -> Layout {
        let has_rss = info.flow_type_rss_offloads & SLUICE_RSS_FLOWS != 0;
        let capacity = Capacity {
            receive_queues: info.max_rx_queues,
            transmit_queues: info.max_tx_queues,
            rss_entries: if has_rss { info.reta_size } else { 0 },
        };
        Layout::for_nic(workers, capacity, self.driver, &self.settings)
    }

    /// Writes speed, offloads and interrupt settings into `conf`. `flags` are the device's `dev_flags`.
    pub(crate) fn configure(
        &self,
        core: &Core,
        info: &rte_eth_dev_info,
        flags: u32,
        conf: &mut rte_eth_conf,
    ) -> Result<(), DeviceError> {
        let detection = self.settings.link_detection.unwrap_or(self.driver.link_detection);
        if detection == LinkDetection::Poll {
            conf.intr_conf.set_lsc(0);
        }
        conf.intr_conf.set_rmv(u32::from(flags & SLUICE_DEV_INTR_RMV != 0));
        self.configure_offloads(info, conf).map_err(|key| DeviceError::Offload {
            device: core.name().to_owned(),
            key,
            driver: core.info().driver,
        })?;
        if let Some(speed) = self.settings.speed {
            const FULL_DUPLEX: i32 = 1;
            // SAFETY: a pure function that takes two integers and no pointer.
            let flag = unsafe { dpdk_sys::rte_eth_speed_bitflag(speed, FULL_DUPLEX) };
            // Some drivers would silently ignore an unsupported speed.
            if flag & info.speed_capa == 0 {
                check_setting(core, "speed", -libc::ENOTSUP, log::mark())?;
            }
            conf.link_speeds = flag | if self.settings.autoneg { 0 } else { SLUICE_SPEED_FIXED };
        }
        Ok(())
    }

    /// Whether the NIC verifies received UDP checksums for the workers.
    pub(crate) fn verifies_checksums(&self, info: &rte_eth_dev_info) -> bool {
        self.settings.rx_checksum.unwrap_or(self.driver.verifies_outer_udp)
            && info.rx_offload_capa & dpdk_sys::SLUICE_RX_UDP_CHECKSUMS != 0
            && !self.driver.has_partial_checksums()
    }

    /// Enables the requested offloads. On error, returns the key of an offload that the NIC lacks.
    fn configure_offloads(
        &self,
        info: &rte_eth_dev_info,
        conf: &mut rte_eth_conf,
    ) -> Result<(), &'static str> {
        if self.verifies_checksums(info) {
            conf.rxmode.offloads |= info.rx_offload_capa & dpdk_sys::SLUICE_RX_UDP_CHECKSUMS;
        } else if self.settings.rx_checksum == Some(true) {
            return Err("rx_checksum");
        }
        if self.settings.tx_checksum {
            let offloads = info.tx_offload_capa & dpdk_sys::SLUICE_TX_UDP_CHECKSUMS;
            if offloads == 0 || !self.driver.sums_outer_udp {
                return Err("tx_checksum");
            }
            conf.txmode.offloads |= offloads;
        }
        if self.settings.inner_rss {
            if info.flow_type_rss_offloads & SLUICE_RSS_INNER == 0 {
                return Err("inner_rss");
            }
            // RSS is off with a single queue.
            if conf.rx_adv_conf.rss_conf.rss_hf != 0 {
                conf.rx_adv_conf.rss_conf.rss_hf |= SLUICE_RSS_INNER;
            }
        }
        Ok(())
    }

    /// Applies the settings that a device start resets. `info` must be read before configuring, which may shrink the
    /// RSS table size that the driver reports.
    pub(crate) fn after_start(&self, core: &Core, layout: &Layout, info: &rte_eth_dev_info) {
        self.start_link(core);
        let control = layout.control().filter(|_| set_rss_table(core, layout, info.reta_size));
        let unprotected = match control {
            Some(queue) => steer(self.driver, layout, |rule| add_rule(core, rule, queue)),
            None => ControlTraffic::ALL.to_vec(),
        };
        let mut state = self.state();
        state.link = LinkWatch::default();
        state.has_rules = control.is_some();
        state.queue_pairs = layout.pairs();
        state.unprotected = unprotected;
    }

    /// Records whether promiscuous mode is on. A NIC without it can still serve an underlay link, so a refusal is
    /// reported but is not an error.
    pub(crate) fn record_promiscuous(&self, is_granted: bool) {
        self.state().is_promiscuous = is_granted && self.driver.can_be_promiscuous();
    }

    /// Removes the flow rules. The caller holds the control lock.
    pub(crate) fn before_stop(&self, core: &Core) {
        if std::mem::take(&mut self.state().has_rules) {
            // SAFETY: the device is plugged while `core` exists.
            unsafe { dpdk_sys::sluice_flow_flush(core.id().0) };
        }
    }

    /// Sets the link down if the driver leaves it up after a stop. The caller holds the control lock.
    pub(crate) fn after_stop(&self, core: &Core) {
        if self.driver.keeps_link_up() {
            // SAFETY: the device is plugged while `core` exists. A failure cannot be handled and is ignored.
            unsafe { dpdk_sys::rte_eth_dev_set_link_down(core.id().0) };
        }
    }
}

fn pci_device_id(address: &str) -> Option<u16> {
    let text = std::fs::read_to_string(format!("/sys/bus/pci/devices/{address}/device")).ok()?;
    u16::from_str_radix(text.trim().strip_prefix("0x")?, 16).ok()
}

/// Converts a negative `code` from applying the setting `key` into an error.
fn check_setting(
    core: &Core,
    key: &'static str,
    code: i32,
    mark: log::Mark,
) -> Result<(), DeviceError> {
    Errno::check(code).map(drop).map_err(|errno| DeviceError::Setting {
        device: core.name().to_owned(),
        key,
        errno,
        diagnosis: Diagnosis {
            lines: log::since(mark),
            remedy: Some("give the key a value that the NIC supports, or remove it"),
        },
    })
}

fn set_flow_control(core: &Core, flow_control: FlowControl) -> Result<(), DeviceError> {
    let conf = MaybeUninit::<rte_eth_fc_conf>::zeroed();
    // SAFETY: all-zero is valid: the fields are integers and a mode that has a zero variant.
    let mut conf = unsafe { conf.assume_init() };
    let _control = core.control();
    let mark = log::mark();
    // SAFETY: the device is plugged while `core` exists, and `conf` is valid for writes.
    let code = unsafe { dpdk_sys::rte_eth_dev_flow_ctrl_get(core.id().0, &raw mut conf) };
    check_setting(core, "flow_control", code, mark)?;
    conf.mode = match flow_control {
        FlowControl::Off => rte_eth_fc_mode::RTE_ETH_FC_NONE,
        FlowControl::Receive => rte_eth_fc_mode::RTE_ETH_FC_RX_PAUSE,
        FlowControl::Transmit => rte_eth_fc_mode::RTE_ETH_FC_TX_PAUSE,
        FlowControl::Both => rte_eth_fc_mode::RTE_ETH_FC_FULL,
    };
    // SAFETY: the device is plugged while `core` exists, and DPDK copies `conf`.
    let code = unsafe { dpdk_sys::rte_eth_dev_flow_ctrl_set(core.id().0, &raw mut conf) };
    check_setting(core, "flow_control", code, mark)
}

fn set_fec(core: &Core, fec: Fec) -> Result<(), DeviceError> {
    let mode = match fec {
        Fec::Off => dpdk_sys::SLUICE_FEC_OFF,
        Fec::BaseR => dpdk_sys::SLUICE_FEC_BASE_R,
        Fec::Rs => dpdk_sys::SLUICE_FEC_RS,
    };
    let _control = core.control();
    let mark = log::mark();
    // SAFETY: the device is plugged while `core` exists.
    let code = unsafe { dpdk_sys::rte_eth_fec_set(core.id().0, mode) };
    check_setting(core, "fec", code, mark)
}

/// Restricts RSS to the data queues. Returns `false` if the driver refuses; RSS then uses all queues.
fn set_rss_table(core: &Core, layout: &Layout, entries: u16) -> bool {
    let mut queues = layout.rss_table();
    let mut groups: Vec<_> = (0..entries.div_ceil(64))
        .map(|_| rte_eth_rss_reta_entry64 {
            mask: u64::MAX,
            reta: std::array::from_fn(|_| queues.next().unwrap_or_default()),
        })
        .collect();
    let _control = core.control();
    // SAFETY: the device is plugged while `core` exists, and `groups` has `entries` entries or more.
    unsafe { dpdk_sys::rte_eth_dev_rss_reta_update(core.id().0, groups.as_mut_ptr(), entries) == 0 }
}

/// Adds a flow rule that steers matching frames to `queue`. Returns `false` if the driver refuses.
fn add_rule(core: &Core, rule: Rule, queue: u16) -> bool {
    let any = sluice_match {
        destination: [0; 6],
        ether_type: 0,
        ip_version: 0,
        names_protocol: false,
        udp_port: 0,
    };
    let matched = match rule {
        Rule::EtherType(ether_type) => sluice_match { ether_type, ..any },
        Rule::Destination(destination) => sluice_match { destination, ..any },
        Rule::Udp4 { port, names_protocol } => {
            sluice_match { ip_version: 4, names_protocol, udp_port: port, ..any }
        }
        Rule::Udp6 { port } => sluice_match { ip_version: 6, udp_port: port, ..any },
    };
    let _control = core.control();
    // SAFETY: the device is plugged while `core` exists, and the shim only reads `matched`.
    unsafe { dpdk_sys::sluice_flow_to_queue(core.id().0, &raw const matched, queue) == 0 }
}

#[cfg(test)]
mod tests;
