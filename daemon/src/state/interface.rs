//! The control plane's view of one interface and its device.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};

use bridge_model::compile::Link;
use bridge_model::types::{MacAddr, Name};
use parking_lot::Mutex;
use pmd_config::bring_up::RunningDevice;
use pmd_config::node::{self, Kind, ObjectName};
use rte_rs::{
    Device, DeviceError, Errno, ExtendedStatistic, KernelLink, LinkState, NicReport, Statistics,
};

/// An interface of this host. It is replaced by a new value whenever its device is opened or lost.
#[derive(Debug)]
pub struct Interface {
    /// The interface's name in the node file.
    pub name: Name,
    /// The interface's kind in the node file.
    pub kind: &'static str,
    /// The largest layer 3 packet, in bytes, as the node file has it. See [`Self::current_mtu`].
    pub mtu: u16,
    /// The interface's full configuration.
    pub config: node::Interface,
    /// The DPDK driver; empty if the device is absent.
    pub driver: String,
    /// Indexes of the workers that poll the interface.
    pub workers: Vec<usize>,
    /// A warning raised when the device was opened.
    pub warning: Option<String>,
    /// The driver's counters when they were last cleared. `None` for a new device.
    pub baseline: Mutex<Option<super::cleared::DriverBaseline>>,
    /// The MAC address.
    mac: AtomicU64,
    current_mtu: AtomicU16,
    hardware: Hardware,
    /// A NIC's link state as last seen by its polling thread. If `None`, the control thread queries the device.
    reported: Mutex<Option<LinkState>>,
    up: AtomicBool,
    missed: AtomicU64,
    damaged: AtomicU64,
}

/// The device behind an interface.
#[derive(Debug)]
enum Hardware {
    Started(RunningDevice),
    Opening,
    Absent(Absence),
    Vanished(Absence),
}

/// The reason why an interface has no device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Absence {
    /// Description of the problem.
    pub why: String,
    /// The remedy, if `why` does not include one.
    pub remedy: Option<String>,
}

/// Whether the device of an interface is open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence<'a> {
    /// The device is open.
    Present,
    /// The first attempt to open the device is in progress.
    Opening,
    /// The device has never been open.
    Absent(&'a Absence),
    /// The device was open, and has vanished.
    Vanished(&'a Absence),
}

impl Presence<'_> {
    /// Returns why the device is absent, or `None` if it is open.
    pub fn absence(&self) -> Option<Absence> {
        match *self {
            Self::Present => None,
            Self::Opening => {
                Some(Absence { why: "the device is being opened".to_owned(), remedy: None })
            }
            Self::Absent(absence) | Self::Vanished(absence) => Some(absence.clone()),
        }
    }
}

/// Converts a node file name to a site name. Both follow the same rules.
pub fn site_name(name: &ObjectName) -> Name {
    name.as_str().parse().unwrap_or(Name::VACANT)
}

impl Interface {
    /// Creates an interface for a started device. Queries the driver, which may be slow.
    pub fn started(config: node::Interface, device: RunningDevice) -> Self {
        let info = device.info();
        let link = matches!(config.kind, Kind::Pci { .. }).then(|| device.link());
        Self {
            driver: info.driver,
            mac: AtomicU64::new(MacAddr::new(info.mac).to_u64()),
            reported: Mutex::new(link),
            ..Self::new(config, Hardware::Started(device))
        }
    }

    /// An interface whose device is about to be opened for the first time.
    pub fn opening(config: node::Interface) -> Self {
        Self::new(config, Hardware::Opening)
    }

    /// Returns the replacement for this interface after its device has vanished.
    #[must_use]
    pub fn vanished(&self) -> Self {
        let why = format!("the {} device was deleted, reset or unplugged", self.kind);
        Self::new(self.config.clone(), Hardware::Vanished(Absence { why, remedy: None }))
    }

    /// Returns the replacement for this interface after its device failed to open.
    #[must_use]
    pub fn failed(&self, absence: Absence) -> Self {
        let hardware = if matches!(self.hardware, Hardware::Vanished(_)) {
            let why = format!("the {} device cannot be opened again: {}", self.kind, absence.why);
            Hardware::Vanished(Absence { why, ..absence })
        } else {
            Hardware::Absent(absence)
        };
        Self::new(self.config.clone(), hardware)
    }

    fn new(config: node::Interface, hardware: Hardware) -> Self {
        Self {
            name: site_name(&config.name),
            kind: config.kind.as_str(),
            mtu: config.mtu,
            current_mtu: AtomicU16::new(config.mtu),
            baseline: Mutex::default(),
            config,
            driver: String::new(),
            workers: Vec::new(),
            warning: None,
            mac: AtomicU64::new(0),
            hardware,
            reported: Mutex::new(None),
            up: AtomicBool::new(false),
            missed: AtomicU64::new(0),
            damaged: AtomicU64::new(0),
        }
    }

    /// Takes the device out, so that the caller can close it.
    pub fn into_device(self) -> Option<RunningDevice> {
        match self.hardware {
            Hardware::Started(device) => Some(device),
            Hardware::Opening | Hardware::Absent(_) | Hardware::Vanished(_) => None,
        }
    }

    /// Reads and caches the link state. Safe on the control thread: it may make a system call, but never waits for a
    /// NIC.
    pub fn poll_link(&self) -> LinkState {
        let reported = *self.reported.lock();
        let state = reported.unwrap_or_else(|| self.query_link());
        self.up.store(state == LinkState::Up, Ordering::Relaxed);
        state
    }

    /// Queries the device for its link state.
    pub fn query_link(&self) -> LinkState {
        self.device().map_or(LinkState::Removed, Device::link)
    }

    /// Sets the link state that [`poll_link`](Self::poll_link) returns. `None` makes `poll_link` query the device
    /// instead. Returns true if the value changed.
    pub fn report_link(&self, state: Option<LinkState>) -> bool {
        std::mem::replace(&mut *self.reported.lock(), state) != state
    }

    /// Returns the MAC address, which is all zero if the device is absent.
    pub fn mac(&self) -> MacAddr {
        MacAddr::from_u64(self.mac.load(Ordering::Relaxed))
    }

    /// Gives a tap the MAC of the underlay link that it shares with the kernel. Returns false for other kinds, whose
    /// far end the daemon does not control.
    ///
    /// # Errors
    /// The driver or the kernel refuses.
    pub fn share_mac(&self, mac: MacAddr) -> Result<bool, DeviceError> {
        let Some(device) = self.device().filter(|_| self.is_tap()) else { return Ok(false) };
        device.set_mac(mac.octets())?;
        self.mac.store(mac.to_u64(), Ordering::Relaxed);
        Ok(true)
    }

    /// See [`Device::set_exact`].
    pub fn set_exact(&self, is_exact: bool) {
        if let Some(device) = self.device() {
            device.set_exact(is_exact);
        }
    }

    /// The MTU in force, which for a tap may be that of its underlay link.
    pub fn current_mtu(&self) -> u16 {
        self.current_mtu.load(Ordering::Relaxed)
    }

    /// Changes the MTU of an open tap. Buffers are made for the largest MTU of all interfaces, so any link's fits.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn set_current_mtu(&self, mtu: u16) -> Result<(), Errno> {
        if let Some(index) = self.kernel_index().filter(|_| self.current_mtu() != mtu) {
            KernelLink::open(index)?.set_mtu(mtu)?;
            self.current_mtu.store(mtu, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Whether the link was up at the last poll.
    pub fn is_up(&self) -> bool {
        self.up.load(Ordering::Relaxed)
    }

    /// Returns whether the device is open, and if not, why.
    pub const fn presence(&self) -> Presence<'_> {
        match &self.hardware {
            Hardware::Started(_) => Presence::Present,
            Hardware::Opening => Presence::Opening,
            Hardware::Absent(absence) => Presence::Absent(absence),
            Hardware::Vanished(absence) => Presence::Vanished(absence),
        }
    }

    /// Whether the device is open.
    pub fn is_present(&self) -> bool {
        self.presence() == Presence::Present
    }

    /// Sets the link down or up. Does nothing for [a tap](Self::is_tap).
    ///
    /// # Errors
    /// The driver cannot set the link state.
    pub fn set_link(&self, link: Link) -> Result<(), DeviceError> {
        let device = self.device().filter(|_| !self.is_tap());
        device.map_or(Ok(()), |device| match link {
            Link::Up => device.set_link_up(),
            Link::Down => device.set_link_down(),
        })
    }

    /// Returns the NIC's cached configuration, if the device is a NIC. Does not query the driver.
    pub fn nic(&self) -> Option<NicReport> {
        self.device()?.nic()
    }

    /// Returns the index of the kernel interface that the device opened or created.
    pub fn kernel_index(&self) -> Option<u32> {
        self.device()?.kernel_index()
    }

    /// Returns the socket path at which a shared-memory device and its peer connect.
    pub fn socket(&self) -> Option<&Path> {
        self.running()?.socket()
    }

    /// Whether this is a tap, whose kernel addresses and routes are lost when it goes down.
    pub const fn is_tap(&self) -> bool {
        matches!(self.config.kind, Kind::Tap { .. })
    }

    /// Whether this is a physical NIC (kind `pci`).
    pub const fn is_nic(&self) -> bool {
        matches!(self.config.kind, Kind::Pci { .. })
    }

    /// Whether the interface connects a VM. Its link is down whenever the VM is off.
    pub const fn is_vm(&self) -> bool {
        matches!(self.config.kind, Kind::VhostUser { .. })
    }

    /// Returns the remedy for a missing carrier, if the peer is a program instead of a cable.
    pub fn peer_remedy(&self) -> Option<String> {
        let (peer, socket) = match &self.config.kind {
            Kind::Memif { socket, .. } => ("memif peer", socket),
            Kind::VhostUser { socket, .. } => ("VM", socket),
            Kind::VirtioUser { socket } => ("vhost-user back end", socket),
            _ => return None,
        };
        Some(format!("Start the {peer}, and check that it uses the socket {}.", socket.display()))
    }

    const fn running(&self) -> Option<&RunningDevice> {
        match &self.hardware {
            Hardware::Started(device) => Some(device),
            Hardware::Opening | Hardware::Absent(_) | Hardware::Vanished(_) => None,
        }
    }

    fn device(&self) -> Option<&Device> {
        self.running().map(|device| &**device)
    }

    /// Returns the driver's counters, or zeroes if they are unavailable.
    pub fn statistics(&self) -> Statistics {
        self.device().and_then(|device| device.statistics().ok()).unwrap_or_default()
    }

    /// Every counter of the driver.
    pub fn extended_statistics(&self) -> Vec<ExtendedStatistic> {
        self.device().and_then(|device| device.extended_statistics().ok()).unwrap_or_default()
    }

    /// Reads the counters behind [`missed`](Self::missed) and [`damaged`](Self::damaged). A driver may take seconds for that.
    pub fn refresh_counters(&self) {
        if let Some(counted) = self.device().and_then(|device| device.statistics().ok()) {
            // Ignore `no_buffer` on a NIC: there it counts failed ring refills, and the frames lost as a result are
            // already counted as missed.
            let starved = if self.is_nic() { 0 } else { counted.no_buffer };
            self.missed.store(counted.missed_frames + starved, Ordering::Relaxed);
            self.damaged.store(counted.receive_errors, Ordering::Relaxed);
        }
    }

    /// Returns the cached count of frames that arrived damaged.
    pub fn damaged(&self) -> u64 {
        self.damaged.load(Ordering::Relaxed)
    }

    /// Returns the cached count of frames lost before a worker saw them.
    pub fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }
}
