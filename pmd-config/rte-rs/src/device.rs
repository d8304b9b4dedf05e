//! Device life cycle: hot-plugging, configuration, start, link monitoring, stop and unplugging.

mod kinds;
mod nic;
mod open;
mod start;

use crate::devargs::{Backing, DeviceSpec};
use crate::eal::Eal;
use crate::errno::Errno;
use crate::kernel::{KernelInterface, LinkState, UnknownInterface};
use crate::mempool::Mempool;
use crate::nic::NicReport;
use crate::queue::{RxQueue, TxQueue};
use crate::remedy::Diagnosis;
use crate::stats::{ExtendedStatistic, Statistics};
use crate::vhost::{SuperFrames, VhostError};
use dpdk_sys::{rte_eth_stats, rte_eth_xstat, rte_eth_xstat_name};
use open::Core;
use start::Started;
use std::fmt;
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, RawFd};
use std::sync::Arc;

pub use kinds::Device;

/// DPDK's port ID of a device. IDs are dense, and are reused after a device is unplugged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EthDevId(pub(crate) u16);

impl EthDevId {
    /// Returns the raw port ID.
    pub const fn get(self) -> u16 {
        self.0
    }
}

impl fmt::Debug for EthDevId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EthDevId({})", self.0)
    }
}

/// The assumption that a driver may make when it frees transmitted buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransmitFree {
    /// All frames sent on a queue come from one pool: drivers free them in bulk.
    OnePool,
    /// Frames come from several pools.
    AnyPool,
}

/// Queue, MTU and filter configuration of a device.
#[derive(Clone, Debug)]
pub struct DeviceConfig {
    /// Number of receive and transmit queue pairs. A NIC with fewer queues uses all that it has. A NIC that can
    /// separate control frames from data gets up to two extra receive queues.
    pub queues: u16,
    /// Descriptors per receive queue; the driver rounds to a supported value.
    pub receive_descriptors: u16,
    /// Descriptors per transmit queue; the driver rounds to a supported value.
    pub transmit_descriptors: u16,
    /// Maximum layer-3 packet size in bytes. Frames may carry two VLAN tags in addition.
    pub mtu: u16,
    /// Receive frames for every address, which a bridge needs.
    pub promiscuous: bool,
    /// Whether the driver may assume that all transmitted buffers come from one pool.
    pub transmit_free: TransmitFree,
    /// Size of the pool that the VMs with TSO share. The first of them on a NUMA node creates it.
    pub super_frames: SuperFrames,
}

impl DeviceConfig {
    /// One queue of 512 descriptors each way, promiscuous, all frames from one pool.
    pub const fn bridge(mtu: u16) -> Self {
        Self {
            queues: 1,
            receive_descriptors: 512,
            transmit_descriptors: 512,
            mtu,
            promiscuous: true,
            transmit_free: TransmitFree::OnePool,
            super_frames: SuperFrames::MIN,
        }
    }
}

/// Identity and capabilities of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceInfo {
    /// DPDK port ID, if the device is an ethdev.
    pub id: Option<EthDevId>,
    /// DPDK device name.
    pub name: String,
    /// The driver's name.
    pub driver: String,
    pub mac: [u8; 6],
    /// Maximum number of queue pairs.
    pub queues_max: u16,
    /// NUMA node, if the device has one.
    pub numa_node: Option<u16>,
}

/// The queues of a started device, to be handed to the threads that poll them.
#[derive(Debug)]
pub struct Queues {
    /// Receive queues, by queue index.
    pub receive: Vec<RxQueue>,
    /// Transmit queues, by queue index.
    pub transmit: Vec<TxQueue>,
}

/// Errors from opening, configuring or controlling a device.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeviceError {
    /// Hot-plugging the device failed.
    #[error("cannot open device {device} ({errno}): {diagnosis}")]
    Plug {
        /// The device with its arguments.
        device: String,
        errno: Errno,
        /// DPDK's log lines and a suggested remedy.
        diagnosis: Diagnosis,
    },
    /// The kernel interface to open does not exist.
    #[error(transparent)]
    Interface(#[from] UnknownInterface),
    /// The socket of a VM cannot be opened.
    #[error(transparent)]
    Vhost(#[from] VhostError),
    /// A device of this name exists.
    #[error("device {device} is already attached: two interfaces cannot share a device")]
    Plugged { device: String },
    /// More queues were requested than the device has.
    #[error("device {device} has at most {most} queues, {asked} were asked for: use fewer workers")]
    Queues {
        device: String,
        /// Number of queues requested.
        asked: u16,
        /// Maximum number of queues.
        most: u16,
    },
    /// A `vdev` has more receive queues than would be polled, or fewer queues than were requested.
    #[error(
        "`queues` is {asked}, but device {device} has created {created} receive queues and allows {most} queue \
         pairs: make `queues` and `driver_args` agree"
    )]
    VdevQueues {
        device: String,
        /// Number of queues requested.
        asked: u16,
        /// Number of receive queues that the driver has created from its arguments.
        created: u16,
        /// Maximum number of queues.
        most: u16,
    },
    /// Frames of this MTU do not fit into the pool's buffers or the driver's rings.
    #[error(
        "an MTU of {mtu} needs buffers of {needed} bytes, but those for {device} have {room}: size \
         the pool for the largest MTU, or lower the MTU"
    )]
    DataRoom {
        device: String,
        /// Requested MTU.
        mtu: u16,
        /// Required buffer size in bytes.
        needed: u16,
        /// Available buffer size in bytes.
        room: u16,
    },
    /// The driver or the kernel rejected this MTU.
    #[error("device {device} cannot have an MTU of {mtu} ({errno}): lower it")]
    Mtu {
        device: String,
        /// Requested MTU.
        mtu: u16,
        errno: Errno,
    },
    /// The MTU exceeds the device's limit.
    #[error("device {device} cannot have an MTU of {mtu}: set mtu = {most} or less")]
    MtuAbove {
        device: String,
        /// Requested MTU.
        mtu: u16,
        /// Largest MTU that the device supports.
        most: u32,
    },
    /// The NIC or its driver does not support a setting.
    #[error("NIC {device} does not take this `{key}` ({errno}): {diagnosis}")]
    Setting {
        device: String,
        /// Name of the rejected field of [`NicSettings`](crate::NicSettings).
        key: &'static str,
        errno: Errno,
        /// DPDK's log lines and a suggested remedy.
        diagnosis: Diagnosis,
    },
    /// The NIC lacks an offload, or has it in a form that is not safe to use.
    #[error(
        "NIC {device} cannot have `{key} = true`: Sluice has no such offload with driver {driver}; remove the key"
    )]
    Offload {
        device: String,
        /// Name of the field of [`NicSettings`](crate::NicSettings) that requests the offload.
        key: &'static str,
        /// DPDK's name of the driver.
        driver: String,
    },
    /// The driver took a link down, and the NIC still has it. The link has to be set up again all the same.
    #[error("NIC {device} still has its link after its driver took it down")]
    LinkStaysUp { device: String },
    /// The link was left up, because the driver could not bring it back.
    #[error(
        "NIC {device} keeps its link, which needs autonegotiation: its driver would bring it back without"
    )]
    LinkNeedsAutoneg { device: String },
    /// A step of starting, stopping or controlling the device failed.
    #[error("cannot {step} device {device} ({errno}): {diagnosis}")]
    Step {
        /// The operation that failed.
        step: &'static str,
        device: String,
        errno: Errno,
        /// DPDK's log lines and a suggested remedy.
        diagnosis: Diagnosis,
    },
    /// The kernel rejected an operation on one of its interfaces.
    #[error("cannot {step} kernel interface {interface} ({errno}): {remedy}")]
    Kernel {
        /// The operation that failed.
        step: &'static str,
        /// The kernel's name of the interface.
        interface: String,
        errno: Errno,
        /// Suggested fix, shown to the user.
        remedy: &'static str,
    },
    /// An XDP program cannot be attached because the kernel interface has a jumbo MTU.
    #[error(
        "cannot attach an XDP program to kernel interface {interface}, whose MTU is {mtu} ({errno}): run \
         `ip link set {interface} mtu 1500` (on a veth, at both ends), or use kind = \"af_packet\""
    )]
    XdpMtu {
        /// The kernel's name of the interface.
        interface: String,
        /// The interface's MTU in the kernel.
        mtu: u32,
        errno: Errno,
    },
    /// An operation on a memif device failed. Memif devices use no DPDK driver.
    #[error("cannot {step} the memif on {} ({errno}): {remedy}", .socket.display())]
    Memif {
        /// The operation that failed.
        step: &'static str,
        /// Path of the memif socket.
        socket: std::path::PathBuf,
        errno: Errno,
        /// Suggested fix, shown to the user.
        remedy: &'static str,
    },
    /// The device is already started.
    #[error("device {device} is already started: stop it before starting it again")]
    Started { device: String },
    /// A thread still owns one of the device's queues.
    #[error("device {device} cannot stop: a worker still owns one of its queues")]
    QueuesInUse { device: String },
}

/// Keeps a device started. Each queue holds a reference.
#[derive(Debug)]
pub(crate) struct RunningDevice {
    core: Arc<Core>,
    max_frame_len: u32,
    tap_descriptors: Box<[RawFd]>,
}

impl RunningDevice {
    pub(crate) fn device(&self) -> EthDevId {
        self.core.id()
    }

    pub(crate) fn verifies_checksums(&self) -> bool {
        self.core.nic().is_some_and(|nic| nic.verifies_checksums(&self.core.raw_info()))
    }

    pub(crate) fn computes_checksums(&self) -> bool {
        self.core.nic().is_some_and(|nic| nic.settings.tx_checksum)
    }

    pub(crate) fn chains_frames(&self) -> bool {
        self.core.nic().is_some_and(|nic| nic.driver.chains_frames())
    }

    /// Whether the device is a NIC, or may have one behind it, as `net_failsafe` does.
    pub(crate) fn may_be_nic(&self) -> bool {
        self.core.nic().is_some() || self.core.spec().is_any_vdev()
    }

    pub(crate) fn tap(&self) -> Option<&crate::tap::Writer> {
        self.core.tap()
    }

    /// The descriptor that a tap's receive queue reads.
    pub(crate) fn tap_descriptor(&self, queue: u16) -> Option<BorrowedFd<'_>> {
        let raw = *self.tap_descriptors.get(usize::from(queue))?;
        // SAFETY: the driver closes a queue's descriptor only after the device has stopped, which `self` prevents.
        Some(unsafe { BorrowedFd::borrow_raw(raw) })
    }

    pub(crate) const fn max_frame_len(&self) -> u32 {
        self.max_frame_len
    }
}

/// A [`Device`] that is run by a DPDK ethdev driver.
#[derive(Debug)]
struct Ethdev {
    core: Arc<Core>,
    running: Option<Arc<RunningDevice>>,
}

impl Ethdev {
    /// Hot-plugs a device.
    fn plug(eal: &Eal, spec: &DeviceSpec) -> Result<Self, DeviceError> {
        Ok(Self { core: Arc::new(Core::plug(eal, spec)?), running: None })
    }

    /// Configures and starts the device, which receives into buffers of `pool`. A backing kernel interface is brought
    /// up and given the MTU.
    fn start(&mut self, config: &DeviceConfig, pool: &Mempool) -> Result<Queues, DeviceError> {
        if self.running.is_some() {
            return Err(DeviceError::Started { device: self.core.name().to_owned() });
        }
        let Started { layout, max_frame_len } = self.core.start(config, pool)?;
        let (core, tap_descriptors) = (Arc::clone(&self.core), self.core.tap_descriptors(&layout));
        let running = Arc::new(RunningDevice { core, max_frame_len, tap_descriptors });
        // SAFETY: the device is started with the queues of `layout` and stays so while `running` exists
        // (see `stop` and `Core::drop`); it was stopped before, so no queue object existed.
        let receive = |index| unsafe { RxQueue::new(&running, index) };
        // SAFETY: the device stays started with the queues of `layout` while `running` exists, and no other object for
        // this queue exists. No two indexes have the same express queue.
        let transmit = |index| unsafe { TxQueue::new(&running, index, layout.express(index)) };
        let receive = (0..layout.receive_queues()).map(receive);
        let transmit = (0..layout.pairs()).map(transmit);
        let queues = Queues { receive: receive.collect(), transmit: transmit.collect() };
        self.running = Some(running);
        Ok(queues)
    }

    /// Stops the device, which can be restarted. Fails unless every queue has been dropped.
    fn stop(&mut self) -> Result<(), DeviceError> {
        let Some(running) = self.running.take() else { return Ok(()) };
        match Arc::try_unwrap(running) {
            Ok(_) => self.core.stop(),
            Err(running) => {
                self.running = Some(running);
                Err(DeviceError::QueuesInUse { device: self.core.name().to_owned() })
            }
        }
    }

    fn info(&self) -> DeviceInfo {
        self.core.info()
    }

    /// The index of the kernel's interface behind the device, if there is one.
    fn kernel_index(&self) -> Option<u32> {
        let shared_nic = self.core.nic().and_then(|nic| nic.kernel_index);
        self.core.kernel().map(KernelInterface::index).or(shared_nic)
    }

    /// The NIC's operating state, or `None` if the device is not a NIC.
    fn nic(&self) -> Option<NicReport> {
        self.core.nic().map(|nic| nic.report(&self.core))
    }

    /// Returns the link state. Queries the driver or the kernel, so call it from a control thread.
    fn link(&self) -> LinkState {
        self.core.link()
    }

    /// Sets the link down, so that the peer loses carrier.
    ///
    /// # Errors
    /// Fails if the driver does not support this.
    fn set_link_down(&self) -> Result<(), DeviceError> {
        let core = &self.core;
        core.nic().map_or_else(|| core.set_link_down(), |nic| nic.take_link_down(core))
    }

    /// Sets the link up.
    ///
    /// # Errors
    /// As for [`set_link_down`](Self::set_link_down).
    fn set_link_up(&self) -> Result<(), DeviceError> {
        let core = &self.core;
        core.nic().map_or_else(|| core.set_link_up(), |nic| nic.bring_link_up(core))
    }

    /// The driver's basic counters.
    fn statistics(&self) -> Result<Statistics, DeviceError> {
        let extended = || self.extended_statistics().unwrap_or_default();
        let other_errors =
            self.core.nic().map_or(0, |nic| nic.driver.other_receive_errors(extended));
        let raw = MaybeUninit::<rte_eth_stats>::zeroed();
        // SAFETY: zeroes are valid counters.
        let mut raw = unsafe { raw.assume_init() };
        let _control = self.core.control();
        // SAFETY: the device is plugged while `core` exists, and `raw` is valid for writes.
        let code = unsafe { dpdk_sys::rte_eth_stats_get(self.core.id().0, &raw mut raw) };
        self.core.check("read the counters of", code)?;
        let mut counted = Statistics::from(&raw);
        counted.missed_frames += self.core.tap_drops();
        counted.receive_errors += other_errors;
        self.core.tap().inspect(|tap| tap.count(&mut counted));
        Ok(counted)
    }

    /// Returns the driver-specific counters (xstats).
    fn extended_statistics(&self) -> Result<Vec<ExtendedStatistic>, DeviceError> {
        const STEP: &str = "read the extended counters of";
        let id = self.core.id().0;
        let _control = self.core.control();
        // SAFETY: the device is plugged while `core` exists; with a size of 0 the pointer may be null.
        let count = unsafe { dpdk_sys::rte_eth_xstats_get_names(id, std::ptr::null_mut(), 0) };
        let count = u32::try_from(self.core.check(STEP, count)?).unwrap_or(0);
        let mut names = vec![rte_eth_xstat_name { name: [0; 64] }; count as usize];
        let mut values = vec![rte_eth_xstat { id: 0, value: 0 }; count as usize];
        // SAFETY: `names` has `count` elements.
        let named = unsafe { dpdk_sys::rte_eth_xstats_get_names(id, names.as_mut_ptr(), count) };
        // SAFETY: `values` has `count` elements.
        let valued = unsafe { dpdk_sys::rte_eth_xstats_get(id, values.as_mut_ptr(), count) };
        let filled = self.core.check(STEP, named)?.min(self.core.check(STEP, valued)?);
        values.truncate(usize::try_from(filled).unwrap_or(0));
        let text = |name: &rte_eth_xstat_name| -> String {
            name.name
                .iter()
                .take_while(|&&c| c != 0)
                .map(|&c| char::from(c.cast_unsigned()))
                .collect()
        };
        Ok(values
            .iter()
            .filter_map(|stat| {
                let name = names.get(usize::try_from(stat.id).ok()?)?;
                let mut counted = ExtendedStatistic { name: text(name), value: stat.value };
                self.core.tap().inspect(|tap| tap.count_extended(&mut counted));
                Some(counted)
            })
            .collect())
    }

    /// Sets the MAC address of the device, and of the kernel interface if the device created one.
    fn set_mac(&self, mac: [u8; 6]) -> Result<(), DeviceError> {
        self.core.set_mac(mac)
    }

    /// Enables or disables promiscuous mode.
    fn set_promiscuous(&self, promiscuous: bool) -> Result<(), DeviceError> {
        self.core.set_promiscuous(promiscuous)
    }
}
