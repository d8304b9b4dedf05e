//! What has happened on this host. The catalogue is [`bridge_model::catalog::event`].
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
use fwd::{FlushedPlace, History};
use parking_lot::{Mutex, RwLock};

pub use self::filter::Filter;
pub use self::log::{Batch, Body, Cursor, Entry, Lane, Log, Missed, NotACursor};
pub use self::mac::{Cause, MacEvent, Place, port_object};
pub use self::reroute::{Reroute, with_reroutes};
use crate::state::SiteView;
use crate::state::clock::Clock;
use crate::state::conditions::{Reason, Severity};
use crate::state::takeovers::Takeover;

/// The longest message that is kept, in bytes.
const MESSAGE_MAX: usize = 1024;
/// The most related objects that an event names.
const RELATED_MAX: usize = 16;

/// An event that is not about a single MAC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// What happened.
    pub what: EventType,
    /// How bad it is.
    pub severity: Severity,
    /// The resource name of the object concerned; `host` for the host as a whole.
    pub object: String,
    /// The resource names of other objects concerned.
    pub related: Vec<String>,
    /// What happened, in a sentence.
    pub message: String,
    /// What programs get besides.
    pub detail: Detail,
}

/// The facts of an event that only some kinds have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Detail {
    /// There are none.
    None,
    /// Which condition.
    Condition(Reason),
    /// The takeover.
    Takeover(Box<Takeover>),
    /// The VIDs that a trunk has started or stopped to forward.
    Vids(Box<VlanSet>),
    /// The VLANs that are reached by another port.
    Reroute(Box<Reroute>),
}

impl Event {
    /// An event of the severity "info".
    pub fn new(what: EventType, object: impl Into<String>, message: impl Into<String>) -> Self {
        let (object, mut message) = (object.into(), message.into());
        if message.len() > MESSAGE_MAX {
            message = format!("{}...", &message[..message.floor_char_boundary(MESSAGE_MAX)]);
        }
        let (severity, related, detail) = (Severity::Info, Vec::new(), Detail::None);
        Self { what, severity, object, related, message, detail }
    }

    /// The same with another severity.
    #[must_use]
    pub fn severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    /// The same with related objects.
    #[must_use]
    pub fn related(self, objects: impl IntoIterator<Item = String>) -> Self {
        Self { related: objects.into_iter().take(RELATED_MAX).collect(), ..self }
    }

    /// The same with its facts.
    #[must_use]
    pub fn detail(self, detail: Detail) -> Self {
        Self { detail, ..self }
    }

    /// Writes its line to the daemon's log.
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

/// New tables have replaced the old ones.
#[derive(Debug)]
pub struct Publication {
    /// The site until now, whose numbers `history` and `flushed` have.
    pub before: Arc<SiteView>,
    /// The site from now on.
    pub after: Arc<SiteView>,
    /// What the learner had recorded until then.
    pub history: History,
    /// Where learned MACs have become void.
    pub flushed: Vec<FlushedPlace>,
    /// Why; `None`: something has changed on this host, and `after` shows what.
    pub cause: Option<Cause>,
}

/// What waits for the event thread.
#[derive(Debug)]
pub enum News {
    /// An event, which is logged already.
    Event(Event),
    /// New tables.
    Publication(Publication),
}

/// The events of this host.
#[derive(Debug)]
pub struct Events {
    clock: Clock,
    inbox: Mutex<Vec<(WallTime, News)>>,
    /// Those that are kept.
    pub log: RwLock<Log>,
}

impl Events {
    /// None yet.
    pub fn new(clock: Clock) -> Self {
        Self { clock, inbox: Mutex::default(), log: RwLock::new(Log::new(clock.wall())) }
    }

    /// Logs an event that happens now, and has it kept.
    pub fn record(&self, event: Event) {
        event.log();
        self.put(News::Event(event));
    }

    /// Call it before readers see `publication.after`: the event thread relies on that order.
    pub fn note_publication(&self, publication: Publication) {
        self.put(News::Publication(publication));
    }

    fn put(&self, news: News) {
        let time = self.clock.wall();
        self.inbox.lock().push((time, news));
    }

    /// What has come since the last call, oldest first.
    pub fn take_news(&self) -> Vec<(WallTime, News)> {
        std::mem::take(&mut *self.inbox.lock())
    }
}

#[cfg(test)]
mod tests;
