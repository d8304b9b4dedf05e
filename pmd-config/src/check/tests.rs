mod nics;

use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixDatagram, UnixListener};

use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, UnixAddr, bind, listen, socket,
};

use super::*;
use crate::instance::{SocketState, socket_state};
use crate::probe::tests::FakeHost;
use crate::probe::{Environment, InterfaceAddress, Root};

fn node(text: &str) -> NodeFile {
    NodeFile::parse(NodeFile::DEFAULT_PATH, text).unwrap_or_else(|errors| panic!("{errors}"))
}

/// Returns the failures and warnings for an interface `a` with the keys in `section`.
#[track_caller]
fn problems(fake: &FakeHost, section: &str) -> Vec<String> {
    problems_in(fake, section, &Environment::default())
}

#[track_caller]
fn problems_in(fake: &FakeHost, section: &str, environment: &Environment) -> Vec<String> {
    let node = node(&format!("[interfaces.a]\n{section}\n"));
    let report = check(&node, &fake.probe_in(environment));
    report
        .findings()
        .iter()
        .filter(|f| f.severity != Severity::Ok && f.subject == "interface a")
        .map(|f| format!("{} {} => {}", f.severity, f.text, f.fix.as_deref().unwrap_or("")))
        .collect()
}

/// Asserts that the interface has exactly the `expected` failure or warning.
#[track_caller]
fn assert_problem(fake: &FakeHost, section: &str, expected: &str) {
    assert_eq!(problems(fake, section), [expected]);
}

#[track_caller]
fn assert_ok(fake: &FakeHost, section: &str) {
    assert_eq!(problems(fake, section), Vec::<String>::new());
}

const AF_PACKET: &str = "kind = \"af_packet\"\ninterface = \"eth1\"";
const TAP: &str = "kind = \"tap\"\ninterface = \"vm1\"";

#[test]
fn finding_displays_as_one_line_with_fix() {
    let finding = Finding {
        severity: Severity::Warn,
        subject: "CPU".to_owned(),
        text: "slow".to_owned(),
        fix: Some("buy another".to_owned()),
    };
    assert_eq!(finding.to_string(), " warn  CPU              slow   fix: buy another");
    assert_eq!(
        serde_json::to_string(&finding).unwrap(),
        r#"{"severity":"warn","subject":"CPU","text":"slow","fix":"buy another"}"#
    );
}

#[test]
fn report_lists_findings_then_problem_and_warning_totals() {
    let fake = FakeHost::bare();
    let report = check(&node("[interfaces.eth1]\nkind = \"af_packet\"\n"), &fake.probe());
    let text = report.to_string();
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines.len(), report.findings().len() + 1);
    assert_eq!(lines.last(), Some(&"1 problem, 1 warning"));
    assert_eq!((report.problems(), report.plan().is_none()), (1, true));
    let error = report.into_plan().unwrap_err().to_string();
    assert!(error.starts_with("this host does not fit the configuration:\n FAIL  interface eth1"));
}

#[test]
fn each_unusable_ovsdb_tls_file_gets_one_warning() {
    let fake = FakeHost::bare();
    fake.write("pki/key.pem", "-----BEGIN RSA PRIVATE KEY-----\n");
    fake.write("pki/cert.pem", "Certificate:\n-----BEGIN CERTIFICATE-----\n");
    let warnings = |[key, certificate, ca]: [&str; 3]| {
        let node = node(&format!(
            "[ovsdb]\nremote = 'ssl:10.0.0.1:6640,ssl:10.0.0.2:6640'\n\
             private_key = '{key}'\ncertificate = '{certificate}'\nca_cert = '{ca}'"
        ));
        let mut found = check(&node, &fake.probe()).findings;
        found.retain(|finding| finding.subject == "OVSDB" && finding.severity == Severity::Warn);
        found.into_iter().map(|finding| finding.text).collect::<Vec<_>>()
    };
    assert_eq!(warnings(["/pki/key.pem", "/pki/cert.pem", "/pki/cert.pem"]), [""; 0]);
    assert_eq!(
        warnings(["/pki/cert.pem", "/pki/none.pem", "/pki"]),
        [
            "cannot use /pki: it is not a regular file",
            "cannot use /pki/none.pem: No such file or directory (os error 2)",
            "cannot use /pki/cert.pem: it has no PEM block of type PRIVATE KEY",
        ]
    );
}

#[test]
fn unknown_control_group_fails_the_operators_check() {
    let fake = FakeHost::bare();
    let problems = |group: &str| {
        check_for_operator(&node(&format!("control.group = '{group}'")), &fake.probe()).problems()
    };
    assert_eq!((problems("root"), problems("no-such-group")), (0, 1));
}

#[test]
fn listen_address_of_another_host_warns() {
    let fake = FakeHost::bare();
    let own = InterfaceAddress { interface: "eth0".to_owned(), address: [10, 0, 0, 1].into() };
    let host = Host { addresses: vec![own], ..fake.probe() };
    for section in ["cluster", "api", "metrics"] {
        for (ip, warnings) in [("10.0.0.2", 1), ("10.0.0.1", 0), ("127.0.0.2", 0)] {
            let node = node(&format!("{section}.listen = '{ip}:7400'"));
            let found = check_for_operator(&node, &host).findings;
            let about = found.iter().filter(|finding| finding.subject == section);
            assert_eq!(about.count(), warnings, "{section} {ip}");
        }
    }
    let wildcard = check_for_operator(&node("api.listen = '[::]:7443'"), &host).findings;
    assert!(wildcard.iter().all(|finding| finding.subject != "api"), "{wildcard:?}");
}

#[test]
fn every_problem_and_warning_has_a_fix() {
    let mut fake = FakeHost::bare();
    fake.credentials("0", "1000");
    fake.nic("0000:5e:00.1", Some("ixgbe"), Some("eth1"), None);
    let report = check(
        &node(
            "cores = \"9\"\n[interfaces.a]\nkind = \"pci\"\nkernel = \"eth1\"\n\
             [interfaces.b]\nkind = \"tap\"\n[interfaces.c]\nkind = \"memif\"\nsocket = \"/no/x\"\n",
        ),
        &fake.probe(),
    );
    assert!(report.problems() >= 4, "{report}");
    for finding in report.findings() {
        assert_eq!(finding.fix.is_none(), finding.severity == Severity::Ok, "{finding}");
        assert!(!finding.to_string().contains('\n'), "{finding}");
    }
}

#[test]
fn invalid_hostname_requires_explicit_node_name() {
    let fake = FakeHost::bare();
    fake.write("proc/sys/kernel/hostname", "gw_ä");
    let report = check(&node(""), &fake.probe());
    assert!(report.to_string().contains(
        "FAIL  name             the host name \"gw_ä\" cannot name a node   \
         fix: add name = \"..\" to the node file"
    ));
    assert!(check(&node("name = \"gw-a\""), &fake.probe()).plan().is_some());
}

#[test]
fn uncreatable_state_directory_is_reported() {
    let fake = FakeHost::bare();
    fake.write("srv", "a file");
    let report = check(&node("state = \"/srv/sluice\""), &fake.probe());
    assert!(
        report.to_string().contains(
            "FAIL  state            cannot create files in /srv/sluice: /srv is not a folder   \
         fix: install -d -o 0 /srv/sluice"
        ),
        "{report}"
    );
}

#[test]
fn operator_check_honours_service_writable_paths() {
    let fake = FakeHost::bare();
    fake.write(
        "etc/systemd/system/sluiced.service",
        "ProtectSystem=strict\nReadWritePaths=/etc/sluice\n",
    );
    let text =
        || check_for_operator(&node("state = '/srv/sluice'"), &fake.systemd().probe()).to_string();
    assert_eq!(text().matches("sluiced.service may not write to /").count(), 1, "{}", text());
    fake.write("etc/systemd/system/sluiced.service.d/a.conf", "[Service]\nReadWritePaths=-/srv\n");
    assert!(!text().contains("may not write"), "{}", text());
    fake.credentials("0", "1000").write("srv", "a file");
    assert!(text().contains("is not a folder   fix: sudo sluice check --host\n"), "{}", text());
}

#[test]
fn management_interface_is_reported() {
    let fake = FakeHost::bare();
    fake.default_route("eth0");
    let text = check(&node(""), &fake.probe()).to_string();
    assert!(text.contains("ok    management       eth0 carries the default route: left alone"));
}

#[test]
fn af_packet_needs_existing_unenslaved_ethernet_interface() {
    let mut fake = FakeHost::bare();
    let absent = "FAIL there is no kernel interface eth1 in this network namespace => create it or \
                  bring it back, and a running sluiced opens it by itself";
    assert_problem(
        &fake,
        AF_PACKET,
        &format!("{absent}; for example: ip link add eth1 type veth peer name peer0"),
    );
    fake.interface("lo", "00:00:00:00:00:00").interface("eth2", "52:54:00:00:00:02");
    assert_problem(&fake, AF_PACKET, &format!("{absent}; or set interface = to one of: eth2"));
    // Interfaces that the host itself uses are not suggested.
    fake.interface("eth0", "52:54:00:00:00:00").default_route("eth0");
    fake.interface("eth3", "52:54:00:00:00:03");
    fake.write(
        "proc/thread-self/net/ipv6_route",
        "20010db8000000000000000000000000 40 00000000000000000000000000000000 00 00000000000000000000000000000000 00000100 00000001 00000000 00000001 eth3\n\
         fe800000000000000000000000000000 40 00000000000000000000000000000000 00 00000000000000000000000000000000 00000100 00000001 00000000 00000001 eth2\n",
    );
    assert_problem(&fake, AF_PACKET, &format!("{absent}; or set interface = to one of: eth2"));
    // Interfaces that a gateway has claimed, or is about to open, are not suggested either.
    fake.interface("vm1", "52:54:00:00:00:04").interface("vm2", "52:54:00:00:00:05");
    fake.write("proc/thread-self/net/unix", "0: 2 0 10000 0001 01 77 @sluice/interface/vm1\n");
    let two = format!("{AF_PACKET}\n[interfaces.vm2]\nkind = \"af_packet\"");
    assert_problem(&fake, &two, &format!("{absent}; or set interface = to one of: eth2"));
    assert_problem(
        &fake,
        "kind = \"af_packet\"\ninterface = \"lo\"",
        "FAIL lo is the loopback interface, which carries no Ethernet => name an Ethernet interface in interface =",
    );
    fake.interface("eth1", "52:54:00:00:00:01");
    assert_ok(&fake, AF_PACKET);
    fake.link("../br0", "sys/class/net/eth1/master");
    assert_problem(
        &fake,
        AF_PACKET,
        "FAIL eth1 is a port of br0, which takes its frames => ip link set eth1 nomaster",
    );
}

#[test]
fn interface_name_is_shell_quoted_in_suggested_commands() {
    let section = "kind = \"af_packet\"\ninterface = \"v;id\"";
    let mut fake = FakeHost::bare();
    assert!(problems(&fake, section)[0].contains("ip link add 'v;id' type veth"));
    fake.interface("v;id", "52:54:00:00:00:01");
    fake.link("../br0", "sys/class/net/v;id/master");
    assert!(problems(&fake, section)[0].ends_with("ip link set 'v;id' nomaster"));
}

#[test]
fn af_xdp_on_management_interface_is_rejected() {
    let mut fake = FakeHost::bare();
    fake.interface("eth1", "52:54:00:00:00:01").default_route("eth1");
    assert_problem(
        &fake,
        "kind = 'af_xdp'\ninterface = 'eth1'",
        "FAIL eth1 carries the default route, which af_xdp would cut off => use a dedicated interface, or kind = \"af_packet\"",
    );
}

#[test]
fn af_packet_on_management_interface_warns() {
    let mut fake = FakeHost::bare();
    fake.interface("eth1", "52:54:00:00:00:01").default_route("eth1");
    assert_problem(
        &fake,
        AF_PACKET,
        "warn eth1 carries the default route: its frames will be bridged as well => use a dedicated interface for the gateway",
    );
}

#[test]
fn af_packet_on_which_the_kernel_listens_warns() {
    let mut fake = FakeHost::bare();
    fake.interface("eth1", "52:54:00:00:00:01");
    fake.write("proc/sys/net/ipv6/conf/eth1/disable_ipv6", "0\n");
    let problems = problems(&fake, AF_PACKET);
    assert!(problems[0].contains("=> sysctl net/ipv6/conf/eth1/disable_ipv6=1 "), "{problems:?}");

    fake.write("proc/sys/net/ipv6/conf/eth1/disable_ipv6", "1\n");
    assert_ok(&fake, AF_PACKET);
}

#[test]
fn af_packet_on_cluster_address_interface_warns() {
    let mut fake = FakeHost::bare();
    fake.interface("eth1", "52:54:00:00:00:01").interface("eth1.5", "52:54:00:00:00:01");
    fake.link("../eth1", "sys/class/net/eth1.5/lower_eth1");
    let address = "10.0.0.1".parse().unwrap();
    let addresses = vec![InterfaceAddress { interface: "eth1.5".to_owned(), address }];
    let host = Host { addresses, ..fake.probe() };
    let warning = "eth1 carries the cluster address 10.0.0.1: its frames will be bridged as well";

    for (cluster, is_warned) in [
        ("listen = '10.0.0.1:7400'", true),
        ("listen = '0.0.0.0:7400'\nadvertise = '10.0.0.1:7400'", true),
        ("listen = '10.0.1.1:7400'", false),
    ] {
        let node = node(&format!("[cluster]\n{cluster}\n[interfaces.a]\n{AF_PACKET}"));
        assert_eq!(check(&node, &host).to_string().contains(warning), is_warned, "{cluster}");
    }
}

#[test]
fn required_capabilities_depend_on_interface_kind() {
    let mut fake = FakeHost::bare();
    fake.interface("eth1", "52:54:00:00:00:01").credentials("0000000000002000", "1000");
    assert_problem(
        &fake,
        AF_PACKET,
        "FAIL af_packet needs CAP_NET_ADMIN, which this process lacks => run as root, or set AmbientCapabilities=CAP_NET_RAW CAP_NET_ADMIN in the service unit",
    );
    assert_problem(
        &fake,
        TAP,
        "FAIL tap needs CAP_NET_ADMIN, which this process lacks => run as root, or set AmbientCapabilities=CAP_NET_ADMIN in the service unit",
    );
    assert_ok(&fake, "kind = \"null\"");
    assert_ok(&fake, "kind = \"memif\"\nsocket = \"/run/m.sock\"");
}

#[test]
fn missing_packet_socket_or_tun_support_is_reported() {
    let mut fake = FakeHost::bare();
    fake.interface("eth1", "52:54:00:00:00:01");
    std::fs::remove_file(fake.path("proc/thread-self/net/packet")).unwrap();
    std::fs::remove_file(fake.path("dev/net/tun")).unwrap();
    assert_problem(
        &fake,
        AF_PACKET,
        &format!("FAIL this kernel has no packet sockets => {}", advice::modules(&["af_packet"])),
    );
    assert_problem(
        &fake,
        TAP,
        &format!("FAIL /dev/net/tun is missing => {}", advice::modules(&["tun"])),
    );
}

#[test]
fn tap_name_must_not_belong_to_non_tap_interface() {
    let mut fake = FakeHost::bare();
    assert_ok(&fake, TAP);
    fake.interface("vm1", "52:54:00:00:00:01");
    assert_problem(
        &fake,
        TAP,
        "FAIL the kernel has an interface vm1 already, and it is not a tap => set interface = to a free name",
    );
    fake.write("sys/class/net/vm1/tun_flags", "0x1002");
    assert_ok(&fake, TAP);
}

#[test]
fn server_socket_needs_existing_directory_and_free_path() {
    let fake = FakeHost::bare();
    for kind in ["memif", "vhost-user"] {
        let at = |path: &str| format!("kind = \"{kind}\"\nsocket = \"{path}\"");
        assert_problem(
            &fake,
            &at("/srv/vm/1.sock"),
            "FAIL the folder /srv/vm of its socket is missing => install -d -o 0 /srv/vm",
        );
        // The daemon creates its own run directory.
        assert_ok(&fake, &at("/run/sluice/1.sock"));
        fake.write("run/file", "");
        assert_problem(
            &fake,
            &at("/run/file"),
            "FAIL /run/file exists and is not a socket => set socket = to a path that is free",
        );
        let path = fake.path("run/live");
        let listener = UnixListener::bind(&path).unwrap();
        assert_problem(
            &fake,
            &at("/run/live"),
            "FAIL another process listens on /run/live => stop that process, set role = \"client\", or set socket = to another path",
        );
        assert_ok(&fake, &format!("{}\nrole = \"client\"", at("/run/live")));
        drop(listener);
        assert_ok(&fake, &at("/run/live"));
        std::fs::remove_file(path).unwrap();
    }
}

#[test]
fn socket_state_distinguishes_live_from_stale_for_any_socket_type() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("s");
    assert_eq!(socket_state(&path), SocketState::Absent);
    let live = UnixDatagram::bind(&path).unwrap();
    assert_eq!(socket_state(&path), SocketState::Live);
    drop(live);
    assert_eq!(socket_state(&path), SocketState::Stale);
    std::fs::remove_file(&path).unwrap();
    // memif listens on a `SOCK_SEQPACKET` socket, which the standard library does not offer.
    let packets =
        socket(AddressFamily::Unix, SockType::SeqPacket, SockFlag::empty(), None).unwrap();
    bind(packets.as_raw_fd(), &UnixAddr::new(&path).unwrap()).unwrap();
    listen(&packets, Backlog::new(1).unwrap()).unwrap();
    assert_eq!(socket_state(&path), SocketState::Live);
    drop(packets);
    assert_eq!(socket_state(&path), SocketState::Stale);
}

#[test]
fn virtio_user_needs_a_listening_peer() {
    let fake = FakeHost::bare();
    let section = "kind = \"virtio-user\"\nsocket = \"/run/v.sock\"";
    let fix = "start the process that offers vhost-user there first, or correct socket =";
    assert_problem(&fake, section, &format!("FAIL the socket /run/v.sock is missing => {fix}"));
    let listener = UnixListener::bind(fake.path("run/v.sock")).unwrap();
    assert_ok(&fake, section);
    drop(listener);
    assert_problem(&fake, section, &format!("FAIL nothing is listening on /run/v.sock => {fix}"));
    let ours =
        format!("{section}\n[interfaces.b]\nkind = \"vhost-user\"\nsocket = \"/run/v.sock\"");
    assert_ok(&fake, &ours);
}

#[test]
fn pcap_interface_needs_valid_capture_files() {
    let fake = FakeHost::bare();
    let rx = |path: &str| format!("kind = \"pcap\"\nrx = \"{path}\"");
    let fix = "set rx = to a pcap file that can be read";
    assert_problem(
        &fake,
        &rx("/run/in.pcap"),
        &format!(
            "FAIL cannot receive from /run/in.pcap: No such file or directory (os error 2) => {fix}"
        ),
    );
    fake.write("run/in.pcap", "abc");
    assert_problem(
        &fake,
        &rx("/run/in.pcap"),
        &format!(
            "FAIL cannot receive from /run/in.pcap: it is shorter than a capture file's header => {fix}"
        ),
    );
    fake.write("run/in.pcap", "text that is long enough");
    assert_problem(
        &fake,
        &rx("/run/in.pcap"),
        &format!("FAIL cannot receive from /run/in.pcap: it is neither pcap nor pcapng => {fix}"),
    );
    std::fs::write(fake.path("run/in.pcap"), 0xa1b2_c3d4_u32.to_le_bytes()).unwrap();
    assert_ok(&fake, &rx("/run/in.pcap"));
    assert_problem(
        &fake,
        "kind = \"pcap\"\ntx = \"/srv/out.pcap\"",
        "FAIL cannot write /srv/out.pcap: the folder /srv is missing => install -d -o 0 /srv",
    );
}

#[test]
fn checking_the_real_host_changes_nothing_and_never_panics() {
    let host = Host::probe(&Root::default(), &Environment::default());
    let folder = tempfile::tempdir().unwrap();
    let base = folder.path().display();
    let text = format!(
        "name = \"x\"\nstate = \"{base}/state\"\n[control]\nsocket = \"{base}/run/s\"\n[interfaces.a]\nkind = \"null\"\n"
    );
    assert!(check(&node(&text), &host).plan().is_some());
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}
