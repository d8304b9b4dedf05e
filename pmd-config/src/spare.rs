//! Finds the device that an operator names for a test, and makes sure that nothing uses it.

use std::net::IpAddr;

use bridge_model::text::Quoted;
use rte_rs::NicSettings;

use crate::node::{Kind, NodeFile, PciSelector};
use crate::probe::{Host, PciDevice};
use crate::{instance, nic};

/// Why a device cannot be tested.
#[derive(Debug, thiserror::Error)]
pub enum SpareError {
    #[error("there is no NIC {}; name one as the node file, `ip link` or `lspci -D` does", Quoted(.0))]
    Unknown(String),
    #[error("{name} {usage}, so it is left alone; free it, or test another port")]
    InUse { name: String, usage: String },
}

/// Looks `name` up among the node file's interfaces, PCI addresses and kernel interfaces, in that order.
pub fn find(node: &NodeFile, host: &Host, name: &str) -> Result<(Kind, NicSettings), SpareError> {
    let configured = node.interfaces.iter().find(|one| one.name.as_str() == name);
    let selector =
        name.parse().map_or_else(|_| PciSelector::Kernel(name.to_owned()), PciSelector::Address);
    let kind = match configured {
        Some(interface) => interface.kind.clone(),
        None if host.nic(&selector).is_some() => Kind::Pci(selector),
        None => Kind::AfPacket { interface: name.to_owned() },
    };
    let unknown = || SpareError::Unknown(name.to_owned());
    let usage = match &kind {
        Kind::Pci(selector) => {
            let device = host.nic(selector).and_then(|address| host.pci_device(address));
            nic_use(node, host, device.ok_or_else(unknown)?)
        }
        Kind::AfPacket { interface } | Kind::AfXdp { interface, .. } => {
            kernel_use(host, &host.interface(interface).ok_or_else(unknown)?.name)
        }
        _ => return Err(unknown()),
    };
    match usage {
        Some(usage) => Err(SpareError::InUse { name: name.to_owned(), usage }),
        None => Ok((kind, configured.map_or_default(|one| one.nic.clone()))),
    }
}

fn kernel_use(host: &Host, name: &str) -> Option<String> {
    let is_automatic = |address| matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local());
    if host.claimed.contains(name) {
        Some("is in use by sluiced".to_owned())
    } else if host.addresses.iter().any(|one| one.interface == name && !is_automatic(one.address)) {
        Some("has an address".to_owned())
    } else {
        nic::interface_use(host, name)
    }
}

fn nic_use(node: &NodeFile, host: &Host, device: &PciDevice) -> Option<String> {
    if let Some(holder) = instance::other_holder(node) {
        return Some(format!("may be in use until sluiced ({holder}) is stopped"));
    }
    // vfio admits one process to a NIC. uio and bifurcated drivers admit any number, which map these files.
    let address = device.address;
    let verbs = host.root.names(format!("/sys/bus/pci/devices/{address}/infiniband_verbs"));
    let mut files: Vec<_> = verbs.iter().map(|name| format!("/dev/infiniband/{name}\n")).collect();
    files.push(format!("{address}/resource"));
    let user = host.root.names("/proc").into_iter().find(|process| {
        let maps = host.root.contents(format!("/proc/{process}/maps")).unwrap_or_default();
        files.iter().any(|file| maps.contains(file))
    });
    user.map(|process| format!("is in use by process {process}"))
        .or_else(|| device.kernel_names.iter().find_map(|name| kernel_use(host, name)))
        .or_else(|| nic::kernel_use(host, device))
}
