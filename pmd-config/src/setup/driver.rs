//! Moves one NIC between drivers, through its `driver_override` in sysfs.
//!
//! driverctl is not used: 0.115 also adds the NIC's PCI ID to vfio-pci, which then takes every NIC of that model that
//! has no driver yet. At boot that can be the management port.

use super::survey::Programs;
use crate::nic::Binding;
use crate::node::PciAddress;
use crate::probe::Root;

const PROBE: &str = "/sys/bus/pci/drivers_probe";

fn current(root: &Root, address: PciAddress) -> Option<String> {
    root.link_name(format!("/sys/bus/pci/devices/{address}/driver"))
}

/// Sets the only driver that may take the NIC. An empty name lets any take it.
fn set_override(
    root: &Root,
    programs: &mut impl Programs,
    address: PciAddress,
    driver: &str,
) -> Result<(), String> {
    let file = root.path(format!("/sys/bus/pci/devices/{address}/driver_override"));
    programs.write(&file, &format!("{driver}\n"))
}

fn unbind(root: &Root, programs: &mut impl Programs, address: PciAddress) -> Result<(), String> {
    if current(root, address).is_none() {
        return Ok(());
    }
    let file = root.path(format!("/sys/bus/pci/devices/{address}/driver/unbind"));
    programs.write(&file, &address.to_string())
}

/// Binds a NIC to one of DPDK's kernel drivers.
pub(super) fn bind(
    root: &Root,
    programs: &mut impl Programs,
    address: PciAddress,
    to: &str,
) -> Result<(), String> {
    if !root.exists(format!("/sys/module/{}", to.replace('-', "_"))) {
        programs.run("modprobe", &[to])?;
    }
    set_override(root, programs, address, to)?;
    unbind(root, programs, address)?;
    programs.write(&root.path(PROBE), &address.to_string())?;
    if current(root, address).as_deref() == Some(to) {
        return Ok(());
    }
    Err("the driver did not take the NIC; dmesg may say why".to_owned())
}

/// Returns a NIC to the driver `to`, or to the one that the kernel chooses.
pub(super) fn release(
    root: &Root,
    programs: &mut impl Programs,
    address: PciAddress,
    to: Option<&str>,
) -> Result<(), String> {
    if let Some(to) = to.filter(|driver| Binding::is_driver(driver)) {
        return bind(root, programs, address, to);
    }
    set_override(root, programs, address, "")?;
    if to.is_some() && current(root, address).as_deref() == to {
        return Ok(());
    }
    unbind(root, programs, address)?;
    // Name the driver, since a probe may choose vfio-pci again. This fails if the address has another NIC by now.
    let named = to.map(|to| root.path(format!("/sys/bus/pci/drivers/{to}/bind")));
    if named.is_none_or(|file| programs.write(&file, &address.to_string()).is_err()) {
        programs.write(&root.path(PROBE), &address.to_string())?;
    }
    match current(root, address) {
        Some(driver) if Binding::is_driver(&driver) => Err(format!(
            "{driver} took it again, because it has been given this model's PCI ID; reboot, and repeat the command"
        )),
        None if to.is_some() => Err("no driver took the NIC; dmesg may say why".to_owned()),
        _ => Ok(()),
    }
}
