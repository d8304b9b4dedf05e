//! Interface hotplug: executes the actions of [`Slots`] without ever waiting for a device or a worker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{InterfaceView, Link, Note};
use bridge_model::types::{InterfaceId, MacAddr, Name};
use fwd_worker::{DeviceAssignment, PortPlan};
use pmd_config::hotplug::{Action, Lane, Request, Slots, Verdict, admit};
use pmd_config::node;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use rte_rs::LinkState;

use super::Control;
use super::compiler::Job;
use super::handle::{AbsentInterface, InterfaceChanges, Reply};
use crate::drivers::devices::{DeviceThreads, NotOpened, Opened, Opener, Outcome};
use crate::drivers::nic_link;
use crate::state::Shared;
use crate::state::events::{Event, EventType};
use crate::state::interface::{Absence, Interface, Presence, site_name};
use crate::state::interfaces::{Interfaces, Wakeup};

/// Maximum time that a reply waits for devices to be closed and opened.
const REPLY_LIMIT: Duration = Duration::from_secs(10);

/// The interfaces at startup, after one attempt to open each.
#[derive(Debug)]
pub struct InitialInterfaces {
    /// Opens further devices.
    pub opener: Arc<Opener>,
    pub slots: Slots,
    /// Assignment of devices to workers.
    pub assignment: DeviceAssignment,
    pub table: Interfaces,
}

/// A call of `set_interfaces` that waits for devices.
struct Pending {
    request: Request,
    since: Duration,
    changes: InterfaceChanges,
    reply: Reply<InterfaceChanges>,
}

pub(super) struct Hotplug {
    opener: Arc<Opener>,
    slots: Slots,
    assignment: DeviceAssignment,
    threads: DeviceThreads,
    wakeup: Arc<Wakeup>,
    table: Interfaces,
    /// Whether `table` has changes not yet published to readers.
    is_table_new: bool,
    /// Whether the host view has changed since the last compile.
    is_compile_due: bool,
    /// Interfaces that are being closed, but whose queues a worker still holds.
    leaving: BTreeMap<InterfaceId, Arc<Interface>>,
    pending: Vec<Pending>,
}

impl Hotplug {
    pub(super) fn start(first: InitialInterfaces, shared: &Arc<Shared>) -> std::io::Result<Self> {
        let InitialInterfaces { opener, slots, assignment, table } = first;
        let wakeup = Arc::default();
        let threads = DeviceThreads::spawn(&opener, shared, &wakeup)?;
        table.handles().for_each(|interface| nic_link::watch(interface, &wakeup));
        Ok(Self {
            opener,
            slots,
            assignment,
            threads,
            wakeup,
            table,
            is_table_new: false,
            is_compile_due: false,
            leaving: BTreeMap::new(),
            pending: Vec::new(),
        })
    }

    /// Registers the calling thread to be woken by device events.
    pub(super) fn listen(&self) {
        self.wakeup.listen();
    }

    /// Whether a worker has yet to take or release a device.
    pub(super) fn is_awaited(&self) -> bool {
        self.assignment.is_busy()
    }

    pub(super) fn stop(self) {
        self.threads.stop();
    }

    /// Returns the changes that `wanted` implies. Fails if they exceed this host's limits.
    fn check(&self, wanted: &[node::Interface]) -> Result<InterfaceChanges, Failure> {
        let difference = self.slots.difference(wanted);
        admit(&self.opener.runtime.plan, wanted, &difference).map_err(|refusal| {
            let failure = Failure::new(ErrorReason::LimitExceeded, refusal.to_string());
            if refusal.is_cured_by_restart() { failure.with("restart", &true) } else { failure }
        })?;
        let [added, changed, removed] = [difference.added, difference.changed, difference.removed]
            .map(|names| names.iter().map(site_name).collect());
        Ok(InterfaceChanges { added, changed, removed, absent: Vec::new() })
    }

    /// Returns the added and changed interfaces that have no device.
    fn absent(&self, changes: &InterfaceChanges) -> Vec<AbsentInterface> {
        let touched = changes.added.iter().chain(&changes.changed);
        let absent = touched.filter_map(|name| {
            let presence = self.table.named(name).map_or(Presence::Opening, Interface::presence);
            let Absence { why, remedy } = presence.absence()?;
            Some(AbsentInterface { name: name.clone(), why, remedy })
        });
        absent.collect()
    }
}

/// Placeholder for an interface that is not open yet. No limit depends on its MTU or MAC.
fn assumed_up(name: &Name) -> InterfaceView {
    InterfaceView { name: name.clone(), mtu: 1500, mac: MacAddr::ZERO, link: Link::Up }
}

impl Control {
    /// Returns the changes that `wanted` implies. Fails if this host cannot run the interfaces, or the ports that wait
    /// for them.
    pub(super) fn check_interfaces(
        &mut self,
        wanted: &[node::Interface],
    ) -> Result<InterfaceChanges, Failure> {
        let (changes, site) = (self.hotplug.check(wanted)?, self.shared.site());
        let awaited = site.notes.iter().find_map(|note| match note {
            Note::Waiting { interface, .. } if changes.added.contains(interface) => Some(interface),
            _ => None,
        });
        if let Some(awaited) = awaited {
            let mut view = self.view.clone();
            view.interfaces.retain(|one| !changes.removed.contains(&one.name));
            view.interfaces.extend(changes.added.iter().map(assumed_up));
            let job = Job { site: &site.topology, view: &view, epoch: self.publisher.next_epoch() };
            self.compiler.check(job).map_err(|Failure { reason, message, .. }| {
                Failure::new(
                    reason,
                    format!("the site cannot run with interface {awaited}: {message}"),
                )
            })?;
        }
        Ok(changes)
    }

    pub(super) fn set_interfaces(
        &mut self,
        now: Duration,
        wanted: &[node::Interface],
        reply: Reply<InterfaceChanges>,
    ) {
        let changes = match self.check_interfaces(wanted) {
            Ok(changes) => changes,
            Err(failure) => {
                let _ = reply.send(Err(failure));
                return;
            }
        };
        let InterfaceChanges { added, changed, removed, .. } = &changes;
        for (names, what) in [
            (added, EventType::LinkAdded),
            (changed, EventType::LinkChanged),
            (removed, EventType::LinkRemoved),
        ] {
            for name in names {
                let message = format!("interface {name} was {}", what.action());
                self.shared.events.record(Event::new(what, format!("interfaces/{name}"), message));
            }
        }
        let (request, actions) = self.hotplug.slots.set_wanted(now, wanted);
        self.change_slots(actions);
        self.hotplug.pending.push(Pending { request, since: now, changes, reply });
        self.publish_interfaces();
    }

    /// Processes device and link changes, and compiles once for all of them.
    pub(super) fn follow_interfaces(&mut self, now: Duration) {
        self.free_slots(now);
        let has_events = self.hotplug.wakeup.take();
        while let Some((id, outcome)) = self.hotplug.threads.outcome() {
            match outcome {
                Outcome::Opened(opened) => self.take_device(now, id, *opened),
                Outcome::NotOpened(why) => self.record_absence(now, id, why),
                Outcome::Closed => self.hotplug.slots.closed(now, id),
            }
        }
        self.take_lost_links();
        if self.links.is_due(now, self.publisher.workers()) || has_events {
            self.follow_links(now);
        }
        let Hotplug { slots, assignment, threads, leaving, .. } = &mut self.hotplug;
        for id in assignment.poll(self.publisher.workers_mut()) {
            if let Some(interface) = leaving.remove(&id) {
                threads.close(id, interface);
            }
        }
        for lane in [Lane::Ethdev, Lane::Other] {
            let due = slots.due(now, lane);
            if !due.is_empty() {
                threads.open(lane, due);
            }
        }
        self.publish_interfaces();
        self.send_due_replies(now);
    }

    /// Records the losses of carrier that were found while this thread was busy, so that it does not undo them.
    pub(super) fn take_lost_links(&mut self) {
        let lost = std::mem::take(&mut self.trunks.lock().lost_links);
        for id in lost {
            let Some(interface) = self.hotplug.table.get(id) else { continue };
            self.links.record(id, interface, LinkState::Down, &mut self.view);
            self.hotplug.is_compile_due = true;
        }
    }

    fn follow_links(&mut self, now: Duration) {
        let site = self.shared.site();
        for change in self.links.poll(&self.hotplug.table, &site.tables, &mut self.view) {
            self.protocol.notify_links();
            self.hotplug.is_compile_due = true;
            if change.to == LinkState::Removed {
                self.lose_device(now, change.interface);
            }
        }
    }

    fn lose_device(&mut self, now: Duration, id: InterfaceId) {
        let actions = Vec::from_iter(self.hotplug.slots.vanished(now, id));
        self.change_slots(actions);
        let vanished = self.hotplug.table.get(id).map(Interface::vanished);
        self.put_interface(id, vanished);
    }

    fn take_device(&mut self, now: Duration, id: InterfaceId, opened: Opened) {
        let Opened { mut interface, queues, pollers } = opened;
        if self.hotplug.slots.opened(now, id) == Verdict::Outdated {
            drop(queues);
            return self.hotplug.threads.close(id, Arc::new(interface));
        }
        tracing::info!(interface = %interface.name, driver = interface.driver, "the device is open");
        interface.workers =
            self.hotplug.assignment.attach(PortPlan { interface: id, queues, pollers });
        self.put_interface(id, Some(interface));
        self.trunks.lock().driver.forget(id);
        self.hotplug.is_compile_due = true;
        let Some(interface) = self.hotplug.table.handle(id) else { return };
        nic_link::watch(&interface, &self.hotplug.wakeup);
        let change = self.links.poll_link(id, &interface, &mut self.view);
        if change.is_some_and(|change| change.to == LinkState::Removed) {
            self.lose_device(now, id);
        }
    }

    fn record_absence(&mut self, now: Duration, id: InterfaceId, why: NotOpened) {
        if self.hotplug.slots.failed(now, id, why.setback) == Verdict::Outdated {
            return;
        }
        let Some(before) = self.hotplug.table.get(id) else { return };
        let interface = before.failed(why.absence);
        if interface.presence() != before.presence() {
            self.hotplug.is_compile_due |= before.presence() == Presence::Opening;
            self.put_interface(id, Some(interface));
        }
    }

    fn free_slots(&mut self, now: Duration) {
        if self.publisher.is_quiesced()
            && self.hotplug.slots.has_vacated()
            // Also require that the compiled interface list is current. It is stale after a failed compile.
            && self.shared.site().view.interfaces == self.view.interfaces
        {
            let actions = self.hotplug.slots.settled(now);
            self.change_slots(actions);
        }
    }

    fn change_slots(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Close(id) => {
                    self.links.take_down(id);
                    self.hotplug.assignment.detach(id);
                    self.hotplug.leaving.extend(self.hotplug.table.handle(id).map(|one| (id, one)));
                    self.hotplug.is_compile_due = true;
                }
                // A new interface is compiled only after its first open attempt.
                Action::Assign(id, config) => {
                    self.put_interface(id, Some(Interface::opening(*config)));
                }
                Action::Vacate(id) => {
                    self.put_interface(id, None);
                    self.hotplug.is_compile_due = true;
                }
                Action::Forget(id) => self.forget_interface(id),
            }
        }
    }

    fn forget_interface(&mut self, id: InterfaceId) {
        self.trunks.lock().driver.forget(id);
        self.shared.learning.lock().learner.live().set_lease(id, u64::MAX);
        let mut observed = self.shared.observed.lock();
        observed.neighbors.forget(id);
        observed.samples.forget(|sample| sample.interface == id);
    }

    /// Fills or empties a slot in the table and in the compiler's view, with the link down.
    fn put_interface(&mut self, id: InterfaceId, interface: Option<Interface>) {
        let views = &mut self.view.interfaces;
        if views.len() <= id.index() {
            views.resize(id.index() + 1, InterfaceView::VACANT);
        }
        let view = &mut views[id.index()];
        *view = interface.as_ref().map_or(InterfaceView::VACANT, |interface| InterfaceView {
            name: interface.name.clone(),
            mtu: interface.mtu,
            // Underlay links and LAGs keep their MAC while the device is absent.
            mac: if interface.is_present() { interface.mac() } else { view.mac },
            link: Link::Down,
        });
        while views.last() == Some(&InterfaceView::VACANT) {
            views.pop();
        }
        self.hotplug.table.set(id, interface);
        self.hotplug.is_table_new = true;
    }

    fn publish_interfaces(&mut self) {
        if std::mem::take(&mut self.hotplug.is_table_new) {
            self.shared.interfaces.replace(self.hotplug.table.clone());
        }
        if std::mem::take(&mut self.hotplug.is_compile_due) {
            // Report the link changes to the fail-over state machine before compiling, so that a takeover by another
            // host does not wait for the compile.
            self.notify_links();
            self.republish(&[]);
        }
    }

    fn send_due_replies(&mut self, now: Duration) {
        let Hotplug { pending, slots, assignment, .. } = &mut self.hotplug;
        let is_due = |one: &mut Pending| {
            !(assignment.is_busy() || slots.is_pending(one.request))
                || now.saturating_sub(one.since) >= REPLY_LIMIT
        };
        let due: Vec<Pending> = pending.extract_if(.., is_due).collect();
        for Pending { mut changes, reply, .. } in due {
            changes.absent = self.hotplug.absent(&changes);
            self.publisher.when_programmed(now, move |_| {
                let _ = reply.send(Ok(changes));
            });
        }
    }
}
