//! The keys and certificates of a member, as they are in use.

use std::path::Path;
use std::sync::Arc;

use bridge_model::replicated::{ClusterId, NodeId};
use bridge_model::right::PulseKey;
use proto::failure::{BadField, Failure};
use proto::v1::ErrorReason;
use rustls_pki_types::CertificateDer;
use sha2::{Digest as _, Sha256};

use super::StartError;
use super::layout::KeysLock;
use crate::node::Wall;
use crate::security::expiry::Renewal;
use crate::security::files::{FileError, KeyDirectory};
use crate::security::identity::{Certified, MemberIdentity};
use crate::security::pki::{self, Authority, PkiError, PrivateKey, Root};
use crate::security::reload::Material;
use crate::transport::Transport;
use crate::transport::client::GrpcTransport;

/// Keys and certificates.
pub(super) struct Trust {
    files: KeyDirectory,
    material: Arc<Material>,
    own: Certified<MemberIdentity>,
    peer_ca: CertificateDer<'static>,
    client_ca: CertificateDer<'static>,
    renewal: Renewal,
    wall: Wall,
}

impl std::fmt::Debug for Trust {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trust").field("own", &self.own.identity).finish_non_exhaustive()
    }
}

impl Trust {
    /// Of a directory; `None`: this host has none yet.
    pub(super) fn load(directory: &Path, wall: &Wall) -> Result<Option<Self>, StartError> {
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
        let authority = |root| {
            let found = files.load_authority_certificate(root).map_err(|error| unusable(&error))?;
            found.ok_or_else(|| {
                unusable(&format!("{} is missing", files.authority_path(root).display()))
            })
        };
        let (peer_ca, client_ca) = (authority(Root::Peer)?, authority(Root::Client)?);
        let holds_key = matches!(files.load_authority(Root::Peer), Ok(Some(_)));
        let renewal = if holds_key { Renewal::Itself } else { Renewal::ByOthers };
        Ok(Some(Self { files, material, own, peer_ca, client_ca, renewal, wall: wall.clone() }))
    }

    /// Whose keys they are.
    pub(super) fn identity(&self) -> MemberIdentity {
        self.own.identity
    }

    /// SHA-256 of this member's public key.
    pub(super) fn key(&self) -> [u8; 32] {
        self.own.key
    }

    pub(super) fn material(&self) -> &Arc<Material> {
        &self.material
    }

    pub(super) fn renewal(&self) -> Renewal {
        self.renewal
    }

    /// The certificate of an authority.
    pub(super) fn certificate(&self, root: Root) -> &CertificateDer<'static> {
        match root {
            Root::Peer => &self.peer_ca,
            Root::Client => &self.client_ca,
        }
    }

    /// An authority with its key; `None`: this host does not hold it.
    pub(super) fn authority(&self, root: Root) -> Result<Option<Authority>, Failure> {
        self.files.load_authority(root).map_err(|error| of_files(&error))
    }

    /// The key of the pulses: everyone that may guard or forward by a lease holds the authority of the
    /// members, and nobody else. `None`: this host does not.
    pub(super) fn pulse_key(&self) -> Option<PulseKey> {
        let authority = self.authority(Root::Peer).ok().flatten()?;
        let digest =
            Sha256::new().chain_update(b"sluice pulse 1").chain_update(authority.key().pkcs8());
        Some(PulseKey::new(digest.finalize().into()))
    }

    /// The way to other members.
    pub(super) fn transport(&self) -> Arc<dyn Transport> {
        Arc::new(GrpcTransport::new(self.material.clone(), self.own.identity.cluster))
    }

    /// Whether the certificate of this member should be renewed by now.
    pub(super) fn renewal_due(&self) -> bool {
        let certificate = self.material.certificate();
        certificate.is_some_and(|own| pki::renewal_due(&own, (self.wall)()).unwrap_or(false))
    }

    /// A signing request for the key that this member has.
    pub(super) fn signing_request(&self) -> Result<Vec<u8>, Failure> {
        let key = self.files.member_key().map_err(|error| of_files(&error))?;
        key.signing_request().map_err(|error| internal(&error))
    }

    /// Takes a renewed certificate into use: connections that are made from now on have it.
    pub(super) fn renew(&self, keys: &KeysLock, certificate: Vec<u8>) -> Result<(), Failure> {
        let foreign = |why: &str| {
            Failure::new(ErrorReason::Internal, format!("the renewed certificate is {why}"))
        };
        let certified = MemberIdentity::from_certificate(&certificate)
            .map_err(|error| foreign(&format!("not one of a member: {error}")))?;
        if certified.identity != self.own.identity || certified.key != self.own.key {
            return Err(foreign("for somebody else, or for another key"));
        }
        // The host may have joined another cluster since it asked.
        if !keys.files.member_key().map_err(|error| of_files(&error))?.matches(&certificate) {
            return Err(foreign("for a key that this host no longer has"));
        }
        let saved = keys.files.save_member(&certificate.into(), &self.peer_ca);
        saved.map_err(|error| of_files(&error))?;
        self.material.reload();
        Ok(())
    }

    /// A certificate for a member that asks for it.
    pub(super) fn sign(
        &self,
        authority: &Authority,
        request: &[u8],
        cluster: ClusterId,
        node: NodeId,
    ) -> Result<Vec<u8>, Failure> {
        let identity = MemberIdentity { cluster, node };
        let certificate = authority.issue_member(request, identity, (self.wall)());
        certificate.map(|der| der.to_vec()).map_err(|error| of_request(&error))
    }
}

/// Makes the authorities of a cluster and the certificate of its first member. What an interrupted
/// attempt left is used again; the certificate of the member, by which a directory counts as complete,
/// comes last.
pub(super) fn found(keys: &KeysLock, identity: MemberIdentity, wall: &Wall) -> Result<(), Failure> {
    let files = &keys.files;
    if files.is_initialised() {
        return Ok(());
    }
    let now = wall();
    let authority = |root| -> Result<Authority, Failure> {
        if let Some(authority) = files.load_authority(root).map_err(|error| of_files(&error))? {
            return Ok(authority);
        }
        let authority =
            Authority::generate(root, identity.cluster, now).map_err(|error| internal(&error))?;
        files.save_authority(&authority).map_err(|error| of_files(&error))?;
        Ok(authority)
    };
    let peers = authority(Root::Peer)?;
    authority(Root::Client)?;
    let key = files.member_key().map_err(|error| of_files(&error))?;
    let request = key.signing_request().map_err(|error| internal(&error))?;
    let certificate =
        peers.issue_member(&request, identity, now).map_err(|error| internal(&error))?;
    files.save_member(&certificate, peers.certificate()).map_err(|error| of_files(&error))
}

/// What a host that joins was given.
pub(super) struct Given {
    pub(super) certificate: CertificateDer<'static>,
    pub(super) peer_ca: CertificateDer<'static>,
    pub(super) client_ca: CertificateDer<'static>,
    /// PKCS #8, of both authorities; empty: this host cannot admit others.
    pub(super) keys: (Vec<u8>, Vec<u8>),
}

/// Keeps what a host that joins was given, in a directory that is not in force yet.
pub(super) fn keep(directory: &Path, given: &Given) -> Result<(), Failure> {
    let files = KeyDirectory::new(directory);
    let parts = [
        (Root::Peer, &given.peer_ca, &given.keys.0),
        (Root::Client, &given.client_ca, &given.keys.1),
    ];
    for (root, certificate, key) in parts {
        files.save_authority_certificate(root, certificate).map_err(|error| of_files(&error))?;
        if key.is_empty() {
            continue;
        }
        let authority = PrivateKey::from_pkcs8(key)
            .and_then(|key| Authority::from_parts(root, certificate.clone(), key))
            .map_err(|error| internal(&error))?;
        files.save_authority(&authority).map_err(|error| of_files(&error))?;
    }
    let key = files.member_key().map_err(|error| of_files(&error))?;
    if !key.matches(&given.certificate) {
        let message = "the certificate that this host was given is for another key: join again";
        return Err(Failure::new(ErrorReason::Internal, message));
    }
    files.save_member(&given.certificate, &given.peer_ca).map_err(|error| of_files(&error))?;
    files.check_distinct().map_err(|error| of_files(&error))
}

fn of_files(error: &FileError) -> Failure {
    Failure::new(ErrorReason::StorageFailed, error.to_string())
}

fn of_request(error: &PkiError) -> Failure {
    match error {
        PkiError::RequestTooLong(_) | PkiError::BadRequest(_) => {
            BadField { field: "csr".to_owned(), description: error.to_string() }.into()
        }
        _ => internal(error),
    }
}

fn internal(error: &PkiError) -> Failure {
    Failure::new(ErrorReason::Internal, format!("cannot make a certificate: {error}"))
}
