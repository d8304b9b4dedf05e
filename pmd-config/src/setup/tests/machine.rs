//! A fake host that simulates the programs that the setup runs, and their effects on the kernel.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use crate::node::NodeFile;
use crate::probe::tests::{FakeHost, walk};
use crate::probe::{Environment, Root};
use crate::setup::step::Step;
use crate::setup::{self, Plan, Programs, Request, StepError, Survey};

pub(super) const NIC_1: &str = "0000:3b:00.1";
pub(super) const NIC_2: &str = "0000:3b:00.2";

/// A fake machine on which `eth0` carries the default route, and `ens1` and `ens2` are free.
pub(super) struct Machine {
    pub(super) fake: FakeHost,
    pub(super) enabled: BTreeSet<String>,
    pub(super) is_running: bool,
    /// Output of `ip address`.
    pub(super) addresses: &'static str,
    /// Output of `ip route`.
    pub(super) routes: &'static str,
    /// Number of mutating commands run so far.
    pub(super) changes: usize,
    /// Index of the mutating command that fails.
    pub(super) fails_at: Option<usize>,
    /// Whether vfio-pci has been given the NICs' PCI ID, and so wins a probe.
    pub(super) vfio_knows_id: bool,
    /// The `driver_override` of each NIC that has one.
    overrides: BTreeMap<String, String>,
}

impl Machine {
    pub(super) fn with_iommu() -> Self {
        Self::new(Some)
    }

    pub(super) fn without_iommu() -> Self {
        Self::new(|_| None)
    }

    fn new(group: fn(u32) -> Option<u32>) -> Self {
        let mut fake = FakeHost::bare();
        fake.nic("0000:3b:00.0", Some("i40e"), Some("eth0"), group(0));
        fake.nic(NIC_1, Some("i40e"), Some("ens1"), group(1));
        fake.nic(NIC_2, Some("i40e"), Some("ens2"), group(2));
        fake.default_route("eth0").systemd().hugepages(0, 2048, 0, 0);
        for file in ["usr/sbin/modprobe", "etc/systemd/system/.keep"] {
            fake.write(file, "");
        }
        fake.write("usr/lib/systemd/system/sluiced.service", "CapabilityBoundingSet=CAP_NET_RAW");
        Self {
            fake,
            enabled: BTreeSet::new(),
            is_running: false,
            addresses: "",
            routes: "",
            changes: 0,
            fails_at: None,
            vfio_knows_id: false,
            overrides: BTreeMap::new(),
        }
    }

    fn root(&self) -> Root {
        Root::at(self.fake.path(""))
    }

    pub(super) fn text(&self, path: &str) -> String {
        self.root().contents(path).unwrap()
    }

    pub(super) fn driver(&self, nic: &str) -> Option<String> {
        self.root().link_name(format!("sys/bus/pci/devices/{nic}/driver"))
    }

    pub(super) fn node(&self) -> Option<NodeFile> {
        let text = self.root().contents(NodeFile::DEFAULT_PATH)?;
        Some(NodeFile::parse(NodeFile::DEFAULT_PATH, &text).unwrap())
    }

    pub(super) fn survey(&mut self) -> Survey {
        Survey::take(&self.root(), &Environment::default(), None, self).unwrap()
    }

    pub(super) fn plan(&mut self, nics: &[&str]) -> Plan {
        let nics: Vec<String> = nics.iter().map(|nic| (*nic).to_owned()).collect();
        let node = self.node();
        setup::plan(&self.survey(), &Request { node: node.as_ref(), nics: &nics })
    }

    pub(super) fn apply(&mut self, plan: &Plan) -> Result<Vec<String>, StepError> {
        assert!(!plan.is_refused(), "{plan:#?}");
        let (host, mut steps) = (self.fake.probe(), Vec::new());
        let outcome = plan.apply(&host, self, |step| steps.push(step.to_owned()));
        for step in plan.steps.iter().take(steps.len()) {
            if let Step::Hugepages { numa, from, to, .. } = *step {
                let free = host.memory.smallest_pages(numa).unwrap().free;
                self.fake.hugepages(numa, 2048, to, (free + to).saturating_sub(from));
            }
        }
        outcome.map(|()| steps)
    }

    pub(super) fn set_up(&mut self, nics: &[&str]) -> Vec<String> {
        let plan = self.plan(nics);
        self.apply(&plan).unwrap()
    }

    pub(super) fn undo(&mut self) -> Vec<String> {
        let plan = setup::undo(&self.survey());
        self.apply(&plan).unwrap()
    }

    /// A snapshot of everything that the setup may change, except the loaded modules.
    pub(super) fn state(&self) -> BTreeMap<String, String> {
        let (root, top) = (self.root(), self.fake.path(""));
        let mut state = BTreeMap::new();
        for file in ["etc", "var", "sys/devices"].iter().flat_map(|it| walk(&root.path(it))) {
            let name = file.strip_prefix(&top).unwrap().display().to_string();
            state.insert(name, fs::read_to_string(file).unwrap());
        }
        for folder in ["etc", "etc/systemd/system", "var/lib"] {
            state.insert(folder.to_owned(), root.names(folder).join(" "));
        }
        for nic in [NIC_1, NIC_2] {
            state.insert(nic.to_owned(), self.driver(nic).unwrap_or_default());
        }
        state.insert("units".to_owned(), format!("{:?} {}", self.enabled, self.is_running));
        state.insert("overrides".to_owned(), format!("{:?}", self.overrides));
        state
    }

    /// Counts a mutating command, and fails it if it is the chosen one.
    fn change(&mut self) -> Result<(), String> {
        self.changes += 1;
        if self.fails_at == Some(self.changes - 1) { Err("it failed".to_owned()) } else { Ok(()) }
    }

    /// Moves a NIC to `driver`. It has a kernel interface only while on its kernel driver.
    fn rebind(&self, nic: &str, driver: Option<&str>) {
        let was_dpdks = self.driver(nic).is_some_and(|driver| driver != "i40e");
        assert!(!(was_dpdks && self.is_running), "the kernel would wait for the daemon");
        let folder = format!("sys/bus/pci/devices/{nic}");
        _ = fs::remove_file(self.fake.path(&format!("{folder}/driver")));
        let (from, to) = if driver == Some("i40e") { ("gone", "net") } else { ("net", "gone") };
        _ = fs::rename(self.fake.path(&folder).join(from), self.fake.path(&folder).join(to));
        if let Some(driver) = driver {
            self.fake.link(&format!("../../drivers/{driver}"), &format!("{folder}/driver"));
        }
    }

    fn show(&self, unit: &str) -> String {
        let enabled = if self.enabled.contains(unit) { "enabled" } else { "disabled" };
        let active = if self.is_running { "active" } else { "inactive" };
        format!("LoadState=loaded\nActiveState={active}\nUnitFileState={enabled}\n")
    }
}

impl Programs for Machine {
    fn run(&mut self, program: &str, arguments: &[&str]) -> Result<String, String> {
        match (program, arguments) {
            ("ip", [_, "address", ..]) => return Ok(self.addresses.to_owned()),
            ("ip", _) => return Ok(self.routes.to_owned()),
            ("systemctl", ["show", _, unit]) => return Ok(self.show(unit)),
            _ => {}
        }
        self.change()?;
        match (program, arguments) {
            ("modprobe", [name]) => {
                self.fake.write(&format!("sys/module/{}/refcnt", name.replace('-', "_")), "0");
            }
            ("systemctl", ["daemon-reload"]) => {}
            ("systemctl", ["enable", unit]) => _ = self.enabled.insert((*unit).to_owned()),
            ("systemctl", ["disable", .., unit]) => _ = self.enabled.remove(*unit),
            ("systemctl", [verb @ ("start" | "stop"), _]) => self.is_running = *verb == "start",
            _ => panic!("{program} {arguments:?}"),
        }
        Ok(String::new())
    }

    fn write(&mut self, file: &Path, text: &str) -> Result<(), String> {
        self.change()?;
        let file = file.strip_prefix(self.fake.path("sys/bus/pci")).unwrap().to_str().unwrap();
        match (file.split('/').collect::<Vec<_>>().as_slice(), text.trim_end()) {
            (["devices", nic, "driver_override"], "") => _ = self.overrides.remove(*nic),
            (["devices", nic, "driver_override"], driver) => {
                self.overrides.insert((*nic).to_owned(), driver.to_owned());
            }
            (["devices", _, "driver", "unbind"], nic) => self.rebind(nic, None),
            (["drivers", driver, "bind"], nic) => self.rebind(nic, Some(*driver)),
            (["drivers_probe"], nic) => {
                let by_id = if self.vfio_knows_id { "vfio-pci" } else { "i40e" };
                self.rebind(nic, Some(self.overrides.get(nic).map_or(by_id, String::as_str)));
            }
            _ => panic!("{text} > {file}"),
        }
        Ok(())
    }
}
