//! The files of the CAs, of which there are two of each kind during a rotation.
//!
//! ```text
//!   peer-ca.pem         every trusted CA; the first one issues
//!   peer-ca.key         the key of the established CA: the only one, or the old one during a rotation
//!   peer-ca.<id>.key    the key of a CA that a rotation introduces, until the old one is retired
//! ```
//!
//! Every step of a rotation is a single rename, and between any two steps the key of the first certificate is present.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use bridge_model::replicated::{CaId, CaState, RotationPhase};
use rustls_pki_types::CertificateDer;

use super::{FileError, KeyDirectory, read_certificates, read_key};
use crate::hexadecimal;
use crate::identity::ca_id;
use crate::pki::{self, Ca, PrivateKey, Root};

impl KeyDirectory {
    /// The trusted CAs, the issuing one first; empty if there is no file.
    ///
    /// # Errors
    /// The file cannot be used.
    pub fn trusted(&self, root: Root) -> Result<Vec<CertificateDer<'static>>, FileError> {
        let path = self.ca_path(root);
        if path.exists() { read_certificates(&path) } else { Ok(Vec::new()) }
    }

    /// Replaces the trusted CAs.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save_trusted(
        &self,
        root: Root,
        trusted: &[CertificateDer<'_>],
    ) -> Result<(), FileError> {
        self.save_public(&self.ca_path(root), &pki::bundle_pem(trusted))
    }

    /// Loads the issuing CA with its key. Returns `None` if this host does not have the key.
    ///
    /// # Errors
    /// The files are unusable, or the member and client CAs are the same.
    pub fn load_ca(&self, root: Root) -> Result<Option<Ca>, FileError> {
        let Some(certificate) = self.load_ca_certificate(root)? else { return Ok(None) };
        let Some(key) = self.key_for(root, &certificate)? else { return Ok(None) };
        self.check_distinct()?;
        let path = self.ca_key_path(root);
        Ca::from_parts(root, certificate, key).map(Some).map_err(FileError::content(&path))
    }

    /// Loads the CA with this certificate, trusted or not. Returns `None` if this host does not have its key.
    ///
    /// # Errors
    /// A key file cannot be used.
    pub fn ca_for(&self, root: Root, certificate: &[u8]) -> Result<Option<Ca>, FileError> {
        let key = self.key_for(root, certificate)?;
        Ok(key.and_then(|key| Ca::from_parts(root, certificate.to_vec().into(), key).ok()))
    }

    /// Loads the CA that all members trust, which is the old one until a rotation retires it. Returns `None` without
    /// its key.
    ///
    /// # Errors
    /// A file cannot be used.
    pub fn established_ca(&self, root: Root) -> Result<Option<Ca>, FileError> {
        match self.established(root)? {
            Some(certificate) => self.ca_for(root, &certificate),
            None => self.load_ca(root),
        }
    }

    /// Saves the key of a CA that a rotation introduces, without making the CA trusted.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save_next_key(&self, ca: &Ca) -> Result<(), FileError> {
        let path = self.next_key_path(ca.root(), ca_id(ca.certificate()));
        self.save_secret(&path, &ca.key().pem())
    }

    /// Deletes the key of a CA that a rotation introduced, if it exists.
    ///
    /// # Errors
    /// The file cannot be deleted.
    pub fn remove_next_key(&self, root: Root, id: CaId) -> Result<(), FileError> {
        let path = self.next_key_path(root, id);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(FileError::io("remove", &path)(error))
            }
            _ => Ok(()),
        }
    }

    /// Updates the files of one CA to the state that the cluster has agreed on. Safe to repeat after a crash.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn follow(&self, root: Root, agreed: &CaState) -> Result<(), FileError> {
        let present = self.trusted(root)?;
        let wanted = wanted(root, &present, agreed);
        let Some(issuing) = wanted.first() else { return Ok(()) };
        if wanted != present {
            self.save_trusted(root, &wanted)?;
        }
        let next = self.next_key_path(root, ca_id(issuing));
        if next.exists() && self.established(root)?.is_none() {
            let renamed = fs::rename(&next, self.ca_key_path(root));
            let synced = renamed.and_then(|()| File::open(&self.path)?.sync_all());
            synced.map_err(FileError::io("move", &next))?;
        }
        agreed.retired.iter().try_for_each(|id| self.remove_next_key(root, *id))
    }

    /// The trusted certificate that `<root>-ca.key` belongs to.
    fn established(&self, root: Root) -> Result<Option<CertificateDer<'static>>, FileError> {
        let path = self.ca_key_path(root);
        if !path.exists() {
            return Ok(None);
        }
        let key = read_key(&path)?;
        Ok(self.trusted(root)?.into_iter().find(|certificate| key.matches(certificate)))
    }

    fn key_for(&self, root: Root, certificate: &[u8]) -> Result<Option<PrivateKey>, FileError> {
        // Try the new CA's key file first, because a rotation may rename it to the established key's path at any
        // moment.
        for path in [self.next_key_path(root, ca_id(certificate)), self.ca_key_path(root)] {
            match read_key(&path) {
                Err(FileError::Io { error, .. }) if error.kind() == io::ErrorKind::NotFound => {}
                read => return read.map(Some),
            }
        }
        Ok(None)
    }

    fn next_key_path(&self, root: Root, id: CaId) -> PathBuf {
        self.path.join(format!("{root}-ca.{}.key", hexadecimal(&id.0[..8])))
    }
}

/// Returns the CAs to trust, the issuing one first. CAs that the operator has added are kept.
fn wanted(
    root: Root,
    present: &[CertificateDer<'static>],
    agreed: &CaState,
) -> Vec<CertificateDer<'static>> {
    let mut wanted = present.to_vec();
    wanted.retain(|certificate| !agreed.retired.contains(&ca_id(certificate)));
    if let Some(rotation) = &agreed.rotation {
        let new = CertificateDer::from(root.replacement(rotation).certificate.clone());
        if rotation.phase > RotationPhase::Trust {
            wanted.retain(|certificate| *certificate != new);
            wanted.insert(0, new);
        } else if !wanted.contains(&new) {
            wanted.push(new);
        }
    }
    wanted
}
