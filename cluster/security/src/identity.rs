//! Encodes identities in certificates and parses them back. Anything non-canonical is refused with a reason, because an
//! attacker could exploit an ambiguous name.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use bridge_model::replicated::{ApiRole, CaId, ClusterId, NodeId, Scope, WallTime};
use bridge_model::text::Quoted;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use sha2::{Digest as _, Sha256};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::x509::X509Name;

/// The DNS name in every member certificate. A joining host, which knows no member IDs yet, verifies this name.
pub const MEMBER_DNS_NAME: &str = "sluice-member";

/// The DNS name in every API server certificate that a cluster issues, so that one channel can span its members.
pub const API_DNS_NAME: &str = "sluice-api";

/// Maximum length of a client name, in bytes.
const CLIENT_NAME_LIMIT: usize = 63;

/// The identity in a member certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct MemberIdentity {
    pub cluster: ClusterId,
    pub node: NodeId,
}

/// The identity in an API client certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientIdentity {
    /// The cluster that issued the certificate.
    pub cluster: ClusterId,
    pub name: String,
    /// The role that the certificate grants.
    pub role: ApiRole,
    /// The owner and limits. They follow the role in the URI, so a release that does not know them refuses the
    /// certificate.
    pub scope: Scope,
}

/// An identity together with the other data read from its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certified<T> {
    pub identity: T,
    /// SHA-256 of the certificate's public key (the `SubjectPublicKeyInfo`).
    pub key: [u8; 32],
    /// SHA-256 of the certificate.
    pub fingerprint: [u8; 32],
    /// The start of the validity period.
    pub not_before: WallTime,
    /// The end of the validity period.
    pub not_after: WallTime,
    /// The CAs that the certificate's chain names as issuers.
    pub issuers: Vec<CaId>,
}

impl<T> Certified<T> {
    /// Adds the issuers of the accompanying chain, so that an intermediate CA cannot hide the root.
    #[must_use]
    pub fn with_chain(mut self, chain: &[impl AsRef<[u8]>]) -> Self {
        let links = chain.iter().map(AsRef::as_ref).filter(|link| issuer_id(link) != ca_id(link));
        self.issuers.extend(links.map(issuer_id));
        self
    }

    /// Checks that no issuer is retired. Runs for each request, because a connection can outlive the CA that its
    /// handshake trusted.
    ///
    /// # Errors
    /// The certificate comes from one of the `retired` CAs.
    pub fn check_issuers(&self, retired: &BTreeSet<CaId>) -> Result<(), Failure> {
        if !self.issuers.iter().any(|issuer| retired.contains(issuer)) {
            return Ok(());
        }
        let message = "the certificate is from a CA that was retired: connect again with a new one";
        Err(Failure::new(ErrorReason::Unauthenticated, message))
    }
}

/// The reason why a certificate holds no valid identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadIdentity {
    #[error("it is not an X.509 certificate")]
    NoCertificate,
    #[error("it has trailing bytes")]
    Trailing,
    #[error("it is a CA certificate")]
    Ca,
    #[error("it has no subject alternative names")]
    NoNames,
    #[error("it has {0} URIs among its names instead of one")]
    UriCount(usize),
    #[error("it has the name {0}, which is not allowed in such a certificate")]
    ExtraName(String),
    #[error("it lacks the DNS name {MEMBER_DNS_NAME}")]
    NoDnsName,
    #[error("its URI {} is not of the form {}", Quoted(.0), .1)]
    BadUri(String, &'static str),
    #[error(
        "the name {} is not 1 to {CLIENT_NAME_LIMIT} letters, digits, dots, hyphens, underscores and at signs", Quoted(.0)
    )]
    BadName(String),
    #[error("its validity ends before 1970 or cannot be represented")]
    BadValidity,
}

const MEMBER_FORM: &str = "sluice://<cluster>/member/<number>";
const CLIENT_FORM: &str = "sluice://<cluster>/client/<name>?role=<viewer, provisioner or admin>";

impl fmt::Display for MemberIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sluice://{}/member/{}", self.cluster, self.node)
    }
}

impl fmt::Display for ClientIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sluice://{}/client/{}?role={}", self.cluster, self.name, self.role)?;
        self.scope.terms().iter().try_for_each(|term| write!(f, "&{term}"))
    }
}

/// Validates a client name. The name appears in URIs, logs and the history, so it must not be mistakable for another
/// client or for a user of the local socket.
///
/// # Errors
/// The name is empty, too long, or has a forbidden character.
pub fn check_client_name(name: &str) -> Result<(), BadIdentity> {
    let fits = (1..=CLIENT_NAME_LIMIT).contains(&name.len());
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._@-".contains(&byte);
    if fits && name.bytes().all(plain) {
        Ok(())
    } else {
        Err(BadIdentity::BadName(name.to_owned()))
    }
}

impl MemberIdentity {
    /// Parses the identity from its URI.
    ///
    /// # Errors
    /// The URI is malformed or not in canonical form.
    pub fn from_uri(uri: &str) -> Result<Self, BadIdentity> {
        let bad = || BadIdentity::BadUri(uri.to_owned(), MEMBER_FORM);
        let (cluster, rest) = split_cluster(uri).ok_or_else(bad)?;
        let node = rest.strip_prefix("member/").ok_or_else(bad)?;
        let node = node.parse().map(NodeId).map_err(|_| bad())?;
        let identity = Self { cluster, node };
        // Refuse non-canonical forms: leading zeros, signs and capitals.
        if identity.to_string() == uri { Ok(identity) } else { Err(bad()) }
    }

    /// Reads the identity from a certificate whose chain has already been verified.
    ///
    /// # Errors
    /// The certificate holds no valid member identity.
    pub fn from_certificate(der: &[u8]) -> Result<Certified<Self>, BadIdentity> {
        let certificate = parse_leaf(der)?;
        let names = Names::of(&certificate)?;
        if names.dns != [MEMBER_DNS_NAME] {
            return Err(names
                .dns
                .iter()
                .find(|name| **name != MEMBER_DNS_NAME)
                .map_or(BadIdentity::NoDnsName, |name| BadIdentity::ExtraName(name.to_string())));
        }
        certified(Self::from_uri(names.uri)?, &certificate)
    }
}

impl ClientIdentity {
    /// Parses the identity from its URI.
    ///
    /// # Errors
    /// The URI is malformed or not in canonical form.
    pub fn from_uri(uri: &str) -> Result<Self, BadIdentity> {
        let bad = || BadIdentity::BadUri(uri.to_owned(), CLIENT_FORM);
        let (cluster, rest) = split_cluster(uri).ok_or_else(bad)?;
        let (name, rest) = rest
            .strip_prefix("client/")
            .and_then(|rest| rest.split_once("?role="))
            .ok_or_else(bad)?;
        check_client_name(name)?;
        let mut terms = rest.split('&');
        let role = terms.next().unwrap_or_default();
        let roles = [ApiRole::Viewer, ApiRole::Provisioner, ApiRole::Admin];
        let role = roles.into_iter().find(|known| known.to_string() == role).ok_or_else(bad)?;
        let scope = Scope::from_terms(terms).filter(|scope| scope.suits(role)).ok_or_else(bad)?;
        let identity = Self { cluster, name: name.to_owned(), role, scope };
        if identity.to_string() == uri { Ok(identity) } else { Err(bad()) }
    }

    /// Reads the identity from a certificate whose chain has already been verified.
    ///
    /// # Errors
    /// The certificate holds no valid client identity.
    pub fn from_certificate(der: &[u8]) -> Result<Certified<Self>, BadIdentity> {
        let certificate = parse_leaf(der)?;
        let names = Names::of(&certificate)?;
        if let Some(extra) = names.dns.first() {
            return Err(BadIdentity::ExtraName((*extra).to_owned()));
        }
        certified(Self::from_uri(names.uri)?, &certificate)
    }
}

/// Returns the start and end of a certificate's validity period.
///
/// # Errors
/// The certificate is malformed, or its times cannot be represented.
pub fn validity(der: &[u8]) -> Result<(WallTime, WallTime), BadIdentity> {
    let certificate = parse_any(der)?;
    let validity = certificate.validity();
    Ok((wall(validity.not_before.timestamp())?, wall(validity.not_after.timestamp())?))
}

/// SHA-256 of the public key (the `SubjectPublicKeyInfo`) in a certificate.
///
/// # Errors
/// The certificate is malformed.
pub fn key_digest(der: &[u8]) -> Result<[u8; 32], BadIdentity> {
    Ok(Sha256::digest(parse_any(der)?.public_key().raw).into())
}

/// Returns the ID of the CA with this certificate, or all zeros if it is malformed.
pub fn ca_id(der: &[u8]) -> CaId {
    parse_any(der).map_or(CaId([0; 32]), |certificate| name_id(certificate.subject()))
}

/// Returns the ID of the CA that a certificate names as its issuer, or all zeros if it is malformed.
pub fn issuer_id(der: &[u8]) -> CaId {
    parse_any(der).map_or(CaId([0; 32]), |certificate| name_id(certificate.issuer()))
}

fn name_id(name: &X509Name<'_>) -> CaId {
    CaId(Sha256::digest(name.as_raw()).into())
}

/// The DNS names and IP addresses in the certificate of a server.
pub fn server_names(der: &[u8]) -> Vec<String> {
    let Ok(certificate) = parse_any(der) else { return Vec::new() };
    let Ok(Some(names)) = certificate.subject_alternative_name() else { return Vec::new() };
    let text = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    };
    names.value.general_names.iter().filter_map(text).collect()
}

/// The names in a certificate: one URI, and DNS names.
struct Names<'a> {
    uri: &'a str,
    dns: Vec<&'a str>,
}

impl<'a> Names<'a> {
    fn of(certificate: &'a X509Certificate<'_>) -> Result<Self, BadIdentity> {
        let names = certificate.subject_alternative_name().map_err(|_| BadIdentity::NoNames)?;
        let names = names.ok_or(BadIdentity::NoNames)?;
        let (mut uris, mut dns) = (Vec::new(), Vec::new());
        for name in &names.value.general_names {
            match name {
                GeneralName::URI(uri) => uris.push(*uri),
                GeneralName::DNSName(name) => dns.push(*name),
                other => return Err(BadIdentity::ExtraName(other.to_string())),
            }
        }
        match uris[..] {
            [uri] => Ok(Self { uri, dns }),
            _ => Err(BadIdentity::UriCount(uris.len())),
        }
    }
}

/// Splits a URI into its cluster ID and the rest.
fn split_cluster(uri: &str) -> Option<(ClusterId, &str)> {
    let (cluster, rest) = uri.strip_prefix("sluice://")?.split_once('/')?;
    if cluster.len() != 32 || !cluster.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let number = u128::from_str_radix(cluster, 16).ok()?;
    Some((ClusterId(number.to_be_bytes()), rest))
}

fn parse_any(der: &[u8]) -> Result<X509Certificate<'_>, BadIdentity> {
    let (rest, certificate) =
        x509_parser::parse_x509_certificate(der).map_err(|_| BadIdentity::NoCertificate)?;
    if rest.is_empty() { Ok(certificate) } else { Err(BadIdentity::Trailing) }
}

/// Parses an end-entity certificate, and refuses a CA certificate.
fn parse_leaf(der: &[u8]) -> Result<X509Certificate<'_>, BadIdentity> {
    let certificate = parse_any(der)?;
    if certificate.is_ca() { Err(BadIdentity::Ca) } else { Ok(certificate) }
}

fn certified<T>(
    identity: T,
    certificate: &X509Certificate<'_>,
) -> Result<Certified<T>, BadIdentity> {
    let validity = certificate.validity();
    Ok(Certified {
        identity,
        key: Sha256::digest(certificate.public_key().raw).into(),
        fingerprint: Sha256::digest(certificate.as_raw()).into(),
        not_before: wall(validity.not_before.timestamp())?,
        not_after: wall(validity.not_after.timestamp())?,
        issuers: vec![name_id(certificate.issuer())],
    })
}

fn wall(seconds: i64) -> Result<WallTime, BadIdentity> {
    let milliseconds = u64::try_from(seconds).ok().and_then(|seconds| seconds.checked_mul(1000));
    milliseconds.map(WallTime).ok_or(BadIdentity::BadValidity)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const CLUSTER: &str = "000102030405060708090a0b0c0d0e0f";

    #[test]
    fn identities_round_trip_through_uris() {
        let cluster = ClusterId([7; 16]);
        let member = MemberIdentity { cluster, node: NodeId(u64::MAX) };
        let client = ClientIdentity {
            cluster,
            name: "ci.robot@site_1-a".into(),
            role: ApiRole::Admin,
            scope: Scope::default(),
        };

        assert_eq!(MemberIdentity::from_uri(&member.to_string()), Ok(member));
        assert_eq!(ClientIdentity::from_uri(&client.to_string()), Ok(client));
    }

    #[test]
    fn scope_follows_the_role_in_a_client_uri() {
        let scope = "owner=neutron&kinds=bridges,vlanLinks&gatewayBridges=gw&vids=100-199,300";
        let uri = format!("sluice://{CLUSTER}/client/a?role=provisioner&{scope}");

        let client = ClientIdentity::from_uri(&uri).unwrap();

        assert_eq!(client.scope.terms().join("&"), scope);
        assert_eq!(client.to_string(), uri);
    }

    #[test]
    fn non_canonical_member_uris_are_refused() {
        for odd in [
            format!("sluice://{CLUSTER}/member/"),
            format!("sluice://{CLUSTER}/member/01"),
            format!("sluice://{CLUSTER}/member/+1"),
            format!("sluice://{CLUSTER}/member/1/"),
            format!("sluice://{CLUSTER}/member/1?role=admin"),
            format!("sluice://{CLUSTER}/member/18446744073709551616"),
            format!("sluice://{CLUSTER}/client/1"),
            format!("sluice://{}/member/1", CLUSTER.to_uppercase()),
            format!("sluice://{}/member/1", &CLUSTER[1..]),
            format!("sluice://+{}/member/1", &CLUSTER[1..]),
            format!("https://{CLUSTER}/member/1"),
        ] {
            let refused = MemberIdentity::from_uri(&odd);

            assert_matches!(refused, Err(BadIdentity::BadUri(..)), "{odd}: {refused:?}");
        }
    }

    #[test]
    fn non_canonical_client_uris_are_refused() {
        for odd in [
            format!("sluice://{CLUSTER}/client/a"),
            format!("sluice://{CLUSTER}/client/?role=viewer"),
            format!("sluice://{CLUSTER}/client/a?role=Admin"),
            format!("sluice://{CLUSTER}/client/a?role=admin&vids=7"),
            format!("sluice://{CLUSTER}/client/a?role=provisioner&vids=7&vids=1-4094"),
            format!("sluice://{CLUSTER}/client/a?role=provisioner&vids=all"),
            format!("sluice://{CLUSTER}/client/a?role=provisioner&hosts=h"),
            format!("sluice://{CLUSTER}/client/a?role=admin&role=viewer"),
            format!("sluice://{CLUSTER}/client/a?role=viewer?role=admin"),
            format!("sluice://{CLUSTER}/client/local:root?role=admin"),
            format!("sluice://{CLUSTER}/client/a/b?role=admin"),
            format!("sluice://{CLUSTER}/client/{}?role=admin", "a".repeat(64)),
            format!("sluice://{CLUSTER}/member/1?role=admin"),
        ] {
            assert!(ClientIdentity::from_uri(&odd).is_err(), "{odd}");
        }
    }

    #[test]
    fn malformed_certificate_yields_no_identity() {
        assert_eq!(MemberIdentity::from_certificate(b"x"), Err(BadIdentity::NoCertificate));
        assert_eq!(ClientIdentity::from_certificate(b""), Err(BadIdentity::NoCertificate));
    }
}
