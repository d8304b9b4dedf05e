//! Tests of startup, readiness, reload and shutdown.

use std::fs;
use std::os::unix::net::UnixDatagram;

use nix::sys::signal::Signal;
use proto::v1;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::frames::{ALL, frame, number, tagged, test_mac};
use crate::gateway::{Gateway, INTERFACES, SITE, enter_new_namespaces, wait_for};
use crate::wire::Wire;

#[test]
fn frames_pass_between_vlan_and_bridge_and_accounting_balances() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();

    trunk.send(&tagged(10, ALL, test_mac(1), 7));
    assert_eq!(guest.expect(), frame(ALL, test_mac(1), 7));
    wait_for("the station to be learned", || {
        (client.mac_lines() == [format!("web {} t1.10", crate::frames::text(test_mac(1)))])
            .then_some(())
    });
    guest.send(&frame(test_mac(1), test_mac(2), 8));
    assert_eq!(number(&trunk.expect()), 8);
    trunk.send(&tagged(99, ALL, test_mac(1), 9));

    let drop = wait_for("the drop with its sample", || {
        client.drops().into_iter().find(|drop| drop.sample.is_some())
    });
    assert_eq!(
        (drop.reason.as_str(), drop.port.as_str(), drop.frames),
        ("vlan_unknown", "trunks/t1", 1)
    );
    let sample = drop.sample.unwrap();
    assert_eq!(sample.summary, wire::text::describe(&sample.octets));
    assert!(sample.summary.contains(" vlan 99 "), "{}", sample.summary);
    assert_eq!(sample.octets, tagged(99, ALL, test_mac(1), 9));
    let line = client.accounting();
    // Subtract the frames that the daemon originated itself, which are loop probes.
    let forwarded = line.sent - line.originated;
    assert_eq!((line.received, forwarded, line.dropped, line.difference), (3, 2, 1, 0));
    assert!(gateway.stop().contains("difference=0"));
}

#[test]
fn reload_adds_a_vlan_without_frame_loss_on_an_existing_vlan() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();
    let second = SITE.replace(
        "bridge: web}]\nacc",
        "bridge: web}, {gatewayBridge: gw, vid: 11, bridge: db}]\nacc",
    );
    let second = second.replace("{name: web}]", "{name: web}, {name: db}]");

    let mut sent = 0;
    let mut expected = 0;
    for round in 0..20 {
        fs::write(gateway.site(), if round % 2 == 0 { &second } else { SITE }).unwrap();
        gateway.signal(Signal::SIGHUP);
        let wanted = if round % 2 == 0 { 2 } else { 1 };
        wait_for("the site to be reloaded", || {
            trunk.send(&tagged(10, ALL, test_mac(1), sent));
            sent += 1;
            while let Some(frame) = guest.receive() {
                assert_eq!(number(&frame), expected, "a frame was lost or overtaken");
                expected += 1;
            }
            let status = client.status();
            let is_programmed = status.applied_revision == status.revision;
            // The workers may run the site before the daemon has finished with its file.
            let is_loaded = gateway.log().matches("the site file is loaded").count() > round;
            (status.vlan_link_count == wanted && is_programmed && is_loaded).then_some(())
        });
    }
    while expected < sent {
        assert_eq!(number(&guest.expect()), expected);
        expected += 1;
    }

    // Expect 21 revisions: one from the initial site file, and one for each of the 20 reloads.
    assert_eq!(client.revisions().len(), 21);
    assert!(sent >= 20);
    gateway.stop();
}

#[test]
fn clean_stop_removes_the_socket_and_allows_a_restart() {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (mut gateway, _client) = Gateway::start_default();

    gateway.signal(Signal::SIGTERM);
    assert_eq!(gateway.wait().code(), Some(0));
    assert!(!gateway.socket().exists());

    gateway.start();
    gateway.stop();
}

#[test]
fn second_daemon_fails_without_disturbing_the_first() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, _client) = Gateway::start_default();

    let (code, text) = gateway.run(&[]);

    assert_eq!(code, 4, "{text}");
    assert!(text.contains(&gateway.socket().display().to_string()), "{text}");
    trunk.send(&tagged(10, ALL, test_mac(1), 5));
    assert_eq!(number(&guest.expect()), 5);
    gateway.stop();
}

#[test]
fn systemd_gets_ready_watchdog_and_stopping_notifications() {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let mut gateway = Gateway::new(INTERFACES);
    fs::write(gateway.site(), SITE).unwrap();
    let path = gateway.path("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(crate::gateway::TIMEOUT)).unwrap();
    let receive = || {
        let mut buffer = [0; 4096];
        let len = socket.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..len]).into_owned()
    };
    let receive_until = |word: &str| while !receive().contains(word) {};

    let mut command = gateway.command();
    gateway.spawn(command.env("NOTIFY_SOCKET", &path).env("WATCHDOG_USEC", "200000"));

    let first = receive();
    assert!(first.contains("READY=1") && first.contains("STATUS="), "{first}");
    for _ in 0..3 {
        receive_until("WATCHDOG=1");
    }
    gateway.signal(Signal::SIGTERM);
    receive_until("STOPPING=1");
    assert_eq!(gateway.wait().code(), Some(0));
}

#[test]
fn grpc_health_and_reflection_are_served_on_the_control_socket() {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();

    let mut health = HealthClient::new(client.channel.clone());
    for service in ["", "sluice.v1.GatewayConfig", "sluice.v1.GatewayState"] {
        let request = HealthCheckRequest { service: service.to_owned() };
        let status = client.wait(health.check(request)).unwrap().into_inner().status();
        assert_eq!(status, ServingStatus::Serving, "{service:?}");
    }
    let names = client.wait(reflected_services(&client));
    for service in ["grpc.health.v1.Health", "sluice.v1.GatewayConfig", "sluice.v1.GatewayState"] {
        assert!(names.iter().any(|name| name == service), "{names:?}");
    }
    gateway.stop();
}

async fn reflected_services(client: &crate::client::Client) -> Vec<String> {
    use tonic_reflection::pb::v1::ServerReflectionRequest;
    use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
    use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
    use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
    let mut reflection = ServerReflectionClient::new(client.channel.clone());
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let requests = tokio_stream::iter([request]);
    let mut answers = reflection.server_reflection_info(requests).await.unwrap().into_inner();
    match answers.message().await.unwrap().unwrap().message_response.unwrap() {
        MessageResponse::ListServicesResponse(list) => {
            list.service.into_iter().map(|service| service.name).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn concurrent_clients_and_changes_succeed_without_frame_loss() {
    const ROUNDS: u32 = 12;
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();
    let socket = gateway.socket();
    let run_client = |worker: u32| {
        let client = crate::client::Client::connect(&socket).unwrap();
        for round in 0..ROUNDS {
            let document =
                format!("bridges: [{{name: b{worker}, vni: {}}}]", worker * 100 + round + 1);
            let reply = client.apply(v1::ApplyRequest { document, ..Default::default() }).unwrap();
            // On a busy machine the response may arrive before the workers run the change.
            wait_for("the workers", || {
                (client.status().applied_revision >= reply.revision).then_some(())
            });
            client.status();
            client.macs(v1::ListMacsRequest::default());
            client.drops();
            assert_eq!(client.accounting().difference, 0);
        }
    };

    let done = std::sync::atomic::AtomicBool::new(false);
    let sent = std::thread::scope(|scope| {
        let clients: Vec<_> =
            (1..=6).map(|worker| scope.spawn(move || run_client(worker))).collect();
        let frames = scope.spawn(|| {
            let mut sent = 0;
            while !done.load(std::sync::atomic::Ordering::Relaxed) {
                // Send unicast, because storm control drops broadcasts above 10 000 a second.
                trunk.send(&tagged(10, test_mac(2), test_mac(1), sent));
                assert_eq!(number(&guest.expect()), sent, "a frame was lost");
                sent += 1;
            }
            sent
        });
        // Stop the traffic before unwrapping any result, or a failure would leave it running forever.
        let results: Vec<_> =
            clients.into_iter().map(std::thread::ScopedJoinHandle::join).collect();
        done.store(true, std::sync::atomic::Ordering::Relaxed);
        let sent = frames.join().unwrap();
        for results in results {
            results.unwrap();
        }
        sent
    });

    assert!(sent > 0);
    assert_eq!(u32::try_from(client.revisions().len()).unwrap(), 1 + 6 * ROUNDS);
    gateway.stop();
}
