//! Tests of which peers pass the TLS handshake.

use std::assert_matches;

use super::*;

#[tokio::test]
async fn members_authenticate_each_other_by_certificate() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let client = tls::peer_client(&site.member(2), site.identity(1)).unwrap();

    let (accepted, connected) = server.handshake(client, member_name()).await;

    let accepted = accepted.unwrap();
    let member = accepted.origin().member(CLUSTER).unwrap();
    assert_eq!(member.identity, site.identity(2));
    connected.unwrap();
    let check = |cluster: &[u8], from, to| {
        accept::check_sender(member, cluster, from, to, NodeId(1))
            .map_err(|refused| refused.message)
    };
    assert_eq!(check(&CLUSTER.0, 2, 1), Ok(()));
    assert!(check(&CLUSTER.0, 3, 1).unwrap_err().contains("claims to be from member 3"));
    assert!(check(&CLUSTER.0, 2, 4).unwrap_err().contains("for member 4"));
    assert!(check(&[0; 16], 2, 1).unwrap_err().contains("claims cluster 0000"));
    assert!(check(&[], 2, 1).is_err());
}

#[tokio::test]
async fn member_refuses_a_server_with_another_member_id() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let client = tls::peer_client(&site.member(2), site.identity(3)).unwrap();

    let (_, connected) = server.handshake(client, member_name()).await;

    let why = connected.unwrap_err();
    assert!(why.contains("/member/1, but ") && why.contains("/member/3 was expected"), "{why}");
}

#[tokio::test]
async fn peer_without_certificate_completes_handshake_but_is_not_a_member() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let joiner = tls::joiner(pki::fingerprint(site.peer.certificate())).unwrap();

    let (accepted, connected) = server.handshake(joiner, member_name()).await;

    let accepted = accepted.unwrap();
    connected.unwrap();
    assert_matches!(accepted.origin(), Origin::Anonymous(_));
    let refused = accepted.origin().member(CLUSTER).unwrap_err();
    assert_eq!(refused.code, tonic::Code::Unauthenticated);
    assert!(refused.message.contains("no member certificate was presented"), "{refused}");
}

#[tokio::test]
async fn joining_host_refuses_a_cluster_that_did_not_issue_its_token() {
    let (site, other) = (Site::new(CLUSTER), Site::new(ClusterId([2; 16])));
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;

    for pin in [pki::fingerprint(other.peer.certificate()), [0; 32]] {
        let (_, connected) = server.handshake(tls::joiner(pin).unwrap(), member_name()).await;

        assert!(connected.unwrap_err().contains("the CA in the token"));
    }
}

#[tokio::test]
async fn server_that_presents_the_pinned_ca_but_is_not_signed_by_it_is_refused() {
    let (site, thief) = (Site::new(CLUSTER), Site::new(CLUSTER));
    // The impostor appends the real CA's certificate to one that this CA did not issue.
    let keys = thief.admit(1, now());
    let own = keys.load_member_certificate().unwrap().unwrap();
    keys.save_member(&own, site.peer.certificate()).unwrap();
    let material = Material::load(keys.member_paths()).unwrap();
    let mut server = Server::listen(Kind::Peers, &material).await;
    let joiner = tls::joiner(pki::fingerprint(site.peer.certificate())).unwrap();

    let (_, connected) = server.handshake(joiner, member_name()).await;

    assert!(connected.is_err());
}

#[tokio::test]
async fn members_of_another_cluster_are_refused() {
    let (site, other) = (Site::new(CLUSTER), Site::new(ClusterId([2; 16])));
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    // The client trusts the server, so that only the server can refuse.
    let keys = other.admit(2, now());
    keys.save_ca_certificate(Root::Peer, site.peer.certificate()).unwrap();
    let material = Material::load(keys.member_paths()).unwrap();
    let client = tls::peer_client(&material, site.identity(1)).unwrap();

    let why = refusal(server.handshake(client, member_name()).await.0);

    assert!(why.contains("an untrusted CA"), "{why}");
}

#[tokio::test]
async fn certificate_with_wrong_cluster_id_is_refused_despite_trusted_ca() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let client = tls::peer_client(&site.member(2), site.identity(1)).unwrap();

    let accepted = server.handshake(client, member_name()).await.0.unwrap();

    let other = ClusterId([2; 16]);
    let refused = accepted.origin().member(other).unwrap_err();
    assert!(refused.message.contains(&other.to_string()), "{refused}");
}

#[tokio::test]
async fn members_ignore_certificate_dates_but_joining_hosts_check_them() {
    let site = Site::new(CLUSTER);
    for at in [long_ago(), WallTime(now().0 + 24 * 3600 * 1000)] {
        let dated = |node| Material::load(site.admit(node, at).member_paths()).unwrap();
        let mut server = Server::listen(Kind::Peers, &dated(1)).await;
        let member = tls::peer_client(&dated(2), site.identity(1)).unwrap();
        let joiner = tls::joiner(pki::fingerprint(site.peer.certificate())).unwrap();

        let (accepted, connected) = server.handshake(member, member_name()).await;
        let (_, joined) = server.handshake(joiner, member_name()).await;

        connected.unwrap();
        assert_eq!(accepted.unwrap().origin().member(CLUSTER).unwrap().identity, site.identity(2));
        assert!(joined.unwrap_err().ends_with(tls::COMPARE_CLOCKS));
    }
}

#[tokio::test]
async fn expired_and_future_client_certificates_are_refused_with_their_date() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Api, &site.api(1)).await;
    let later = WallTime(now().0 + 24 * 3600 * 1000);

    for (at, words) in
        [(long_ago(), "its certificate expired on 20"), (later, "not valid before 20")]
    {
        let client = site.connector(Some(&site.client_of("a", ApiRole::Viewer, at)));

        let why = refusal(server.handshake(client, host_name()).await.0);

        assert!(why.contains(words), "{why}");
    }
}

#[tokio::test]
async fn a_self_signed_certificate_with_the_right_names_is_refused() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Api, &site.api(1)).await;
    let pair = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::default();
    let uri = format!("sluice://{CLUSTER}/client/root?role=admin");
    params.subject_alt_names = vec![rcgen::SanType::URI(uri.try_into().unwrap())];
    let certificate = params.self_signed(&pair).unwrap().der().clone();
    let key = PrivateKey::from_pkcs8(pair.serialized_der()).unwrap();
    let forged = Issued { certificate, key };

    let why = refusal(server.handshake(site.connector(Some(&forged)), host_name()).await.0);

    assert!(why.contains("its certificate is"), "{why}");
}

#[tokio::test]
async fn a_certificate_of_a_member_is_refused_by_the_api() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Api, &site.api(1)).await;
    let keys = site.admit(2, now());
    let certificate = keys.load_member_certificate().unwrap().unwrap();
    let member = Issued { certificate, key: keys.member_key().unwrap() };

    let why = refusal(server.handshake(site.connector(Some(&member)), host_name()).await.0);

    assert!(why.contains("an untrusted CA"), "{why}");
}

#[tokio::test]
async fn a_certificate_of_a_client_is_refused_by_members() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let client = site.client_of("a", ApiRole::Admin, now());

    let config = connector(&site.peer, Some(&client));
    let why = refusal(server.handshake(config, member_name()).await.0);

    assert!(why.contains("an untrusted CA"), "{why}");
}

#[tokio::test]
async fn api_server_certificate_is_refused_as_a_client_certificate() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Api, &site.api(1)).await;
    let key = PrivateKey::generate().unwrap();
    let certificate = site.client.issue_server(&key, &["localhost".into()], now()).unwrap();
    let issued = Issued { certificate, key };

    let why = refusal(server.handshake(site.connector(Some(&issued)), host_name()).await.0);

    assert!(why.contains("the wrong usage"), "{why}");
}

#[tokio::test]
async fn a_client_cannot_pose_as_an_api_server() {
    let site = Site::new(CLUSTER);
    let client = site.client_of("localhost", ApiRole::Admin, now());
    let keys = site.keys(1);
    keys.save_ca_certificate(Root::Client, site.client.certificate()).unwrap();
    keys.server_key().unwrap();
    fs::write(keys.server_paths().key, client.key.pem()).unwrap();
    keys.save_server(&client.certificate).unwrap();
    let material = Material::load(keys.server_paths()).unwrap();
    let mut server = Server::listen(Kind::Api, &material).await;

    let (_, connected) = server.handshake(site.connector(None), host_name()).await;

    assert!(connected.is_err());
}

#[tokio::test]
async fn api_handshake_succeeds_with_and_without_a_client_certificate() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Api, &site.api(1)).await;
    let client = site.client_of("alice", ApiRole::Viewer, now());

    let known = server.handshake(site.connector(Some(&client)), host_name()).await.0.unwrap();
    let stranger = server.handshake(site.connector(None), host_name()).await.0.unwrap();

    let Origin::Client(_, certified) = known.origin() else { panic!("{:?}", known.origin()) };
    assert_eq!(
        (certified.identity.name.as_str(), certified.identity.role),
        ("alice", ApiRole::Viewer)
    );
    assert_matches!(stranger.origin(), Origin::Anonymous(_));
}

#[tokio::test]
async fn plaintext_connection_is_refused_before_any_service() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();

    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();

    let why = refusal(server.next().await);
    assert!(why.contains("does not speak TLS"), "{why}");
}

/// Returns a TLS 1.2 `ClientHello` with a cipher suite and curve that the server would support.
fn hello_of_tls_1_2() -> Vec<u8> {
    let mut body = vec![3, 3];
    body.extend([7; 32]);
    body.extend([0, 0, 4, 0xc0, 0x2b, 0xc0, 0x2f, 1, 0]);
    let groups = [0, 10, 0, 4, 0, 2, 0, 23];
    let formats = [0, 11, 0, 2, 1, 0];
    let signatures = [0, 13, 0, 6, 0, 4, 4, 3, 8, 4];
    let extensions = [&groups[..], &formats, &signatures].concat();
    body.extend(u16::try_from(extensions.len()).unwrap().to_be_bytes());
    body.extend(extensions);
    let length = u16::try_from(body.len()).unwrap();
    let handshake = [&[1, 0][..], &length.to_be_bytes(), &body].concat();
    [&[22, 3, 1][..], &(length + 4).to_be_bytes(), &handshake].concat()
}

#[tokio::test]
async fn tls_1_2_is_refused_with_a_protocol_version_alert() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Api, &site.api(1)).await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();

    stream.write_all(&hello_of_tls_1_2()).await.unwrap();

    let why = refusal(server.next().await);
    assert!(why.contains("TLS 1.3"), "{why}");
    let mut answer = Vec::new();
    tokio::time::timeout(LIMIT, stream.read_to_end(&mut answer)).await.unwrap().unwrap();
    let alert_fatal_protocol_version = [2, 70];
    assert_eq!(answer[0], 21, "an alert");
    assert!(answer.ends_with(&alert_fatal_protocol_version), "{answer:?}");
}

#[tokio::test]
async fn idle_tcp_connection_does_not_delay_other_tls_handshakes() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let _silent = TcpStream::connect(server.address).await.unwrap();
    let client = tls::peer_client(&site.member(2), site.identity(1)).unwrap();

    let (accepted, _) = server.handshake(client, member_name()).await;

    assert!(accepted.is_ok());
}

/// Sends one byte in each direction.
async fn talk(server: &mut SecureStream, client: &mut TlsStream<TcpStream>) {
    let mut byte = [0];
    client.write_all(&[42]).await.unwrap();
    client.flush().await.unwrap();
    tokio::time::timeout(LIMIT, server.read_exact(&mut byte)).await.unwrap().unwrap();
    server.write_all(&byte).await.unwrap();
    server.flush().await.unwrap();
    tokio::time::timeout(LIMIT, client.read_exact(&mut byte)).await.unwrap().unwrap();
    assert_eq!(byte, [42]);
}

#[tokio::test]
async fn new_certificates_apply_without_restart_and_keep_old_connections() {
    let site = Site::new(CLUSTER);
    let material = site.member(1);
    let mut server = Server::listen(Kind::Peers, &material).await;
    let client = tls::peer_client(&site.member(2), site.identity(1)).unwrap();
    let (accepted, connected) = server.handshake(Arc::clone(&client), member_name()).await;
    let (mut accepted, mut connected) = (accepted.unwrap(), connected.unwrap());
    let before = material.certificate().unwrap();

    let renewed = site.admit(1, now()).load_member_certificate().unwrap().unwrap();
    assert_ne!(renewed, before);

    let shown = tokio::time::timeout(LIMIT, async {
        loop {
            let (_accepted, connected) = server.handshake(Arc::clone(&client), member_name()).await;
            let shown = connected.unwrap().get_ref().1.peer_certificates().unwrap()[0].clone();
            if shown != before {
                return shown;
            }
        }
    });
    assert_eq!(shown.await.unwrap(), renewed);
    talk(&mut accepted, &mut connected).await;
}

#[tokio::test]
async fn old_certificates_stay_in_use_while_new_files_are_unusable() {
    let site = Site::new(CLUSTER);
    let material = site.member(1);
    let paths = material.paths().clone();
    let mut server = Server::listen(Kind::Peers, &material).await;
    let client = tls::peer_client(&site.member(2), site.identity(1)).unwrap();
    let before = material.certificate();

    fs::set_permissions(&paths.key, fs::Permissions::from_mode(0o644)).unwrap();
    let error = until(|| material.load_error()).await;
    assert!(error.contains("0644"), "{error}");
    assert_eq!(material.certificate(), before);
    let (accepted, _) = server.handshake(Arc::clone(&client), member_name()).await;
    assert!(accepted.is_ok());

    fs::set_permissions(&paths.key, fs::Permissions::from_mode(0o600)).unwrap();
    until(|| material.load_error().is_none().then_some(())).await;

    // Write a key that does not match the certificate.
    let other = PrivateKey::generate().unwrap();
    fs::write(&paths.key, other.pem().as_bytes()).unwrap();
    let error = until(|| material.load_error()).await;
    assert!(error.contains("cannot be used together"), "{error}");
    assert_eq!(material.certificate(), before);
}

#[tokio::test]
async fn new_ca_is_trusted_without_restart() {
    let (site, next) = (Site::new(CLUSTER), Site::new(CLUSTER));
    let material = site.member(1);
    let mut server = Server::listen(Kind::Peers, &material).await;
    let keys = next.admit(2, now());
    keys.save_ca_certificate(Root::Peer, site.peer.certificate()).unwrap();
    let stranger = Material::load(keys.member_paths()).unwrap();
    let client = tls::peer_client(&stranger, site.identity(1)).unwrap();
    refusal(server.handshake(Arc::clone(&client), member_name()).await.0);

    let both = pki::certificate_pem(site.peer.certificate())
        + &pki::certificate_pem(next.peer.certificate());
    fs::write(&material.paths().cas, both).unwrap();

    let accepted = tokio::time::timeout(LIMIT, async {
        while server.handshake(Arc::clone(&client), member_name()).await.0.is_err() {}
    });
    accepted.await.unwrap();
}

/// Polls `ask` until it returns a value.
async fn until<T>(ask: impl Fn() -> Option<T>) -> T {
    let answer = tokio::time::timeout(LIMIT, async {
        loop {
            if let Some(answer) = ask() {
                return answer;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    answer.await.unwrap()
}
