//! Checks a NIC's keys against its driver. The daemon does not run these checks, so that a node file that has worked
//! keeps working.

use rte_rs::{Eal, IgnoredSetting, KeptLink, late_link_loses_mtu};

use super::{Context, Findings, nic_models, nics, subject};
use crate::nic::Binding;
use crate::node::PciAddress;
use crate::probe::{Host, PciDevice};

/// The argument that keeps DPDK's i40e driver off the registers that all ports of a card share.
pub(crate) const MULTI_DRIVER: &str = "support-multi-driver=1";

const STANDARD_MTU: u16 = 1500;

/// Kernel drivers, and DPDK's driver for the same NICs.
const DPDK_DRIVERS: [(&str, &str); 15] = [
    ("bnxt_en", "net_bnxt"),
    ("e1000", "net_e1000_em"),
    ("e1000e", "net_e1000_em"),
    ("ena", "net_ena"),
    ("i40e", "net_i40e"),
    ("iavf", "net_iavf"),
    ("ice", "net_ice"),
    ("igb", "net_e1000_igb"),
    ("igbvf", "net_e1000_igb_vf"),
    ("igc", "net_igc"),
    ("ixgbe", "net_ixgbe"),
    ("ixgbevf", "net_ixgbe_vf"),
    ("mlx5_core", "mlx5_pci"),
    ("virtio-pci", "net_virtio"),
    ("vmxnet3", "net_vmxnet3"),
];

pub(super) fn refuse_ignored(context: &Context<'_>, findings: &mut Findings) {
    for (interface, address) in nics::named(context) {
        let Some(driver) = dpdk_driver(context.host, address) else { continue };
        for key in interface.nic.refused_by(driver) {
            let text = format!("the driver of {address} ({driver}) refuses this `{key}`");
            findings.fail(subject(interface), text, format!("remove `{key}`"));
        }
        if let Some(ignored) = IgnoredSetting::of(driver, &interface.nic)
            && let Some(speed) = interface.nic.speed
        {
            let text = format!("{address} ({driver}) is set to {speed} Mbit/s, but {ignored}");
            findings.fail(subject(interface), text, ignored.remedy());
        }
    }
}

/// Warns of the faults of some models that the daemon can neither see nor work around.
pub(super) fn warn_of_models(context: &Context<'_>, findings: &mut Findings) {
    let version = Eal::version();
    for (interface, address) in nics::named(context) {
        let Some(device) = context.host.pci_device(address) else { continue };
        let Some(driver) = dpdk_driver(context.host, address) else { continue };
        if let Some(kept) = KeptLink::of(driver, device.id.device) {
            let text =
                format!("{address}: {kept}, so the switch notices no bounce, stall or crash");
            findings.warn(subject(interface), text, kept.remedy(&address.to_string()));
        }
        let mtu = interface.mtu;
        if mtu > STANDARD_MTU && late_link_loses_mtu(driver, device.id.device, version) {
            findings.warn(
                subject(interface),
                format!("{address} is an X722, which under {version} may not take mtu {mtu} if its link comes up late"),
                "use DPDK 24.11.7 or a later 24.11, as on Debian 13, or another NIC",
            );
        }
    }
}

/// The name of DPDK's driver for a NIC. Unknown for most NICs that were bound without `sluice host setup`.
fn dpdk_driver(host: &Host, address: PciAddress) -> Option<&'static str> {
    let device = host.pci_device(address)?;
    let current = device.driver.as_deref().filter(|driver| !Binding::is_driver(driver));
    let kernel = nic_models::kernel_driver(device.id)
        .or(current)
        .or_else(|| host.setup.nic(address)?.driver_before.as_deref())?;
    DPDK_DRIVERS.iter().find(|(name, _)| *name == kernel).map(|(_, dpdk)| *dpdk)
}

pub(super) fn warn_of_shared_cards(context: &Context<'_>, findings: &mut Findings) {
    let taken: Vec<PciAddress> = nics::named(context).map(|(_, address)| address).collect();
    for (interface, address) in nics::named(context) {
        if !interface.nic.driver_args.contains(MULTI_DRIVER)
            && let Some(port) = kernel_port_of_card(context.host, address, &taken)
        {
            findings.warn(
                subject(interface),
                format!(
                    "{address} is on one card with {port}, which stays with the kernel: DPDK changes settings of the whole card"
                ),
                format!("add driver_args = \"{MULTI_DRIVER}\""),
            );
        }
    }
}

/// Returns another port of the same i40e card that is on its kernel driver and not among `taken`.
pub(crate) fn kernel_port_of_card<'h>(
    host: &'h Host,
    address: PciAddress,
    taken: &[PciAddress],
) -> Option<&'h PciDevice> {
    let card = |port: PciAddress| port.to_string().split('.').next().map(str::to_owned);
    host.pci.iter().find(|port| {
        nic_models::kernel_driver(port.id) == Some("i40e")
            && port.driver.as_deref() == Some("i40e")
            && !taken.contains(&port.address)
            && card(port.address) == card(address)
    })
}
