//! A plugged ethdev: hot-plugging, basic control calls, and unplugging on drop.

use super::nic::Nic;
use super::{Backing, DeviceError, DeviceInfo, DeviceSpec, EthDevId};
use crate::alarm;
use crate::eal::Eal;
use crate::errno::Errno;
use crate::event;
use crate::kernel::{KernelInterface, LinkState};
use crate::log;
use crate::nic::Carrier;
use crate::remedy::Diagnosis;
use crate::tap;
use dpdk_sys::{rte_eth_dev_info, rte_ether_addr};
use std::ffi::{CStr, c_int};
use std::mem::MaybeUninit;
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

/// State protected by the control lock.
#[derive(Debug, Default)]
pub(crate) struct Control {
    pub(crate) started: bool,
}

/// A plugged ethdev. It is unplugged once its handle and all its queues have been dropped.
#[derive(Debug)]
pub(crate) struct Core {
    id: EthDevId,
    spec: DeviceSpec,
    kernel: Option<KernelInterface>,
    nic: Option<Nic>,
    /// Sends in place of a tap's driver.
    tap: Option<tap::Writer>,
    /// The tap's drop count at the time it was plugged.
    initial_drops: u64,
    /// Serializes DPDK's control calls on this device, which must not run concurrently.
    control: Mutex<Control>,
}

/// Serializes plugging and unplugging, which modify DPDK's global device lists.
static HOT_PLUG: Mutex<()> = Mutex::new(());

/// Replaces the remedies for DPDK's log lines, which assume a PCI device or arguments that Sluice has written.
const VDEV_REMEDY: &str = "check `driver` and `driver_args` against DPDK's guide, and install the \
                           driver's package (librte-net-*) before sluiced starts";

impl Core {
    pub(crate) fn plug(_eal: &Eal, spec: &DeviceSpec) -> Result<Self, DeviceError> {
        let mark = log::mark();
        let refused = |errno| {
            let mut diagnosis = Diagnosis::of(log::since(mark));
            if spec.is_any_vdev() {
                diagnosis.remedy = Some(VDEV_REMEDY);
            }
            DeviceError::Plug { device: spec.to_string(), errno, diagnosis }
        };
        let (bus, name, arguments) = spec.hotplug_args();
        let exclusive = HOT_PLUG.lock().unwrap_or_else(PoisonError::into_inner);
        // DPDK reports success when asked to plug a device that is already plugged.
        if port_by_name(&name).is_ok() || first_port_of(spec, &name).is_some() {
            return Err(DeviceError::Plugged { device: spec.name().to_owned() });
        }
        // SAFETY: the EAL runs, and the three are C strings that DPDK copies.
        let code = unsafe {
            dpdk_sys::rte_eal_hotplug_add(bus.as_ptr(), name.as_ptr(), arguments.as_ptr())
        };
        Errno::check(code).map_err(refused)?;
        let id = match port_by_name(&name).or_else(|errno| first_port_of(spec, &name).ok_or(errno))
        {
            Ok(id) => id,
            Err(errno) => {
                let error = refused(errno);
                // SAFETY: the EAL is running, and `bus` and `name` are the C strings of the device that was just
                // plugged.
                unsafe { dpdk_sys::rte_eal_hotplug_remove(bus.as_ptr(), name.as_ptr()) };
                return Err(error);
            }
        };
        // Dropping `core` unplugs the device, which takes this lock.
        drop(exclusive);
        let mut core = Self {
            id,
            spec: spec.clone(),
            kernel: None,
            initial_drops: 0,
            nic: None,
            tap: None,
            control: Mutex::default(),
        };
        event::listen(core.id, spec.name());
        core.nic = spec.nic().map(|settings| Nic::new(&core, settings));
        if *spec.backing() == Backing::Created {
            let kernel = KernelInterface::open(core.raw_info().if_index).map_err(refused)?;
            core.tap = Some(tap::Writer::open(&kernel).map_err(refused)?);
            core.kernel = Some(kernel);
            core.initial_drops = core.tap_drops();
        }
        Ok(core)
    }

    pub(crate) const fn id(&self) -> EthDevId {
        self.id
    }

    pub(crate) fn name(&self) -> &str {
        self.spec.name()
    }

    pub(crate) const fn spec(&self) -> &DeviceSpec {
        &self.spec
    }

    pub(crate) const fn kernel(&self) -> Option<&KernelInterface> {
        self.kernel.as_ref()
    }

    pub(crate) const fn tap(&self) -> Option<&tap::Writer> {
        self.tap.as_ref()
    }

    /// Number of frames dropped because a tap was full. The tap driver does not count them.
    pub(crate) fn tap_drops(&self) -> u64 {
        let tap = self.kernel().filter(|_| *self.spec.backing() == Backing::Created);
        tap.and_then(KernelInterface::transmit_drops)
            .unwrap_or(0)
            .saturating_sub(self.initial_drops)
    }

    pub(crate) fn control(&self) -> MutexGuard<'_, Control> {
        self.control.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Like [`control`](Self::control), but returns `None` if another thread holds the lock.
    pub(crate) fn try_control(&self) -> Option<MutexGuard<'_, Control>> {
        match self.control.try_lock() {
            Ok(control) => Some(control),
            Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    pub(crate) const fn nic(&self) -> Option<&Nic> {
        self.nic.as_ref()
    }

    #[cfg(test)]
    pub(crate) fn override_driver(&mut self, driver: crate::nic::Driver) {
        self.nic.as_mut().unwrap().driver = driver;
    }

    pub(crate) fn link(&self) -> LinkState {
        if event::is_removed(self.id) {
            return LinkState::Removed;
        }
        let carrier = match (self.kernel(), self.nic()) {
            (Some(kernel), _) => return kernel.link(),
            (None, Some(nic)) => nic.carrier(self),
            (None, None) => self.carrier(&self.control()),
        };
        if carrier == Carrier::Down { LinkState::Down } else { LinkState::Up }
    }

    /// Queries the driver for the carrier state.
    pub(crate) fn carrier(&self, _locked: &Control) -> Carrier {
        let mut speed = 0;
        // SAFETY: the device is plugged while `self` exists, and `speed` is valid for writes.
        if unsafe { dpdk_sys::sluice_link_is_up(self.id.0, &raw mut speed) } {
            Carrier::Up { speed_mbps: Some(speed).filter(|speed| *speed != 0) }
        } else {
            Carrier::Down
        }
    }

    /// Converts a negative return `code` of the control operation `step` into an error.
    pub(crate) fn check(&self, step: &'static str, code: i32) -> Result<i32, DeviceError> {
        self.check_since(step, code, log::mark())
    }

    /// Like [`check`](Self::check), but the error includes DPDK's log since `mark`.
    pub(crate) fn check_since(
        &self,
        step: &'static str,
        code: i32,
        mark: log::Mark,
    ) -> Result<i32, DeviceError> {
        Errno::check(code).map_err(|errno| self.step_error(step, errno, mark))
    }

    fn step_error(&self, step: &'static str, errno: Errno, mark: log::Mark) -> DeviceError {
        let diagnosis = Diagnosis::of(log::since(mark));
        DeviceError::Step { step, device: self.name().to_owned(), errno, diagnosis }
    }

    /// Returns the driver's capabilities, or all zeros if the query fails.
    pub(crate) fn raw_info(&self) -> rte_eth_dev_info {
        let info = MaybeUninit::<rte_eth_dev_info>::zeroed();
        // SAFETY: zeroes are valid: integers, null pointers and enumerations that have a zero.
        let mut info = unsafe { info.assume_init() };
        let _control = self.control();
        // SAFETY: the device is plugged while `self` exists, and `info` is valid for writes.
        unsafe { dpdk_sys::rte_eth_dev_info_get(self.id.0, &raw mut info) };
        info
    }

    pub(crate) fn info(&self) -> DeviceInfo {
        let raw = self.raw_info();
        let driver = if raw.driver_name.is_null() {
            String::new()
        } else {
            // SAFETY: the pointer is not null, so it points to the driver's static name.
            unsafe { CStr::from_ptr(raw.driver_name) }.to_string_lossy().into_owned()
        };
        let mut mac = rte_ether_addr { addr_bytes: [0; 6] };
        // SAFETY: the device is plugged while `self` exists, and `mac` is valid for writes.
        unsafe { dpdk_sys::rte_eth_macaddr_get(self.id.0, &raw mut mac) };
        // SAFETY: the device is plugged while `self` exists.
        let node = unsafe { dpdk_sys::rte_eth_dev_socket_id(self.id.0) };
        DeviceInfo {
            id: Some(self.id),
            name: self.name().to_owned(),
            driver,
            mac: mac.addr_bytes,
            queues_max: raw.max_rx_queues.min(raw.max_tx_queues),
            numa_node: u16::try_from(node).ok(),
        }
    }

    pub(crate) fn firmware(&self) -> Option<String> {
        let mut text = [0_u8; 256];
        let (buffer, len) = (text.as_mut_ptr().cast(), text.len());
        let _control = self.control();
        // SAFETY: the device is plugged while `self` exists, and `buffer` has `len` bytes.
        let code = unsafe { dpdk_sys::rte_eth_dev_fw_version_get(self.id.0, buffer, len) };
        let text = CStr::from_bytes_until_nul(&text).ok().filter(|_| code == 0)?;
        Some(text.to_string_lossy().into_owned())
    }

    pub(crate) fn set_promiscuous(&self, promiscuous: bool) -> Result<(), DeviceError> {
        let _control = self.control();
        let mark = log::mark();
        let code = if promiscuous {
            // SAFETY: the device is plugged while `self` exists.
            unsafe { dpdk_sys::rte_eth_promiscuous_enable(self.id.0) }
        } else {
            // SAFETY: the device is plugged while `self` exists.
            unsafe { dpdk_sys::rte_eth_promiscuous_disable(self.id.0) }
        };
        if let Some(nic) = self.nic() {
            nic.record_promiscuous(promiscuous && code == 0);
            return Ok(());
        }
        match self.check_since("set promiscuous mode of", code, mark) {
            // Software links have no filter to switch off.
            Err(DeviceError::Step { errno, .. }) if errno.get() == libc::ENOTSUP => Ok(()),
            other => other.map(drop),
        }
    }

    pub(crate) fn set_link_down(&self) -> Result<(), DeviceError> {
        self.set_link("take down the link of", KernelInterface::set_down, |id| {
            // SAFETY: the device is plugged while `self` exists.
            unsafe { dpdk_sys::rte_eth_dev_set_link_down(id) }
        })
    }

    pub(crate) fn set_link_up(&self) -> Result<(), DeviceError> {
        self.set_link("bring up the link of", KernelInterface::set_up, |id| {
            // SAFETY: the device is plugged while `self` exists.
            unsafe { dpdk_sys::rte_eth_dev_set_link_up(id) }
        })
    }

    /// Changes the link state through the kernel if the device has a kernel interface, and otherwise through the
    /// driver.
    fn set_link(
        &self,
        step: &'static str,
        by_kernel: impl FnOnce(&KernelInterface) -> Result<(), Errno>,
        by_driver: impl FnOnce(u16) -> i32,
    ) -> Result<(), DeviceError> {
        let _control = self.control();
        let mark = log::mark();
        let done = match self.kernel() {
            Some(kernel) => by_kernel(kernel),
            None => Errno::check(by_driver(self.id.0)).map(drop),
        };
        done.map_err(|errno| self.step_error(step, errno, mark))
    }

    pub(crate) fn set_mac(&self, mac: [u8; 6]) -> Result<(), DeviceError> {
        let _control = self.control();
        let mark = log::mark();
        let mut mac = rte_ether_addr { addr_bytes: mac };
        // SAFETY: the device is plugged while `self` exists, and DPDK copies `mac`.
        let code = unsafe { dpdk_sys::rte_eth_dev_default_mac_addr_set(self.id.0, &raw mut mac) };
        self.check_since("set the address of", code, mark).map(drop)
    }

    pub(crate) fn stop(&self) -> Result<(), DeviceError> {
        let mut control = self.control();
        if !control.started {
            return Ok(());
        }
        control.started = false;
        let mark = log::mark();
        if let Some(nic) = self.nic() {
            nic.before_stop(self);
        }
        let id = self.id.0;
        // SAFETY: the device is plugged while `self` exists, and no queue of it exists any more: the
        // caller held the only reference to its `RunningDevice`.
        let code = self.tear_down(move || unsafe { dpdk_sys::rte_eth_dev_stop(id) });
        if let Some(nic) = self.nic() {
            nic.after_stop(self);
        }
        self.check_since("stop", code, mark).map(drop)
    }

    /// Runs a call that frees driver memory. If the driver also frees it on the interrupt thread, the call runs there
    /// to avoid a race.
    fn tear_down(&self, call: impl FnOnce() -> c_int + Send + 'static) -> c_int {
        if self.spec.disconnects_async() { alarm::on_interrupt_thread(call) } else { call() }
    }
}

/// Returns the DPDK port ID of the device with this name.
fn port_by_name(name: &CStr) -> Result<EthDevId, Errno> {
    let mut id = 0;
    // SAFETY: `name` is a C string and `id` is valid for writes.
    let code = unsafe { dpdk_sys::rte_eth_dev_get_port_by_name(name.as_ptr(), &raw mut id) };
    Errno::check(code).map(|_| EthDevId(id))
}

/// Finds a NIC's first port by PCI address, for drivers that do not name the port after the address.
fn first_port_of(spec: &DeviceSpec, address: &CStr) -> Option<EthDevId> {
    spec.nic()?;
    // SAFETY: `address` is a C string.
    let port = unsafe { dpdk_sys::sluice_first_port_of(address.as_ptr()) };
    u16::try_from(port).ok().map(EthDevId)
}

impl Drop for Core {
    fn drop(&mut self) {
        // No queue exists, because each holds a reference to this `Core`. Errors cannot be handled here.
        drop(self.stop());
        let _all = HOT_PLUG.lock().unwrap_or_else(PoisonError::into_inner);
        let (id, (bus, name, _)) = (self.id.0, self.spec.hotplug_args());
        self.tear_down(move || {
            // SAFETY: the device is stopped, and nothing refers to it after this.
            unsafe { dpdk_sys::rte_eth_dev_close(id) };
            // SAFETY: `bus` and `name` are C strings; DPDK looks the device up by name.
            unsafe { dpdk_sys::rte_eal_hotplug_remove(bus.as_ptr(), name.as_ptr()) }
        });
    }
}
