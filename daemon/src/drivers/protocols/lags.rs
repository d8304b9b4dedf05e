//! Runs the LACP state machines of the LAGs, and publishes their state to the workers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{LagTable, Link};
use bridge_model::lacp::RemoteLagState;
use bridge_model::types::{InterfaceId, Name};
use fwd::counters::PortSlot;
use fwd::lag::{AtomicLag, AtomicLagMember, LagRegistry};
use fwd_worker::Links;
use protocols::lacp::{Action, Data, Event, Group, GroupView, Hold};

use super::{MemberChange, Report};

/// A complete frame to transmit.
#[derive(Debug)]
pub struct Outgoing {
    /// The egress interface.
    pub interface: InterfaceId,
    /// The counter slot in which the frame is counted.
    pub slot: PortSlot,
    /// The frame with all its tags.
    pub frame: Vec<u8>,
}

/// The runtime state of one LAG.
#[derive(Debug)]
struct Lag {
    group: Group,
    is_shared: bool,
    slot: PortSlot,
    atomic: Arc<AtomicLag>,
    members: BTreeMap<InterfaceId, Member>,
    /// Whether any member is distributing.
    is_up: bool,
}

impl Lag {
    /// The distributing member that sends the protocol thread's frames, so that they stay in order.
    fn egress(&self) -> Option<InterfaceId> {
        self.group.distribution().member(0)
    }
}

#[derive(Debug)]
struct Member {
    atomic: Arc<AtomicLagMember>,
    link: Link,
    /// Whether the member is collecting and distributing.
    is_open: bool,
}

/// All LAGs of this host.
#[derive(Debug, Default)]
pub(super) struct Lags {
    lags: BTreeMap<Name, Lag>,
    /// Frames waiting to be sent, in order.
    pub(super) outgoing: Vec<Outgoing>,
    /// Reports waiting for the control thread.
    pub(super) reports: Vec<Report>,
}

impl Lags {
    pub(super) fn is_empty(&self) -> bool {
        self.lags.is_empty()
    }

    /// Applies new tables. A removed LAG notifies its partner first.
    pub(super) fn configure(
        &mut self,
        now: Duration,
        tables: &[(LagTable, PortSlot)],
        atomics: &LagRegistry,
        links: &Links,
    ) {
        let is_wanted = |name: &Name| tables.iter().any(|(table, _)| table.name == *name);
        let gone: Vec<Name> = self.lags.keys().filter(|name| !is_wanted(name)).cloned().collect();
        for name in gone {
            self.remove(now, &name);
        }
        for (table, slot) in tables {
            let event = Event::Configure(table.config.clone());
            let lag = self.lags.entry(table.name.clone()).or_insert_with(|| Lag {
                group: Group::new(table.config.clone()),
                is_shared: table.is_shared,
                slot: *slot,
                atomic: atomics.lag(&table.name),
                members: BTreeMap::new(),
                is_up: false,
            });
            (lag.slot, lag.is_shared) = (*slot, table.is_shared);
            for interface in table.interfaces() {
                lag.members.entry(interface).or_insert_with(|| Member {
                    atomic: atomics.member(&table.name, interface),
                    link: Link::Down,
                    is_open: false,
                });
            }
            // Configure before dropping removed members, so that workers see them close.
            self.handle(now, &table.name, event);
            if let Some(lag) = self.lags.get_mut(&table.name) {
                lag.members.retain(|member, _| table.interfaces().any(|one| one == *member));
            }
        }
        self.follow_links(now, links);
    }

    /// Passes link state changes to the state machines.
    pub(super) fn follow_links(&mut self, now: Duration, links: &Links) {
        let mut changes = Vec::new();
        for (name, lag) in &mut self.lags {
            for (interface, member) in &mut lag.members {
                let link = if links.is_up(*interface) { Link::Up } else { Link::Down };
                if std::mem::replace(&mut member.link, link) != link {
                    changes.push((name.clone(), *interface, link));
                }
            }
        }
        for (name, member, link) in changes {
            self.handle(now, &name, Event::Link { member, link });
        }
    }

    /// Processes a frame received on a LAG member.
    pub(super) fn frame(&mut self, now: Duration, member: InterfaceId, bytes: &[u8]) {
        if let Some(name) = self.lag_of(member) {
            self.handle(now, &name, Event::Frame { member, bytes });
        }
    }

    /// Reports that a frame could not be sent on `member`.
    pub(super) fn send_failed(&mut self, now: Duration, member: InterfaceId) {
        if let Some(name) = self.lag_of(member) {
            self.handle(now, &name, Event::Unsent { member });
        }
    }

    /// Returns the egress interface for data addressed to `interface`: for a LAG member, any distributing member of its
    /// LAG; otherwise `interface` itself.
    pub(super) fn egress(&self, interface: InterfaceId) -> Option<InterfaceId> {
        self.with_member(interface).map_or(Some(interface), Lag::egress)
    }

    /// Same as [`egress`](Self::egress), but `None` too for an interface without carrier that is in no LAG. A LAG stays
    /// up while its traffic moves from a failed member to another.
    pub(super) fn egress_if_up(
        &self,
        interface: InterfaceId,
        links: &Links,
    ) -> Option<InterfaceId> {
        let alone = || links.is_up(interface).then_some(interface);
        self.with_member(interface).map_or_else(alone, Lag::egress)
    }

    /// The tick until which BUM may enter the shared LAG that `member` belongs to, if there is one.
    pub(super) fn floods_until(&self, member: InterfaceId) -> Option<u64> {
        self.with_member(member).filter(|lag| lag.is_shared).map(|lag| lag.atomic.floods_until())
    }

    fn with_member(&self, interface: InterfaceId) -> Option<&Lag> {
        self.lags.values().find(|lag| lag.members.contains_key(&interface))
    }

    /// Returns the name of the LAG that `member` belongs to.
    fn lag_of(&self, member: InterfaceId) -> Option<Name> {
        let mut lags = self.lags.iter();
        lags.find(|(_, lag)| lag.members.contains_key(&member)).map(|(name, _)| name.clone())
    }

    /// Returns when [`tick`](Self::tick) must next be called.
    pub(super) fn due(&self) -> Option<Duration> {
        self.lags.values().filter_map(|lag| lag.group.due()).min()
    }

    /// Runs the expired timers.
    pub(super) fn tick(&mut self, now: Duration) {
        let due = |lag: &Lag| lag.group.due().is_some_and(|due| due <= now);
        let names = self.lags.iter().filter(|(_, lag)| due(lag)).map(|(name, _)| name.clone());
        for name in names.collect::<Vec<_>>() {
            self.handle(now, &name, Event::Tick);
        }
    }

    /// Holds this host's MLAG links out of use, or releases them if `hold` is `None`. While they are held, LACP
    /// partners send through the other hosts.
    pub(super) fn hold_shared(&mut self, now: Duration, hold: Option<Hold>) {
        for name in self.shared() {
            self.handle(now, &name, Event::HoldHost(hold));
        }
    }

    /// Passes the other hosts' MLAG state to the state machines.
    pub(super) fn set_remote_state(
        &mut self,
        now: Duration,
        elsewhere: &BTreeMap<Name, RemoteLagState>,
    ) {
        for name in self.shared() {
            let elsewhere = elsewhere.get(&name).copied().unwrap_or_default();
            self.handle(now, &name, Event::Elsewhere(elsewhere));
        }
    }

    fn shared(&self) -> Vec<Name> {
        self.lags.iter().filter(|(_, lag)| lag.is_shared).map(|(name, _)| name.clone()).collect()
    }

    /// Signals partners to stop sending, while still accepting frames in flight. Spares the LAGs with a member in
    /// `except`.
    pub(super) fn drain(&mut self, now: Duration, except: &[InterfaceId]) {
        let names: Vec<Name> = self.without(except).map(|(name, _)| name.clone()).collect();
        for name in names {
            self.handle(now, &name, Event::HoldHost(Some(Hold::Draining)));
        }
    }

    /// Whether every member of the LAGs that [`drain`](Self::drain) does not spare is closed.
    pub(super) fn is_drained(&self, except: &[InterfaceId]) -> bool {
        let closed = |lag: &Lag| lag.group.view().members.iter().all(|m| m.data == Data::Closed);
        self.without(except).all(|(_, lag)| closed(lag))
    }

    /// Returns the LAGs that have none of `interfaces` as a member.
    fn without(&self, interfaces: &[InterfaceId]) -> impl Iterator<Item = (&Name, &Lag)> {
        let lags = self.lags.iter();
        lags.filter(move |(_, lag)| !interfaces.iter().any(|id| lag.members.contains_key(id)))
    }

    /// Returns the current state of each LAG, by name.
    pub(super) fn view(&self) -> Vec<(Name, GroupView)> {
        self.lags.iter().map(|(name, lag)| (name.clone(), lag.group.view())).collect()
    }

    fn remove(&mut self, now: Duration, name: &Name) {
        self.handle(now, name, Event::HoldHost(Some(Hold::Draining)));
        if let Some(lag) = self.lags.remove(name) {
            lag.atomic.distribute(&bridge_model::lacp::Distribution::default());
            lag.members.values().for_each(|member| member.atomic.set_collecting(false));
            if lag.is_up {
                self.reports.push(Report::Lag { name: name.clone(), link: Link::Down });
            }
        }
    }

    fn handle(&mut self, now: Duration, name: &Name, event: Event<'_>) {
        let Some(lag) = self.lags.get_mut(name) else { return };
        let mut changed = Vec::new();
        for action in lag.group.handle(now, event) {
            match action {
                Action::Send { member, frame } => {
                    self.outgoing.push(Outgoing { interface: member, slot: lag.slot, frame });
                }
                Action::Data { member: interface, data } => {
                    let Some(member) = lag.members.get_mut(&interface) else { continue };
                    member.atomic.set_collecting(data != Data::Closed);
                    let is_open = data == Data::Open;
                    if std::mem::replace(&mut member.is_open, is_open) != is_open {
                        changed.push((interface, is_open));
                    }
                }
                Action::Distribute => lag.atomic.distribute(lag.group.distribution()),
            }
        }
        for (interface, is_open) in changed {
            let why_not =
                || lag.group.view().members.iter().find(|one| one.interface == interface)?.why_not;
            let change = if is_open { MemberChange::Joined } else { MemberChange::Left(why_not()) };
            self.reports.push(Report::LagMember { name: name.clone(), interface, change });
        }
        let is_up = lag.egress().is_some();
        if std::mem::replace(&mut lag.is_up, is_up) != is_up {
            let link = if is_up { Link::Up } else { Link::Down };
            self.reports.push(Report::Lag { name: name.clone(), link });
        }
    }
}

#[cfg(test)]
mod tests;
