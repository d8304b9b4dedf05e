//! The `[interfaces.NAME]` sections of the node file.

use std::fmt::Write as _;

use bridge_model::types::MacAddr;

use super::*;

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
    let vdev = Kind::Vdev { driver: "net_null".into(), queues: 1 };
    assert_eq!(kind("kind = 'vdev'\ndriver = 'net_null'"), vdev);
}

#[test]
fn vdev_needs_a_bare_driver_name_and_takes_no_link_settings() {
    for (keys, expected) in [
        ("", "interfaces.a needs a driver"),
        ("driver = 'net_memif,id=1'", "put its arguments into driver_args"),
        ("driver = 'crypto_null'", "is not the name of a network driver"),
        ("driver = 'net_null'\nqueues = 0", "from 1 to 128"),
        ("driver = 'net_null'\nspeed = '10G'", "unknown key"),
    ] {
        let text = format!("[interfaces.a]\nkind = 'vdev'\n{keys}");
        let errors = NodeFile::parse("n", &text).unwrap_err().to_string();
        assert!(errors.contains(expected), "{errors}");
    }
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
fn missing_or_unknown_interface_kind_is_rejected() {
    const KINDS: &str = "write kind = with one of: pci, af_packet, af_xdp, tap, memif, vhost-user, virtio-user, ring, pcap, null, vdev";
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
            "1:14 interfaces: expected a section, found a whole number; write a section [interfaces.NAME]",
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
        ("kind = \"null\"\nmtu = \"jumbo\"", "3:7 interfaces.p1.mtu: expected a number, found text; write a whole number from 68 to 9600".to_owned()),
    ] {
        refused(&format!("[interfaces.p1]\n{section}"), &[&expected]);
    }
}

#[test]
fn only_a_tap_without_an_mtu_takes_that_of_its_link() {
    for (keys, expected) in [
        ("kind = 'tap'", (1500, true)),
        ("kind = 'tap'\nmtu = 1500", (1500, false)),
        ("kind = 'tap'\nmtu = 9000", (9000, false)),
        ("kind = 'null'", (1500, false)),
    ] {
        let text = format!("name = 'gw-a'\n[interfaces.p1]\n{keys}");
        let node = NodeFile::parse("sluice.toml", &text).unwrap();
        assert_eq!((node.interfaces[0].mtu, node.interfaces[0].takes_link_mtu), expected, "{keys}");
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
