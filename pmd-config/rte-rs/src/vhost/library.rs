//! Registers sockets with `librte_vhost`, and handles its callbacks about VMs.
//!
//! The library calls back on its own threads with only a connection ID, sometimes with its locks held. So no library
//! function that takes a lock is called while [`REGISTRY`] is locked.

use super::port::Port;
use super::rings::Rings;
use super::{VHOST_SLOTS, VhostError, VhostSpec, socket_file};
use crate::devargs::Role;
use crate::log::{self, LogLevel};
use crate::remedy::Diagnosis;
use crate::stats::ExtendedStatistic;
use dpdk_sys::{rte_vhost_device_ops, rte_vhost_stat, rte_vhost_stat_name};
use std::collections::BTreeMap;
use std::ffi::{CStr, CString, c_int};
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Minimum number of open files per device: its sockets, the VM's memory, and four `eventfd`s for each of two queue
/// pairs.
const FILES_PER_DEVICE: u64 = 16;
/// Minimum number of open files reserved for the rest of the process.
const OTHER_FILES: u64 = 256;

struct Registry {
    /// Ports by socket path.
    ports: BTreeMap<CString, Arc<Port>>,
    /// Connections by the library's device ID. A server briefly has two while one VM replaces another.
    connections: BTreeMap<c_int, Connection>,
    slots_taken: usize,
}

struct Connection {
    port: Arc<Port>,
    rings: Rings,
}

static REGISTRY: Mutex<Registry> =
    Mutex::new(Registry { ports: BTreeMap::new(), connections: BTreeMap::new(), slots_taken: 0 });

/// Serializes the opening of sockets: the library starts its threads for the first socket without locking, and the
/// umask is process-wide.
static OPENING: Mutex<()> = Mutex::new(());

fn registry() -> MutexGuard<'static, Registry> {
    REGISTRY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A device's entry in the registry, removed on drop.
#[derive(Debug)]
struct Registration {
    path: CString,
    role: Role,
    port: Arc<Port>,
}

impl Registration {
    fn reserve(spec: &VhostSpec, port: &Arc<Port>) -> Result<Self, VhostError> {
        // Cannot fail: `DeviceSpec::vhost_user` rejects NULs.
        let path = CString::new(spec.socket.as_os_str().as_bytes()).unwrap_or_default();
        let mut registry = registry();
        if registry.ports.contains_key(&path) {
            return Err(VhostError::InUse { socket: spec.socket.clone() });
        }
        if registry.slots_taken + spec.role.vhost_slots() > VHOST_SLOTS {
            return Err(VhostError::Full);
        }
        let devices = registry.ports.len() as u64 + 1;
        let (needed, limit) = (OTHER_FILES + devices * FILES_PER_DEVICE, raise_file_limit());
        if limit < needed {
            return Err(VhostError::FileLimit { devices, needed, limit });
        }
        registry.slots_taken += spec.role.vhost_slots();
        registry.ports.insert(path.clone(), Arc::clone(port));
        Ok(Self { path, role: spec.role, port: Arc::clone(port) })
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut registry = registry();
        registry.ports.remove(&self.path);
        // Remove this port's connections here, because `librte_vhost` does not call back for connections that it closes
        // on unregistration.
        registry.connections.retain(|_, connection| !Arc::ptr_eq(&connection.port, &self.port));
        registry.slots_taken -= self.role.vhost_slots();
    }
}

/// Raises the soft limit of open files to the hard limit, and returns the resulting limit.
fn raise_file_limit() -> u64 {
    let mut limit = libc::rlimit { rlim_cur: u64::MAX, rlim_max: u64::MAX };
    // SAFETY: `limit` is valid for writes.
    unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) };
    let raised = libc::rlimit { rlim_cur: limit.rlim_max, ..limit };
    // SAFETY: `raised` is a valid `rlimit`, which the kernel only reads.
    let raise = || unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const raised) } == 0;
    if limit.rlim_cur < limit.rlim_max && raise() { limit.rlim_max } else { limit.rlim_cur }
}

/// A socket that the library listens on, or keeps reconnecting to, until this is dropped.
#[derive(Debug)]
pub(super) struct Socket(Registration);

impl Socket {
    pub(super) fn open(spec: &VhostSpec, port: &Arc<Port>) -> Result<Self, VhostError> {
        let _opening = OPENING.lock().unwrap_or_else(PoisonError::into_inner);
        let registration = Registration::reserve(spec, port)?;
        let ids = spec.access.ids()?;
        let mut flags = dpdk_sys::SLUICE_VHOST_FLAGS;
        match spec.role {
            Role::Server => socket_file::prepare_path(&spec.socket)?,
            Role::Client => flags |= dpdk_sys::SLUICE_VHOST_CLIENT,
        }
        // At the default level, each VM that connects logs forty lines, which would push warnings out of the log.
        // SAFETY: the pattern is a C string.
        unsafe {
            dpdk_sys::rte_log_set_level_pattern(c"lib.vhost.*".as_ptr(), dpdk_sys::RTE_LOG_WARNING)
        };
        let mark = log::mark();
        let succeeded = |code: c_int| match code {
            0 => Ok(()),
            _ => Err(VhostError::Library {
                socket: spec.socket.clone(),
                diagnosis: Diagnosis::of(log::since(mark)),
            }),
        };
        // SAFETY: the EAL runs, and the path is a C string that the library copies.
        succeeded(unsafe {
            dpdk_sys::rte_vhost_driver_register(registration.path.as_ptr(), flags)
        })?;
        let socket = Self(registration);
        let path = socket.0.path.as_ptr();
        let withheld = if spec.tso { 0 } else { dpdk_sys::SLUICE_VHOST_SEGMENTATION };
        // SAFETY: the path is a C string.
        succeeded(unsafe { dpdk_sys::rte_vhost_driver_disable_features(path, withheld) })?;
        let callbacks = &raw const CALLBACKS.0;
        // SAFETY: the path is a C string, and the callbacks are static.
        succeeded(unsafe { dpdk_sys::rte_vhost_driver_callback_register(path, callbacks) })?;
        // SAFETY: the path is a C string that `socket` keeps alive.
        let start = || succeeded(unsafe { dpdk_sys::rte_vhost_driver_start(path) });
        match spec.access.wanted_mode().filter(|_| spec.role == Role::Server) {
            Some(mode) => {
                socket_file::with_private_umask(start)?;
                socket_file::set_access(&spec.socket, ids, mode)?;
            }
            None => start()?,
        }
        Ok(socket)
    }

    pub(super) const fn port(&self) -> &Arc<Port> {
        &self.0.port
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // SAFETY: the path is a C string. The library closes the connections and removes a server's file.
        unsafe { dpdk_sys::rte_vhost_driver_unregister(self.0.path.as_ptr()) };
    }
}

struct Callbacks(rte_vhost_device_ops);

// SAFETY: the callback table is never written, and its only data pointer, which some releases reserve, is null.
unsafe impl Sync for Callbacks {}

static CALLBACKS: Callbacks = Callbacks(rte_vhost_device_ops {
    new_connection: Some(on_connect),
    vring_state_changed: Some(on_ring_change),
    new_device: Some(on_start),
    destroy_device: Some(on_stop),
    destroy_connection: Some(on_disconnect),
    // SAFETY: all-zero is valid and means no callback. The remaining fields differ between releases.
    ..unsafe { MaybeUninit::zeroed().assume_init() }
});

const ACCEPTED: c_int = 0;
const REFUSED: c_int = -1;

fn socket_of(vid: c_int) -> CString {
    let mut path = [0_u8; 128];
    // SAFETY: the device exists during the library's callback, and `path` has the given length.
    unsafe { dpdk_sys::rte_vhost_get_ifname(vid, path.as_mut_ptr().cast(), path.len()) };
    CStr::from_bytes_until_nul(&path).unwrap_or_default().to_owned()
}

extern "C" fn on_connect(vid: c_int) -> c_int {
    let mut registry = registry();
    let Some(port) = registry.ports.get(&socket_of(vid)).cloned() else { return REFUSED };
    registry.connections.insert(vid, Connection { port, rings: Rings::default() });
    ACCEPTED
}

/// Callback for a ring state change. Must not wait for a worker, which may be blocked on the lock that the library
/// holds during this call.
extern "C" fn on_ring_change(vid: c_int, ring: u16, is_enabled: c_int) -> c_int {
    let mut registry = registry();
    let Some(Connection { port, rings }) = registry.connections.get_mut(&vid) else {
        return REFUSED;
    };
    if is_enabled == 0 {
        rings.disable(ring);
    } else {
        rings.enable(ring);
    }
    if port.serves(vid) {
        port.set_rings(*rings);
    }
    ACCEPTED
}

extern "C" fn on_start(vid: c_int) -> c_int {
    let mut registry = registry();
    let Some(Connection { port, rings }) = registry.connections.get_mut(&vid) else {
        return REFUSED;
    };
    if port.is_running() {
        let socket = socket_of(vid);
        let socket = socket.to_string_lossy();
        log::note(LogLevel::Warning, &format!("{socket} serves a VM already: a second is ignored"));
        return REFUSED;
    }
    // The library frees the extra rings of a driver without multi-queue, and does not report this.
    // SAFETY: the device exists during the library's callback.
    let existing = unsafe { dpdk_sys::rte_vhost_get_vring_num(vid) };
    for ring in rings.numbers().filter(|ring| *ring >= existing) {
        rings.disable(ring);
    }
    let mut features = 0;
    // SAFETY: the device exists during the library's callback, and `features` is valid for writes.
    unsafe { dpdk_sys::rte_vhost_get_negotiated_features(vid, &raw mut features) };
    port.run(vid, *rings, features);
    ACCEPTED
}

extern "C" fn on_stop(vid: c_int) {
    let port = registry().connections.get(&vid).map(|connection| Arc::clone(&connection.port));
    if let Some(port) = port.filter(|port| port.serves(vid)) {
        port.stop();
    }
}

extern "C" fn on_disconnect(vid: c_int) {
    registry().connections.remove(&vid);
}

/// Returns the library's counters for each enabled ring.
pub(super) fn ring_statistics(port: &Port) -> Vec<ExtendedStatistic> {
    /// Maximum number of counters per ring; the library has about twenty.
    const MAX_COUNTERS: u32 = 64;
    let of_ring = |vid, ring| {
        let mut names = [rte_vhost_stat_name { name: [0; 64] }; MAX_COUNTERS as usize];
        let mut values = [rte_vhost_stat { id: 0, value: 0 }; MAX_COUNTERS as usize];
        // SAFETY: the device exists during `Port::with_device`, and `names` has `MAX_COUNTERS` elements.
        unsafe {
            dpdk_sys::rte_vhost_vring_stats_get_names(vid, ring, names.as_mut_ptr(), MAX_COUNTERS)
        };
        // SAFETY: the device exists during `Port::with_device`, and `values` has `MAX_COUNTERS` elements.
        let count = unsafe {
            dpdk_sys::rte_vhost_vring_stats_get(vid, ring, values.as_mut_ptr(), MAX_COUNTERS)
        };
        let counters = names.into_iter().zip(values).take(usize::try_from(count).unwrap_or(0));
        counters.map(|(name, counter)| {
            let name = name.name.iter().take_while(|c| **c != 0);
            let name = name.map(|c| char::from(c.cast_unsigned())).collect();
            ExtendedStatistic { name, value: counter.value }
        })
    };
    port.with_device(|vid| port.rings().numbers().flat_map(|ring| of_ring(vid, ring)).collect())
        .unwrap_or_default()
}
