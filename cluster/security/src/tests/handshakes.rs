//! Who gets through the handshake.

use super::*;

#[tokio::test]
async fn members_know_each_other_by_their_certificates() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let client = tls::peer_client(&site.member(2), site.identity(1)).unwrap();

    let (accepted, connected) = server.meet(client, member_name()).await;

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
async fn a_member_does_not_talk_to_another_one_than_it_called() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let client = tls::peer_client(&site.member(2), site.identity(3)).unwrap();

    let (_, connected) = server.meet(client, member_name()).await;

    let why = connected.unwrap_err();
    assert!(why.contains("/member/1, but ") && why.contains("/member/3 was expected"), "{why}");
}

#[tokio::test]
async fn a_stranger_without_certificate_gets_through_the_handshake_and_is_no_member() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let joiner = tls::joiner(pki::fingerprint(site.peer.certificate())).unwrap();

    let (accepted, connected) = server.meet(joiner, member_name()).await;

    let accepted = accepted.unwrap();
    connected.unwrap();
    assert!(matches!(accepted.origin(), Origin::Stranger(_)));
    let refused = accepted.origin().member(CLUSTER).unwrap_err();
    assert_eq!(refused.code, tonic::Code::Unauthenticated);
    assert!(refused.message.contains("no member certificate was presented"), "{refused}");
}

#[tokio::test]
async fn a_joining_host_refuses_a_cluster_that_did_not_make_its_token() {
    let (site, other) = (Site::new(CLUSTER), Site::new(ClusterId([2; 16])));
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;

    for pin in [pki::fingerprint(other.peer.certificate()), [0; 32]] {
        let (_, connected) = server.meet(tls::joiner(pin).unwrap(), member_name()).await;

        assert!(connected.unwrap_err().contains("the CA in the token"));
    }
}

#[tokio::test]
async fn showing_the_pinned_ca_is_not_enough_to_be_of_it() {
    let (site, thief) = (Site::new(CLUSTER), Site::new(CLUSTER));
    // The thief shows the true CA's certificate after one that it did not issue.
    let keys = thief.admit(1, now());
    let own = keys.load_member_certificate().unwrap().unwrap();
    keys.save_member(&own, site.peer.certificate()).unwrap();
    let material = Material::load(keys.member_paths()).unwrap();
    let mut server = Server::listen(Kind::Peers, &material).await;
    let joiner = tls::joiner(pki::fingerprint(site.peer.certificate())).unwrap();

    let (_, connected) = server.meet(joiner, member_name()).await;

    assert!(connected.is_err());
}

#[tokio::test]
async fn members_of_another_cluster_are_refused() {
    let (site, other) = (Site::new(CLUSTER), Site::new(ClusterId([2; 16])));
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    // It trusts the server, so that only the server can object.
    let keys = other.admit(2, now());
    keys.save_ca_certificate(Root::Peer, site.peer.certificate()).unwrap();
    let material = Material::load(keys.member_paths()).unwrap();
    let client = tls::peer_client(&material, site.identity(1)).unwrap();

    let why = refusal(server.meet(client, member_name()).await.0);

    assert!(why.contains("an untrusted CA"), "{why}");
}

#[tokio::test]
async fn a_certificate_for_another_cluster_of_the_right_ca_is_refused_by_name() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let client = tls::peer_client(&site.member(2), site.identity(1)).unwrap();

    let accepted = server.meet(client, member_name()).await.0.unwrap();

    let other = ClusterId([2; 16]);
    let refused = accepted.origin().member(other).unwrap_err();
    assert!(refused.message.contains(&other.to_string()), "{refused}");
}

#[tokio::test]
async fn members_ignore_each_others_dates_and_a_joining_host_does_not() {
    let site = Site::new(CLUSTER);
    for at in [long_ago(), WallTime(now().0 + 24 * 3600 * 1000)] {
        let dated = |node| Material::load(site.admit(node, at).member_paths()).unwrap();
        let mut server = Server::listen(Kind::Peers, &dated(1)).await;
        let member = tls::peer_client(&dated(2), site.identity(1)).unwrap();
        let joiner = tls::joiner(pki::fingerprint(site.peer.certificate())).unwrap();

        let (accepted, connected) = server.meet(member, member_name()).await;
        let (_, joined) = server.meet(joiner, member_name()).await;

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

        let why = refusal(server.meet(client, host_name()).await.0);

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

    let why = refusal(server.meet(site.connector(Some(&forged)), host_name()).await.0);

    assert!(why.contains("its certificate is"), "{why}");
}

#[tokio::test]
async fn a_certificate_of_a_member_is_refused_by_the_api() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Api, &site.api(1)).await;
    let keys = site.admit(2, now());
    let certificate = keys.load_member_certificate().unwrap().unwrap();
    let member = Issued { certificate, key: keys.member_key().unwrap() };

    let why = refusal(server.meet(site.connector(Some(&member)), host_name()).await.0);

    assert!(why.contains("an untrusted CA"), "{why}");
}

#[tokio::test]
async fn a_certificate_of_a_client_is_refused_by_members() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let client = site.client_of("a", ApiRole::Admin, now());

    let config = connector(&site.peer, Some(&client));
    let why = refusal(server.meet(config, member_name()).await.0);

    assert!(why.contains("an untrusted CA"), "{why}");
}

#[tokio::test]
async fn the_certificate_of_an_api_server_is_not_one_of_a_client() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Api, &site.api(1)).await;
    let key = PrivateKey::generate().unwrap();
    let certificate = site.client.issue_server(&key, &["localhost".into()], now()).unwrap();
    let issued = Issued { certificate, key };

    let why = refusal(server.meet(site.connector(Some(&issued)), host_name()).await.0);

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

    let (_, connected) = server.meet(site.connector(None), host_name()).await;

    assert!(connected.is_err());
}

#[tokio::test]
async fn clients_and_strangers_get_through_to_the_api() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Api, &site.api(1)).await;
    let client = site.client_of("alice", ApiRole::Viewer, now());

    let known = server.meet(site.connector(Some(&client)), host_name()).await.0.unwrap();
    let stranger = server.meet(site.connector(None), host_name()).await.0.unwrap();

    let Origin::Client(_, certified) = known.origin() else { panic!("{:?}", known.origin()) };
    assert_eq!(
        (certified.identity.name.as_str(), certified.identity.role),
        ("alice", ApiRole::Viewer)
    );
    assert!(matches!(stranger.origin(), Origin::Stranger(_)));
}

#[tokio::test]
async fn what_is_not_tls_is_refused_without_reaching_a_service() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();

    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();

    let why = refusal(server.next().await);
    assert!(why.contains("does not speak TLS"), "{why}");
}

/// A first message of TLS 1.2, with a cipher suite and curve that this side would know.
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
async fn tls_1_2_is_refused_with_the_alert_for_it() {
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
async fn a_connection_that_says_nothing_holds_up_no_other() {
    let site = Site::new(CLUSTER);
    let mut server = Server::listen(Kind::Peers, &site.member(1)).await;
    let _silent = TcpStream::connect(server.address).await.unwrap();
    let client = tls::peer_client(&site.member(2), site.identity(1)).unwrap();

    let (accepted, _) = server.meet(client, member_name()).await;

    assert!(accepted.is_ok());
}

/// Sends an octet each way.
async fn talk(server: &mut SecureStream, client: &mut TlsStream<TcpStream>) {
    let mut octet = [0];
    client.write_all(&[42]).await.unwrap();
    client.flush().await.unwrap();
    tokio::time::timeout(LIMIT, server.read_exact(&mut octet)).await.unwrap().unwrap();
    server.write_all(&octet).await.unwrap();
    server.flush().await.unwrap();
    tokio::time::timeout(LIMIT, client.read_exact(&mut octet)).await.unwrap().unwrap();
    assert_eq!(octet, [42]);
}

#[tokio::test]
async fn new_certificates_are_used_without_restart_and_old_connections_go_on() {
    let site = Site::new(CLUSTER);
    let material = site.member(1);
    let mut server = Server::listen(Kind::Peers, &material).await;
    let client = tls::peer_client(&site.member(2), site.identity(1)).unwrap();
    let (accepted, connected) = server.meet(Arc::clone(&client), member_name()).await;
    let (mut accepted, mut connected) = (accepted.unwrap(), connected.unwrap());
    let before = material.certificate().unwrap();

    let renewed = site.admit(1, now()).load_member_certificate().unwrap().unwrap();
    assert_ne!(renewed, before);

    let shown = tokio::time::timeout(LIMIT, async {
        loop {
            let (_accepted, connected) = server.meet(Arc::clone(&client), member_name()).await;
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
async fn unusable_new_certificates_leave_the_old_ones_in_use_until_they_are_put_right() {
    let site = Site::new(CLUSTER);
    let material = site.member(1);
    let paths = material.paths().clone();
    let mut server = Server::listen(Kind::Peers, &material).await;
    let client = tls::peer_client(&site.member(2), site.identity(1)).unwrap();
    let before = material.certificate();

    fs::set_permissions(&paths.key, fs::Permissions::from_mode(0o644)).unwrap();
    let trouble = until(|| material.trouble()).await;
    assert!(trouble.contains("0644"), "{trouble}");
    assert_eq!(material.certificate(), before);
    let (accepted, _) = server.meet(Arc::clone(&client), member_name()).await;
    assert!(accepted.is_ok());

    fs::set_permissions(&paths.key, fs::Permissions::from_mode(0o600)).unwrap();
    until(|| material.trouble().is_none().then_some(())).await;

    // The key of somebody else.
    let other = PrivateKey::generate().unwrap();
    fs::write(&paths.key, other.pem().as_bytes()).unwrap();
    let trouble = until(|| material.trouble()).await;
    assert!(trouble.contains("cannot be used together"), "{trouble}");
    assert_eq!(material.certificate(), before);
}

#[tokio::test]
async fn a_new_ca_is_known_without_restart() {
    let (site, next) = (Site::new(CLUSTER), Site::new(CLUSTER));
    let material = site.member(1);
    let mut server = Server::listen(Kind::Peers, &material).await;
    let keys = next.admit(2, now());
    keys.save_ca_certificate(Root::Peer, site.peer.certificate()).unwrap();
    let stranger = Material::load(keys.member_paths()).unwrap();
    let client = tls::peer_client(&stranger, site.identity(1)).unwrap();
    refusal(server.meet(Arc::clone(&client), member_name()).await.0);

    let both = pki::certificate_pem(site.peer.certificate())
        + &pki::certificate_pem(next.peer.certificate());
    fs::write(&material.paths().cas, both).unwrap();

    let accepted = tokio::time::timeout(LIMIT, async {
        while server.meet(Arc::clone(&client), member_name()).await.0.is_err() {}
    });
    accepted.await.unwrap();
}

/// Asks until there is an answer.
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
