//! The two CAs of a cluster, and the certificates that they issue.
//!
//! The issuer decides a certificate's content, never the requester. Only the public key of a signing request is used,
//! and only after the signature has proved possession of the private key. One CA issues for members, the other for API
//! clients and API servers, and neither can issue for the other. Each certificate states its key usage, so that a
//! client cannot pose as a server.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bridge_model::replicated::{ClusterId, Replacement, Rotation, WallTime};
use bridge_model::text::Quoted;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use rand::Rng as _;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType, SerialNumber,
};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use sha2::{Digest as _, Sha256};
use time::OffsetDateTime;
use zeroize::Zeroizing;

use super::identity::{self, BadIdentity, ClientIdentity, MEMBER_DNS_NAME, MemberIdentity};

/// The lifetime of a CA.
pub const CA_LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// The lifetime of member and API server certificates. They are renewed after two thirds of it.
pub const LIFETIME: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// How far a certificate is backdated, for hosts whose clocks are behind.
const BACKDATE: Duration = Duration::from_secs(60 * 60);

/// The earliest plausible wall time, 2026-01-01, which predates this code. A clock that shows an earlier time is known
/// to be wrong.
const EARLIEST: WallTime = WallTime(1_767_225_600_000);

/// Maximum size of a signing request, in bytes.
const REQUEST_LIMIT: usize = 8 * 1024;

/// The two kinds of CA, by whom they issue certificates to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Root {
    /// The CA for cluster members.
    Peer,
    /// The CA for API clients and API servers.
    Client,
}

impl Root {
    /// Both kinds of CA.
    pub const BOTH: [Self; 2] = [Self::Peer, Self::Client];

    /// Returns the part of a rotation that replaces this CA.
    pub const fn replacement(self, rotation: &Rotation) -> &Replacement {
        match self {
            Self::Peer => &rotation.peer,
            Self::Client => &rotation.client,
        }
    }

    /// The prefix of the common name of CAs that Sluice generates.
    fn title(self) -> String {
        format!("Sluice {self} authority")
    }

    /// Whether `certificate` is a CA of this kind that Sluice generated, as opposed to one that the operator has added.
    pub fn has_generated(self, certificate: &[u8]) -> bool {
        x509_parser::parse_x509_certificate(certificate).is_ok_and(|(_, parsed)| {
            let mut names = parsed.subject().iter_common_name();
            names.any(|name| name.as_str().is_ok_and(|name| name.starts_with(&self.title())))
        })
    }
}

impl fmt::Display for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Peer => "peer",
            Self::Client => "client",
        })
    }
}

/// An error in creating or parsing a key or certificate.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    #[error("the signing request has {0} bytes, more than {REQUEST_LIMIT}")]
    RequestTooLong(usize),
    #[error("the signing request is malformed or not signed by the key that it is for: {0}")]
    BadRequest(rcgen::Error),
    #[error("the {0} CA does not issue certificates for {1}")]
    WrongRoot(Root, &'static str),
    #[error("the certificate of the {0} CA is not a CA certificate")]
    NotACa(Root),
    #[error("the key of the {0} CA does not belong to its certificate")]
    OtherKey(Root),
    #[error("the private key is malformed or of a kind that is not supported: {0}")]
    BadKey(String),
    #[error("there is no certificate in the PEM text: {0}")]
    BadPem(String),
    #[error("{} is neither a DNS name nor an IP address", Quoted(.0))]
    BadHost(String),
    #[error("a certificate for a server needs at least one name or address")]
    NoHost,
    #[error("the time {0} cannot be written in a certificate")]
    BadTime(u64),
    #[error("the {0} CA expired on {1}")]
    CaEnded(Root, String),
    #[error(transparent)]
    Identity(#[from] BadIdentity),
    #[error("cannot make the certificate: {0}")]
    Generate(#[from] rcgen::Error),
}

impl From<PkiError> for Failure {
    fn from(error: PkiError) -> Self {
        Self::new(ErrorReason::Internal, format!("cannot make a certificate: {error}"))
    }
}

/// A PKCS #8 private key. It is zeroed when dropped, and omitted from `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct PrivateKey(Zeroizing<Vec<u8>>);

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey(..)")
    }
}

impl PrivateKey {
    /// Generates a P-256 key.
    ///
    /// # Errors
    /// The random number generator fails.
    pub fn generate() -> Result<Self, PkiError> {
        Ok(Self(Zeroizing::new(KeyPair::generate()?.serialize_der())))
    }

    /// Parses a key from PKCS #8 DER.
    ///
    /// # Errors
    /// The data is not a supported PKCS #8 key.
    pub fn from_pkcs8(der: &[u8]) -> Result<Self, PkiError> {
        let key = Self(Zeroizing::new(der.to_vec()));
        key.pair()?;
        Ok(key)
    }

    /// Parses a key from PEM.
    ///
    /// # Errors
    /// The text holds no PKCS #8 key.
    pub fn from_pem(pem: &str) -> Result<Self, PkiError> {
        let key = PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes());
        let key = key.map_err(|error| PkiError::BadKey(error.to_string()))?;
        Self::from_pkcs8(key.secret_pkcs8_der())
    }

    /// The key as PKCS #8 DER.
    pub fn pkcs8(&self) -> &[u8] {
        &self.0
    }

    /// The key as PEM.
    pub fn pem(&self) -> Zeroizing<String> {
        Zeroizing::new(pem_text("PRIVATE KEY", &self.0))
    }

    /// The key in the type that rustls expects.
    pub(super) fn der(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.0.to_vec()).into()
    }

    fn pair(&self) -> Result<KeyPair, PkiError> {
        KeyPair::try_from(self.pkcs8()).map_err(|error| PkiError::BadKey(error.to_string()))
    }

    /// Whether `certificate` is one for this key.
    pub fn matches(&self, certificate: &[u8]) -> bool {
        let Ok((_, parsed)) = x509_parser::parse_x509_certificate(certificate) else {
            return false;
        };
        let public = parsed.public_key().subject_public_key.data.as_ref();
        self.pair().is_ok_and(|pair| pair.public_key_raw() == public)
    }

    /// Creates a DER signing request for this key. It requests no name, because the issuer decides that.
    ///
    /// # Errors
    /// The key cannot sign.
    pub fn signing_request(&self) -> Result<Vec<u8>, PkiError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        Ok(params.serialize_request(&self.pair()?)?.der().to_vec())
    }
}

/// A certificate with its key.
#[derive(Clone, Debug)]
pub struct Issued {
    pub certificate: CertificateDer<'static>,
    pub key: PrivateKey,
}

/// A CA with its key.
#[derive(Clone, Debug)]
pub struct Ca {
    root: Root,
    certificate: CertificateDer<'static>,
    key: PrivateKey,
}

impl Ca {
    /// Generates a CA for a cluster.
    ///
    /// # Errors
    /// The random number generator fails, or `now` is beyond the year 9999.
    pub fn generate(root: Root, cluster: ClusterId, now: WallTime) -> Result<Self, PkiError> {
        let key = PrivateKey::generate()?;
        let mut params = CertificateParams::default();
        // Certificates and rotations refer to a CA by name, so add a random tag to make it unique.
        let tag = super::hexadecimal(&rand::random::<[u8; 4]>());
        params.distinguished_name = named(&format!("{} of {cluster}", root.title()));
        params.distinguished_name.push(DnType::OrganizationalUnitName, tag);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.serial_number = Some(serial());
        // Make the CA valid from 1970. It is never renewed, so it must stay usable even if `now` turns out to be wrong.
        params.not_before = OffsetDateTime::UNIX_EPOCH;
        (_, params.not_after) = period(now.max(EARLIEST), CA_LIFETIME)?;
        let certificate = params.self_signed(&key.pair()?)?.der().clone();
        Ok(Self { root, certificate, key })
    }

    /// Assembles a CA from its certificate and key.
    ///
    /// # Errors
    /// The certificate is not a CA's, or does not match the key.
    pub fn from_parts(
        root: Root,
        certificate: CertificateDer<'static>,
        key: PrivateKey,
    ) -> Result<Self, PkiError> {
        let (_, parsed) = x509_parser::parse_x509_certificate(&certificate)
            .map_err(|_| BadIdentity::NoCertificate)?;
        if !parsed.is_ca() {
            return Err(PkiError::NotACa(root));
        }
        if !key.matches(&certificate) {
            return Err(PkiError::OtherKey(root));
        }
        Ok(Self { root, certificate, key })
    }

    /// The kind of this CA.
    pub fn root(&self) -> Root {
        self.root
    }

    /// The CA's own certificate.
    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// The CA's private key, to be shared with other members that issue certificates.
    pub fn key(&self) -> &PrivateKey {
        &self.key
    }

    /// Issues a member certificate for the key of a signing request.
    ///
    /// # Errors
    /// The request is malformed, or its signature is not by its key.
    pub fn issue_member(
        &self,
        request: &[u8],
        identity: MemberIdentity,
        now: WallTime,
    ) -> Result<CertificateDer<'static>, PkiError> {
        self.require_root(Root::Peer, "members")?;
        if request.len() > REQUEST_LIMIT {
            return Err(PkiError::RequestTooLong(request.len()));
        }
        let mut request = CertificateSigningRequestParams::from_der(&request.into())
            .map_err(PkiError::BadRequest)?;
        let mut params = self.params(&format!("Sluice member {}", identity.node), LIFETIME, now)?;
        params.subject_alt_names =
            vec![uri(&identity)?, SanType::DnsName(MEMBER_DNS_NAME.try_into()?)];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        // Keep only the request's key, and discard everything else that it asks for.
        request.params = params;
        Ok(request.signed_by(&self.issuer()?)?.der().clone())
    }

    /// Issues an API client certificate with a new key.
    ///
    /// # Errors
    /// The client's name is invalid.
    pub fn issue_client(
        &self,
        identity: &ClientIdentity,
        lifetime: Duration,
        now: WallTime,
    ) -> Result<Issued, PkiError> {
        self.require_root(Root::Client, "clients")?;
        identity::check_client_name(&identity.name)?;
        let mut params = self.params(&identity.name, lifetime, now)?;
        params.subject_alt_names = vec![uri(identity)?];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let key = PrivateKey::generate()?;
        Ok(Issued { certificate: self.certify(&params, &key)?, key })
    }

    /// Issues an API server certificate for `key`. `hosts` are the server's names and addresses.
    ///
    /// # Errors
    /// `hosts` is empty, or an entry is neither a DNS name nor an IP address.
    pub fn issue_server(
        &self,
        key: &PrivateKey,
        hosts: &[String],
        now: WallTime,
    ) -> Result<CertificateDer<'static>, PkiError> {
        self.require_root(Root::Client, "servers")?;
        let first = hosts.first().ok_or(PkiError::NoHost)?;
        let mut params = self.params(first, LIFETIME, now)?;
        params.subject_alt_names = hosts.iter().map(|host| name(host)).collect::<Result<_, _>>()?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        self.certify(&params, key)
    }

    fn certify(
        &self,
        params: &CertificateParams,
        key: &PrivateKey,
    ) -> Result<CertificateDer<'static>, PkiError> {
        Ok(params.signed_by(&key.pair()?, &self.issuer()?)?.der().clone())
    }

    fn require_root(&self, root: Root, whom: &'static str) -> Result<(), PkiError> {
        if self.root == root { Ok(()) } else { Err(PkiError::WrongRoot(self.root, whom)) }
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, PkiError> {
        Ok(Issuer::from_ca_cert_der(&self.certificate, self.key.pair()?)?)
    }

    /// Returns the parameters common to all certificates. The validity is capped at the CA's.
    fn params(
        &self,
        common_name: &str,
        lifetime: Duration,
        now: WallTime,
    ) -> Result<CertificateParams, PkiError> {
        let (_, end) = identity::validity(&self.certificate)?;
        if end <= now {
            return Err(PkiError::CaEnded(self.root, super::format_time(end)));
        }
        let mut params = CertificateParams::default();
        params.distinguished_name = named(common_name);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        params.serial_number = Some(serial());
        let (not_before, not_after) = period(now, lifetime)?;
        params.not_before = not_before;
        params.not_after = not_after.min(calendar(end.0)?);
        Ok(params)
    }
}

/// Whether a certificate should be renewed: two thirds of its lifetime have passed, or its validity starts in the
/// future because the issuer's clock was ahead.
///
/// # Errors
/// The certificate is malformed.
pub fn renewal_due(certificate: &[u8], now: WallTime) -> Result<bool, BadIdentity> {
    let (begin, end) = identity::validity(certificate)?;
    Ok((EARLIEST..begin).contains(&now)
        || now.0 >= begin.0 + (end.0.saturating_sub(begin.0)) / 3 * 2)
}

/// Whether a certificate names this CA as its issuer. Verifying the signature is left to TLS.
pub fn names_issuer(certificate: &[u8], ca: &[u8]) -> bool {
    let parsed = |der| x509_parser::parse_x509_certificate(der).ok();
    let (Some((_, issued)), Some((_, issuer))) = (parsed(certificate), parsed(ca)) else {
        return false;
    };
    issued.issuer() == issuer.subject()
}

/// Returns the SHA-256 of a certificate, which join tokens pin.
pub fn fingerprint(certificate: &[u8]) -> [u8; 32] {
    Sha256::digest(certificate).into()
}

/// A certificate as PEM.
pub fn certificate_pem(certificate: &[u8]) -> String {
    pem_text("CERTIFICATE", certificate)
}

/// Several certificates as PEM.
pub fn bundle_pem(certificates: &[CertificateDer<'_>]) -> String {
    certificates.iter().map(|certificate| certificate_pem(certificate)).collect()
}

/// Parses the certificates in a PEM text, which must hold at least one.
///
/// # Errors
/// The text holds no certificate, or a malformed one.
pub fn certificates_from_pem(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, PkiError> {
    let certificates = CertificateDer::pem_slice_iter(pem)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| PkiError::BadPem(error.to_string()))?;
    if certificates.is_empty() {
        return Err(PkiError::BadPem("it holds none".to_owned()));
    }
    Ok(certificates)
}

fn pem_text(label: &str, der: &[u8]) -> String {
    let encoded = Zeroizing::new(STANDARD.encode(der));
    // Allocate once, so that reallocation leaves no copies of a key in memory.
    let mut text = String::with_capacity(encoded.len() * 2 + 64);
    text.push_str("-----BEGIN ");
    text.push_str(label);
    text.push_str("-----\n");
    let mut rest = encoded.as_str();
    while !rest.is_empty() {
        let (line, after) = rest.split_at(rest.len().min(64));
        text.push_str(line);
        text.push('\n');
        rest = after;
    }
    text.push_str("-----END ");
    text.push_str(label);
    text.push_str("-----\n");
    text
}

fn named(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name);
    name
}

fn uri(identity: &impl fmt::Display) -> Result<SanType, PkiError> {
    Ok(SanType::URI(identity.to_string().try_into()?))
}

fn name(host: &str) -> Result<SanType, PkiError> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(SanType::IpAddress(address));
    }
    let bad = || PkiError::BadHost(host.to_owned());
    let valid = rustls_pki_types::DnsName::try_from(host).map_err(|_| bad())?;
    Ok(SanType::DnsName(valid.as_ref().try_into().map_err(|_| bad())?))
}

/// Returns a serial number of 16 random bytes. The first byte is neither negative nor zero, so that the DER encoding is
/// canonical.
fn serial() -> SerialNumber {
    let mut bytes = [0; 16];
    rand::rng().fill_bytes(&mut bytes);
    bytes[0] = bytes[0] & 0x7f | 0x40;
    SerialNumber::from(bytes.to_vec())
}

fn period(now: WallTime, lifetime: Duration) -> Result<(OffsetDateTime, OffsetDateTime), PkiError> {
    let milliseconds = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let begin = now.0.saturating_sub(milliseconds(BACKDATE));
    Ok((calendar(begin)?, calendar(now.0.saturating_add(milliseconds(lifetime)))?))
}

fn calendar(milliseconds: u64) -> Result<OffsetDateTime, PkiError> {
    i64::try_from(milliseconds / 1000)
        .ok()
        .and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok())
        .ok_or(PkiError::BadTime(milliseconds))
}
