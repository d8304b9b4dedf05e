//! The devices of this host as control threads see them.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bridge_model::compile::Link;
use bridge_model::types::{MacAddr, Name};
use parking_lot::Mutex;
use pmd_config::bring_up::RunningDevice;
use pmd_config::node::{self, Kind, ObjectName};
use rte_rs::{Device, DeviceError, ExtendedStatistic, LinkState, NicReport, Statistics};

/// An interface of this host, for as long as its device stays open or stays missing. Then another takes its place.
#[derive(Debug)]
pub struct Interface {
    /// Its name in the node file.
    pub name: Name,
    /// Its kind in the node file.
    pub kind: &'static str,
    /// The largest layer 3 packet, in octets.
    pub mtu: u16,
    /// All its keys.
    pub config: node::Interface,
    /// The DPDK driver; empty if the device is absent.
    pub driver: String,
    /// The workers that poll it.
    pub workers: Vec<usize>,
    /// What was unwise about its device when that was opened.
    pub warning: Option<String>,
    /// What the counters of its driver stood at when they were cleared. A new device has none.
    pub baseline: Mutex<Option<super::cleared::DriverBaseline>>,
    /// Its address.
    mac: AtomicU64,
    hardware: Hardware,
    /// The link of a NIC, as its own thread saw it last. `None`: the control thread asks the device.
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

/// Why an interface has no device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Absence {
    /// What is the case.
    pub why: String,
    /// What to do, if `why` does not say.
    pub remedy: Option<String>,
}

/// Whether the device of an interface is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence<'a> {
    /// It is.
    Present,
    /// The first try to open it is under way.
    Opening,
    /// It has never been open.
    Absent(&'a Absence),
    /// It was open, and has vanished.
    Vanished(&'a Absence),
}

impl Presence<'_> {
    /// Why the device is not there; `None` if it is.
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

/// A name of the node file as the site has it. Both follow the same rules.
pub fn site_name(name: &ObjectName) -> Name {
    name.as_str().parse().unwrap_or(Name::VACANT)
}

impl Interface {
    /// An interface whose device was started. Asks the driver, which may take a while.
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

    /// What takes this one's place when its device has vanished.
    #[must_use]
    pub fn vanished(&self) -> Self {
        let why = format!("the {} device was deleted, reset or unplugged", self.kind);
        Self::new(self.config.clone(), Hardware::Vanished(Absence { why, remedy: None }))
    }

    /// What takes this one's place when its device could not be opened.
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

    /// The device, for whoever closes it.
    pub fn into_device(self) -> Option<RunningDevice> {
        match self.hardware {
            Hardware::Started(device) => Some(device),
            Hardware::Opening | Hardware::Absent(_) | Hardware::Vanished(_) => None,
        }
    }

    /// Gets the state of the link, and notes it. For the control thread: it may take a system call, but it never
    /// waits for a NIC.
    pub fn look(&self) -> LinkState {
        let reported = *self.reported.lock();
        let state = reported.unwrap_or_else(|| self.ask_link());
        self.up.store(state == LinkState::Up, Ordering::Relaxed);
        state
    }

    /// Asks the device for the state of its link.
    pub fn ask_link(&self) -> LinkState {
        self.device().map_or(LinkState::Removed, Device::link)
    }

    /// What [`look`](Self::look) says from now on; with `None` it asks the device. True if that is news.
    pub fn report_link(&self, state: Option<LinkState>) -> bool {
        std::mem::replace(&mut *self.reported.lock(), state) != state
    }

    /// Its address; all zero if the device is absent.
    pub fn mac(&self) -> MacAddr {
        MacAddr::from_u64(self.mac.load(Ordering::Relaxed))
    }

    /// Gives a tap the address of the underlay link that it shares with the kernel. False if it is no
    /// tap: then the far end is not ours to set.
    ///
    /// # Errors
    /// The driver or the kernel refuses.
    pub fn share_mac(&self, mac: MacAddr) -> Result<bool, DeviceError> {
        let Some(device) = self.device().filter(|_| self.is_tap()) else { return Ok(false) };
        device.set_mac(mac.octets())?;
        self.mac.store(mac.to_u64(), Ordering::Relaxed);
        Ok(true)
    }

    /// The link was up when it was last looked at.
    pub fn is_up(&self) -> bool {
        self.up.load(Ordering::Relaxed)
    }

    /// Whether the device is there.
    pub const fn presence(&self) -> Presence<'_> {
        match &self.hardware {
            Hardware::Started(_) => Presence::Present,
            Hardware::Opening => Presence::Opening,
            Hardware::Absent(absence) => Presence::Absent(absence),
            Hardware::Vanished(absence) => Presence::Vanished(absence),
        }
    }

    /// The device is there.
    pub fn is_present(&self) -> bool {
        self.presence() == Presence::Present
    }

    /// Takes the carrier from the far end, or gives it back. Not of [a tap](Self::is_tap).
    ///
    /// # Errors
    /// The driver cannot.
    pub fn set_link(&self, link: Link) -> Result<(), DeviceError> {
        let device = self.device().filter(|_| !self.is_tap());
        device.map_or(Ok(()), |device| match link {
            Link::Up => device.set_link_up(),
            Link::Down => device.set_link_down(),
        })
    }

    /// How its NIC runs, if it has one. Asks no driver.
    pub fn nic(&self) -> Option<NicReport> {
        self.device()?.nic()
    }

    /// The kernel interface that the device opened or made, by index.
    pub fn kernel_index(&self) -> Option<u32> {
        self.device()?.kernel_index()
    }

    /// Where a device in shared memory and its peer connect.
    pub fn socket(&self) -> Option<&Path> {
        self.running()?.socket()
    }

    /// Whether it is the kernel's own interface, with addresses and routes that are lost when it goes down.
    pub const fn is_tap(&self) -> bool {
        matches!(self.config.kind, Kind::Tap { .. })
    }

    /// Whether it is of kind `pci`.
    pub const fn is_nic(&self) -> bool {
        matches!(self.config.kind, Kind::Pci { .. })
    }

    /// Whether a VM is at the other end, whose link is down whenever it is off.
    pub const fn is_vm(&self) -> bool {
        matches!(self.config.kind, Kind::VhostUser { .. })
    }

    /// What to do about a missing carrier, if a program is at the other end instead of a cable.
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

    /// What the driver counted; zeroes when it does not say.
    pub fn statistics(&self) -> Statistics {
        self.device().and_then(|device| device.statistics().ok()).unwrap_or_default()
    }

    /// Every counter of the driver.
    pub fn extended_statistics(&self) -> Vec<ExtendedStatistic> {
        self.device().and_then(|device| device.extended_statistics().ok()).unwrap_or_default()
    }

    /// Reads the counters behind [`missed`](Self::missed) and [`damaged`](Self::damaged). A driver may take seconds for that.
    pub fn count_missed(&self) {
        if let Some(counted) = self.device().and_then(|device| device.statistics().ok()) {
            // A NIC counts each failed refill as `no_buffer`, and the frames that it then loses as missed.
            let starved = if self.is_nic() { 0 } else { counted.no_buffer };
            self.missed.store(counted.missed_frames + starved, Ordering::Relaxed);
            self.damaged.store(counted.receive_errors, Ordering::Relaxed);
        }
    }

    /// Frames that arrived damaged, as last counted.
    pub fn damaged(&self) -> u64 {
        self.damaged.load(Ordering::Relaxed)
    }

    /// Frames that were lost before a worker saw them, as last counted.
    pub fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }
}
