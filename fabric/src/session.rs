//! Shares a [`Fabric`] between the host and one controller at a time.

use std::sync::Arc;

use bridge_model::topology::ControlPlane;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::{Event, Fabric, Update, Zone};

/// The host's side.
#[derive(Debug, Default)]
pub struct Hub {
    inner: Mutex<Inner>,
    news: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    fabric: Option<Fabric>,
    /// The number of the only session that counts.
    session: u64,
}

impl Hub {
    /// Follows the site. True if the zone or its control plane is another one, so that all is forgotten.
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
                self.news.notify_waiters();
                true
            }
        }
    }

    /// Works on the state; `None` if the host has no control plane.
    pub fn with<T>(&self, work: impl FnOnce(&mut Fabric) -> T) -> Option<T> {
        let mut inner = self.inner.lock();
        let fabric = inner.fabric.as_mut()?;
        let result = work(fabric);
        if fabric.has_events() {
            self.news.notify_waiters();
        }
        MutexGuard::unlock_fair(inner);
        Some(result)
    }

    /// Begins a session and ends the one before it; `None` unless the host has this control plane.
    pub fn attach(self: &Arc<Self>, source: ControlPlane) -> Option<Session> {
        let mut inner = self.inner.lock();
        inner.fabric.as_mut().filter(|fabric| fabric.zone.source == source)?.begin_session();
        inner.session += 1;
        self.news.notify_waiters();
        Some(Session { hub: Arc::clone(self), number: inner.session })
    }
}

/// A controller's side. When it is dropped, the host goes on with what it was told.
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

    /// Tells the host, which sees all of `updates` or none. A session that is over is ignored.
    pub fn send(&self, updates: impl IntoIterator<Item = Update>) {
        self.with(|fabric| updates.into_iter().for_each(|update| fabric.update(update)));
    }

    /// Waits for events. Cancelling it loses none.
    pub async fn events(&self) -> Vec<Event> {
        self.until(|| self.with(Fabric::events).filter(|events| !events.is_empty())).await
    }

    /// Whether another session has begun, or the zone has lost this control plane.
    pub fn is_over(&self) -> bool {
        self.with(|_| ()).is_none()
    }

    /// Waits until it [is over](Self::is_over).
    pub async fn over(&self) {
        self.until(|| self.is_over().then_some(())).await;
    }

    async fn until<T>(&self, look: impl Fn() -> Option<T>) -> T {
        loop {
            let news = self.hub.news.notified();
            if let Some(found) = look() {
                return found;
            }
            news.await;
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.with(|fabric| fabric.end_session("the controller has disconnected"));
    }
}
