//! Requirements and limitations of specific NIC models. They are identified by PCI ID, because a bound NIC has no
//! kernel driver.

use super::{Findings, advice};
use crate::probe::{Host, PciDevice, PciId, VirtualFunction};

const INTEL: u16 = 0x8086;

/// Vendors of cloud NICs whose DPDK drivers have no promiscuous mode: `ena`, `gve` and `mana`.
const NEVER_PROMISCUOUS: [u16; 3] = [0x1d0f, 0x1ae0, 0x1414];

/// Directories in which DPDK's `ice` driver looks for its DDP packet profile.
const ICE_FOLDERS: [&str; 2] =
    ["/lib/firmware/updates/intel/ice/ddp", "/lib/firmware/intel/ice/ddp"];

pub(crate) fn check(host: &Host, device: &PciDevice, subject: &str, findings: &mut Findings) {
    if is_ice(device.id) {
        ice_profile(host, device, subject, findings);
    }
    if NEVER_PROMISCUOUS.contains(&device.id.vendor) {
        findings.warn(
            subject,
            format!("{device} cannot be promiscuous: it receives unicast for its own MAC only"),
            "use it for the underlay only, not for a trunk or an access port",
        );
    } else if let Some(function) = &device.virtual_function {
        virtual_function(host, device, function, subject, findings);
    }
}

/// Whether `id` is a physical function of Intel's 800 series.
const fn is_ice(id: PciId) -> bool {
    id.vendor == INTEL
        && matches!(
            id.device,
            0x1248..=0x124f
                | 0x1261..=0x1267
                | 0x12d1..=0x12de
                | 0x151d
                | 0x1591..=0x1593
                | 0x1599..=0x159b
                | 0x1888
                | 0x188a..=0x189a
                | 0x579c..=0x579f
        )
}

fn ice_profile(host: &Host, device: &PciDevice, subject: &str, findings: &mut Findings) {
    let find = |name: &str| {
        let mut paths = ICE_FOLDERS.iter().map(|folder| format!("{folder}/{name}"));
        paths.find(|path| host.root.exists(path))
    };
    // A DDP profile for a specific NIC has that NIC's serial number in its file name.
    let has_own = ICE_FOLDERS.iter().flat_map(|folder| host.root.names(folder)).any(|name| {
        let serial = name.strip_prefix("ice-").and_then(|rest| rest.strip_suffix(".pkg"));
        serial.is_some_and(|serial| u64::from_str_radix(serial, 16).is_ok())
    });
    if has_own || find("ice.pkg").or_else(|| find("ice.pkg.xz")).is_some() {
        return;
    }
    let release = host.root.text("/etc/os-release").unwrap_or_default();
    let (cause, fix) = match find("ice.pkg.zst") {
        Some(packed) => (
            "DPDK cannot read the compressed one",
            format!("zstd -d < {packed} > {}", packed.trim_end_matches(".zst")),
        ),
        None if release.lines().any(|line| line == "ID=ubuntu") => {
            ("it is missing", "apt install linux-firmware".to_owned())
        }
        None => (
            "Debian has it in non-free-firmware",
            "apt install firmware-intel-misc || apt install firmware-misc-nonfree".to_owned(),
        ),
    };
    findings.fail(subject, format!("{device} needs the firmware file ice.pkg: {cause}"), fix);
}

/// Warns that a virtual function must be trusted by its physical function. The trust setting cannot be read from sysfs
/// or from the virtual function.
fn virtual_function(
    host: &Host,
    device: &PciDevice,
    function: &VirtualFunction,
    subject: &str,
    findings: &mut Findings,
) {
    let address = device.address;
    let parent = host.pci_device(function.parent).and_then(|parent| parent.kernel_names.first());
    let fix = match parent {
        Some(parent) => {
            let (parent, index) = (advice::quoted(parent), function.index);
            let set = format!("ip link set {parent} vf {index} trust on spoofchk off");
            let rule = format!(
                "ACTION==\"add\", SUBSYSTEM==\"pci\", KERNEL==\"{address}\", RUN+=\"/bin/{set}\""
            );
            advice::udev(&format!("vf-{address}"), &rule, &set)
        }
        None => "turn trust on and spoof checking off for it in the physical function".to_owned(),
    };
    let text = format!(
        "{device} is a virtual function: it bridges only if its physical function trusts it and \
         checks no source MACs, which cannot be seen from here"
    );
    findings.warn(subject, text, fix);
}
