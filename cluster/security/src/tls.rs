//! TLS between members, and between clients and the API. Only TLS 1.3, without resumption or early data, so every
//! connection authenticates its ends and nothing can be replayed.
//!
//! A client certificate is optional at this level. If one is presented, it must be valid. A client without one reaches
//! the services, which apply their own requirements.
//!
//! Members ignore the dates in each other's certificates, so that no wall clock can split a cluster (ADR 61).
//! The member list decides whether a key is still accepted.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ClusterId, WallTime};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, OtherError,
    ServerConfig, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::identity::{self, BadIdentity, MEMBER_DNS_NAME, MemberIdentity};
use super::pki;
use super::reload::{Material, roots};

/// The ALPN name of HTTP/2, which gRPC needs. REST also accepts `HTTP1`.
const HTTP2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

/// The suffix of [`explain`] for a certificate that was refused for its dates.
pub const COMPARE_CLOCKS: &str = "compare the clocks of both hosts";

#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but aws-lc is a far longer build"
)]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// The reason why the server's identity was refused.
#[derive(Debug, thiserror::Error)]
pub enum WrongServer {
    /// The server is a different member than the one called.
    #[error("it is {found}, but {expected} was expected")]
    OtherMember {
        /// The identity in the server's certificate.
        found: MemberIdentity,
        /// The member that was called.
        expected: MemberIdentity,
    },
    /// The server's certificate holds no member identity.
    #[error("its certificate names no member: {0}")]
    NoMember(#[from] BadIdentity),
    /// The server belongs to a different cluster than this host.
    #[error("it is a member of another cluster, {0}")]
    OtherCluster(ClusterId),
    /// The server does not present the CA that the join token pins.
    #[error(
        "none of its certificates matches the CA in the token: it belongs to another cluster, or \
         the connection is being intercepted; or the CAs were rotated, and a new token is needed"
    )]
    OtherCa,
}

/// Returns the TLS configuration of the listener for members.
///
/// # Errors
/// TLS 1.3 is not available.
pub fn peer_server(material: &Arc<Material>) -> Result<Arc<ServerConfig>, Error> {
    server(material, Dates::Ignored, &[HTTP2])
}

/// Returns the TLS configuration of the API listener.
///
/// # Errors
/// TLS 1.3 is not available.
pub fn api_server(material: &Arc<Material>) -> Result<Arc<ServerConfig>, Error> {
    server(material, Dates::Checked, &[HTTP2, HTTP1])
}

fn server(
    material: &Arc<Material>,
    dates: Dates,
    protocols: &[&[u8]],
) -> Result<Arc<ServerConfig>, Error> {
    let files = Arc::new(FromFiles(Arc::clone(material), dates));
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::<FromFiles>::clone(&files))
        .with_cert_resolver(files);
    config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
    // Disable session tickets, because a resumed session could continue with a certificate that has since expired.
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Ok(Arc::new(config))
}

/// Returns the TLS configuration for calling the member `callee`, which verifies its identity. Use
/// [`member_server_name`] as the server name.
///
/// # Errors
/// TLS 1.3 is not available.
pub fn peer_client(
    material: &Arc<Material>,
    callee: MemberIdentity,
) -> Result<Arc<ClientConfig>, Error> {
    let verifier = MemberVerifier { material: Arc::clone(material), callee };
    let config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(Arc::new(FromFiles(Arc::clone(material), Dates::Ignored)));
    Ok(finished(config))
}

/// Returns the TLS configuration of a joining host. The server must be a member certified by the CA with this SHA-256.
/// Use [`member_server_name`] as the server name.
///
/// # Errors
/// TLS 1.3 is not available.
pub fn joiner(ca: [u8; 32]) -> Result<Arc<ClientConfig>, Error> {
    pinned(PinnedVerifier { ca, cluster: None, provider: provider() })
}

/// As [`joiner`], for a host that may join only `cluster`.
///
/// # Errors
/// TLS 1.3 is not available.
pub fn rejoiner(ca: [u8; 32], cluster: ClusterId) -> Result<Arc<ClientConfig>, Error> {
    pinned(PinnedVerifier { ca, cluster: Some(cluster), provider: provider() })
}

fn pinned(verifier: PinnedVerifier) -> Result<Arc<ClientConfig>, Error> {
    let config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    Ok(finished(config))
}

fn finished(mut config: ClientConfig) -> Arc<ClientConfig> {
    config.alpn_protocols = vec![HTTP2.to_vec()];
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    Arc::new(config)
}

/// The TLS server name for calls to any member, regardless of its address.
///
/// # Errors
/// Never: the name is a constant.
pub fn member_server_name() -> Result<ServerName<'static>, Error> {
    ServerName::try_from(MEMBER_DNS_NAME)
        .map_err(|_| Error::General("the server name for members is not a DNS name".to_owned()))
}

/// Explains a failed handshake to an operator.
pub fn explain(error: &Error) -> String {
    match error {
        Error::InvalidMessage(_) => {
            "it does not speak TLS: is one side configured without it?".to_owned()
        }
        Error::PeerIncompatible(_) => {
            "it does not support TLS 1.3, which is required, or shares no cipher suite, key exchange or signature scheme with this side".to_owned()
        }
        Error::InvalidCertificate(why) => explain_certificate(why),
        Error::AlertReceived(alert) => format!(
            "the other side closed the connection with the TLS alert {}: its log says why; \
             usually it does not accept this side's certificate",
            alert.as_str().map_or_else(|| u8::from(*alert).to_string(), str::to_owned)
        ),
        other => other.to_string(),
    }
}

fn explain_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer => {
            "its certificate is from an untrusted CA: that of another cluster, of another listener, or an unknown one".to_owned()
        }
        CertificateError::ExpiredContext { not_after, .. } => {
            let end = WallTime(not_after.as_secs().saturating_mul(1000));
            format!("its certificate expired on {}: if that is not in the past, {COMPARE_CLOCKS}", super::format_time(end))
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            let begin =
                WallTime(not_before.as_secs().saturating_mul(1000));
            format!(
                "its certificate is not valid before {}: {COMPARE_CLOCKS}",
                super::format_time(begin)
            )
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "its certificate has the wrong usage: a server certificate in place of a client certificate, or the reverse"
                .to_owned()
        }
        CertificateError::Other(OtherError(why)) => why.to_string(),
        other => format!("its certificate is invalid: {other}"),
    }
}

/// Whether the other side's certificate has to be valid at the current time.
#[derive(Clone, Copy)]
enum Dates {
    Checked,
    Ignored,
}

impl Dates {
    /// Returns the time at which to verify `certificate`: `now`, or the certificate's own expiry time if dates are
    /// ignored. A malformed certificate gets `now`, and the verifier refuses it.
    fn time_for(self, certificate: &[u8], now: UnixTime) -> UnixTime {
        match self {
            Self::Checked => now,
            Self::Ignored => identity::validity(certificate)
                .map_or(now, |(_, end)| UnixTime::since_unix_epoch(Duration::from_millis(end.0))),
        }
    }
}

/// Resolves certificates and verifies clients with the current key and CA files.
struct FromFiles(Arc<Material>, Dates);

impl fmt::Debug for FromFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FromFiles({})", self.0.paths().certificate.display())
    }
}

impl ResolvesServerCert for FromFiles {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.current().own))
    }
}

impl ResolvesClientCert for FromFiles {
    fn resolve(&self, _hints: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.current().own))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for FromFiles {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // Send no CA hints: the CAs may change, and a client has only one certificate for this server.
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let now = self.1.time_for(end_entity, now);
        self.0.current().clients.verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(no_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.current().clients.verify_tls13_signature(message, cert, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.current().clients.supported_verify_schemes()
    }
}

/// Verifies that the server is exactly the member that was called.
#[derive(Debug)]
struct MemberVerifier {
    material: Arc<Material>,
    callee: MemberIdentity,
}

impl ServerCertVerifier for MemberVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let now = Dates::Ignored.time_for(end_entity, now);
        let servers = &self.material.current().servers;
        let verified =
            servers.verify_server_cert(end_entity, intermediates, server_name, ocsp, now)?;
        let found = MemberIdentity::from_certificate(end_entity)
            .map_err(|error| wrong(WrongServer::NoMember(error)))?
            .identity;
        if found == self.callee {
            Ok(verified)
        } else {
            Err(wrong(WrongServer::OtherMember { found, expected: self.callee }))
        }
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(no_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.material.current().servers.verify_tls13_signature(message, cert, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.material.current().servers.supported_verify_schemes()
    }
}

/// Verifies, for a joining host, that the server is a member of the cluster that issued its token.
#[derive(Debug)]
struct PinnedVerifier {
    ca: [u8; 32],
    cluster: Option<ClusterId>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for PinnedVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let pinned = intermediates
            .iter()
            .find(|certificate| pki::fingerprint(certificate) == self.ca)
            .ok_or_else(|| wrong(WrongServer::OtherCa))?;
        // Use the pinned certificate as the only trust root, and verify the server's certificate against it as usual.
        WebPkiServerVerifier::builder_with_provider(
            roots([pinned.clone().into_owned()])?,
            Arc::clone(&self.provider),
        )
        .build()
        .map_err(|error| Error::General(error.to_string()))?
        .verify_server_cert(end_entity, &[], server_name, ocsp, now)?;
        let found = MemberIdentity::from_certificate(end_entity)
            .map_err(|error| wrong(WrongServer::NoMember(error)))?
            .identity;
        if self.cluster.is_some_and(|cluster| cluster != found.cluster) {
            return Err(wrong(WrongServer::OtherCluster(found.cluster)));
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(no_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

fn wrong(why: WrongServer) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(why))))
}

fn no_tls12() -> Error {
    Error::General("TLS 1.2 is not supported".to_owned())
}
