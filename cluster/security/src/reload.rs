//! Keys, certificates and CAs that are read again when their files change, without a restart:
//! the next handshake has the new ones, and connections that exist go on. What cannot be used is logged,
//! and the old ones stay in use.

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

/// How often files are looked at, at most.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a handshake waits for that. A hung disk costs this once, and the old keys stay in use.
const PATIENCE: Duration = Duration::from_millis(20);

/// Why keys and certificates cannot be used.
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

/// What is in use.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) own: Arc<CertifiedKey>,
    cas: Vec<CertificateDer<'static>>,
    pub(super) clients: Arc<dyn ClientCertVerifier>,
    pub(super) servers: Arc<WebPkiServerVerifier>,
}

/// What tells that a file was replaced or written.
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
            // Not of the content only: a permission that was put right is a change as well.
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        })
    }
}

type Stamps = [Result<Stamp, io::ErrorKind>; 3];

#[derive(Debug)]
struct State {
    looked: Instant,
    stamps: Stamps,
    current: Arc<Loaded>,
    trouble: Option<String>,
    /// The result of a look that has not finished.
    pending: Option<mpsc::Receiver<Changed>>,
}

/// Files that differ from those in use.
type Changed = (Stamps, Result<Loaded, MaterialError>);

/// Keys, certificates and CAs in files.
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
    /// They cannot be used.
    pub fn load(paths: Paths) -> Result<Arc<Self>, MaterialError> {
        let provider = super::tls::provider();
        // Looked at before they are read: a change in between is noticed the next time.
        let stamps = stamps(&paths);
        let current = Arc::new(read(&paths, &provider)?);
        let state = State { looked: Instant::now(), stamps, current, trouble: None, pending: None };
        Ok(Arc::new(Self {
            paths,
            provider,
            state: Mutex::new(state),
            generation: AtomicU64::new(0),
        }))
    }

    /// Where the files are.
    pub fn paths(&self) -> &Paths {
        &self.paths
    }

    /// Why the files as they are now are not in use.
    pub fn trouble(&self) -> Option<String> {
        self.current();
        self.state.lock().trouble.clone()
    }

    /// The own certificate that is in use.
    pub fn certificate(&self) -> Option<CertificateDer<'static>> {
        self.current().own.cert.first().cloned()
    }

    /// The own certificate that is in use, and those sent with it.
    pub fn chain(&self) -> Vec<CertificateDer<'static>> {
        self.current().own.cert.clone()
    }

    /// The CAs that are trusted.
    pub fn cas(&self) -> Vec<CertificateDer<'static>> {
        self.current().cas.clone()
    }

    /// How often other files were taken into use. It touches no file.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    /// Reads the files at once, for whoever has just written them.
    ///
    /// # Errors
    /// They cannot be used; the old ones stay in use.
    pub fn reload(&self) -> Result<(), Failure> {
        let known = self.state.lock().stamps.clone();
        let found = changed(&self.paths, &self.provider, &known);
        let mut state = self.state.lock();
        // It may have read the files before they were written.
        state.pending = None;
        if let Some(found) = found {
            self.take(&mut state, found);
        }
        let trouble = state.trouble.clone();
        trouble.map_or(Ok(()), |why| Err(Failure::new(ErrorReason::StorageFailed, why)))
    }

    /// What is in use now.
    pub(super) fn current(&self) -> Arc<Loaded> {
        let mut state = self.state.lock();
        let now = Instant::now();
        let mut patience = Duration::ZERO;
        if state.pending.is_none() && now.duration_since(state.looked) >= INTERVAL {
            (state.looked, patience) = (now, PATIENCE);
            state.pending = Some(self.look(state.stamps.clone()));
        }
        if let Some(pending) = state.pending.take() {
            match pending.recv_timeout(patience) {
                Ok(found) => self.take(&mut state, found),
                Err(mpsc::RecvTimeoutError::Timeout) => state.pending = Some(pending),
                Err(mpsc::RecvTimeoutError::Disconnected) => {}
            }
        }
        Arc::clone(&state.current)
    }

    /// Looks at the files on another thread, because Raft and the coordinator share the caller's.
    fn look(&self, known: Stamps) -> mpsc::Receiver<Changed> {
        let (paths, provider) = (self.paths.clone(), Arc::clone(&self.provider));
        let (sender, receiver) = mpsc::channel();
        let look =
            move || changed(&paths, &provider, &known).map(|found| sender.send(found).is_ok());
        // Without a thread, the next look finds the change.
        drop(std::thread::Builder::new().name("sluice-keys".to_owned()).spawn(look));
        receiver
    }

    fn take(&self, state: &mut State, (stamps, loaded): Changed) {
        match loaded {
            Ok(loaded) => {
                tracing::info!(certificate = %self.paths.certificate.display(), "reloaded keys and certificates");
                state.current = Arc::new(loaded);
                state.trouble = None;
                self.generation.fetch_add(1, Ordering::Relaxed);
            }
            Err(error) => {
                let trouble = error.to_string();
                tracing::error!(%error, "the changed keys and certificates cannot be used; the old ones stay in use");
                state.trouble = Some(trouble);
            }
        }
        // Of the bad ones too: as long as they stay as they are, there is nothing new to say.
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
            // Whoever has no certificate gets an answer that says so, in place of a broken handshake.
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
