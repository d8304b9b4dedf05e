//! The control thread: the only one that compiles what workers run.
//!
//! Commands come in by a channel; everything else (punted frames, link state, the site file) is polled between them.
//! Each part owns its state, and `Control` calls the parts in a fixed order, here and in `change`.

mod change;
mod compiler;
mod counter_slots;
pub mod errors;
mod events;
mod fabric;
mod failover;
mod flapping;
mod handle;
mod hotplug;
mod housekeeping;
mod limits;
mod links;
mod lldp;
mod peers;
mod protection;
mod publisher;
mod punts;
mod reuse;
mod shared_lags;
mod site_file;
mod trunk_probes;

use std::collections::BTreeSet;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use bridge_model::compile::{HostView, Numbering};
use bridge_model::types::Name;
use fwd::counters::CounterSlots;
use fwd::{DropSample, PuntFrame};
use fwd_worker::{LinkMonitor, Stopped, WorkerHandle};
use protocols::lacp::Hold;
use protocols::suppression::Domains;
use rtrb::Consumer;

use self::compiler::Compiler;
use self::failover::{FailoverDriver, Images};
pub use self::handle::{AbsentInterface, ControlHandle, Flushed, InterfaceChanges};
use self::handle::{Command, Install, QUEUE};
pub use self::hotplug::FirstInterfaces;
use self::hotplug::Hotplug;
use self::housekeeping::Housekeeping;
use self::limits::Shortfall;
use self::links::LinkPoller;
use self::lldp::Lldp;
pub use self::protection::PortProtection;
use self::publisher::Publisher;
use self::punts::Punts;
pub use self::reuse::ReportedRevision;
use self::reuse::Reuse;
use self::shared_lags::SharedLags;
use self::site_file::SiteFileDriver;
use self::trunk_probes::TrunkProbes;
use crate::drivers::dpdk_log::DpdkLog;
use crate::drivers::failover::Keeper;
use crate::drivers::protocols::{ProtocolHandle, Report};
use crate::drivers::site_store::{Fingerprint, SiteStore};
use crate::drivers::transit::Transit;
use crate::state::Shared;
use crate::state::events::Cause;

/// How long the thread sleeps when nothing happens: a bound on the delay of a punted frame.
const TICK: Duration = Duration::from_millis(10);
/// The same while somebody waits for the workers.
const TICK_PENDING: Duration = Duration::from_micros(200);

/// What the control thread is made of.
#[derive(Debug)]
pub struct Parts {
    /// What others read.
    pub shared: Arc<Shared>,
    /// What DPDK logs.
    pub dpdk_log: DpdkLog,
    /// The site file.
    pub store: SiteStore,
    /// The fingerprint of the site file, if it is a copy of what the cluster has agreed on.
    pub fingerprint: Option<Fingerprint>,
    /// The host as the site in force was compiled for it.
    pub view: HostView,
    /// The numbers in use.
    pub numbering: Numbering,
    /// The register of counters.
    pub slots: CounterSlots,
    /// Loop detection, BPDU guard and root guard.
    pub protection: PortProtection,
    /// A random number that tells this process's trunk probes from those of an earlier one.
    pub run: u64,
    /// A random key for trunk probes, until the host has that of a cluster.
    pub secret: [u8; 32],
    /// The mailboxes of the workers.
    pub mailboxes: fwd::Publisher,
    /// Control frames from each worker.
    pub punts: Vec<Consumer<PuntFrame>>,
    /// Samples of dropped frames from each worker.
    pub samples: Vec<Consumer<DropSample>>,
    /// How many ticks of the workers' clock make a second.
    pub ticks_per_second: u64,
    /// The workers, in the order of their numbers.
    pub workers: Vec<WorkerHandle>,
    /// The interfaces.
    pub interfaces: FirstInterfaces,
    /// Tells the workers which links are up.
    pub monitor: LinkMonitor,
    /// The thread that speaks the protocols of the underlay.
    pub protocol: ProtocolHandle,
    /// How the workers obey leases.
    pub leases: Arc<Keeper>,
    /// The trunks between which data passes.
    pub transit: Transit,
}

struct Control {
    shared: Arc<Shared>,
    /// The facts of this host that the next compile reads. The parts keep them up to date.
    view: HostView,
    compiler: Compiler,
    shortfall: Shortfall,
    publisher: Publisher,
    site_file: SiteFileDriver,
    protection: PortProtection,
    trunk_probes: TrunkProbes,
    punts: Punts,
    reuse: Reuse,
    hotplug: Hotplug,
    links: LinkPoller,
    lldp: Lldp,
    shared_lags: SharedLags,
    suppressing: Domains,
    transit: Transit,
    protocol: ProtocolHandle,
    housekeeping: Housekeeping,
    failover: FailoverDriver,
}

/// Starts the control thread.
///
/// # Errors
/// The system has no thread left.
pub fn spawn(parts: Parts) -> std::io::Result<(ControlHandle, JoinHandle<Vec<Stopped>>)> {
    let (sender, commands) = mpsc::sync_channel(QUEUE);
    let shared = || Arc::clone(&parts.shared);
    let images = Images::new(parts.mailboxes, Arc::clone(&parts.leases));
    let publisher = Publisher::new(shared(), images, parts.workers);
    let failover = FailoverDriver::start(&parts.shared, parts.leases, &publisher, &parts.protocol)?;
    let control = Control {
        shared: shared(),
        view: parts.view,
        shortfall: Shortfall::default(),
        compiler: Compiler::new(shared(), parts.numbering, parts.slots, parts.ticks_per_second),
        publisher,
        reuse: Reuse::new(parts.store.reuse_marker().into()),
        site_file: SiteFileDriver::start(shared(), parts.store, parts.fingerprint)?,
        protection: parts.protection,
        trunk_probes: TrunkProbes::new(shared(), parts.run, parts.secret),
        punts: Punts::new(shared(), parts.punts, parts.samples),
        hotplug: Hotplug::start(parts.interfaces, &parts.shared)?,
        links: LinkPoller::new(shared(), parts.monitor, parts.ticks_per_second),
        lldp: Lldp::default(),
        shared_lags: SharedLags::default(),
        suppressing: Domains::default(),
        transit: parts.transit,
        protocol: parts.protocol,
        housekeeping: Housekeeping::new(shared(), parts.dpdk_log),
        failover,
    };
    let thread = std::thread::Builder::new().name("sluice-control".to_owned());
    let thread = thread.spawn(move || control.run(&commands))?;
    Ok((ControlHandle { sender, thread: thread.thread().clone() }, thread))
}

impl Control {
    /// Until asked to stop. Then the workers send what waits, and give back their queues.
    fn run(mut self, commands: &mpsc::Receiver<Command>) -> Vec<Stopped> {
        self.hotplug.listen();
        peers::share_addresses(&self.shared.interfaces.all(), &self.shared.site().tables.underlay);
        loop {
            match commands.try_recv() {
                Ok(Command::Stop) | Err(mpsc::TryRecvError::Disconnected) => break,
                Ok(command) => self.command(command),
                // Whoever sends a command or has news wakes the thread.
                Err(mpsc::TryRecvError::Empty) => {
                    std::thread::park_timeout(if self.is_awaited() { TICK_PENDING } else { TICK });
                }
            }
            self.tick();
        }
        self.publisher.cancel_replies();
        self.transit.open(&self.shared.interfaces.all(), Duration::MAX);
        self.failover.stop();
        // What the protocols send last goes out with the workers' last frames.
        self.lldp.stop(&self.shared, &self.protocol);
        self.protocol.stop();
        let stopped = self.publisher.stop_workers();
        self.hotplug.stop();
        self.site_file.stop();
        stopped
    }

    /// Somebody waits for the workers to run the newest tables, and they soon will.
    fn is_awaited(&self) -> bool {
        self.publisher.is_awaited() || self.failover.is_waiting() || self.hotplug.is_awaited()
    }

    fn command(&mut self, command: Command) {
        let now = self.shared.now();
        match command {
            Command::Check { site, whole, reply } => {
                let verdict = self.check(&site);
                self.site_file.protect_edit(site, whole, verdict, reply);
            }
            Command::Install(Install { state, text, reply }) => {
                let first = self.first_leases();
                let is_new = first.is_some() && first != self.view.leases;
                if is_new {
                    self.view.leases = first;
                }
                let installed = self.install_state(&state, text.as_deref());
                if is_new {
                    // The site itself may have been there before, and was not compiled again.
                    self.republish(&[]);
                }
                let _ = reply.send(installed);
            }
            Command::Revisions(reports) => self.take_revisions(reports),
            Command::AwaitFile(reply) => self.site_file.when_idle(reply),
            Command::FileRefused(why) => self.site_file.note_refused(why),
            Command::SameSite(site, text) => {
                // Until the first revision, what runs is the file itself, which nobody has agreed on.
                if self.publisher.has_cluster() && *self.shared.site().topology == *site {
                    self.site_file.adopt(text);
                }
            }
            Command::Flush { scope, reply } => {
                match self.flush(std::slice::from_ref(&scope), Cause::Request) {
                    Ok(()) => {
                        tracing::info!(%scope, "MAC tables flushed by request");
                        self.publisher.when_programmed(now, move |programmed| {
                            let _ = reply.send(Ok(Flushed { programmed }));
                        });
                    }
                    Err(failure) => {
                        let _ = reply.send(Err(failure));
                    }
                }
            }
            Command::CheckInterfaces(wanted, reply) => {
                let _ = reply.send(self.check_interfaces(&wanted));
            }
            Command::SetInterfaces(wanted, reply) => self.set_interfaces(now, &wanted, reply),
            Command::Key(cluster, key) => {
                self.failover.keeper.claims.set_key((*key).clone());
                self.trunk_probes.set_key((*key).clone());
                self.protection.set_key(cluster, *key);
            }
            Command::Hold(hold) => self.hold_lags(now, hold),
            Command::Stop => {}
        }
    }

    /// Takes this host out of the shared LAGs, or puts it back. The workers stop sending on them before LACP says so.
    fn hold_lags(&mut self, now: Duration, hold: Option<Hold>) {
        let site = self.shared.site();
        let shared = site.tables.lags.iter().filter(|lag| lag.is_shared && hold.is_some());
        let left: BTreeSet<Name> = shared.map(|lag| lag.name.clone()).collect();
        if left != self.view.lags_left {
            self.view.lags_left = left;
            self.republish(&[]);
        }
        let order = self.protocol.hold(hold);
        self.publisher.when_programmed(now, move |_| order());
    }

    fn tick(&mut self) {
        let now = self.shared.now();
        self.follow_punts(now);
        self.punts.take_samples(now, &self.compiler, &mut self.protection);
        self.follow_protection(now);
        self.follow_leases();
        self.follow_trunk_probes(now);
        self.shared_lags.compare(now, &self.shared, &self.failover.keeper, &self.protocol);
        self.follow_peers();
        self.follow_fabric();
        self.follow_learner();
        self.retry_whole_site(now);
        self.follow_workers(now);
        self.follow_reuse(now);
        self.follow_announcements();
        self.site_file.set_workers_awaited(self.is_awaited());
        self.follow_interfaces(now);
        self.lldp.tick(now, &self.shared, &self.protocol);
        self.housekeeping.tick(now, &self.site_file);
    }

    fn follow_punts(&mut self, now: Duration) {
        let Self { punts, view, compiler, protection, trunk_probes, failover, .. } = self;
        let claims = &failover.keeper.claims;
        let scopes =
            punts.take_frames(now, view, &compiler.slots, protection, (trunk_probes, claims));
        let Some(first) = scopes.first() else { return };
        // Per-VLAN trees signal a change for each VLAN: all that came together is one flush.
        tracing::info!(scope = %first, further_scopes = scopes.len() - 1, "topology change in the fabric: MAC tables flushed");
        if let Err(error) = self.flush(&scopes, Cause::TopologyChange) {
            tracing::error!(%error, "cannot flush after a topology change");
        }
    }

    fn follow_protection(&mut self, now: Duration) {
        let blocked = self.protection.tick(now, &self.compiler, &self.protocol);
        let is_new = blocked != self.view.shut;
        if is_new {
            let before = std::mem::replace(&mut self.view.shut, blocked);
            self.republish(&[]);
            self.protection.log_changes(now, &before, &self.view.shut);
        }
        if is_new || self.protection.is_description_due(now) {
            self.protection.describe(now, &self.compiler.numbering);
        }
    }

    /// Takes the reports that have come, and compiles once for all of them.
    fn follow_peers(&mut self) {
        let reports: Vec<Report> = self.protocol.reports().collect();
        if reports.is_empty() {
            return;
        }
        let site = self.shared.site();
        let lost = peers::lost(&reports);
        let was_down = self.view.peers_down.clone();
        let mut changed = false;
        for report in reports {
            if let Some(event) = events::of_report(&report, &site, &self.view) {
                self.shared.events.record(event);
            }
            self.reuse.hear(self.shared.now(), &report, &self.shared);
            changed |= peers::apply(report, &site, &mut self.view, &self.failover.keeper);
        }
        changed |= self.update_quarantine();
        if changed {
            self.republish(&lost);
        }
        for peer in &was_down - &self.view.peers_down {
            self.note_tunnel_up(&peer);
        }
    }

    fn follow_learner(&mut self) {
        let mut learning = self.shared.learning.lock();
        self.compiler.release(&mut learning.released);
        let rebuild = std::mem::take(&mut learning.rebuild);
        drop(learning);
        if rebuild {
            self.republish(&[]);
        }
    }

    fn follow_workers(&mut self, now: Duration) {
        let oldest = self.publisher.poll();
        if self.publisher.has_just_quiesced() {
            self.note_running();
            self.protocol.runs();
            self.free_counters();
            let mut learning = self.shared.learning.lock();
            learning.learner.quiesced();
            learning.learner.live().underlay().prune();
            learning.learner.live().lags().prune();
        }
        if self.publisher.is_quiesced() {
            self.transit.open(&self.shared.interfaces.all(), now);
        }
        self.publisher.report_programmed(now, oldest, self.site_file.ceiling());
    }
}
