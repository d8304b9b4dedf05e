//! Aggregations: runs their machines and lets workers follow.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{LagTable, Link};
use bridge_model::lacp::Elsewhere;
use bridge_model::types::{InterfaceId, Name};
use fwd::aggregation::{LagCell, LagCells, LagMember};
use fwd::counters::PortSlot;
use fwd_worker::Links;
use protocols::lacp::{Action, Data, Event, Group, GroupView, Hold};

use super::{MemberChange, Report};

/// A frame to send as it is.
#[derive(Debug)]
pub struct Outgoing {
    /// By which interface.
    pub interface: InterfaceId,
    /// What it is counted for.
    pub slot: PortSlot,
    /// The frame with all its tags.
    pub frame: Vec<u8>,
}

/// An aggregation.
#[derive(Debug)]
struct Lag {
    group: Group,
    is_shared: bool,
    slot: PortSlot,
    cell: Arc<LagCell>,
    members: BTreeMap<InterfaceId, Member>,
    /// Frames leave by it.
    is_up: bool,
}

#[derive(Debug)]
struct Member {
    cell: Arc<LagMember>,
    link: Link,
    /// It collects and distributes.
    is_open: bool,
}

/// All of this host.
#[derive(Debug, Default)]
pub(super) struct Lags {
    lags: BTreeMap<Name, Lag>,
    /// To be sent, in order.
    pub(super) outgoing: Vec<Outgoing>,
    /// For the control thread.
    pub(super) reports: Vec<Report>,
}

impl Lags {
    pub(super) fn is_empty(&self) -> bool {
        self.lags.is_empty()
    }

    /// Follows the tables. What is not in them any more takes leave.
    pub(super) fn configure(
        &mut self,
        now: Duration,
        tables: &[(LagTable, PortSlot)],
        (cells, links): (&LagCells, &Links),
    ) {
        let is_wanted = |name: &Name| tables.iter().any(|(table, _)| table.name == *name);
        let gone: Vec<Name> = self.lags.keys().filter(|name| !is_wanted(name)).cloned().collect();
        for name in gone {
            self.leave(now, &name);
        }
        for (table, slot) in tables {
            let event = Event::Configure(table.config.clone());
            let lag = self.lags.entry(table.name.clone()).or_insert_with(|| Lag {
                group: Group::new(table.config.clone()),
                is_shared: table.is_shared,
                slot: *slot,
                cell: cells.lag(&table.name),
                members: BTreeMap::new(),
                is_up: false,
            });
            (lag.slot, lag.is_shared) = (*slot, table.is_shared);
            for interface in table.interfaces() {
                lag.members.entry(interface).or_insert_with(|| Member {
                    cell: cells.member(&table.name, interface),
                    link: Link::Down,
                    is_open: false,
                });
            }
            // Members that are gone are told so by their cells.
            self.handle(now, &table.name, event);
            if let Some(lag) = self.lags.get_mut(&table.name) {
                lag.members.retain(|member, _| table.interfaces().any(|one| one == *member));
            }
        }
        self.follow_links(now, links);
    }

    /// Notices links that went down or came up.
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

    /// Takes a frame that came by a member.
    pub(super) fn frame(&mut self, now: Duration, member: InterfaceId, bytes: &[u8]) {
        if let Some(name) = self.of(member) {
            self.handle(now, &name, Event::Frame { member, bytes });
        }
    }

    /// A frame could not be sent.
    pub(super) fn unsent(&mut self, now: Duration, member: InterfaceId) {
        if let Some(name) = self.of(member) {
            self.handle(now, &name, Event::Unsent { member });
        }
    }

    /// By which interface data leaves that is to leave by `interface`: of an aggregation by a member that
    /// distributes, if there is one.
    pub(super) fn way(&self, interface: InterfaceId) -> Option<InterfaceId> {
        let lag = self.lags.values().find(|lag| lag.members.contains_key(&interface));
        lag.map_or(Some(interface), |lag| lag.group.distribution().member(0))
    }

    /// The aggregation of a member.
    fn of(&self, member: InterfaceId) -> Option<Name> {
        let mut lags = self.lags.iter();
        lags.find(|(_, lag)| lag.members.contains_key(&member)).map(|(name, _)| name.clone())
    }

    /// When [`tick`](Self::tick) has to be called.
    pub(super) fn due(&self) -> Option<Duration> {
        self.lags.values().filter_map(|lag| lag.group.due()).min()
    }

    /// Does what is due.
    pub(super) fn tick(&mut self, now: Duration) {
        let due = |lag: &Lag| lag.group.due().is_some_and(|due| due <= now);
        let names = self.lags.iter().filter(|(_, lag)| due(lag)).map(|(name, _)| name.clone());
        for name in names.collect::<Vec<_>>() {
            self.handle(now, &name, Event::Tick);
        }
    }

    /// Partners of aggregations that hosts share send by the others for as long as there is a reason for it.
    pub(super) fn hold_shared(&mut self, now: Duration, hold: Option<Hold>) {
        for name in self.shared() {
            self.handle(now, &name, Event::HoldHost(hold));
        }
    }

    /// What they have on the others.
    pub(super) fn tell_elsewhere(&mut self, now: Duration, elsewhere: &BTreeMap<Name, Elsewhere>) {
        for name in self.shared() {
            let elsewhere = elsewhere.get(&name).copied().unwrap_or_default();
            self.handle(now, &name, Event::Elsewhere(elsewhere));
        }
    }

    fn shared(&self) -> Vec<Name> {
        self.lags.iter().filter(|(_, lag)| lag.is_shared).map(|(name, _)| name.clone()).collect()
    }

    /// Asks all partners to send no more, without losing what they have sent.
    pub(super) fn drain(&mut self, now: Duration) {
        for name in self.lags.keys().cloned().collect::<Vec<_>>() {
            self.handle(now, &name, Event::HoldHost(Some(Hold::Draining)));
        }
    }

    /// No partner sends any more.
    pub(super) fn is_drained(&self) -> bool {
        let closed = |lag: &Lag| lag.group.view().members.iter().all(|m| m.data == Data::Closed);
        self.lags.values().all(closed)
    }

    /// As they are, by name.
    pub(super) fn view(&self) -> Vec<(Name, GroupView)> {
        self.lags.iter().map(|(name, lag)| (name.clone(), lag.group.view())).collect()
    }

    fn leave(&mut self, now: Duration, name: &Name) {
        self.handle(now, name, Event::HoldHost(Some(Hold::Draining)));
        if let Some(lag) = self.lags.remove(name) {
            lag.cell.distribute(&bridge_model::lacp::Distribution::default());
            lag.members.values().for_each(|member| member.cell.collect(false));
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
                    member.cell.collect(data != Data::Closed);
                    let is_open = data == Data::Open;
                    if std::mem::replace(&mut member.is_open, is_open) != is_open {
                        changed.push((interface, is_open));
                    }
                }
                Action::Distribute => lag.cell.distribute(lag.group.distribution()),
            }
        }
        for (interface, is_open) in changed {
            let why_not =
                || lag.group.view().members.iter().find(|one| one.interface == interface)?.why_not;
            let change = if is_open { MemberChange::Joined } else { MemberChange::Left(why_not()) };
            self.reports.push(Report::LagMember { name: name.clone(), interface, change });
        }
        let is_up = lag.group.distribution().member(0).is_some();
        if std::mem::replace(&mut lag.is_up, is_up) != is_up {
            let link = if is_up { Link::Up } else { Link::Down };
            self.reports.push(Report::Lag { name: name.clone(), link });
        }
    }
}

#[cfg(test)]
mod tests;
