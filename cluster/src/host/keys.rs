//! The keys and certificates that a member has in use.

use std::path::Path;
use std::sync::Arc;

use bridge_model::key::ClusterKey;
use bridge_model::replicated::{ClusterId, MemberRole, NodeId};
use cluster_raft::node::Wall;
use cluster_raft::transport::Transport;
use cluster_security::expiry::Renewal;
use cluster_security::files::{self, FileError, KeyDirectory};
use cluster_security::identity::{Certified, MemberIdentity};
use cluster_security::pki::{self, Ca, PkiError, PrivateKey, Root};
use cluster_security::reload::Material;
use parking_lot::{Mutex, MutexGuard};
use proto::cluster::{FurtherCa, JoinResponse};
use proto::failure::{BadField, Failure};
use proto::v1::ErrorReason;
use rustls_pki_types::CertificateDer;
use sha2::{Digest as _, Sha256};

use super::StartError;
use super::directory::KeysLock;
use super::failures::not_initialised;
use crate::transport::addresses::AddressBook;
use crate::transport::client::GrpcTransport;

/// The key that authenticates heartbeats and loop probes. It is derived from the member CA's key, which only members
/// that may hold a lease or be an arbiter have.
#[derive(Clone, Debug)]
pub struct HeartbeatKey {
    /// The cluster that the key belongs to.
    pub cluster: ClusterId,
    /// An identifier that changes whenever `key` does.
    pub id: [u8; 32],
    /// Signs with the key derived from the issuing CA. During a rotation it also accepts the other CA's key.
    pub key: ClusterKey,
}

/// A member's loaded keys, certificates and trusted CAs.
pub(crate) struct Trust {
    files: KeyDirectory,
    material: Arc<Material>,
    own: Certified<MemberIdentity>,
    client_cas: Mutex<Vec<CertificateDer<'static>>>,
    /// Loaded on first use, and reloaded by a CA rotation.
    heartbeat_key: Mutex<Option<HeartbeatKey>>,
    renewal: Renewal,
    wall: Wall,
    book: AddressBook,
    relays: GrpcTransport,
}

impl std::fmt::Debug for Trust {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trust").field("own", &self.own.identity).finish_non_exhaustive()
    }
}

impl Trust {
    /// Loads the keys from `directory`. Returns `None` if this host has none yet.
    pub(crate) fn load(
        directory: &Path,
        wall: &Wall,
        book: AddressBook,
    ) -> Result<Option<Self>, StartError> {
        let files = KeyDirectory::new(directory);
        if !files.is_initialised() {
            return Ok(None);
        }
        let unusable = |error: &dyn std::fmt::Display| StartError::Keys(error.to_string());
        files.check_distinct().map_err(|error| unusable(&error))?;
        let material = Material::load(files.member_paths()).map_err(|error| unusable(&error))?;
        let certificate = material
            .certificate()
            .ok_or_else(|| unusable(&"the certificate of this member is empty"))?;
        let own = MemberIdentity::from_certificate(&certificate)
            .map_err(|error| unusable(&format!("the certificate of this member: {error}")))?;
        let client_cas = files::read_certificates(&files.ca_path(Root::Client));
        let client_cas = Mutex::new(client_cas.map_err(|error| unusable(&error))?);
        let heartbeat_key = Mutex::default();
        let holds_key = matches!(files.load_ca(Root::Peer), Ok(Some(_)));
        let renewal = if holds_key { Renewal::Itself } else { Renewal::ByOthers };
        Ok(Some(Self {
            relays: GrpcTransport::new(Arc::clone(&material), own.identity, book.clone()),
            book,
            files,
            material,
            own,
            client_cas,
            heartbeat_key,
            renewal,
            wall: wall.clone(),
        }))
    }

    /// The member identity in this host's certificate.
    pub(crate) fn identity(&self) -> MemberIdentity {
        self.own.identity
    }

    /// SHA-256 of this member's public key.
    pub(crate) fn key(&self) -> [u8; 32] {
        self.own.key
    }

    pub(crate) fn material(&self) -> &Arc<Material> {
        &self.material
    }

    pub(crate) fn renewal(&self) -> Renewal {
        self.renewal
    }

    /// The trusted CAs, the issuing one first.
    pub(crate) fn trusted(&self, root: Root) -> Vec<CertificateDer<'static>> {
        match root {
            Root::Peer => self.material.cas(),
            Root::Client => self.client_cas.lock().clone(),
        }
    }

    /// The CAs that API clients should trust, as PEM: the cluster's, not those that the operator has added.
    pub(crate) fn client_bundle(&self) -> String {
        let mut trusted = self.trusted(Root::Client);
        let issuing = trusted.first().cloned();
        trusted.retain(|ca| Some(ca) == issuing.as_ref() || Root::Client.has_generated(ca));
        pki::bundle_pem(&trusted)
    }

    /// Reloads the files that a rotation has written. Calls `rekey` with the heartbeat key, if there is one.
    pub(crate) fn reload(&self, rekey: impl FnOnce(&ClusterKey)) -> Result<(), Failure> {
        self.material.reload()?;
        *self.client_cas.lock() = self.files.trusted(Root::Client)?;
        let mut current = self.heartbeat_key.lock();
        *current = self.read_heartbeat_key()?;
        if let Some(current) = &*current {
            rekey(&current.key);
        }
        Ok(())
    }

    /// Loads a CA with its key. Returns `None` if this host does not hold the key.
    pub(crate) fn ca(&self, root: Root) -> Result<Option<Ca>, Failure> {
        Ok(self.files.load_ca(root)?)
    }

    /// Returns the heartbeat key, or `None` if this host cannot derive it. A rotation cannot change it while the lock
    /// is held.
    pub(crate) fn heartbeat_key(&self) -> MutexGuard<'_, Option<HeartbeatKey>> {
        let mut current = self.heartbeat_key.lock();
        if current.is_none() {
            *current = self.read_heartbeat_key().ok().flatten();
        }
        current
    }

    fn read_heartbeat_key(&self) -> Result<Option<HeartbeatKey>, FileError> {
        let (mut id, mut keys) = (Sha256::new(), Vec::new());
        for certificate in self.files.trusted(Root::Peer)? {
            if let Some(ca) = self.files.ca_for(Root::Peer, &certificate)? {
                id.update(&certificate);
                let secret =
                    Sha256::new().chain_update(b"sluice pulse 1").chain_update(ca.key().pkcs8());
                keys.push(ClusterKey::new(secret.finalize().into()));
            }
        }
        let (cluster, id) = (self.own.identity.cluster, id.finalize().into());
        let key = keys.into_iter().reduce(ClusterKey::also_accepting);
        Ok(key.map(|key| HeartbeatKey { cluster, id, key }))
    }

    /// Creates a transport to other members.
    pub(crate) fn transport(&self) -> Arc<dyn Transport> {
        Arc::new(GrpcTransport::new(self.material.clone(), self.own.identity, self.book.clone()))
    }

    /// The transport for relayed reads, which shares no connection with Raft or gossip.
    pub(crate) fn relays(&self) -> &GrpcTransport {
        &self.relays
    }

    /// Whether the certificate of this member should be renewed by now.
    pub(crate) fn renewal_due(&self) -> bool {
        let certificate = self.material.certificate();
        certificate.is_some_and(|own| pki::renewal_due(&own, (self.wall)()).unwrap_or(false))
    }

    /// Creates a signing request for this member's key.
    pub(crate) fn signing_request(&self) -> Result<Vec<u8>, Failure> {
        let key = self.files.member_key()?;
        Ok(key.signing_request()?)
    }

    /// Validates and installs a renewed certificate. New connections use it.
    pub(crate) fn renew(&self, keys: &KeysLock, certificate: Vec<u8>) -> Result<(), Failure> {
        let invalid = |why: &str| {
            Failure::new(ErrorReason::Internal, format!("the renewed certificate is {why}"))
        };
        let certified = MemberIdentity::from_certificate(&certificate)
            .map_err(|error| invalid(&format!("not a member certificate: {error}")))?;
        if certified.identity != self.own.identity || certified.key != self.own.key {
            return Err(invalid("for another member, or for another key"));
        }
        // The host may have joined another cluster since it requested the certificate.
        if !keys.files.member_key()?.matches(&certificate) {
            return Err(invalid("for a key that this host no longer has"));
        }
        let trusted = keys.files.trusted(Root::Peer)?;
        let issuer = trusted.iter().find(|ca| pki::names_issuer(&certificate, ca));
        let issuer =
            issuer.ok_or_else(|| invalid("from a CA that this host does not trust yet"))?;
        // Refuse a certificate from the old CA once this member has one from the new CA. During a rotation, the issuing
        // member may be a phase behind.
        let moved = self.material.certificate().zip(trusted.first());
        if moved.is_some_and(|(own, issuing)| pki::names_issuer(&own, issuing) && issuer != issuing)
        {
            return Err(invalid("from another CA than the issuing one"));
        }
        keys.files.save_member(&certificate.into(), issuer)?;
        self.material.reload()
    }

    /// Issues a member certificate for a signing request.
    pub(crate) fn sign(
        &self,
        ca: &Ca,
        request: &[u8],
        cluster: ClusterId,
        node: NodeId,
    ) -> Result<Vec<u8>, Failure> {
        let identity = MemberIdentity { cluster, node };
        let certificate = ca.issue_member(request, identity, (self.wall)());
        certificate.map(|der| der.to_vec()).map_err(csr_failure)
    }
}

/// Creates the CAs of a cluster and the certificate of its first member. Reuses files from an interrupted attempt. The
/// member certificate is written last, because it marks the directory as complete.
pub(crate) fn bootstrap(
    keys: &KeysLock,
    identity: MemberIdentity,
    wall: &Wall,
) -> Result<(), Failure> {
    let files = &keys.files;
    if files.is_initialised() {
        return Ok(());
    }
    let now = wall();
    let ca = |root| -> Result<Ca, Failure> {
        if let Some(ca) = files.load_ca(root)? {
            return Ok(ca);
        }
        let ca = Ca::generate(root, identity.cluster, now)?;
        files.save_ca(&ca)?;
        Ok(ca)
    };
    let peers = ca(Root::Peer)?;
    ca(Root::Client)?;
    let key = files.member_key()?;
    let request = key.signing_request()?;
    let certificate = peers.issue_member(&request, identity, now)?;
    Ok(files.save_member(&certificate, peers.certificate())?)
}

/// The CAs of one kind, as handed to a joining host.
pub(crate) struct JoinCas {
    /// The current CA. During a rotation this is the old one, and the log directs the host when to switch.
    pub(crate) established: FurtherCa,
    pub(crate) further: Vec<FurtherCa>,
}

impl JoinCas {
    /// Returns the CAs for a member with this `role`. Roles that may vote may also admit others, so they get the
    /// private keys.
    pub(crate) fn for_role(role: MemberRole, keys: &KeysLock, root: Root) -> Result<Self, Failure> {
        let mut further = keys.files.trusted(root)?;
        let held = keys.files.established_ca(root)?.map(|ca| ca.certificate().clone());
        let established = held.or_else(|| further.first().cloned()).ok_or_else(not_initialised)?;
        further.retain(|ca| *ca != established && root.has_generated(ca));
        let handed = |certificate: &CertificateDer<'_>| -> Result<FurtherCa, Failure> {
            let held = keys.files.ca_for(root, certificate)?.filter(|_| role.may_vote());
            let key = held.map_or_else(Vec::new, |held| held.key().pkcs8().to_vec());
            Ok(FurtherCa { certificate: certificate.to_vec().into(), key: key.into() })
        };
        let further = further.iter().map(handed).collect::<Result<_, _>>()?;
        Ok(Self { established: handed(&established)?, further })
    }

    fn save(&self, files: &KeyDirectory, root: Root) -> Result<(), Failure> {
        let mut trusted = Vec::new();
        for ca in [&self.established].into_iter().chain(&self.further) {
            let certificate = CertificateDer::from(ca.certificate.to_vec());
            if !ca.key.is_empty() {
                let key = PrivateKey::from_pkcs8(&ca.key)?;
                let ca = Ca::from_parts(root, certificate.clone(), key)?;
                if trusted.is_empty() {
                    files.save_ca(&ca)?;
                } else {
                    files.save_next_key(&ca)?;
                }
            }
            trusted.push(certificate);
        }
        Ok(files.save_trusted(root, &trusted)?)
    }
}

/// Saves the certificates and keys that a joining host received, in the staging directory.
pub(crate) fn save(directory: &Path, given: JoinResponse) -> Result<(), Failure> {
    let files = KeyDirectory::new(directory);
    let established = FurtherCa { certificate: given.peer_ca, key: given.peer_ca_key };
    JoinCas { established, further: given.further_peer_cas }.save(&files, Root::Peer)?;
    let established = FurtherCa { certificate: given.client_ca, key: given.client_ca_key };
    JoinCas { established, further: given.further_client_cas }.save(&files, Root::Client)?;
    let (certificate, trusted) = (given.certificate.to_vec(), files.trusted(Root::Peer)?);
    let issuer = trusted.iter().find(|ca| pki::names_issuer(&certificate, ca));
    let is_ours = files.member_key()?.matches(&certificate);
    let Some(issuer) = issuer.filter(|_| is_ours) else {
        let message = "the certificate that this host was given matches neither its key nor its CAs: join again";
        return Err(Failure::new(ErrorReason::Internal, message));
    };
    files.save_member(&certificate.into(), issuer)?;
    Ok(files.check_distinct()?)
}

fn csr_failure(error: PkiError) -> Failure {
    match error {
        PkiError::RequestTooLong(_) | PkiError::BadRequest(_) => {
            BadField { field: "csr".to_owned(), description: error.to_string() }.into()
        }
        _ => error.into(),
    }
}
