//! Tests of the setup on fake hosts, whose `systemctl` and sysfs act on the fake files.

mod machine;

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;

use self::machine::{Machine, NIC_1, NIC_2};
use crate::check::check_for_operator;
use crate::instance::Holder;
use crate::probe::{Record, RecordedFile};

const NODE_FILE: &str = "etc/sluice/sluice.toml";
const PAGES: &str = "sys/devices/system/node/node0/hugepages/hugepages-2048kB/nr_hugepages";
const RULES: &str = "etc/udev/rules.d/70-sluice-bind.rules";
const DROP_IN: &str = "etc/systemd/system/sluiced.service.d/host-setup.conf";

/// Asserts that the plan for `nics` has no steps and exactly one failure, which contains `expected`.
#[track_caller]
fn assert_refused(machine: &mut Machine, nics: &[&str], expected: &str) {
    let plan = machine.plan(nics);
    let lines: Vec<String> = plan.findings.iter().map(ToString::to_string).collect();
    let failures: Vec<&String> = lines.iter().filter(|line| line.contains("FAIL")).collect();
    assert_matches!(failures[..], [failure] if failure.contains(expected), "{lines:#?}");
    assert!(plan.is_refused() && plan.steps.is_empty());
}

#[track_caller]
fn assert_check_passes(machine: &Machine) {
    let report = check_for_operator(&machine.node().unwrap(), &machine.fake.probe());
    assert!(report.plan().is_some() && !report.to_string().contains("reboot"), "{report}");
}

#[test]
fn setup_of_bare_host_binds_nics_writes_node_file_and_starts_service() {
    let mut machine = Machine::with_iommu();
    let steps = machine.set_up(&[]);
    let pages = machine.text(PAGES);
    let units = "write /etc/systemd/system";
    assert_eq!(
        steps,
        [
            "write /var/lib/sluice-host/setup.toml: what --undo takes back",
            "load the kernel module vfio-pci",
            &format!("change the 2MiB hugepages of NUMA 0 from 0 to {pages}"),
            "move 0000:3b:00.1 (ens1) from i40e to vfio-pci",
            "move 0000:3b:00.2 (ens2) from i40e to vfio-pci",
            &format!("{units}/sluice-hugepages.service: reserves the hugepages at boot"),
            "write /etc/modules-load.d/sluice.conf: loads the modules at boot",
            &format!("{units}/sluice-bind-{NIC_1}.service: binds the NIC"),
            &format!("{units}/sluice-bind-{NIC_2}.service: binds the NIC"),
            &format!("write /{RULES}: binds the NICs at boot, and whenever they are plugged in"),
            &format!("write /{DROP_IN}: starts sluiced after the NICs are bound"),
            "write /etc/sluice/sluice.toml: a node file with the interfaces ens1, ens2",
            "reload systemd's units",
            "enable sluice-hugepages.service",
            "enable sluiced.service",
            "start sluiced.service",
        ]
    );
    assert_check_passes(&machine);
    assert!(pages.parse::<u64>().unwrap() > 256, "room for interfaces that come later");
    assert!(!machine.text(DROP_IN).contains("CAP_SYS_ADMIN"));
    assert_eq!(machine.set_up(&[]), Vec::<String>::new());
}

#[test]
fn symlink_at_temp_file_path_is_not_followed() {
    let mut machine = Machine::with_iommu();
    machine.fake.write("etc/other", "kept");
    machine.fake.link("../other", "etc/sluice/.sluice-host-setup");

    machine.set_up(&[]);

    assert_eq!(machine.text("etc/other"), "kept");
    assert!(!machine.fake.path(NODE_FILE).is_symlink());
    assert_check_passes(&machine);
}

#[test]
fn undo_restores_original_host_state() {
    let mut machine = Machine::with_iommu();
    machine.fake.hugepages(0, 2048, 100, 100);
    machine.fake.write("etc/driverctl.d/pci-0000:3b:00.1", "i40e\n");
    let before = machine.state();
    machine.set_up(&[]);
    assert_ne!(machine.state(), before);
    assert!(!machine.fake.path("etc/driverctl.d/pci-0000:3b:00.1").exists());
    machine.undo();
    assert_eq!(machine.state(), before);
    assert_eq!(machine.undo(), Vec::<String>::new());
}

/// Returns a machine as release 0.2.0 has set it up, and its state before that.
fn bound_by_driverctl() -> (Machine, BTreeMap<String, String>) {
    let mut machine = Machine::with_iommu();
    let before = machine.state();
    machine.set_up(&["ens1"]);
    let mut record = machine.fake.probe().setup;
    for new in [RULES.to_owned(), format!("etc/systemd/system/sluice-bind-{NIC_1}.service")] {
        fs::remove_file(machine.fake.path(&new)).unwrap();
        record.files.retain(|file| !file.path.ends_with(&new));
    }
    fs::remove_dir_all(machine.fake.path("etc/udev")).unwrap();
    record.folders.retain(|folder| !folder.starts_with("/etc/udev"));
    for (folder, name, text) in [
        ("etc/driverctl.d".to_owned(), format!("pci-{NIC_1}"), "vfio-pci\n"),
        (format!("etc/systemd/system/driverctl@pci-{NIC_1}.service.d"), "sluice.conf".into(), ""),
    ] {
        machine.fake.write(&format!("{folder}/{name}"), text);
        record.files.push(RecordedFile { path: format!("/{folder}/{name}").into(), before: None });
        record.folders.insert(format!("/{folder}").into());
    }
    machine.fake.write(&Record::PATH[1..], &toml::to_string(&record).unwrap());
    machine.vfio_knows_id = true;
    (machine, before)
}

#[test]
fn host_bound_by_driverctl_is_recognised_and_undone() {
    let (mut machine, before) = bound_by_driverctl();
    assert_check_passes(&machine);
    machine.undo();
    assert_eq!(machine.state(), before);
}

#[test]
fn host_bound_by_driverctl_moves_to_own_units_without_touching_its_nics() {
    let (mut machine, before) = bound_by_driverctl();
    let steps = machine.set_up(&[]);
    assert!(!steps.iter().any(|step| step.starts_with("stop") || step.starts_with("move")));
    assert!(!machine.state().keys().any(|file| file.contains("driverctl")), "{steps:#?}");
    assert_check_passes(&machine);
    assert_eq!(machine.set_up(&[]), Vec::<String>::new());
    machine.undo();
    assert_eq!(machine.state(), before);
}

#[test]
fn undo_fails_if_vfio_takes_the_nic_again() {
    let mut machine = Machine::with_iommu();
    machine.set_up(&["af:00.0"]);
    machine.fake.nic("0000:af:00.0", Some("vfio-pci"), None, Some(7));
    machine.vfio_knows_id = true;
    let plan = super::undo(&machine.survey());
    let error = machine.apply(&plan).unwrap_err().to_string();
    assert!(error.contains("vfio-pci took it again"), "{error}");
}

#[test]
fn x710_ports_beside_the_management_port_leave_the_card_alone() {
    let mut machine = Machine::with_iommu();
    for port in ["0000:3b:00.0", NIC_1, NIC_2] {
        machine.fake.write(&format!("sys/bus/pci/devices/{port}/device"), "0x1572");
    }
    let warnings = |machine: &mut Machine| {
        let plan = machine.plan(&[]);
        plan.findings.iter().filter(|one| one.text.contains("one card with 0000:3b:00.0")).count()
    };
    machine.set_up(&[]);
    assert_eq!(machine.node().unwrap().interfaces[1].nic.driver_args, "support-multi-driver=1");
    assert_eq!(warnings(&mut machine), 0);
    machine.fake.write(NODE_FILE, "[interfaces.a]\nkind = 'pci'\nkernel = 'ens1'\n");
    assert_eq!(warnings(&mut machine), 1);
}

#[test]
fn setup_warns_of_workers_that_are_not_isolated() {
    let mut machine = Machine::with_iommu();
    machine.fake.cpus(8, 1, 2);
    let plan = machine.plan(&[]);
    assert!(plan.findings.iter().any(|one| one.text.contains("is not isolated")), "{plan:#?}");
    assert!(!plan.is_refused());
}

#[test]
fn setup_can_be_undone_or_resumed_after_failure_at_any_step() {
    let mut whole = Machine::with_iommu();
    whole.set_up(&[]);
    assert!(whole.changes > 5);
    for fails_at in 0..whole.changes {
        let failed = || {
            let mut machine = Machine::with_iommu();
            machine.fails_at = Some(fails_at);
            let plan = machine.plan(&[]);
            assert!(machine.apply(&plan).is_err(), "{fails_at}");
            machine
        };
        let mut machine = failed();
        machine.undo();
        assert_eq!(machine.state(), Machine::with_iommu().state(), "{fails_at}");
        let mut machine = failed();
        machine.set_up(&[]);
        assert_eq!(machine.state(), whole.state(), "{fails_at}");
    }
}

#[test]
fn failed_bind_returns_nic_to_old_driver() {
    let mut machine = Machine::with_iommu();
    machine.fails_at = Some(3);
    let plan = machine.plan(&["ens1"]);
    let error = machine.apply(&plan).unwrap_err().to_string();
    assert!(
        error.starts_with("cannot move 0000:3b:00.1 (ens1) from i40e to vfio-pci: "),
        "{error}"
    );
    assert_eq!(machine.driver(NIC_1).as_deref(), Some("i40e"));
}

#[test]
fn existing_node_file_is_kept_and_nic_names_resolve_after_binding() {
    let mut machine = Machine::with_iommu();
    let text = "[interfaces.a]\nkind = 'pci'\nkernel = 'ens1'\n\
                [interfaces.b]\nkind = 'pci'\nmac = '52:54:00:00:00:02'\n";
    machine.fake.write(NODE_FILE, text);
    machine.set_up(&[]);
    assert!(
        machine.fake.probe().pci_device(NIC_1.parse().unwrap()).unwrap().kernel_names.is_empty()
    );
    assert_check_passes(&machine);
    // The kernel reuses the freed name for another NIC.
    machine.fake.nic("0000:af:00.7", Some("i40e"), Some("ens1"), Some(7));
    assert_check_passes(&machine);
    machine.undo();
    assert_eq!(machine.text(NODE_FILE), text);
}

#[test]
fn node_file_created_after_planning_is_not_overwritten() {
    let mut machine = Machine::with_iommu();
    let plan = machine.plan(&[]);
    machine.fake.write(NODE_FILE, "name = 'mine'\n");
    assert!(machine.apply(&plan).is_err());
    machine.undo();
    assert_eq!(machine.text(NODE_FILE), "name = 'mine'\n");
}

#[test]
fn default_route_nic_is_refused_even_if_requested_explicitly() {
    let refusal = "is ens1, which carries the default route: refusing to take it";
    assert_refused(
        &mut Machine::with_iommu(),
        &["eth0"],
        "is eth0, which carries the default route",
    );

    // An IPv6 default route through a VLAN on a bridge over a bond.
    let mut machine = Machine::with_iommu();
    for (upper, lower) in [("bond0", "ens1"), ("br0", "bond0"), ("br0.7", "br0")] {
        machine.fake.interface(upper, "52:54:00:00:00:01");
        machine.fake.write(&format!("sys/class/net/{upper}/lower_{lower}"), "");
    }
    let any = "0".repeat(32);
    let route =
        format!("{any} 00 {any} 00 fe80{} 00000400 00000001 00000000 00000003 br0.7\n", &any[4..]);
    machine.fake.write("proc/thread-self/net/ipv6_route", &route);
    assert_refused(&mut machine, &["ens1"], refusal);

    // The NIC is the second next hop of a default route in another table.
    let mut machine = Machine::with_iommu();
    machine.routes = "default table 7 \\\tnexthop via 192.0.2.1 dev eth0 weight 1 \\\tnexthop via 198.51.100.1 dev ens1 weight 1\n";
    assert_refused(&mut machine, &[NIC_1], refusal);
}

#[test]
fn nic_with_ip_address_is_bound_only_if_requested_explicitly() {
    let addressed = || {
        let mut machine = Machine::with_iommu();
        machine.addresses =
            "3: ens1    inet 198.51.100.2/32 scope global ens1\\       valid_lft forever\n";
        machine
    };
    let mut machine = addressed();
    machine.set_up(&[]);
    assert_eq!(machine.driver(NIC_1).as_deref(), Some("i40e"));
    assert_eq!(machine.driver(NIC_2).as_deref(), Some("vfio-pci"));

    let mut machine = addressed();
    machine.fake.write(NODE_FILE, "[interfaces.a]\nkind = 'pci'\nkernel = 'ens1'\n");
    let expected =
        "has an address: it is taken only by name   fix: sluice host setup --nic 0000:3b:00.1";
    assert_refused(&mut machine, &[], expected);
    machine.set_up(&[NIC_1]);
    assert_check_passes(&machine);
}

#[test]
fn iommu_group_is_bound_completely_or_not_at_all() {
    let mut machine = Machine::with_iommu();
    machine.fake.nic("0000:3b:00.3", Some("i40e"), Some("ens3"), Some(2));
    assert_refused(
        &mut machine,
        &["ens2"],
        "too   fix: sluice host setup --nic ens2 --nic 0000:3b:00.3",
    );
    machine.fake.link("../br0", "sys/class/net/ens3/master");
    machine.set_up(&[]);
    assert_eq!(machine.node().unwrap().interfaces.len(), 1);
    assert_eq!(machine.driver(NIC_2).as_deref(), Some("i40e"));
}

#[test]
fn unmet_prerequisites_refuse_setup_before_any_change() {
    let mut machine = Machine::with_iommu();
    assert_refused(&mut machine, &["ens9"], "the kernel has no NIC ens9");
    machine.fake.write(NODE_FILE, "cores = '9'\n");
    assert_refused(&mut machine, &[], "names CPU 9");
    fs::remove_file(machine.fake.path(NODE_FILE)).unwrap();
    machine.fake.write("proc/meminfo", "MemTotal: 16000000 kB\nMemAvailable: 1024 kB\n");
    assert_refused(&mut machine, &[], "only 1MiB is available");

    let mut machine = Machine::with_iommu();
    fs::remove_file(machine.fake.path("usr/sbin/modprobe")).unwrap();
    assert_refused(&mut machine, &[], "fix: apt install kmod");
}

#[test]
fn uio_binding_grants_service_cap_sys_admin() {
    let mut machine = Machine::without_iommu();
    machine.set_up(&[]);
    assert_eq!(machine.driver(NIC_1).as_deref(), Some("uio_pci_generic"));
    let drop_in = machine.text(DROP_IN);
    assert!(drop_in.contains("\nCapabilityBoundingSet=CAP_SYS_ADMIN\n"), "{drop_in}");
    assert_check_passes(&machine);

    // Once an IOMMU appears, the NICs move to vfio, and the daemon must be stopped meanwhile.
    for (nic, group) in [(NIC_1, 1), (NIC_2, 2)] {
        machine
            .fake
            .link(&format!("../{group}"), &format!("sys/bus/pci/devices/{nic}/iommu_group"));
    }
    let steps = machine.set_up(&[]);
    let position = |start: &str| steps.iter().position(|step| step.starts_with(start)).unwrap();
    assert!(
        position("stop") < position("move") && position("move") < position("start"),
        "{steps:#?}"
    );
    assert!(!machine.text(DROP_IN).contains("CAP_SYS_ADMIN"));
    machine.undo();
    assert_eq!(machine.driver(NIC_1).as_deref(), Some("i40e"));
}

#[test]
fn a_bifurcated_nic_keeps_its_driver_and_gets_its_modules() {
    let mut machine = Machine::with_iommu();
    machine.fake.nic("0000:af:00.7", Some("mlx5_core"), Some("ens7"), Some(7));
    machine.set_up(&["ens7"]);
    assert_eq!(machine.driver("0000:af:00.7").as_deref(), Some("mlx5_core"));
    assert!(machine.text("etc/modules-load.d/sluice.conf").ends_with("\nib_uverbs\nmlx5_ib\n"));
    assert!(!machine.fake.path(RULES).exists());
}

#[test]
fn absent_nic_gets_boot_time_binding() {
    let mut machine = Machine::with_iommu();
    let steps = machine.set_up(&["ens1", "af:00.0"]);
    assert_eq!(steps.iter().filter(|step| step.starts_with("move")).count(), 1);
    assert!(machine.text(RULES).contains("KERNEL==\"0000:af:00.0\""));
    assert!(machine.text(DROP_IN).contains("After=sluice-bind-0000:af:00.0.service"));
    assert_eq!(machine.node().unwrap().interfaces[1].name.as_str(), "pci-0000-af-00-0");
}

#[test]
fn hugepages_are_added_to_existing_ones_on_nic_numa_nodes() {
    let mut machine = Machine::with_iommu();
    machine.fake.cpus(4, 2, 1).hugepages(1, 2048, 1000, 1000);
    machine.fake.write(&format!("sys/bus/pci/devices/{NIC_2}/numa_node"), "1");
    machine.set_up(&[]);
    let pages = |numa| machine.fake.probe().memory.smallest_pages(numa).unwrap().total;
    assert!(pages(0) > 256 && pages(1) > 1256);
    let unit = machine.text("etc/systemd/system/sluice-hugepages.service");
    assert!(
        unit.contains(&format!("echo {} > /sys/devices/system/node/node1/", pages(1))),
        "{unit}"
    );

    // Undo must not shrink a pool that was enlarged after the setup.
    machine.fake.hugepages(1, 2048, 4000, 4000);
    machine.undo();
    assert_eq!(machine.text(PAGES), "0");
    assert_eq!(machine.text(&PAGES.replace("node0", "node1")), "4000");
}

#[test]
fn setup_reserves_more_hugepages_if_others_use_them() {
    let mut machine = Machine::with_iommu();
    machine.set_up(&[]);
    let pages: u64 = machine.text(PAGES).parse().unwrap();
    machine.fake.hugepages(0, 2048, pages, 0);
    machine.set_up(&[]);
    assert_eq!(machine.text(PAGES), (2 * pages).to_string());
}

#[test]
fn running_service_survives_setup_and_undo() {
    let mut machine = Machine::with_iommu();
    machine.fake.write(NODE_FILE, "");
    machine.is_running = true;
    machine.enabled.insert("sluiced.service".to_owned());
    let before = machine.state();
    let steps = machine.set_up(&["ens1"]);
    assert!(steps.iter().all(|step| !step.contains(" sluiced.service")), "{steps:#?}");
    machine.undo();
    assert_eq!(machine.state(), before);
}

#[test]
fn repeated_undo_restarts_service_stopped_by_failed_undo() {
    let mut machine = Machine::with_iommu();
    machine.fake.write(NODE_FILE, "");
    machine.is_running = true;
    let before = machine.state();
    machine.set_up(&["ens1"]);
    machine.fails_at = Some(machine.changes + 1);
    let plan = super::undo(&machine.survey());
    assert!(machine.apply(&plan).is_err() && !machine.is_running);
    machine.undo();
    assert!(machine.is_running);
    assert_eq!(machine.state(), before);
}

#[test]
fn undo_is_refused_while_daemon_runs_outside_systemd() {
    let mut machine = Machine::with_iommu();
    machine.set_up(&[]);
    machine.is_running = false;
    let mut survey = machine.survey();
    survey.holder = Some(Holder { pid: Some(77) });
    assert!(super::undo(&survey).is_refused());
}

#[test]
fn corrupt_setup_record_aborts_host_setup() {
    let mut machine = Machine::with_iommu();
    machine.fake.write("var/lib/sluice-host/setup.toml", "[[nics]]\naddress = 'x'\n");
    let host = machine.fake.probe();
    let error = super::Survey::take(&host.root, &host.environment, None, &mut machine);
    assert!(
        error.unwrap_err().to_string().starts_with("cannot read /var/lib/sluice-host/setup.toml")
    );
}
