//! The control thread, the only thread that compiles the workers' tables.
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
mod trunks;
mod tunnel_probes;

use std::collections::BTreeSet;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use bridge_model::compile::{HostView, Numbering};
use bridge_model::types::Name;
use fwd::counters::CounterSlots;
use fwd_worker::{LinkMonitor, Stopped, WorkerHandle};
use parking_lot::Mutex;
use protocols::lacp::Hold;
use protocols::suppression::Domains;

use self::compiler::Compiler;
use self::failover::{FailoverDriver, Images};
pub use self::handle::{AbsentInterface, ControlHandle, Flushed, InterfaceChanges};
use self::handle::{Command, Install, QUEUE_LEN};
use self::hotplug::Hotplug;
pub use self::hotplug::InitialInterfaces;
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
pub use self::site_file::{EditCheck, SiteSource};
use crate::drivers::dpdk_log::DpdkLog;
use crate::drivers::failover::LeaseKeeper;
use crate::drivers::kernel_taps::mtu::TapMtus;
use crate::drivers::protocols::{ProtocolHandle, Report};
use crate::drivers::site_store::{Fingerprint, SiteStore};
use crate::drivers::trunk_watch::{Punted, Rings, StandIn, TrunkDriver, TrunkWatch};
use crate::state::Shared;
use crate::state::events::Cause;

/// Idle sleep of the thread, which bounds the delay of a punted frame.
const TICK: Duration = Duration::from_millis(10);
/// Idle sleep while an operation is waiting for the workers.
const TICK_PENDING: Duration = Duration::from_micros(200);

/// Inputs for starting the control thread.
#[derive(Debug)]
pub struct Parts {
    /// State shared with readers.
    pub shared: Arc<Shared>,
    /// DPDK's log output.
    pub dpdk_log: DpdkLog,
    /// The site file.
    pub store: SiteStore,
    /// The fingerprint of the site file, if it is a copy of what the cluster has agreed on.
    pub fingerprint: Option<Fingerprint>,
    /// The host view that the running site was compiled with.
    pub view: HostView,
    /// Assignment of IDs to learning domains and bridge ports.
    pub numbering: Numbering,
    /// Assignment of counter slots.
    pub slots: CounterSlots,
    /// Loop detection, BPDU guard and root guard.
    pub protection: PortProtection,
    /// A random key for trunk probes, used until the host has a cluster key.
    pub secret: [u8; 32],
    /// The mailboxes of the workers.
    pub mailboxes: fwd::Publisher,
    /// Control frames and samples of dropped frames from each worker.
    pub rings: Rings,
    /// Frequency of the workers' clock.
    pub ticks_per_second: u64,
    /// The workers, by index.
    pub workers: Vec<WorkerHandle>,
    pub interfaces: InitialInterfaces,
    /// Publishes link state to the workers.
    pub monitor: LinkMonitor,
    /// The thread that runs the underlay protocols.
    pub protocol: ProtocolHandle,
    /// The fail-over state machine, which enforces leases on the workers.
    pub leases: Arc<LeaseKeeper>,
    pub trunks: TrunkDriver,
}

struct Control {
    shared: Arc<Shared>,
    /// Host state that the next compile reads. The components keep it up to date.
    view: HostView,
    compiler: Compiler,
    shortfall: Shortfall,
    publisher: Publisher,
    site_file: SiteFileDriver,
    protection: PortProtection,
    punts: Punts,
    reuse: Reuse,
    hotplug: Hotplug,
    links: LinkPoller,
    lldp: Lldp,
    shared_lags: SharedLags,
    suppressing: Domains,
    /// Lock order: after the learner's lock, before the gateway's. Never held during a compile.
    trunks: Arc<Mutex<TrunkWatch>>,
    protocol: ProtocolHandle,
    housekeeping: Housekeeping,
    tap_mtus: TapMtus,
    failover: FailoverDriver,
}

/// Starts the control thread.
///
/// # Errors
/// A thread cannot be spawned.
pub fn spawn(parts: Parts) -> std::io::Result<(ControlHandle, JoinHandle<Vec<Stopped>>)> {
    let (sender, commands) = mpsc::sync_channel(QUEUE_LEN);
    let shared = || Arc::clone(&parts.shared);
    let workers = parts.workers.iter().map(WorkerHandle::monitor).collect();
    let images = Images::new(parts.mailboxes, workers, Arc::clone(&parts.leases));
    let publisher = Publisher::new(shared(), images, parts.workers);
    let failover = FailoverDriver::start(&parts.shared, parts.leases, &publisher, &parts.protocol)?;
    let (keeper, frames) = (Arc::clone(&failover.keeper), parts.protocol.frame_sender());
    let trunks = TrunkWatch::new(shared(), keeper, frames, parts.rings, parts.trunks, parts.secret);
    let trunks = Arc::new(Mutex::new(trunks));
    let stand_in = StandIn::spawn(Arc::clone(&trunks), parts.protocol.link_notifier())?;
    let control = Control {
        shared: shared(),
        view: parts.view,
        shortfall: Shortfall::default(),
        compiler: Compiler::new(shared(), parts.numbering, parts.slots, parts.ticks_per_second),
        publisher,
        reuse: Reuse::new(parts.store.reuse_marker().into()),
        site_file: SiteFileDriver::start(shared(), parts.store, parts.fingerprint)?,
        protection: parts.protection,
        punts: Punts::new(shared()),
        hotplug: Hotplug::start(parts.interfaces, &parts.shared)?,
        links: LinkPoller::new(shared(), parts.monitor, parts.ticks_per_second),
        lldp: Lldp::default(),
        shared_lags: SharedLags::default(),
        suppressing: Domains::default(),
        trunks,
        protocol: parts.protocol,
        housekeeping: Housekeeping::new(shared(), parts.dpdk_log),
        tap_mtus: TapMtus::default(),
        failover,
    };
    let thread = std::thread::Builder::new().name("sluice-control".to_owned());
    let thread = thread.spawn(move || control.run(&commands, stand_in))?;
    Ok((ControlHandle { sender, thread: thread.thread().clone() }, thread))
}

impl Control {
    /// Runs until told to stop. The workers then send their queued frames and return their queues.
    fn run(mut self, commands: &mpsc::Receiver<Command>, stand_in: StandIn) -> Vec<Stopped> {
        self.hotplug.listen();
        peers::share_addresses(&self.shared.interfaces.all(), &self.shared.site().tables.underlay);
        loop {
            match commands.try_recv() {
                Ok(Command::Stop) | Err(mpsc::TryRecvError::Disconnected) => break,
                Ok(command) => self.command(command),
                // Senders of commands and events unpark the thread.
                Err(mpsc::TryRecvError::Empty) => {
                    std::thread::park_timeout(if self.is_awaited() { TICK_PENDING } else { TICK });
                }
            }
            self.tick();
        }
        drop(stand_in);
        self.publisher.cancel_replies();
        self.trunks.lock().end_bounces();
        self.failover.stop();
        // Stop the protocols first, so that their final frames go out with the workers' last frames.
        self.lldp.stop(&self.shared, &self.protocol);
        self.protocol.stop();
        let stopped = self.publisher.stop_workers();
        self.hotplug.stop();
        self.site_file.stop();
        stopped
    }

    /// Whether an operation is waiting for the workers to pick up the newest tables.
    fn is_awaited(&self) -> bool {
        self.publisher.is_awaited() || self.failover.is_waiting() || self.hotplug.is_awaited()
    }

    fn command(&mut self, command: Command) {
        let now = self.shared.now();
        match command {
            Command::Check { site, edits, reply } => {
                let verdict = self.check(&site);
                self.site_file.protect_edit(site, edits, verdict, reply);
            }
            Command::Install(Install { state, text, reply }) => {
                let first = self.first_leases();
                let is_new = first.is_some() && first != self.view.leases;
                if is_new {
                    self.view.leases = first;
                }
                let installed = self.install_state(&state, text.as_ref());
                if is_new {
                    // An unchanged site is not recompiled by the install, so publish the new leases here.
                    self.republish(&[]);
                }
                let _ = reply.send(installed);
            }
            Command::Revisions(reports) => self.take_revisions(reports),
            Command::AwaitFile(reply) => self.site_file.when_idle(reply),
            Command::FileRefused(why) => self.site_file.record_refused(why),
            Command::SameSite(site, text) => {
                // Before the first revision, the running site comes from the file and is not committed.
                if self.publisher.has_cluster()
                    && text.is_source_of(&site, &self.shared.site().topology)
                {
                    self.site_file.adopt(text);
                }
            }
            Command::Flush { scope, reply } => {
                self.shared.learning.lock().learner.end_restoring();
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
                self.trunks.lock().set_key((*key).clone());
                self.protection.set_key(cluster, *key);
            }
            Command::Hold(hold) => self.hold_lags(now, hold),
            Command::Stop => {}
        }
    }

    /// Takes this host out of its MLAGs, or puts it back. The workers stop sending on them before LACP signals it.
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
        self.follow_trunks(now);
        self.follow_protection(now);
        self.follow_leases();
        self.shared_lags.exchange(now, &self.shared, &self.failover.keeper, &self.protocol);
        self.follow_peers();
        self.follow_fabric();
        self.follow_learner();
        self.retry_whole_site(now);
        self.follow_workers(now);
        self.follow_reuse(now);
        self.follow_announcements();
        self.site_file.set_workers_awaited(self.is_awaited());
        self.follow_interfaces(now);
        if self.tap_mtus.follow(&self.shared, &mut self.view) {
            self.republish(&[]);
        }
        self.lldp.tick(now, &self.shared, &self.protocol);
        self.housekeeping.tick(now, &self.site_file);
    }

    fn follow_punts(&mut self, now: Duration) {
        let Punted { frames, samples } = self.trunks.lock().serve();
        let Self { punts, view, compiler, protection, .. } = self;
        punts.keep_samples(now, samples, compiler, protection);
        let scopes = punts.dispatch(now, frames, view, &compiler.slots, protection);
        if !punts.passed_on.is_empty() {
            self.protocol.probe(std::mem::take(&mut punts.passed_on));
        }
        if !punts.tunnelled.is_empty() {
            self.protocol.announcer()(std::mem::take(&mut punts.tunnelled));
        }
        let Some(first) = scopes.first() else { return };
        // Per-VLAN spanning trees signal one change per VLAN. Changes that arrive together make one flush.
        tracing::info!(scope = %first, further_scopes = scopes.len() - 1, "topology change in the fabric: MAC tables flushed");
        if let Err(error) = self.flush(&scopes, Cause::TopologyChange) {
            tracing::error!(%error, "cannot flush after a topology change");
        }
    }

    fn follow_protection(&mut self, now: Duration) {
        let blocked = self.protection.tick(now, &self.compiler, &self.protocol);
        let is_new = blocked != self.view.blocked;
        if is_new {
            let before = std::mem::replace(&mut self.view.blocked, blocked);
            self.republish(&[]);
            self.protection.log_changes(now, &before, &self.view.blocked);
        }
        if is_new || self.protection.is_description_due(now) {
            self.protection.describe(now, &self.compiler.numbering);
        }
    }

    /// Processes the protocol thread's reports, and compiles once for all of them.
    fn follow_peers(&mut self) {
        let reports: Vec<Report> = self.protocol.reports().collect();
        if reports.is_empty() {
            return;
        }
        let site = self.shared.site();
        let lost = peers::flushes_for_lost_peers(&reports);
        let mut changed = false;
        for report in reports {
            if let Some(event) = events::report_event(&report, &site, &self.view) {
                self.shared.events.record(event);
            }
            self.reuse.record_report(self.shared.now(), &report, &self.shared);
            changed |= peers::apply(report, &site, &mut self.view);
        }
        changed |= self.update_quarantine();
        if changed {
            self.republish(&lost);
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
            self.notify_running();
            self.protocol.notify_running();
            self.free_counters();
            let mut learning = self.shared.learning.lock();
            learning.learner.mark_quiescent();
            learning.learner.live().underlay().prune();
            learning.learner.live().lags().prune();
            learning.learner.live().policers().prune(rte_rs::ticks());
        }
        if self.publisher.is_quiesced() {
            self.trunks.lock().driver.open(&self.shared.interfaces.all(), now);
        }
        self.publisher.report_programmed(now, oldest, self.site_file.ceiling());
    }
}
