//! Tests of the host check for PCI NICs.

use super::{assert_ok, assert_problem, check, node, problems, problems_in};
use crate::check::{Report, Severity, check_for_operator};
use crate::probe::Environment;
use crate::probe::tests::FakeHost;

const PCI: &str = "kind = \"pci\"\naddress = \"0000:5e:00.1\"";
const DEVICE: &str = "sys/bus/pci/devices/0000:5e:00.1";
const SETUP: &str = "sluice host setup --nic 0000:5e:00.1";

fn report(fake: &FakeHost) -> Report {
    check_for_operator(&node(&format!("[interfaces.a]\n{PCI}\n")), &fake.probe())
}

#[test]
fn virtual_interface_of_kind_pci_is_pointed_to_af_packet() {
    let mut fake = FakeHost::bare();
    fake.interface("veth0", "52:54:00:00:00:09");
    for selector in ["kernel = 'veth0'", "mac = '52:54:00:00:00:09'"] {
        assert_problem(
            &fake,
            &format!("kind = 'pci'\n{selector}"),
            "FAIL veth0 is not a PCI NIC => write kind = \"af_packet\" and interface = \"veth0\" instead",
        );
    }
}

#[test]
fn pci_selector_that_matches_no_nic_is_rejected() {
    let mut fake = FakeHost::bare();
    assert_problem(
        &fake,
        PCI,
        "FAIL there is no PCI device 0000:5e:00.1 => plug the NIC in, or remove the interface: this host has no other free NIC",
    );
    fake.nic("0000:3b:00.0", Some("ixgbe"), Some("ens1"), Some(1));
    // This NIC's interface is in another network namespace, so it may be the machine's uplink.
    fake.nic("0000:00:03.0", Some("virtio-pci"), None, None);
    fake.nic("0000:3b:00.1", Some("vfio-pci"), None, Some(2));
    let instead = "set address = to one of: 0000:3b:00.0 (ens1), 0000:3b:00.1";
    let unseen = "and `sluice host setup` has not bound one";
    for (selector, text) in [
        ("address = '5e:00.1'", "there is no PCI device 0000:5e:00.1".to_owned()),
        ("kernel = 'ens9'", format!("the kernel has no NIC ens9, {unseen}")),
        (
            "mac = '52:54:00:00:00:07'",
            format!("the kernel has no NIC with MAC 52:54:00:00:00:07, {unseen}"),
        ),
    ] {
        assert_problem(
            &fake,
            &format!("kind = 'pci'\n{selector}"),
            &format!("FAIL {text} => {instead}"),
        );
    }
    fake.nic("0000:5e:00.1", None, None, None);
    fake.write(&format!("{DEVICE}/class"), "0x010802");
    // A NIC that the node file already uses is not suggested.
    assert_problem(
        &fake,
        &format!("{PCI}\n[interfaces.b]\nkind = 'pci'\nkernel = 'ens1'"),
        "FAIL 0000:5e:00.1 (8086:10fb) is not a NIC => set address = to one of: 0000:3b:00.1",
    );
}

#[test]
fn nic_on_kernel_driver_fails_with_bind_command() {
    for (group, driver) in [(Some(23), "vfio-pci"), (None, "uio_pci_generic")] {
        let mut fake = FakeHost::bare();
        fake.nic("0000:5e:00.1", Some("ixgbe"), Some("ens1"), group);
        let text = format!(
            "FAIL 0000:5e:00.1 (ens1) is on the kernel driver ixgbe: DPDK needs it on {driver}"
        );
        assert_problem(
            &fake,
            PCI,
            &format!("{text} => driverctl set-override 0000:5e:00.1 {driver}"),
        );
        fake.systemd();
        for selector in ["address = '5e:00.1'", "kernel = 'ens1'", "mac = '52:54:00:00:00:01'"] {
            assert_problem(
                &fake,
                &format!("kind = 'pci'\n{selector}"),
                &format!("{text} => {SETUP}"),
            );
        }
    }
}

#[test]
fn driver_firmware_and_hugepage_problems_are_reported_together() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("ice"), Some("ens1"), Some(23)).systemd();
    fake.write(&format!("{DEVICE}/device"), "0x159b");
    let problems = report(&fake).into_plan().unwrap_err().problems;
    let fixes: Vec<_> = problems.iter().filter_map(|problem| problem.fix.as_deref()).collect();
    let install = "apt install firmware-intel-misc || apt install firmware-misc-nonfree";
    assert_eq!(fixes, [install, SETUP, "sluice host setup"]);
    fake.write("lib/firmware/intel/ice/ddp/ice.pkg", "");
    assert_eq!(report(&fake).problems(), 2);
}

#[test]
fn compressed_ice_firmware_passes_only_if_dpdk_can_unpack_it() {
    const PACKAGE: &str = "/lib/firmware/intel/ice/ddp/ice.pkg";
    for (suffix, program) in [("xz", "xz"), ("zst", "zstd")] {
        let mut fake = FakeHost::bare();
        fake.nic("0000:5e:00.1", Some("vfio-pci"), None, Some(23));
        fake.write(&format!("{DEVICE}/device"), "0x159b");
        fake.write(&format!("{}.{suffix}", &PACKAGE[1..]), "");
        let fix = format!("=> {program} -d < {PACKAGE}.{suffix} > {PACKAGE}");
        let is_refused = problems(&fake, PCI).iter().any(|problem| problem.ends_with(&fix));
        assert_ne!(is_refused, rte_rs::Eal::unpacks_firmware(suffix), "{suffix}");
        assert_ok(&fake, &format!("{PCI}\ndriver_args = 'safe-mode-support=1'"));
    }
}

#[test]
fn ignored_speed_fails_the_check_but_not_the_daemon() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("mlx5_core"), Some("ens1"), None).hugepages(0, 2048, 1024, 1024);
    fake.write("dev/infiniband/uverbs0", "");
    let (node, host) = (node(&format!("[interfaces.a]\n{PCI}\nspeed = '25G'")), fake.probe());

    let error = check_for_operator(&node, &host).into_plan().unwrap_err().to_string();

    assert!(error.contains("0000:5e:00.1 (mlx5_pci) is set to 25000 Mbit/s, but"), "{error}");
    assert!(error.contains("ignores `speed` and `autoneg`   fix: remove `speed`"), "{error}");
    crate::check::at_start(&node, &host).unwrap();
    crate::check::interface(&node, &host, &node.interfaces[0]).unwrap();
}

#[test]
fn x722_with_jumbo_frames_gets_a_warning_under_an_older_dpdk() {
    let is_old = |version| rte_rs::late_link_loses_mtu("net_i40e", 0x37d2, version);
    assert_eq!(["DPDK 24.11.6", "DPDK 24.11.7"].map(is_old), [true, false]);
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("vfio-pci"), None, Some(23));
    for (model, mtu, warns) in [
        ("0x37d2", 1501, is_old(rte_rs::Eal::version())),
        ("0x37d2", 1500, false),
        ("0x1572", 9000, false),
    ] {
        fake.write(&format!("{DEVICE}/device"), model);
        let node = node(&format!("[interfaces.a]\n{PCI}\nmtu = {mtu}"));
        let text = check_for_operator(&node, &fake.probe()).to_string();
        assert_eq!(text.contains("fix: use DPDK 24.11.7"), warns, "{text}");
    }
}

#[test]
fn connectx_gets_a_warning_with_the_command_for_its_port() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("mlx5_core"), Some("ens1"), None).hugepages(0, 2048, 1024, 1024);
    fake.write("dev/infiniband/uverbs0", "");
    fake.write(&format!("{DEVICE}/vendor"), "0x15b3");
    for (model, fix) in [
        ("0x1017", "mlxconfig -d 0000:5e:00.1 set KEEP_ETH_LINK_UP_P2=0"),
        ("0x1018", "use a physical function"),
    ] {
        fake.write(&format!("{DEVICE}/device"), model);
        let report = report(&fake);
        assert!(report.to_string().contains(fix), "{report}");
        report.into_plan().unwrap();
    }
}

#[test]
fn flow_control_on_an_e810_fails_the_check() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("vfio-pci"), None, Some(23));
    let node = node(&format!("[interfaces.a]\n{PCI}\nflow_control = 'off'"));
    for (model, is_refused) in [("0x1592", true), ("0x1572", false)] {
        fake.write(&format!("{DEVICE}/device"), model);
        let text = check_for_operator(&node, &fake.probe()).to_string();
        assert_eq!(text.contains("fix: remove `flow_control`"), is_refused, "{text}");
    }
}

#[test]
fn multi_packet_queues_turn_fast_free_off_and_cannot_be_added_later() {
    use rte_rs::TransmitFree::{AnyPool, OnePool};
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("mlx5_core"), Some("ens1"), None).hugepages(0, 2048, 1024, 1024);
    fake.write("dev/infiniband/uverbs0", "");
    let [off, on] = [0, 1].map(|value| {
        let node = node(&format!("[interfaces.a]\n{PCI}\ndriver_args = 'a=1,mprq_en={value}'"));
        check(&node, &fake.probe()).into_plan().unwrap()
    });
    let found = [(&off, &off), (&on, &off), (&off, &on)].map(|(started, opened)| {
        crate::bring_up::transmit_free(started, &opened.interfaces[0]).ok()
    });
    assert_eq!(found, [Some(OnePool), Some(AnyPool), None]);
}

#[test]
fn nic_that_a_process_has_mapped_is_not_spare() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("uio_pci_generic"), None, None);
    let node = node(&format!("[interfaces.a]\n{PCI}\nrx_checksum = true"));
    assert_eq!(crate::spare::find(&node, &fake.probe(), "a").unwrap().1.rx_checksum, Some(true));
    fake.write("proc/77/maps", &format!("1000-2000 rw-s 0 00:14 1 /{DEVICE}/resource0\n"));
    for name in ["a", "5e:00.1"] {
        let error = crate::spare::find(&node, &fake.probe(), name).unwrap_err().to_string();
        assert!(error.contains("is in use by process 77"), "{error}");
    }
}

#[test]
fn x710_without_iommu_is_refused_unless_vfio_may_run_without() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("i40e"), Some("ens1"), None);
    fake.write(&format!("{DEVICE}/device"), "0x1572");
    assert!(problems(&fake, PCI)[0].contains("needs an IOMMU: uio_pci_generic cannot bind"));
    fake.write("sys/module/vfio/parameters/enable_unsafe_noiommu_mode", "Y");
    assert!(problems(&fake, PCI)[0].contains("DPDK needs it on vfio-pci"));
}

#[test]
fn driverctl_that_binds_by_model_warns() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("vfio-pci"), None, Some(23)).systemd();
    fake.write("etc/driverctl.d/pci-0000:5e:00.1", "vfio-pci\n");
    for (script, warns) in [("driver_override", false), ("vfio-pci/new_id", true)] {
        fake.write("usr/sbin/driverctl", script);
        assert_eq!(report(&fake).to_string().contains("of the same model"), warns);
    }
}

#[test]
fn service_needs_cap_sys_admin_without_iommu() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("uio_pci_generic"), None, None).systemd();
    fake.hugepages(0, 2048, 1024, 1024);
    fake.write("usr/lib/systemd/system/sluiced.service", "CapabilityBoundingSet=CAP_NET_RAW\n");
    let text = report(&fake).to_string();
    let lack = "needs CAP_SYS_ADMIN, which sluiced.service lacks   fix: sluice host setup\n";
    assert!(text.contains(lack) && !text.contains("vfio-pci"), "{text}");
    fake.write(
        "etc/systemd/system/sluiced.service.d/a.conf",
        "CapabilityBoundingSet=CAP_SYS_ADMIN",
    );
    assert_eq!(report(&fake).problems(), 0);
    fake.credentials("0000000000003000", "1000");
    assert!(problems(&fake, PCI)[1].contains("needs CAP_SYS_ADMIN, which this process lacks"));
}

#[test]
fn no_iommu_group_uses_noiommu_device_file() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("vfio-pci"), None, Some(0)).hugepages(0, 2048, 1024, 1024);
    fake.write("sys/kernel/iommu_groups/0/name", "vfio-noiommu\n");
    assert!(report(&fake).to_string().contains("/dev/vfio/noiommu-0 is out of reach"));
    std::fs::rename(fake.path("dev/vfio/0"), fake.path("dev/vfio/noiommu-0")).unwrap();
    assert!(report(&fake).plan().is_some());
}

#[test]
fn non_persistent_binding_and_hugepages_warn() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("vfio-pci"), None, Some(23)).systemd();
    fake.hugepages(0, 2048, 1024, 1024);
    let lost = |fake: &FakeHost| report(fake).to_string().matches("after a reboot").count();
    assert_eq!(lost(&fake), 2);
    fake.write("etc/driverctl.d/pci-0000:5e:00.1", "vfio-pci\n");
    fake.write("etc/sysctl.d/a.conf", "# vm.nr_hugepages = 1024\n");
    assert_eq!(lost(&fake), 1);
    fake.write("etc/sysctl.d/a.conf", "vm.nr_hugepages = 1024\n");
    assert_eq!(lost(&fake), 0);
}

#[test]
fn hugepages_of_running_daemon_count_as_available() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("vfio-pci"), None, Some(23)).hugepages(0, 2048, 64, 0);
    fake.write("proc/1/numa_maps", "1 default file=/memfd:seg_0 huge N0=64 kernelpagesize_kB=2048");
    fake.write("state/lock", "1\n");
    let text = format!("state = '{}'\n[interfaces.a]\n{PCI}\n", fake.path("state").display());
    assert_eq!(check(&node(&text), &fake.probe()).problems(), 1);
    let lock = std::fs::File::open(fake.path("state/lock")).unwrap();
    lock.lock().unwrap();
    let report = check(&node(&text), &fake.probe());
    assert_eq!(report.problems(), 0);
    let daemon = &report.findings()[0];
    assert_eq!((daemon.subject.as_str(), daemon.severity), ("daemon", Severity::Ok));
}

#[test]
fn virtual_function_needs_trust_from_physical_function() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.0", Some("igb"), Some("ens0"), Some(22));
    fake.nic("0000:5e:00.1", Some("igbvf"), Some("ens1"), Some(23)).systemd();
    fake.link("../0000:5e:00.0", &format!("{DEVICE}/physfn"));
    fake.link("../0000:5e:00.1", "sys/bus/pci/devices/0000:5e:00.0/virtfn3");
    fake.write("sys/bus/pci/devices/0000:5e:00.0/sriov_numvfs", "4");
    let found = problems(&fake, PCI);
    assert!(found[0].contains("=> ip link set ens0 vf 3 trust on spoofchk off && echo 'ACTION"));
    assert!(found[1].ends_with(SETUP), "{found:?}");
    assert_problem(
        &fake,
        "kind = 'pci'\nkernel = 'ens0'",
        "FAIL 0000:5e:00.0 (ens0) has virtual functions, which would vanish with its driver => use another NIC, or one of the virtual functions",
    );
}

#[test]
fn nic_without_promiscuous_mode_warns() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("vfio-pci"), None, Some(23));
    fake.write(&format!("{DEVICE}/vendor"), "0x1d0f");
    assert!(problems(&fake, PCI)[0].starts_with("warn 0000:5e:00.1 cannot be promiscuous"));
}

#[test]
fn other_devices_in_iommu_group_are_reported() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.0", Some("ixgbe"), Some("ens2"), Some(23));
    fake.nic("0000:5e:00.1", Some("vfio-pci"), None, Some(23)).systemd();
    // A PCI bridge in the IOMMU group is harmless.
    fake.nic("0000:5d:00.0", Some("pcieport"), None, Some(23));
    fake.write("sys/bus/pci/devices/0000:5d:00.0/class", "0x060400");
    assert_problem(
        &fake,
        PCI,
        &format!(
            "FAIL 0000:5e:00.1: IOMMU group 23 also holds 0000:5e:00.0 (ens2) on ixgbe, which must be bound to vfio-pci too => {SETUP} --nic 0000:5e:00.0"
        ),
    );
    fake.nic("0000:5e:00.2", Some("nvme"), None, Some(23));
    fake.write("sys/bus/pci/devices/0000:5e:00.2/class", "0x010802");
    assert_problem(
        &fake,
        PCI,
        "FAIL 0000:5e:00.1: IOMMU group 23 also holds 0000:5e:00.2 (nvme): refusing to take the group => use another NIC, or another slot",
    );
}

#[test]
fn nic_without_dpdk_driver_suggests_af_packet() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("r8169"), Some("enp1s0"), Some(23));
    assert_problem(
        &fake,
        PCI,
        "FAIL 0000:5e:00.1 (enp1s0) is on r8169, for which DPDK has no driver => set kind = \"af_packet\", interface = \"enp1s0\"",
    );
}

#[test]
fn nic_carrying_ssh_session_is_rejected() {
    let environment = Environment {
        ssh_connection: Some("192.0.2.7 50000 192.0.2.2 22".to_owned()),
        ..Environment::default()
    };
    for driver in ["ixgbe", "mlx5_core"] {
        let mut fake = FakeHost::bare();
        fake.nic("0000:5e:00.1", Some(driver), Some("eth0"), Some(23)).default_route("eth0");
        assert_eq!(
            problems_in(&fake, PCI, &environment),
            [
                "FAIL 0000:5e:00.1 is eth0, which carries the default route and your SSH session: refusing to take it => use another NIC"
            ]
        );
    }
}

#[test]
fn nic_sharing_iommu_group_with_management_nic_is_rejected() {
    for driver in [Some("ixgbe"), Some("vfio-pci"), None] {
        let mut fake = FakeHost::bare();
        fake.hugepages(0, 2048, 1024, 1024);
        let kernel = (driver == Some("ixgbe")).then_some("ens2");
        fake.nic("0000:5e:00.0", Some("ixgbe"), Some("eth0"), Some(23)).default_route("eth0");
        fake.nic("0000:5e:00.1", driver, kernel, Some(23));
        assert_problem(
            &fake,
            PCI,
            "FAIL 0000:5e:00.1: IOMMU group 23 also holds 0000:5e:00.0 (eth0: the default route): refusing to take the group => use another NIC, or another slot",
        );
    }
}

#[test]
fn vfio_nic_needs_hugepages_and_locked_memory() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("vfio-pci"), None, Some(23)).hugepages(0, 2048, 1024, 1024);
    assert_ok(&fake, PCI);
    let report = check(&node(&format!("[interfaces.a]\n{PCI}\n")), &fake.probe());
    let text = report.to_string();
    assert!(
        text.contains("ok    interface a      0000:5e:00.1 vfio-pci, IOMMU group 23"),
        "{text}"
    );
    assert!(report.plan().is_some());
    fake.credentials("0", "1000");
    fake.write("proc/thread-self/limits", "Max locked memory  8388608  8388608  bytes\n");
    assert_problem(
        &fake,
        PCI,
        "FAIL 0000:5e:00.1: only 8MiB may be locked, and the NIC needs all packet memory locked => run as root, or set LimitMEMLOCK=infinity in the service unit",
    );
}

#[test]
fn bifurcated_nic_needs_no_rebinding() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("mlx5_core"), Some("ens1"), None);
    fake.hugepages(0, 2048, 1024, 1024);
    assert_problem(
        &fake,
        PCI,
        "FAIL 0000:5e:00.1 (ens1) on mlx5_core needs /dev/infiniband/uverbs*, which is missing => modprobe -a ib_uverbs mlx5_ib && printf '%s\\n' ib_uverbs mlx5_ib > /etc/modules-load.d/sluice-ib_uverbs-mlx5_ib.conf",
    );
    fake.write("dev/infiniband/uverbs0", "");
    for selector in ["address = \"5e:00.1\"", "kernel = \"ens1\"", "mac = \"52:54:00:00:00:01\""] {
        let section = format!("kind = \"pci\"\n{selector}");
        assert_ok(&fake, &section);
        let report = check(&node(&format!("[interfaces.a]\n{section}\n")), &fake.probe());
        assert!(
            report
                .to_string()
                .contains("0000:5e:00.1 mlx5_core (bifurcated driver: no rebinding needed)")
        );
        let device = &report.plan().unwrap().interfaces[0].device;
        assert_eq!(device.kernel_name(), Some("ens1"));
    }
}

#[test]
fn reduced_pcie_link_width_warns() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("vfio-pci"), None, Some(23)).hugepages(0, 2048, 1024, 1024);
    fake.write("sys/bus/pci/devices/0000:5e:00.1/current_link_width", "8");
    fake.write("sys/bus/pci/devices/0000:5e:00.1/max_link_width", "16");
    assert_problem(
        &fake,
        PCI,
        "warn 0000:5e:00.1 runs on 8 of its 16 PCIe lanes => move the NIC to a x16 slot",
    );
    // A width of 0 means "unknown", as in virtual machines.
    fake.write("sys/bus/pci/devices/0000:5e:00.1/current_link_width", "0");
    assert_ok(&fake, PCI);
}

#[test]
fn same_nic_under_two_selectors_is_rejected() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:5e:00.1", Some("mlx5_core"), Some("ens1"), None);
    fake.write("dev/infiniband/uverbs0", "");
    fake.hugepages(0, 2048, 2048, 2048);
    let report = check(
        &node(&format!(
            "[interfaces.x]\nkind = \"pci\"\nkernel = \"ens1\"\n[interfaces.a]\n{PCI}\n"
        )),
        &fake.probe(),
    );
    assert!(report.plan().is_none());
    assert!(report.to_string().contains(
        "FAIL  interface a      it is the same NIC as interface x: 0000:5e:00.1   fix: remove [interfaces.x] or [interfaces.a]"
    ), "{report}");
}
