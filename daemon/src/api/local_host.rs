//! This host's [`LocalHost`] implementation: validates sites, and reports programming progress and conditions.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::preflight::lint::Lint;
use bridge_model::preflight::truncation::Tolerance;
use bridge_model::replicated::{Author, Replicated};
use bridge_model::topology::{LinkKey, ObjectRef, Topology};
use bridge_model::types::{Name, Revision};
use cluster::api::{LocalHost, Replacing};
use failover::readiness::HostLinks;
use parking_lot::Mutex;
use proto::failure::Failure;
use proto::v1;
use proto::v1::ErrorReason;

use crate::api::service::condition;
use crate::api::{activity, change_notes, forwarding};
use crate::control::{ControlHandle, EditCheck, SiteSource, errors};
use crate::drivers::failover::LeaseKeeper;
use crate::drivers::site_store::SiteStore;
use crate::state::Shared;
use crate::state::conditions::Condition;
use crate::state::peers;
use crate::status;

/// A site with its source text.
#[derive(Debug)]
struct SiteText {
    site: Topology,
    text: SiteSource,
    /// Failed lookups left before this entry is dropped. Bounded because each comparison may walk the whole site.
    misses_left: u8,
}

/// Maximum number of other revisions that may be in flight when a source text is offered.
const MAX_MISSES: u8 = 16;

/// The API's access to this host.
#[derive(Debug)]
pub struct Local {
    shared: Arc<Shared>,
    control: ControlHandle,
    files: SiteStore,
    leases: Arc<LeaseKeeper>,
    /// The last complete site that was submitted as text.
    offered: Mutex<Option<SiteText>>,
}

impl Local {
    pub fn new(
        shared: Arc<Shared>,
        control: ControlHandle,
        files: SiteStore,
        leases: Arc<LeaseKeeper>,
    ) -> Self {
        Self { shared, control, files, leases, offered: Mutex::new(None) }
    }

    /// Returns the source text of `site`, if it was recently submitted as text.
    pub fn text_of(&self, site: &Topology) -> Option<SiteSource> {
        let mut offered = self.offered.lock();
        let written = offered.as_mut()?;
        if written.text.is_source_of(&written.site, site) {
            if matches!(written.text, SiteSource::File(_)) {
                // A file is recorded as loaded only once: an export may replace it afterwards.
                return offered.take().map(|written| written.text);
            }
            written.misses_left = 0;
            return Some(written.text.clone());
        }
        match written.misses_left.checked_sub(1) {
            Some(left) => written.misses_left = left,
            None => *offered = None,
        }
        None
    }

    /// Keeps `text` for the revision that brings `site`.
    pub fn expect_site(&self, site: &Topology, text: SiteSource) {
        *self.offered.lock() = Some(SiteText { site: site.clone(), text, misses_left: MAX_MISSES });
    }

    /// Passes `text` to the site file thread if `site` is already running. Returns whether it is.
    fn adopt_if_running(&self, site: &Topology, text: &SiteSource) -> bool {
        let running = Arc::clone(&self.shared.site().topology);
        let is_running = text.is_source_of(site, &running);
        if is_running {
            self.control.same_site(running, text.clone());
        }
        is_running
    }

    async fn check_site(
        &self,
        site: Arc<Topology>,
        edits: EditCheck,
    ) -> Result<Vec<String>, Failure> {
        let notes = self.control.check(Arc::clone(&site), edits).await?;
        Ok(change_notes::notes(&self.shared, &site, notes))
    }

    pub fn files(&self) -> &SiteStore {
        &self.files
    }

    fn conditions_to_proto(&self, conditions: &[Condition]) -> Vec<v1::Condition> {
        let (now, observed) = (self.shared.now(), self.shared.observed.lock());
        conditions.iter().map(|c| condition(c, &observed.since, now)).collect()
    }
}

/// Reads and parses the site file. Returns its objects without an owner, and its text.
///
/// # Errors
/// The file is unreadable or invalid, looks like an accident that would destroy part of the site, or changes an object
/// that has an owner.
pub fn read_site(files: &SiteStore, state: &Replicated) -> Result<(Topology, String), Failure> {
    let text = files.read().map_err(|error| errors::read(&error))?;
    let (path, last) = (files.path().display().to_string(), files.document_before(&text));
    let (last_document, tolerance) = (last.as_deref(), Tolerance::OneObject);
    let how = Replacing { state, author: &Author::default(), last_document, tolerance };
    let site = cluster::api::read_whole(&path, &text, &how)?;
    if let Some((object, owner)) = site.owned().next() {
        let message = format!(
            "{path}: {object} belongs to the owner {owner}, so the site file cannot change it: remove its \
             line, which leaves the object as it is, and use `sluice apply --owner {owner}`"
        );
        return Err(Failure::new(ErrorReason::SiteInvalid, message).with("object", object));
    }
    Ok((site, text))
}

#[tonic::async_trait]
impl LocalHost for Local {
    async fn check(&self, site: Arc<Topology>, overwrites: bool) -> Result<Vec<String>, Failure> {
        let edits = if overwrites { EditCheck::UnlessRefused } else { EditCheck::Always };
        self.check_site(site, edits).await
    }

    async fn check_owned(&self, site: Arc<Topology>) -> Result<Vec<String>, Failure> {
        self.check_site(site, EditCheck::Skip).await
    }

    async fn check_for_member(&self, site: Arc<Topology>) -> Result<Vec<String>, Failure> {
        let mut notes = self.control.check(site, EditCheck::Skip).await?;
        let old: HashSet<_> = self.shared.site().notes.iter().map(ToString::to_string).collect();
        notes.retain(|note| !old.contains(note));
        Ok(notes)
    }

    async fn check_restored(&self, site: Arc<Topology>) -> Result<(), Failure> {
        self.control.check(site, EditCheck::UnlessRefused).await.map(drop)
    }

    fn lints(&self, before: &Topology, after: &Topology) -> [Arc<Lint>; 2] {
        let running = Arc::clone(&self.shared.site().topology);
        [before, after].map(|site| self.shared.lint.of_change(&running, site).1)
    }

    fn offer_text(&self, site: &Topology, text: String) {
        let text = SiteSource::Applied(text.into());
        self.adopt_if_running(site, &text);
        self.expect_site(site, text);
    }

    fn offer_loaded_file(&self, site: &Topology, text: String) {
        let text = SiteSource::File(text.into());
        if !self.adopt_if_running(site, &text) {
            self.expect_site(site, text);
        }
    }

    async fn programmed(&self, revision: Revision, limit: Duration) -> bool {
        let mut programmed = self.shared.watch_programmed();
        let reached = programmed.wait_for(|runs| *runs >= revision);
        tokio::time::timeout(limit, reached).await.is_ok_and(|reached| reached.is_ok())
    }

    async fn site_file(&self, current: Arc<Replicated>) -> Result<(Topology, String), Failure> {
        let files = self.files.clone();
        // Parsing a large file is slow and must not block other requests.
        let read = tokio::task::spawn_blocking(move || read_site(&files, &current));
        let read =
            read.await.map_err(|error| Failure::new(ErrorReason::Internal, error.to_string()));
        let read = read.flatten();
        match &read {
            // A file that changes nothing needs no leader to be accepted.
            Ok((site, text)) if *site == *self.shared.site().topology => {
                self.offer_loaded_file(site, text.clone());
            }
            Err(failure) if failure.reason != ErrorReason::SiteFileMissing => {
                self.site_file_refused(failure);
            }
            Ok(_) | Err(_) => {}
        }
        read
    }

    fn site_file_refused(&self, why: &Failure) {
        self.control.file_refused(why.message.clone());
    }

    fn document_before(&self, text: &str) -> Option<String> {
        self.files.document_before(text)
    }

    async fn site_file_note(&self, text: Option<&str>) -> Option<String> {
        let (files, text) = (self.files.clone(), text.map(ToOwned::to_owned));
        let plan = move || match text {
            Some(text) => files.planned_backup(&text),
            None => files.backup_for_export(),
        };
        let backup = tokio::task::spawn_blocking(plan).await.ok()??;
        let (path, backup) = (self.files.path().display(), backup.display());
        Some(format!(
            "this change rewrites {path}: the old file, with its comments, is kept as {backup}"
        ))
    }

    fn site_file_revision(&self, text: &str) -> Option<Revision> {
        self.files.base_of(text)
    }

    fn applied(&self) -> Revision {
        self.shared.programmed()
    }

    fn running(&self) -> Option<(Revision, Arc<Topology>)> {
        let site = self.shared.site();
        Some((site.revision, Arc::clone(&site.topology)))
    }

    fn conditions(&self) -> Vec<v1::Condition> {
        self.conditions_to_proto(&status::conditions(&self.shared, self.shared.now()))
    }

    fn conditions_of(&self, objects: &[ObjectRef]) -> Vec<v1::Condition> {
        self.conditions_to_proto(&status::conditions_of(&self.shared, self.shared.now(), objects))
    }

    fn examine_links(&self, links: &[LinkKey]) -> HostLinks {
        forwarding::examine_links(&self.shared, &self.leases, links)
    }

    fn activity(&self) -> Option<v1::HostActivity> {
        Some(activity::read(&self.shared))
    }

    fn effective_mtu(&self, bridge: &Name) -> Option<u32> {
        peers::effective_mtu(&self.shared.site(), bridge).map(u32::from)
    }
}
