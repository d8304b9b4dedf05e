//! One handle for every kind of device.

use super::{DeviceConfig, DeviceError, DeviceInfo, Ethdev, Queues};
use crate::devargs::{Backing, DeviceSpec};
use crate::eal::Eal;
use crate::kernel::LinkState;
use crate::memif::driver::MemifDevice;
use crate::mempool::Mempool;
use crate::nic::NicReport;
use crate::packet::PacketDevice;
use crate::stats::{ExtendedStatistic, Statistics};
use crate::vhost::VhostDevice;

/// The control thread's handle to a plugged device. The device is stopped, closed and unplugged when the handle and its
/// queues are dropped.
#[derive(Debug)]
pub struct Device(Kind);

#[derive(Debug)]
enum Kind {
    Ethdev(Ethdev),
    Vhost(Box<VhostDevice>),
    Memif(MemifDevice),
    Packet(PacketDevice),
}

impl Device {
    /// Hot-plugs a device.
    pub fn plug(eal: &Eal, spec: &DeviceSpec) -> Result<Self, DeviceError> {
        if let Some(vhost) = spec.vhost() {
            return Ok(Self(Kind::Vhost(Box::new(VhostDevice::new(spec.name(), vhost.clone())))));
        }
        if let Some(link) = spec.memif_link() {
            return Ok(Self(Kind::Memif(MemifDevice::new(spec.name(), link.clone()))));
        }
        if let Backing::Opened(family) = *spec.backing() {
            return Ok(Self(Kind::Packet(PacketDevice::plug(spec.name(), family)?)));
        }
        Ok(Self(Kind::Ethdev(Ethdev::plug(eal, spec)?)))
    }

    /// Configures and starts the device, which receives into buffers of `pool`. A backing kernel interface is brought
    /// up and given the MTU.
    pub fn start(&mut self, config: &DeviceConfig, pool: &Mempool) -> Result<Queues, DeviceError> {
        match &mut self.0 {
            Kind::Ethdev(device) => device.start(config, pool),
            Kind::Vhost(device) => device.start(config, pool),
            Kind::Memif(device) => device.start(config, pool),
            Kind::Packet(device) => device.start(config, pool),
        }
    }

    /// Stops the device, which can be restarted. Fails unless every queue has been dropped.
    pub fn stop(&mut self) -> Result<(), DeviceError> {
        match &mut self.0 {
            Kind::Ethdev(device) => device.stop(),
            Kind::Vhost(device) => device.stop(),
            Kind::Memif(device) => device.stop(),
            Kind::Packet(device) => device.stop(),
        }
    }

    /// Returns the device's identity and capabilities.
    pub fn info(&self) -> DeviceInfo {
        match &self.0 {
            Kind::Ethdev(device) => device.info(),
            Kind::Vhost(device) => device.info(),
            Kind::Memif(device) => device.info(),
            Kind::Packet(device) => device.info(),
        }
    }

    /// The index of the kernel's interface behind the device, if there is one.
    pub fn kernel_index(&self) -> Option<u32> {
        match &self.0 {
            Kind::Ethdev(device) => device.kernel_index(),
            Kind::Vhost(_) | Kind::Memif(_) => None,
            Kind::Packet(device) => Some(device.kernel_index()),
        }
    }

    /// The NIC's operating state, or `None` if the device is not a NIC. Does not call the driver.
    pub fn nic(&self) -> Option<NicReport> {
        if let Kind::Ethdev(device) = &self.0 { device.nic() } else { None }
    }

    /// The version of the firmware, if the device's DPDK driver reports one.
    pub fn firmware(&self) -> Option<String> {
        if let Kind::Ethdev(device) = &self.0 { device.core.firmware() } else { None }
    }

    /// Returns the link state. May query the driver or the kernel, so call it from a control thread.
    pub fn link(&self) -> LinkState {
        match &self.0 {
            Kind::Ethdev(device) => device.link(),
            Kind::Vhost(device) => device.link(),
            Kind::Memif(device) => device.link(),
            Kind::Packet(device) => device.link(),
        }
    }

    /// Sets the link down, so that the peer loses carrier.
    ///
    /// # Errors
    /// Fails if the driver does not support this.
    pub fn set_link_down(&self) -> Result<(), DeviceError> {
        match &self.0 {
            Kind::Ethdev(device) => device.set_link_down(),
            Kind::Vhost(device) => Err(device.unsupported("take down the link of")),
            Kind::Memif(device) => Err(device.unsupported("take down the link of")),
            Kind::Packet(device) => device.set_link_down(),
        }
    }

    /// Sets the link up.
    ///
    /// # Errors
    /// As for [`set_link_down`](Self::set_link_down).
    pub fn set_link_up(&self) -> Result<(), DeviceError> {
        match &self.0 {
            Kind::Ethdev(device) => device.set_link_up(),
            Kind::Vhost(device) => Err(device.unsupported("bring up the link of")),
            Kind::Memif(device) => Err(device.unsupported("bring up the link of")),
            Kind::Packet(device) => device.set_link_up(),
        }
    }

    /// The driver's basic counters.
    pub fn statistics(&self) -> Result<Statistics, DeviceError> {
        match &self.0 {
            Kind::Ethdev(device) => device.statistics(),
            Kind::Vhost(device) => Ok(device.statistics()),
            Kind::Memif(device) => Ok(device.statistics()),
            Kind::Packet(device) => Ok(device.statistics()),
        }
    }

    /// Returns the driver-specific counters (xstats).
    pub fn extended_statistics(&self) -> Result<Vec<ExtendedStatistic>, DeviceError> {
        match &self.0 {
            Kind::Ethdev(device) => device.extended_statistics(),
            Kind::Vhost(device) => Ok(device.extended_statistics()),
            Kind::Memif(device) => Ok(device.extended_statistics()),
            Kind::Packet(device) => Ok(device.extended_statistics()),
        }
    }

    /// Sets the MAC address of the device, and of the kernel interface if the device created one.
    pub fn set_mac(&self, mac: [u8; 6]) -> Result<(), DeviceError> {
        match &self.0 {
            Kind::Ethdev(device) => device.set_mac(mac),
            Kind::Vhost(device) => Err(device.unsupported("set the address of")),
            Kind::Memif(device) => Err(device.unsupported("set the address of")),
            Kind::Packet(device) => device.set_mac(mac),
        }
    }

    /// Sets whether a started device must send each frame as it is, and so merges none. Only packet sockets merge.
    pub fn set_exact(&self, is_exact: bool) {
        if let Kind::Packet(device) = &self.0 {
            device.set_exact(is_exact);
        }
    }

    /// Enables or disables promiscuous mode. Has no effect on software links, which have no address filter.
    pub fn set_promiscuous(&self, promiscuous: bool) -> Result<(), DeviceError> {
        match &self.0 {
            Kind::Ethdev(device) => device.set_promiscuous(promiscuous),
            Kind::Vhost(_) | Kind::Memif(_) => Ok(()),
            Kind::Packet(device) => device.set_promiscuous(promiscuous),
        }
    }
}
