//! Tests of CA rotation among real members.

use std::collections::BTreeSet;

use bridge_model::key::ClusterKey;
use bridge_model::replicated::{NodeId, RotationPhase};
use cluster_raft::transport::{CallError, Callee, Lane, Transport};
use cluster_security::files::KeyDirectory;
use cluster_security::identity::{MemberIdentity, ca_id, issuer_id};
use cluster_security::pki::{self, Ca, Root};
use failover::switchover::digest;
use proto::cluster::{self, admin_request, peer_request};
use proto::v1::ErrorReason;
use proto::v1::gateway_credentials_client::GatewayCredentialsClient;
use proto::v1::rotate_ca_request::Step;

use super::clients::{Remote, certificate, rest_of, watch, with_certificate};
use super::keys::{files, member};
use super::*;
use crate::host::keys::Trust;

async fn rotate(host: &Host, step: Step) -> Result<v1::RotateCaResponse, Failure> {
    host.cluster().rotate_ca(author(), step).await
}

/// Waits until the rotation is in `phase` and only these members have not completed it.
async fn reaches(host: &Host, phase: RotationPhase, waiting: &[&str]) {
    let waiting: Vec<_> = waiting.iter().map(|label| name(label)).collect();
    until(&format!("{phase:?}, waiting for {waiting:?}"), || {
        let progress = host.cluster().state().rotation_progress();
        progress.is_some_and(|progress| progress.phase == phase && progress.waiting == waiting)
    })
    .await;
}

async fn finish(host: &Host) {
    reaches(host, RotationPhase::Reissue, &[]).await;
    rotate(host, Step::Finish).await.unwrap();
    until("the end of the rotation", || host.cluster().state().rotation_progress().is_none()).await;
}

fn file_names(host: &Host) -> BTreeSet<std::ffi::OsString> {
    std::fs::read_dir(files(host).path()).unwrap().map(|file| file.unwrap().file_name()).collect()
}

fn trusted(host: &Host) -> Vec<rustls_pki_types::CertificateDer<'static>> {
    Root::BOTH.iter().flat_map(|root| files(host).trusted(*root).unwrap()).collect()
}

fn heartbeat_key(host: &Host) -> ClusterKey {
    host.cluster().heartbeat_key(None).unwrap().key
}

fn accepts(receiver: &ClusterKey, sender: &ClusterKey) -> bool {
    digest::open(&digest::seal(&[], sender), receiver).is_some()
}

async fn restart(host: &mut Host) {
    host.cluster().stop().await;
    host.restart().await;
}

/// Sends `message` to `to` with the sender ID `from`.
async fn call(
    transport: &dyn Transport,
    from: NodeId,
    to: &Host,
    message: peer_request::Message,
) -> Result<cluster::PeerResponse, CallError> {
    let (node, address) = (to.cluster().status().node, to.options.listen[0].to_string());
    let request = cluster::PeerRequest {
        cluster_id: to.cluster().state().cluster.0.to_vec().into(),
        from: from.0,
        to: node.0,
        message: Some(message),
    };
    transport.call(&Callee { node, address, lane: Lane::Bulk }, request, TIMEOUT).await
}

/// Copies the key files of `host` and returns a transport that uses the copy, which no rotation updates.
fn copy_of(host: &Host, into: &Path) -> Arc<dyn Transport> {
    for file in file_names(host) {
        std::fs::copy(files(host).path().join(&file), into.join(file)).unwrap();
    }
    Trust::load(into, &host.options.wall, AddressBook::empty()).unwrap().unwrap().transport()
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_replaces_both_cas_while_writes_continue() {
    let hosts = three_gateways().await;
    let (a, b) = (&hosts["gw-a"], &hosts["gw-b"]);
    let node = member(a, v1::MemberRole::Host, "node-d").await;
    let all: Vec<_> = hosts.values().chain([&node]).collect();
    let names: Vec<_> = all.iter().map(|host| file_names(host)).collect();
    let (old, old_key) = (trusted(a), heartbeat_key(a));

    let rotation = async {
        rotate(b, Step::Start).await.unwrap();
        finish(b).await;
    };
    let writes = async {
        for count in 0..usize::MAX {
            add(all[count % all.len()].cluster(), &format!("b{count}")).await.unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! { () = rotation => {} () = writes => {} }

    let new = trusted(a);
    assert!(new.len() == 2 && new.iter().all(|ca| !old.contains(ca)));
    for (host, names) in all.iter().zip(names) {
        let own = files(host).load_member_certificate().unwrap().unwrap();
        assert_eq!(trusted(host), new);
        assert_eq!(issuer_id(&own), ca_id(&new[0]));
        assert_eq!(file_names(host), names, "the same files as before, and no key for role host");
        add(host.cluster(), &format!("at-{}", host.options.name)).await.unwrap();
    }
    for host in hosts.values() {
        assert!(accepts(&heartbeat_key(host), &heartbeat_key(a)));
        assert!(!accepts(&heartbeat_key(host), &old_key));
    }
    member(b, v1::MemberRole::Witness, "later").await.settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_member_blocks_each_rotation_phase_until_it_returns() {
    let mut hosts = three_gateways().await;
    let mut c = hosts.remove("gw-c").unwrap();
    let (a, b) = (&hosts["gw-a"], &hosts["gw-b"]);
    // The first rotation raises the log version, which requires a response from every member.
    rotate(a, Step::Start).await.unwrap();
    finish(a).await;
    let before = heartbeat_key(&c);
    c.cluster().stop().await;

    rotate(a, Step::Start).await.unwrap();
    reaches(a, RotationPhase::Trust, &["gw-c"]).await;
    let trusting = heartbeat_key(b);
    assert!(accepts(&before, &trusting) && accepts(&trusting, &before));
    for step in [Step::Start, Step::Finish] {
        let refused = rotate(b, step).await.unwrap_err();
        assert_eq!(refused.reason, ErrorReason::RotationRefused, "{refused}");
        assert!(refused.message.contains("waiting for gw-c"), "{refused}");
    }

    c.restart().await;
    reaches(a, RotationPhase::Reissue, &[]).await;
    let moved = heartbeat_key(&c);
    assert!(accepts(&moved, &trusting) && accepts(&trusting, &moved) && !accepts(&before, &moved));
    c.cluster().stop().await;
    rotate(a, Step::Finish).await.unwrap();
    reaches(a, RotationPhase::Retire, &["gw-c"]).await;
    assert!(accepts(&moved, &heartbeat_key(b)) && accepts(&heartbeat_key(b), &moved));

    c.restart().await;
    until("the end of the rotation", || a.cluster().state().rotation_progress().is_none()).await;
    assert_eq!(trusted(&c), trusted(a));
    // All members must hear each other's heartbeats, whether they got the new key by a restart or while running.
    let hears_all = |host: &Host| {
        let seen = host.cluster().heartbeat_thread().unwrap().overview();
        seen.view.values().filter(|peer| peer.is_alive).count() == 3
    };
    until("heartbeats among all", || hears_all(a) && hears_all(b) && hears_all(&c)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn finished_ca_rotation_locks_out_only_clients_with_old_credentials() {
    let a = founder().await;
    let remote = Remote::of(&a).await;
    let is_served = async |issued: &v1::IssueCertificateResponse| {
        let mut client = GatewayCredentialsClient::new(remote.channel(with_certificate(issued)));
        client.get_credentials(v1::GetCredentialsRequest {}).await.is_ok()
    };
    let old = certificate(&a).await;
    let request = tonic::Request::new(v1::WatchRequest::default());
    let events = watch(remote.channel(with_certificate(&old)), request).await;

    rotate(&a, Step::Start).await.unwrap();
    reaches(&a, RotationPhase::Reissue, &[]).await;
    let new = certificate(&a).await;
    assert_eq!(new.ca, a.cluster().credentials().ca);
    assert!(is_served(&old).await && is_served(&new).await);

    finish(&a).await;
    assert!(is_served(&new).await);
    assert!(!is_served(&v1::IssueCertificateResponse { ca: new.ca.clone(), ..old.clone() }).await);
    assert!(!is_served(&v1::IssueCertificateResponse { ca: old.ca, ..new }).await);
    let (_, failure) = rest_of(events).await;
    assert!(failure.message.contains("CA that was retired"), "{failure}");
}

#[tokio::test(flavor = "multi_thread")]
async fn join_during_ca_rotation_requires_a_new_token() {
    let a = founder().await;
    let stale = a.token(v1::MemberRole::Gateway).await.unwrap();
    rotate(&a, Step::Start).await.unwrap();
    reaches(&a, RotationPhase::Reissue, &[]).await;
    let b = Host::new("gw-b").await;
    b.settled().await;

    let refused = b.join(&stale).await.unwrap_err();
    assert!(refused.message.contains("rotated"), "{refused}");
    b.join(&a.token(v1::MemberRole::Gateway).await.unwrap()).await.unwrap();
    assert_eq!(trusted(&b).len(), 4);

    finish(&b).await;
    assert_eq!((trusted(&b), file_names(&b)), (trusted(&a), file_names(&a)));
    member(&b, v1::MemberRole::Host, "node-c").await.settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_removed_and_missed_the_rotation_can_join_again() {
    let a = founder().await;
    let mut b = member(&a, v1::MemberRole::Host, "node-b").await;
    b.settled().await;
    b.cluster().stop().await;
    let names = file_names(&a);
    let refused = rotate(&a, Step::Start).await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::UpgradeRequired, "it might run 0.1.0: {refused}");
    assert_eq!(file_names(&a), names);
    a.cluster().remove(author(), &name("node-b")).await.unwrap();
    rotate(&a, Step::Start).await.unwrap();
    finish(&a).await;

    b.restart().await;
    until("the state in its store", || b.cluster().state().members.iter().count() == 2).await;
    b.join(&a.token(v1::MemberRole::Host).await.unwrap()).await.unwrap();

    add(b.cluster(), "back").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn aborted_rotation_leaves_no_files_even_after_log_replay() {
    let mut a = founder().await;
    rotate(&a, Step::Start).await.unwrap();
    finish(&a).await;
    let b = member(&a, v1::MemberRole::Host, "node-b").await;
    b.cluster().stop().await;
    let before = (trusted(&a), file_names(&a));
    rotate(&a, Step::Start).await.unwrap();
    reaches(&a, RotationPhase::Trust, &["node-b"]).await;

    rotate(&a, Step::Abort).await.unwrap();
    until("the files as they were", || (trusted(&a), file_names(&a)) == before).await;
    restart(&mut a).await;
    add(a.cluster(), "later").await.unwrap();

    assert_eq!((trusted(&a), file_names(&a)), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_listed_voters_get_new_ca_keys_and_retired_certificates_fail() {
    let a = founder().await;
    let b = member(&a, v1::MemberRole::Host, "node-b").await;
    b.settled().await;
    let (copy, unlisted) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (as_host, host) = (copy_of(&b, copy.path()), b.cluster().status().node);
    let gossip = || peer_request::Message::Gossip(cluster::GossipRequest::default());
    call(&*as_host, host, &a, gossip()).await.unwrap();
    let old_ca = files(&a).load_ca(Root::Peer).unwrap().unwrap();
    rotate(&a, Step::Start).await.unwrap();
    reaches(&a, RotationPhase::Reissue, &[]).await;

    // Use a member ID beyond the log, which the listener treats as a newly admitted member.
    let identity = MemberIdentity { cluster: a.cluster().state().cluster, node: NodeId(1 << 40) };
    copy_of(&b, unlisted.path());
    let keys = KeyDirectory::new(unlisted.path());
    let request = keys.member_key().unwrap().signing_request().unwrap();
    let own = old_ca.issue_member(&request, identity, a.clock.now()).unwrap();
    keys.save_member(&own, old_ca.certificate()).unwrap();
    let as_unlisted = Trust::load(unlisted.path(), &a.options.wall, AddressBook::empty())
        .unwrap()
        .unwrap()
        .transport();
    let as_listed = b.cluster().shared.trust().unwrap().transport();
    for (transport, from) in [(as_listed, host), (as_unlisted, identity.node)] {
        let step = Some(admin_request::Step::NewCaKeys(cluster::Blank {}));
        let ask = peer_request::Message::Admin(cluster::AdminRequest { step });
        let refused = call(&*transport, from, &a, ask).await.unwrap_err();
        assert!(refused.to_string().contains("gateways and witnesses only"), "{refused}");
    }

    call(&*as_host, host, &a, gossip()).await.unwrap();
    finish(&a).await;
    let refused = call(&*as_host, host, &a, gossip()).await.unwrap_err();
    assert!(refused.to_string().contains("CA that was retired"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn ca_rotation_resumes_after_a_crash_in_last_phase_and_keeps_operator_ca() {
    let mut a = founder().await;
    let theirs = Ca::generate(Root::Peer, a.cluster().state().cluster, a.clock.now()).unwrap();
    let ours = files(&a).trusted(Root::Client).unwrap().remove(0);
    files(&a).save_trusted(Root::Client, &[ours, theirs.certificate().clone()]).unwrap();
    drop(Remote::of(&a).await);
    let names = file_names(&a);
    rotate(&a, Step::Start).await.unwrap();
    reaches(&a, RotationPhase::Reissue, &[]).await;
    let saved = tempfile::tempdir().unwrap();
    copy_of(&a, saved.path());
    finish(&a).await;
    a.cluster().stop().await;

    // Simulate a crash after the CA lists were replaced, but before the keys and the server certificate were.
    for file in std::fs::read_dir(saved.path()).unwrap().map(|file| file.unwrap().file_name()) {
        if !file.to_string_lossy().ends_with("-ca.pem") {
            std::fs::copy(saved.path().join(&file), files(&a).path().join(&file)).unwrap();
        }
    }
    a.restart().await;

    let [new, kept] = files(&a).trusted(Root::Client).unwrap().try_into().unwrap();
    assert_eq!(kept, *theirs.certificate());
    until("the server's certificate from the new CA", || {
        let pem = std::fs::read(files(&a).server_paths().certificate).unwrap();
        pki::names_issuer(&pki::certificates_from_pem(&pem).unwrap()[0], &new)
    })
    .await;
    assert_eq!(file_names(&a), names);
}
