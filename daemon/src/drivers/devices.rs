//! Slow device operations: opening, closing and reading counters. Each [`Lane`] has its own thread, so that the control
//! thread keeps handling links and fail-over.

use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use bridge_model::types::InterfaceId;
use pmd_config::bring_up::{BringUpError, Runtime};
use pmd_config::check;
use pmd_config::claim::ClaimError;
use pmd_config::hotplug::{Lane, OpenFailure};
use pmd_config::node::{self, Kind, NodeFile};
use pmd_config::plan::{Pages, PlannedDevice};
use pmd_config::probe::Host;
use rte_rs::Queues;

use crate::state::Shared;
use crate::state::interface::{Absence, Interface};
use crate::state::interfaces::Wakeup;

/// Interval at which the drivers' counters are read.
const COUNTERS_INTERVAL: Duration = Duration::from_millis(500);
/// Poll interval while waiting for readers to release a device that is to be closed.
const RELEASE_POLL: Duration = Duration::from_millis(1);

/// Context needed to open a device.
#[derive(Debug)]
pub struct Opener {
    /// The DPDK runtime and its buffer pools.
    pub runtime: Runtime,
    /// The node file as read at startup.
    pub node: NodeFile,
    /// The host's hardware as probed at startup.
    pub host: Host,
}

/// A device that was opened.
#[derive(Debug)]
pub struct Opened {
    /// The device's handle for the control plane.
    pub interface: Interface,
    /// The device's queues, for the workers.
    pub queues: Queues,
    /// The workers that may poll the queues.
    pub pollers: Vec<usize>,
}

/// The failure to open a device.
#[derive(Debug)]
pub struct NotOpened {
    /// The stage at which the attempt failed.
    pub setback: OpenFailure,
    /// Reason and remedy, shown in the interface's condition.
    pub absence: Absence,
    /// Whether another gateway already forwards on the device.
    pub is_taken: bool,
}

impl NotOpened {
    const fn unfit(why: String, remedy: Option<String>) -> Self {
        Self { setback: OpenFailure::Unusable, absence: Absence { why, remedy }, is_taken: false }
    }

    fn refused(interface: &node::Interface, error: &BringUpError) -> Self {
        // Strip the interface name, which a condition already shows.
        let text = error.to_string();
        let why = text.strip_prefix(&format!("interface {}: ", interface.name)).unwrap_or(&text);
        Self {
            setback: OpenFailure::Refused,
            absence: Absence { why: why.to_owned(), remedy: None },
            is_taken: matches!(error, BringUpError::Claim { source: ClaimError::Taken { .. }, .. }),
        }
    }
}

impl Opener {
    /// Checks an interface against `host`, and opens its device.
    ///
    /// # Errors
    /// The device is missing or unfit, or its driver refuses.
    pub fn open(
        &self,
        id: InterfaceId,
        interface: &node::Interface,
        host: &Host,
    ) -> Result<Opened, NotOpened> {
        let (device, numa) = check::interface(&self.node, host, interface).map_err(|unfit| {
            let first = unfit.problems.into_iter().next();
            let (why, remedy) = first.map_or_default(|one| (one.text, one.fix));
            NotOpened::unfit(why, remedy)
        })?;
        let plan = &self.runtime.plan;
        if matches!(device, PlannedDevice::Pci { .. }) && plan.memory.pages == Pages::Ordinary {
            let why = "a NIC needs hugepages, and sluiced started without enough of them";
            let remedy =
                "Reserve the hugepages that `sluice check --host` names, and restart sluiced.";
            return Err(NotOpened::unfit(why.to_owned(), Some(remedy.to_owned())));
        }
        let planned = plan.interface(interface, device, numa);
        let (device, queues) = self
            .runtime
            .open(id.index(), &planned)
            .map_err(|error| NotOpened::refused(interface, &error))?;
        if let Some(nic) = device.nic() {
            tracing::info!(
                interface = %interface.name,
                queue_pairs = nic.queue_pairs,
                shares_queues_with_data = nic.unprotected_text().as_deref().unwrap_or("nothing"),
                "NIC is open"
            );
            if let Some(ignored) = nic.ignored {
                tracing::warn!(interface = %interface.name, "{ignored}: {}", ignored.remedy());
            }
        }
        let mut started = Interface::started(interface.clone(), device);
        started.warning = check::shared_with_host(&self.node, host, interface);
        if let Some(warning) = &started.warning {
            tracing::warn!(interface = %interface.name, "{warning}");
        }
        Ok(Opened { interface: started, queues, pollers: planned.pollers })
    }

    /// Probes the host again if validating these interfaces depends on its NICs or kernel interfaces.
    fn probe_for(&self, interfaces: &[(InterfaceId, node::Interface)]) -> Option<Host> {
        let is_needed = interfaces.iter().any(|(_, one)| {
            matches!(
                one.kind,
                Kind::Pci { .. } | Kind::AfPacket { .. } | Kind::AfXdp { .. } | Kind::Tap { .. }
            )
        });
        is_needed.then(|| Host::probe(&self.host.root, &self.host.environment))
    }
}

/// Waits for sole ownership of `interface`, so that the calling thread closes its device.
pub fn wait_for_ownership(mut interface: Arc<Interface>) -> Interface {
    loop {
        match Arc::try_unwrap(interface) {
            Ok(interface) => return interface,
            Err(shared) => interface = shared,
        }
        std::thread::sleep(RELEASE_POLL);
    }
}

enum Job {
    Open(Vec<(InterfaceId, node::Interface)>),
    Close(InterfaceId, Arc<Interface>),
}

/// The result of a device job.
#[derive(Debug)]
pub enum Outcome {
    /// The device was opened.
    Opened(Box<Opened>),
    /// The device could not be opened.
    NotOpened(NotOpened),
    /// The device was closed.
    Closed,
}

/// The threads that open and close devices, one per lane.
#[derive(Debug)]
pub struct DeviceThreads {
    ethdev: mpsc::Sender<Job>,
    other: mpsc::Sender<Job>,
    outcomes: mpsc::Receiver<(InterfaceId, Outcome)>,
    threads: [JoinHandle<()>; 2],
}

impl DeviceThreads {
    /// Starts the threads. They signal `wakeup` after each outcome.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn spawn(
        opener: &Arc<Opener>,
        shared: &Arc<Shared>,
        wakeup: &Arc<Wakeup>,
    ) -> std::io::Result<Self> {
        let (done, outcomes) = mpsc::channel();
        let spawn = |lane, name: &str| {
            let (sender, jobs) = mpsc::channel();
            let thread = LaneThread {
                lane,
                opener: Arc::clone(opener),
                shared: Arc::clone(shared),
                wakeup: Arc::clone(wakeup),
                done: done.clone(),
            };
            let builder = std::thread::Builder::new().name(name.to_owned());
            builder.spawn(move || thread.run(&jobs)).map(|thread| (sender, thread))
        };
        let (ethdev, first) = spawn(Lane::Ethdev, "sluice-ethdev")?;
        let (other, second) = spawn(Lane::Other, "sluice-devices")?;
        Ok(Self { ethdev, other, outcomes, threads: [first, second] })
    }

    /// Opens devices of one lane, in order.
    pub fn open(&self, lane: Lane, interfaces: Vec<(InterfaceId, node::Interface)>) {
        self.send(lane, Job::Open(interfaces));
    }

    /// Closes the device of an interface whose queues have been dropped.
    pub fn close(&self, id: InterfaceId, interface: Arc<Interface>) {
        self.send(Lane::of(&interface.config.kind), Job::Close(id, interface));
    }

    fn send(&self, lane: Lane, job: Job) {
        let sender = match lane {
            Lane::Ethdev => &self.ethdev,
            Lane::Other => &self.other,
        };
        // The send cannot fail, because the device threads outlive the senders.
        let _ = sender.send(job);
    }

    /// The next outcome, if there is one.
    pub fn outcome(&self) -> Option<(InterfaceId, Outcome)> {
        self.outcomes.try_recv().ok()
    }

    /// Stops the device threads after the driver calls in progress have returned.
    pub fn stop(self) {
        drop((self.ethdev, self.other, self.outcomes));
        for thread in self.threads {
            // The panic hook has already reported any panic in the thread.
            let _ = thread.join();
        }
    }
}

struct LaneThread {
    lane: Lane,
    opener: Arc<Opener>,
    shared: Arc<Shared>,
    wakeup: Arc<Wakeup>,
    done: mpsc::Sender<(InterfaceId, Outcome)>,
}

impl LaneThread {
    fn run(&self, jobs: &mpsc::Receiver<Job>) {
        let mut counted = Duration::ZERO;
        loop {
            let is_wanted = match jobs.recv_timeout(COUNTERS_INTERVAL) {
                Ok(Job::Open(interfaces)) => self.open(&interfaces),
                Ok(Job::Close(id, interface)) => {
                    if let Some(device) = wait_for_ownership(interface).into_device() {
                        device.close();
                    }
                    self.report(id, Outcome::Closed)
                }
                Err(error) => error == mpsc::RecvTimeoutError::Timeout,
            };
            if !is_wanted {
                return;
            }
            if self.shared.now().saturating_sub(counted) >= COUNTERS_INTERVAL {
                self.update_counters();
                counted = self.shared.now();
            }
        }
    }

    /// Opens each device and reports the outcome. Returns false if the receiver is gone.
    fn open(&self, interfaces: &[(InterfaceId, node::Interface)]) -> bool {
        let probed = self.opener.probe_for(interfaces);
        let host = probed.as_ref().unwrap_or(&self.opener.host);
        interfaces.iter().all(|(id, interface)| {
            let outcome = match self.opener.open(*id, interface, host) {
                Ok(opened) => Outcome::Opened(Box::new(opened)),
                Err(why) => Outcome::NotOpened(why),
            };
            self.report(*id, outcome)
        })
    }

    /// Sends an outcome to the control thread. Returns false if the receiver is gone.
    fn report(&self, id: InterfaceId, outcome: Outcome) -> bool {
        let is_delivered = self.done.send((id, outcome)).is_ok();
        self.wakeup.notify();
        is_delivered
    }

    /// Updates the missed-frame counters of this lane's devices. VM interfaces are skipped: unread frames stay in the
    /// VM's queue, so none is missed.
    fn update_counters(&self) {
        let is_ours =
            |one: &&Arc<Interface>| Lane::of(&one.config.kind) == self.lane && !one.is_vm();
        // Clone the handles and release the interface table at once: holding it would keep the other lane from closing
        // its devices.
        let ours: Vec<_> =
            self.shared.interfaces.all().handles().filter(is_ours).cloned().collect();
        for interface in ours {
            interface.refresh_counters();
        }
    }
}
