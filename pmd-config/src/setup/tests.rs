//! The setup on made-up hosts, whose `systemctl` and `driverctl` act on the made-up files.

mod machine;

use std::fs;

use self::machine::{Machine, NIC_1, NIC_2};
use crate::check::check_for_operator;
use crate::instance::Holder;

const NODE_FILE: &str = "etc/sluice/sluice.toml";
const PAGES: &str = "sys/devices/system/node/node0/hugepages/hugepages-2048kB/nr_hugepages";
const DROP_IN: &str = "etc/systemd/system/sluiced.service.d/host-setup.conf";

/// The plan for `nics` has no step, and one failure that says `expected`.
#[track_caller]
fn refuses(machine: &mut Machine, nics: &[&str], expected: &str) {
    let plan = machine.plan(nics);
    let lines: Vec<String> = plan.findings.iter().map(ToString::to_string).collect();
    let failures: Vec<&String> = lines.iter().filter(|line| line.contains("FAIL")).collect();
    assert!(matches!(failures[..], [failure] if failure.contains(expected)), "{lines:#?}");
    assert!(plan.is_refused() && plan.steps.is_empty());
}

#[track_caller]
fn passes_the_check(machine: &Machine) {
    let report = check_for_operator(&machine.node().unwrap(), &machine.fake.probe());
    assert!(report.plan().is_some() && !report.to_string().contains("reboot"), "{report}");
}

#[test]
fn a_bare_host_gets_its_free_nics_a_node_file_and_the_service() {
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
            "write /etc/driverctl.d/pci-0000:3b:00.1: binds the NIC at boot",
            &format!(
                "{units}/driverctl@pci-{NIC_1}.service.d/sluice.conf: binds it whenever it is plugged in"
            ),
            "write /etc/driverctl.d/pci-0000:3b:00.2: binds the NIC at boot",
            &format!(
                "{units}/driverctl@pci-{NIC_2}.service.d/sluice.conf: binds it whenever it is plugged in"
            ),
            &format!("write /{DROP_IN}: starts sluiced after the NICs are bound"),
            "write /etc/sluice/sluice.toml: a node file with the interfaces ens1, ens2",
            "reload systemd's units",
            "enable sluice-hugepages.service",
            "enable sluiced.service",
            "start sluiced.service",
        ]
    );
    passes_the_check(&machine);
    assert!(pages.parse::<u64>().unwrap() > 256, "room for interfaces that come later");
    assert!(!machine.text(DROP_IN).contains("CAP_SYS_ADMIN"));
    assert_eq!(machine.set_up(&[]), Vec::<String>::new());
}

#[test]
fn a_link_in_the_place_of_a_draft_is_not_followed() {
    let mut machine = Machine::with_iommu();
    machine.fake.write("etc/other", "kept");
    machine.fake.link("../other", "etc/sluice/.sluice-host-setup");

    machine.set_up(&[]);

    assert_eq!(machine.text("etc/other"), "kept");
    assert!(!machine.fake.path(NODE_FILE).is_symlink());
    passes_the_check(&machine);
}

#[test]
fn undo_leaves_the_host_as_it_was_found() {
    let mut machine = Machine::with_iommu();
    machine.fake.hugepages(0, 2048, 100, 100);
    machine.fake.write("etc/driverctl.d/pci-0000:3b:00.1", "i40e\n");
    let before = machine.state();
    machine.set_up(&[]);
    assert_ne!(machine.state(), before);
    machine.undo();
    assert_eq!(machine.state(), before);
    assert_eq!(machine.undo(), Vec::<String>::new());
}

#[test]
fn after_a_failure_at_any_point_the_setup_can_be_undone_or_finished() {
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
fn a_nic_that_its_new_driver_refuses_goes_back_to_the_old_one() {
    let mut machine = Machine::with_iommu();
    machine.fails_at = Some(1);
    let plan = machine.plan(&["ens1"]);
    let error = machine.apply(&plan).unwrap_err().to_string();
    assert!(
        error.starts_with("cannot move 0000:3b:00.1 (ens1) from i40e to vfio-pci: "),
        "{error}"
    );
    assert_eq!(machine.driver(NIC_1).as_deref(), Some("i40e"));
}

#[test]
fn the_operators_node_file_is_kept_and_its_names_outlast_the_binding() {
    let mut machine = Machine::with_iommu();
    let text = "[interfaces.a]\nkind = 'pci'\nkernel = 'ens1'\n\
                [interfaces.b]\nkind = 'pci'\nmac = '52:54:00:00:00:02'\n";
    machine.fake.write(NODE_FILE, text);
    machine.set_up(&[]);
    assert!(
        machine.fake.probe().pci_device(NIC_1.parse().unwrap()).unwrap().kernel_names.is_empty()
    );
    passes_the_check(&machine);
    // The kernel gives the free name to another NIC.
    machine.fake.card("0000:af:00.7", Some("i40e"), Some("ens1"), Some(7));
    passes_the_check(&machine);
    machine.undo();
    assert_eq!(machine.text(NODE_FILE), text);
}

#[test]
fn a_node_file_that_appears_or_is_edited_meanwhile_is_not_lost() {
    let mut machine = Machine::with_iommu();
    let plan = machine.plan(&[]);
    machine.fake.write(NODE_FILE, "name = 'mine'\n");
    assert!(machine.apply(&plan).is_err());
    machine.undo();
    assert_eq!(machine.text(NODE_FILE), "name = 'mine'\n");
}

#[test]
fn the_nic_of_a_default_route_is_refused_even_by_name() {
    let refusal = "is ens1, which carries the default route: refusing to take it";
    refuses(&mut Machine::with_iommu(), &["eth0"], "is eth0, which carries the default route");

    // IPv6, by a VLAN on a bridge over a bond.
    let mut machine = Machine::with_iommu();
    for (upper, lower) in [("bond0", "ens1"), ("br0", "bond0"), ("br0.7", "br0")] {
        machine.fake.interface(upper, "52:54:00:00:00:01");
        machine.fake.write(&format!("sys/class/net/{upper}/lower_{lower}"), "");
    }
    let any = "0".repeat(32);
    let route =
        format!("{any} 00 {any} 00 fe80{} 00000400 00000001 00000000 00000003 br0.7\n", &any[4..]);
    machine.fake.write("proc/thread-self/net/ipv6_route", &route);
    refuses(&mut machine, &["ens1"], refusal);

    // The second next hop of a route in another table.
    let mut machine = Machine::with_iommu();
    machine.routes = "default table 7 \\\tnexthop via 192.0.2.1 dev eth0 weight 1 \\\tnexthop via 198.51.100.1 dev ens1 weight 1\n";
    refuses(&mut machine, &[NIC_1], refusal);
}

#[test]
fn a_nic_with_an_address_is_taken_only_by_name() {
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
    refuses(&mut machine, &[], expected);
    machine.set_up(&[NIC_1]);
    passes_the_check(&machine);
}

#[test]
fn an_iommu_group_is_taken_whole_or_not_at_all() {
    let mut machine = Machine::with_iommu();
    machine.fake.card("0000:3b:00.3", Some("i40e"), Some("ens3"), Some(2));
    refuses(&mut machine, &["ens2"], "too   fix: sluice host setup --nic ens2 --nic 0000:3b:00.3");
    machine.fake.link("../br0", "sys/class/net/ens3/master");
    machine.set_up(&[]);
    assert_eq!(machine.node().unwrap().interfaces.len(), 1);
    assert_eq!(machine.driver(NIC_2).as_deref(), Some("i40e"));
}

#[test]
fn what_cannot_be_taken_is_refused_before_anything_changes() {
    let mut machine = Machine::with_iommu();
    refuses(&mut machine, &["ens9"], "the kernel has no NIC ens9");
    machine.fake.write(NODE_FILE, "cores = '9'\n");
    refuses(&mut machine, &[], "names CPU 9");
    fs::remove_file(machine.fake.path(NODE_FILE)).unwrap();
    machine.fake.write("proc/meminfo", "MemTotal: 16000000 kB\nMemAvailable: 1024 kB\n");
    refuses(&mut machine, &[], "only 1MiB is available");

    let mut machine = Machine::with_iommu();
    fs::remove_file(machine.fake.path("usr/sbin/driverctl")).unwrap();
    refuses(&mut machine, &[], "fix: apt install driverctl");
}

#[test]
fn without_an_iommu_the_service_gets_what_uio_needs() {
    let mut machine = Machine::without_iommu();
    machine.set_up(&[]);
    assert_eq!(machine.driver(NIC_1).as_deref(), Some("uio_pci_generic"));
    let drop_in = machine.text(DROP_IN);
    assert!(drop_in.contains("\nCapabilityBoundingSet=CAP_SYS_ADMIN\n"), "{drop_in}");
    passes_the_check(&machine);

    // With an IOMMU after all, the NICs move on, which the daemon must not see.
    for (nic, group) in [(NIC_1, 1), (NIC_2, 2)] {
        machine
            .fake
            .link(&format!("../{group}"), &format!("sys/bus/pci/devices/{nic}/iommu_group"));
    }
    let steps = machine.set_up(&[]);
    let place = |start: &str| steps.iter().position(|step| step.starts_with(start)).unwrap();
    assert!(place("stop") < place("move") && place("move") < place("start"), "{steps:#?}");
    assert!(!machine.text(DROP_IN).contains("CAP_SYS_ADMIN"));
    machine.undo();
    assert_eq!(machine.driver(NIC_1).as_deref(), Some("i40e"));
}

#[test]
fn a_bifurcated_nic_keeps_its_driver_and_gets_its_modules() {
    let mut machine = Machine::with_iommu();
    machine.fake.card("0000:af:00.7", Some("mlx5_core"), Some("ens7"), Some(7));
    machine.set_up(&["ens7"]);
    assert_eq!(machine.driver("0000:af:00.7").as_deref(), Some("mlx5_core"));
    assert!(machine.text("etc/modules-load.d/sluice.conf").ends_with("\nib_uverbs\nmlx5_ib\n"));
    assert!(!machine.fake.path("etc/driverctl.d").exists());
}

#[test]
fn an_absent_nic_is_prepared_for() {
    let mut machine = Machine::with_iommu();
    let steps = machine.set_up(&["ens1", "af:00.0"]);
    assert_eq!(steps.iter().filter(|step| step.starts_with("move")).count(), 1);
    assert_eq!(machine.text("etc/driverctl.d/pci-0000:af:00.0"), "vfio-pci\n");
    assert!(machine.text(DROP_IN).contains("After=driverctl@pci-0000:af:00.0.service"));
    assert_eq!(machine.node().unwrap().interfaces[1].name.as_str(), "pci-0000-af-00-0");
}

#[test]
fn hugepages_go_to_the_nodes_of_the_nics_on_top_of_what_others_reserved() {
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

    // A pool that somebody has enlarged since is not the setup's to shrink.
    machine.fake.hugepages(1, 2048, 4000, 4000);
    machine.undo();
    assert_eq!(machine.text(PAGES), "0");
    assert_eq!(machine.text(&PAGES.replace("node0", "node1")), "4000");
}

#[test]
fn hugepages_that_others_have_taken_are_replaced() {
    let mut machine = Machine::with_iommu();
    machine.set_up(&[]);
    let pages: u64 = machine.text(PAGES).parse().unwrap();
    machine.fake.hugepages(0, 2048, pages, 0);
    machine.set_up(&[]);
    assert_eq!(machine.text(PAGES), (2 * pages).to_string());
}

#[test]
fn a_running_service_is_not_interrupted_by_the_setup_and_outlives_the_undo() {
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
fn a_service_that_a_failed_step_left_stopped_runs_again_after_the_undo() {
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
fn nics_are_not_pulled_from_under_a_daemon_outside_systemd() {
    let mut machine = Machine::with_iommu();
    machine.set_up(&[]);
    machine.is_running = false;
    let mut survey = machine.survey();
    survey.holder = Some(Holder { pid: Some(77) });
    assert!(super::undo(&survey).is_refused());
}

#[test]
fn a_damaged_record_stops_the_setup() {
    let mut machine = Machine::with_iommu();
    machine.fake.write("var/lib/sluice-host/setup.toml", "[[nics]]\naddress = 'x'\n");
    let host = machine.fake.probe();
    let error = super::Survey::take(&host.root, &host.environment, None, &mut machine);
    assert!(
        error.unwrap_err().to_string().starts_with("cannot read /var/lib/sluice-host/setup.toml")
    );
}
