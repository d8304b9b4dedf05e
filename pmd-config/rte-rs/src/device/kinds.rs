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

/// A plugged device: the handle of the thread that controls it. It is stopped, closed and unplugged
/// when this and its queues are dropped.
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
    /// Plugs a device, at any time.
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

    /// Configures and starts the device, whose frames arrive in buffers of `pool`. A kernel
    /// interface behind it is set up and to the MTU.
    pub fn start(&mut self, config: &DeviceConfig, pool: &Mempool) -> Result<Queues, DeviceError> {
        match &mut self.0 {
            Kind::Ethdev(device) => device.start(config, pool),
            Kind::Vhost(device) => device.start(config, pool),
            Kind::Memif(device) => device.start(config, pool),
            Kind::Packet(device) => device.start(config, pool),
        }
    }

    /// Stops the device, once every queue has been dropped. It can be started anew.
    pub fn stop(&mut self) -> Result<(), DeviceError> {
        match &mut self.0 {
            Kind::Ethdev(device) => device.stop(),
            Kind::Vhost(device) => device.stop(),
            Kind::Memif(device) => device.stop(),
            Kind::Packet(device) => device.stop(),
        }
    }

    /// What the device is.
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

    /// How the device runs, if it is a NIC. Does not ask the driver.
    pub fn nic(&self) -> Option<NicReport> {
        if let Kind::Ethdev(device) = &self.0 { device.nic() } else { None }
    }

    /// Whether frames can cross the device now. May ask the driver or the kernel: for a control thread.
    pub fn link(&self) -> LinkState {
        match &self.0 {
            Kind::Ethdev(device) => device.link(),
            Kind::Vhost(device) => device.link(),
            Kind::Memif(device) => device.link(),
            Kind::Packet(device) => device.link(),
        }
    }

    /// Takes the carrier from whoever is at the other end.
    ///
    /// # Errors
    /// Not every driver can.
    pub fn set_link_down(&self) -> Result<(), DeviceError> {
        match &self.0 {
            Kind::Ethdev(device) => device.set_link_down(),
            Kind::Vhost(device) => Err(device.cannot("take down the link of")),
            Kind::Memif(device) => Err(device.cannot("take down the link of")),
            Kind::Packet(device) => device.set_link_down(),
        }
    }

    /// Gives it back.
    ///
    /// # Errors
    /// As for [`set_link_down`](Self::set_link_down).
    pub fn set_link_up(&self) -> Result<(), DeviceError> {
        match &self.0 {
            Kind::Ethdev(device) => device.set_link_up(),
            Kind::Vhost(device) => Err(device.cannot("bring up the link of")),
            Kind::Memif(device) => Err(device.cannot("bring up the link of")),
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

    /// The counters that the driver names itself.
    pub fn extended_statistics(&self) -> Result<Vec<ExtendedStatistic>, DeviceError> {
        match &self.0 {
            Kind::Ethdev(device) => device.extended_statistics(),
            Kind::Vhost(device) => Ok(device.extended_statistics()),
            Kind::Memif(device) => Ok(device.extended_statistics()),
            Kind::Packet(device) => Ok(device.extended_statistics()),
        }
    }

    /// Gives the device another address; a kernel interface that it made gets the same.
    pub fn set_mac(&self, mac: [u8; 6]) -> Result<(), DeviceError> {
        match &self.0 {
            Kind::Ethdev(device) => device.set_mac(mac),
            Kind::Vhost(device) => Err(device.cannot("set the address of")),
            Kind::Memif(device) => Err(device.cannot("set the address of")),
            Kind::Packet(device) => device.set_mac(mac),
        }
    }

    /// Receive frames for every address, or only for the device's own. A software link has no filter.
    pub fn set_promiscuous(&self, promiscuous: bool) -> Result<(), DeviceError> {
        match &self.0 {
            Kind::Ethdev(device) => device.set_promiscuous(promiscuous),
            Kind::Vhost(_) | Kind::Memif(_) => Ok(()),
            Kind::Packet(device) => device.set_promiscuous(promiscuous),
        }
    }
}
