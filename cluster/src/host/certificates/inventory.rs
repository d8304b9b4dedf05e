//! Lists the certificates that this host presents and trusts, and the certificates and tokens that expire soon.

use std::sync::Arc;

use cluster_security::clients::Clients;
use cluster_security::expiry::{self, Expiry, InUse, Renewal, Usage};
use cluster_security::hexadecimal;
use cluster_security::pki::{self, Root};
use cluster_security::token_expiry::{self, Watched};
use proto::v1;
use rustls_pki_types::CertificateDer;

use crate::host::Cluster;
use crate::host::state::Shared;

impl Cluster {
    /// The certificates and tokens that have expired or soon will.
    pub fn expiring(&self) -> Vec<Expiry> {
        expiring(&self.shared)
    }

    pub(crate) fn watched_tokens(&self) -> Vec<Watched> {
        watched_tokens(&self.shared)
    }

    pub(crate) fn clients(&self) -> Arc<Clients> {
        Arc::clone(&self.shared.remote_api.lock().clients)
    }

    /// See `GatewayCredentials.GetCredentials`.
    pub fn credentials(&self) -> v1::GetCredentialsResponse {
        let info = |held: InUse| v1::CertificateInfo {
            usage: held.usage.word().to_owned(),
            subject: held.subject,
            sha256: hexadecimal(&held.fingerprint),
            expire_time: Some(proto::replicated::timestamp(held.not_after)),
        };
        v1::GetCredentialsResponse {
            certificates: in_use(&self.shared).into_iter().map(info).collect(),
            ca: self.shared.trust().map_or_default(|trust| trust.client_bundle()),
            rotation: self.state().rotation_progress().map(Into::into),
            warnings: self.expiring().into_iter().map(|expiry| expiry.message).collect(),
        }
    }
}

pub(crate) fn expiring(shared: &Shared) -> Vec<Expiry> {
    let renewal = shared.trust().map_or(Renewal::ByOthers, |trust| trust.renewal());
    let now = (shared.options.wall)();
    let mut all = expiry::warnings(&in_use(shared), &shared.options.name, renewal, now);
    all.extend(watched_tokens(shared).into_iter().filter_map(|token| token.warning));
    all
}

fn watched_tokens(shared: &Shared) -> Vec<Watched> {
    let (state, now) = (shared.state(), (shared.options.wall)());
    let role =
        state.members.by_name(&shared.options.name).map_or(shared.options.role, |me| me.role);
    let presented = shared.remote_api.lock().clients.tokens(&state.tokens, now);
    token_expiry::watched(&state.tokens, &presented, role, now)
}

/// Returns the certificates that the listeners use. They differ from the files if those were replaced by unusable ones.
fn in_use(shared: &Shared) -> Vec<InUse> {
    let (trust, api) = (shared.trust(), shared.remote_api.lock().material.clone());
    let mut all = Vec::new();
    let mut client_cas = Vec::new();
    if let Some(trust) = &trust {
        let own = trust.material().certificate();
        all.extend(own.and_then(|own| InUse::read(Usage::Member, &own)));
        all.extend(cas(Root::Peer, &trust.trusted(Root::Peer)));
        client_cas = trust.trusted(Root::Client);
    }
    if let Some(api) = api {
        client_cas = api.cas();
        let renews = trust.is_some_and(|trust| trust.renewal() == Renewal::Itself);
        for certificate in api.chain().iter().filter(|sent| !client_cas.contains(sent)) {
            let issued = |ca: &CertificateDer<'_>| {
                Root::Client.has_generated(ca) && pki::names_issuer(certificate, ca)
            };
            let is_ours = renews && client_cas.iter().any(issued);
            let usage = if is_ours { Usage::Server } else { Usage::Operator };
            all.extend(InUse::read(usage, certificate));
        }
    }
    all.extend(cas(Root::Client, &client_cas));
    let now = (shared.options.wall)();
    all.extend(shared.remote_api.lock().clients.certificates(now));
    all
}

fn cas(root: Root, trusted: &[CertificateDer<'_>]) -> impl Iterator<Item = InUse> {
    let ours = match root {
        Root::Peer => Usage::PeerCa,
        Root::Client => Usage::ClientCa,
    };
    trusted.iter().filter_map(move |ca| {
        InUse::read(if root.has_generated(ca) { ours } else { Usage::Operator }, ca)
    })
}
