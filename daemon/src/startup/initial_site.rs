//! Loads the initial site from the site file, or starts with an empty one until the cluster's store answers.

use std::path::Path;

use bridge_model::preflight::gate::{self, Way};
use bridge_model::preflight::truncation::{self, Tolerance, Truncation};
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use proto::failure::Failure;

use crate::drivers::site_store::{
    CLUSTER_FOLDER, Fingerprint, ReadError, SiteStore, heading_of, way_of_first_file,
};
use crate::startup::exit::{Exit, FatalError};
use crate::state::FileState;

/// The initial site, with the state of the site file.
#[derive(Debug)]
pub struct Loaded {
    pub topology: Topology,
    /// The file's fingerprint, unless it is missing or refused.
    pub fingerprint: Option<Fingerprint>,
    /// The file's fingerprint if its content matches a recorded revision, even if the file was refused. Replacing such
    /// a file loses no edit.
    pub copy: Option<Fingerprint>,
    /// The recorded revision that the file's content matches, if any.
    pub revision: Option<Revision>,
    /// The state of the site file relative to the initial site.
    pub file: FileState,
    /// Whether a cluster store exists, which also holds the site.
    has_store: bool,
}

impl Loaded {
    /// Reads the site file. A missing file is not an error: the first `sluice apply` creates it. Neither is an invalid
    /// file if a store holds the site, because a typo must not keep a host from forwarding.
    ///
    /// # Errors
    /// The file cannot be read, or is invalid and there is no store.
    pub fn read(store: &SiteStore, state: &Path) -> Result<Self, FatalError> {
        let has_store = cluster::host::has_store(&state.join(CLUSTER_FOLDER));
        let text = match store.read() {
            Ok(text) => text,
            Err(ReadError::Missing { .. }) => return Ok(Self::none(FileState::Missing, has_store)),
            Err(why @ (ReadError::NotText { .. } | ReadError::TooLong { .. })) => {
                return Self::refused(&why, has_store);
            }
            Err(why) => return Err(FatalError::new(Exit::Error, &why)),
        };
        let name = store.path().display().to_string();
        let fingerprint = Fingerprint::of(&text);
        let revision = store.revision_of(fingerprint);
        let is_last_copy = revision.is_some() && revision == store.last_revision();
        match Truncation::of(&text).filter(|_| !is_last_copy) {
            Some(found @ Truncation::NoEndMarker) if !has_store => {
                let why = format!(
                    "{name} {found}; this host has no stored site to start from. Replace the file with a whole copy; {}",
                    found.help()
                );
                return Self::refused(&why, has_store);
            }
            // Without a store, an empty file is normal for a new host.
            Some(found) if found == Truncation::NoEndMarker || found.is_empty() && has_store => {
                let why = cluster::api::truncated(&name, &found, Tolerance::OneObject);
                return Self::refused(&why, has_store);
            }
            found
                if has_store
                    && revision.is_none()
                    && (found.is_some() || may_be_truncated(store, &text)) =>
            {
                // The file may be truncated. Only the cluster's store shows what loading it would delete, so start
                // empty and leave the decision to the cluster agent.
                let fingerprint = Some(fingerprint);
                return Ok(Self { fingerprint, ..Self::none(FileState::Edited, has_store) });
            }
            _ => {}
        }
        let topology = match site::parse(&name, &text) {
            Ok(topology) => topology,
            Err(errors) => return Self::refused(&errors, has_store),
        };
        if is_last_copy {
            store.remember(&text);
        } else if !has_store {
            // The file becomes the first revision.
            let way = if revision.is_some() { Way::Restore } else { way_of_first_file(&text) };
            gate::check(way, &Topology::default(), &topology)
                .map_err(|why| FatalError::new(Exit::Invalid, &format!("{name}: {why}")))?;
        } else if revision.is_none()
            && gate::check(Way::FirstFile, &Topology::default(), &topology).is_err()
        {
            // Only the store shows whether the edit is at fault, and the file must not run until then.
            let fingerprint = Some(fingerprint);
            return Ok(Self { fingerprint, ..Self::none(FileState::Edited, has_store) });
        }
        let (fingerprint, file) = (Some(fingerprint), FileState::InForce);
        let copy = revision.and(fingerprint);
        Ok(Self { topology, fingerprint, copy, revision, file, has_store })
    }

    /// Runs `build` on the site. If a valid site cannot run on this host, that is reported as an error in `file`,
    /// unless the file matches a stored revision. In that case the host starts empty, and later runs as much of the
    /// stored revision as fits.
    ///
    /// # Errors
    /// The site cannot run on this host, and there is no store.
    pub fn build<T>(
        &mut self,
        file: &str,
        build: impl Fn(&Topology) -> Result<T, Failure>,
    ) -> Result<T, FatalError> {
        build(&self.topology).or_else(|why| {
            let empty = if self.has_store && self.copy.is_some() {
                Self::none(FileState::InForce, true)
            } else {
                Self::refused(&format!("{file}: {why}"), self.has_store)?
            };
            *self = Self { copy: self.copy, ..empty };
            build(&self.topology).map_err(|why| FatalError::new(Exit::Invalid, &why))
        })
    }

    /// Handles an unusable site file: starts empty if a store holds the site, and fails otherwise.
    fn refused(why: &impl ToString, has_store: bool) -> Result<Self, FatalError> {
        if !has_store {
            return Err(FatalError::new(Exit::Invalid, why));
        }
        let why = why.to_string();
        tracing::error!(
            why,
            "the site file cannot be used and stays as it is: starting from the cluster's store"
        );
        Ok(Self::none(FileState::Refused(why), has_store))
    }

    fn none(file: FileState, has_store: bool) -> Self {
        let topology = Topology::default();
        Self { topology, fingerprint: None, copy: None, revision: None, file, has_store }
    }
}

/// Whether `text` may be a truncated copy of the site file's previous content.
fn may_be_truncated(store: &SiteStore, text: &str) -> bool {
    let is_prefix = || store.document_before(text).is_some_and(|last| last.starts_with(text));
    !truncation::ends_with_marker(text) && (heading_of(text).is_some() || is_prefix())
}
