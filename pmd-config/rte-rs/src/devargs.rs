//! Device specifications for hot-plugging: bus, name and driver arguments.

use crate::memif::driver::MemifSpec;
use crate::mempool::FRAME_OVERHEAD;
use crate::nic::NicSettings;
use crate::packet::Family;
use crate::packet::xdp::XdpMode;
use crate::vhost::VhostSpec;
use std::ffi::CString;
use std::fmt;
use std::path::Path;

/// Role of a process on a socket that two processes share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Creates the socket and waits for the client.
    Server,
    /// Connects, retries until it succeeds, and reconnects after a disconnect.
    Client,
}

/// Source of a new kernel interface's MAC address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MacSource {
    /// The kernel or the driver picks the address.
    Random,
    /// The caller supplies the address.
    Given([u8; 6]),
}

/// A value that cannot be part of a driver's arguments.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSpec {
    /// The value is empty or has a reserved character. DPDK's argument syntax has no escapes.
    #[error(
        "{what} \"{}\" cannot be given to DPDK: no comma, equals sign, blank or NUL, not empty", .value.escape_debug()
    )]
    Character {
        /// The kind of value, such as "socket".
        what: &'static str,
        /// The refused value.
        value: String,
    },
    /// The value is longer than DPDK or the kernel accepts.
    #[error("{what} \"{}\" is too long: at most {limit} bytes", .value.escape_debug())]
    Length {
        /// The kind of value, such as "socket".
        what: &'static str,
        /// The refused value.
        value: String,
        /// Maximum length in bytes.
        limit: usize,
    },
}

/// The kernel interface behind a device, if any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Backing {
    /// The device has no kernel interface.
    None,
    /// An existing interface with the device's name.
    Opened(Family),
    /// An interface that the driver creates and removes together with the device.
    Created,
}

/// A device to plug with [`Device::plug`](crate::Device::plug).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceSpec {
    bus: &'static str,
    name: String,
    arguments: String,
    vhost: Option<VhostSpec>,
    backing: Backing,
    memif: Option<MemifSpec>,
    nic: Option<NicSettings>,
    /// Whether the operator has chosen the driver, so that nothing is known about it.
    is_any_vdev: bool,
}

/// The kernel's limit for an interface name, without the terminator.
const INTERFACE_NAME_MAX: usize = 15;
/// DPDK's limit for a device name, without the terminator.
const DEVICE_NAME_MAX: usize = 63;
/// The kernel's limit for a socket path, without the terminator.
const SOCKET_PATH_MAX: usize = 107;

fn validate_arg<'a>(
    what: &'static str,
    value: &'a str,
    limit: usize,
) -> Result<&'a str, InvalidSpec> {
    let is_reserved = |c: char| matches!(c, ',' | '=' | '\0' | '[' | ']') || c.is_whitespace();
    if value.is_empty() || value.contains(is_reserved) {
        return Err(InvalidSpec::Character { what, value: value.to_owned() });
    }
    if value.len() > limit {
        return Err(InvalidSpec::Length { what, value: value.to_owned(), limit });
    }
    Ok(value)
}

fn validate_path<'a>(
    what: &'static str,
    path: &'a Path,
    limit: usize,
) -> Result<&'a str, InvalidSpec> {
    let text = path
        .to_str()
        .ok_or_else(|| InvalidSpec::Character { what, value: path.display().to_string() })?;
    validate_arg(what, text, limit)
}

fn validate_driver_args(arguments: &str) -> Result<String, InvalidSpec> {
    let value = arguments.to_owned();
    if value.contains('\0') {
        return Err(InvalidSpec::Character { what: "driver argument", value });
    }
    Ok(value)
}

/// Log2 of the number of slots in a memif ring. A ring cycles through all its buffers even at low load, so a larger
/// ring causes more cache and TLB misses.
const MEMIF_LOG2_SLOTS: u8 = 9;
/// Log2 of the ring size in zero-copy mode, where the buffers are on hugepages.
const MEMIF_ZERO_COPY_LOG2_SLOTS: u8 = 10;

/// Returns the memif buffer size for double-tagged frames of this MTU, as an odd number of cache lines. A short frame
/// touches only the first line, and with a power-of-two size those lines would all map to a few cache sets.
fn memif_buffer_len(mtu: u16) -> u32 {
    const LINE: u32 = 64;
    let max_lines = u32::from(u16::MAX) / LINE;
    ((u32::from(mtu) + u32::from(FRAME_OVERHEAD)).div_ceil(LINE) | 1).min(max_lines) * LINE
}

impl DeviceSpec {
    fn vdev(driver: &str, name: &str, arguments: String) -> Result<Self, InvalidSpec> {
        let name =
            validate_arg("device name", name, DEVICE_NAME_MAX.saturating_sub(driver.len() + 1))?;
        Ok(Self {
            nic: None,
            is_any_vdev: false,
            bus: "vdev",
            name: format!("{driver}_{name}"),
            arguments,
            vhost: None,
            backing: Backing::None,
            memif: None,
        })
    }

    /// A kernel interface in the caller's network namespace, opened through a packet socket: a veth, or a NIC without a
    /// DPDK driver. The device has one queue pair and is not a DPDK ethdev.
    pub fn af_packet(interface: &str) -> Result<Self, InvalidSpec> {
        let interface = validate_arg("interface", interface, INTERFACE_NAME_MAX)?;
        let spec = Self::vdev("packet", interface, String::new())?;
        Ok(Self { name: interface.to_owned(), backing: Backing::Opened(Family::Packet), ..spec })
    }

    /// Like `af_packet`, but with XDP sockets, which divert all frames from the kernel's stack. The device has at most
    /// as many queue pairs as the kernel interface.
    pub fn af_xdp(interface: &str, mode: XdpMode) -> Result<Self, InvalidSpec> {
        Ok(Self { backing: Backing::Opened(Family::Xdp(mode)), ..Self::af_packet(interface)? })
    }

    /// A tap interface, created and removed with the device. It carries any frame that fits a buffer, so the
    /// kernel interface's MTU may change while the device runs.
    pub fn tap(name: &str, interface: &str, mac: MacSource) -> Result<Self, InvalidSpec> {
        let interface = validate_arg("interface", interface, INTERFACE_NAME_MAX)?;
        let arguments = match mac {
            MacSource::Random => format!("iface={interface}"),
            MacSource::Given([a, b, c, d, e, f]) => {
                format!("iface={interface},mac={a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{f:02x}")
            }
        };
        Ok(Self { backing: Backing::Created, ..Self::vdev("net_tap", name, arguments)? })
    }

    /// One end of a `memif` shared-memory link, with buffers for double-tagged frames of this MTU. One socket can carry
    /// several links, identified by `id`.
    pub fn memif(
        name: &str,
        socket: &Path,
        id: u32,
        role: Role,
        mtu: u16,
    ) -> Result<Self, InvalidSpec> {
        let (socket, buffer_len) = (socket.to_owned(), Some(memif_buffer_len(mtu)));
        Self::from_memif(
            name,
            MemifSpec { socket, id, role, log2_slots: MEMIF_LOG2_SLOTS, buffer_len },
        )
    }

    /// A zero-copy `memif` client. Its server can read and write all of DPDK's memory, and each of its rings holds up
    /// to 1024 buffers of the pool.
    pub fn memif_zero_copy(name: &str, socket: &Path, id: u32) -> Result<Self, InvalidSpec> {
        let (socket, role, log2_slots) =
            (socket.to_owned(), Role::Client, MEMIF_ZERO_COPY_LOG2_SLOTS);
        Self::from_memif(name, MemifSpec { socket, id, role, log2_slots, buffer_len: None })
    }

    fn from_memif(name: &str, spec: MemifSpec) -> Result<Self, InvalidSpec> {
        let socket = validate_path("socket", &spec.socket, SOCKET_PATH_MAX)?;
        let named = Self::vdev("net_memif", name, format!("id={},socket={socket}", spec.id))?;
        Ok(Self { memif: Some(spec), ..named })
    }

    pub(crate) const fn memif_link(&self) -> Option<&MemifSpec> {
        self.memif.as_ref()
    }

    /// The host's end of a vhost-user link, which a virtual machine's `virtio-net` attaches to.
    pub fn vhost_user(spec: VhostSpec) -> Result<Self, InvalidSpec> {
        let socket = validate_path("socket", &spec.socket, SOCKET_PATH_MAX)?;
        let named = Self::vdev("vhost", &spec.number.to_string(), format!("socket={socket}"))?;
        Ok(Self { vhost: Some(spec), ..named })
    }

    /// The vhost-user settings, if the device uses `librte_vhost` and is not an ethdev.
    pub(crate) const fn vhost(&self) -> Option<&VhostSpec> {
        self.vhost.as_ref()
    }

    /// The guest's end of a vhost-user link, in a process instead of a virtual machine.
    pub fn virtio_user(
        name: &str,
        socket: &Path,
        role: Role,
        queues: u16,
    ) -> Result<Self, InvalidSpec> {
        let socket = validate_path("socket", socket, SOCKET_PATH_MAX)?;
        let server = u8::from(role == Role::Server);
        // Use packed rings if the peer supports them: both sides touch one cache line per four frames.
        let arguments = format!("path={socket},queues={queues},server={server},packed_vq=1");
        Self::vdev("net_virtio_user", name, arguments)
    }

    /// A software ring that returns every frame to its sender.
    pub fn ring(name: &str) -> Result<Self, InvalidSpec> {
        Self::vdev("net_ring", name, String::new())
    }

    /// A pcap device: replays the capture file `receive` once, and writes transmitted frames to the capture file
    /// `transmit`.
    pub fn pcap(
        name: &str,
        receive: Option<&Path>,
        transmit: Option<&Path>,
    ) -> Result<Self, InvalidSpec> {
        const PATH_MAX: usize = 4095;
        let mut arguments = Vec::new();
        if let Some(path) = receive {
            arguments.push(format!("rx_pcap={}", validate_path("capture file", path, PATH_MAX)?));
        }
        if let Some(path) = transmit {
            arguments.push(format!("tx_pcap={}", validate_path("capture file", path, PATH_MAX)?));
        }
        Self::vdev("net_pcap", name, arguments.join(","))
    }

    /// A device that discards all transmitted frames and receives none.
    pub fn null(name: &str) -> Result<Self, InvalidSpec> {
        Self::vdev("net_null", name, "no-rx=1".to_owned())
    }

    /// A virtual device of any DPDK driver, with the `arguments` that follow its name in DPDK's `--vdev`.
    pub fn any_vdev(driver: &str, name: &str, arguments: &str) -> Result<Self, InvalidSpec> {
        let driver = validate_arg("driver", driver, DEVICE_NAME_MAX)?;
        let spec = Self::vdev(driver, name, validate_driver_args(arguments)?)?;
        Ok(Self { is_any_vdev: true, ..spec })
    }

    pub(crate) const fn is_any_vdev(&self) -> bool {
        self.is_any_vdev
    }

    /// A PCI device by its address, such as `0000:3b:00.0`, which a DPDK driver can attach.
    pub fn pci(address: &str, settings: &NicSettings) -> Result<Self, InvalidSpec> {
        let address = validate_arg("PCI address", address, "0000:00:00.0".len() + 4)?;
        Ok(Self {
            nic: Some(settings.clone()),
            is_any_vdev: false,
            bus: "pci",
            name: address.to_owned(),
            arguments: validate_driver_args(&settings.driver_args)?,
            vhost: None,
            backing: Backing::None,
            memif: None,
        })
    }

    /// Makes a virtual device use the code path of a NIC.
    #[cfg(test)]
    pub(crate) fn treated_as_nic(self, settings: NicSettings) -> Self {
        Self { nic: Some(settings), ..self }
    }

    /// The NIC settings, if the device is a NIC.
    pub(crate) const fn nic(&self) -> Option<&NicSettings> {
        self.nic.as_ref()
    }

    /// DPDK's name of the device.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) const fn backing(&self) -> &Backing {
        &self.backing
    }

    /// Whether the driver tears down the connection on the interrupt thread when the peer disconnects.
    pub(crate) fn disconnects_async(&self) -> bool {
        self.name.starts_with("net_virtio_user")
    }

    /// Bus, name and arguments for DPDK.
    pub(crate) fn hotplug_args(&self) -> (CString, CString, CString) {
        // Cannot fail: `validate_arg` rejects NULs, and the rest is fixed text.
        let c = |text: &str| CString::new(text).unwrap_or_default();
        (c(self.bus), c(&self.name), c(&self.arguments))
    }
}

impl fmt::Display for DeviceSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        if self.arguments.is_empty() { Ok(()) } else { write!(f, ",{}", self.arguments) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memif_buffer_fits_frame_in_odd_number_of_cache_lines() {
        for mtu in [68, 1500, 1522, 9000, 9600, 65_400] {
            let buffer = memif_buffer_len(mtu);
            assert!(buffer >= u32::from(mtu) + 22, "{mtu}");
            assert_eq!((buffer % 64, buffer / 64 % 2), (0, 1), "{mtu}");
        }
        assert_eq!(memif_buffer_len(1500), 1600);
        assert!(u16::try_from(memif_buffer_len(u16::MAX)).is_ok());
    }
}
