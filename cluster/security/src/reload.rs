//! Reloads keys, certificates and CAs when their files change, without a restart. New handshakes use the new files, and
//! existing connections continue. Unusable files are logged, and the old ones stay in use.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use parking_lot::Mutex;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use rustls::{RootCertStore, client::VerifierBuilderError};
use rustls_pki_types::CertificateDer;
use tokio::time::Instant;

use super::files::{self, FileError, Paths};

/// Minimum interval between two checks of the files.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a handshake waits for a check of the key files. With a hung disk, only one handshake waits this long, and
/// the old keys stay in use.
const CHECK_TIMEOUT: Duration = Duration::from_millis(20);

/// An error in loading keys and certificates.
#[derive(Debug, thiserror::Error)]
pub enum MaterialError {
    /// A file cannot be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// The certificate and the key do not belong together, or are of an unknown kind.
    #[error("{0} and {1} cannot be used together: {2}")]
    Pair(String, String, rustls::Error),
    /// The CAs cannot be used.
    #[error("{0} cannot be used: {1}")]
    UnusableCas(String, VerifierBuilderError),
    /// One of the CAs is malformed.
    #[error("{0} has a certificate that cannot be used: {1}")]
    MalformedCa(String, rustls::Error),
}

/// The loaded certificate, key and verifiers.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) own: Arc<CertifiedKey>,
    cas: Vec<CertificateDer<'static>>,
    pub(super) clients: Arc<dyn ClientCertVerifier>,
    pub(super) servers: Arc<WebPkiServerVerifier>,
}

/// File metadata that changes when the file is replaced or written.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Stamp {
    device: u64,
    inode: u64,
    size: u64,
    mode: u32,
    changed: (i64, i64),
}

impl Stamp {
    fn of(path: &Path) -> Result<Self, io::ErrorKind> {
        let metadata = fs::metadata(path).map_err(|error| error.kind())?;
        Ok(Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            size: metadata.size(),
            mode: metadata.mode(),
            // Use ctime, not mtime, so that a corrected file mode also counts as a change.
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        })
    }
}

type Stamps = [Result<Stamp, io::ErrorKind>; 3];

#[derive(Debug)]
struct State {
    checked: Instant,
    stamps: Stamps,
    current: Arc<Loaded>,
    load_error: Option<String>,
    /// Receives the result of a check that is still running.
    pending: Option<mpsc::Receiver<Changed>>,
}

/// The new file metadata and the load result, for key files that differ from those in use.
type Changed = (Stamps, Result<Loaded, MaterialError>);

/// TLS keys, certificates and CAs, loaded from files and reloaded when the files change.
#[derive(Debug)]
pub struct Material {
    paths: Paths,
    provider: Arc<CryptoProvider>,
    state: Mutex<State>,
    generation: AtomicU64,
}

impl Material {
    /// Reads the files.
    ///
    /// # Errors
    /// The files are unusable.
    pub fn load(paths: Paths) -> Result<Arc<Self>, MaterialError> {
        let provider = super::tls::provider();
        // Record the files' metadata before reading them, so that the next check notices a change made in between.
        let stamps = stamps(&paths);
        let current = Arc::new(read(&paths, &provider)?);
        let state =
            State { checked: Instant::now(), stamps, current, load_error: None, pending: None };
        Ok(Arc::new(Self {
            paths,
            provider,
            state: Mutex::new(state),
            generation: AtomicU64::new(0),
        }))
    }

    /// The paths of the files.
    pub fn paths(&self) -> &Paths {
        &self.paths
    }

    /// The reason why the current files are not in use, if they are not.
    pub fn load_error(&self) -> Option<String> {
        self.current();
        self.state.lock().load_error.clone()
    }

    /// This host's certificate that is in use.
    pub fn certificate(&self) -> Option<CertificateDer<'static>> {
        self.current().own.cert.first().cloned()
    }

    /// This host's certificate that is in use, followed by its chain.
    pub fn chain(&self) -> Vec<CertificateDer<'static>> {
        self.current().own.cert.clone()
    }

    /// The CAs that are trusted.
    pub fn cas(&self) -> Vec<CertificateDer<'static>> {
        self.current().cas.clone()
    }

    /// Number of times that new files were loaded. Does not access the disk.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    /// Reloads the files at once, for a caller that has just written them.
    ///
    /// # Errors
    /// The files are unusable. The old ones stay in use.
    pub fn reload(&self) -> Result<(), Failure> {
        let known = self.state.lock().stamps.clone();
        let found = changed(&self.paths, &self.provider, &known);
        let mut state = self.state.lock();
        // Discard a pending check, which may have read the files before they were written.
        state.pending = None;
        if let Some(found) = found {
            self.install(&mut state, found);
        }
        let load_error = state.load_error.clone();
        load_error.map_or(Ok(()), |why| Err(Failure::new(ErrorReason::StorageFailed, why)))
    }

    /// Returns the material in use, after checking the files if that is due.
    pub(super) fn current(&self) -> Arc<Loaded> {
        let mut state = self.state.lock();
        let now = Instant::now();
        let mut timeout = Duration::ZERO;
        if state.pending.is_none() && now.duration_since(state.checked) >= INTERVAL {
            (state.checked, timeout) = (now, CHECK_TIMEOUT);
            state.pending = Some(self.spawn_check(state.stamps.clone()));
        }
        if let Some(pending) = state.pending.take() {
            match pending.recv_timeout(timeout) {
                Ok(found) => self.install(&mut state, found),
                Err(mpsc::RecvTimeoutError::Timeout) => state.pending = Some(pending),
                Err(mpsc::RecvTimeoutError::Disconnected) => {}
            }
        }
        Arc::clone(&state.current)
    }

    /// Checks the files on another thread, because the caller's thread is shared with Raft and the coordinator.
    fn spawn_check(&self, known: Stamps) -> mpsc::Receiver<Changed> {
        let (paths, provider) = (self.paths.clone(), Arc::clone(&self.provider));
        let (sender, receiver) = mpsc::channel();
        let check =
            move || changed(&paths, &provider, &known).map(|found| sender.send(found).is_ok());
        // If the thread cannot be spawned, the next check finds the change.
        drop(std::thread::Builder::new().name("sluice-keys".to_owned()).spawn(check));
        receiver
    }

    fn install(&self, state: &mut State, (stamps, loaded): Changed) {
        match loaded {
            Ok(loaded) => {
                tracing::info!(certificate = %self.paths.certificate.display(), "reloaded keys and certificates");
                state.current = Arc::new(loaded);
                state.load_error = None;
                self.generation.fetch_add(1, Ordering::Relaxed);
            }
            Err(error) => {
                let load_error = error.to_string();
                tracing::error!(%error, "the changed keys and certificates cannot be used; the old ones stay in use");
                state.load_error = Some(load_error);
            }
        }
        // Record the metadata of unusable files too, so that the error is logged only once per change.
        state.stamps = stamps;
    }
}

fn changed(paths: &Paths, provider: &Arc<CryptoProvider>, known: &Stamps) -> Option<Changed> {
    let stamps = stamps(paths);
    (stamps != *known).then(|| (stamps, read(paths, provider)))
}

fn stamps(paths: &Paths) -> Stamps {
    [Stamp::of(&paths.certificate), Stamp::of(&paths.key), Stamp::of(&paths.cas)]
}

fn read(paths: &Paths, provider: &Arc<CryptoProvider>) -> Result<Loaded, MaterialError> {
    let chain = files::read_certificates(&paths.certificate)?;
    let key = files::read_key(&paths.key)?;
    let own = CertifiedKey::from_der(chain, key.der(), provider)
        .and_then(|own| own.keys_match().map(|()| own))
        .map_err(|error| {
            MaterialError::Pair(shown(&paths.certificate), shown(&paths.key), error)
        })?;
    let cas = files::read_certificates(&paths.cas)?;
    let roots =
        roots(cas.clone()).map_err(|error| MaterialError::MalformedCa(shown(&paths.cas), error))?;
    let unusable = |error| MaterialError::UnusableCas(shown(&paths.cas), error);
    let clients =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider))
            // Allow clients without a certificate, so that they get an explanatory error instead of a failed handshake.
            .allow_unauthenticated()
            .build()
            .map_err(unusable)?;
    let servers = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(provider))
        .build()
        .map_err(unusable)?;
    Ok(Loaded { own: Arc::new(own), cas, clients, servers })
}

pub(super) fn roots(
    certificates: impl IntoIterator<Item = CertificateDer<'static>>,
) -> Result<Arc<RootCertStore>, rustls::Error> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots.add(certificate)?;
    }
    Ok(Arc::new(roots))
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}
