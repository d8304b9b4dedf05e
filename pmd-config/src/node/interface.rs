//! One interface of the node file: a real device or one of the virtual kinds.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::str::FromStr;

use bridge_model::nearest::nearest;
use bridge_model::text::{Quoted, Shortened, is_keyword};
use bridge_model::types::MacAddr;
use rte_rs::{NicSettings, XdpMode};

use super::reader::{At, Fields, Reader};
use super::{ObjectName, SocketAccess, vdev, vhost};

/// An interface: a device on this host that the site file refers to by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    /// The interface's name in the site file.
    pub name: ObjectName,
    /// The largest layer-3 packet in bytes; 1500 by default.
    pub mtu: u16,
    /// Whether this is a tap without the key `mtu`, which takes the MTU of the underlay link that it serves.
    pub takes_link_mtu: bool,
    /// The device kind and its parameters.
    pub kind: Kind,
    /// The settings of a NIC or a `vdev`; defaults for every other kind.
    pub nic: NicSettings,
}

/// The kind of device behind an interface, with its parameters.
///
/// `Nic` identifies a NIC: by a selector in the node file, and by its address in a
/// [`PlannedDevice`](crate::plan::PlannedDevice).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind<Nic = PciSelector> {
    /// A NIC, driven by DPDK.
    Pci(Nic),
    /// A kernel interface, through a packet socket. Functional, not fast.
    AfPacket {
        /// The kernel interface name.
        interface: String,
    },
    /// A kernel interface through XDP sockets.
    AfXdp {
        /// The kernel interface name.
        interface: String,
        mode: XdpMode,
    },
    /// A tap interface that the gateway creates. Functional, not fast.
    Tap {
        /// The kernel interface name.
        interface: String,
    },
    /// Shared memory to another process on this host.
    Memif {
        /// Whether the gateway listens on the socket or connects to it.
        role: Role,
        /// Path of the memif socket.
        socket: PathBuf,
        /// The link's ID on that socket.
        id: u32,
        /// Whether a client shares its packet buffers with the server instead of copying frames.
        zero_copy: bool,
    },
    /// A virtual machine's NIC (the device side of virtio).
    VhostUser {
        /// Whether the gateway listens on the socket or connects to it.
        role: Role,
        /// Path of the socket shared with the virtual machine monitor.
        socket: PathBuf,
        /// Owner, group and mode of a server's socket.
        access: SocketAccess,
        /// Whether the VM is offered TCP segmentation.
        tso: bool,
    },
    /// The driver side of virtio, towards another process that offers vhost-user.
    VirtioUser {
        /// The socket that the other process listens on.
        socket: PathBuf,
    },
    /// A loopback device that receives every frame that it sends. For tests.
    Ring,
    /// Capture files: frames are read from one and written to the other.
    Pcap {
        /// File of frames to receive once; without it nothing is received.
        rx: Option<PathBuf>,
        /// File for sent frames; without it they are discarded.
        tx: Option<PathBuf>,
    },
    /// Receives nothing and discards sent frames.
    Null,
    /// Any virtual device of DPDK. Its arguments and ring sizes are in [`Interface::nic`].
    Vdev {
        /// DPDK's name of the driver, such as `net_memif`.
        driver: String,
        /// The number of queue pairs. Only the operator knows how many the driver fills.
        queues: u16,
    },
}

impl Kind {
    /// The names of the kinds in the node file.
    pub const NAMES: [&str; 11] = [
        "pci",
        "af_packet",
        "af_xdp",
        "tap",
        "memif",
        "vhost-user",
        "virtio-user",
        "ring",
        "pcap",
        "null",
        "vdev",
    ];

    /// The kind's name in the node file.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Pci(_) => "pci",
            Self::AfPacket { .. } => "af_packet",
            Self::AfXdp { .. } => "af_xdp",
            Self::Tap { .. } => "tap",
            Self::Memif { .. } => "memif",
            Self::VhostUser { .. } => "vhost-user",
            Self::VirtioUser { .. } => "virtio-user",
            Self::Ring => "ring",
            Self::Pcap { .. } => "pcap",
            Self::Null => "null",
            Self::Vdev { .. } => "vdev",
        }
    }

    /// Whether the device uses one of DPDK's limited port IDs.
    pub const fn is_ethdev(&self) -> bool {
        !matches!(
            self,
            Self::VhostUser { .. }
                | Self::Memif { .. }
                | Self::AfPacket { .. }
                | Self::AfXdp { .. }
        )
    }

    /// Whether this kind can be fast: frames do not pass the kernel's network stack.
    pub const fn is_fast(&self) -> bool {
        matches!(
            self,
            Self::Pci(_)
                | Self::AfXdp { .. }
                | Self::Memif { .. }
                | Self::VhostUser { .. }
                | Self::VirtioUser { .. }
                | Self::Vdev { .. }
        )
    }
}

/// Identifies a NIC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PciSelector {
    /// By PCI address.
    Address(PciAddress),
    /// By MAC address, which must be visible to the kernel.
    Mac(MacAddr),
    /// By kernel interface name.
    Kernel(String),
}

impl fmt::Display for PciSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Mac(mac) => mac.fmt(f),
            Self::Kernel(name) => f.write_str(name),
        }
    }
}

/// The gateway's role on a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// The gateway creates the socket and waits for the peer.
    Server,
    /// The peer creates the socket; the gateway keeps trying to connect.
    Client,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Server => "server",
            Self::Client => "client",
        })
    }
}

/// The address of a PCI function: domain, bus, device, function.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PciAddress {
    domain: u32,
    bus: u8,
    device: u8,
    function: u8,
}

/// The text is not a PCI address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is not a PCI address", Quoted(.text))]
pub struct ParsePciAddressError {
    /// The input text.
    pub text: String,
}

impl FromStr for PciAddress {
    type Err = ParsePciAddressError;

    /// Reads `0000:3b:00.0`, or `3b:00.0` in domain 0, as lspci prints them.
    fn from_str(text: &str) -> Result<Self, ParsePciAddressError> {
        let parse = || {
            let (rest, function) = text.trim().rsplit_once('.')?;
            let mut parts = rest.rsplit(':');
            let device = hex(parts.next()?, 2)?;
            let bus = hex(parts.next()?, 2)?;
            let domain = parts.next().map_or(Some(0), |domain| {
                (4..=8).contains(&domain.len()).then(|| hex(domain, domain.len())).flatten()
            })?;
            let function = hex(function, 1)?;
            let known = parts.next().is_none() && device < 32 && function < 8;
            known.then_some(Self {
                domain,
                bus: u8::try_from(bus).ok()?,
                device: u8::try_from(device).ok()?,
                function: u8::try_from(function).ok()?,
            })
        };
        parse().ok_or_else(|| ParsePciAddressError { text: text.to_owned() })
    }
}

/// Parses exactly `digits` hexadecimal digits.
fn hex(text: &str, digits: usize) -> Option<u32> {
    let plain = text.len() == digits && text.bytes().all(|b| b.is_ascii_hexdigit());
    plain.then(|| u32::from_str_radix(text, 16).ok()).flatten()
}

impl fmt::Display for PciAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { domain, bus, device, function } = self;
        write!(f, "{domain:04x}:{bus:02x}:{device:02x}.{function:x}")
    }
}

/// Exclusive resources and their owners, used to detect two interfaces on one device.
#[derive(Default)]
pub(super) struct Claims(BTreeMap<String, (String, Range<usize>)>);

impl Claims {
    /// Records that `owner` needs the resource `what`. Reports an error if it already has another owner.
    pub(super) fn claim(
        &mut self,
        reader: &Reader<'_>,
        what: String,
        owner: &str,
        span: Range<usize>,
    ) {
        match self.0.get(&what) {
            Some((other, at)) => reader.error(
                span,
                format!(
                    "{owner} needs {what}, which {other} (line {}) already has",
                    reader.line(at)
                ),
                format!("give {owner} another one, or remove one of the two"),
            ),
            None => {
                self.0.insert(what, (owner.to_owned(), span));
            }
        }
    }

    /// Returns the resources of each owner.
    pub(super) fn into_owners(self) -> BTreeMap<String, Vec<String>> {
        let mut owners = BTreeMap::<_, Vec<_>>::new();
        for (what, (owner, _)) in self.0 {
            owners.entry(owner).or_default().push(what);
        }
        owners
    }
}

/// The largest MTU (forwarding rules, section 4). A NIC with a lower limit reports it at bring-up.
const MAX_MTU: u32 = 9600;
/// The smallest MTU that carries IPv4 (RFC 791).
const MIN_MTU: u32 = 68;
const DEFAULT_MTU: u16 = 1500;
/// The largest MTU of an `af_xdp` interface. An XDP frame must fit into one page, of which kernel drivers leave about
/// three quarters for data.
const MAX_XDP_MTU: u16 = 3000;

pub(super) fn read(
    fields: &Fields<'_, '_>,
    name: ObjectName,
    claims: &mut Claims,
) -> Option<Interface> {
    if has_unquoted_dot(fields, &name) {
        return None;
    }
    let asked = fields.number("mtu", MIN_MTU..=MAX_MTU);
    let mtu =
        asked.as_ref().map_or(DEFAULT_MTU, |at| u16::try_from(at.value).unwrap_or(DEFAULT_MTU));
    let Some(kind) = fields.text("kind", &kinds_help()) else {
        if !fields.has("kind") {
            let message = format!("interfaces.{name} has no kind");
            fields.error(fields.span(), message, kinds_help());
        }
        return None;
    };
    let mut section = Section { fields, name: &name, claims };
    let known = Kind::NAMES.into_iter().find(|known| is_keyword(kind.value, known));
    let read = match known.unwrap_or(kind.value) {
        "pci" => section.pci(),
        "af_packet" => section.af_packet(),
        "af_xdp" => section.af_xdp(),
        "tap" => section.tap(),
        "memif" => section.memif(),
        "vhost-user" => section.vhost_user(),
        "virtio-user" => section.virtio_user(),
        "ring" => Some(Kind::Ring),
        "pcap" => section.pcap(),
        "null" => Some(Kind::Null),
        "vdev" => vdev::read(fields, &name),
        unknown => {
            let message = format!("interfaces.{name}: unknown kind {}", Quoted(unknown));
            let near = nearest(unknown, Kind::NAMES);
            let help = near.map_or_else(kinds_help, |near| format!("did you mean \"{near}\"?"));
            fields.error(kind.span, message, help);
            // Skip the other keys of an unknown kind: one error is enough.
            return None;
        }
    };
    let nic = match known {
        Some("pci") => super::nic::read(fields),
        Some("vdev") => super::nic::read_for_vdev(fields),
        _ => NicSettings::default(),
    };
    fields.reject_unknown_keys();
    let takes_link_mtu = matches!(read, Some(Kind::Tap { .. })) && asked.is_none();
    if let (Some(Kind::AfXdp { .. }), Some(asked)) = (&read, asked)
        && mtu > MAX_XDP_MTU
    {
        let message = format!("interfaces.{name}.mtu: {mtu} is more than af_xdp carries");
        let help = format!("write {MAX_XDP_MTU} or less, or use kind = \"pci\" or \"af_packet\"");
        fields.error(asked.span, message, help);
    }
    read.map(|kind| Interface { name, mtu, takes_link_mtu, kind, nic })
}

/// Reports `[interfaces.eth1.100]`, which TOML reads as a section `100` within `eth1`.
fn has_unquoted_dot(fields: &Fields<'_, '_>, name: &ObjectName) -> bool {
    let mut sections = fields.entries();
    sections.retain(|(_, _, value)| value.get_ref().is_table());
    for (key, span, _) in &sections {
        let key = Shortened(key);
        let message = format!("interfaces.{name}.{key}: a dot begins a section within {name}");
        let help = format!("put a name with a dot in quotes: [interfaces.\"{name}.{key}\"]");
        fields.error(span.clone(), message, help);
    }
    !sections.is_empty()
}

fn kinds_help() -> String {
    format!("write kind = with one of: {}", Kind::NAMES.join(", "))
}

/// Parser state for one `[interfaces.NAME]` section.
struct Section<'s, 'r, 'a> {
    fields: &'s Fields<'r, 'a>,
    name: &'s ObjectName,
    claims: &'s mut Claims,
}

impl Section<'_, '_, '_> {
    fn claim(&mut self, what: String, span: Range<usize>) {
        let owner = format!("interfaces.{}", self.name);
        self.claims.claim(self.fields.reader(), what, &owner, span);
    }

    fn pci(&mut self) -> Option<Kind> {
        const HELP: &str =
            "write one of address = \"0000:3b:00.0\", mac = \"..\" or kernel = \"..\"";
        let address = self.fields.parsed(
            "address",
            "write the address as lspci -D prints it, such as \"0000:3b:00.0\"",
            str::parse::<PciAddress>,
        );
        let mac = self.fields.parsed(
            "mac",
            "write six pairs of hexadecimal digits, such as \"52:54:00:12:34:56\"",
            |text| {
                text.parse::<MacAddr>()
                    .map_err(|_| format!("{} is not a MAC address", Quoted(text)))
            },
        );
        let kernel = self.fields.parsed("kernel", KERNEL_NAME_HELP, kernel_name);
        let given = ["address", "mac", "kernel"].iter().filter(|key| self.fields.has(key)).count();
        if given != 1 {
            let count = if given == 0 {
                "does not say which NIC it is"
            } else {
                "names its NIC more than once"
            };
            let message = format!("interfaces.{} {count}", self.name);
            self.fields.error(self.fields.span(), message, HELP);
            return None;
        }
        let (what, selector, span) = match (address, mac, kernel) {
            (Some(At { value, span }), _, _) => {
                (format!("the NIC {value}"), PciSelector::Address(value), span)
            }
            (_, Some(At { value, span }), _) => {
                (format!("the NIC with MAC {value}"), PciSelector::Mac(value), span)
            }
            (_, _, Some(At { value, span })) => {
                (format!("the kernel interface {value}"), PciSelector::Kernel(value), span)
            }
            _ => return None,
        };
        self.claim(what, span);
        Some(Kind::Pci(selector))
    }

    /// Reads the kernel interface name: the key `interface`, or by default the section's name.
    fn kernel_interface(&mut self) -> Option<String> {
        let (interface, span) = if self.fields.has("interface") {
            let At { value, span } =
                self.fields.parsed("interface", KERNEL_NAME_HELP, kernel_name)?;
            (value, span)
        } else {
            // Read the absent key anyway, so that it is registered as a valid key and can be suggested for a misspelt
            // one.
            let _ = self.fields.text("interface", KERNEL_NAME_HELP);
            match kernel_name(self.name.as_str()) {
                Ok(interface) => (interface, self.fields.span()),
                Err(reason) => {
                    let message = format!("interfaces.{}: {reason}", self.name);
                    let help = "add interface = with its kernel name";
                    self.fields.error(self.fields.span(), message, help);
                    return None;
                }
            }
        };
        self.claim(format!("the kernel interface {interface}"), span);
        Some(interface)
    }

    fn af_packet(&mut self) -> Option<Kind> {
        self.kernel_interface().map(|interface| Kind::AfPacket { interface })
    }

    fn af_xdp(&mut self) -> Option<Kind> {
        let interface = self.kernel_interface();
        let zero_copy = super::nic::read_bool(self.fields, "zero_copy").unwrap_or(true);
        let mode = if zero_copy { XdpMode::Automatic } else { XdpMode::Copy };
        Some(Kind::AfXdp { interface: interface?, mode })
    }

    fn tap(&mut self) -> Option<Kind> {
        self.kernel_interface().map(|interface| Kind::Tap { interface })
    }

    fn role(&self, default: Role) -> Option<Role> {
        let help = "write \"server\" (the gateway listens) or \"client\" (the peer listens)";
        let role = self.fields.parsed("role", help, |text| {
            let mut roles = [Role::Server, Role::Client].into_iter();
            let role = roles.find(|role| is_keyword(text, &role.to_string()));
            role.ok_or_else(|| format!("{} is not a role", Quoted(text)))
        });
        if self.fields.has("role") { role.map(|at| at.value) } else { Some(default) }
    }

    fn socket(&self, example: &str) -> Option<At<PathBuf>> {
        let socket = self.fields.socket_path("socket", example);
        if !self.fields.has("socket") {
            let message = format!("interfaces.{} needs a socket", self.name);
            self.fields.error(self.fields.span(), message, format!("add socket = \"{example}\""));
        }
        socket
    }

    fn memif(&mut self) -> Option<Kind> {
        let role = self.role(Role::Server);
        let id = self.fields.number("id", 0..=u32::MAX);
        let bad_id = id.is_none() && self.fields.has("id");
        let socket = self.socket("/run/sluice/memif.sock");
        let zero_copy = super::nic::read_bool(self.fields, "zero_copy").unwrap_or(false);
        if zero_copy && role == Some(Role::Server) {
            let message =
                format!("interfaces.{}.zero_copy: a memif server always copies", self.name);
            let help = "add role = \"client\" and make the peer the server, or remove zero_copy";
            self.fields.error(self.fields.key_span("zero_copy"), message, help);
        }
        let (role, At { value: socket, span }) = (role?, socket?);
        if bad_id {
            return None;
        }
        let id = id.map_or(0, |at| at.value);
        // The claim includes the role, because both ends of one link may be on this host.
        self.claim(format!("the {role} end of memif {id} on {}", socket.display()), span);
        Some(Kind::Memif { role, socket, id, zero_copy })
    }

    fn vhost_user(&mut self) -> Option<Kind> {
        let role = self.role(Role::Server);
        let socket = self.socket("/run/sluice-vm/vm1.sock");
        let access = vhost::read_access(self.fields, role);
        let tso = super::nic::read_bool(self.fields, "tso").unwrap_or(false);
        let (role, At { value: socket, span }) = (role?, socket?);
        // Claim only the device side of the socket. A virtio-user interface claims the driver side, so it can connect
        // to our own vhost-user socket.
        self.claim(format!("the socket {}", socket.display()), span);
        Some(Kind::VhostUser { role, socket, access, tso })
    }

    fn virtio_user(&mut self) -> Option<Kind> {
        let At { value: socket, span } = self.socket("/run/sluice/vm1.sock")?;
        self.claim(format!("the driver side of {}", socket.display()), span);
        Some(Kind::VirtioUser { socket })
    }

    fn pcap(&mut self) -> Option<Kind> {
        let rx = self.fields.absolute_path("rx", "/tmp/in.pcap");
        let tx = self.fields.absolute_path("tx", "/tmp/out.pcap");
        if !self.fields.has("rx") && !self.fields.has("tx") {
            let message = format!("interfaces.{} has neither rx nor tx", self.name);
            let help = "add rx = \"/path/in.pcap\", tx = \"/path/out.pcap\" or both";
            self.fields.error(self.fields.span(), message, help);
            return None;
        }
        if let Some(At { value, span }) = &tx {
            self.claim(format!("the capture file {}", value.display()), span.clone());
        }
        if let (Some(rx), Some(tx)) = (&rx, &tx)
            && rx.value == tx.value
        {
            let path = rx.value.display();
            let message = format!("interfaces.{} reads and writes the same file {path}", self.name);
            self.fields.error(tx.span.clone(), message, "write tx to another file");
        }
        Some(Kind::Pcap { rx: rx.map(|at| at.value), tx: tx.map(|at| at.value) })
    }
}

const KERNEL_NAME_HELP: &str =
    "write the kernel's name as `ip link` shows it: at most 15 characters, no spaces, no '/'";

/// Maximum length of a kernel interface name: `IFNAMSIZ` minus the terminating NUL.
const MAX_KERNEL_NAME: usize = 15;

fn kernel_name(text: &str) -> Result<String, String> {
    let length = text.len();
    if length > MAX_KERNEL_NAME {
        return Err(format!(
            "{} has {length} characters, a kernel interface name at most {MAX_KERNEL_NAME}",
            Quoted(text)
        ));
    }
    // Reject the characters that the kernel forbids, and those that separate DPDK's device arguments.
    let bad =
        |c: char| !c.is_ascii_graphic() || matches!(c, '/' | ':' | ',' | '=' | '[' | ']' | '"');
    if text.is_empty() || text == "." || text == ".." || text.contains(bad) {
        return Err(format!("{} is not a kernel interface name", Quoted(text)));
    }
    Ok(text.to_owned())
}
