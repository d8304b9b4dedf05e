//! Interfaces that are added and removed through the API, and kept over a restart.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use nix::sys::signal::Signal;
use nix::unistd::{Uid, seteuid};
use pmd_config::claim::Claim;
use proto::failure::Failure;
use proto::v1::gateway_interfaces_client::GatewayInterfacesClient;
use proto::v1::{self, ErrorReason};
use tonic::{Response, Status};

use crate::client::Client;
use crate::frames::{ALL, number, tagged, test_mac};
use crate::gateway::{Gateway, SITE, enter_new_namespaces, fill, ip, wait_for};
use crate::wire::Wire;

/// Node file entry of the trunk's interface. The tests add the access port's `vm1` themselves.
pub(crate) const TRUNK: &str = "[interfaces.eth1]\nkind = \"af_packet\"\n";
const VM1: &str = "vm1 kind=af_packet";

/// The changes made, formatted as `ADDED vm1 accessPorts/a1, ...`, or the error.
type Done = Result<String, Failure>;

fn done<T>(
    answer: Result<Response<T>, Status>,
    changes: impl FnOnce(T) -> Vec<v1::InterfaceChange>,
) -> Done {
    let answer = answer.map_err(|status| Failure::from_status(&status).unwrap())?;
    let line = |change: v1::InterfaceChange| {
        let action = change.action().as_str_name().trim_start_matches("ACTION_");
        let absent = if change.absent_reason.is_empty() { "" } else { "absent" };
        let line =
            [action, &change.name, &change.ports.join("+"), absent, change.warning()].join(" ");
        line.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    Ok(changes(answer.into_inner()).into_iter().map(line).collect::<Vec<_>>().join(", "))
}

/// Builds an add request from lines such as `vm1 kind=null mtu=1400`.
pub(crate) fn add_request(lines: &[&str]) -> v1::AddInterfacesRequest {
    let spec = |line: &&str| {
        let mut words = line.split(' ');
        let name = words.next().unwrap().to_owned();
        let pairs = words.map(|word| word.split_once('=').unwrap());
        v1::InterfaceSpec { name, settings: pairs.map(|(k, v)| (k.into(), v.into())).collect() }
    };
    v1::AddInterfacesRequest { interfaces: lines.iter().map(spec).collect(), ..Default::default() }
}

fn remove_request(name: &str) -> v1::RemoveInterfacesRequest {
    v1::RemoveInterfacesRequest { names: vec![name.to_owned()], ..Default::default() }
}

impl Client {
    pub(crate) fn add_interfaces(&self, request: v1::AddInterfacesRequest) -> Done {
        let mut client = GatewayInterfacesClient::new(self.channel.clone());
        done(self.wait(client.add_interfaces(request)), |answer| answer.changes)
    }

    fn remove_interfaces(&self, request: v1::RemoveInterfacesRequest) -> Done {
        let mut client = GatewayInterfacesClient::new(self.channel.clone());
        done(self.wait(client.remove_interfaces(request)), |answer| answer.changes)
    }

    pub(crate) fn reload_interfaces(&self, request: v1::ReloadInterfacesRequest) -> Done {
        let mut client = GatewayInterfacesClient::new(self.channel.clone());
        done(self.wait(client.reload_interfaces(request)), |answer| answer.changes)
    }

    /// Lists the interfaces by name and MTU, as in `eth1:1500 +vm1:1500`. A `+` marks those added through the API.
    pub(crate) fn interface_list(&self) -> String {
        let request = v1::ListInterfacesRequest::default();
        let reply = self.state(|mut c| async move { c.list_interfaces(request).await });
        let mut interfaces = reply.unwrap().interfaces;
        interfaces.sort_by(|a, b| a.name.cmp(&b.name));
        let word = |one: &v1::Interface| match one.source() {
            v1::interface::Source::Api => format!("+{}:{}", one.name, one.mtu),
            v1::interface::Source::NodeFile => format!("{}:{}", one.name, one.mtu),
            v1::interface::Source::Unspecified => format!("?{}", one.name),
        };
        interfaces.iter().map(word).collect::<Vec<_>>().join(" ")
    }

    /// Returns the message of the condition `reason`, if it is present.
    pub(crate) fn message_of(&self, reason: &str) -> Option<String> {
        self.status().conditions.into_iter().find(|c| c.reason == reason).map(|c| c.message)
    }
}

/// A running gateway with [`SITE`], and the cables of its two ports.
pub(crate) struct Bench {
    pub(crate) gateway: Gateway,
    pub(crate) client: Client,
    trunk: Wire,
    guest: Wire,
}

impl Bench {
    pub(crate) fn start(interfaces: &str) -> Self {
        Self::prepared(interfaces, |_| {})
    }

    fn prepared(interfaces: &str, prepare: impl FnOnce(&Gateway)) -> Self {
        enter_new_namespaces();
        let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
        let mut gateway = Gateway::new(interfaces);
        fs::write(gateway.site(), SITE).unwrap();
        prepare(&gateway);
        let client = gateway.start();
        Self { gateway, client, trunk, guest }
    }

    #[track_caller]
    pub(crate) fn assert_frame_crosses(&self, sent: u32) {
        self.client.wait_forwarding(2);
        self.client.wait_programmed(self.client.status().revision);
        self.trunk.send(&tagged(10, ALL, test_mac(1), sent));
        assert_eq!(number(&self.guest.expect()), sent);
    }

    pub(crate) fn node_file(&self) -> String {
        fs::read_to_string(self.gateway.path("sluice.toml")).unwrap()
    }

    pub(crate) fn write_node_file(&self, text: &str) {
        fs::write(self.gateway.path("sluice.toml"), text).unwrap();
    }

    fn crash_and_restart(&mut self) {
        self.gateway.signal(Signal::SIGKILL);
        self.gateway.wait();
        self.client = self.gateway.start();
    }

    #[track_caller]
    fn add(&self, line: &str) -> String {
        self.client.add_interfaces(add_request(&[line])).unwrap()
    }

    fn reload(&self) -> Done {
        self.client.reload_interfaces(v1::ReloadInterfacesRequest::default())
    }
}

#[track_caller]
pub(crate) fn assert_refused(done: Done, reason: ErrorReason, text: &str) {
    let failure = done.unwrap_err();
    assert_eq!(failure.reason, reason, "{failure}");
    assert!(failure.message.contains(text), "{failure}");
}

#[test]
fn added_interface_forwards_and_survives_a_crash_with_node_file_unchanged() {
    let mut bench = Bench::start(TRUNK);
    let node_file = bench.node_file();
    let dry_run = v1::AddInterfacesRequest { validate_only: true, ..add_request(&[VM1]) };
    assert_eq!(bench.client.add_interfaces(dry_run).unwrap(), "ADDED vm1 accessPorts/a1");
    assert_eq!(bench.client.interface_list(), "eth1:1500");

    assert_eq!(bench.add(VM1), "ADDED vm1 accessPorts/a1");
    assert_eq!(bench.add("vm1 kind=AF-PACKET mtu=1500"), "UNCHANGED vm1 accessPorts/a1");
    assert_eq!(bench.add("later kind=af_packet"), "ADDED later absent");
    bench.assert_frame_crosses(1);
    bench.crash_and_restart();

    assert_eq!(bench.client.interface_list(), "eth1:1500 +later:1500 +vm1:1500");
    bench.assert_frame_crosses(2);
    assert_eq!(bench.node_file(), node_file);
    let audit = fs::read_to_string(bench.gateway.path("state/cluster/audit.log")).unwrap();
    let is_add = |line: &str| {
        ["local:root", "AddInterfaces", "interfaces/vm1"].iter().all(|part| line.contains(part))
    };
    assert!(audit.lines().any(is_add), "{audit}");
}

#[test]
fn added_interface_held_by_another_gateway_does_not_prevent_startup() {
    let mut bench = Bench::start(TRUNK);
    let other_gateway = Claim::take("vm1").unwrap();
    assert_eq!(bench.add(VM1), "ADDED vm1 accessPorts/a1 absent");

    bench.crash_and_restart();

    let message = wait_for("the condition", || bench.client.message_of("INTERFACE_ABSENT"));
    assert!(message.contains("vm1 is in use by another sluiced"), "{message}");
    drop(other_gateway);
    bench.assert_frame_crosses(1);
}

#[test]
fn adding_the_interface_that_has_the_cluster_address_gives_a_warning() {
    let node = format!("{TRUNK}[cluster]\nlisten = \"192.0.2.1:7400\"\n");
    let bench = Bench::prepared(&node, |_| ip("address add 192.0.2.1/24 dev vm1"));
    let warning = "vm1 carries the cluster address 192.0.2.1: its frames will be bridged as well";

    assert_eq!(bench.add(VM1), format!("ADDED vm1 accessPorts/a1 {warning}"));
    assert!(bench.gateway.log().contains(warning));
}

#[test]
fn removing_a_used_interface_needs_force_and_leaves_its_port_waiting() {
    let mut bench = Bench::start(TRUNK);
    bench.add(VM1);
    let remove = |request| bench.client.remove_interfaces(request);

    assert_refused(remove(remove_request("vm1")), ErrorReason::InterfaceInUse, "accessPorts/a1");
    assert_refused(remove(remove_request("eth1")), ErrorReason::InterfaceInNodeFile, "eth1");
    bench.assert_frame_crosses(1);
    let forced = v1::RemoveInterfacesRequest { force: true, ..remove_request("vm1") };
    assert_eq!(remove(forced).unwrap(), "REMOVED vm1 accessPorts/a1");

    assert!(bench.client.message_of("PORT_WAITING").unwrap().contains("vm1"));
    assert_refused(remove(remove_request("vm1")), ErrorReason::ResourceNotFound, "interfaces/vm1");
    let again = v1::RemoveInterfacesRequest { allow_missing: true, ..remove_request("vm1") };
    assert_eq!(remove(again).unwrap(), "UNCHANGED vm1 accessPorts/a1");
    bench.crash_and_restart();
    assert_eq!(bench.client.interface_list(), "eth1:1500");
}

#[test]
fn add_request_with_one_invalid_interface_adds_no_interface() {
    use ErrorReason::{FieldInvalid, InterfaceInNodeFile, InterfaceNotAllowed, ResourceExists};
    let bench = Bench::start(TRUNK);
    let folder = bench.gateway.path("run").display().to_string();
    bench.write_node_file(&format!("{}[allow]\nsocket_folders = '{folder}'\n", bench.node_file()));
    bench.reload().unwrap();
    bench.add(VM1);
    symlink(bench.gateway.site(), bench.gateway.path("run/link")).unwrap();
    let vm = |socket: &str| format!("x kind=vhost-user socket={folder}/{socket}");

    for (bad, reason, text) in [
        ("x kind=nul", FieldInvalid, "did you mean \"null\"?"),
        ("x kind=null mut=1400", FieldInvalid, "unknown key \"interfaces.x.mut\""),
        ("good kind=ring", FieldInvalid, "named twice"),
        ("vm1 kind=null", ResourceExists, "--replace"),
        ("x kind=af_packet interface=eth1", ResourceExists, "which interface eth1 already has"),
        ("eth1 kind=null", InterfaceInNodeFile, "eth1"),
        (&format!("x kind=pcap tx={folder}/out"), InterfaceNotAllowed, "capture files"),
        (&vm("../x.sock"), InterfaceNotAllowed, "allow.socket_folders"),
        (&vm("sluiced.sock"), InterfaceNotAllowed, "control socket"),
        (&vm("link"), InterfaceNotAllowed, "is not a socket"),
    ] {
        assert_refused(
            bench.client.add_interfaces(add_request(&["good kind=null", bad])),
            reason,
            text,
        );
    }

    assert_eq!(bench.client.interface_list(), "eth1:1500 +vm1:1500");
    let document = format!(
        "[interfaces.vm1]\nkind = 'af_packet'\nmtu = 1400\n\
         [interfaces.x]\nkind = 'vhost-user'\nsocket = '{folder}/x.sock'\n"
    );
    let both = v1::AddInterfacesRequest { document, replace: true, ..Default::default() };
    assert_eq!(bench.client.add_interfaces(both).unwrap(), "CHANGED vm1 accessPorts/a1, ADDED x");
    assert_eq!(bench.client.interface_list(), "eth1:1500 +vm1:1400 +x:1500");
    assert!(bench.gateway.path("run/x.sock").exists());
    bench.assert_frame_crosses(1);
}

#[test]
fn non_root_user_may_add_only_devices_allowed_by_the_node_file() {
    let bench = Bench::start(TRUNK);
    fs::set_permissions(bench.gateway.folder.path(), fs::Permissions::from_mode(0o750)).unwrap();
    // Connect as an unprivileged user. The daemon reads the client's user ID at connection time.
    seteuid(Uid::from_raw(65534)).unwrap();
    let member = Client::connect(&bench.gateway.socket());
    seteuid(Uid::from_raw(0)).unwrap();
    let member = member.unwrap();

    let refused = member.add_interfaces(add_request(&[VM1]));

    assert_refused(refused, ErrorReason::InterfaceNotAllowed, "vm1 is not in `allow.devices`");
    bench.write_node_file(&format!("{}[allow]\ndevices = ['vm*']\n", bench.node_file()));
    bench.reload().unwrap();
    assert_eq!(member.add_interfaces(add_request(&[VM1])).unwrap(), "ADDED vm1 accessPorts/a1");
}

#[test]
fn node_file_overrides_added_interface_of_the_same_name_and_reports_it() {
    let mut bench = Bench::start(TRUNK);
    bench.add(VM1);
    let longer = format!("{}[interfaces.vm1]\nkind = 'af_packet'\nmtu = 1400\n", bench.node_file());
    bench.write_node_file(&longer);

    assert_eq!(bench.reload().unwrap(), "CHANGED vm1 accessPorts/a1");
    bench.crash_and_restart();

    assert_eq!(bench.client.interface_list(), "eth1:1500 vm1:1400");
    assert!(bench.client.message_of("INTERFACE_OVERRIDDEN").unwrap().contains("the same name"));
    let forgotten = bench.client.remove_interfaces(remove_request("vm1"));
    assert_eq!(forgotten.unwrap(), "FORGOTTEN vm1 accessPorts/a1");
    assert_eq!(bench.client.message_of("INTERFACE_OVERRIDDEN"), None);
    bench.assert_frame_crosses(1);
}

#[test]
fn damaged_added_interfaces_file_is_reported_and_not_overwritten() {
    let mut bench = Bench::start(TRUNK);
    bench.add(VM1);
    let path = bench.gateway.path("state/interfaces.toml");
    let whole = fs::read_to_string(&path).unwrap();
    let cut = whole.strip_suffix("# end of interfaces\n").unwrap();
    fs::write(&path, cut).unwrap();

    bench.crash_and_restart();

    assert_eq!(bench.client.interface_list(), "eth1:1500");
    assert!(bench.client.message_of("ADDED_INTERFACES_DAMAGED").unwrap().contains("cut off"));
    assert!(bench.gateway.run(&["--check-host"]).1.contains("interfaces.toml is cut off"));
    let refused = bench.client.add_interfaces(add_request(&["x kind=null"]));
    assert_refused(refused, ErrorReason::StorageFailed, "interfaces.toml");
    assert_eq!(bench.reload().unwrap(), "");
    assert_eq!(fs::read_to_string(&path).unwrap(), cut);
    fs::write(&path, &whole).unwrap();
    assert_eq!(bench.reload().unwrap(), "ADDED vm1 accessPorts/a1");
    assert_eq!(bench.client.message_of("ADDED_INTERFACES_DAMAGED"), None);
    bench.assert_frame_crosses(1);
}

#[test]
fn interface_is_not_added_when_the_disk_is_full() {
    let bench = Bench::prepared(TRUNK, |gateway| drop(gateway.small_disk("state", 48 << 20)));
    let ballast = fill(&bench.gateway.path("state"));

    let refused = bench.client.add_interfaces(add_request(&[VM1]));

    assert_refused(refused, ErrorReason::StorageFull, "interfaces.toml");
    assert_eq!(bench.client.interface_list(), "eth1:1500");
    fs::remove_file(ballast).unwrap();
    assert_eq!(bench.add(VM1), "ADDED vm1 accessPorts/a1");
}
