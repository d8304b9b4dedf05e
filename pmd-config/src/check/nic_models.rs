//! Requirements and limitations of specific NIC models. They are identified by PCI ID, because a bound NIC has no
//! kernel driver.

use rte_rs::Eal;

use super::{Findings, advice};
use crate::nic::INTEL;
use crate::probe::{Host, PciDevice, PciId, VirtualFunction};

/// Vendors of cloud NICs whose DPDK drivers have no promiscuous mode: `ena`, `gve` and `mana`.
const NEVER_PROMISCUOUS: [u16; 3] = [0x1d0f, 0x1ae0, 0x1414];

/// Directories in which DPDK's `ice` driver looks for its DDP packet profile.
const ICE_FOLDERS: [&str; 2] =
    ["/lib/firmware/updates/intel/ice/ddp", "/lib/firmware/intel/ice/ddp"];

/// `driver_args` are those of the NIC's interface, if it has one.
pub(crate) fn check(
    host: &Host,
    device: &PciDevice,
    driver_args: &str,
    subject: &str,
    findings: &mut Findings,
) {
    if is_ice(device.id) && !driver_args.contains("safe-mode-support=1") {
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

/// The kernel driver of the Intel families that are known by their IDs.
pub(super) const fn kernel_driver(id: PciId) -> Option<&'static str> {
    match id.device {
        _ if is_ice(id) => Some("ice"),
        0x0cf8
        | 0x0d58
        | 0x0dd2
        | 0x0dda
        | 0x101f
        | 0x104e
        | 0x104f
        | 0x1572
        | 0x1574
        | 0x1580..=0x158b
        | 0x15ff
        | 0x37ce..=0x37d3
            if id.vendor == INTEL =>
        {
            Some("i40e")
        }
        _ => None,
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
    // DPDK tries only the first compressed file that exists.
    let packed = [("xz", "xz"), ("zst", "zstd")]
        .into_iter()
        .find_map(|(suffix, program)| Some((find(&format!("ice.pkg.{suffix}"))?, suffix, program)));
    let is_readable = packed.as_ref().is_some_and(|(_, suffix, _)| Eal::unpacks_firmware(suffix));
    if has_own || is_readable || find("ice.pkg").is_some() {
        return;
    }
    let release = host.root.text("/etc/os-release").unwrap_or_default();
    let (cause, fix) = match packed {
        Some((path, suffix, program)) => (
            "this build of DPDK cannot read the compressed one",
            format!("{program} -d < {path} > {}", path.trim_end_matches(&format!(".{suffix}"))),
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
