//! Run-time addition and removal of interfaces: assigns slots, and schedules the opening and closing of devices.
//!
//! A state machine without I/O or clock. The daemon opens and closes the devices, and reports the outcomes.
//!
//! ```text
//!   Free -> Waiting -> Opening -> Open -> Closing -> Vacated -> Free
//!             ^  ^--------' failed           |
//!             '------------------------------' vanished or changed
//! ```
//!
//! A slot becomes free only when its device is closed and no worker uses tables that refer to its interface. So the
//! next interface in the slot inherits no state.

mod limits;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bridge_model::types::InterfaceId;

pub use self::limits::{Refusal, admit, check_counts};
use crate::node::{Interface, Kind, MAX_INTERFACES, ObjectName};

/// Delay before the first retry. It doubles with each further retry.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
/// The backoff resets if a device was open for this long before it vanished.
const STABLE: Duration = Duration::from_secs(10);

/// A group of devices that are opened and closed sequentially. Separate lanes keep a slow NIC from delaying VMs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// DPDK ethdevs.
    Ethdev,
    /// All other devices.
    Other,
}

impl Lane {
    /// The lane of an interface kind.
    pub const fn of(kind: &Kind) -> Self {
        if kind.is_ethdev() { Self::Ethdev } else { Self::Other }
    }
}

/// The kind of failure to open a device, which determines the maximum backoff.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenFailure {
    /// The device is missing or unusable. Checking again is cheap.
    Unusable,
    /// The driver failed. A retry may take seconds, and may reset a NIC.
    Refused,
}

impl OpenFailure {
    /// Returns the delay after `failures` consecutive failures.
    fn backoff(self, failures: u32) -> Duration {
        let longest = match self {
            Self::Unusable => Duration::from_secs(2),
            Self::Refused => Duration::from_secs(10),
        };
        let Some(doubled) = failures.checked_sub(1) else { return Duration::ZERO };
        INITIAL_BACKOFF.saturating_mul(2_u32.saturating_pow(doubled)).min(longest)
    }
}

/// An action for the daemon. Actions must be executed in the order returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Take the slot's device away from the workers, close it, and report it as [closed](Slots::closed).
    Close(InterfaceId),
    /// Assign the slot to this interface, which has no device yet.
    Assign(InterfaceId, Box<Interface>),
    /// Unassign the slot from its interface.
    Vacate(InterfaceId),
    /// No worker refers to the slot's last interface any more: discard the state kept under its ID.
    Forget(InterfaceId),
}

/// Whether the outcome of an attempt to open a device still applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Verdict {
    /// The outcome applies to the slot's current interface.
    Current,
    /// The interface was changed or removed during the attempt. If its device was opened, the caller must close it and
    /// call `Slots::closed`.
    Outdated,
}

/// Identifies one call of [`Slots::set_wanted`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Request(u64);

/// The difference between a wanted set of interfaces and the current one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// Names of new interfaces.
    pub added: Vec<ObjectName>,
    /// Names of existing interfaces whose settings changed.
    pub changed: Vec<ObjectName>,
    /// Names of interfaces to remove.
    pub removed: Vec<ObjectName>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Free,
    /// Waiting until this time for the next attempt.
    Waiting(Duration),
    Opening(Lane, Verdict),
    /// Open since this time.
    Open(Lane, Duration),
    Closing(Lane),
    /// Waiting until the workers use tables without the slot's interface.
    Vacated,
}

#[derive(Debug, Default)]
struct Slot {
    wanted: Option<Interface>,
    phase: Phase,
    /// Number of consecutive failures.
    failures: u32,
    /// The `set_wanted` request that is waiting for this slot's first open attempt, or for its device to be closed.
    request: Option<Request>,
}

impl Slot {
    /// Advances a slot that has no open device: schedules a retry if its interface is still wanted, and otherwise marks
    /// it `Vacated`.
    fn retry_or_vacate(&mut self, now: Duration, failure: OpenFailure) {
        if self.wanted.is_some() {
            self.phase = Phase::Waiting(now + failure.backoff(self.failures));
        } else {
            (self.phase, self.request) = (Phase::Vacated, None);
        }
    }
}

/// The interface slots of a host.
#[derive(Debug, Default)]
pub struct Slots {
    slots: Vec<Slot>,
    /// Interfaces that wait for removed ones to free their slots.
    unassigned: VecDeque<(Interface, Request)>,
    last_request: Request,
}

fn ids() -> impl Iterator<Item = InterfaceId> {
    (0..=u16::MAX).map(InterfaceId)
}

impl Slots {
    /// Assigns `interfaces` to the first slots, with their devices marked as being opened.
    pub fn new(interfaces: &[Interface]) -> Self {
        let slot = |interface: &Interface| Slot {
            phase: Phase::Opening(Lane::of(&interface.kind), Verdict::Current),
            wanted: Some(interface.clone()),
            ..Slot::default()
        };
        Self { slots: interfaces.iter().map(slot).collect(), ..Self::default() }
    }

    /// Compares `wanted` with the currently wanted interfaces.
    pub fn difference(&self, wanted: &[Interface]) -> Difference {
        let assigned = self.slots.iter().filter_map(|slot| slot.wanted.as_ref());
        let all = assigned.chain(self.unassigned.iter().map(|(interface, _)| interface));
        let mut known: BTreeMap<_, _> = all.map(|one| (&one.name, one)).collect();
        let mut difference = Difference::default();
        for interface in wanted {
            match known.remove(&interface.name) {
                None => difference.added.push(interface.name.clone()),
                Some(old) if old != interface => difference.changed.push(interface.name.clone()),
                Some(_) => {}
            }
        }
        difference.removed = known.into_keys().cloned().collect();
        difference
    }

    /// Replaces the set of wanted interfaces, whose names must be distinct. Unchanged interfaces are not touched.
    pub fn set_wanted(&mut self, now: Duration, wanted: &[Interface]) -> (Request, Vec<Action>) {
        self.last_request.0 += 1;
        let request = self.last_request;
        let mut new: BTreeMap<_, _> = wanted.iter().map(|one| (&one.name, one)).collect();
        let mut actions = Vec::new();
        for (id, slot) in ids().zip(&mut self.slots) {
            let Some(old) = &slot.wanted else { continue };
            let next = new.remove(&old.name);
            if next == Some(old) {
                continue;
            }
            (slot.wanted, slot.failures, slot.request) = (next.cloned(), 0, Some(request));
            match slot.phase {
                Phase::Open(lane, _) => {
                    slot.phase = Phase::Closing(lane);
                    actions.push(Action::Close(id));
                }
                Phase::Opening(lane, _) => slot.phase = Phase::Opening(lane, Verdict::Outdated),
                Phase::Waiting(_) => slot.retry_or_vacate(now, OpenFailure::Unusable),
                Phase::Closing(_) | Phase::Free | Phase::Vacated => {}
            }
            let assign = |next: &Interface| Action::Assign(id, Box::new(next.clone()));
            actions.push(next.map_or(Action::Vacate(id), assign));
        }
        let added = wanted.iter().filter(|one| new.contains_key(&one.name));
        self.unassigned = added.map(|one| (one.clone(), request)).collect();
        self.assign_free_slots(now, &mut actions);
        (request, actions)
    }

    /// Assigns the lowest free slots to the interfaces that have none.
    fn assign_free_slots(&mut self, now: Duration, actions: &mut Vec<Action>) {
        for id in ids().take(MAX_INTERFACES) {
            if self.slots.get(id.index()).is_some_and(|slot| slot.phase != Phase::Free) {
                continue;
            }
            let Some((interface, request)) = self.unassigned.pop_front() else { return };
            actions.push(Action::Assign(id, Box::new(interface.clone())));
            let (wanted, request) = (Some(interface), Some(request));
            let slot = Slot { wanted, phase: Phase::Waiting(now), failures: 0, request };
            match self.slots.get_mut(id.index()) {
                Some(free) => *free = slot,
                None => self.slots.push(slot),
            }
        }
    }

    /// Returns the devices of a lane to open now. The caller reports each as [opened](Self::opened) or
    /// [failed](Self::failed).
    ///
    /// Returns none while a device of the lane is being closed, because a new one may need its socket, NIC or port ID.
    pub fn due(&mut self, now: Duration, lane: Lane) -> Vec<(InterfaceId, Interface)> {
        let is_leaving = |slot: &Slot| {
            [Phase::Closing(lane), Phase::Opening(lane, Verdict::Outdated)].contains(&slot.phase)
        };
        let mut due = Vec::new();
        if self.slots.iter().any(is_leaving) {
            return due;
        }
        for (id, slot) in ids().zip(&mut self.slots) {
            if matches!(slot.phase, Phase::Waiting(until) if until <= now)
                && let Some(interface) = &slot.wanted
                && Lane::of(&interface.kind) == lane
            {
                slot.phase = Phase::Opening(lane, Verdict::Current);
                due.push((id, interface.clone()));
            }
        }
        due
    }

    /// Records that a slot's device was opened.
    pub fn opened(&mut self, now: Duration, id: InterfaceId) -> Verdict {
        let Some(slot) = self.slots.get_mut(id.index()) else { return Verdict::Outdated };
        let Phase::Opening(lane, verdict) = slot.phase else { return Verdict::Outdated };
        match verdict {
            Verdict::Current => (slot.phase, slot.request) = (Phase::Open(lane, now), None),
            Verdict::Outdated => slot.phase = Phase::Closing(lane),
        }
        verdict
    }

    /// Records that a slot's device could not be opened.
    pub fn failed(&mut self, now: Duration, id: InterfaceId, failure: OpenFailure) -> Verdict {
        let Some(slot) = self.slots.get_mut(id.index()) else { return Verdict::Outdated };
        let Phase::Opening(_, verdict) = slot.phase else { return Verdict::Outdated };
        if verdict == Verdict::Current {
            (slot.failures, slot.request) = (slot.failures.saturating_add(1), None);
        }
        slot.retry_or_vacate(now, failure);
        verdict
    }

    /// Records that a slot's open device was deleted, reset or unplugged.
    pub fn vanished(&mut self, now: Duration, id: InterfaceId) -> Option<Action> {
        let slot = self.slots.get_mut(id.index())?;
        let Phase::Open(lane, since) = slot.phase else { return None };
        let earlier = if now.saturating_sub(since) < STABLE { slot.failures } else { 0 };
        (slot.phase, slot.failures) = (Phase::Closing(lane), earlier.saturating_add(1));
        Some(Action::Close(id))
    }

    /// Records that a slot's device was closed.
    pub fn closed(&mut self, now: Duration, id: InterfaceId) {
        let slot = self.slots.get_mut(id.index());
        if let Some(slot) = slot.filter(|slot| matches!(slot.phase, Phase::Closing(_))) {
            slot.retry_or_vacate(now, OpenFailure::Unusable);
        }
    }

    /// Whether any slot is waiting for [`settled`](Self::settled).
    pub fn has_vacated(&self) -> bool {
        self.slots.iter().any(|slot| slot.phase == Phase::Vacated)
    }

    /// Records that every worker uses tables built after the last action, and frees the vacated slots.
    pub fn settled(&mut self, now: Duration) -> Vec<Action> {
        let mut actions = Vec::new();
        for (id, slot) in ids().zip(&mut self.slots) {
            if slot.phase == Phase::Vacated {
                *slot = Slot::default();
                actions.push(Action::Forget(id));
            }
        }
        self.assign_free_slots(now, &mut actions);
        actions
    }

    /// Whether `request` is unfinished: a device that it removed is not closed yet, or one that it added has not been
    /// tried yet.
    pub fn is_pending(&self, request: Request) -> bool {
        self.slots.iter().any(|slot| slot.request == Some(request))
            || self.unassigned.iter().any(|(_, of)| *of == request)
    }
}
