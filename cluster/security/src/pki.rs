//! The two CAs of a cluster, and the certificates that they issue.
//!
//! What a certificate says is decided here, never by whoever asks for it: of a signing request only the
//! public key is used, and only after its holder has proved to have the private one. One CA
//! issues for members, the other for clients of the API and for the servers that clients talk to; neither
//! can issue for the other, and what each certificate may be used for is written in it, so that a client
//! cannot pose as a server.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bridge_model::replicated::{ClusterId, Replacement, Rotation, WallTime};
use bridge_model::text::Quoted;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use rand::RngCore as _;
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

/// How long a CA lasts.
pub const CA_LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// How long the certificates of members and API servers last. They are renewed when two thirds are over.
pub const LIFETIME: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// How far a certificate reaches back, for hosts whose clocks are behind.
const BACKDATE: Duration = Duration::from_secs(60 * 60);

/// 2026-01-01, before this code was written. A clock that shows less is known to be wrong.
const EARLIEST: WallTime = WallTime(1_767_225_600_000);

/// The longest signing request that is read, in octets.
const REQUEST_LIMIT: usize = 8 * 1024;

/// Whom a CA issues certificates to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Root {
    /// Members of the cluster.
    Peer,
    /// Clients of the API, and the servers that they talk to.
    Client,
}

impl Root {
    /// Both of them.
    pub const BOTH: [Self; 2] = [Self::Peer, Self::Client];

    /// What a rotation does to this CA.
    pub const fn replacement(self, rotation: &Rotation) -> &Replacement {
        match self {
            Self::Peer => &rotation.peer,
            Self::Client => &rotation.client,
        }
    }

    /// How the names of the CAs that we generate begin.
    fn title(self) -> String {
        format!("Sluice {self} authority")
    }

    /// Whether `certificate` is such a CA, as opposed to one that the operator has added.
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

/// Why there is no certificate.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each says it in its message")]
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

/// A private key, PKCS #8. It is wiped when dropped, and never shown.
#[derive(Clone, PartialEq, Eq)]
pub struct PrivateKey(Zeroizing<Vec<u8>>);

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey(..)")
    }
}

impl PrivateKey {
    /// A new one, P-256.
    ///
    /// # Errors
    /// The random number generator fails.
    pub fn generate() -> Result<Self, PkiError> {
        Ok(Self(Zeroizing::new(KeyPair::generate()?.serialize_der())))
    }

    /// From PKCS #8 DER.
    ///
    /// # Errors
    /// It is none.
    pub fn from_pkcs8(der: &[u8]) -> Result<Self, PkiError> {
        let key = Self(Zeroizing::new(der.to_vec()));
        key.pair()?;
        Ok(key)
    }

    /// From PEM.
    ///
    /// # Errors
    /// There is no PKCS #8 key in it.
    pub fn from_pem(pem: &str) -> Result<Self, PkiError> {
        let key = PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes());
        let key = key.map_err(|error| PkiError::BadKey(error.to_string()))?;
        Self::from_pkcs8(key.secret_pkcs8_der())
    }

    /// As PKCS #8 DER.
    pub fn pkcs8(&self) -> &[u8] {
        &self.0
    }

    /// As PEM.
    pub fn pem(&self) -> Zeroizing<String> {
        Zeroizing::new(pem_text("PRIVATE KEY", &self.0))
    }

    /// For rustls.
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

    /// A signing request for this key, DER. It asks for no name: those who sign decide.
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
    /// The certificate.
    pub certificate: CertificateDer<'static>,
    /// Its private key.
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
    /// A new one for a cluster.
    ///
    /// # Errors
    /// The random number generator fails, or `now` is beyond the year 9999.
    pub fn generate(root: Root, cluster: ClusterId, now: WallTime) -> Result<Self, PkiError> {
        let key = PrivateKey::generate()?;
        let mut params = CertificateParams::default();
        // A name is how certificates and rotations refer to a CA, so each one has its own.
        let tag = super::hexadecimal(&rand::random::<[u8; 4]>());
        params.distinguished_name = named(&format!("{} of {cluster}", root.title()));
        params.distinguished_name.push(DnType::OrganizationalUnitName, tag);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.serial_number = Some(serial());
        // Nothing renews a CA, so it has to be valid even if `now` turns out to be wrong.
        params.not_before = OffsetDateTime::UNIX_EPOCH;
        (_, params.not_after) = period(now.max(EARLIEST), CA_LIFETIME)?;
        let certificate = params.self_signed(&key.pair()?)?.der().clone();
        Ok(Self { root, certificate, key })
    }

    /// Of its parts.
    ///
    /// # Errors
    /// They do not belong together.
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

    /// Whom it issues certificates to.
    pub fn root(&self) -> Root {
        self.root
    }

    /// Its certificate.
    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// Its key, for members that issue as well.
    pub fn key(&self) -> &PrivateKey {
        &self.key
    }

    /// A certificate for a member, for the key of its signing request.
    ///
    /// # Errors
    /// The request is malformed, or its signature is not by its key.
    pub fn issue_member(
        &self,
        request: &[u8],
        identity: MemberIdentity,
        now: WallTime,
    ) -> Result<CertificateDer<'static>, PkiError> {
        self.demand(Root::Peer, "members")?;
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
        // Everything but the key is ours: what the request asks for is dropped.
        request.params = params;
        Ok(request.signed_by(&self.issuer()?)?.der().clone())
    }

    /// A certificate for a client of the API, with a new key.
    ///
    /// # Errors
    /// The client cannot have that name.
    pub fn issue_client(
        &self,
        identity: &ClientIdentity,
        lifetime: Duration,
        now: WallTime,
    ) -> Result<Issued, PkiError> {
        self.demand(Root::Client, "clients")?;
        identity::check_client_name(&identity.name)?;
        let mut params = self.params(&identity.name, lifetime, now)?;
        params.subject_alt_names = vec![uri(identity)?];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let key = PrivateKey::generate()?;
        Ok(Issued { certificate: self.certify(&params, &key)?, key })
    }

    /// A certificate for the API server of a host, for `key`. `hosts`: its names and addresses.
    ///
    /// # Errors
    /// One of `hosts` is neither, or there is none.
    pub fn issue_server(
        &self,
        key: &PrivateKey,
        hosts: &[String],
        now: WallTime,
    ) -> Result<CertificateDer<'static>, PkiError> {
        self.demand(Root::Client, "servers")?;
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

    fn demand(&self, root: Root, whom: &'static str) -> Result<(), PkiError> {
        if self.root == root { Ok(()) } else { Err(PkiError::WrongRoot(self.root, whom)) }
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, PkiError> {
        Ok(Issuer::from_ca_cert_der(&self.certificate, self.key.pair()?)?)
    }

    /// What all certificates have in common. None outlives its CA.
    fn params(
        &self,
        common_name: &str,
        lifetime: Duration,
        now: WallTime,
    ) -> Result<CertificateParams, PkiError> {
        let (_, end) = identity::validity(&self.certificate)?;
        if end <= now {
            return Err(PkiError::CaEnded(self.root, super::written(end)));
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

/// Whether a certificate should be renewed: two thirds of its time are over, or a clock that was ahead has dated
/// it in the future.
///
/// # Errors
/// It is no certificate.
pub fn renewal_due(certificate: &[u8], now: WallTime) -> Result<bool, BadIdentity> {
    let (begin, end) = identity::validity(certificate)?;
    Ok((EARLIEST..begin).contains(&now)
        || now.0 >= begin.0 + (end.0.saturating_sub(begin.0)) / 3 * 2)
}

/// Whether a certificate names this CA as the one that issued it. That it is so is for TLS to
/// verify.
pub fn names_issuer(certificate: &[u8], ca: &[u8]) -> bool {
    let parsed = |der| x509_parser::parse_x509_certificate(der).ok();
    let (Some((_, issued)), Some((_, issuer))) = (parsed(certificate), parsed(ca)) else {
        return false;
    };
    issued.issuer() == issuer.subject()
}

/// SHA-256 of a certificate: what join tokens pin.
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

/// The certificates in a PEM text; at least one.
///
/// # Errors
/// There is none, or one is malformed.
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
    // Reserved at once, so that growing leaves no copies of a key behind.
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

/// 16 random octets. The first is neither negative nor zero, so that the number has one form.
fn serial() -> SerialNumber {
    let mut octets = [0; 16];
    rand::rng().fill_bytes(&mut octets);
    octets[0] = octets[0] & 0x7f | 0x40;
    SerialNumber::from(octets.to_vec())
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
