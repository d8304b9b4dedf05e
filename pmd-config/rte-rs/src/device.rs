//! Devices: plugged at run time, configured, started, watched, stopped, unplugged.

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
use crate::vhost::VhostError;
use dpdk_sys::{rte_eth_stats, rte_eth_xstat, rte_eth_xstat_name};
use nic::Nic;
use open::Core;
use start::Started;
use std::fmt;
use std::mem::MaybeUninit;
use std::sync::Arc;

pub use kinds::Device;

/// DPDK's number of a device: dense, given out anew when a device is unplugged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EthDevId(pub(crate) u16);

impl EthDevId {
    /// The number.
    pub const fn get(self) -> u16 {
        self.0
    }
}

impl fmt::Debug for EthDevId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EthDevId({})", self.0)
    }
}

/// What a driver may assume about buffers that it frees after sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransmitFree {
    /// All frames sent on a queue come from one pool: drivers free them in bulk.
    OnePool,
    /// Frames come from several pools.
    AnyPool,
}

/// How to run a device.
#[derive(Clone, Debug)]
pub struct DeviceConfig {
    /// Receive queues, and as many transmit queues. A NIC that has fewer starts with those, and one
    /// that can tell control frames from data gets up to two receive queues more.
    pub queues: u16,
    /// Descriptors per receive queue; drivers round to what they can.
    pub receive_descriptors: u16,
    /// Descriptors per transmit queue; drivers round to what they can.
    pub transmit_descriptors: u16,
    /// Layer-3 octets of the longest frame; two tags beside them.
    pub mtu: u16,
    /// Receive frames for every address, which a bridge needs.
    pub promiscuous: bool,
    /// What the driver may assume about buffers that it frees.
    pub transmit_free: TransmitFree,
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
        }
    }
}

/// What a device is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceInfo {
    /// DPDK's number of it, if it is an ethdev.
    pub id: Option<EthDevId>,
    /// DPDK's name of it.
    pub name: String,
    /// The driver's name.
    pub driver: String,
    /// Its MAC address.
    pub mac: [u8; 6],
    /// The most queue pairs that it can have.
    pub queues_max: u16,
    /// Its NUMA node, if it has one.
    pub numa_node: Option<u16>,
}

/// The queues of a started device: for the threads that poll them.
#[derive(Debug)]
pub struct Queues {
    /// One per queue index.
    pub receive: Vec<RxQueue>,
    /// One per queue index.
    pub transmit: Vec<TxQueue>,
}

/// Why a device cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeviceError {
    /// It could not be plugged.
    #[error("cannot open device {device} ({errno}): {diagnosis}")]
    Plug {
        /// The device with its arguments.
        device: String,
        /// Why.
        errno: Errno,
        /// What DPDK logged, and what to do.
        diagnosis: Diagnosis,
    },
    /// The kernel interface that it should open does not exist.
    #[error(transparent)]
    Interface(#[from] UnknownInterface),
    /// The socket of a VM cannot be opened.
    #[error(transparent)]
    Vhost(#[from] VhostError),
    /// A device of this name exists.
    #[error("device {device} is already attached: two interfaces cannot share a device")]
    Plugged {
        /// The device.
        device: String,
    },
    /// More queues asked for than it has.
    #[error("device {device} has at most {most} queues, {asked} were asked for: use fewer workers")]
    Queues {
        /// The device.
        device: String,
        /// Queues asked for.
        asked: u16,
        /// Queues it can have.
        most: u16,
    },
    /// Frames of this MTU do not fit into the pool's buffers or the driver's rings.
    #[error(
        "an MTU of {mtu} needs buffers of {needed} bytes, but those for {device} have {room}: size \
         the pool for the largest MTU, or lower the MTU"
    )]
    DataRoom {
        /// The device.
        device: String,
        /// MTU asked for.
        mtu: u16,
        /// Octets needed.
        needed: u16,
        /// Octets there are.
        room: u16,
    },
    /// The driver or the kernel does not do this MTU.
    #[error("device {device} cannot have an MTU of {mtu} ({errno}): lower it")]
    Mtu {
        /// The device.
        device: String,
        /// MTU asked for.
        mtu: u16,
        /// Why.
        errno: Errno,
    },
    /// The device has a smaller limit.
    #[error("device {device} cannot have an MTU of {mtu}: set mtu = {most} or less")]
    MtuAbove {
        /// The device.
        device: String,
        /// MTU asked for.
        mtu: u16,
        /// The largest that it takes.
        most: u32,
    },
    /// The NIC or its driver cannot do what a setting says.
    #[error("NIC {device} does not take this `{key}` ({errno}): {diagnosis}")]
    Setting {
        /// The device.
        device: String,
        /// The field of [`NicSettings`](crate::NicSettings).
        key: &'static str,
        /// Why.
        errno: Errno,
        /// What DPDK logged, and what to do.
        diagnosis: Diagnosis,
    },
    /// The NIC lacks an offload, or has it in a form that is not safe to use.
    #[error(
        "NIC {device} cannot have `{key} = true`: Sluice has no such offload with driver {driver}; remove the key"
    )]
    Offload {
        /// The device.
        device: String,
        /// The field of [`NicSettings`](crate::NicSettings).
        key: &'static str,
        /// DPDK's name of the driver.
        driver: String,
    },
    /// A step of bringing it up or down failed.
    #[error("cannot {step} device {device} ({errno}): {diagnosis}")]
    Step {
        /// What was attempted.
        step: &'static str,
        /// The device.
        device: String,
        /// Why.
        errno: Errno,
        /// What DPDK logged, and what to do.
        diagnosis: Diagnosis,
    },
    /// The kernel refused something for an interface of its own.
    #[error("cannot {step} kernel interface {interface} ({errno}): {remedy}")]
    Kernel {
        /// What was attempted.
        step: &'static str,
        /// The kernel's name of the interface.
        interface: String,
        /// Why.
        errno: Errno,
        /// What to do.
        remedy: &'static str,
    },
    /// A kernel interface with jumbo frames takes no XDP program.
    #[error(
        "cannot attach an XDP program to kernel interface {interface}, whose MTU is {mtu} ({errno}): run \
         `ip link set {interface} mtu 1500` (on a veth, at both ends), or use kind = \"af_packet\""
    )]
    XdpMtu {
        /// The kernel's name of the interface.
        interface: String,
        /// Its MTU in the kernel.
        mtu: u32,
        /// Why.
        errno: Errno,
    },
    /// A memif device, which has no driver of DPDK, cannot do something.
    #[error("cannot {step} the memif on {} ({errno}): {remedy}", .socket.display())]
    Memif {
        /// What was attempted.
        step: &'static str,
        /// Its socket.
        socket: std::path::PathBuf,
        /// Why.
        errno: Errno,
        /// What to do.
        remedy: &'static str,
    },
    /// It runs already.
    #[error("device {device} is already started: stop it before starting it again")]
    Started {
        /// The device.
        device: String,
    },
    /// Some thread still owns a queue of it.
    #[error("device {device} cannot stop: a worker still owns one of its queues")]
    QueuesInUse {
        /// The device.
        device: String,
    },
}

/// What keeps a device started: each queue holds a share.
#[derive(Debug)]
pub(crate) struct Lease {
    core: Arc<Core>,
    frame_octets_max: u32,
}

impl Lease {
    pub(crate) fn device(&self) -> EthDevId {
        self.core.id()
    }

    pub(crate) fn verifies_checksums(&self) -> bool {
        self.core.nic().is_some_and(|nic| nic.settings.rx_checksum)
    }

    pub(crate) fn computes_checksums(&self) -> bool {
        self.core.nic().is_some_and(|nic| nic.settings.tx_checksum)
    }

    pub(crate) fn chains_frames(&self) -> bool {
        self.core.nic().is_some_and(|nic| nic.driver.chains_frames())
    }

    pub(crate) const fn frame_octets_max(&self) -> u32 {
        self.frame_octets_max
    }
}

/// A [`Device`] that a driver of DPDK runs.
#[derive(Debug)]
struct Ethdev {
    core: Arc<Core>,
    lease: Option<Arc<Lease>>,
}

impl Ethdev {
    /// Plugs a device, at any time.
    fn plug(eal: &Eal, spec: &DeviceSpec) -> Result<Self, DeviceError> {
        Ok(Self { core: Arc::new(Core::plug(eal, spec)?), lease: None })
    }

    /// Configures and starts the device, whose frames arrive in buffers of `pool`. A kernel
    /// interface behind it is set up and to the MTU.
    fn start(&mut self, config: &DeviceConfig, pool: &Mempool) -> Result<Queues, DeviceError> {
        if self.lease.is_some() {
            return Err(DeviceError::Started { device: self.core.name().to_owned() });
        }
        let Started { layout, frame_octets_max } = self.core.start(config, pool)?;
        let lease = Arc::new(Lease { core: Arc::clone(&self.core), frame_octets_max });
        // SAFETY: the device is started with the queues of `layout` and stays so while a lease exists
        // (see `stop` and `Core::drop`); it was stopped before, so no queue object existed.
        let receive = |index| unsafe { RxQueue::new(&lease, index) };
        // SAFETY: as above; no two indexes have the same express queue.
        let transmit = |index| unsafe { TxQueue::new(&lease, index, layout.express(index)) };
        let receive = (0..layout.receive_queues()).map(receive);
        let transmit = (0..layout.pairs()).map(transmit);
        let queues = Queues { receive: receive.collect(), transmit: transmit.collect() };
        self.lease = Some(lease);
        Ok(queues)
    }

    /// Stops the device, once every queue has been dropped. It can be started anew.
    fn stop(&mut self) -> Result<(), DeviceError> {
        let Some(lease) = self.lease.take() else { return Ok(()) };
        match Arc::try_unwrap(lease) {
            Ok(_) => self.core.stop(),
            Err(lease) => {
                self.lease = Some(lease);
                Err(DeviceError::QueuesInUse { device: self.core.name().to_owned() })
            }
        }
    }

    /// What the device is.
    fn info(&self) -> DeviceInfo {
        self.core.info()
    }

    /// The index of the kernel's interface behind the device, if there is one.
    fn kernel_index(&self) -> Option<u32> {
        let shared_nic = self.core.nic().and_then(|nic| nic.kernel_index);
        self.core.kernel().map(KernelInterface::index).or(shared_nic)
    }

    /// How the device runs, if it is a NIC.
    fn nic(&self) -> Option<NicReport> {
        self.core.nic().map(Nic::report)
    }

    /// Whether frames can cross the device now. Asks the driver or the kernel: for a control thread.
    fn link(&self) -> LinkState {
        self.core.link()
    }

    /// Takes the carrier from whoever is at the other end.
    ///
    /// # Errors
    /// Not every driver can.
    fn set_link_down(&self) -> Result<(), DeviceError> {
        self.core.set_link("take down the link of", KernelInterface::set_down, |id| {
            // SAFETY: the device is plugged while `core` exists.
            unsafe { dpdk_sys::rte_eth_dev_set_link_down(id) }
        })?;
        if let Some(nic) = self.core.nic() {
            nic.hold_link_down();
        }
        Ok(())
    }

    /// Gives it back.
    ///
    /// # Errors
    /// As for [`set_link_down`](Self::set_link_down).
    fn set_link_up(&self) -> Result<(), DeviceError> {
        let done = self.core.set_link("bring up the link of", KernelInterface::set_up, |id| {
            // SAFETY: the device is plugged while `core` exists.
            unsafe { dpdk_sys::rte_eth_dev_set_link_up(id) }
        });
        if let Some(nic) = self.core.nic() {
            nic.release_link();
        }
        done
    }

    /// The driver's basic counters.
    fn statistics(&self) -> Result<Statistics, DeviceError> {
        let raw = MaybeUninit::<rte_eth_stats>::zeroed();
        // SAFETY: zeroes are valid counters.
        let mut raw = unsafe { raw.assume_init() };
        let _control = self.core.control();
        // SAFETY: the device is plugged while `core` exists, and `raw` is ours to fill in.
        let code = unsafe { dpdk_sys::rte_eth_stats_get(self.core.id().0, &raw mut raw) };
        self.core.step("read the counters of", code)?;
        let mut counted = Statistics::from(&raw);
        counted.missed_frames += self.core.tap_drops();
        Ok(counted)
    }

    /// The counters that the driver names itself.
    fn extended_statistics(&self) -> Result<Vec<ExtendedStatistic>, DeviceError> {
        const STEP: &str = "read the extended counters of";
        let id = self.core.id().0;
        let _control = self.core.control();
        // SAFETY: the device is plugged while `core` exists; 0 names no room, so null is allowed.
        let count = unsafe { dpdk_sys::rte_eth_xstats_get_names(id, std::ptr::null_mut(), 0) };
        let count = u32::try_from(self.core.step(STEP, count)?).unwrap_or(0);
        let mut names = vec![rte_eth_xstat_name { name: [0; 64] }; count as usize];
        let mut values = vec![rte_eth_xstat { id: 0, value: 0 }; count as usize];
        // SAFETY: `names` has room for `count`.
        let named = unsafe { dpdk_sys::rte_eth_xstats_get_names(id, names.as_mut_ptr(), count) };
        // SAFETY: `values` has room for `count`.
        let valued = unsafe { dpdk_sys::rte_eth_xstats_get(id, values.as_mut_ptr(), count) };
        let filled = self.core.step(STEP, named)?.min(self.core.step(STEP, valued)?);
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
                Some(ExtendedStatistic { name: text(name), value: stat.value })
            })
            .collect())
    }

    /// Gives the device another address; a kernel interface that it made gets the same.
    fn set_mac(&self, mac: [u8; 6]) -> Result<(), DeviceError> {
        self.core.set_mac(mac)
    }

    /// Receive frames for every address, or only for the device's own.
    fn set_promiscuous(&self, promiscuous: bool) -> Result<(), DeviceError> {
        self.core.set_promiscuous(promiscuous)
    }
}
