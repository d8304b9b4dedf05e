//! The node file `sluice.toml`: which devices, CPUs and memory this host gives to the gateway.
//!
//! Parsing is strict: an unknown key, a value of the wrong type, or two interfaces that need the same resource are
//! errors, reported with their location and a correction. All errors of a file are reported at once. Parsing looks only
//! at the text; [`check`](crate::check) verifies that the devices exist.

mod allow;
mod cluster;
mod definition;
mod error;
mod interface;
mod nic;
mod ovsdb;
mod reader;
mod reload;
mod syntax;
#[cfg(test)]
mod tests;
mod vdev;
mod vhost;

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use bridge_model::text::{BareNumber, Quoted, Shortened, is_keyword, parse_duration};
use toml::de::{DeTable, DeValue};

use self::reader::{At, Fields, Reader};
use crate::amount::ByteSize;
use crate::cpu_set::CpuSet;

pub use self::allow::{Allow, NotAllowed, Requester};
pub use self::cluster::ClusterListener;
pub use self::definition::Definition;
pub use self::error::{NodeError, NodeErrors};
pub use self::interface::{Interface, Kind, PciAddress, PciSelector, Role};
pub use self::ovsdb::OvsdbRemote;
pub use self::reload::{NodeText, TruncationError};
pub use self::vhost::vm_slots;
pub use rte_rs::SocketAccess;

/// Maximum number of interfaces per host.
pub const MAX_INTERFACES: usize = bridge_model::compile::HostView::INTERFACES_MAX;

/// Maximum number of interfaces that are [ethdevs](Kind::is_ethdev): `RTE_MAX_ETHPORTS` in Debian's DPDK.
pub const MAX_ETHDEVS: usize = 32;

/// Maximum number of workers. Debian's DPDK has lcore IDs 0 to 127, and the main thread uses one.
pub const MAX_WORKERS: usize = 127;

/// A parsed and validated node file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFile {
    /// The file's path, as shown in messages.
    pub source: String,
    /// This host's name in the site file; `None` means the kernel's host name.
    pub name: Option<ObjectName>,
    /// The CPUs that the workers run on.
    pub cores: Cores,
    /// Number of workers. If `None`, it follows from `cores`.
    pub workers: Option<usize>,
    /// How long an idle worker sleeps. If `None`, only one that shares its CPU does, for a time that adapts to the traffic.
    pub idle_sleep: Option<Duration>,
    /// Memory for packets and queues.
    pub memory: Memory,
    /// Minimum number of MACs that the MAC table can grow to hold.
    pub stations: u32,
    /// Maximum number of announcements per second to one switch or VTEP.
    pub announce_rate: u32,
    /// The site file.
    pub site: PathBuf,
    /// The directory for state that must survive a restart.
    pub state: PathBuf,
    /// The local API socket.
    pub control_socket: PathBuf,
    /// The group that may use the control socket; `None` for the daemon's group.
    pub control_group: Option<String>,
    /// The addresses at which other cluster members reach this host; `None` for a standalone host.
    pub cluster: Option<ClusterListener>,
    /// Listen address of the remote API; `None` disables it.
    pub api: Option<SocketAddr>,
    /// Listen address for Prometheus; `None` disables it.
    pub metrics: Option<SocketAddr>,
    /// The database servers of a tunnel zone with `controlPlane: ovsdb`; at least one.
    pub ovsdb: Vec<OvsdbRemote>,
    /// The resources that interfaces added through the API may use.
    pub allow: Allow,
    /// The folder of FRR's sockets, for a tunnel zone with `controlPlane: evpn`.
    pub frr_run_dir: PathBuf,
    /// The interfaces in the order of the text.
    pub interfaces: Vec<Interface>,
}

/// The CPUs that the workers run on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Cores {
    /// Chosen automatically from the host's CPUs.
    #[default]
    Auto,
    /// One worker on each of these CPUs.
    List(CpuSet),
}

/// Memory for packets and queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Memory {
    /// As much as the plan needs.
    #[default]
    Auto,
    /// A fixed amount. Less than the plan needs is an error.
    Amount(ByteSize),
}

/// The name of a host or interface, by which site documents refer to it: 1 to 63 characters of
/// `a-z A-Z 0-9 - _ .`, starting with a letter or digit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
#[serde(transparent)]
pub struct ObjectName(String);

/// The text is not a valid host or interface name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is not a name", Quoted(.text))]
pub struct InvalidObjectName {
    /// The input text.
    pub text: String,
}

impl ObjectName {
    /// The longest name, in characters.
    pub const MAX_LEN: usize = 63;

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for ObjectName {
    type Err = InvalidObjectName;

    fn from_str(text: &str) -> Result<Self, InvalidObjectName> {
        let starts = text.bytes().next().is_some_and(|b| b.is_ascii_alphanumeric());
        let plain =
            text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'));
        if starts && plain && text.len() <= Self::MAX_LEN {
            Ok(Self(text.to_owned()))
        } else {
            Err(InvalidObjectName { text: text.to_owned() })
        }
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

const NAME_HELP: &str =
    "write 1 to 63 letters, digits, '-', '_' or '.', starting with a letter or digit";

impl NodeFile {
    /// Maximum size of a node file in bytes. An interface takes about 100.
    pub const MAX_BYTES: usize = 1024 << 10;
    /// Default capacity of the MAC table, which takes 256 MiB.
    pub const DEFAULT_FDB_CAPACITY: u32 = 25_000_000;
    /// Default of `announce_rate`.
    pub const DEFAULT_ANNOUNCE_RATE: u32 = 10_000;
    /// The highest `announce_rate`.
    pub const MAX_ANNOUNCE_RATE: u32 = 50_000;
    /// Default path of the node file.
    pub const DEFAULT_PATH: &str = "/etc/sluice/sluice.toml";
    /// Default path of the site file.
    pub const DEFAULT_SITE: &str = "/etc/sluice/site.yaml";
    /// Default state directory.
    pub const DEFAULT_STATE: &str = "/var/lib/sluice";
    /// Default path of the API socket.
    pub const DEFAULT_CONTROL_SOCKET: &str = "/run/sluice/sluiced.sock";

    /// Parses the node file `text`. Errors refer to it as `source_name`.
    ///
    /// # Errors
    /// Returns all errors, in the order of the text.
    pub fn parse(source_name: &str, text: &str) -> Result<Self, NodeErrors> {
        parse_with(source_name, text, |top| read(source_name, top))
    }

    /// The control socket's directory, which holds all files that a restart recreates.
    pub fn run_folder(&self) -> &Path {
        self.control_socket.parent().unwrap_or(Path::new("/"))
    }
}

/// Parses `text` as TOML and calls `read` on its top level. Fails if either finds errors.
fn parse_with<T>(
    source_name: &str,
    text: &str,
    read: impl FnOnce(&Fields<'_, '_>) -> T,
) -> Result<T, NodeErrors> {
    let reader = Reader::new(source_name, text);
    if text.len() > NodeFile::MAX_BYTES {
        let message = format!("a node file has at most {} KiB", NodeFile::MAX_BYTES >> 10);
        reader.error(0..0, message, "check that this is the node file");
        return reader.finish(None);
    }
    let (document, errors) = DeTable::parse_recoverable(text);
    if !errors.is_empty() {
        syntax::report(&reader, text, &errors);
        // Stop at syntax errors, because validating a malformed document would only add misleading errors.
        return reader.finish(None);
    }
    let top = Fields::new(&reader, String::new(), 0..0, document.get_ref());
    let value = read(&top);
    reader.finish(Some(value))
}

fn read(source: &str, top: &Fields<'_, '_>) -> NodeFile {
    let name = top.parsed("name", NAME_HELP, str::parse).map(|at| at.value);
    let cores = read_cores(top);
    let workers = read_workers(top, &cores);
    let idle_sleep = read_idle_sleep(top);
    let memory = read_memory(top);
    let stations = top.number("stations", 1..=1_000_000_000);
    let announce_rate = top.number("announce_rate", 10..=NodeFile::MAX_ANNOUNCE_RATE);
    let path = |key, default: &str| {
        top.absolute_path(key, default).map_or_else(|| PathBuf::from(default), |at| at.value)
    };
    let site = path("site", NodeFile::DEFAULT_SITE);
    let state = path("state", NodeFile::DEFAULT_STATE);
    let mut claims = interface::Claims::default();
    let (control_socket, control_group) = read_control(top, &mut claims);
    let cluster = cluster::read(top);
    let api = top.table("api").and_then(|api| {
        let listen = address(&api, "listen", "10.0.0.1:7443");
        api.reject_unknown_keys();
        listen
    });
    let metrics = read_metrics(top, cluster.as_ref(), api);
    let ovsdb = ovsdb::read(top).unwrap_or_else(|| vec![OvsdbRemote::default()]);
    let allow = allow::read(top);
    let frr_run_dir = read_evpn(top);
    let interfaces = read_interfaces(top, &mut claims);
    top.reject_unknown_keys();
    NodeFile {
        source: source.to_owned(),
        name,
        cores,
        workers,
        idle_sleep,
        memory,
        stations: stations.map_or(NodeFile::DEFAULT_FDB_CAPACITY, |at| at.value),
        announce_rate: announce_rate.map_or(NodeFile::DEFAULT_ANNOUNCE_RATE, |at| at.value),
        site,
        state,
        control_socket,
        control_group,
        cluster,
        api,
        metrics,
        ovsdb,
        allow,
        frr_run_dir,
        interfaces,
    }
}

/// Reads the required socket address `key`. Port 0 is rejected.
fn address(section: &Fields<'_, '_>, key: &'static str, example: &str) -> Option<SocketAddr> {
    let help = format!("write an address and port of this host, such as \"{example}\"");
    // `any` registers the key as known, so that it is suggested for a misspelt key.
    if section.any(key).is_none() {
        section.error(section.span(), format!("{} is missing", section.path(key)), help);
        return None;
    }
    section.parsed(key, &help, socket_address).map(|at| at.value)
}

fn socket_address(text: &str) -> Result<SocketAddr, String> {
    match text.trim().parse::<SocketAddr>() {
        Ok(address) if address.port() != 0 => Ok(address),
        _ => Err(format!("{} is not an address and port", Quoted(text))),
    }
}

fn read_metrics(
    top: &Fields<'_, '_>,
    cluster: Option<&ClusterListener>,
    api: Option<SocketAddr>,
) -> Option<SocketAddr> {
    let section = top.table("metrics")?;
    let listen = address(&section, "listen", "10.0.0.1:7480");
    section.reject_unknown_keys();
    let listen = listen?;
    // Reject a metrics address that overlaps the cluster or API listener: whichever binds second would fail.
    let collides = |other: SocketAddr| {
        let is_wildcard = other.ip().is_unspecified() || listen.ip().is_unspecified();
        other.port() == listen.port() && (is_wildcard || other.ip() == listen.ip())
    };
    let cluster = cluster.map_or(&[][..], |cluster| &cluster.listen);
    for (key, others) in [("cluster", cluster), ("api", api.as_slice())] {
        if others.iter().copied().any(collides) {
            let message = format!("metrics.listen: {key}.listen has port {} too", listen.port());
            section.error(section.span(), message, "give the metrics a port of their own");
        }
    }
    Some(listen)
}

fn read_cores(top: &Fields<'_, '_>) -> Cores {
    const HELP: &str =
        "write \"auto\", or the CPUs that workers run on as a list such as \"2,4-7\"";
    let Some(value) = top.any("cores") else { return Cores::Auto };
    let cores = match value.get_ref() {
        DeValue::String(text) if is_keyword(text, "auto") => return Cores::Auto,
        DeValue::String(text) => text.parse().map_err(|error| format!("cores: {error}")),
        DeValue::Array(items) => {
            let items: Vec<String> = items.iter().map(|item| cpu_item(item.get_ref())).collect();
            items.join(",").parse().map_err(|error| format!("cores: {error}"))
        }
        DeValue::Integer(number) => Err(format!(
            "cores: is {} a CPU or a number of CPUs? Write a list of CPUs in quotes",
            Shortened(&number.to_string())
        )),
        other => {
            top.wrong_type("cores", value.span(), other, "text", HELP);
            return Cores::Auto;
        }
    };
    match cores {
        Ok(cores) => Cores::List(cores),
        Err(message) => {
            top.error(value.span(), message, HELP);
            Cores::Auto
        }
    }
}

fn read_workers(top: &Fields<'_, '_>, cores: &Cores) -> Option<usize> {
    let workers = top.number("workers", 1..=u32::try_from(MAX_WORKERS).unwrap_or(u32::MAX))?;
    let count = workers.value as usize;
    if let Cores::List(list) = cores
        && count < list.len()
    {
        let message = format!("workers: {count} is fewer than the {} CPUs in cores", list.len());
        top.error(workers.span, message, "remove workers, or name fewer CPUs in cores");
    }
    Some(count)
}

/// Converts one item of `cores = [2, "4-7"]` to its text form.
fn cpu_item(item: &DeValue<'_>) -> String {
    match item {
        DeValue::String(text) => text.to_string(),
        DeValue::Integer(number) => number.to_string(),
        other => other.type_str().to_owned(),
    }
}

fn read_idle_sleep(top: &Fields<'_, '_>) -> Option<Duration> {
    const HELP: &str = "write \"auto\", or a time from \"10us\" to \"2ms\"";
    // A longer sleep would use up too much of the shortest fail-over timeouts.
    let allowed = Duration::from_micros(10)..=Duration::from_millis(2);
    let sleep = top.parsed("idle_sleep", HELP, |text| {
        if is_keyword(text, "auto") {
            return Ok(None);
        }
        match parse_duration(text, BareNumber::Refused) {
            Ok(sleep) if allowed.contains(&sleep) => Ok(Some(sleep)),
            Ok(_) => Err(format!("{} is out of range", Quoted(text))),
            Err(error) => Err(error.to_string()),
        }
    });
    sleep.and_then(|at| at.value)
}

fn read_memory(top: &Fields<'_, '_>) -> Memory {
    const HELP: &str = "write \"auto\", or an amount such as \"512MiB\"";
    let memory = top.parsed("memory", HELP, |text| {
        if is_keyword(text, "auto") { Ok(Memory::Auto) } else { text.parse().map(Memory::Amount) }
    });
    memory.map_or(Memory::Auto, |at| at.value)
}

fn read_control(top: &Fields<'_, '_>, claims: &mut interface::Claims) -> (PathBuf, Option<String>) {
    const HELP: &str = "write the name of a group of this host, such as \"sluice\"";
    let default = PathBuf::from(NodeFile::DEFAULT_CONTROL_SOCKET);
    let Some(control) = top.table("control") else { return (default, None) };
    let group = control.parsed("group", HELP, |text| match text {
        "" => Err("a group has a name".to_owned()),
        text => Ok(text.to_owned()),
    });
    let group = group.map(|at| at.value);
    let socket = control.socket_path("socket", NodeFile::DEFAULT_CONTROL_SOCKET);
    control.reject_unknown_keys();
    let Some(At { value, span }) = socket else { return (default, group) };
    claims.claim(
        control.reader(),
        format!("the socket {}", value.display()),
        "control.socket",
        span,
    );
    (value, group)
}

fn read_evpn(top: &Fields<'_, '_>) -> PathBuf {
    const DEFAULT: &str = "/run/frr";
    let Some(section) = top.table("evpn") else { return DEFAULT.into() };
    let run_dir = section.absolute_path("run_dir", DEFAULT);
    section.reject_unknown_keys();
    run_dir.map_or_else(|| DEFAULT.into(), |at| at.value)
}

fn read_interfaces(top: &Fields<'_, '_>, claims: &mut interface::Claims) -> Vec<Interface> {
    let Some(section) = top.table("interfaces") else { return Vec::new() };
    let entries = section.entries();
    if let Some((_, span, _)) = entries.get(MAX_INTERFACES) {
        section.error(
            span.clone(),
            format!("{} interfaces: at most {MAX_INTERFACES} are possible", entries.len()),
            format!("remove {}", entries.len() - MAX_INTERFACES),
        );
    }
    let (mut interfaces, mut ethdevs) = (Vec::new(), Vec::new());
    for (key, span, value) in entries.into_iter().take(MAX_INTERFACES) {
        let Ok(name) = key.parse::<ObjectName>() else {
            section.error(span, format!("interfaces: {} is not a name", Quoted(key)), NAME_HELP);
            continue;
        };
        let DeValue::Table(table) = value.get_ref() else {
            let help = format!("write a section [interfaces.{key}]");
            section.wrong_type(key, value.span(), value.get_ref(), "a section", &help);
            continue;
        };
        let fields = Fields::new(top.reader(), format!("interfaces.{key}."), span, table);
        let Some(interface) = interface::read(&fields, name, claims) else { continue };
        ethdevs.extend(interface.kind.is_ethdev().then(|| fields.span()));
        interfaces.push(interface);
    }
    if let Some(span) = ethdevs.get(MAX_ETHDEVS) {
        section.error(
            span.clone(),
            format!("{} interfaces need a DPDK port: at most {MAX_ETHDEVS} can", ethdevs.len()),
            format!(
                "remove {}; vhost-user, memif, af_packet and af_xdp need none",
                ethdevs.len() - MAX_ETHDEVS
            ),
        );
    }
    vhost::refuse_too_many(&section, &interfaces);
    interfaces
}
