//! What the API asks of this host: can it run a site, does it run it, what is wrong here.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::{Name, Revision};
use cluster::api::LocalHost;
use parking_lot::Mutex;
use proto::failure::Failure;
use proto::v1;
use proto::v1::ErrorReason;

use crate::control::ControlHandle;
use crate::diagnosis;
use crate::failures;
use crate::peers;
use crate::review;
use crate::service::condition;
use crate::shared::Shared;
use crate::store::SiteStore;

/// A site and how it was written.
type Written = (Topology, String);

/// This host, for the API.
#[derive(Debug)]
pub struct Local {
    shared: Arc<Shared>,
    control: ControlHandle,
    files: SiteStore,
    /// The newest whole site that came as a text.
    offered: Mutex<Option<Written>>,
}

impl Local {
    /// The host over its parts.
    pub fn new(shared: Arc<Shared>, control: ControlHandle, files: SiteStore) -> Self {
        Self { shared, control, files, offered: Mutex::new(None) }
    }

    /// How `site` was written, if it came as a text lately.
    pub fn text_of(&self, site: &Topology) -> Option<String> {
        let offered = self.offered.lock();
        offered.as_ref().filter(|(written, _)| written == site).map(|(_, text)| text.clone())
    }

    /// The site file.
    pub fn files(&self) -> &SiteStore {
        &self.files
    }
}

/// The site file, read and parsed now.
///
/// # Errors
/// It cannot be read, or has mistakes.
pub fn read_site(files: &SiteStore) -> Result<(Topology, String), Failure> {
    let text = files.read().map_err(|error| failures::read(&error))?;
    let name = files.path().display().to_string();
    let topology =
        site::parse(&name, &text).map_err(|errors| cluster::api::site_mistakes(&errors))?;
    Ok((topology, text))
}

#[tonic::async_trait]
impl LocalHost for Local {
    async fn check(&self, site: Arc<Topology>, overwrites: bool) -> Result<Vec<String>, Failure> {
        let notes = self.control.check(Arc::clone(&site), overwrites).await?;
        review::notes(&self.shared, &site, notes)
    }

    fn offer_text(&self, site: &Topology, text: String) {
        *self.offered.lock() = Some((site.clone(), text));
    }

    async fn programmed(&self, revision: Revision, limit: Duration) -> bool {
        let mut programmed = self.shared.programmed();
        let reached = programmed.wait_for(|runs| *runs >= revision);
        tokio::time::timeout(limit, reached).await.is_ok_and(|reached| reached.is_ok())
    }

    async fn site_file(&self) -> Result<(Topology, String), Failure> {
        let files = self.files.clone();
        // A large file takes a while, and other requests are not to wait for it.
        let read = tokio::task::spawn_blocking(move || read_site(&files));
        let read =
            read.await.map_err(|error| Failure::new(ErrorReason::Internal, error.to_string()));
        let read = read.flatten();
        match &read {
            Ok((site, text)) => self.offer_text(site, text.clone()),
            Err(failure) if failure.reason != ErrorReason::SiteFileMissing => {
                self.control.file_refused(failure.message.clone());
            }
            Err(_) => {}
        }
        read
    }

    fn site_file_revision(&self, text: &str) -> Option<Revision> {
        self.files.base_of(text)
    }

    fn applied(&self) -> Revision {
        *self.shared.programmed().borrow()
    }

    fn conditions(&self) -> Vec<v1::Condition> {
        let now = self.shared.now();
        let conditions = diagnosis::unfolded_conditions(&self.shared, now);
        let observed = self.shared.observed.lock();
        conditions.iter().map(|c| condition(c, &observed.since, now)).collect()
    }

    fn effective_mtu(&self, bridge: &Name) -> Option<u32> {
        peers::effective_mtu(&self.shared.site().tables, bridge).map(u32::from)
    }
}
