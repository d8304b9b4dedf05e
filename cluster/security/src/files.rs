//! The directory of keys and certificates, `<state>/tls`. A private key is refused unless only its owner can read it.
//! Every file is replaced atomically.
//!
//! A key is written once, before its first certificate, and a renewal replaces only the certificate. So no
//! crash can leave a pair that does not match. Callers serialise their writes.

mod cas;

use std::fs::{DirBuilder, File};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use atomic_file::Mode;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use rustls_pki_types::CertificateDer;
use zeroize::Zeroizing;

use super::pki::{self, Ca, PkiError, PrivateKey, Root};

/// Maximum size of a file that is read, in bytes.
const SIZE_LIMIT: u64 = 256 * 1024;

/// An error in reading or writing a key or certificate file.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// A file system operation failed.
    #[error("cannot {what} {path}: {error}")]
    Io {
        /// The operation that failed.
        what: &'static str,
        path: PathBuf,
        error: io::Error,
    },
    /// A private key is accessible to other users.
    #[error(
        "the private key {path} has mode {mode:04o}: others can read or change it; if it has not \
         been exposed, run `chmod 600 {path}`"
    )]
    TooOpen {
        path: PathBuf,
        /// The file's permission bits.
        mode: u32,
    },
    /// The path is not a regular file, or the file is too large.
    #[error("{path} is not a file of at most {SIZE_LIMIT} bytes")]
    NoFile { path: PathBuf },
    /// The file's content is invalid.
    #[error("{path}: {error}")]
    Content { path: PathBuf, error: PkiError },
    /// The member CA and the client CA are the same.
    #[error("{0} and {1} are the same CA: every trusted client would count as a member")]
    SameCa(PathBuf, PathBuf),
}

impl From<FileError> for Failure {
    fn from(error: FileError) -> Self {
        Self::new(ErrorReason::StorageFailed, error.to_string())
    }
}

impl FileError {
    fn io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { what, path: path.to_owned(), error }
    }

    fn content(path: &Path) -> impl FnOnce(PkiError) -> Self {
        move |error| Self::Content { path: path.to_owned(), error }
    }
}

/// The files of one TLS endpoint: its certificate, its key, and the CAs that it trusts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Paths {
    /// The certificate and its intermediates, as PEM.
    pub certificate: PathBuf,
    /// The private key, as PEM.
    pub key: PathBuf,
    /// The CAs that verify peers, as PEM.
    pub cas: PathBuf,
}

/// A host's directory of keys and certificates.
#[derive(Clone, Debug)]
pub struct KeyDirectory {
    path: PathBuf,
}

impl KeyDirectory {
    /// The directory at `path`; it need not exist.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into() }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The files of this host as a member.
    pub fn member_paths(&self) -> Paths {
        Paths {
            certificate: self.path.join("member.pem"),
            key: self.path.join("member.key"),
            cas: self.ca_path(Root::Peer),
        }
    }

    /// The files of this host as an API server.
    pub fn server_paths(&self) -> Paths {
        Paths {
            certificate: self.path.join("api.pem"),
            key: self.path.join("api.key"),
            cas: self.ca_path(Root::Client),
        }
    }

    /// The file with the certificate of a CA.
    pub fn ca_path(&self, root: Root) -> PathBuf {
        self.path.join(format!("{root}-ca.pem"))
    }

    fn ca_key_path(&self, root: Root) -> PathBuf {
        self.path.join(format!("{root}-ca.key"))
    }

    /// Whether this host has a certificate as a member.
    pub fn is_initialised(&self) -> bool {
        let paths = self.member_paths();
        [paths.certificate, paths.key, paths.cas].iter().all(|path| path.exists())
    }

    /// Saves a CA's certificate and key.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn save_ca(&self, ca: &Ca) -> Result<(), FileError> {
        self.save_secret(&self.ca_key_path(ca.root()), &ca.key().pem())?;
        self.save_ca_certificate(ca.root(), ca.certificate())
    }

    /// Saves the certificate of a CA whose key this host does not have.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save_ca_certificate(
        &self,
        root: Root,
        certificate: &CertificateDer<'_>,
    ) -> Result<(), FileError> {
        self.save_trusted(root, std::slice::from_ref(certificate))
    }

    /// Loads the certificate of the issuing CA. Returns `None` if there is no file.
    ///
    /// # Errors
    /// The file cannot be read or parsed.
    pub fn load_ca_certificate(
        &self,
        root: Root,
    ) -> Result<Option<CertificateDer<'static>>, FileError> {
        Ok(self.trusted(root)?.into_iter().next())
    }

    /// Checks that members and clients have different CAs.
    ///
    /// # Errors
    /// The two CAs share a certificate or a key.
    pub fn check_distinct(&self) -> Result<(), FileError> {
        let paths = (self.ca_path(Root::Peer), self.ca_path(Root::Client));
        let keys = |path: &Path| -> Result<Vec<[u8; 32]>, FileError> {
            if !path.exists() {
                return Ok(Vec::new());
            }
            let digest = |certificate: &CertificateDer<'_>| {
                super::identity::key_digest(certificate)
                    .map_err(|error| FileError::content(path)(error.into()))
            };
            read_certificates(path)?.iter().map(digest).collect()
        };
        let (peers, clients) = (keys(&paths.0)?, keys(&paths.1)?);
        if peers.iter().any(|key| clients.contains(key)) {
            return Err(FileError::SameCa(paths.0, paths.1));
        }
        Ok(())
    }

    /// Loads this host's member key, creating it if needed. The key is kept when the certificate is renewed.
    ///
    /// # Errors
    /// The key cannot be read or created.
    pub fn member_key(&self) -> Result<PrivateKey, FileError> {
        self.key_at(&self.member_paths().key)
    }

    /// Loads this host's API server key, creating it if needed. The key is kept when the certificate is renewed.
    ///
    /// # Errors
    /// The key cannot be read or created.
    pub fn server_key(&self) -> Result<PrivateKey, FileError> {
        self.key_at(&self.server_paths().key)
    }

    fn key_at(&self, path: &Path) -> Result<PrivateKey, FileError> {
        if path.exists() {
            return read_key(path);
        }
        let key = PrivateKey::generate().map_err(FileError::content(path))?;
        self.save_secret(path, &key.pem())?;
        Ok(key)
    }

    /// Saves the certificate for [`Self::member_key`], followed by its CA's certificate, which joining hosts compare
    /// with the fingerprint in their token.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn save_member(
        &self,
        certificate: &CertificateDer<'_>,
        ca: &CertificateDer<'_>,
    ) -> Result<(), FileError> {
        let paths = self.member_paths();
        if !paths.cas.exists() {
            self.save_ca_certificate(Root::Peer, ca)?;
        }
        let chain = pki::certificate_pem(certificate) + &pki::certificate_pem(ca);
        self.save_public(&paths.certificate, &chain)
    }

    /// Saves the certificate for [`Self::server_key`].
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn save_server(&self, certificate: &CertificateDer<'_>) -> Result<(), FileError> {
        self.save_public(&self.server_paths().certificate, &pki::certificate_pem(certificate))
    }

    /// Loads this host's member certificate. Returns `None` if there is none.
    ///
    /// # Errors
    /// The file cannot be read or parsed.
    pub fn load_member_certificate(&self) -> Result<Option<CertificateDer<'static>>, FileError> {
        let path = self.member_paths().certificate;
        if !path.exists() {
            return Ok(None);
        }
        Ok(read_certificates(&path)?.into_iter().next())
    }

    fn save_secret(&self, path: &Path, text: &str) -> Result<(), FileError> {
        self.create_dir()?;
        write(path, text.as_bytes(), 0o600)
    }

    fn save_public(&self, path: &Path, text: &str) -> Result<(), FileError> {
        self.create_dir()?;
        write(path, text.as_bytes(), 0o644)
    }

    fn create_dir(&self) -> Result<(), FileError> {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&self.path);
        made.map_err(FileError::io("make", &self.path))
    }
}

/// Reads the certificates in a PEM file, which must hold at least one.
///
/// # Errors
/// The file cannot be read or parsed.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let file = File::open(path).map_err(FileError::io("open", path))?;
    let content = read(file, path)?;
    pki::certificates_from_pem(&content).map_err(FileError::content(path))
}

/// Reads the private key in a PEM file.
///
/// # Errors
/// The file cannot be read or parsed, or other users can access it.
pub fn read_key(path: &Path) -> Result<PrivateKey, FileError> {
    let file = File::open(path).map_err(FileError::io("open", path))?;
    // Check the mode of the open file, because the path could be replaced in between.
    let mode = file.metadata().map_err(FileError::io("look at", path))?.mode() & 0o7777;
    if mode & 0o077 != 0 {
        return Err(FileError::TooOpen { path: path.to_owned(), mode });
    }
    let content = read(file, path)?;
    let text = String::from_utf8_lossy(&content);
    let text = Zeroizing::new(text.into_owned());
    PrivateKey::from_pem(&text).map_err(FileError::content(path))
}

fn read(file: File, path: &Path) -> Result<Zeroizing<Vec<u8>>, FileError> {
    let metadata = file.metadata().map_err(FileError::io("look at", path))?;
    if !metadata.is_file() || metadata.len() > SIZE_LIMIT {
        return Err(FileError::NoFile { path: path.to_owned() });
    }
    let size = usize::try_from(metadata.len()).unwrap_or_default();
    let mut content = Zeroizing::new(Vec::with_capacity(size + 1));
    file.take(SIZE_LIMIT).read_to_end(&mut content).map_err(FileError::io("read", path))?;
    Ok(content)
}

/// Replaces a file atomically: even after a crash it has either the old or the new content.
fn write(path: &Path, content: &[u8], mode: u32) -> Result<(), FileError> {
    let temporary = path
        .with_extension(format!("{}.new", path.extension().unwrap_or_default().to_string_lossy()));
    // Remove a leftover temporary file separately, so that an error names that file.
    atomic_file::remove_leftover(&temporary).map_err(FileError::io("remove", &temporary))?;
    atomic_file::replace(path, &temporary, Mode::Masked(mode), content)
        .map_err(FileError::io("write", path))
}
