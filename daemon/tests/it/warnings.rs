//! Tests that warnings and exceeded limits are reported consistently: in responses, in the status, on every member and
//! by the health probe.

use std::fmt::Write as _;
use std::fs;
use std::io::{Read as _, Write as _};
use std::ops::Range;
use std::os::unix::net::UnixStream;

use nix::sys::signal::Signal;
use proto::failure::Failure;
use proto::v1::status::Health;
use proto::v1::{self, ErrorReason};

use crate::added_interfaces::{add_request, assert_refused};
use crate::client::Client;
use crate::gateway::{Gateway, SITE, enter_new_namespaces, wait_for};

const NULL_INTERFACES: &str =
    "[interfaces.eth1]\nkind = \"null\"\n[interfaces.vm1]\nkind = \"null\"\n";

fn start(name: &str, node: &str, site: Option<&str>) -> (Gateway, Client) {
    let mut gateway = Gateway::named(name, node);
    if let Some(site) = site {
        fs::write(gateway.site(), site).unwrap();
    }
    let client = gateway.start();
    (gateway, client)
}

fn apply(client: &Client, text: &str) -> Result<v1::ApplyResponse, Failure> {
    let request = v1::ApplyRequest { document: text.to_owned(), ..Default::default() };
    client.apply(request).map_err(|status| Failure::from_status(&status).unwrap())
}

/// Bridges `t0`, `t1`, ..., each transparent and with one port on `gw-b`.
fn transparent_on_b(count: usize) -> String {
    let (mut bridges, mut ports) = (String::new(), String::new());
    for n in 0..count {
        write!(bridges, "{{name: t{n}, transparent: true}},").unwrap();
        write!(ports, "{{name: p{n}, bridge: t{n}, host: gw-b, interface: e{n}}},").unwrap();
    }
    format!("hosts: [{{name: gw-a}}, {{name: gw-b}}]\nbridges: [{bridges}]\naccessPorts: [{ports}]")
}

/// LAGs `l0`, `l1`, ... on `gw-b`, each with a trunk.
fn lags_on_b(count: usize) -> String {
    let lag = |n| {
        format!(
            "---\nlags: [{{name: l{n}, members: [{{host: gw-b, interface: e{n}}}]}}]\n\
             gatewayBridges: [{{name: g{n}}}]\n\
             trunks: [{{name: t{n}, gatewayBridge: g{n}, lag: l{n}}}]\n"
        )
    };
    format!("hosts: [{{name: gw-b}}]\n{}", (0..count).map(lag).collect::<Vec<_>>().concat())
}

fn interfaces(numbers: Range<usize>) -> String {
    numbers.map(|n| format!("[interfaces.e{n}]\nkind = \"null\"\n")).collect::<Vec<_>>().concat()
}

fn healthz(gateway: &Gateway) -> String {
    let mut stream = UnixStream::connect(gateway.socket()).unwrap();
    stream.write_all(b"GET /healthz HTTP/1.1\r\nhost: local\r\nconnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn site_warning_appears_in_the_response_the_status_and_the_object() {
    let (gateway, client) = start("gw-a", NULL_INTERFACES, Some(SITE));
    let trunk = "trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: eth1, allowed: ";
    for (document, object, message) in [
        ("accessPorts: [{name: a1, bridge: web}]", "accessPorts/a1", "it is bound to no interface"),
        (&format!("{trunk}[]}}]"), "trunks/t1", "its `allowed` list is empty"),
        (&format!("{trunk}[20]}}]"), "vlanLinks/gw/10", "no trunk of gw allows VID 10"),
    ] {
        let notes = apply(&client, document).unwrap().notes;

        assert!(notes[0].starts_with(&format!("{object}: {message}")), "{notes:?}");
        let request = v1::GetResourceRequest { name: object.to_owned() };
        let resource = client.config(|mut c| async move { c.get_resource(request).await }).unwrap();
        for conditions in [client.status().conditions, resource.status.unwrap().conditions] {
            let found = conditions.iter().find(|c| c.object == object).unwrap();
            assert_eq!(found.reason, "CONFIG_WARNING");
            assert_eq!(found.severity(), v1::condition::Severity::Info);
            assert!(found.message.starts_with(message), "{found:?}");
        }
        assert_eq!(apply(&client, SITE).unwrap().notes, [""; 0]);
        assert!(client.status().conditions.iter().all(|c| c.reason != "CONFIG_WARNING"));
    }
    gateway.stop();
}

#[test]
fn healthz_endpoint_agrees_with_host_status() {
    let (gateway, client) =
        start("gw-a", "", Some("hosts: [{name: gw-a}]\nbridges: [{name: web}]"));
    wait_for("a healthy probe", || healthz(&gateway).starts_with("HTTP/1.1 200").then_some(()));

    apply(&client, "accessPorts: [{name: a1, bridge: web, host: gw-a, interface: gone}]").unwrap();

    assert_ne!(client.status().health(), Health::Ok);
    let answer = healthz(&gateway);
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("PORT_WAITING"), "{answer}");
    gateway.stop();
}

#[test]
fn change_exceeding_one_hosts_limit_is_refused_by_every_host() {
    for host in ["gw-a", "gw-b"] {
        let (gateway, client) = start(host, NULL_INTERFACES, Some(SITE));
        let revision = apply(&client, &transparent_on_b(7)).unwrap().revision;

        let failure = apply(&client, &transparent_on_b(8)).unwrap_err();

        assert_eq!(failure.reason, ErrorReason::LimitExceeded);
        let expected = "hosts/gw-b: it cannot run 8 transparent bridges: a host carries at most 7";
        assert!(failure.message.starts_with(expected), "{}", failure.message);
        assert_eq!(client.status().revision, revision);
        gateway.stop();
    }
}

#[test]
fn adding_an_interface_is_refused_while_its_port_would_exceed_a_host_limit() {
    let (gateway, client) = start("gw-b", &interfaces(0..7), Some(&transparent_on_b(8)));
    let add = || client.add_interfaces(add_request(&["e7 kind=null"]));

    assert_refused(
        add(),
        ErrorReason::LimitExceeded,
        "with interface e7: bridges/t7: a host carries",
    );

    apply(&client, "bridges: [{name: unrelated}]").unwrap();
    client.wait_programmed(apply(&client, "bridges: [{name: t7}]").unwrap().revision);
    add().unwrap();
    client.wait_forwarding(8);
    gateway.stop();
}

#[test]
fn host_over_a_limit_at_startup_runs_what_fits_and_accepts_a_fix() {
    let (mut gateway, client) = start("gw-b", &interfaces(0..7), Some(&transparent_on_b(8)));
    client.wait_programmed(apply(&client, "bridges: [{name: web}]").unwrap().revision);
    gateway.signal(Signal::SIGTERM);
    gateway.wait();
    let node_file = gateway.path("sluice.toml");
    fs::write(&node_file, fs::read_to_string(&node_file).unwrap() + &interfaces(7..8)).unwrap();

    let client = gateway.start();

    let message = wait_for("the refusal", || client.message_of("REVISION_REFUSED"));
    assert!(message.contains("runs all but bridges/t7 ("), "{message}");
    client.wait_forwarding(7);
    assert_eq!(client.message_of("SITE_REFUSED"), None);
    assert_eq!(client.message_of("HOST_UNKNOWN"), None);
    apply(&client, "bridges: [{name: t7}]").unwrap();
    client.wait_forwarding(8);
    wait_for("the whole site", || client.message_of("REVISION_REFUSED").is_none().then_some(()));
    assert!(fs::read_to_string(gateway.site()).unwrap().contains("web"));
    gateway.stop();
}

#[test]
fn site_file_edit_over_a_limit_is_refused_on_reload_and_restart() {
    let (mut gateway, client) = start("gw-b", &interfaces(0..7), Some(&transparent_on_b(7)));
    let revision = apply(&client, "bridges: [{name: web}]").unwrap().revision;
    client.wait_programmed(revision);
    let is_copied = || fs::read_to_string(gateway.site()).unwrap().contains("web");
    wait_for("the copy", || is_copied().then_some(()));
    let assert_kept = |client: &Client| {
        let message = wait_for("the refusal", || client.message_of("SITE_REFUSED"));
        assert!(message.contains("cannot run 8 transparent bridges"), "{message}");
        client.wait_programmed(revision);
        client.wait_forwarding(7);
    };

    fs::write(gateway.site(), transparent_on_b(8)).unwrap();
    gateway.signal(Signal::SIGHUP);
    assert_kept(&client);

    gateway.signal(Signal::SIGTERM);
    gateway.wait();
    assert_kept(&gateway.start());
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), transparent_on_b(8));
    gateway.stop();
}

#[test]
fn site_file_with_too_many_lags_is_fatal_only_without_a_store() {
    enter_new_namespaces();
    // Use 257 absent devices: they count towards the LAG limit, but use no memory.
    let mut gateway = Gateway::named("gw-b", &interfaces(0..257).replace("null", "af_packet"));
    let expected = format!("{}: 257 LAGs are more than the 256", gateway.site().display());
    fs::write(gateway.site(), lags_on_b(257)).unwrap();
    let (code, text) = gateway.run(&[]);
    assert!(code == 5 && text.contains(&expected), "{code}: {text}");

    fs::write(gateway.site(), lags_on_b(1)).unwrap();
    let revision = apply(&gateway.start(), "bridges: [{name: web}]").unwrap().revision;
    gateway.signal(Signal::SIGTERM);
    gateway.wait();
    fs::write(gateway.site(), lags_on_b(257)).unwrap();

    let client = gateway.start();

    client.wait_programmed(revision);
    let message = wait_for("the refusal", || client.message_of("SITE_REFUSED"));
    assert!(message.contains("257 LAGs"), "{message}");
    assert_eq!(client.status().revision, revision);
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), lags_on_b(257));
    gateway.stop();
}

#[test]
fn truncated_first_site_file_error_does_not_suggest_deleting_it() {
    let (old, client) = start("gw-a", NULL_INTERFACES, Some(SITE));
    apply(&client, "bridges: [{name: copied}]").unwrap();
    let read = || fs::read_to_string(old.site()).ok().filter(|text| text.contains("copied"));
    let copy = wait_for("the copy", read);
    old.stop();
    let fresh = Gateway::named("gw-a", NULL_INTERFACES);
    fs::write(fresh.site(), copy.split("# end of site\n").next().unwrap()).unwrap();

    let (code, text) = fresh.run(&[]);

    assert_eq!(code, 5, "{text}");
    assert!(text.contains("no stored site") && !text.contains("delete"), "{text}");
}

#[test]
fn backup_restores_even_if_its_waiting_ports_exceed_a_limit() {
    let (old, client) = start("gw-b", &interfaces(0..7), Some(&transparent_on_b(8)));
    let backup = client.backup();
    old.stop();
    let (fresh, client) = start("gw-b", &interfaces(0..7), None);

    client.restore(backup);

    client.wait_forwarding(7);
    fresh.stop();
}

#[test]
fn refused_revision_is_reported_on_other_members_until_fixed() {
    enter_new_namespaces();
    let listen = |port| format!("[cluster]\nlisten = \"127.0.0.1:{port}\"\n");
    // Per-host limits are not checked for the first site file, so this one is accepted.
    let (a, at_a) = start("gw-a", &listen(7401), Some(&transparent_on_b(8)));
    let (b, at_b) = start("gw-b", &(interfaces(0..8) + &listen(7402)), None);
    at_a.cluster(|mut c| async move { c.init_cluster(v1::InitClusterRequest {}).await }).unwrap();
    let token = wait_for("a token", || {
        let role = v1::MemberRole::Host.into();
        let purpose = Some(v1::create_token_request::Purpose::Join(role));
        let request = v1::CreateTokenRequest { purpose, ..Default::default() };
        at_a.cluster(|mut c| async move { c.create_token(request).await }).ok()
    });
    let request = v1::JoinClusterRequest { token: token.token, ..Default::default() };
    at_b.cluster(|mut c| async move { c.join_cluster(request).await }).unwrap();

    let refuses = ("MEMBER_REFUSES".to_owned(), "members/gw-b".to_owned());
    let has_refusal =
        |notes: &[String]| notes.iter().any(|n| n.starts_with("gw-b cannot run revision"));
    wait_for("the refusal in status", || at_a.conditions().contains(&refuses).then_some(()));
    for client in [&at_a, &at_b] {
        wait_for("the refusal in the cluster's status", || {
            let cluster = client.members();
            (has_refusal(&cluster.notes) && cluster.health() != v1::cluster::Health::Ok)
                .then_some(())
        });
    }
    wait_for("the refusal in the answer to another change", || {
        has_refusal(&apply(&at_a, "bridges: [{name: unrelated}]").ok()?.notes).then_some(())
    });

    let repaired = wait_for("the repair", || apply(&at_a, "bridges: [{name: t7}]").ok());
    at_b.wait_programmed(repaired.revision);
    wait_for("the end of the refusal", || (!at_a.conditions().contains(&refuses)).then_some(()));
    b.stop();
    a.stop();
}

#[test]
fn site_file_at_a_start_passes_the_checks_of_a_change() {
    let trunk = "hosts: [{name: gw-a}]\ngatewayBridges: [{name: gw}]\n\
        trunks: [{name: t, gatewayBridge: gw, host: gw-a, interface: eth1}]\n";
    let exposed = format!(
        "{trunk}bridges: [{{name: pipe, transparent: true}}]\n\
         accessPorts: [{{name: p, bridge: pipe, host: gw-a, interface: eth1}}]\n"
    );
    let mut gateway = Gateway::named("gw-a", NULL_INTERFACES);
    fs::write(gateway.site(), &exposed).unwrap();
    let (code, text) = gateway.run(&[]);
    assert!(code == 5 && text.contains("tagged frames"), "{code}: {text}");

    fs::write(gateway.site(), trunk).unwrap();
    let revision = apply(&gateway.start(), "bridges: [{name: web}]").unwrap().revision;
    gateway.signal(Signal::SIGTERM);
    gateway.wait();
    fs::write(gateway.site(), &exposed).unwrap();

    let client = gateway.start();

    client.wait_programmed(revision);
    let message = wait_for("the refusal", || client.message_of("SITE_REFUSED"));
    assert!(message.contains("tagged frames"), "{message}");
    assert_eq!(client.status().revision, revision);
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), exposed);
    gateway.stop();
}
