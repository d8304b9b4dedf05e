//! This host's events. The catalogue is [`bridge_model::catalog::event`].
//!
//! ```text
//!   control thread --> inbox --+
//!                              +--> event thread --> Log <-- readers
//!   learner --> its history ---+
//! ```
//!
//! Only the event thread writes the [`Log`], so neither a takeover nor the learner ever waits for a reader.

mod filter;
mod log;
mod mac;
mod reroute;

use std::sync::Arc;

pub use bridge_model::catalog::event::{EventKind, EventType};
use bridge_model::replicated::WallTime;
use bridge_model::topology::VlanSet;
use fwd::{FlushedBridgePort, History};
use parking_lot::{Mutex, RwLock};

pub use self::filter::Filter;
pub use self::log::{Batch, Body, Cursor, Entry, Lane, Log, Missed, NotACursor};
pub use self::mac::{Cause, MacEvent, MacLocation, port_object};
pub use self::reroute::{Reroute, with_reroutes};
use crate::state::SiteView;
use crate::state::clock::Clock;
use crate::state::conditions::{Reason, Severity};
use crate::state::takeovers::Takeover;

/// Maximum length of a stored message, in bytes.
const MESSAGE_MAX: usize = 1024;
/// Maximum number of related objects in an event.
const RELATED_MAX: usize = 16;

/// An event that is not about a single MAC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub what: EventType,
    pub severity: Severity,
    /// The resource name of the object concerned; `host` for the host as a whole.
    pub object: String,
    /// The resource names of other objects concerned.
    pub related: Vec<String>,
    /// A one-sentence description.
    pub message: String,
    /// Structured data for API clients.
    pub detail: Detail,
}

/// Structured data that only some kinds of event have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Detail {
    None,
    /// The reason of the condition that was raised or cleared.
    Condition(Reason),
    Takeover(Box<Takeover>),
    /// The VIDs that a trunk has started or stopped to forward.
    Vids(Box<VlanSet>),
    /// VLANs that are reached through a different port.
    Reroute(Box<Reroute>),
}

impl Event {
    /// Creates an event with severity `Info`.
    pub fn new(what: EventType, object: impl Into<String>, message: impl Into<String>) -> Self {
        let (object, mut message) = (object.into(), message.into());
        if message.len() > MESSAGE_MAX {
            message = format!("{}...", &message[..message.floor_char_boundary(MESSAGE_MAX)]);
        }
        let (severity, related, detail) = (Severity::Info, Vec::new(), Detail::None);
        Self { what, severity, object, related, message, detail }
    }

    /// Sets the severity.
    #[must_use]
    pub fn severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    /// Sets the related objects.
    #[must_use]
    pub fn related(self, objects: impl IntoIterator<Item = String>) -> Self {
        Self { related: objects.into_iter().take(RELATED_MAX).collect(), ..self }
    }

    /// Sets the structured data.
    #[must_use]
    pub fn detail(self, detail: Detail) -> Self {
        Self { detail, ..self }
    }

    /// Writes the event to the daemon's log.
    pub fn log(&self) {
        let Self { what, object, message, .. } = self;
        let event = format!("{}.{}", what.kind().name(), what.action());
        match self.severity {
            Severity::Error => tracing::error!(%event, %object, "{message}"),
            Severity::Warning => tracing::warn!(%event, %object, "{message}"),
            Severity::Info => tracing::info!(%event, %object, "{message}"),
        }
    }
}

/// The replacement of the workers' tables, from which the event thread derives events.
#[derive(Debug)]
pub struct Publication {
    /// The previous site. The fids and bridge port IDs in `history` and `flushed` refer to it.
    pub before: Arc<SiteView>,
    /// The new site.
    pub after: Arc<SiteView>,
    /// The MAC changes that the learner recorded before the tables were replaced.
    pub history: History,
    /// The bridge ports whose learned MACs were flushed.
    pub flushed: Vec<FlushedBridgePort>,
    /// The cause of the flush. `None` means a local state change, which `after` shows.
    pub cause: Option<Cause>,
}

/// An item queued for the event thread.
#[derive(Debug)]
pub enum Queued {
    /// An event that has already been written to the daemon's log.
    Event(Event),
    /// A publication of new tables.
    Publication(Publication),
}

/// The events of this host.
#[derive(Debug)]
pub struct Events {
    clock: Clock,
    inbox: Mutex<Vec<(WallTime, Queued)>>,
    /// The retained events.
    pub log: RwLock<Log>,
}

impl Events {
    /// Creates an empty event log.
    pub fn new(clock: Clock) -> Self {
        Self { clock, inbox: Mutex::default(), log: RwLock::new(Log::new(clock.wall())) }
    }

    /// Logs an event and queues it for the event log, with the current time.
    pub fn record(&self, event: Event) {
        event.log();
        self.put(Queued::Event(event));
    }

    /// Queues a table replacement for the event thread. Call before `publication.after` becomes visible to readers,
    /// because the event thread relies on that order.
    pub fn record_publication(&self, publication: Publication) {
        self.put(Queued::Publication(publication));
    }

    fn put(&self, item: Queued) {
        let time = self.clock.wall();
        self.inbox.lock().push((time, item));
    }

    /// Takes the queued items, oldest first.
    pub fn take_queued(&self) -> Vec<(WallTime, Queued)> {
        std::mem::take(&mut *self.inbox.lock())
    }
}

#[cfg(test)]
mod tests;
