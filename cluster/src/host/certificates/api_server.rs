//! What serving clients needs of the host: a certificate for remote ones, and the audit log.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use bridge_model::replicated::CaId;
use cluster_security::audit::{Audit, Bounds};
use cluster_security::files::{self, KeyDirectory};
use cluster_security::identity::{issuer_id, server_names};
use cluster_security::pki::{self, Root};
use cluster_security::reload::Material;
use cluster_security::tls;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use crate::host::directory::KeysLock;
use crate::host::state::Shared;
use crate::host::{Cluster, Options};

impl Cluster {
    /// TLS for the API at `address`. The certificate is the operator's, if there is one in the key
    /// directory; else the clients' CA issues it, on hosts that hold its key.
    ///
    /// # Errors
    /// `NOT_INITIALISED`: there are no certificates yet; or the files cannot be used.
    pub fn api_tls(&self, address: SocketAddr) -> Result<Arc<rustls::ServerConfig>, Failure> {
        self.shared.remote_api.lock().address = Some(address);
        renew_server(&self.shared, address)?;
        let paths = KeyDirectory::new(self.shared.directory.tls()).server_paths();
        if !paths.certificate.exists() {
            let precondition = if self.options().listen.is_empty() {
                ". Before `init` or `join`, add the section `[cluster]` with `listen = \"ADDRESS:7400\"` \
                 to the node file; that step does need a restart of sluiced"
            } else {
                ""
            };
            let message = format!(
                "remote clients need certificates: run `sluice cluster init`, join a cluster that has \
                 them (`sluice cluster join TOKEN`), or put a certificate and its key at {} and {}{precondition}",
                paths.certificate.display(),
                paths.key.display()
            );
            return Err(Failure::new(ErrorReason::NotInitialised, message));
        }
        let material = Material::load(paths).map_err(|error| unusable(&error))?;
        self.shared.remote_api.lock().material = Some(Arc::clone(&material));
        tls::api_server(&material).map_err(|error| unusable(&tls::explained(&error)))
    }

    /// The audit log; `None` if it cannot be opened, which is logged: a full disk must not keep
    /// anybody from mending it.
    pub fn audit(&self) -> Option<Audit> {
        let path = self.options().directory.join("audit.log");
        match Audit::open(&path, Bounds::default(), Arc::clone(&self.options().wall)) {
            Ok(audit) => Some(audit),
            Err(error) => {
                tracing::error!(path = %path.display(), %error, "changes will not be audited");
                None
            }
        }
    }
}

/// Issues the certificate of the API server if there is none, or if ours is due or does not match the key.
/// One that somebody else issued is the operator's: they renew it. Returns whether there is a new one.
pub(crate) fn renew_server(shared: &Shared, address: SocketAddr) -> Result<bool, Failure> {
    let keys = shared.directory.lock_keys()?;
    let files = &keys.files;
    let path = files.server_paths().certificate;
    let Some(ca) = files.established_ca(Root::Client).map_err(|error| unusable(&error))? else {
        return Ok(false);
    };
    let now = (shared.options.wall)();
    let present = match std::fs::read(&path) {
        Ok(pem) => {
            let first = pki::certificates_from_pem(&pem).unwrap_or_default().into_iter().next();
            match first.filter(|own| pki::names_issuer(own, ca.certificate())) {
                None => return Ok(false),
                ours => ours,
            }
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(error) => return Err(unusable(&format!("cannot read {}: {error}", path.display()))),
    };
    let key = files.server_key().map_err(|error| unusable(&error))?;
    match present {
        Some(own) if !key.matches(&own) => {
            tracing::warn!(path = %path.display(), "the certificate does not match its key and is issued again");
        }
        Some(own) if !pki::renewal_due(&own, now).unwrap_or(false) => return Ok(false),
        _ => {}
    }
    let certificate = ca.issue_server(&key, &api_names(&shared.options, address), now);
    let certificate = certificate.map_err(|error| unusable(&error))?;
    files.save_server(&certificate).map_err(|error| unusable(&error))?;
    reload(shared).map(|()| true)
}

/// Moves a server certificate from a retired CA to the new one, with the same names, and has the listener
/// trust what the files say now.
pub(crate) fn leave_retired_ca(
    shared: &Shared,
    keys: &KeysLock,
    retired: &BTreeSet<CaId>,
) -> Result<(), Failure> {
    // A file that is missing or unreadable is not from a retired CA.
    let chain =
        files::read_certificates(&keys.files.server_paths().certificate).unwrap_or_default();
    if let Some(own) = chain.first().filter(|own| retired.contains(&issuer_id(own)))
        && let Some(ca) = keys.files.load_ca(Root::Client)?
    {
        let (key, now) = (keys.files.server_key()?, (shared.options.wall)());
        keys.files.save_server(&ca.issue_server(&key, &server_names(own), now)?)?;
    }
    reload(shared)
}

fn reload(shared: &Shared) -> Result<(), Failure> {
    let material = shared.remote_api.lock().material.clone();
    material.map_or(Ok(()), |material| material.reload())
}

fn unusable(why: &dyn ToString) -> Failure {
    Failure::new(ErrorReason::Internal, why.to_string())
}

/// What clients may call this host.
fn api_names(options: &Options, address: SocketAddr) -> Vec<String> {
    let advertised = options.advertise.iter().filter_map(|text| text.rsplit_once(':'));
    let advertised =
        advertised.map(|(host, _)| host.trim_matches(['[', ']'].as_slice()).to_owned());
    let mut names = vec![options.name.to_string(), "localhost".to_owned()];
    names.extend(advertised);
    if !address.ip().is_unspecified() {
        names.push(address.ip().to_string());
    }
    names.sort();
    names.dedup();
    names
}
