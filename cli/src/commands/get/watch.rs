//! `sluice get --watch`: lists the objects, then prints each change.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write;
use std::time::Duration;

use bridge_model::text::Escaped;
use proto::v1::{ErrorReason, Resource, WatchEvent, WatchRequest};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use super::{Criteria, cells_of, headings, metadata_cells, short};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::kind::{self, Kind};
use crate::output::{Format, Output, Report, print_note};

/// Interval of the daemon's keepalive events.
const PROGRESS_SECONDS: u8 = 5;
/// Delay before restarting a watch that has ended.
const RETRY: Duration = Duration::from_millis(250);

/// A change to an object, in kubectl's format.
#[derive(Debug, PartialEq, Serialize)]
struct Change {
    /// `ADDED`, `MODIFIED` or `DELETED`.
    r#type: &'static str,
    revision: String,
    /// The object after the change, or before it if it was deleted.
    resource: Resource,
}

/// Converts watch events into changes. An object that starts or stops matching the selector counts as added or deleted.
#[derive(Debug, Default)]
pub(super) struct Tracker {
    /// If set, track only the object with this resource name.
    name: Option<String>,
    wanted: Criteria,
    known: BTreeMap<String, Resource>,
    /// Objects received so far in an unfinished listing.
    listed: BTreeMap<String, Resource>,
}

impl Tracker {
    pub(super) fn new(name: Option<String>, wanted: Criteria) -> Self {
        Self { name, wanted, ..Self::default() }
    }

    /// Processes one event. Returns `None` during a listing, which is compared with the known objects only once it is
    /// complete.
    fn handle_event(&mut self, event: WatchEvent) -> Option<Vec<Change>> {
        let WatchEvent { revision, resource, removed, resync, .. } = event;
        let Some(resource) = resource else {
            return Some(if resync { self.end_listing(revision) } else { Vec::new() });
        };
        let name = resource.name.clone();
        let is_wanted = !removed
            && self.name.as_ref().is_none_or(|wanted| *wanted == name)
            && self.wanted.matches(&resource);
        let now = is_wanted.then_some(resource);
        if resync {
            self.listed.extend(now.map(|resource| (name, resource)));
            return None;
        }
        Some(self.put(&name, now, revision).into_iter().collect())
    }

    fn end_listing(&mut self, revision: u64) -> Vec<Change> {
        let listed = std::mem::take(&mut self.listed);
        let gone = self.known.keys().filter(|name| !listed.contains_key(*name));
        let mut all: Vec<_> = gone.map(|name| (name.clone(), None)).collect();
        all.extend(listed.into_iter().map(|(name, resource)| (name, Some(resource))));
        all.into_iter().filter_map(|(name, now)| self.put(&name, now, revision)).collect()
    }

    fn put(&mut self, name: &str, now: Option<Resource>, revision: u64) -> Option<Change> {
        let (r#type, resource) = match now {
            None => ("DELETED", self.known.remove(name)?),
            Some(now) => match self.known.insert(name.to_owned(), now.clone()) {
                None => ("ADDED", now),
                Some(before) if before == now => return None,
                Some(_) => ("MODIFIED", now),
            },
        };
        Some(Change { r#type, revision: revision.to_string(), resource })
    }
}

/// Watches until interrupted, until stdout is closed, or until the daemon has been unreachable for `--timeout`.
pub(super) async fn run<W: Write>(
    client: &Client,
    kind: Kind,
    tracker: Tracker,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut watch = Watch { client, kind, tracker, widths: Vec::new(), last_contact: None };
    loop {
        let Err(failure) = watch.follow(out).await else { return Ok(Exit::Ok) };
        let is_recent = watch
            .last_contact
            .is_some_and(|last_contact| last_contact.elapsed() < client.timeout());
        if !is_recent || !is_transient(&failure) {
            return Err(failure);
        }
        sleep(RETRY).await;
    }
}

/// Whether a new watch may succeed: the daemon is restarting, or ended a watch that was old or far behind.
fn is_transient(failure: &Failure) -> bool {
    match (failure, failure.reason()) {
        (_, Some(reason)) => {
            matches!(reason, ErrorReason::Stopping | ErrorReason::RevisionCompacted)
        }
        (Failure::Api { status, .. }, None) => matches!(
            status.code(),
            Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Internal
        ),
        (failure, None) => matches!(failure, Failure::Incomplete { .. }),
    }
}

struct Watch<'a> {
    client: &'a Client,
    kind: Kind,
    tracker: Tracker,
    /// Column widths so far; empty until the headings are printed.
    widths: Vec<usize>,
    /// End time of the last stream that delivered a complete listing.
    last_contact: Option<Instant>,
}

impl Watch<'_> {
    /// Follows one stream, which begins with a listing. Returns `Ok` if stdout is closed.
    async fn follow<W: Write>(&mut self, out: &mut Output<W>) -> Result<(), Failure> {
        let request = WatchRequest {
            start_revision: 0,
            kinds: vec![kind::resource_kind(self.kind).into()],
            progress: Some(pbjson_types::Duration { seconds: PROGRESS_SECONDS.into(), nanos: 0 }),
            // The tracker selects by owner, as it does by label.
            owner: String::new(),
        };
        let task = format!("watch {}", self.kind.collection());
        let mut config = self.client.config();
        let mut stream = self.client.call(&task, config.watch(request)).await?;
        if self.last_contact.is_some() {
            print_note(
                "note: the watch was interrupted; changes of that time are shown by their result",
            );
        }
        self.tracker.listed.clear();
        let idle_timeout = Duration::from_secs(PROGRESS_SECONDS.into()) + self.client.timeout();
        let mut has_worked = false;
        let failure = loop {
            let event = match timeout(idle_timeout, stream.message()).await {
                Ok(Ok(Some(event))) => event,
                Ok(Ok(None)) => break Failure::Incomplete { what: "the watch" },
                Ok(Err(status)) => break Failure::Api { task, status: status.into() },
                Err(_) => break self.client.timeout_failure(&task),
            };
            let Some(changes) = self.tracker.handle_event(event) else { continue };
            has_worked = true;
            self.show(&changes, out)?;
            if out.is_closed() {
                return Ok(());
            }
        };
        if has_worked {
            self.last_contact = Some(Instant::now());
        }
        Err(failure)
    }

    fn show<W: Write>(&mut self, changes: &[Change], out: &mut Output<W>) -> Result<(), Failure> {
        if out.format.is_text() {
            let text = self.lines(changes, out.format);
            return out.wrapped(&text);
        }
        for change in changes {
            if out.format == Format::Yaml {
                out.raw("---\n")?;
            }
            let names = vec![change.resource.name.clone()];
            out.report(&Report { value: change, names, text: String::new() })?;
        }
        Ok(())
    }

    /// Formats further table rows. Earlier rows are already printed, so columns can only widen.
    fn lines(&mut self, changes: &[Change], format: Format) -> String {
        let mut columns = [["EVENT", "REVISION"].as_slice(), headings(self.kind)].concat();
        if format == Format::Wide {
            columns.extend(["DESCRIPTION", "LABELS"]);
        }
        let mut rows: Vec<Vec<String>> = Vec::new();
        if self.widths.is_empty() {
            self.widths = vec![0; columns.len()];
            self.widths[0] = "MODIFIED".len();
            if crate::output::shows_headings() {
                rows.push(columns.iter().copied().map(str::to_owned).collect());
            }
        }
        for Change { r#type, revision, resource } in changes {
            let name = short(&resource.name).to_owned();
            let mut cells = vec![(*r#type).to_owned(), revision.clone(), name];
            cells.extend(resource.spec.iter().flat_map(|spec| cells_of(spec, None)));
            cells.extend(metadata_cells(resource));
            cells.resize(columns.len(), String::new());
            let shown = |cell: &str| Escaped(if cell.is_empty() { "-" } else { cell }).to_string();
            rows.push(cells.iter().map(|cell| shown(cell)).collect());
        }
        for row in &rows {
            for (width, cell) in self.widths.iter_mut().zip(row) {
                *width = cell.chars().count().max(*width);
            }
        }
        let mut text = String::new();
        for row in rows {
            let mut line = String::new();
            for ((cell, width), heading) in row.iter().zip(&self.widths).zip(&columns) {
                // The effective MTU is part of the status, which watch events do not carry.
                if *heading != "EFFECTIVE MTU" {
                    _ = write!(line, "{cell:width$}   ");
                }
            }
            _ = writeln!(text, "{}", line.trim_end());
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(name: &str, env: &str) -> WatchEvent {
        let labels = [("env".to_owned(), env.to_owned())].into();
        let resource = Some(Resource { name: name.to_owned(), labels, ..Resource::default() });
        WatchEvent { resource, ..WatchEvent::default() }
    }

    fn changes_from(tracker: &mut Tracker, events: Vec<WatchEvent>) -> String {
        let changes = events.into_iter().filter_map(|event| tracker.handle_event(event)).flatten();
        let changes = changes.map(|change| format!("{} {}", change.r#type, change.resource.name));
        changes.collect::<Vec<_>>().join(", ")
    }

    fn listing(objects: &[(&str, &str)]) -> Vec<WatchEvent> {
        let events = objects.iter().map(|(name, env)| event(name, env));
        let all = events.chain([WatchEvent::default()]);
        all.map(|event| WatchEvent { resync: true, ..event }).collect()
    }

    #[test]
    fn label_change_adds_or_deletes_object_in_watch() {
        let mut tracker = Tracker::new(
            None,
            Criteria { selector: "env!=test".parse().unwrap(), ..Criteria::default() },
        );
        assert_eq!(changes_from(&mut tracker, listing(&[("a", "prod"), ("b", "test")])), "ADDED a");

        let removed = |name| WatchEvent { removed: true, ..event(name, "") };
        let events =
            vec![event("b", "x"), event("b", "y"), event("a", "test"), removed("a"), removed("b")];

        assert_eq!(changes_from(&mut tracker, events), "ADDED b, MODIFIED b, DELETED a, DELETED b");
    }

    #[test]
    fn watch_resync_reports_only_added_changed_and_deleted_objects() {
        let mut tracker = Tracker::default();
        changes_from(&mut tracker, listing(&[("a", "1"), ("b", "1"), ("c", "1")]));

        let again = listing(&[("b", "1"), ("c", "2"), ("d", "1")]);

        assert_eq!(changes_from(&mut tracker, again), "DELETED a, MODIFIED c, ADDED d");
    }
}
