//! Decides when to warn about a certificate's expiry, and which remedy to suggest.

use bridge_model::replicated::WallTime;
use bridge_model::text::Quoted;
use bridge_model::types::Name;

use super::{format_time, identity, pki};

pub(crate) const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Maximum time before a certificate's expiry at which warnings start.
const LONGEST_NOTICE_MS: u64 = 365 * DAY_MS;

/// The purpose of a certificate on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// Identifies this host to other members.
    Member,
    /// Identifies the API server; issued by the cluster.
    Server,
    /// The cluster's CA for members.
    PeerCa,
    /// The cluster's CA for API clients and servers.
    ClientCa,
    /// A server certificate, a certificate of its chain, or a trusted CA that the operator has installed.
    Operator,
    /// Identifies a client to this host's API.
    Client,
}

impl Usage {
    /// The usage's name in conditions and lists.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Server => "api",
            Self::PeerCa => "peer-ca",
            Self::ClientCa => "client-ca",
            Self::Operator => "operator",
            Self::Client => "client",
        }
    }
}

/// A certificate that this host presents or trusts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InUse {
    pub usage: Usage,
    pub subject: String,
    /// SHA-256 of the certificate.
    pub fingerprint: [u8; 32],
    /// The start of the validity period.
    pub not_before: WallTime,
    /// The end of the validity period.
    pub not_after: WallTime,
}

impl InUse {
    /// Parses a DER certificate. Returns `None` if it is malformed.
    pub fn read(usage: Usage, der: &[u8]) -> Option<Self> {
        let (not_before, not_after) = identity::validity(der).ok()?;
        let subject = x509_parser::parse_x509_certificate(der).ok()?.1.subject().to_string();
        Some(Self { usage, subject, fingerprint: pki::fingerprint(der), not_before, not_after })
    }

    fn warns_from(&self) -> WallTime {
        WallTime(self.not_after.0 - notice_ms(self.not_after.0.saturating_sub(self.not_before.0)))
    }
}

/// Returns how long before its end a credential has a warning: for the last quarter of its lifetime. Renewal, by Sluice or
/// ACME, is due with a third left, so by then it has been failing for a while.
pub(crate) fn notice_ms(lifetime_ms: u64) -> u64 {
    (lifetime_ms / 4).min(LONGEST_NOTICE_MS)
}

/// Words the end of a credential.
pub(crate) fn when(end: WallTime, is_expired: bool, now: WallTime) -> String {
    let time = format_time(end);
    let date = time.split_once('T').map_or(time.as_str(), |(date, _)| date);
    match end.0.saturating_sub(now.0) {
        _ if is_expired => format!("expired on {date}"),
        left @ DAY_MS.. => format!("expires on {date}, in {} d", left / DAY_MS),
        _ => format!("expires at {time}"),
    }
}

/// The source of a member's renewed certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// The member holds the CA keys and issues its own certificate.
    Itself,
    /// A gateway or witness issues the certificate.
    ByOthers,
}

/// A certificate or token that has expired or soon will.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The certificate's usage. `None` for an API token.
    pub usage: Option<Usage>,
    /// The certificate's subject, or the token's name.
    pub subject: String,
    pub is_expired: bool,
    /// A message that names the credential, its expiry date and the remedy.
    pub message: String,
}

/// The warnings for the certificates of the member `host`.
pub fn warnings(all: &[InUse], host: &Name, renewal: Renewal, now: WallTime) -> Vec<Expiry> {
    // No certificate outlives its CA. Renewing one that expires with its CA gains nothing, so only the CA is reported.
    let ends_with_ca = |leaf: &InUse| {
        let ca = match leaf.usage {
            Usage::Member => Usage::PeerCa,
            Usage::Server | Usage::Client => Usage::ClientCa,
            Usage::PeerCa | Usage::ClientCa | Usage::Operator => return false,
        };
        all.iter().any(|other| other.usage == ca && other.not_after == leaf.not_after)
    };
    let due = all.iter().filter(|held| now >= held.warns_from() && !ends_with_ca(held));
    due.map(|held| warning(held, host, renewal, now)).collect()
}

fn warning(held: &InUse, host: &Name, renewal: Renewal, now: WallTime) -> Expiry {
    let is_expired = now > held.not_after;
    let what = match held.usage {
        Usage::Member => format!("the member certificate of {host}"),
        Usage::Server => format!("the API certificate of {host}"),
        Usage::PeerCa => "the CA for members".to_owned(),
        Usage::ClientCa => "the CA for API clients".to_owned(),
        Usage::Client => format!("the certificate of the client {}", Quoted(&held.subject)),
        Usage::Operator => format!("your certificate {}", Quoted(&held.subject)),
    };
    let when = when(held.not_after, is_expired, now);
    let remedy = match (held.usage, renewal) {
        (Usage::Member, Renewal::ByOthers) => {
            "no gateway or witness has renewed it; check that this host reaches one".to_owned()
        }
        (Usage::Member | Usage::Server, _) => {
            "this host has not renewed it; its log says why, for example a full disk".to_owned()
        }
        (Usage::PeerCa | Usage::ClientCa, _) => {
            "replace the CAs; see \"Rotate the CAs\" in docs/operate/security.md".to_owned()
        }
        (Usage::Client, _) => {
            "give the client a new one from `sluice cluster certificate`".to_owned()
        }
        (Usage::Operator, _) => {
            "replace it in the `tls` folder; the files are read again without a restart".to_owned()
        }
    };
    let message = format!("{what} {when}: {remedy}");
    Expiry { usage: Some(held.usage), subject: held.subject.clone(), is_expired, message }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::{Clients, MEMORY_MS};
    use crate::identity::{Certified, ClientIdentity};

    fn valid_for_days(usage: Usage, days: u64) -> InUse {
        let (not_before, not_after) = (WallTime(0), WallTime(days * DAY_MS));
        InUse { usage, subject: "CN=a\nb".into(), fingerprint: [0; 32], not_before, not_after }
    }

    fn at(all: &[InUse], now: u64) -> Vec<Expiry> {
        warnings(all, &"node-7".parse().unwrap(), Renewal::ByOthers, WallTime(now))
    }

    #[test]
    fn expiry_warning_starts_in_last_quarter_and_at_most_a_year_ahead() {
        for (usage, days, notice) in [
            (Usage::Member, 364, 91),
            (Usage::Server, 364, 91),
            (Usage::Operator, 88, 22),
            (Usage::PeerCa, 3650, 365),
            (Usage::ClientCa, 3650, 365),
        ] {
            let (held, end) = ([valid_for_days(usage, days)], days * DAY_MS);
            let first = end - notice * DAY_MS;

            assert_eq!(at(&held, first - 1), [], "{usage:?}");
            assert!(at(&held, first)[0].message.contains(&format!("in {notice} d")), "{usage:?}");
            assert!(at(&held, end - 1)[0].message.contains("expires at "), "{usage:?}");
            assert!(!at(&held, end)[0].is_expired, "{usage:?}");
            assert!(at(&held, end + 1)[0].is_expired, "{usage:?}");
        }
    }

    #[test]
    fn clients_certificate_warns_until_it_is_replaced_or_out_of_use() {
        use bridge_model::replicated::{ApiRole, ClusterId, Scope};

        let (clients, now) = (Clients::default(), 80 * DAY_MS);
        let present = |terms: &str, from: u64, to: u64| {
            let scope = Scope::from_terms([terms]).unwrap();
            let (cluster, role) = (ClusterId::default(), ApiRole::Provisioner);
            let certified = Certified {
                identity: ClientIdentity { cluster, name: "neutron".to_owned(), role, scope },
                key: [0; 32],
                fingerprint: [0; 32],
                not_before: WallTime(from * DAY_MS),
                not_after: WallTime(to * DAY_MS),
                issuers: Vec::new(),
            };
            clients.record_certificate(&certified, WallTime(now));
            at(&clients.certificates(WallTime(now)), now)
        };

        assert_eq!(present("vids=7", 79, 80), [], "a person's, for a day");
        for (terms, from, to) in [("owner=cloud", 79, 80), ("vids=7", 78, 80), ("vids=7", 0, 100)] {
            assert!(present(terms, from, to)[0].message.contains("client \"neutron\" expires"));
            assert_eq!(present(terms, 0, 400), []);
        }
        let end = now + MEMORY_MS;
        assert_eq!([end, end + 1].map(|at| clients.certificates(WallTime(at)).len()), [1, 0]);
    }

    #[test]
    fn only_the_ca_is_reported_when_both_expire_at_the_same_time() {
        let found =
            at(&[valid_for_days(Usage::Member, 9), valid_for_days(Usage::PeerCa, 9)], 10 * DAY_MS);

        assert_eq!(
            found.iter().filter_map(|expiry| expiry.usage).collect::<Vec<_>>(),
            [Usage::PeerCa]
        );
    }

    #[test]
    fn operator_certificate_subject_is_escaped_in_warnings() {
        let found = at(&[valid_for_days(Usage::Operator, 1)], 2 * DAY_MS);

        assert!(
            found[0].message.starts_with(r#"your certificate "CN=a\nb" expired on 1970-01-02"#)
        );
    }
}
