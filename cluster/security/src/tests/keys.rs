//! Tests of CAs, certificates, and the files that hold them.

use std::assert_matches;

use super::*;
use crate::identity::{self, BadIdentity};

#[test]
fn certificate_takes_its_identity_from_the_issuer_and_its_key_from_the_csr() {
    let site = Site::new(CLUSTER);
    let key = PrivateKey::generate().unwrap();
    let request = key.signing_request().unwrap();

    let certificate = site.peer.issue_member(&request, site.identity(7), now()).unwrap();

    let read = MemberIdentity::from_certificate(&certificate).unwrap();
    assert_eq!(read.identity, site.identity(7));
    assert_eq!(read.key, identity::key_digest(&certificate).unwrap());
    assert!(read.not_before < now() && read.not_after > now());
    let again = site.peer.issue_member(&request, site.identity(7), now()).unwrap();
    assert_eq!(identity::key_digest(&again).unwrap(), read.key, "renewal keeps the key");
}

#[test]
fn names_and_ca_flag_in_a_signing_request_are_ignored() {
    let site = Site::new(CLUSTER);
    let pair = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::new(vec!["evil.example".to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let other = site.identity(1).to_string();
    params.subject_alt_names.push(rcgen::SanType::URI(other.try_into().unwrap()));
    let request = params.serialize_request(&pair).unwrap();

    let certificate = site.peer.issue_member(request.der(), site.identity(7), now()).unwrap();

    // Parsing would fail if the certificate were a CA or had extra names.
    let read = MemberIdentity::from_certificate(&certificate).unwrap();
    assert_eq!(read.identity, site.identity(7));
}

#[test]
fn csr_that_is_forged_malformed_or_oversized_is_refused() {
    let site = Site::new(CLUSTER);
    let mut request = PrivateKey::generate().unwrap().signing_request().unwrap();
    *request.last_mut().unwrap() ^= 1;

    let forged = site.peer.issue_member(&request, site.identity(7), now());
    let nonsense = site.peer.issue_member(b"nonsense", site.identity(7), now());
    let endless = site.peer.issue_member(&vec![0x30; 100_000], site.identity(7), now());

    assert_matches!(forged, Err(PkiError::BadRequest(_)));
    assert_matches!(nonsense, Err(PkiError::BadRequest(_)));
    assert_matches!(endless, Err(PkiError::RequestTooLong(100_000)));
}

#[test]
fn member_and_client_cas_refuse_to_issue_each_others_certificates() {
    let site = Site::new(CLUSTER);
    let request = PrivateKey::generate().unwrap().signing_request().unwrap();
    let client = ClientIdentity {
        cluster: CLUSTER,
        name: "a".into(),
        role: ApiRole::Admin,
        scope: Scope::default(),
    };

    let member = site.client.issue_member(&request, site.identity(1), now());
    let client = site.peer.issue_client(&client, YEAR, now());
    let server =
        site.peer.issue_server(&PrivateKey::generate().unwrap(), &["localhost".into()], now());

    assert_matches!(member, Err(PkiError::WrongRoot(Root::Client, _)));
    assert_matches!(client, Err(PkiError::WrongRoot(Root::Peer, _)));
    assert_matches!(server, Err(PkiError::WrongRoot(Root::Peer, _)));
}

#[test]
fn identity_parsing_refuses_a_certificate_of_the_wrong_kind() {
    let site = Site::new(CLUSTER);
    let keys = site.admit(1, now());
    let member = keys.load_member_certificate().unwrap().unwrap();
    let client = site.client_of("a", ApiRole::Admin, now()).certificate;
    let server = site
        .client
        .issue_server(&PrivateKey::generate().unwrap(), &["localhost".into()], now())
        .unwrap();
    let ca = site.peer.certificate();

    assert_matches!(ClientIdentity::from_certificate(&member), Err(BadIdentity::ExtraName(_)));
    assert_matches!(MemberIdentity::from_certificate(&client), Err(BadIdentity::NoDnsName));
    assert_matches!(ClientIdentity::from_certificate(&server), Err(BadIdentity::UriCount(0)));
    assert_eq!(MemberIdentity::from_certificate(ca), Err(BadIdentity::Ca));
}

#[test]
fn ambiguous_client_names_and_invalid_host_names_are_refused() {
    let site = Site::new(CLUSTER);
    for name in ["", "local:0", "a?role=admin", "a/b", "ä", "a b", &"a".repeat(64)] {
        let identity = ClientIdentity {
            cluster: CLUSTER,
            name: name.into(),
            role: ApiRole::Viewer,
            scope: Scope::default(),
        };

        let refused = site.client.issue_client(&identity, YEAR, now());

        assert_matches!(refused, Err(PkiError::Identity(BadIdentity::BadName(_))), "{name}");
    }
    let refused =
        site.client.issue_server(&PrivateKey::generate().unwrap(), &["not a host".into()], now());
    assert_matches!(refused, Err(PkiError::BadHost(_)));
}

#[test]
fn certificates_are_due_for_renewal_after_two_thirds_of_their_lifetime() {
    let site = Site::new(CLUSTER);
    let certificate = site.client_of("a", ApiRole::Viewer, now()).certificate;
    let after = |days: u64| WallTime(now().0 + days * 24 * 3600 * 1000);

    assert!(!pki::renewal_due(&certificate, after(240)).unwrap());
    assert!(pki::renewal_due(&certificate, after(246)).unwrap());
}

#[test]
fn future_dated_certificate_is_due_for_renewal_unless_clock_was_reset() {
    let certificate = Site::new(CLUSTER).client_of("a", ApiRole::Viewer, now()).certificate;
    let (begin, _) = identity::validity(&certificate).unwrap();

    assert!(!pki::renewal_due(&certificate, begin).unwrap());
    assert!(pki::renewal_due(&certificate, WallTime(begin.0 - 1)).unwrap());
    assert!(!pki::renewal_due(&certificate, WallTime(0)).unwrap());
}

#[test]
fn a_ca_is_valid_whatever_the_clock_showed_when_it_was_made() {
    let in_2030 = WallTime(1_900_000_000_000);
    for shown in [WallTime(0), WallTime(2 * in_2030.0)] {
        let ca = Ca::generate(Root::Client, CLUSTER, shown).unwrap();

        let (begin, end) = identity::validity(ca.certificate()).unwrap();
        assert!((begin..end).contains(&in_2030), "{shown:?}");
    }
}

#[test]
fn no_certificate_outlives_its_ca_and_an_expired_ca_issues_none() {
    let site = Site::new(CLUSTER);
    let (_, end) = identity::validity(site.client.certificate()).unwrap();
    let client = ClientIdentity {
        cluster: CLUSTER,
        name: "a".into(),
        role: ApiRole::Viewer,
        scope: Scope::default(),
    };

    let long = site.client.issue_client(&client, 40 * YEAR, now()).unwrap();
    let late = site.client.issue_client(&client, YEAR, end);

    assert_eq!(identity::validity(&long.certificate).unwrap().1, end);
    assert_matches!(late, Err(PkiError::CaEnded(Root::Client, _)));
}

#[test]
fn ca_files_round_trip_and_their_keys_are_owner_only() {
    let site = Site::new(CLUSTER);
    let keys = site.keys(1);
    assert!(keys.load_ca(Root::Peer).unwrap().is_none());

    keys.save_ca(&site.peer).unwrap();
    keys.save_ca(&site.client).unwrap();
    site.admit(1, now());

    let loaded = keys.load_ca(Root::Peer).unwrap().unwrap();
    assert_eq!(loaded.certificate(), site.peer.certificate());
    assert_eq!(loaded.key(), site.peer.key());
    assert!(keys.is_initialised());
    let modes: BTreeMap<_, _> = fs::read_dir(keys.path())
        .unwrap()
        .map(|file| file.unwrap())
        .map(|file| (file.file_name(), file.metadata().unwrap().permissions().mode() & 0o777))
        .collect();
    assert!(modes.len() >= 5);
    for (name, mode) in modes {
        let secret = name.to_string_lossy().ends_with(".key");
        assert!(!secret || mode == 0o600, "{name:?} has {mode:o}");
        assert!(!name.to_string_lossy().ends_with(".new"), "{name:?} is left over");
    }
    let directory = fs::metadata(keys.path()).unwrap().permissions().mode() & 0o777;
    assert_eq!(directory, 0o700);
}

#[test]
fn key_file_readable_by_others_is_refused_with_a_chmod_hint() {
    let site = Site::new(CLUSTER);
    let paths = site.admit(1, now()).member_paths();
    for mode in [0o644, 0o640, 0o604, 0o660] {
        fs::set_permissions(&paths.key, fs::Permissions::from_mode(mode)).unwrap();

        let refused = files::read_key(&paths.key).unwrap_err();

        assert_matches!(refused, FileError::TooOpen { mode: found, .. } if found == mode);
        assert!(refused.to_string().contains("chmod 600"), "{refused}");
        assert!(Material::load(paths.clone()).is_err());
    }
}

#[test]
fn same_ca_for_members_and_clients_is_refused() {
    let site = Site::new(CLUSTER);
    let keys = site.keys(1);
    keys.save_ca(&site.peer).unwrap();
    fs::copy(keys.ca_path(Root::Peer), keys.ca_path(Root::Client)).unwrap();

    let refused = keys.load_ca(Root::Peer);

    assert_matches!(refused, Err(FileError::SameCa(..)));
}

#[test]
fn loading_a_ca_fails_with_a_mismatched_key_or_a_non_ca_certificate() {
    let site = Site::new(CLUSTER);

    let refused =
        Ca::from_parts(Root::Peer, site.peer.certificate().clone(), site.client.key().clone());
    let leaf = site.client_of("a", ApiRole::Admin, now());
    let leaf = Ca::from_parts(Root::Client, leaf.certificate, leaf.key);

    assert_matches!(refused, Err(PkiError::OtherKey(Root::Peer)));
    assert_matches!(leaf, Err(PkiError::NotACa(Root::Client)));
}

#[test]
fn keys_round_trip_through_pem_and_are_hidden_in_debug_output() {
    let site = Site::new(CLUSTER);
    let key = PrivateKey::generate().unwrap();

    assert_eq!(PrivateKey::from_pem(&key.pem()).unwrap(), key);
    assert_matches!(PrivateKey::from_pem("nonsense"), Err(PkiError::BadKey(_)));
    assert_eq!(format!("{key:?}"), "PrivateKey(..)");
    let shown = format!("{:?}", site.peer);
    assert!(shown.contains("PrivateKey(..)"), "{shown}");
}
