//! Shares a [`Fabric`] between the host and one controller at a time.

use std::sync::Arc;

use bridge_model::topology::ControlPlane;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::{Event, Fabric, Update, Zone};

/// The host's handle to the shared fabric state.
#[derive(Debug, Default)]
pub struct Hub {
    inner: Mutex<Inner>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    fabric: Option<Fabric>,
    /// The number of the current session. Older sessions are ignored.
    session: u64,
}

impl Hub {
    /// Applies the site's zone. Returns true if the zone or its control plane changed, which discards all state.
    pub fn configure(&self, zone: Option<Zone>) -> bool {
        let mut inner = self.inner.lock();
        match (&mut inner.fabric, zone) {
            (None, None) => false,
            (Some(fabric), Some(zone))
                if (fabric.zone.source, &fabric.site.zone) == (zone.source, &zone.site.zone) =>
            {
                (fabric.zone, fabric.is_outdated) = (zone, true);
                false
            }
            (_, zone) => {
                *inner = Inner { fabric: zone.map(Fabric::new), session: inner.session + 1 };
                self.changed.notify_waiters();
                true
            }
        }
    }

    /// Runs `work` on the fabric state. Returns `None` if the host has no control plane.
    pub fn with<T>(&self, work: impl FnOnce(&mut Fabric) -> T) -> Option<T> {
        let mut inner = self.inner.lock();
        let fabric = inner.fabric.as_mut()?;
        let result = work(fabric);
        if fabric.has_events() {
            self.changed.notify_waiters();
        }
        MutexGuard::unlock_fair(inner);
        Some(result)
    }

    /// Starts a session and ends the previous one. Returns `None` unless the host has this control plane.
    pub fn attach(self: &Arc<Self>, source: ControlPlane) -> Option<Session> {
        let mut inner = self.inner.lock();
        inner.fabric.as_mut().filter(|fabric| fabric.zone.source == source)?.begin_session();
        inner.session += 1;
        self.changed.notify_waiters();
        Some(Session { hub: Arc::clone(self), number: inner.session })
    }
}

/// A controller's handle to the fabric state. When it is dropped, the host keeps the state that it received.
#[derive(Debug)]
pub struct Session {
    hub: Arc<Hub>,
    number: u64,
}

impl Session {
    fn with<T>(&self, work: impl FnOnce(&mut Fabric) -> T) -> Option<T> {
        let Inner { fabric, session } = &mut *self.hub.inner.lock();
        fabric.as_mut().filter(|_| *session == self.number).map(work)
    }

    /// Applies `updates` atomically. Does nothing if the session has ended.
    pub fn send(&self, updates: impl IntoIterator<Item = Update>) {
        self.with(|fabric| updates.into_iter().for_each(|update| fabric.update(update)));
    }

    /// Waits for events. Cancel-safe.
    pub async fn events(&self) -> Vec<Event> {
        self.until(|| self.with(Fabric::events).filter(|events| !events.is_empty())).await
    }

    /// Whether another session has begun, or the zone has lost this control plane.
    pub fn is_over(&self) -> bool {
        self.with(|_| ()).is_none()
    }

    /// Waits until the session [is over](Self::is_over).
    pub async fn over(&self) {
        self.until(|| self.is_over().then_some(())).await;
    }

    async fn until<T>(&self, check: impl Fn() -> Option<T>) -> T {
        loop {
            let changed = self.hub.changed.notified();
            if let Some(found) = check() {
                return found;
            }
            changed.await;
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.with(|fabric| fabric.end_session("the controller has disconnected"));
    }
}
