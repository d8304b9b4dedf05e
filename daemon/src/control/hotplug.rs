//! Interfaces that come and go: carries out what [`Slots`] decides, and never waits for a device or a worker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{InterfaceView, Link, Note};
use bridge_model::types::{InterfaceId, MacAddr, Name};
use fwd_worker::{PortPlan, Roster};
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
use crate::state::interfaces::{Doorbell, Interfaces};

/// How long a reply waits for devices to be closed and opened.
const REPLY_LIMIT: Duration = Duration::from_secs(10);

/// The interfaces of the start, after the first try to open each.
#[derive(Debug)]
pub struct FirstInterfaces {
    /// What opens further ones.
    pub opener: Arc<Opener>,
    /// Their slots.
    pub slots: Slots,
    /// Which worker has which.
    pub roster: Roster,
    /// The interfaces themselves.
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
    roster: Roster,
    threads: DeviceThreads,
    doorbell: Arc<Doorbell>,
    table: Interfaces,
    /// Readers have yet to get `table`.
    is_table_new: bool,
    /// The workers have yet to get tables for the view.
    is_compile_due: bool,
    /// Those whose queues some worker still has.
    leaving: BTreeMap<InterfaceId, Arc<Interface>>,
    pending: Vec<Pending>,
}

impl Hotplug {
    pub(super) fn start(first: FirstInterfaces, shared: &Arc<Shared>) -> std::io::Result<Self> {
        let FirstInterfaces { opener, slots, roster, table } = first;
        let doorbell = Arc::default();
        let threads = DeviceThreads::spawn(&opener, shared, &doorbell)?;
        table.handles().for_each(|interface| nic_link::watch(interface, &doorbell));
        Ok(Self {
            opener,
            slots,
            roster,
            threads,
            doorbell,
            table,
            is_table_new: false,
            is_compile_due: false,
            leaving: BTreeMap::new(),
            pending: Vec::new(),
        })
    }

    /// From now on news of devices wakes the calling thread.
    pub(super) fn listen(&self) {
        self.doorbell.listen();
    }

    /// Some worker has yet to take a device, or to give one back.
    pub(super) fn is_awaited(&self) -> bool {
        self.roster.is_busy()
    }

    pub(super) fn stop(self) {
        self.threads.stop();
    }

    /// What would change, if this host can have these interfaces.
    fn check(&self, wanted: &[node::Interface]) -> Result<InterfaceChanges, Failure> {
        let difference = self.slots.difference(wanted);
        admit(&self.opener.runtime.plan, wanted, &difference)
            .map_err(|refusal| Failure::new(ErrorReason::LimitExceeded, refusal.to_string()))?;
        let [added, changed, removed] = [difference.added, difference.changed, difference.removed]
            .map(|names| names.iter().map(site_name).collect());
        Ok(InterfaceChanges { added, changed, removed, absent: Vec::new() })
    }

    /// Those of the added and changed interfaces that have no device.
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

/// Stands in for an interface that is not open yet. No limit depends on its MTU or MAC.
fn assumed_up(name: &Name) -> InterfaceView {
    InterfaceView { name: name.clone(), mtu: 1500, mac: MacAddr::ZERO, link: Link::Up }
}

impl Control {
    /// What would change, if this host can have these interfaces and the ports that wait for them.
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
        let (request, actions) = self.hotplug.slots.want(now, wanted);
        self.change_slots(actions);
        self.hotplug.pending.push(Pending { request, since: now, changes, reply });
        self.publish_interfaces();
    }

    /// Follows devices and links, and compiles once for all that has happened.
    pub(super) fn follow_interfaces(&mut self, now: Duration) {
        self.free_slots(now);
        let has_news = self.hotplug.doorbell.take();
        while let Some((id, outcome)) = self.hotplug.threads.outcome() {
            match outcome {
                Outcome::Opened(opened) => self.take_device(now, id, *opened),
                Outcome::NotOpened(why) => self.note_absence(now, id, why),
                Outcome::Closed => self.hotplug.slots.closed(now, id),
            }
        }
        if self.links.is_due(now, self.publisher.workers()) || has_news {
            self.follow_links(now);
        }
        let Hotplug { slots, roster, threads, leaving, .. } = &mut self.hotplug;
        for id in roster.poll(self.publisher.workers_mut()) {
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
        self.answer_interfaces(now);
    }

    fn follow_links(&mut self, now: Duration) {
        let site = self.shared.site();
        for change in self.links.poll(&self.hotplug.table, &site.tables, &mut self.view) {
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
        let Opened { mut interface, queues } = opened;
        if self.hotplug.slots.opened(now, id) == Verdict::Outdated {
            drop(queues);
            return self.hotplug.threads.close(id, Arc::new(interface));
        }
        tracing::info!(interface = %interface.name, driver = interface.driver, "the device is open");
        interface.workers = self.hotplug.roster.attach(PortPlan { interface: id, queues });
        self.put_interface(id, Some(interface));
        self.transit.forget(id);
        self.hotplug.is_compile_due = true;
        let Some(interface) = self.hotplug.table.handle(id) else { return };
        nic_link::watch(&interface, &self.hotplug.doorbell);
        let change = self.links.look(id, &interface, &mut self.view);
        if change.is_some_and(|change| change.to == LinkState::Removed) {
            self.lose_device(now, id);
        }
    }

    fn note_absence(&mut self, now: Duration, id: InterfaceId, why: NotOpened) {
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
            // They differ after a compile that failed.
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
                    self.hotplug.roster.detach(id);
                    self.hotplug.leaving.extend(self.hotplug.table.handle(id).map(|one| (id, one)));
                    self.hotplug.is_compile_due = true;
                }
                // A new name is compiled with the outcome of its first try.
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
        self.transit.forget(id);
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
            // Underlay links and LAGs keep their address while the device is away.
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
            // Before the tables: whoever takes over need not wait for them.
            self.note_links();
            self.republish(&[]);
        }
    }

    fn answer_interfaces(&mut self, now: Duration) {
        let Hotplug { pending, slots, roster, .. } = &mut self.hotplug;
        let is_due = |one: &mut Pending| {
            !(roster.is_busy() || slots.is_pending(one.request))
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
