//! Provides the API server with its TLS certificate for remote clients, and with the audit log.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use bridge_model::replicated::CaId;
use cluster_security::audit::{Audit, Bounds};
use cluster_security::files::{self, KeyDirectory};
use cluster_security::identity::{API_DNS_NAME, issuer_id, server_names};
use cluster_security::pki::{self, Root};
use cluster_security::reload::Material;
use cluster_security::tls;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use crate::host::directory::KeysLock;
use crate::host::state::Shared;
use crate::host::{Cluster, Options};

impl Cluster {
    /// Returns the TLS configuration for the API at `address`. Uses the operator certificate if the key directory has
    /// one. Otherwise the client CA issues one, on hosts that hold its key.
    ///
    /// # Errors
    /// Fails with `NOT_INITIALISED` if there are no certificates yet, or if the files are unusable.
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
        tls::api_server(&material).map_err(|error| unusable(&tls::explain(&error)))
    }

    /// Opens the audit log. On failure, logs the error and returns `None`, so that an operator can still use the API
    /// when the disk is full.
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

/// Issues the API server's certificate if there is none, or if the cluster-issued one is due for renewal, does not
/// match the key or lacks [`API_DNS_NAME`]. A certificate from another issuer is the operator's to renew. Returns
/// whether a certificate was issued.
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
    let issue = |names: &[String]| -> Result<(), Failure> {
        let certificate = ca.issue_server(&key, names, now).map_err(|error| unusable(&error))?;
        files.save_server(&certificate).map_err(|error| unusable(&error))?;
        reload(shared)
    };
    match present {
        Some(own) if !key.matches(&own) => {
            tracing::warn!(path = %path.display(), "the certificate does not match its key and is issued again");
        }
        Some(own) if !pki::renewal_due(&own, now).unwrap_or(false) => {
            let mut names = server_names(&own);
            if names.iter().any(|name| name == API_DNS_NAME) {
                return Ok(false);
            }
            names.push(API_DNS_NAME.to_owned());
            // The certificate still works, so a full disk must not keep the API from starting.
            let added = issue(&names).inspect_err(|error| {
                tracing::warn!(%error, "cannot add the name {API_DNS_NAME} to the API's certificate");
            });
            return Ok(added.is_ok());
        }
        _ => {}
    }
    issue(&api_names(&shared.options, address)).map(|()| true)
}

/// If a retired CA issued the API server's certificate, reissues it from the new CA with the same names. Then reloads
/// the listener's TLS material.
pub(crate) fn leave_retired_ca(
    shared: &Shared,
    keys: &KeysLock,
    retired: &BTreeSet<CaId>,
) -> Result<(), Failure> {
    // Treat a missing or unreadable certificate file as not issued by a retired CA.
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

/// Returns the names and addresses by which clients may reach this host.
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
    // Last, because the first name is also the certificate's subject.
    names.push(API_DNS_NAME.to_owned());
    names
}
