//! Fuzzes signed and checksummed messages: heartbeats, claims, loop and trunk probes, switchover messages, reports of
//! strays, tokens and certificates.
//!
//! A fuzzer cannot guess an HMAC, so the input is sealed here with the correct key, as a member would do.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bridge_model::key::ClusterKey;
use bridge_model::types::{MacAddr, Tpid};
use cluster_security::identity::{self, ClientIdentity, MemberIdentity};
use cluster_security::token::{ApiToken, JOIN_PREFIX, JoinToken};
use failover::announce::strays;
use failover::claims::Claim;
use failover::heartbeat::Heartbeat;
use failover::paths::notice::{Notice, Secret};
use failover::probing;
use failover::switchover::digest;
use failover::transit::Hello;
use hmac::{Hmac, KeyInit as _, Mac as _};
use protocols::loop_detect::Probe;
use sha2::{Digest as _, Sha256};
use wire::ethernet::Header;
use wire::probe::Envelope;

use crate::Outcome;

const SECRET: [u8; 32] = [7; 32];
const TAG_BYTES: usize = 16;
const TOKEN_CHECKSUM_BYTES: usize = 4;
const SOURCE: MacAddr = MacAddr::new([2, 0, 0, 0, 0, 1]);

/// Passes the input to every parser. Any message that parses must round-trip.
pub fn sealed(input: &[u8]) -> Outcome {
    let key = ClusterKey::new(SECRET);
    let sealed = seal(input);
    assert!(Heartbeat::open(input, &ClusterKey::new([8; 32])).is_err(), "read without the key");
    let text = String::from_utf8_lossy(input);
    let read = [
        heartbeat(&sealed, &key),
        claim(&sealed, &key),
        probe(&sealed, &key),
        trunk_probe(&sealed, &key),
        trunk_report(&sealed, &key),
        switchover(&sealed, &key),
        stray_report(&sealed, &key),
        failure_notice(&sealed),
        pseudowire_hello(input),
        join_token(&with_checksum(input)),
        join_token(&text),
        api_token(&text),
        identity_uri(&text),
        certificate(input),
    ];
    Outcome::from(read.iter().any(Option::is_some))
}

fn seal(body: &[u8]) -> Vec<u8> {
    let Ok(hmac) = Hmac::<Sha256>::new_from_slice(&SECRET) else { panic!("HMAC takes any key") };
    [body, &hmac.chain_update(body).finalize().into_bytes()[..TAG_BYTES]].concat()
}

fn with_checksum(content: &[u8]) -> String {
    let bytes = [content, &Sha256::digest(content)[..TOKEN_CHECKSUM_BYTES]].concat();
    format!("{JOIN_PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
}

fn heartbeat(sealed: &[u8], key: &ClusterKey) -> Option<()> {
    let heartbeat = Heartbeat::open(sealed, key).ok()?;
    assert_eq!(Heartbeat::open(&heartbeat.seal(key), key), Ok(heartbeat));
    Some(())
}

/// Checks that a parsed claim round-trips. Claims are parsed even without a valid HMAC, so any end host can reach the
/// whole parser.
fn claim(sealed: &[u8], key: &ClusterKey) -> Option<()> {
    let claim = Claim::open(sealed, Some(key))?.claim;
    assert_eq!(Claim::open(&claim.seal(None), None).map(|again| again.claim), Some(claim));
    Some(())
}

fn pseudowire_hello(input: &[u8]) -> Option<()> {
    let hello = Hello::parse(input)?;
    assert_eq!(Hello::parse(&hello.to_bytes()), Some(hello));
    Some(())
}

fn probe(sealed: &[u8], key: &ClusterKey) -> Option<()> {
    let open = |frame: &[u8]| Probe::open(frame, &Header::parse(frame).ok()?, key).ok();
    let probe = open(&Envelope::Legacy.frame(SOURCE, &[], sealed))?;
    assert_eq!(open(&probe.frame(key, Envelope::Quiet, SOURCE, Tpid::CTag)), Some(probe));
    Some(())
}

fn trunk_probe(sealed: &[u8], key: &ClusterKey) -> Option<()> {
    let probe = probing::Probe::open(sealed, key)?;
    assert_eq!(probing::Probe::open(&probe.seal(key), key), Some(probe));
    Some(())
}

fn trunk_report(sealed: &[u8], key: &ClusterKey) -> Option<()> {
    let report = probing::Report::open(sealed, key)?;
    assert_eq!(probing::Report::open(&report.seal(key), key), Some(report));
    Some(())
}

fn switchover(sealed: &[u8], key: &ClusterKey) -> Option<()> {
    let mut frames = digest::open(sealed, key)?;
    frames.truncate(digest::MAX_FRAMES);
    assert_eq!(digest::open(&digest::seal(&frames, key), key), Some(frames));
    Some(())
}

fn stray_report(sealed: &[u8], key: &ClusterKey) -> Option<()> {
    let all = strays::open(sealed, key)?;
    let again = strays::seal(&all, key).into_iter().map(|message| strays::open(&message, key));
    assert_eq!(again.collect::<Option<Vec<_>>>().map(|parts| parts.concat()), Some(all));
    Some(())
}

fn failure_notice(sealed: &[u8]) -> Option<()> {
    let secret = Secret(SECRET);
    let notice = Notice::open(sealed, secret)?;
    assert_eq!(Notice::sender(sealed), Some(notice.from));
    assert_eq!(Notice::open(&notice.seal(secret), secret), Some(notice));
    Some(())
}

fn join_token(text: &str) -> Option<()> {
    let token = JoinToken::from_text(text).ok()?;
    assert_eq!(JoinToken::from_text(&token.text()).ok(), Some(token));
    Some(())
}

fn api_token(text: &str) -> Option<()> {
    let token = ApiToken::from_text(text).ok()?;
    assert_eq!(ApiToken::from_text(&token.text()).ok(), Some(token));
    Some(())
}

/// Checks that an identity URI has only one spelling.
fn identity_uri(uri: &str) -> Option<()> {
    let member = MemberIdentity::from_uri(uri).map(|member| member.to_string());
    let written =
        member.or_else(|_| ClientIdentity::from_uri(uri).map(|client| client.to_string()));
    assert_eq!(written.ok()?, uri);
    Some(())
}

/// Checks that no certificate identifies both a member and a client.
fn certificate(der: &[u8]) -> Option<()> {
    let is_member = MemberIdentity::from_certificate(der).is_ok();
    let is_client = ClientIdentity::from_certificate(der).is_ok();
    assert!(!(is_member && is_client));
    identity::validity(der).ok().map(drop)
}
