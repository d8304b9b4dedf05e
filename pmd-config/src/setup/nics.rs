//! Selects the NICs that the setup takes for DPDK.

use std::collections::{BTreeMap, BTreeSet};

use super::step::Step;
use super::{Request, files};
use crate::check::{self, Findings, advice};
use crate::nic::{self, Access, Binding, ENABLE_IOMMU, Obstacle};
use crate::node::{Interface, Kind, NodeFile, PciAddress, PciSelector};
use crate::probe::{Host, PciDevice, RecordedNic};

/// Whether the operator has agreed to take a NIC that the kernel is using.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Consent {
    Given,
    Missing,
}

/// Selects the NICs of an earlier setup, of the node file and of `--nic`. With neither a node file nor `--nic`, selects
/// every free NIC.
pub(super) fn choose(
    host: &Host,
    request: &Request<'_>,
    findings: &mut Findings,
) -> Vec<RecordedNic> {
    let mut wanted: BTreeMap<PciAddress, Consent> = BTreeMap::new();
    if request.node.is_none() && request.nics.is_empty() {
        wanted.extend(free(host, findings).into_iter().map(|address| (address, Consent::Missing)));
    }
    for interface in request.node.iter().flat_map(|node| &node.interfaces) {
        let Kind::Pci(selector) = &interface.kind else { continue };
        if let Some(address) = host.nic(selector) {
            wanted.insert(address, Consent::Missing);
        } else {
            let fix = "correct the name, or name the NIC by address = so that it is bound when it appears";
            findings.warn(check::subject(interface), check::describe_missing(host, selector), fix);
        }
    }
    wanted.extend(host.setup.nics.iter().map(|nic| (nic.address, Consent::Given)));
    for text in request.nics {
        let selector = selector(text);
        if let Some(address) = host.nic(&selector) {
            wanted.insert(address, Consent::Given);
            warn_if_unused(host, request, address, findings);
        } else {
            let fix = "name a NIC as `ip link` or `lspci -D` does";
            findings.fail("NIC", check::describe_missing(host, &selector), fix);
        }
    }
    if wanted.is_empty() && request.node.is_none() && request.nics.is_empty() {
        let fix = "name one with --nic, or write a node file with interfaces of kind af_packet";
        findings.fail("NIC", "this host has no free NIC that DPDK can drive", fix);
    }
    let take = |address: &PciAddress| match host.pci_device(*address) {
        Some(device) => present(host, request, device, &wanted, findings),
        None => Some(absent(host, *address, findings)),
    };
    wanted.keys().filter_map(take).collect()
}

fn selector(text: &str) -> PciSelector {
    let text = text.trim();
    let address = text.parse().map(PciSelector::Address).ok();
    let mac = || text.parse().map(PciSelector::Mac).ok();
    address.or_else(mac).unwrap_or_else(|| PciSelector::Kernel(text.to_owned()))
}

/// Warns if no interface of the node file uses the NIC, because the setup never edits a node file.
fn warn_if_unused(
    host: &Host,
    request: &Request<'_>,
    address: PciAddress,
    findings: &mut Findings,
) {
    if request.node.is_some_and(|node| !uses(host, node, address)) {
        let fix = format!("add an interface with kind = \"pci\" and address = \"{address}\"");
        findings.warn("NIC", format!("no interface is {address} yet"), fix);
    }
}

fn uses(host: &Host, node: &NodeFile, address: PciAddress) -> bool {
    interface_of(host, node, address).is_some()
}

fn interface_of<'n>(host: &Host, node: &'n NodeFile, address: PciAddress) -> Option<&'n Interface> {
    node.interfaces.iter().find(|interface| {
        matches!(&interface.kind, Kind::Pci(selector) if host.nic(selector) == Some(address))
    })
}

/// Returns the unused NICs, and records for each other NIC why it is skipped.
fn free(host: &Host, findings: &mut Findings) -> BTreeSet<PciAddress> {
    let why_not = |device: &PciDevice| match nic::access(host, device) {
        Err(obstacle) => Some(obstacle.text),
        Ok(_) if host.setup.nic(device.address).is_some() => None,
        Ok(_) if device.driver.is_none() => Some(format!("{device} has no driver")),
        Ok(_) if Binding::of(device).is_some() => {
            Some(format!("{device} is bound already, perhaps for a VM"))
        }
        Ok(_) => nic::kernel_use(host, device).map(|used| format!("{device} {used}")),
    };
    let mut free = BTreeSet::new();
    for device in host.pci.iter().filter(|device| device.is_network) {
        let busy_mate = || {
            let mate = mates(host, device).find(|mate| why_not(mate).is_some())?;
            Some(format!("{device} shares its IOMMU group with {mate}"))
        };
        if let Some(why) = why_not(device).or_else(busy_mate) {
            findings.ok("left alone", why);
        } else {
            free.insert(device.address);
        }
    }
    free
}

/// The NICs that must be bound together with `device`.
fn mates<'h>(host: &'h Host, device: &'h PciDevice) -> impl Iterator<Item = &'h PciDevice> {
    let needs_group = nic::access(host, device) == Ok(Access::Bound(Binding::Vfio));
    nic::group_mates(host, device).filter(move |_| needs_group)
}

fn present(
    host: &Host,
    request: &Request<'_>,
    device: &PciDevice,
    wanted: &BTreeMap<PciAddress, Consent>,
    findings: &mut Findings,
) -> Option<RecordedNic> {
    let access = match nic::access(host, device) {
        Ok(access) => access,
        Err(Obstacle { text, fix }) => {
            findings.fail("NIC", text, fix);
            return None;
        }
    };
    let also = |nic: &PciDevice| {
        advice::setup(request.source(), &[request.nics, &[nic.address.to_string()]].concat())
    };
    if let Some(used) = nic::kernel_use(host, device) {
        if wanted.get(&device.address) == Some(&Consent::Given) {
            let text = format!("{device} {used}, and the kernel loses its traffic");
            findings.warn("NIC", text, "remove the NIC from the host's network configuration");
        } else {
            findings.fail(
                "NIC",
                format!("{device} {used}: it is taken only by name"),
                also(device),
            );
        }
    }
    for mate in mates(host, device) {
        let text = format!("{device} shares its IOMMU group with {mate}");
        if nic::access(host, mate) != Ok(access) {
            let text = format!("{text}, which cannot be bound to vfio-pci");
            findings.fail("NIC", text, "use another NIC, or another slot");
        } else if !wanted.contains_key(&mate.address) {
            findings.fail("NIC", format!("{text}, which must be taken too"), also(mate));
        }
    }
    let interface = request.node.and_then(|node| interface_of(host, node, device.address));
    let driver_args = interface.map_or("", |interface| interface.nic.driver_args.as_str());
    check::nic_model(host, device, driver_args, "NIC", findings);
    let (binding, modules) = match access {
        Access::Bifurcated(modules) => (None, modules.map(str::to_owned).to_vec()),
        Access::Bound(binding) => (Some(binding), vec![binding.driver().to_owned()]),
    };
    if !device.has_iommu && binding.is_some() {
        let text = format!("{device} has no IOMMU: it can write anywhere in memory");
        findings.warn("NIC", text, ENABLE_IOMMU);
    }
    let earlier = host.setup.nic(device.address);
    let (names, macs) = match earlier {
        Some(earlier) if device.kernel_names.is_empty() => {
            (earlier.names.clone(), earlier.macs.clone())
        }
        _ => (device.kernel_names.clone(), host.macs(device).map(|mac| mac.to_string()).collect()),
    };
    let driver_before = earlier.map_or(&device.driver, |nic| &nic.driver_before).clone();
    Some(RecordedNic { address: device.address, names, macs, driver_before, binding, modules })
}

fn absent(host: &Host, address: PciAddress, findings: &mut Findings) -> RecordedNic {
    let text = format!("there is no PCI device {address}: a NIC that appears there will be taken");
    findings.warn("NIC", text, "plug the NIC in, or correct the address");
    host.setup.nic(address).cloned().unwrap_or_else(|| {
        let binding = Binding::for_absent_nic(host);
        RecordedNic {
            address,
            names: Vec::new(),
            macs: Vec::new(),
            driver_before: None,
            binding: Some(binding),
            modules: vec![binding.driver().to_owned()],
        }
    })
}

/// Returns the node file extended by an interface for each of `nics`, for sizing the hugepages.
pub(super) fn node_for_sizing(
    host: &Host,
    request: &Request<'_>,
    nics: &[RecordedNic],
    findings: &mut Findings,
) -> Option<NodeFile> {
    let mut unused = nics.to_vec();
    unused.retain(|nic| request.node.is_none_or(|node| !uses(host, node, nic.address)));
    let Ok(of_unused) = NodeFile::parse(NodeFile::DEFAULT_PATH, &files::node_file(host, &unused))
    else {
        let text = format!("{} NICs are more than DPDK can open", nics.len());
        findings.fail("NIC", text, "name fewer with --nic");
        return None;
    };
    let Some(mut node) = request.node.cloned() else { return Some(of_unused) };
    node.interfaces.extend(of_unused.interfaces);
    Some(node)
}

/// Returns a bind step for each NIC that is present and on the wrong driver.
pub(super) fn binds(host: &Host, nics: &[RecordedNic]) -> Vec<Step> {
    let bind = |nic: &RecordedNic| {
        let (device, to) = (host.pci_device(nic.address)?, nic.binding?.driver());
        (device.driver.as_deref() != Some(to)).then(|| Step::Bind {
            address: nic.address,
            label: device.to_string(),
            from: device.driver.clone(),
            to,
        })
    };
    nics.iter().filter_map(bind).collect()
}
