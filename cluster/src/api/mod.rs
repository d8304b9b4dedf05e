//! The API: `GatewayConfig` and `GatewayCluster` over gRPC and as REST with JSON, plus health and reflection. Served on
//! the local socket, and with TLS on a remote address.
//!
//! ```text
//!   gRPC --------------+
//!                      +--> ConfigService, ClusterService --> Backend (Cluster), LocalHost
//!   REST and JSON -----+
//! ```
//!
//! This module decides no rule of the site: it turns a document or a resource into edits, and the state machine accepts
//! or refuses them. Reads use the state that this member has applied, which may lag behind the leader, but a client
//! reads its own writes from the member that it wrote through. A write is refused locally only after a linearizable
//! read, so stale state causes no refusal and a refused write does not burden the log. A member that does not know the
//! site refuses both (`known_site`).
//!
//! This module must not depend on workers, frames or how commands are ordered.

mod admin;
mod authority;
mod backend;
mod caller;
mod conditions;
mod config;
mod credentials;
mod failures;
mod front;
mod health;
mod known_site;
mod page;
mod readiness;
mod relay;
mod rest;
mod server;
mod survey;
mod tokens;
mod verdicts;
mod web;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use bridge_model::preflight::gate;
use bridge_model::preflight::lint::Lint;
use bridge_model::replicated::Replicated;
use bridge_model::topology::{LinkKey, ObjectRef, Topology};
use bridge_model::types::{Name, Revision};
use failover::readiness::HostLinks;
use proto::failure::Failure;
use proto::limits::FINGERPRINT_HEADER;
use proto::v1;
use tonic::metadata::MetadataMap;

pub use admin::ClusterService;
pub use authority::AuthorityFilter;
pub use backend::Backend;
pub(crate) use conditions::condition;
pub use config::{
    Admitted, ConfigService, Replacing, StreamPermit, objected, read_whole, truncated,
};
pub use failures::{not_found, site as site_mistakes, stale_site_file};
pub use health::{MemberRefusal, health};
pub use page::page;
pub use relay::{ReadTarget, Relay};
pub use server::{Api, ApiServer, Listener};
pub use verdicts::site_verdict;

/// Returns a digest of a request, which distinguishes a retry from a different request with the same ID. Members of
/// other versions compare it, so it must depend only on the bytes.
pub fn digest(bytes: &[u8]) -> u64 {
    use sha2::Digest as _;
    let bytes: [u8; 32] = sha2::Sha256::digest(bytes).into();
    bytes.iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

/// Returns the [`digest`] of a request's fingerprint, if it has one. It takes the place of the request's own digest.
pub fn fingerprint(metadata: &MetadataMap) -> Option<u64> {
    metadata.get(FINGERPRINT_HEADER).map(|text| digest(text.as_bytes()))
}

/// The interface through which the API services use the host that they run on.
#[tonic::async_trait]
pub trait LocalHost: std::fmt::Debug + Send + Sync + 'static {
    /// Checks that this host can run `site`, and returns the compiler's notes. Called with the resulting site before a
    /// change is proposed.
    ///
    /// `overwrites` is false when the change is merged into the current site. An edited site file that has not been
    /// loaded then causes a refusal (`SITE_FILE_CHANGED`).
    async fn check(&self, site: Arc<Topology>, overwrites: bool) -> Result<Vec<String>, Failure>;

    /// Like [`Self::check`], for a change of only the author's own objects. An edit of the site file cannot concern
    /// those, so it causes no refusal.
    async fn check_owned(&self, site: Arc<Topology>) -> Result<Vec<String>, Failure> {
        self.check(site, true).await
    }

    /// Checks that this host can run `site`, on behalf of the member that received the change. Returns only the notes
    /// that the change causes and that no other host could know.
    async fn check_for_member(&self, site: Arc<Topology>) -> Result<Vec<String>, Failure> {
        self.check_owned(site).await
    }

    /// Checks that this host can run the site of a snapshot. A backup is exempt from checks that were introduced after
    /// it was taken.
    async fn check_restored(&self, site: Arc<Topology>) -> Result<(), Failure> {
        self.check(site, true).await.map(drop)
    }

    /// Returns the findings about a site before and after a change. A host that keeps findings answers faster.
    fn lints(&self, before: &Topology, after: &Topology) -> [Arc<Lint>; 2] {
        gate::lints(before, after)
    }

    /// Offers the source text of `site`. If that site takes effect, the text becomes the site file, including its
    /// comments.
    fn offer_text(&self, site: &Topology, text: String);

    /// Reports that `site` results from loading this text of the site file. If that site takes effect, the text no
    /// longer counts as an edit.
    fn offer_loaded_file(&self, _site: &Topology, _text: String) {}

    /// Waits until all workers of this host run `revision` or a newer one. Returns false if `limit` expires first.
    async fn programmed(&self, revision: Revision, limit: Duration) -> bool;

    /// Reads and parses the site file, and returns its objects without an owner, and its text. Refuses a file that
    /// looks accidentally damaged and would destroy part of the `current` site.
    async fn site_file(&self, current: Arc<Replicated>) -> Result<(Topology, String), Failure>;

    /// Reports that the site file was readable, but its site was refused.
    fn site_file_refused(&self, _why: &Failure) {}

    /// Returns the earlier document of which `text` could be a truncated copy. May block on the disk.
    fn document_before(&self, _text: &str) -> Option<String> {
        None
    }

    /// Returns a note for the author of a change about the site file, which is replaced by `text` or, if that is
    /// `None`, by an export.
    async fn site_file_note(&self, _text: Option<&str>) -> Option<String> {
        None
    }

    /// Returns the revision from which this text of the site file was edited, if known. Loading an edit must not undo
    /// later changes by others.
    fn site_file_revision(&self, _text: &str) -> Option<Revision> {
        None
    }

    /// The revision that all workers of this host run.
    fn applied(&self) -> Revision;

    /// The site that this host runs. A witness runs none.
    fn running(&self) -> Option<(Revision, Arc<Topology>)> {
        None
    }

    /// The conditions of this host and of the site's objects on it, most severe first.
    fn conditions(&self) -> Vec<v1::Condition>;

    /// Returns the conditions of these objects, each listed individually instead of summarised as a count. The result
    /// may include other conditions too.
    fn conditions_of(&self, _objects: &[ObjectRef]) -> Vec<v1::Condition> {
        self.conditions()
    }

    /// Returns the state of these VLAN links in this host's running tables. A witness runs none.
    fn examine_links(&self, _links: &[LinkKey]) -> HostLinks {
        HostLinks::default()
    }

    /// Returns this host's working interfaces and its numbers of MACs. A witness has neither.
    fn activity(&self) -> Option<v1::HostActivity> {
        None
    }

    /// Returns the effective MTU of `bridge`, if it uses tunnels on this host.
    fn effective_mtu(&self, bridge: &Name) -> Option<u32>;
}

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
