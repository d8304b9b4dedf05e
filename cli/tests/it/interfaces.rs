//! `sluice interface` and `sluice get interfaces`.

use proto::v1::gateway_interfaces_server::GatewayInterfaces;
use proto::v1::interface_change::Action;
use proto::v1::*;
use tonic::{Request, Response};

use crate::golden_files::check;
use crate::server::{Answer, Api, Daemon, Mode};

fn change(name: &str, action: Action, ports: &[&str]) -> InterfaceChange {
    InterfaceChange {
        name: name.to_owned(),
        action: action.into(),
        ports: ports.iter().map(|&port| port.to_owned()).collect(),
        absent_reason: String::new(),
        warning: None,
    }
}

#[tonic::async_trait]
impl GatewayInterfaces for Api {
    async fn add_interfaces(
        &self,
        request: Request<AddInterfacesRequest>,
    ) -> Answer<AddInterfacesResponse> {
        self.record(&request).await?;
        let absent_reason = "no device 0000:3b:00.1".to_owned();
        let changes = match request.get_ref().interfaces.first() {
            Some(spec) => vec![change(&spec.name, Action::Added, &[])],
            None => vec![
                InterfaceChange { absent_reason, ..change("eth2", Action::Added, &[]) },
                change("vm1", Action::Unchanged, &["accessPorts/p1"]),
            ],
        };
        Ok(Response::new(AddInterfacesResponse { changes }))
    }

    async fn remove_interfaces(
        &self,
        request: Request<RemoveInterfacesRequest>,
    ) -> Answer<RemoveInterfacesResponse> {
        self.record(&request).await?;
        let changes = vec![
            change("vm1", Action::Removed, &["accessPorts/p1"]),
            change("vm2", Action::Forgotten, &[]),
            change("vm3", Action::Unchanged, &[]),
        ];
        Ok(Response::new(RemoveInterfacesResponse { changes }))
    }

    async fn reload_interfaces(
        &self,
        request: Request<ReloadInterfacesRequest>,
    ) -> Answer<ReloadInterfacesResponse> {
        self.record(&request).await?;
        let changes = vec![
            change("eth1", Action::Changed, &["trunks/trunk0", "%eth1:40"]),
            change("vm1", Action::Removed, &[]),
        ];
        let restart_keys = vec!["cores".to_owned(), "memory".to_owned()];
        Ok(Response::new(ReloadInterfacesResponse { changes, restart_keys }))
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn interface_commands_match_golden_files() {
    for (name, line) in [
        ("get-interfaces", "get interfaces"),
        ("get-interface", "get interface/up0"),
        ("interface-add", "interface add vm1 --kind vhost-user --socket /run/sluice-vm/vm1.sock"),
        ("interface-add-file", "interface add -f -"),
        ("interface-remove", "interface remove vm1 vm2 vm3 --force --allow-missing"),
        ("interface-reload-dry-run", "interface reload --dry-run"),
    ] {
        check(Mode::Healthy, name, &words(line), 0);
    }
}

#[test]
fn interface_options_are_sent_to_the_daemon() {
    for (line, expected) in [
        (
            "interface add vm1 mtu=9000 --kind memif --socket /m any=a=b",
            r#"name: "vm1", settings: {"any": "a=b", "kind": "memif", "mtu": "9000", "socket": "/m"}"#,
        ),
        (
            "interface add -f - --replace --dry-run",
            r#"document: "text", source_name: "stdin", replace: true, validate_only: true"#,
        ),
        (
            "interface remove a b --force",
            r#"names: ["a", "b"], allow_missing: false, force: true, validate_only: false"#,
        ),
        ("interface del a --allow-missing --dry-run", "true, force: false, validate_only: true"),
        ("interface reload --force", "force: true, validate_only: false"),
    ] {
        let daemon = Daemon::start(Mode::Healthy);
        assert_eq!(daemon.run_with(&words(line), "text").code, 0, "{line}");
        assert!(daemon.requests()[0].contains(expected), "{:?}", daemon.requests());
    }
}

#[test]
fn interface_errors_have_expected_message_and_exit_code() {
    let refuse = Mode::Refuse;
    for (mood, line, code, expected) in [
        (Mode::Healthy, "interface add vm1 --kind tap kind=null", 2, "\"kind\" is given twice"),
        (Mode::Healthy, "interface add vm1 tap", 2, "expected KEY=VALUE"),
        (Mode::Healthy, "interface add vm1 -f -", 2, "cannot be used with"),
        (Mode::Healthy, "describe interface vm1", 2, "see `sluice get interfaces`"),
        (Mode::Healthy, "get interface vm9", 3, "this host has no interface \"vm9\""),
        (refuse(ErrorReason::InterfaceInUse), "interface remove a", 4, "INTERFACE_IN_USE"),
        (refuse(ErrorReason::NodeFileInvalid), "interface reload", 5, "NODE_FILE_INVALID"),
        (refuse(ErrorReason::InterfaceNotAllowed), "interface add a", 8, "INTERFACE_NOT_ALLOWED"),
    ] {
        let outcome = Daemon::start(mood).run(&words(line));
        assert_eq!(outcome.code, code, "{line}: {}", outcome.stderr);
        assert!(outcome.stderr.contains(expected), "{line}: {}", outcome.stderr);
    }
}
