mod spellings;
mod vhost;

use std::fmt::Write as _;

use bridge_model::types::MacAddr;
use proptest::prelude::*;

use super::*;

#[track_caller]
fn good(text: &str) -> NodeFile {
    NodeFile::parse("sluice.toml", text).unwrap_or_else(|errors| panic!("{errors}"))
}

#[track_caller]
fn errors(text: &str) -> NodeErrors {
    match NodeFile::parse("sluice.toml", text) {
        Err(errors) => errors,
        Ok(file) => panic!("accepted: {file:?}"),
    }
}

/// Asserts that parsing fails with `expected`: one `line:column message; help` per error.
#[track_caller]
fn refused(text: &str, expected: &[&str]) {
    let errors = errors(text);
    let found: Vec<String> = errors
        .iter()
        .map(|e| format!("{}:{} {}; {}", e.line, e.column, e.message, e.help))
        .collect();
    assert_eq!(found, expected);
}

#[track_caller]
fn kind(section: &str) -> Kind {
    let file = good(&format!("[interfaces.p1]\n{section}"));
    file.interfaces.into_iter().next().unwrap().kind
}

#[test]
fn empty_node_file_yields_defaults() {
    let expected = NodeFile {
        source: "sluice.toml".to_owned(),
        name: None,
        cores: Cores::Auto,
        workers: None,
        idle_sleep: None,
        memory: Memory::Auto,
        stations: 25_000_000,
        site: "/etc/sluice/site.yaml".into(),
        state: "/var/lib/sluice".into(),
        control_socket: "/run/sluice/sluiced.sock".into(),
        control_group: None,
        cluster: None,
        api: None,
        frr_run_dir: "/run/frr".into(),
        metrics: None,
        ovsdb: vec![OvsdbRemote::Unix("/run/vtep/db.sock".into())],
        allow: Allow::default(),
        interfaces: Vec::new(),
    };
    assert_eq!(good(""), expected);
}

#[test]
fn cluster_and_api_addresses_are_parsed() {
    let file =
        good("[cluster]\nlisten = \"10.0.0.1:7400\"\n[api]\nlisten = \"[2001:db8::1]:7443\"\n");
    let cluster = file.cluster.unwrap();
    assert_eq!(cluster.listen, ["10.0.0.1:7400".parse().unwrap()]);
    assert_eq!(cluster.advertise, ["10.0.0.1:7400"]);
    assert_eq!(file.api, Some("[2001:db8::1]:7443".parse().unwrap()));

    let file = good("[cluster]\nlisten = \"0.0.0.0:7400\"\nadvertise = \"gw-a.example:7400\"\n");
    assert_eq!(file.cluster.unwrap().advertise, ["gw-a.example:7400"]);
}

#[test]
fn cluster_address_list_needs_one_to_four_distinct_entries() {
    let file = good("cluster.listen = ['10.0.0.1:7400', '[fd00::1]:7400']");
    assert_eq!(file.cluster.unwrap().advertise, ["10.0.0.1:7400", "[fd00::1]:7400"]);
    let advertising = |list| format!("[cluster]\nlisten = '[::]:1'\nadvertise = [{list}]");
    good(&advertising("'a:1', 'b:1', 'c:1', 'd:1'"));
    refused(
        &advertising("'a:1', 'b:1', 'c:1', 'd:1', 'e:1'"),
        &["3:13 cluster.advertise has 5 addresses; list 1 to 4"],
    );
    refused("cluster.listen = []", &["1:18 cluster.listen has 0 addresses; list 1 to 4"]);
    let help = "write what other members connect to, such as \"gw-a.example.net:7400\"";
    refused(
        &advertising("'a:1', 'a:1'"),
        &[&format!("3:21 cluster.advertise: \"a:1\" is listed twice; {help}")],
    );
}

#[test]
fn unusable_cluster_address_is_rejected_with_location() {
    let listen = "write an address and port of this host, such as \"10.0.0.1:7400\"";
    let advertise = "write what other members connect to, such as \"gw-a.example.net:7400\"";
    refused("[cluster]\n", &[&format!("1:2 cluster.listen is missing; {listen}")]);
    refused(
        "[cluster]\nlisten = \"gw-a\"\n",
        &[&format!("2:10 cluster.listen: \"gw-a\" is not an address and port; {listen}")],
    );
    refused(
        "[cluster]\nlisten = \"10.0.0.1:0\"\n",
        &[&format!("2:10 cluster.listen: \"10.0.0.1:0\" is not an address and port; {listen}")],
    );
    refused(
        "[cluster]\nlisten = \"[::]:7400\"\n",
        &[&format!(
            "1:2 cluster.listen: other members cannot connect to ::; listen at one address, or add advertise: {advertise}"
        )],
    );
    refused(
        "[cluster]\nlisten = \"[::]:7400\"\nadvertise = \"gw-a\"\n",
        &[&format!("3:13 cluster.advertise: \"gw-a\" is not host:port; {advertise}")],
    );
}

#[test]
fn ovsdb_remote_is_a_list_of_unix_tcp_or_tls_sockets() {
    let (file, at) = (|remote| format!("ovsdb.remote = '{remote}'"), "[::1]:1".parse().unwrap());
    let both = [OvsdbRemote::Unix("/a,b".into()), OvsdbRemote::Tcp(at)];
    assert_eq!(good(&file("unix:/a,b, tcp:[::1]:1")).ovsdb, both);
    let tls =
        "ovsdb = {remote = 'ssl:[::1]:1', private_key = '/k', certificate = '/c', ca_cert = '/a'}";
    assert_eq!(good(tls).ovsdb, [OvsdbRemote::Ssl(at, ["/k", "/c", "/a"].map(Into::into))]);
    for (remote, fault) in [
        ("unix:a", "has no absolute path"),
        ("tcp:10.0.0.1:0", "needs a numeric IP address and a port"),
        ("ssl:10.0.0.1:6640", "needs the keys private_key, certificate and ca_cert"),
        ("udp:10.0.0.1:6640", "is not unix:, tcp: or ssl:"),
    ] {
        let help = r#"write "unix:/run/vtep/db.sock", "tcp:10.0.0.1:6640" or "ssl:10.0.0.1:6640""#;
        refused(&file(remote), &[&format!("1:16 ovsdb.remote: \"{remote}\" {fault}; {help}")]);
    }
}

#[test]
fn metrics_listener_may_not_overlap_api_listener() {
    let file = good("metrics.listen = '127.0.0.1:7443'\napi.listen = '10.0.0.1:7443'");
    assert_eq!(file.metrics, Some("127.0.0.1:7443".parse().unwrap()));
    refused(
        "[metrics]\nlisten = '0.0.0.0:7443'\n[api]\nlisten = '10.0.0.1:7443'",
        &["1:2 metrics.listen: api.listen has port 7443 too; give the metrics a port of their own"],
    );
}

#[test]
fn every_top_level_key_is_read() {
    let file = good(
        "name = \"gw-a\"\ncores = \"2,4-7\"\nmemory = \"512MiB\"\nsite = \"/s.yaml\"\n\
         state = \"/s\"\n[control]\nsocket = \"/c.sock\"\ngroup = \"ops\"\n",
    );
    assert_eq!(file.name.unwrap().as_str(), "gw-a");
    assert_eq!(file.cores, Cores::List("2,4-7".parse().unwrap()));
    assert_eq!(file.memory, Memory::Amount(ByteSize::mib(512)));
    assert_eq!((file.site, file.state), ("/s.yaml".into(), "/s".into()));
    assert_eq!(file.control_socket, PathBuf::from("/c.sock"));
    assert_eq!(file.control_group.as_deref(), Some("ops"));
}

#[test]
fn interfaces_are_parsed_in_file_order() {
    let file = good(
        "interfaces.z.kind = \"null\"\n[interfaces.b]\nkind = \"ring\"\nmtu = 9000\n[interfaces.a]\nkind = \"null\"\n",
    );
    let found: Vec<_> = file.interfaces.iter().map(|i| (i.name.as_str(), i.mtu)).collect();
    assert_eq!(found, [("z", 1500), ("b", 9000), ("a", 1500)]);
}

#[test]
fn every_interface_kind_parses_with_defaults() {
    let interface = || "p1".to_owned();
    assert_eq!(kind("kind = \"af_packet\""), Kind::AfPacket { interface: interface() });
    assert_eq!(
        kind("kind = \"af_packet\"\ninterface = \"eth1\""),
        Kind::AfPacket { interface: "eth1".to_owned() }
    );
    assert_eq!(kind("kind = \"tap\""), Kind::Tap { interface: interface() });
    let memif = Kind::Memif { role: Role::Server, socket: "/m".into(), id: 0, zero_copy: false };
    assert_eq!(kind("kind = \"memif\"\nsocket = \"/m\""), memif);
    let memif = Kind::Memif { role: Role::Client, socket: "/m".into(), id: 7, zero_copy: false };
    assert_eq!(kind("kind = \"memif\"\nsocket = \"/m\"\nrole = \"client\"\nid = 7"), memif);
    for (key, mode) in
        [("", rte_rs::XdpMode::Automatic), ("zero_copy = false", rte_rs::XdpMode::Copy)]
    {
        let xdp = Kind::AfXdp { interface: "x".into(), mode };
        assert_eq!(kind(&format!("kind = 'af_xdp'\ninterface = 'x'\n{key}")), xdp);
    }
    let vhost = Kind::VhostUser {
        role: Role::Server,
        socket: "/v".into(),
        access: SocketAccess::default(),
        tso: false,
    };
    assert_eq!(kind("kind = \"vhost-user\"\nsocket = \"/v\""), vhost);
    let virtio = Kind::VirtioUser { socket: "/v".into() };
    assert_eq!(kind("kind = \"virtio-user\"\nsocket = \"/v\""), virtio);
    let pcap = Kind::Pcap { rx: Some("/a".into()), tx: None };
    assert_eq!(kind("kind = \"pcap\"\nrx = \"/a\""), pcap);
    assert_eq!(kind("kind = \"ring\""), Kind::Ring);
    assert_eq!(kind("kind = \"null\""), Kind::Null);
}

#[test]
fn nic_is_selected_by_address_mac_or_kernel_name() {
    let address = "0000:3b:00.0".parse().unwrap();
    let by_address = Kind::Pci(PciSelector::Address(address));
    assert_eq!(kind("kind = \"pci\"\naddress = \"0000:3b:00.0\""), by_address);
    assert_eq!(kind("kind = \"pci\"\naddress = \"3b:00.0\""), by_address);
    let mac = PciSelector::Mac(MacAddr::new([0x52, 0x54, 0, 0, 0, 1]));
    assert_eq!(kind("kind = \"pci\"\nmac = \"52:54:00:00:00:01\""), Kind::Pci(mac));
    let kernel = PciSelector::Kernel("ens1f0".to_owned());
    assert_eq!(kind("kind = \"pci\"\nkernel = \"ens1f0\""), Kind::Pci(kernel));
}

#[test]
fn error_shows_source_line_location_and_help() {
    let text = "name = \"gw-a\"\ncorse = \"2,4-7\"\n";
    assert_eq!(
        errors(text).to_string(),
        "sluice.toml:2:1: unknown key \"corse\"\n\
         2 | corse = \"2,4-7\"\n\
         \u{20} | ^^^^^\n\
         \u{20} = help: did you mean \"cores\"?"
    );
}

#[test]
fn all_errors_are_reported_in_file_order() {
    refused(
        "memory = \"512\"\n[interfaces.a]\nkind = \"tpa\"\n[interfaces.b]\nmtu = 9\nkind = \"null\"",
        &[
            "1:10 memory: \"512\" has no unit: write \"512MiB\" or \"512GiB\"; write \"auto\", or an amount such as \"512MiB\"",
            "3:8 interfaces.a: unknown kind \"tpa\"; did you mean \"tap\"?",
            "5:7 interfaces.b.mtu: 9 is out of range; write a whole number from 68 to 9600",
        ],
    );
}

const LIST: &str = "write \"auto\", or the CPUs that workers run on as a list such as \"2,4-7\"";

#[test]
fn invalid_cores_setting_is_refused() {
    for (value, message) in [
        ("\"0xf0\"", "\"0xf0\" is a mask: expected a list of CPU numbers such as \"2,4-7\""),
        ("\"-l 2\"", "\"-l 2\" is not a CPU number or a range: expected a list such as \"2,4-7\""),
        ("\"\"", "the list is empty: expected CPU numbers such as \"2,4-7\""),
        ("\"all\"", "\"all\" is not a CPU number or a range: expected a list such as \"2,4-7\""),
        ("\"4-2\"", "4-2 is an empty range: write the smaller number first"),
        ("\"2,2\"", "CPU 2 is named twice"),
        ("4", "is 4 a CPU or a number of CPUs? Write a list of CPUs in quotes"),
        ("[2, 2]", "CPU 2 is named twice"),
        ("true", "expected text, found true or false"),
    ] {
        refused(&format!("cores = {value}"), &[&format!("1:9 cores: {message}; {LIST}")]);
    }
}

#[test]
fn idle_sleep_is_auto_or_short_duration() {
    assert_eq!(good("idle_sleep = 'Auto'").idle_sleep, None);
    assert_eq!(good("idle_sleep = '0.5 ms'").idle_sleep, Some(Duration::from_micros(500)));
    refused(
        "idle_sleep = '1s'",
        &[r#"1:14 idle_sleep: "1s" is out of range; write "auto", or a time from "10us" to "2ms""#],
    );
}

#[test]
fn mac_table_capacity_is_range_checked() {
    assert_eq!(good("stations = 100_000_000").stations, 100_000_000);
    refused(
        "stations = 0",
        &["1:12 stations: 0 is out of range; write a whole number from 1 to 1000000000"],
    );
}

#[test]
fn invalid_memory_setting_is_refused() {
    const HELP: &str = "write \"auto\", or an amount such as \"512MiB\"";
    for (value, message) in [
        ("\"512\"", "\"512\" has no unit: write \"512MiB\" or \"512GiB\""),
        ("\"512MHz\"", "\"MHz\" is not a unit of memory: expected KiB, MiB, GiB or TiB"),
        (
            "\"lots\"",
            "\"lots\" is not an amount of memory: expected a number and a unit, such as \"512MiB\" or \"1.5GiB\"",
        ),
        ("512", "expected text, found a whole number"),
    ] {
        refused(&format!("memory = {value}"), &[&format!("1:10 memory: {message}; {HELP}")]);
    }
}

#[test]
fn invalid_names_and_paths_in_node_file_are_refused() {
    let name = "write 1 to 63 letters, digits, '-', '_' or '.', starting with a letter or digit";
    refused("name = \"gw a\"", &[&format!("1:8 name: \"gw a\" is not a name; {name}")]);
    refused(
        "[interfaces.\"-x\"]\nkind = \"null\"",
        &[&format!("1:13 interfaces: \"-x\" is not a name; {name}")],
    );
    refused(
        "site = \"site.yaml\"",
        &[
            "1:8 site: \"site.yaml\" is not an absolute path; write an absolute path such as \"/etc/sluice/site.yaml\"",
        ],
    );
    refused(
        "state = \"/a,b\"",
        &[
            "1:9 state: \"/a,b\" contains ',', which no path here may contain; write an absolute path such as \"/var/lib/sluice\"",
        ],
    );
    let long = format!("/{}", "x".repeat(107));
    refused(
        &format!("[control]\nsocket = \"{long}\""),
        &[
            "2:10 control.socket: the path has 108 characters, and a socket path has at most 107; choose a shorter folder, such as /run/sluice",
        ],
    );
}

#[test]
fn unknown_key_is_rejected_with_suggestion() {
    refused(
        "[control]\nsock = \"/a\"",
        &["2:1 unknown key \"control.sock\"; did you mean \"socket\"?"],
    );
    refused(
        "[cluster]\nlistn = \"10.0.0.1:7400\"",
        &[
            "1:2 cluster.listen is missing; write an address and port of this host, such as \"10.0.0.1:7400\"",
            "2:1 unknown key \"cluster.listn\"; did you mean \"listen\"?",
        ],
    );
    refused("[interface.a]", &["1:2 unknown key \"interface\"; did you mean \"interfaces\"?"]);
    refused(
        "eal_flags = \"-l 1\"",
        &[
            "1:1 unknown key \"eal_flags\"; known here: allow, api, cluster, control, cores, evpn, idle_sleep, interfaces, memory, metrics, name, ovsdb, site, state, stations, workers",
        ],
    );
    refused(
        "[interfaces.a]\nkind = \"null\"\ninterface = \"eth1\"",
        &["3:1 unknown key \"interfaces.a.interface\"; known here: kind, mtu"],
    );
    refused(
        "[interfaces.a]\nkind = \"tap\"\nmut = 9000",
        &["3:1 unknown key \"interfaces.a.mut\"; did you mean \"mtu\"?"],
    );
}

#[test]
fn missing_or_unknown_interface_kind_is_rejected() {
    const KINDS: &str = "write kind = with one of: pci, af_packet, af_xdp, tap, memif, vhost-user, virtio-user, ring, pcap, null";
    refused("[interfaces.a]", &[&format!("1:13 interfaces.a has no kind; {KINDS}")]);
    refused(
        "[interfaces.a]\nkind = 1",
        &[&format!("2:8 interfaces.a.kind: expected text, found a whole number; {KINDS}")],
    );
    refused(
        "[interfaces.a]\nkind = \"dpdk\"",
        &[&format!("2:8 interfaces.a: unknown kind \"dpdk\"; {KINDS}")],
    );
    refused(
        "[interfaces.a]\nkind = \"af_paket\"",
        &["2:8 interfaces.a: unknown kind \"af_paket\"; did you mean \"af_packet\"?"],
    );
    refused(
        "[interfaces]\na = 1",
        &[
            "2:5 interfaces.a: expected a section, found a whole number; write a section [interfaces.a]",
        ],
    );
    refused(
        "interfaces = 1",
        &[
            "1:14 interfaces: expected a section, found a whole number; write a section [interfaces]",
        ],
    );
}

#[test]
fn missing_required_interface_keys_are_reported() {
    const NIC_HELP: &str =
        "write one of address = \"0000:3b:00.0\", mac = \"..\" or kernel = \"..\"";
    for (section, expected) in [
        ("kind = \"pci\"", format!("1:13 interfaces.p1 does not say which NIC it is; {NIC_HELP}")),
        (
            "kind = \"pci\"\naddress = \"3b:00.0\"\nkernel = \"eth1\"",
            format!("1:13 interfaces.p1 names its NIC more than once; {NIC_HELP}"),
        ),
        (
            "kind = \"memif\"",
            "1:13 interfaces.p1 needs a socket; add socket = \"/run/sluice/memif.sock\"".to_owned(),
        ),
        (
            "kind = \"vhost-user\"",
            "1:13 interfaces.p1 needs a socket; add socket = \"/run/sluice-vm/vm1.sock\"".to_owned(),
        ),
        (
            "kind = \"virtio-user\"",
            "1:13 interfaces.p1 needs a socket; add socket = \"/run/sluice/vm1.sock\"".to_owned(),
        ),
        (
            "kind = \"pcap\"",
            "1:13 interfaces.p1 has neither rx nor tx; add rx = \"/path/in.pcap\", tx = \"/path/out.pcap\" or both".to_owned(),
        ),
    ] {
        refused(&format!("[interfaces.p1]\n{section}"), &[&expected]);
    }
}

#[test]
fn invalid_interface_values_are_rejected() {
    const NAME: &str =
        "write the kernel's name as `ip link` shows it: at most 15 characters, no spaces, no '/'";
    for (section, expected) in [
        ("kind = \"tap\"\ninterface = \"abcdefghijklmnop\"", format!("3:13 interfaces.p1.interface: \"abcdefghijklmnop\" has 16 characters, a kernel interface name at most 15; {NAME}")),
        ("kind = \"tap\"\ninterface = \"a/b\"", format!("3:13 interfaces.p1.interface: \"a/b\" is not a kernel interface name; {NAME}")),
        ("kind = \"af_packet\"\ninterface = \"\"", format!("3:13 interfaces.p1.interface: \"\" is not a kernel interface name; {NAME}")),
        ("kind = \"pci\"\naddress = \"3b:00\"", "3:11 interfaces.p1.address: \"3b:00\" is not a PCI address; write the address as lspci -D prints it, such as \"0000:3b:00.0\"".to_owned()),
        ("kind = \"pci\"\nmac = \"5254:00:00:00:01\"", "3:7 interfaces.p1.mac: \"5254:00:00:00:01\" is not a MAC address; write six pairs of hexadecimal digits, such as \"52:54:00:12:34:56\"".to_owned()),
        ("kind = \"memif\"\nsocket = \"/m\"\nrole = \"master\"", "4:8 interfaces.p1.role: \"master\" is not a role; write \"server\" (the gateway listens) or \"client\" (the peer listens)".to_owned()),
        ("kind = \"memif\"\nsocket = \"/m\"\nid = -1", "4:6 interfaces.p1.id: -1 is out of range; write a whole number from 0 to 4294967295".to_owned()),
        ("kind = \"memif\"\nsocket = \"m\"", "3:10 interfaces.p1.socket: \"m\" is not an absolute path; write an absolute path such as \"/run/sluice/memif.sock\"".to_owned()),
        ("kind = \"pcap\"\nrx = \"/a\"\ntx = \"/a\"", "4:6 interfaces.p1 reads and writes the same file /a; write tx to another file".to_owned()),
        ("kind = 'memif'\nsocket = '/m'\nzero_copy = true", "4:1 interfaces.p1.zero_copy: a memif server always copies; add role = \"client\" and make the peer the server, or remove zero_copy".to_owned()),
        ("kind = 'af_xdp'\nmtu = 3001", "3:7 interfaces.p1.mtu: 3001 is more than af_xdp carries; write 3000 or less, or use kind = \"pci\" or \"af_packet\"".to_owned()),
        ("kind = \"null\"\nmtu = 65536", "3:7 interfaces.p1.mtu: 65536 is out of range; write a whole number from 68 to 9600".to_owned()),
        (
            "kind = \"tap\"\nmtu = 1501",
            "3:7 interfaces.p1.mtu: 1501 is more than a tap carries; write 1500 or less, or use kind = \"af_packet\" on a veth".to_owned(),
        ),
        ("kind = \"null\"\nmtu = \"jumbo\"", "3:7 interfaces.p1.mtu: expected a number, found text; write a whole number from 68 to 9600".to_owned()),
    ] {
        refused(&format!("[interfaces.p1]\n{section}"), &[&expected]);
    }
}

#[test]
fn section_name_too_long_for_kernel_interface_name_is_rejected() {
    refused(
        "[interfaces.a-name-of-17-char]\nkind = \"tap\"",
        &[
            "1:13 interfaces.a-name-of-17-char: \"a-name-of-17-char\" has 17 characters, a kernel interface name at most 15; add interface = with its kernel name",
        ],
    );
}

#[test]
fn two_interfaces_cannot_share_a_device_socket_or_file() {
    for (first, second, what) in [
        (
            "kind = \"af_packet\"\ninterface = \"e\"",
            "kind = \"af_packet\"\ninterface = \"e\"",
            "the kernel interface e",
        ),
        (
            "kind = \"af_packet\"\ninterface = \"e\"",
            "kind = \"tap\"\ninterface = \"e\"",
            "the kernel interface e",
        ),
        (
            "kind = \"pci\"\nkernel = \"e\"",
            "kind = \"tap\"\ninterface = \"e\"",
            "the kernel interface e",
        ),
        (
            "kind = \"pci\"\naddress = \"3b:00.0\"",
            "kind = \"pci\"\naddress = \"0000:3b:00.0\"",
            "the NIC 0000:3b:00.0",
        ),
        (
            "kind = \"memif\"\nsocket = \"/m\"",
            "kind = \"memif\"\nsocket = \"/m\"",
            "the server end of memif 0 on /m",
        ),
        (
            "kind = \"vhost-user\"\nsocket = \"/v\"",
            "kind = \"vhost-user\"\nsocket = \"/v\"",
            "the socket /v",
        ),
        ("kind = \"pcap\"\ntx = \"/t\"", "kind = \"pcap\"\ntx = \"/t\"", "the capture file /t"),
    ] {
        let text = format!("[interfaces.a]\n{first}\n[interfaces.b]\n{second}\n");
        let errors = errors(&text);
        let error = errors.iter().next().unwrap();
        assert_eq!(
            error.message,
            format!("interfaces.b needs {what}, which interfaces.a (line 3) already has")
        );
        assert_eq!(error.help, "give interfaces.b another one, or remove one of the two");
        assert_eq!((errors.iter().count(), error.line), (1, 6));
    }
}

#[test]
fn an_interface_cannot_take_the_control_socket() {
    refused(
        "[control]\nsocket = \"/c\"\n[interfaces.a]\nkind = \"vhost-user\"\nsocket = \"/c\"",
        &[
            "5:10 interfaces.a needs the socket /c, which control.socket (line 2) already has; give interfaces.a another one, or remove one of the two",
        ],
    );
}

#[test]
fn interfaces_may_share_socket_as_peers_or_by_memif_id() {
    let file = good(
        "[interfaces.a]\nkind = \"vhost-user\"\nsocket = \"/v\"\n[interfaces.b]\nkind = \"virtio-user\"\nsocket = \"/v\"\n",
    );
    assert_eq!(file.interfaces.len(), 2);
    let file = good(
        "[interfaces.a]\nkind = \"memif\"\nsocket = \"/m\"\n[interfaces.b]\nkind = \"memif\"\nsocket = \"/m\"\nid = 1\n",
    );
    assert_eq!(file.interfaces.len(), 2);
}

#[test]
fn more_than_32_ethdevs_are_rejected() {
    let many = |count: usize| {
        (0..count).fold(String::new(), |mut text, n| {
            let _ = writeln!(text, "[interfaces.n{n}]\nkind = \"null\"");
            text
        })
    };
    assert_eq!(good(&many(32)).interfaces.len(), 32);
    refused(
        &many(34),
        &[
            "65:13 34 interfaces need a DPDK port: at most 32 can; remove 2; vhost-user, memif, af_packet and af_xdp need none",
        ],
    );
}

#[test]
fn non_ethdev_interfaces_are_limited_to_2048() {
    let many = |count: usize| {
        (0..count).fold(String::new(), |mut text, n| {
            let _ = writeln!(text, "[interfaces.n{n}]\nkind = \"af_packet\"");
            text
        })
    };
    assert_eq!(good(&many(2048)).interfaces.len(), 2048);
    refused(&many(2049), &["4097:13 2049 interfaces: at most 2048 are possible; remove 1"]);
}

#[test]
fn unquoted_string_error_suggests_quotes() {
    for value in ["tap", "null", "af_packet", "0000:3b:00.0", "1-3", "1,3", "64MiB", "gw ä"] {
        let expected = format!("1:7 the quotes around this value are missing; write \"{value}\"");
        refused(&format!("key = {value}  # why\r\n"), &[&expected]);
    }
    refused(
        "a = { b = 1, kind = tap }",
        &["1:21 the quotes around this value are missing; write \"tap\""],
    );
    for other in ["key = \"a = b", "key =", "key = 09000", "key = True", "a = 1\na = 2"] {
        assert!(!errors(other).to_string().contains("quotes around"), "{other}");
    }
}

#[test]
fn no_break_space_is_named() {
    for text in ["name =\u{a0}\"a\"", "name\u{a0}= \"a\"", "\u{a0}name = \"a\""] {
        assert!(errors(text).to_string().contains("no-break space"), "{text}");
    }
    assert!(!errors("name = \"a\u{a0}\" b").to_string().contains("no-break space"));
}

#[test]
fn toml_syntax_error_reports_its_line() {
    let errors = errors("name = \"gw-a\"\ncores = \n");
    let error = errors.iter().next().unwrap();
    assert_eq!((error.line, errors.iter().count()), (2, 1));
    let twice = self::errors("name = \"a\"\nname = \"b\"\n");
    assert_eq!(twice.iter().next().unwrap().line, 2);
}

proptest! {
    #[test]
    fn node_file_parser_never_panics_on_arbitrary_text(text in "\\PC{0,200}") {
        let _ = NodeFile::parse("sluice.toml", &text).map_err(|errors| errors.to_string());
    }

    #[test]
    fn node_file_parser_never_panics_on_corrupted_file(at in 0usize..200, junk in "\\PC{0,3}") {
        let mut text = "name = \"gw-a\"\ncores = \"2,4-7\"\nmemory = \"512MiB\"\n[control]\nsocket = \"/c\"\n\
            [interfaces.a]\nkind = \"memif\"\nsocket = \"/m\"\nid = 3\nmtu = 9000\n".to_owned();
        let at = at.min(text.len());
        text.insert_str(at, &junk);
        let _ = NodeFile::parse("sluice.toml", &text).map_err(|errors| errors.to_string());
    }
}
