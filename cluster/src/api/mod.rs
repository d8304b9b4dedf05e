//! The API: `GatewayConfig` and `GatewayCluster` over gRPC, the same as REST and JSON, health and
//! reflection; on the local socket, and with TLS on a remote address.
//!
//! ```text
//!   gRPC --------------+
//!                      +--> ConfigService, ClusterService --> Backend (Cluster), LocalHost
//!   REST and JSON -----+
//! ```
//!
//! No rule of the site is decided here: a document or a resource becomes edits, the state machine says
//! what becomes of them. Reads answer from the state that this member has applied, which may lag behind
//! the leader; whoever writes through a member reads what it wrote from that member. Before a write is
//! refused, the state is read with everything that was acknowledged before: an old state refuses
//! nothing, and a refused write does not burden the log.
//!
//! It must not know workers, frames or how commands are ordered.

mod admin;
mod authority;
mod backend;
mod caller;
mod config;
mod credentials;
mod failures;
mod health;
mod page;
mod relay;
mod rest;
mod server;
mod vlan_faults;
mod web;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use bridge_model::topology::{ObjectRef, Topology};
use bridge_model::types::{Name, Revision};
use proto::failure::Failure;
use proto::v1;

pub use admin::ClusterService;
pub use authority::AuthorityFilter;
pub use backend::Backend;
pub use config::{ConfigService, StreamPermit, exceeded, read_whole, truncated};
pub use failures::{not_found, site as site_mistakes};
pub use health::{MemberRefusal, health};
pub use page::page;
pub use relay::{Reading, Relay};
pub use server::{Api, ApiServer, Listener};
pub use vlan_faults::{VlanFault, still_waiting};

/// A digest of a request, to tell a repetition from another request with the same id. Members of other
/// versions compare it, so it depends on nothing but the octets.
pub fn digest(octets: &[u8]) -> u64 {
    use sha2::Digest as _;
    let octets: [u8; 32] = sha2::Sha256::digest(octets).into();
    octets.iter().take(8).fold(0, |sum, octet| sum << 8 | u64::from(*octet))
}

/// What the services ask of the host that they run on.
#[tonic::async_trait]
pub trait LocalHost: std::fmt::Debug + Send + Sync + 'static {
    /// Whether this host can run a site; the compiler's notes. Called before a change is proposed, with
    /// the site as it would be.
    ///
    /// `overwrites` is false when the site is only laid over; then an edited site file that nobody has loaded is a
    /// reason to refuse (`SITE_FILE_CHANGED`).
    async fn check(&self, site: Arc<Topology>, overwrites: bool) -> Result<Vec<String>, Failure>;

    /// Whether this host can run the site of a snapshot as it is now. A backup is not held to checks that came later.
    async fn check_restored(&self, site: Arc<Topology>) -> Result<(), Failure> {
        self.check(site, true).await.map(drop)
    }

    /// The text that a site was written as: it becomes the site file, with its comments, if the site in
    /// force turns out to be this one.
    fn offer_text(&self, site: &Topology, text: String);

    /// Waits until all workers of this host run `revision` or a newer one; false when `limit` is over.
    async fn programmed(&self, revision: Revision, limit: Duration) -> bool;

    /// The site file, read and parsed now, and its text. It is refused if it looks like an accident that
    /// would destroy part of `current`.
    async fn site_file(&self, current: Arc<Topology>) -> Result<(Topology, String), Failure>;

    /// The site file could be read, but its site was refused.
    fn site_file_refused(&self, _why: &Failure) {}

    /// The document that `text` could be a cut-off copy of. May block on the disk.
    fn document_before(&self, _text: &str) -> Option<String> {
        None
    }

    /// What the author of a change should know about the site file, which becomes `text` or, without one,
    /// an export.
    async fn site_file_note(&self, _text: Option<&str>) -> Option<String> {
        None
    }

    /// The revision that this text of the site file began with, if that is known: loading an edit must not undo
    /// what others have changed since.
    fn site_file_revision(&self, _text: &str) -> Option<Revision> {
        None
    }

    /// The revision that all workers of this host run.
    fn applied(&self) -> Revision;

    /// What is wrong with objects of the site on this host, and with the host, worst first.
    fn conditions(&self) -> Vec<v1::Condition>;

    /// At least the conditions of these objects, with none of them folded into a count.
    fn conditions_of(&self, _objects: &[ObjectRef]) -> Vec<v1::Condition> {
        self.conditions()
    }

    /// The effective MTU of each bridge that uses tunnels here.
    fn effective_mtu(&self, bridge: &Name) -> Option<u32>;
}

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
